//! Requests over connections that are kept open between them.
//!
//! hyper has 25 KB of buffers and queues for a connection, and its own pool keeps them. With a
//! thousand servers most connections are idle, so here hyper has one only for an exchange.

use std::{
    cell::RefCell,
    future::poll_fn,
    pin::pin,
    rc::Rc,
    sync::Arc,
    task::{Context, Waker},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{
    Request, Uri,
    body::Incoming,
    client::conn::http1::{self, Connection, SendRequest},
    header::{HOST, HeaderValue},
    http::response::Parts,
};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use kraken_tls::unbuffered::Unbuffered;
use tokio::{
    io::{AsyncRead as _, ReadBuf},
    net::TcpStream,
    time::Instant,
};
use tokio_rustls::rustls::{ClientConfig, pki_types::ServerName};
use tokio_util::either::Either;
use tower_service::Service as _;

use super::{ANSWER_BYTES_MAX, lines::Lines, root_cause};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// After how long an idle connection is not used again, and one that waits is probed.
const IDLE: Duration = Duration::from_secs(30);

type Socket = Either<TcpStream, Box<Unbuffered<TcpStream>>>;
/// An answer that is read as it comes.
pub(crate) type Stream = Lines<Socket>;

/// A client. Its requests must be such that one may be sent twice.
pub(crate) struct Web {
    tls: Arc<ClientConfig>,
    /// The name in the certificates of servers, if it is not their host.
    server_name: Option<ServerName<'static>>,
    idle: Rc<RefCell<Vec<Idle>>>,
}

struct Idle {
    origin: Uri,
    since: Instant,
    stream: Socket,
}

/// An answer whose body is still to come. Dropping it closes the connection.
pub(crate) struct Answer {
    pub(crate) head: Parts,
    body: Incoming,
    exchange: Box<Exchange>,
    origin: Uri,
    idle: Rc<RefCell<Vec<Idle>>>,
}

struct Exchange {
    sender: SendRequest<Full<Bytes>>,
    /// None once it has ended.
    connection: Option<Connection<TokioIo<Socket>, Full<Bytes>>>,
}

impl Exchange {
    /// Moves bytes until some work is done. If the connection fails, the work is told.
    async fn until<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            self.connection.take_if(|it| it.poll_without_shutdown(context).is_ready());
            work.as_mut().poll(context)
        })
        .await
    }
}

impl Idle {
    /// A server that has closed the connection, or said anything, is done with it.
    fn is_open(&mut self) -> bool {
        let (mut byte, mut context) = ([0], Context::from_waker(Waker::noop()));
        pin!(&mut self.stream).poll_read(&mut context, &mut ReadBuf::new(&mut byte)).is_pending()
    }
}

impl Web {
    pub(super) fn new(tls: ClientConfig, server_name: Option<ServerName<'static>>) -> Self {
        Self { tls: tls.into(), server_name, idle: Rc::default() }
    }

    /// Sends a request, and waits for the head of its answer.
    pub(crate) async fn open(
        &self,
        request: hyper::http::Result<Request<Full<Bytes>>>,
    ) -> Result<Answer, String> {
        let (origin, request) = split(request.map_err(|why| why.to_string())?)?;
        // The server may close an idle connection just as it is used.
        if let Some(stream) = self.take_idle(&origin)
            && let Ok(answer) = self.exchange(stream, &origin, request.clone()).await
        {
            return Ok(answer);
        }
        let stream = self.connect(&origin).await?;
        self.exchange(stream, &origin, request).await.map_err(|why| root_cause(&why))
    }

    /// Sends a GET whose answer goes on for long, over a connection of its own.
    pub(crate) async fn stream(
        &self,
        request: hyper::http::Result<Request<Full<Bytes>>>,
    ) -> Result<Stream, String> {
        let (origin, request) = split(request.map_err(|why| why.to_string())?)?;
        let stream = self.connect(&origin).await?;
        Lines::get(stream, &request).await.map_err(|why| root_cause(&why))
    }

