//! Finds the Unix socket of the member that listens on a loopback port.
//!
//! A member publishes the path of its socket at an abstract Unix socket that is named after its
//! HTTP address. Like the port, that name belongs to one network namespace and ends with the
//! process. It has no permissions, so it gives only the path: the file decides who may connect.

use std::{
    ffi::OsStr,
    io::{self, Write as _},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use tokio::{
    io::AsyncReadExt as _,
    net::{UnixListener, UnixStream},
};

use crate::{Stream, local, short_path};

/// Longest path in bytes: `PATH_MAX`.
const SOCKET_PATH_BYTES_MAX: u64 = 4_096;

fn name(listen: SocketAddr) -> String {
    format!("\0kraken/{listen}")
}

/// Answers each connection with the path of a member's socket.
#[derive(Debug)]
pub struct Locator {
    listener: UnixListener,
    socket: PathBuf,
}

impl Locator {
    /// Publishes `socket` for the member that serves HTTP at `listen`.
    pub fn bind(listen: SocketAddr, socket: &Path) -> io::Result<Self> {
        let socket = std::path::absolute(socket)?;
        Ok(Self { listener: UnixListener::bind(name(listen))?, socket })
    }

    /// Answers the next connection. It is cancel safe: the path fits the buffer of a new socket, so
    /// writing it never waits.
    pub async fn answer(&self) -> io::Result<()> {
        let mut stream = self.listener.accept().await?.0.into_std()?;
        drop(stream.write_all(self.socket.as_os_str().as_bytes()));
        Ok(())
    }
}

/// The addresses of the listeners that can get a connection to `server`, the most specific first.
fn listeners(server: SocketAddr) -> Vec<SocketAddr> {
    let any_v4 = server.is_ipv4().then_some(Ipv4Addr::UNSPECIFIED.into());
    let all = [Some(server.ip()), any_v4, Some(Ipv6Addr::UNSPECIFIED.into())];
    all.into_iter().flatten().map(|ip| SocketAddr::new(ip, server.port())).collect()
}

/// The user whose process gets a TCP connection to `server`.
async fn listening_user(server: SocketAddr) -> Option<u32> {
    for listen in listeners(server) {
        let unconnected: IpAddr = match listen {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        if let Some(uid) = local::uid_of(listen, SocketAddr::new(unconnected, 0)).await {
            return Some(uid);
        }
    }
    None
}

/// Connects to the Unix socket of the member at a loopback address. `None` if no member is there,
/// or the caller may not open its socket.
pub async fn connect_local(server: SocketAddr) -> Option<Stream> {
    for listen in listeners(server).into_iter().filter(|_| server.ip().is_loopback()) {
        let Ok(locator) = UnixStream::connect(name(listen)).await else { continue };
        let member = locator.peer_cred().ok()?;
        // Any user can take the name, and would then receive the requests.
        if !local::is_owner(member.uid()) && listening_user(server).await != Some(member.uid()) {
            continue;
        }
        let mut path = Vec::new();
        locator.take(SOCKET_PATH_BYTES_MAX).read_to_end(&mut path).await.ok()?;
        let (_folder, path) = short_path(Path::new(OsStr::from_bytes(&path))).ok()?;
        let socket = UnixStream::connect(path).await.ok()?;
        // Outside the member's container, the same path can be the socket of another member.
        return Stream::unix(socket.peer_cred().is_ok_and(|it| it == member).then_some(socket)?)
            .ok();
    }
    None
}
