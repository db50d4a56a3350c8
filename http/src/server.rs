//! The server: its listener, the limits of every connection, and its end.
//!
//! Must be started on a multi-thread runtime, never on an arbiter: what answers a request may take
//! its time.

mod unix;
mod write_timeout;

use std::{convert::Infallible, io, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use hyper::{
    Method, Request,
    body::Incoming,
    header::{CONNECTION, HeaderValue},
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use kraken_actors::task;
use kraken_tls::{Places, Port, Protocol, Stream};
use kraken_types::problem::{PROBLEM_JSON, RETRY_AFTER_S};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::JoinHandle,
    time::Instant,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use warp::filters::BoxedFilter;

use self::write_timeout::Guarded;
use crate::{
    api::Api,
    compat::{krake, old},
    problem::Problem,
    request::{
        Shared,
        access::{Access, Audited, Connection, Listener},
        legacy::{self, Old, Place},
        limits::Limits,
        memory::Budget,
        metrics::{self, Alive},
        watch_buffer::Hub,
    },
    v1::{
        front::{self, Front},
        openapi::{problems, table},
        routes::{self, Found, Route},
    },
};

/// Largest head of a request (its first line and its headers) in bytes.
pub(crate) const HEAD_BYTES_MAX: usize = 64 << 10;
/// Most headers of a request.
pub(crate) const HEADERS_MAX: usize = 64;
/// How long requests may go on after the server was told to stop.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// What a server needs to start.
#[derive(Debug)]
pub struct Options {
    /// Where to listen; port 0 lets the system choose.
    pub listen: SocketAddr,
    /// What it speaks for.
    pub api: Api,
    /// Cancelled when it is to stop.
    pub shutdown: CancellationToken,
}

/// A server that runs.
#[derive(Debug)]
pub struct Server {
    /// Where it listens.
    pub local_addr: SocketAddr,
    /// Where the WebSocket of the old surface is, where that is served.
    pub old_addr: Option<SocketAddr>,
    /// Ends after the shutdown, when the last request is answered or [`DRAIN_TIMEOUT`] is over.
    pub task: JoinHandle<()>,
}

/// The listeners for the clients of earlier systems, each with the address that is advertised.
#[derive(Debug, Default)]
pub struct CompatListeners {
    /// The WebSocket of the legacy API. Without it, that API is not served.
    pub old: Option<(TcpListener, Option<String>)>,
    /// Krake's API.
    pub krake: Option<(TcpListener, String)>,
}

/// A server does not start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The address is taken, or not of this machine.
    #[error("cannot listen on {listen}")]
    Bind {
        /// The address.
        listen: SocketAddr,
        /// Why not.
        #[source]
        source: io::Error,
    },
}

/// Starts a server with the default limits.
pub async fn serve(options: Options) -> Result<Server, ServeError> {
    serve_with(options, Limits::default()).await
}

/// Starts a server.
pub async fn serve_with(options: Options, limits: Limits) -> Result<Server, ServeError> {
    let Options { listen, api, shutdown } = options;
    let bind = |source| ServeError::Bind { listen, source };
    let listener = TcpListener::bind(listen).await.map_err(bind)?;
    serve_on(listener, api, shutdown, limits)
}

/// Starts a server on a listener that is bound already.
pub fn serve_on(
    listener: TcpListener,
    api: Api,
    shutdown: CancellationToken,
    limits: Limits,
) -> Result<Server, ServeError> {
    serve_with_compat(listener, CompatListeners::default(), api, (shutdown, limits))
}

/// The same with the surface of the system that came before beside it: where its WebSocket comes
/// in, and where clients are told that it is; absent: where it listens, at the host that they ask.
pub fn serve_with_compat(
    listener: TcpListener,
    CompatListeners { old, krake }: CompatListeners,
    api: Api,
    (shutdown, limits): (CancellationToken, Limits),
) -> Result<Server, ServeError> {
    let unbound = |source| ServeError::Bind { listen: SocketAddr::from(([0; 4], 0)), source };
    let local_addr = listener.local_addr().map_err(unbound)?;
    let old_addr = old.as_ref().map(|(listener, _)| listener.local_addr()).transpose();
    let old_addr = old_addr.map_err(unbound)?;
    let (socket, told) = old.unzip();
    let told = told.flatten().map(Place::Advertised).or_else(|| old_addr.map(Place::Listens));
    let shared = Arc::new(Shared {
        hub: Hub::start(api.quorum.clone(), limits.watch_history_max, shutdown.clone()),
        contact: <_>::default(),
        access: Access::default(),
        memory: Budget::new(),
        streams: Arc::new(Semaphore::new(limits.streams_max)),
        boot: api.clock.wall(),
        api,
        limits,
        shutdown,
        old: told.map(Old::at),
        route_template: |method, path| Some(table::find(method, path)?.at(path)?.1),
        translate_legacy_list: |call, list| Box::pin(old::applied(call, list)),
    });
    let statuses =
        table::all().flat_map(|route| route.statuses().into_iter().map(|it| (route.name, it)));
    metrics::initialize(&problems::every(), statuses);
    let permits = Arc::new(Semaphore::new(shared.limits.connections_max));
    let main = Acceptor::new(
        (routes::all(&shared, old::routes(&shared)), Listener::Main),
        &permits,
        &shared,
    );
    let beside = Acceptor::new((old::socket_routes(&shared), Listener::Old), &permits, &shared);
    let krake = krake.map(|(listener, advertised)| {
        accept(
            listener,
            None,
            Acceptor::new((krake::routes(&shared, advertised), Listener::Krake), &permits, &shared),
        )
    });
    let local = shared.limits.socket.as_deref().and_then(|it| unix::Socket::bind(it, local_addr));
    let task = task::spawn(async move {
        let others = socket.map(|socket| accept(socket, None, beside)).into_iter().chain(krake);
        tokio::join!(accept(listener, local, main), futures_util::future::join_all(others));
    });
    Ok(Server { local_addr, old_addr, task })
}

/// How long to wait after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

async fn accept(listener: TcpListener, local: Option<unix::Socket>, acceptor: Acceptor) {
    let shutdown = acceptor.shared.shutdown.clone();
    loop {
        let accepted = tokio::select! {
            () = shutdown.cancelled() => break,
            accepted = listener.accept() => accepted.map(|(it, from)| acceptor.admit(it, from)),
            accepted = unix::accept(local.as_ref()) => accepted.map(|it| acceptor.admit_local(it)),
            published = unix::publish(local.as_ref()) => published,
        };
        if let Err(error) = accepted {
            // Of one connection, or out of descriptors: those that end give theirs back.
            tracing::warn!(%error, "cannot accept a connection");
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }
    drop((listener, local));
    acceptor.connections.close();
    if tokio::time::timeout(DRAIN_TIMEOUT, acceptor.connections.wait()).await.is_err() {
        tracing::info!("requests were cut off because the server is stopping");
    }
    acceptor.cut.cancel();
}

/// What every new connection needs.
#[derive(Clone)]
struct Acceptor {
    port: Port,
    listener: Listener,
    routes: BoxedFilter<(warp::reply::Response,)>,
    /// The connections that are open, those that have become something else aside.
    connections: TaskTracker,
    /// Cancelled when nothing may go on any longer.
    cut: CancellationToken,
    permits: Arc<Semaphore>,
    addresses: Places,
    shared: Arc<Shared>,
}

impl Acceptor {
    fn new(
        (routes, listener): (BoxedFilter<(warp::reply::Response,)>, Listener),
        permits: &Arc<Semaphore>,
        shared: &Arc<Shared>,
    ) -> Self {
        let (tls, public) = (shared.api.registrar.tls(), &shared.limits.certificate);
        Self {
            routes,
            listener,
            port: Port::new(tls.clone(), Protocol::Http, public.clone()),
            connections: TaskTracker::new(),
            cut: CancellationToken::new(),
            permits: permits.clone(),
            addresses: Places::new(shared.limits.connections_max),
            shared: shared.clone(),
        }
    }

    fn admit(&self, stream: TcpStream, from: SocketAddr) {
        let from = from.ip();
        let Ok(permit) = self.permits.clone().try_acquire_owned() else { return refuse(&stream) };
        // Behind one address that is trusted there may be a proxy, with all clients.
        let is_trusted = from.to_canonical().is_loopback()
            || self.shared.api.registrar.tls().is_insecure(Protocol::Http);
        let place = self.addresses.take(from);
        if place.is_none() && !is_trusted {
            return refuse(&stream);
        }
        let (acceptor, held) = (self.clone(), (permit, place, Alive::connection()));
        self.connections.spawn(async move {
            let Shared { limits, shutdown, .. } = &*acceptor.shared;
            let accepted = acceptor.port.accept(stream, limits.head_timeout);
            if let Some(Some(stream)) = shutdown.run_until_cancelled(accepted).await {
                acceptor.connect(stream, held);
            }
        });
    }

    /// The Unix socket is not counted: it lets an operator in when the network has taken all
    /// places.
    fn admit_local(&self, stream: Stream) {
        self.connect(stream, Alive::connection());
    }

    fn connect(&self, stream: Stream, held: impl Send + Unpin + 'static) {
        let by = Connection::new(stream.peer().clone(), self.listener);
        let limits = &self.shared.limits;
        let stream = TokioIo::new(Guarded::new(stream, limits.write_stall_max, held));
        let routed = TowerToHyperService::new(warp::service(self.routes.clone()));
        let shared = self.shared.clone();
        let answering = move |request| answer(routed.clone(), request, by.clone(), shared.clone());
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.head_timeout)
            .max_buf_size(HEAD_BYTES_MAX)
            .max_headers(HEADERS_MAX)
            // Who has asked may close its own direction and wait for the answer, RFC 9112, 9.6.
            .half_close(true)
            .serve_connection(stream, service_fn(answering))
            .with_upgrades();
        let (cut, shutdown) = (self.cut.clone(), self.shared.shutdown.clone());
        self.connections.spawn(async move {
            let mut connection = pin!(connection);
            let ended = tokio::select! {
                () = cut.cancelled() => Ok(()),
                ended = connection.as_mut() => ended,
                () = shutdown.cancelled() => {
                    // What is being asked is answered, and nothing after it.
                    connection.as_mut().graceful_shutdown();
                    cut.run_until_cancelled(connection).await.unwrap_or(Ok(()))
                }
            };
            if let Err(error) = ended {
                tracing::debug!(%error, "a connection ended early");
            }
        });
    }
}

/// Answers a request and counts it. A HEAD is a GET of which only the head is sent.
async fn answer<S>(
    routes: S,
    mut request: Request<Incoming>,
    by: Arc<Connection>,
    shared: Arc<Shared>,
) -> Result<S::Response, Infallible>
where
    S: Service<Request<Incoming>, Response = warp::reply::Response, Error = Infallible>,
{
    let started = Instant::now();
    let front = Front::of(request.headers(), &shared);
    let at_once = match Front::admit(&mut request).and_then(|()| by.check(&request, &shared)) {
        Ok(()) => front.answer(&mut request),
        Err(problem) => Some(routes::named("none", Err(problem))),
    };
    let (mut head, body) = request.into_parts();
    let route = head.extensions.get().map(|Found(operation)| operation.name);
    let at_once = match at_once {
        None => by
            .admit(&mut head, route, &shared)
            .await
            .err()
            .map(|problem| routes::named(route.unwrap_or("none"), Err(problem))),
        answered => answered,
    };
    let (audited, mut request) = (Audited::of(&head, route), Request::from_parts(head, body));
    let response = if let Some(mut response) = at_once {
        if !front::let_go(request.into_body(), &shared).await {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    } else {
        if request.method() == Method::HEAD && !legacy::acts(request.uri().path()) {
            *request.method_mut() = Method::GET;
        }
        routes.call(request).await?
    };
    audited.note(&response, &shared).await;
    let response = front.finish(response, &shared).await;
    let route = response.extensions().get::<Route>().map_or("none", |route| route.0);
    metrics::answered(route, response.status(), started.elapsed());
    Ok(response)
}

/// Tells a client that there are too many. What does not fit into the socket at once is not sent.
fn refuse(stream: &TcpStream) {
    metrics::refused();
    let problem = Problem::Overloaded("too many connections are open".to_owned());
    let body = problem.body_json().to_string();
    let head = format!(
        "HTTP/1.1 429 Too Many Requests\r\ncontent-type: {PROBLEM_JSON}\r\n\
         retry-after: {RETRY_AFTER_S}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
        body.len()
    );
    if let Err(error) = stream.try_write(format!("{head}{body}").as_bytes()) {
        tracing::debug!(%error, "a client was refused without a response");
    }
}
