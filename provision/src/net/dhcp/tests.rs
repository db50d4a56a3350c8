//! What is answered to what real clients have sent. `clients.txt` has their packets, as captured:
//! the name of each, then its bytes without the names of server and file, which are empty.

use std::net::{Ipv4Addr, SocketAddrV4};

use dhcproto::{
    Decodable as _, Encodable as _,
    v4::{self, DhcpOption, MIN_PACKET_SIZE, Message, MessageType, OptionCode, borrowed},
};

use super::{
    Lease,
    reply::{Answer, Server, encode},
    request::{Client, Request},
};
use crate::net::loaders;

const CLIENTS: &str = include_str!("clients.txt");
/// The bytes before the empty names, and how many those are.
const HEAD_BYTES: usize = 44;
const NAMES_BYTES: usize = 64 + 128;
const OPTIONS_AT: usize = 240;
/// The card of all clients.
const MAC: &str = "52:54:00:4b:00:01";
const US: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(10, 1, 0, 1), 3145);
const LEASE: Lease =
    Lease { ip: Ipv4Addr::new(10, 1, 0, 7), mask: Ipv4Addr::new(255, 255, 0, 0), gateway: None };

/// A packet of a real client.
fn packet(client: &str) -> Vec<u8> {
    let (_, rest) = CLIENTS.split_once(&format!("{client}\n")).unwrap();
    let hex: String =
        rest.lines().take_while(|line| line.starts_with(' ')).map(str::trim).collect();
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let mut bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
    bytes.splice(HEAD_BYTES..HEAD_BYTES, [0; NAMES_BYTES]);
    bytes
}

/// A packet with one option replaced, or added as the first.
fn with_option(packet: &[u8], code: u8, data: &[u8]) -> Vec<u8> {
    let message = borrowed::Message::new(packet).unwrap();
    let others: Vec<_> = message.opts().filter(|it| it.code() != code.into()).collect();
    let parts = data.chunks(255).chain(data.is_empty().then_some(data)).map(|it| (code, it));
    let mut changed = packet[..OPTIONS_AT].to_vec();
    for (code, data) in parts.chain(others.iter().map(|it| (it.code().into(), it.data()))) {
        changed.extend([code, data.len().try_into().unwrap()].iter().chain(data));
    }
    changed
}

/// The bytes of an option in a packet.
fn option(packet: &[u8], code: u8) -> Option<Vec<u8>> {
    let mut options = borrowed::Message::new(packet).unwrap().opts();
    options.find(|it| it.code() == code.into()).map(|it| it.data().to_vec())
}

/// An answer in one line.
fn shown(answer: &Answer) -> String {
    let Answer::Reply(message, to) = answer else { return format!("{answer:?}") };
    let message = Message::from_bytes(&encode(message).unwrap()).unwrap();
    let options = message.opts();
    let kind = format!("{:?}", options.msg_type().unwrap()).to_uppercase();
    let file = message.fname_str().map(|file| file.unwrap().strip_suffix('\0').unwrap());
    let file = file.map_or_default(|file| format!(" {file}"));
    let class = match options.get(OptionCode::ClassIdentifier) {
        Some(DhcpOption::ClassIdentifier(class)) => {
            format!(" {}", std::str::from_utf8(class).unwrap())
        }
        _ => String::new(),
    };
    format!("{kind} {}{file}{class} to {to}", message.yiaddr())
}

fn server() -> Server {
    Server { ip: *US.ip(), http: US.into() }
}

#[test]
fn each_client_gets_its_address_and_what_it_can_load() {
    let script = format!("http://{US}/boot/{MAC}");
    let all = "255.255.255.255:68";
    for (client, expected) in [
        ("iPXE of a BIOS", format!("OFFER 10.1.0.7 {script} to {all}")),
        ("UEFI by PXE", format!("OFFER 10.1.0.7 snponly.efi to {all}")),
        (
            "UEFI by HTTP",
            format!("OFFER 10.1.0.7 http://{US}/boot/loader/snponly.efi HTTPClient to {all}"),
        ),
        ("iPXE of UEFI", format!("OFFER 10.1.0.7 {script} to {all}")),
        ("udhcpc", format!("OFFER 10.1.0.7 to {all}")),
    ] {
        let request = Request::read(&packet(client)).unwrap();
        assert_eq!(request.mac.to_string(), MAC, "{client}");
        assert_eq!(shown(&server().serve(&request, LEASE)), expected, "{client}");
        // Other systems differ in a number.
        let arm64 = Request { client: Client::Card(loaders::UEFI_ARM64), ..request };
        let answer = shown(&server().serve(&arm64, LEASE));
        assert_eq!(answer, format!("OFFER 10.1.0.7 arm64-efi/snponly.efi to {all}"));
    }
}

