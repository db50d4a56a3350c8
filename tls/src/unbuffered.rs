//! A TLS connection that has buffers only while bytes are on their way.
//!
//! The protocol is rustls's, by its unbuffered interface. The usual one keeps 4 KB to read into,
//! which is half of an idle connection.

use std::{
    collections::VecDeque,
    future::poll_fn,
    io::{self, ErrorKind},
    mem::MaybeUninit,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::rustls::{
    self, ClientConfig, CommonState, ServerConfig,
    client::{ClientConnectionData, UnbufferedClientConnection},
    pki_types::{CertificateDer, ServerName},
    server::{ServerConnectionData, UnbufferedServerConnection},
    unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus},
};

/// What is read at a time, in bytes.
const READ_BYTES: usize = 16 << 10;
/// What is encrypted at a time, in bytes.
const WRITE_BYTES: usize = 64 << 10;
/// Most bytes of a handshake message that is not whole yet, with its records.
const RECEIVED_BYTES_MAX: usize = 128 << 10;

/// TLS over a socket. One task may read while another writes.
pub struct Unbuffered<S, E = UnbufferedClientConnection> {
    socket: S,
    tls: E,
    /// Records that rustls cannot take yet.
    received: Vec<u8>,
    unread: VecDeque<u8>,
    unsent: Vec<u8>,
    /// The peer has said that nothing follows.
    is_closed: bool,
    /// After some errors rustls would go on with the next record.
    failure: Option<rustls::Error>,
}

/// A client's or a server's end of the protocol.
pub trait End: Unpin {
    /// What rustls keeps of this end alone.
    type Data;

    /// Takes records, and says what is to be done next.
    fn take<'a, 'b>(&'a mut self, records: &'b mut [u8]) -> UnbufferedStatus<'a, 'b, Self::Data>;

    /// What both ends have.
    fn common(&self) -> &CommonState;
}

impl End for UnbufferedClientConnection {
    type Data = ClientConnectionData;

    fn take<'a, 'b>(&'a mut self, records: &'b mut [u8]) -> UnbufferedStatus<'a, 'b, Self::Data> {
        self.process_tls_records(records)
    }

    fn common(&self) -> &CommonState {
        self
    }
}

impl End for UnbufferedServerConnection {
    type Data = ServerConnectionData;

    fn take<'a, 'b>(&'a mut self, records: &'b mut [u8]) -> UnbufferedStatus<'a, 'b, Self::Data> {
        self.process_tls_records(records)
    }

    fn common(&self) -> &CommonState {
        self
    }
}

