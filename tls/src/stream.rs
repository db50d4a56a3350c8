//! A connection of any kind, with who is at its other end.

pub(crate) mod connections;

use std::{
    fmt,
    io::{self, ErrorKind, IoSlice},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use kraken_engine::model::security::Fingerprint;
use kraken_identity::verdict::Node;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpSocket, TcpStream, UnixStream, lookup_host},
};
use tokio_rustls::TlsStream;

use self::connections::Tracked;
use crate::secured::Secured;

/// The other end of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Its address; port 0 on loopback for a Unix socket.
    pub address: SocketAddr,
    /// Whether both ends are on loopback.
    pub is_loopback: bool,
    /// The user whose socket it is, if the kernel was asked and knows.
    pub uid: Option<u32>,
    /// Whether the connection is TLS.
    pub is_tls: bool,
    /// The key that it has proved.
    pub key: Option<Fingerprint>,
    /// The node whose key that is. Not for HTTP, where each request looks the key up.
    pub node: Option<Node>,
}

impl Peer {
    pub(crate) fn of(tcp: &TcpStream) -> io::Result<Self> {
        let (address, own) = (tcp.peer_addr()?, tcp.local_addr()?);
        let is_loopback = [address, own].iter().all(|end| end.ip().to_canonical().is_loopback());
        Ok(Self { address, is_loopback, uid: None, is_tls: false, key: None, node: None })
    }

    /// Whether it is root, or the user of this process.
    pub fn is_owner(&self) -> bool {
        self.uid.is_some_and(crate::local::is_owner)
    }
}

pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static> Io for T {}

/// A connection. Between nodes, it fails as soon as its peer would no longer be let in.
pub struct Stream {
    io: Box<dyn Io>,
    peer: Arc<Peer>,
    pub(crate) tracked: Option<Tracked>,
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.peer.fmt(f)
    }
}

impl Stream {
    pub(crate) fn new(io: impl Io, peer: Peer) -> Self {
        Self { io: Box::new(io), peer: Arc::new(peer), tracked: None }
    }

    pub(crate) fn secured(tls: impl Into<TlsStream<TcpStream>>, peer: Peer) -> Self {
        Self::new(Secured(tls.into()), peer)
    }

    /// A connection without TLS.
    pub fn plain(tcp: TcpStream) -> io::Result<Self> {
        tcp.set_nodelay(true)?;
        let peer = Peer::of(&tcp)?;
        Ok(Self::new(tcp, peer))
    }

    /// A connection of a Unix socket, whose peer the kernel names.
    pub fn unix(unix: UnixStream) -> io::Result<Self> {
        let (address, uid) = ((Ipv4Addr::LOCALHOST, 0).into(), Some(unix.peer_cred()?.uid()));
        let peer = Peer { address, is_loopback: true, uid, is_tls: false, key: None, node: None };
        Ok(Self::new(unix, peer))
    }

    /// Who is at the other end.
    pub fn peer(&self) -> &Arc<Peer> {
        &self.peer
    }

    fn io(&mut self) -> io::Result<Pin<&mut dyn Io>> {
        match self.tracked.as_ref().and_then(Tracked::why_cut) {
            Some(why) => Err(io::Error::new(ErrorKind::ConnectionAborted, why)),
            None => Ok(Pin::new(&mut *self.io)),
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(tracked) = &self.tracked {
            tracked.wake_when_cut(context.waker());
        }
        self.io()?.poll_read(context, buffer).map(|read| match read {
            // Frames and bodies say how long they are, so that no close_notify is needed.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(()),
            read => read,
        })
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.io()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.io()?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io()?.poll_shutdown(context)
    }
}

pub(crate) async fn connect(address: &str, from: Option<IpAddr>) -> io::Result<TcpStream> {
    let Some(from) = from else { return TcpStream::connect(address).await };
    let fits = |address: &SocketAddr| address.is_ipv4() == from.is_ipv4();
    let address = lookup_host(address).await?.find(fits).ok_or(ErrorKind::AddrNotAvailable)?;
    let socket = if from.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.bind(SocketAddr::new(from, 0))?;
    socket.connect(address).await
}
