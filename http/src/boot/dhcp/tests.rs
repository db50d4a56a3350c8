//! Which machines get an address, according to Cfg.

use dhcproto::{
    Encodable as _,
    v4::{self, DhcpOption, MIN_PACKET_SIZE, Message},
};

use super::*;
use crate::{boot::machines::tests::node, testing::Fixture};

const MAC: &str = "52:54:00:4b:00:01";
const US: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(10, 1, 0, 1), 3145);

fn packet(kind: v4::MessageType, options: &[DhcpOption]) -> Vec<u8> {
    let mut request = Message::default();
    request.set_chaddr(&[0x52, 0x54, 0, 0x4b, 0, 1]);
    request.opts_mut().insert(DhcpOption::MessageType(kind));
    request.opts_mut().insert(DhcpOption::ClassIdentifier(b"PXEClient".to_vec()));
    for option in options {
        request.opts_mut().insert(option.clone());
    }
    request.to_vec().unwrap()
}

#[tokio::test]
async fn a_machine_that_a_node_describes_is_answered_and_its_stage_is_told() {
    let fixture = Fixture::start(vec![]).await.unwrap();
    let card = [
        ("/ipv4/ifaces/eth0/eth/mac", MAC),
        ("/ipv4/ifaces/eth0/ip/ip", "10.1.0.7"),
        ("/ipv4/ifaces/eth0/ip/subnet", "255.255.0.0"),
    ];
    let c1 = node("c1", 1, &card);
    let boot = Boot::new(fixture.api.clone(), None, None);
    let service = Service::new("eno1".to_owned(), Dhcp::Serve, US);
    let offer = packet(v4::MessageType::Discover, &[]);
    assert_eq!(service.answer(&boot, &offer, None).await, None, "nobody knows it");

    fixture
        .state
        .follow(kraken_engine::model::id::Revision::new(1), vec![c1.clone()], vec![])
        .await;
    let stage = async || {
        let uid = c1.uid;
        let stage = move |fleet: &kraken_engine::fleet::Fleet| {
            let seen = fleet.seen(uid)?.get("/boot/stage")?.value.clone()?;
            seen.as_str().map(str::to_owned)
        };
        fixture.state.read(stage).await.unwrap()
    };
    let (reply, to) = service.answer(&boot, &offer, None).await.unwrap();
    assert!(reply.len() >= MIN_PACKET_SIZE && to.ip().is_broadcast(), "{to}");
    assert_eq!(stage().await, None, "it was offered, and not taken");
    let options = [
        DhcpOption::ServerIdentifier(*US.ip()),
        DhcpOption::RequestedIpAddress(Ipv4Addr::new(10, 1, 0, 7)),
    ];
    service.answer(&boot, &packet(v4::MessageType::Request, &options), None).await.unwrap();
    assert_eq!(stage().await.as_deref(), Some("ADDRESS"));
}

#[tokio::test]
async fn only_a_free_host_address_is_offered_with_its_mask_and_gateway() {
    let fixture = Fixture::start(vec![]).await.unwrap();
    let boot = Boot::new(fixture.api.clone(), None, None);
    let service = Service::new("eno1".to_owned(), Dhcp::Serve, US);
    let own = US.ip().to_string();
    for (revision, ip) in (1..).zip([&own, "10.1.255.255", "10.1.0.0", "127.0.0.2", "10.1.0.255"]) {
        let cfg = [
            ("/ipv4/ifaces/eth0/eth/mac", MAC),
            ("/ipv4/ifaces/eth0/ip/ip", ip),
            ("/ipv4/ifaces/eth0/ip/subnet", "255.255.0.0"),
            ("/boot/gateway", "10.1.0.254"),
        ];
        let at = kraken_engine::model::id::Revision::new(revision);
        fixture.state.follow(at, vec![node("c1", revision, &cfg)], vec![]).await;
        let reply = service.answer(&boot, &packet(v4::MessageType::Discover, &[]), None).await;
        assert_eq!(reply.is_some(), ip == "10.1.0.255", "{ip}");
        let Some((reply, _)) = reply else { continue };
        for address in [[10, 1, 0, 255], [255, 255, 0, 0], [10, 1, 0, 254]] {
            assert!(reply.windows(4).any(|bytes| bytes == address), "{address:?}");
        }
    }
}