/// What this end has to say.
#[derive(Clone, Copy)]
enum Message<'a> {
    Data(&'a [u8]),
    CloseNotify,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Unbuffered<S> {
    /// Shakes hands with a server that has to prove a name.
    pub async fn connect(
        socket: S,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<Self> {
        let tls = UnbufferedClientConnection::new(config, name).map_err(io::Error::other)?;
        Self::new(socket, tls, Vec::new()).shake().await
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Unbuffered<S, UnbufferedServerConnection> {
    /// Shakes hands with a client of which some bytes were received already.
    pub(crate) async fn accept(
        socket: S,
        config: Arc<ServerConfig>,
        received: Vec<u8>,
    ) -> io::Result<Self> {
        let tls = UnbufferedServerConnection::new(config).map_err(io::Error::other)?;
        Self::new(socket, tls, received).shake().await
    }

    pub(crate) fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.tls.peer_certificates()
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, E: End> Unbuffered<S, E> {
    fn new(socket: S, tls: E, received: Vec<u8>) -> Self {
        let (unread, unsent) = Default::default();
        Self { socket, tls, received, unread, unsent, is_closed: false, failure: None }
    }

    async fn shake(mut self) -> io::Result<Self> {
        self.process(None);
        poll_fn(|context| self.poll_handshake(context)).await?;
        Ok(self)
    }

    fn poll_handshake(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            self.check(context)?;
            ready!(self.poll_send(context))?;
            if !self.tls.common().is_handshaking() {
                return Poll::Ready(Ok(()));
            }
            ready!(self.poll_receive(context))?;
        }
    }

    /// Fails if anything has, and then tries to tell the peer why. A reader sends at no other time:
    /// it would take the writer's place among those that the socket wakes.
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let Some(why) = self.failure.clone() else { return Ok(()) };
        drop(self.poll_send(context));
        Err(io::Error::new(ErrorKind::InvalidData, why))
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(context, &self.unsent))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                sent => drop(self.unsent.drain(..sent)),
            }
        }
        self.unsent = Vec::new();
        Poll::Ready(Ok(()))
    }

    /// Takes what the socket has next. An end that the peer has not announced is an error: what
    /// it sent might be cut short.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.received.len() > RECEIVED_BYTES_MAX {
            return Poll::Ready(Err(io::Error::other("a TLS message is too long")));
        }
        let mut room = [MaybeUninit::uninit(); READ_BYTES];
        let mut piece = ReadBuf::uninit(&mut room);
        ready!(Pin::new(&mut self.socket).poll_read(context, &mut piece))?;
        if piece.filled().is_empty() {
            let why = if self.tls.common().is_handshaking() {
                "the peer closed the connection in the TLS handshake"
            } else {
                "the peer closed the connection"
            };
            return Poll::Ready(Err(io::Error::new(ErrorKind::UnexpectedEof, why)));
        }
        self.received.extend_from_slice(piece.filled());
        self.process(None);
        Poll::Ready(Ok(()))
    }

    /// Has rustls take all that it can of what was received, and then encrypt a message.
    fn process(&mut self, message: Option<Message<'_>>) {
        while self.failure.is_none() {
            match self.step(message) {
                Ok(true) => {}
                Ok(false) => break,
                Err(why) => {
                    self.failure = Some(why);
                    // The alert is the last of what rustls has queued.
                    while self.tls.common().wants_write() && self.step(None).is_ok() {}
                }
            }
        }
        if self.received.is_empty() {
            self.received = Vec::new();
        }
    }

    /// Does what rustls wants next; says whether more may follow.
    fn step(&mut self, message: Option<Message<'_>>) -> Result<bool, rustls::Error> {
        let UnbufferedStatus { mut discard, state } = self.tls.take(&mut self.received);
        let mut goes_on = true;
        match (state?, message) {
            (ConnectionState::ReadTraffic(mut records), _) => {
                while let Some(record) = records.next_record().transpose()? {
                    discard += record.discard;
                    self.unread.extend(record.payload);
                }
            }
            (ConnectionState::EncodeTlsData(mut data), _) => {
                append(&mut self.unsent, |room| match data.encode(room) {
                    Err(EncodeError::InsufficientSize(needs)) => Some(needs.required_size),
                    encoded => encoded.ok(),
                })?;
            }
            (ConnectionState::TransmitTlsData(data), _) => data.done(),
            (ConnectionState::PeerClosed, _) => self.is_closed = true,
            (ConnectionState::WriteTraffic(mut traffic), Some(message)) => {
                append(&mut self.unsent, |room| {
                    let encrypted = match message {
                        Message::Data(bytes) => traffic.encrypt(bytes, room),
                        Message::CloseNotify => traffic.queue_close_notify(room),
                    };
                    match encrypted {
                        Err(EncryptError::InsufficientSize(needs)) => Some(needs.required_size),
                        encrypted => encrypted.ok(),
                    }
                })?;
                goes_on = false;
            }
            (_, Some(Message::Data(_))) => return Err(rustls::Error::EncryptError),
            (_, Some(Message::CloseNotify) | None) => goes_on = false,
        }
        self.received.drain(..discard);
        Ok(goes_on)
    }
}

/// Adds what `fill` writes. That says how many bytes it is, also where they do not fit.
fn append(
    bytes: &mut Vec<u8>,
    mut fill: impl FnMut(&mut [u8]) -> Option<usize>,
) -> Result<(), rustls::Error> {
    let start = bytes.len();
    loop {
        let Some(length) = fill(&mut bytes[start..]) else {
            bytes.truncate(start);
            return Err(rustls::Error::EncryptError);
        };
        let has_fitted = start + length <= bytes.len();
        bytes.resize(start + length, 0);
        if has_fitted {
            return Ok(());
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, E: End> AsyncRead for Unbuffered<S, E> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.unread.is_empty() && !self.is_closed {
            self.check(context)?;
            ready!(self.poll_receive(context))?;
        }
        let (first, _) = self.unread.as_slices();
        let length = first.len().min(buffer.remaining());
        buffer.put_slice(&first[..length]);
        self.unread.drain(..length);
        if self.unread.is_empty() {
            self.unread = VecDeque::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, E: End> AsyncWrite for Unbuffered<S, E> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(context))?;
        let length = bytes.len().min(WRITE_BYTES);
        self.process(Some(Message::Data(&bytes[..length])));
        self.check(context)?;
        // What cannot go now goes with the next write or flush, which also learns why.
        drop(self.poll_send(context));
        Poll::Ready(Ok(length))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.process(Some(Message::CloseNotify));
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;