    async fn connect(&self, origin: &Uri) -> Result<Socket, String> {
        let name = match (origin.scheme_str(), &self.server_name) {
            (Some("http"), _) => return dial(origin).await.map(Either::Left),
            (Some("https"), Some(name)) => name.clone(),
            (Some("https"), None) => {
                let host = origin.host().unwrap_or_default().trim_matches(['[', ']']);
                ServerName::try_from(host.to_owned()).map_err(|why| why.to_string())?
            }
            _ => return Err("the URL must begin with http:// or https://".to_owned()),
        };
        let secured =
            Box::pin(Unbuffered::connect(dial(origin).await?, self.tls.clone(), name)).await;
        secured.map(|stream| Either::Right(Box::new(stream))).map_err(|why| root_cause(&why))
    }

    /// The connection that was used last, so that those which are not needed grow old.
    fn take_idle(&self, origin: &Uri) -> Option<Socket> {
        let mut idle = self.idle.borrow_mut();
        idle.retain_mut(|it| it.since.elapsed() < IDLE && it.is_open());
        let last = idle.iter().rposition(|it| it.origin == *origin)?;
        Some(idle.remove(last).stream)
    }

    async fn exchange(
        &self,
        stream: Socket,
        origin: &Uri,
        request: Request<Full<Bytes>>,
    ) -> hyper::Result<Answer> {
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let answered = sender.send_request(request);
        let mut exchange = Box::new(Exchange { sender, connection: Some(connection) });
        let (head, body) = exchange.until(answered).await?.into_parts();
        Ok(Answer { head, body, exchange, origin: origin.clone(), idle: self.idle.clone() })
    }
}

async fn dial(origin: &Uri) -> Result<TcpStream, String> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    tcp.set_keepalive(Some(IDLE));
    tcp.call(origin.clone()).await.map(TokioIo::into_inner).map_err(|why| root_cause(&why))
}

/// Where a request goes, and the request as it is sent there: RFC 9112, 3.2.1.
fn split(mut request: Request<Full<Bytes>>) -> Result<(Uri, Request<Full<Bytes>>), String> {
    let mut origin = request.uri().clone().into_parts();
    let path = origin.path_and_query.replace(hyper::http::uri::PathAndQuery::from_static("/"));
    let host = origin.authority.as_ref().and_then(|it| it.as_str().rsplit('@').next());
    let host = host.and_then(|host| HeaderValue::from_str(host).ok());
    let (origin, host) =
        Uri::from_parts(origin).ok().zip(host).ok_or("it is no URL with a host")?;
    request.headers_mut().insert(HOST, host);
    *request.uri_mut() = path.map(Uri::from).unwrap_or_default();
    Ok((origin, request))
}

impl Answer {
    /// The next piece of the body; `None` at its end.
    async fn piece(&mut self) -> Result<Option<Bytes>, String> {
        let frame = self.exchange.until(self.body.frame()).await.transpose();
        Ok(frame.map_err(|why| root_cause(&why))?.map(|it| it.into_data().unwrap_or_default()))
    }

    /// The whole body. The connection is kept if it can carry another request.
    pub(crate) async fn read(mut self) -> Result<Vec<u8>, String> {
        let mut body = Vec::new();
        while let Some(piece) = self.piece().await? {
            if body.len() + piece.len() > ANSWER_BYTES_MAX {
                return Err(format!("an answer is limited to {ANSWER_BYTES_MAX} bytes"));
            }
            body.extend_from_slice(&piece);
        }
        // One more step, in which hyper finds out whether it can.
        self.exchange.until(async {}).await;
        let Self { exchange, origin, idle, .. } = self;
        let Exchange { sender, connection } = *exchange;
        let parts = connection.filter(|_| sender.is_ready()).map(Connection::into_parts);
        if let Some(parts) = parts.filter(|parts| parts.read_buf.is_empty()) {
            let mut idle = idle.borrow_mut();
            // Most clients never have a second.
            idle.reserve_exact(1);
            idle.push(Idle { origin, since: Instant::now(), stream: parts.io.into_inner() });
        }
        Ok(body)
    }
}
