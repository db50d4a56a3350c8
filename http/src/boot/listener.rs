//! The HTTP listener for machines, on members and relays: connections, their limits, and answers.

use std::{convert::Infallible, io, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited, combinators::UnsyncBoxBody};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustix::process::{Resource, getrlimit};
use serde::Serialize;
use socket2::SockRef;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::JoinSet,
    time::timeout,
};

use super::sendfile::{self, Download};
use crate::problem::Problem;

/// Most files and chunks that are sent at a time. A further request is refused.
const DOWNLOADS_MAX: usize = 8_192;
/// Most connections; others wait to be let in. Downloads leave half of them to small requests.
const MACHINES_MAX: usize = 16_384;
/// Largest body of a request, in bytes.
const BODY_BYTES_MAX: usize = 16 << 10;
/// How long a machine may take for the head of a request, and for its body.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a machine may accept no data. One that lost its power in a download says nothing.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// Most bytes of a download that wait in its socket, beside those that are under way.
const UNSENT_BYTES_MAX: u32 = 256 << 10;
/// How long to wait after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub(super) type Request = hyper::Request<Bytes>;
pub(super) type Response = hyper::Response<UnsyncBoxBody<Bytes, io::Error>>;
pub(super) type Answer = Result<Response, Problem>;

/// Answers until it is dropped, which ends all connections.
pub(super) async fn serve<F: Future<Output = Answer> + Send + 'static>(
    listener: TcpListener,
    answer: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
) {
    // A download takes two descriptors, and the rest of the process needs some too.
    let descriptors = getrlimit(Resource::Nofile).current.and_then(|it| it.try_into().ok());
    let downloads = DOWNLOADS_MAX.min(descriptors.unwrap_or(usize::MAX) / 4);
    let machines_max = MACHINES_MAX.min(2 * downloads);
    let (mut machines, downloads) = (JoinSet::new(), Arc::new(Semaphore::new(downloads)));
    let answer = move |request: Request| {
        let (answer, downloads) = (answer.clone(), downloads.clone());
        async move {
            let is_download =
                matches!(segments(&request)[..], ["files", .., last] if last != "chunks");
            let place = is_download.then(|| downloads.try_acquire_owned()).transpose();
            let place = place.map_err(|_| {
                Problem::Unavailable("too many downloads are under way; try again".to_owned())
            })?;
            // The body keeps the place for as long as it exists.
            let keep_place = move |frame| (frame, &place).0;
            Ok(answer(request).await?.map(|body| body.map_frame(keep_place).boxed_unsync()))
        }
    };
    loop {
        while machines.try_join_next().is_some() {}
        if machines.len() >= machines_max {
            machines.join_next().await;
        }
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a machine's connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        machines.spawn(connection(stream, answer.clone()));
    }
}

async fn connection<F: Future<Output = Answer> + Send + 'static>(
    mut stream: TcpStream,
    answer: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_user_timeout(Some(SILENCE_MAX))?;
    SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)?;
    while let Some((path, length)) = timeout(REQUEST_TIMEOUT, sendfile::peek(&stream)).await? {
        let Ok(request) = hyper::Request::get(path).body(Bytes::new()) else { break };
        let Ok(mut response) = answer(request).await else { break };
        let Some(download) = response.extensions_mut().remove::<Download>() else { break };
        download.send(&mut stream, length).await?;
    }
    let service = service_fn(move |request| {
        let answer = answer.clone();
        async move {
            let answered = async { answer(received(request).await?).await };
            Ok::<_, Infallible>(answered.await.unwrap_or_else(|problem| refusal(&problem)))
        }
    });
    // Without keep-alive, the chunks that follow come on a new connection.
    let connection = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(2 * BODY_BYTES_MAX)
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    connection
        .await
        .inspect_err(|error| tracing::debug!(%error, "a machine disconnected before it was served"))
        .map_err(io::Error::other)
}

async fn received(request: hyper::Request<Incoming>) -> Result<Request, Problem> {
    let (head, body) = request.into_parts();
    match timeout(REQUEST_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await {
        Ok(Ok(body)) => Ok(Request::from_parts(head, body.to_bytes())),
        _ => {
            Err(Problem::body(format!("it is truncated, or has more than {BODY_BYTES_MAX} bytes")))
        }
    }
}

/// The segments of a request's path below `/boot`.
pub(super) fn segments(request: &Request) -> Vec<&str> {
    request.uri().path().strip_prefix("/boot/").unwrap_or_default().split('/').collect()
}

pub(super) fn whole(content: impl Into<Bytes>) -> Response {
    let never = |never: Infallible| match never {};
    Response::new(Full::new(content.into()).map_err(never).boxed_unsync())
}

pub(super) fn json(body: &impl Serialize) -> Response {
    // Plain data always encodes.
    whole(serde_json::to_vec(body).unwrap_or_default())
}

fn refusal(problem: &Problem) -> Response {
    let mut response = json(&problem.body_json());
    *response.status_mut() = problem.status();
    response
}
