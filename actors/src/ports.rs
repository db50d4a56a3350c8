//! Free ports that stay usable: below those from which the kernel takes the near ends of outgoing
//! connections, so that a port is still free when the process that listened at it is started again.

use std::{
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    ops::Range,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr as UnixAddress, UnixDatagram},
    },
    sync::Mutex,
};

use kraken_engine::model::mutex::lock;
use tokio::net::TcpSocket;

/// The lowest port that is given out.
const LOWEST: u16 = 10_000;
/// Where the kernel's own range begins unless it says otherwise.
const KERNEL_LOWEST: u16 = 32_768;

/// Ports that a process reserves at a time.
const BLOCK_PORTS: u16 = 32;

/// The blocks of this process: an abstract socket that reserves each until the process exits, and
/// its ports that were not given out yet.
static BLOCKS: Mutex<Vec<(UnixDatagram, Range<u16>)>> = Mutex::new(Vec::new());

/// A free port on loopback. No caller gets it again, in any process, while this process runs.
pub fn free() -> io::Result<SocketAddr> {
    let mut blocks = lock(&BLOCKS);
    loop {
        let ports = blocks.last_mut().into_iter().flat_map(|(_, ports)| ports);
        let mut addresses = ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        if let Some(address) = addresses.find(|address| probe(*address).is_ok()) {
            return Ok(address);
        }
        blocks.push(reserve()?);
    }
}

/// Whether a process could listen at an address. The probe itself does not listen, because a child
/// that another thread starts would inherit it and block the port for a moment.
pub fn probe(address: SocketAddr) -> io::Result<()> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)
}

fn reserve() -> io::Result<(UnixDatagram, Range<u16>)> {
    let end = kernel_lowest().filter(|end| *end > LOWEST + 1_000).unwrap_or(KERNEL_LOWEST);
    let starts = (LOWEST..end - BLOCK_PORTS).step_by(BLOCK_PORTS.into());
    // Processes begin at different blocks, so that a stopped fleet likely finds its ports free.
    let (count, offset) = (starts.len(), std::process::id() as usize);
    let reserved = starts.cycle().skip(offset % count).take(count).find_map(|start| {
        let name = UnixAddress::from_abstract_name(format!("kraken-ports-{start}")).ok()?;
        Some((UnixDatagram::bind_addr(&name).ok()?, start..start + BLOCK_PORTS))
    });
    reserved.ok_or_else(|| io::Error::new(io::ErrorKind::AddrInUse, "all ports are in use"))
}

fn kernel_lowest() -> Option<u16> {
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").ok()?;
    range.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_free_and_given_once() {
        let given: Vec<SocketAddr> = (0..50).map(|_| free().unwrap()).collect();
        let distinct: std::collections::BTreeSet<_> = given.iter().collect();
        assert_eq!(distinct.len(), given.len());
        // What another process would get.
        let (_socket, other) = reserve().unwrap();
        assert!(given.iter().all(|address| !other.contains(&address.port())));
        assert!(given.iter().all(|address| std::net::TcpListener::bind(address).is_ok()));
    }
}
