//! Which user has the other end of a TCP connection on loopback.
//!
//! Linux reports uid 0 for a socket that its process has closed, with inode 0. That is nobody, or
//! connecting, sending and closing would make anybody root.

use std::{
    fmt::Write as _,
    fs::{self, File},
    io,
    net::{IpAddr, SocketAddr},
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
};

use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};

use crate::Tls;

// From linux/netlink.h, linux/sock_diag.h and linux/inet_diag.h; see sock_diag(7).
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
const REQUEST_BYTES: u32 = 72;
const ANSWER_BYTES: usize = 88;
const PORTS_AT: usize = 20;
const UID_AT: usize = 80;
const INODE_AT: usize = 84;

impl Tls {
    /// The user at the other end of a TCP connection on this machine, if local users are trusted.
    /// By default they are not: a proxy or tunnel would lend its user to all of its clients.
    pub(crate) async fn local_user(&self, peer: SocketAddr, own: SocketAddr) -> Option<u32> {
        if self.trusts_local_users() { uid_of(peer, own).await } else { None }
    }
}

/// Whether a user is root, or the user of this process.
pub(crate) fn is_owner(uid: u32) -> bool {
    uid == 0 || uid == rustix::process::geteuid().as_raw()
}

/// The uid of the socket at `peer` that is connected to `own`.
pub(crate) async fn uid_of(peer: SocketAddr, own: SocketAddr) -> Option<u32> {
    let [peer, own] = [peer, own].map(|end| SocketAddr::new(end.ip().to_canonical(), end.port()));
    match by_netlink(peer, own) {
        Ok(uid) => uid,
        Err(_) => tokio::task::spawn_blocking(move || by_proc(peer, own)).await.ok()?,
    }
}

/// A way to a Unix socket that fits the 107 bytes of its address, while the file is open.
pub fn short_path(socket: &Path) -> io::Result<(Option<File>, PathBuf)> {
    match (socket.parent(), socket.file_name()) {
        (Some(folder), Some(name)) if socket.as_os_str().len() > 107 => {
            // The member's group may pass through its data folder, but not read it.
            let flags = rustix::fs::OFlags::PATH | rustix::fs::OFlags::CLOEXEC;
            let folder = File::from(rustix::fs::open(folder, flags, rustix::fs::Mode::empty())?);
            let short = Path::new("/proc/self/fd").join(folder.as_raw_fd().to_string()).join(name);
            Ok((Some(folder), short))
        }
        _ => Ok((None, socket.to_owned())),
    }
}

fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}

fn by_netlink(peer: SocketAddr, own: SocketAddr) -> io::Result<Option<u32>> {
    let ports = [peer.port().to_be_bytes(), own.port().to_be_bytes()].concat();
    let mut request = Vec::from(REQUEST_BYTES.to_ne_bytes());
    request.extend([SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0, 0, 0].map(u16::to_ne_bytes).concat());
    // Family, protocol, no extensions, all states.
    request.extend([if peer.is_ipv4() { 2 } else { 10 }, IPPROTO_TCP, 0, 0, !0, !0, !0, !0]);
    request.extend(&ports);
    for end in [peer, own] {
        request.extend(octets(end.ip()).into_iter().chain([0; 12]).take(16));
    }
    // Any interface, no cookie.
    request.extend([0, u32::MAX, u32::MAX].map(u32::to_ne_bytes).concat());

    let diag = Some(netlink::SOCK_DIAG);
    let socket =
        socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, diag)?;
    send(&socket, &request, SendFlags::empty())?;
    let mut answer = [0; 256];
    let (length, _) = recv(&socket, &mut answer[..], RecvFlags::DONTWAIT)?;
    // The error is the same for a kernel without tcp_diag and for a socket that is gone.
    if length < ANSWER_BYTES || answer[4..6] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
        return Err(io::ErrorKind::NotFound.into());
    }
    let number = |at: usize| answer[at..].first_chunk().copied().map(u32::from_ne_bytes);
    // Without such a connection the kernel answers with who listens on that port.
    let is_it = answer[PORTS_AT..].starts_with(&ports) && number(INODE_AT) != Some(0);
    Ok(number(UID_AT).filter(|_| is_it))
}

fn by_proc(peer: SocketAddr, own: SocketAddr) -> Option<u32> {
    let find = |file: &str, form: fn(IpAddr) -> IpAddr| {
        let [peer, own] = [peer, own].map(|end| {
            let mut text = String::new();
            for word in octets(form(end.ip())).as_chunks().0 {
                write!(text, "{:08X}", u32::from_ne_bytes(*word)).unwrap_or_default();
            }
            format!("{text}:{:04X}", end.port())
        });
        fs::read_to_string(file).ok()?.lines().find_map(|line| {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [_, from, to, _, _, _, _, uid, _, inode, ..]
                    if from == peer && to == own && inode != "0" =>
                {
                    uid.parse().ok()
                }
                _ => None,
            }
        })
    };
    let mapped = |ip| match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().into(),
        IpAddr::V6(_) => ip,
    };
    find("/proc/net/tcp", |ip| ip).or_else(|| find("/proc/net/tcp6", mapped))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn an_open_socket_has_its_user_and_a_closed_one_has_none() {
        let me = Some(rustix::process::geteuid().as_raw());
        // Not every machine has IPv6.
        for listener in ["127.0.0.1:0", "[::1]:0"].into_iter().flat_map(TcpListener::bind) {
            let own = listener.local_addr().unwrap();
            let client = TcpStream::connect(own).unwrap();
            let (_accepted, peer) = listener.accept().unwrap();
            assert_eq!((uid_of(peer, own).await, by_proc(peer, own)), (me, me));
            drop(client);
            assert_eq!((uid_of(peer, own).await, by_proc(peer, own)), (None, None));
            let unconnected = SocketAddr::new(own.ip(), 1);
            assert_eq!(uid_of(own, unconnected).await, None, "a listener is nobody's peer");
            let any = if own.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }.parse().unwrap();
            assert_eq!((uid_of(own, any).await, by_proc(own, any)), (me, me));
        }
    }
}