#[test]
fn an_offer_has_the_lease_and_answers_its_request() {
    let (asked, gateway) = (packet("iPXE of UEFI"), Ipv4Addr::new(10, 1, 0, 254));
    let lease = Lease { gateway: Some(gateway), ..LEASE };
    let answer = server().serve(&Request::read(&asked).unwrap(), lease);
    let Answer::Reply(offer, _) = answer else { panic!("{answer:?}") };
    let [asked, offer] =
        [asked, encode(&offer).unwrap()].map(|it| Message::from_bytes(&it).unwrap());
    let of_client = |it: &Message| (it.xid(), it.flags(), it.chaddr().to_vec());
    assert_eq!(of_client(&offer), of_client(&asked));
    assert_eq!((offer.opcode(), offer.siaddr()), (v4::Opcode::BootReply, *US.ip()));
    for option in [
        DhcpOption::SubnetMask(LEASE.mask),
        DhcpOption::Router(vec![gateway]),
        DhcpOption::AddressLeaseTime(86_400),
        DhcpOption::ServerIdentifier(*US.ip()),
    ] {
        assert_eq!(offer.opts().get((&option).into()), Some(&option));
    }
}

#[test]
fn an_option_of_any_length_is_said_again_whole() {
    for length in [0, 1, 255, 256, 600] {
        let asked = with_option(&packet("UEFI by PXE"), 97, &vec![7; length]);
        let answer = server().stand_by(&Request::read(&asked).unwrap(), None);
        let Answer::Reply(offer, _) = answer else { panic!("{answer:?}") };
        // An empty one identifies nothing, and is left out.
        assert_eq!(option(&encode(&offer).unwrap(), 97), (length > 0).then(|| vec![7; length]));
    }
}

#[test]
fn beside_another_server_clients_are_told_only_what_to_load() {
    let script = format!("http://{US}/boot/{MAC}");
    let from = SocketAddrV4::new(LEASE.ip, 4011);
    for (client, from, expected) in [
        ("iPXE of a BIOS", None, format!("OFFER 0.0.0.0 {script} PXEClient to 255.255.255.255:68")),
        ("UEFI by PXE", None, "OFFER 0.0.0.0 snponly.efi PXEClient to 255.255.255.255:68".into()),
        ("UEFI by PXE, at last", None, "Silence".into()),
        (
            "UEFI by PXE, at last",
            Some(from),
            "ACK 0.0.0.0 snponly.efi PXEClient to 10.1.0.7:4011".into(),
        ),
        ("udhcpc", None, "Silence".into()),
    ] {
        let request = Request::read(&packet(client)).unwrap();
        assert_eq!(shown(&server().stand_by(&request, from)), expected, "{client}");
    }
}

