//! The HTTP listener for machines, on members and relays: connections, their limits, and answers.

use std::{convert::Infallible, io, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited, combinators::UnsyncBoxBody};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::Serialize;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};

use super::sendfile::{self, Extent};
use crate::problem::Problem;

/// Most machines that are served at a time; others wait to be let in.
const MACHINES_MAX: usize = 1_024;
/// Largest body of a request, in bytes.
const BODY_BYTES_MAX: usize = 16 << 10;
/// How long a machine may take for the head of a request, and for its body.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long one may hold its place: one that lost its power in a download says nothing.
const CONNECTION_MAX: Duration = Duration::from_mins(10);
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
    let mut machines = JoinSet::new();
    loop {
        while machines.try_join_next().is_some() {}
        if machines.len() >= MACHINES_MAX {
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
        machines.spawn(timeout(CONNECTION_MAX, connection(stream, answer.clone())));
    }
}

async fn connection<F: Future<Output = Answer> + Send + 'static>(
    mut stream: TcpStream,
    answer: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    while let Some((path, length)) = timeout(REQUEST_TIMEOUT, sendfile::peek(&stream)).await? {
        let Ok(request) = hyper::Request::get(path).body(Bytes::new()) else { break };
        let extent =
            answer(request).await.ok().and_then(|mut it| it.extensions_mut().remove::<Extent>());
        let Some(extent) = extent else { break };
        extent.send(&mut stream, length).await?;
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
