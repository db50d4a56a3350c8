//! Router advertisements (RFC 4861) that say that there is no router. Before iPXE goes on it asks
//! for one, and gives up only after 16 s of silence. This tells it at once; whoever else hears it
//! learns nothing: no route, no prefix.

use std::{
    fs, io,
    net::{Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket as StdSocket},
};

use kraken_types::address::Mac;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;

use super::{Boot, machines::Owner, network::AGAIN_AFTER};

/// All routers, who are asked, and all nodes.
const ROUTERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 2);
const NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// What packets of a neighbour bear, and no others.
const HOPS: u32 = 255;
const SOLICITATION: u8 = 133;
/// An advertisement with a lifetime of 0 and nothing else. The system adds its sum.
const ADVERTISEMENT: [u8; 16] = [134, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
/// The length of a solicitation without options, and the option that names the sender's card.
const OPTIONS_AT: usize = 8;
const SENDER: [u8; 2] = [1, 1];
/// As much of a packet as is read.
const PACKET_BYTES_MAX: usize = 64;

/// A socket that hears who asks for routers on an interface.
pub(super) fn open(interface: &str) -> io::Result<StdSocket> {
    let socket = Socket::new(Domain::IPV6, Type::RAW, Some(Protocol::ICMPV6))?;
    socket.bind_device(Some(interface.as_bytes()))?;
    socket.set_multicast_hops_v6(HOPS)?;
    socket.set_unicast_hops_v6(HOPS)?;
    socket.join_multicast_v6(&ROUTERS, number(interface)?)?;
    socket.set_nonblocking(true)?;
    // It sends and receives as one of UDP does.
    Ok(socket.into())
}

/// The number of an interface that speaks IPv6. `/sys` would tell that of another namespace.
fn number(interface: &str) -> io::Result<u32> {
    let told = fs::read_to_string(format!("/proc/net/dev_snmp6/{interface}"))?;
    let number = told.split_whitespace().nth(1).unwrap_or_default();
    number.parse().map_err(io::Error::other)
}

/// The card of who asks for routers.
fn solicitor(packet: &[u8]) -> Option<Mac> {
    let options = packet.get(OPTIONS_AT..).filter(|_| packet.first() == Some(&SOLICITATION))?;
    let mac = options.strip_prefix(&SENDER)?.first_chunk()?;
    Some(Mac(*mac))
}

/// Answers machines that nodes describe, for ever.
pub(super) async fn serve(socket: &UdpSocket, boot: &Boot) {
    let mut packet = [0; PACKET_BYTES_MAX];
    loop {
        if let Err(error) = answer(socket, &mut packet, boot).await {
            tracing::info!(%error, "cannot notify a machine that there is no router");
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    }
}

async fn answer(socket: &UdpSocket, packet: &mut [u8], boot: &Boot) -> io::Result<()> {
    let (length, from) = socket.recv_from(packet).await?;
    let mac = solicitor(packet.get(..length).unwrap_or_default());
    let (Some(mac), SocketAddr::V6(from)) = (mac, from) else { return Ok(()) };
    if matches!(boot.machines.owner(mac).await, Owner::Node(_) | Owner::Discovered(_)) {
        let to = if from.ip().is_unspecified() { NODES } else { *from.ip() };
        socket.send_to(&ADVERTISEMENT, SocketAddrV6::new(to, 0, 0, from.scope_id())).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_asks_for_routers_is_known_by_its_card() {
        // As iPXE sends it.
        let asked = [133, 0, 0x11, 0x22, 0, 0, 0, 0, 1, 1, 0x52, 0x54, 0, 0x4b, 0, 1];
        assert_eq!(solicitor(&asked).unwrap().to_string(), "52:54:00:4b:00:01");
        assert_eq!(solicitor(&asked[..15]), None);
        assert_eq!(solicitor(&asked[..8]), None, "it does not say");
        assert_eq!(solicitor(&[&[134], &asked[1..]].concat()), None);
        assert_eq!(solicitor(&[]), None);
    }
}