#[test]
fn an_address_is_confirmed_only_as_cfg_has_it() {
    let (ours, other) = (Some(*US.ip()), Some(Ipv4Addr::new(10, 1, 0, 3)));
    let (right, wrong) = (Some(LEASE.ip), Some(Ipv4Addr::new(10, 9, 9, 9)));
    let card = Client::Card(loaders::BIOS);
    let all = "to 255.255.255.255:68";
    for (kind, server_of, wants, has, expected) in [
        (MessageType::Request, ours, right, None, format!("ACK 10.1.0.7 undionly.kpxe {all}")),
        (MessageType::Request, ours, wrong, None, format!("NAK 0.0.0.0 {all}")),
        // After a restart, and to keep what it has.
        (MessageType::Request, None, right, None, format!("ACK 10.1.0.7 undionly.kpxe {all}")),
        (MessageType::Request, None, wrong, None, format!("NAK 0.0.0.0 {all}")),
        (
            MessageType::Request,
            None,
            None,
            right,
            "ACK 10.1.0.7 undionly.kpxe to 10.1.0.7:68".to_owned(),
        ),
        (MessageType::Request, None, None, wrong, format!("NAK 0.0.0.0 {all}")),
        // Another member's offer, and that of a stranger.
        (MessageType::Request, other, right, None, "Silence".to_owned()),
        (MessageType::Request, other, wrong, None, "Elsewhere(10.1.0.3)".to_owned()),
        (
            MessageType::Inform,
            None,
            None,
            right,
            "ACK 0.0.0.0 undionly.kpxe to 10.1.0.7:68".to_owned(),
        ),
        (MessageType::Decline, ours, right, None, "Taken".to_owned()),
        (MessageType::Release, ours, None, right, "Silence".to_owned()),
    ] {
        let request = Request::read(&packet("udhcpc")).unwrap();
        let request = Request { kind, server: server_of, wants, has, client: card, ..request };
        assert_eq!(shown(&server().serve(&request, LEASE)), expected, "{request:?}");
    }
}

#[test]
fn what_is_no_request_of_ethernet_is_passed_over() {
    // The kind of message, that of the card, the length of its address, the mark.
    for (at, byte) in [(0, 2), (1, 32), (2, 255), (236, 0)] {
        let mut strange = packet("UEFI by PXE");
        strange[at] = byte;
        assert_eq!(Request::read(&strange), None, "{at}");
    }
}

#[test]
fn an_ipxe_that_cannot_boot_linux_gets_our_loader() {
    let asked = with_option(&packet("iPXE of a BIOS"), 175, &[19, 1, 1]);
    assert_eq!(Request::read(&asked).unwrap().client, Client::Card(loaders::BIOS));
}

#[test]
fn a_relay_agent_gets_the_reply_with_its_option_last() {
    let information = [2, 1, 8, 1, 1, 9];
    let mut asked =
        with_option(&with_option(&packet("iPXE of a BIOS"), 82, &information), 61, b"id");
    asked[24..28].copy_from_slice(&[10, 1, 0, 254]);
    let answer = server().serve(&Request::read(&asked).unwrap(), LEASE);
    let Answer::Reply(offer, to) = answer else { panic!("{answer:?}") };
    let offer = encode(&offer).unwrap();
    assert_eq!((to.to_string(), option(&offer, 61)), ("10.1.0.254:67".into(), Some(b"id".into())));
    assert!(offer.windows(9).any(|it| it == [82, 6, 2, 1, 8, 1, 1, 9, 255]));
    assert_eq!(offer.windows(6).filter(|it| *it == information).count(), 1);
}

#[test]
fn a_malformed_option_does_not_hide_those_after_it() {
    let asked = packet("UEFI by PXE");
    for code in (1..255).filter(|it| *it != 53) {
        for length in [0, 1, 2, 3, 5, 255] {
            let request = Request::read(&with_option(&asked, code, &vec![0xFF; length])).unwrap();
            assert_eq!(request.kind, MessageType::Discover, "{code} {length}");
            assert!(shown(&server().serve(&request, LEASE)).starts_with("OFFER 10.1.0.7"));
        }
    }
}

mod properties {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn whatever_comes_is_read_and_answered(
            length in 0_usize..600,
            changes in proptest::collection::vec((0_usize..600, any::<u8>()), 0..40),
        ) {
            let mut packet = packet("UEFI by PXE");
            for (at, byte) in changes {
                if let Some(changed) = packet.get_mut(at) {
                    *changed = byte;
                }
            }
            packet.truncate(length);
            if let Some(request) = Request::read(&packet) {
                for answer in [server().serve(&request, LEASE), server().stand_by(&request, None)] {
                    if let Answer::Reply(message, _) = answer {
                        let ours = encode(&message).unwrap();
                        let mut again = Message::from_bytes(&ours).unwrap().to_vec().unwrap();
                        again.resize(again.len().max(MIN_PACKET_SIZE), 0);
                        prop_assert_eq!(&ours, &again);
                        prop_assert_eq!(&ours[4..8], &packet[4..8]);
                        prop_assert_eq!(&ours[28..34], &packet[28..34]);
                    }
                }
            }
        }
    }
}
