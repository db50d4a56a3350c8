//! The handlers of the routes in the table, by name. A request comes to its own by the row that was
//! found for it: methods and paths stand in the table alone.

use std::{collections::BTreeMap, sync::Arc};

use bytes::{Buf, Bytes};
use futures_util::{FutureExt, Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use kraken_engine::model::security::Proof;
use warp::{Filter, reply::Response, ws::Ws};

use super::{Routes, named};
use crate::{
    problem::Problem,
    request::{
        Shared,
        access::{Need, redact},
        call::{Call, Origin, call},
    },
    v1::openapi::table::Operation,
    wire::socket,
};

/// The row of a request, among its extensions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Found(pub(crate) &'static Operation);

/// A body as it comes.
pub(super) type Body = BoxStream<'static, Result<Bytes, warp::Error>>;

type Answer = Result<Response, Problem>;
type Handler = Box<dyn Fn(Input) -> BoxFuture<'static, Answer> + Send + Sync>;

/// All that a handler may ask for.
struct Input {
    socket: Option<Ws>,
    call: Call,
    body: Body,
    /// Whether the route reads a body.
    takes_body: bool,
}

/// What answers the requests of each route.
#[derive(Default)]
pub(crate) struct Handlers(BTreeMap<&'static str, Handler>);

impl Handlers {
    /// Answers a request that has no body.
    pub(super) fn read<F>(
        &mut self,
        route: &'static str,
        handler: impl Fn(Call) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Answer> + Send + 'static,
    {
        self.0.insert(route, Box::new(move |input| handler(input.call).boxed()));
    }

    /// Answers a request that writes, and comes from a program or a page of ours.
    pub(super) fn write<F>(
        &mut self,
        route: &'static str,
        handler: impl Fn(Call, Bytes) -> F + Copy + Send + Sync + 'static,
    ) where
        F: Future<Output = Answer> + Send + 'static,
    {
        let whole = move |Input { mut call, body, takes_body, .. }| async move {
            let body = call.collect(body, Origin::Ours).await?;
            if !takes_body && !matches!(body.trim_ascii(), b"" | b"{}" | b"null") {
                return Err(Problem::body("this route takes no body; give options in the query"));
            }
            // The body may have taken long, and admission does not know when a login began.
            if call.caller.lasts.is_some() {
                call.rights(&call.shared.api.registrar.tls().registry())?;
            }
            handler(call, body).await
        };
        self.0.insert(route, Box::new(move |input| whole(input).boxed()));
    }

    /// Answers a request that may go on as a WebSocket.
    pub(super) fn follow<F>(
        &mut self,
        route: &'static str,
        handler: impl Fn(Option<Ws>, Call) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Answer> + Send + 'static,
    {
        self.0.insert(route, Box::new(move |input| handler(input.socket, input.call).boxed()));
    }

    /// Answers a request whose body is too large to be collected.
    pub(super) fn receive<F>(
        &mut self,
        route: &'static str,
        handler: impl Fn(Call, Body) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Answer> + Send + 'static,
    {
        self.0.insert(route, Box::new(move |input| handler(input.call, input.body).boxed()));
    }

    /// The routes that have a handler.
    #[cfg(test)]
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.0.keys().copied()
    }

    /// Leads each request to its handler.
    pub(super) fn routes(self, shared: &Arc<Shared>) -> Routes {
        let handlers = Arc::new(self.0);
        warp::ext::get::<Found>()
            .and(socket::upgrade())
            .and(call(shared))
            .and(warp::body::stream().map(pieces))
            .then(move |Found(operation), socket, mut call: Call, body| {
                call.names = operation.named_in(call.path());
                let handler = handlers.get(operation.name);
                let is_redacted = call.caller.by.proof != Proof::Owner
                    && Need::of(operation.name) == Need::Objects;
                let reader = is_redacted.then(|| (call.shared.clone(), call.caller.clone()));
                let input = Input { socket, call, body, takes_body: operation.body.is_some() };
                let answer = handler.map(|handler| handler(input));
                async move {
                    let none = || Problem::NoSuchRoute(operation.name.to_owned());
                    let answer = match answer {
                        Some(answer) => answer.await,
                        None => Err(none()),
                    };
                    let answer = match (answer, reader) {
                        (Ok(answer), Some((shared, caller))) => {
                            Box::pin(redact::answer(answer, &caller, &shared)).await
                        }
                        (answer, _) => answer,
                    };
                    named(operation.name, answer)
                }
            })
            .boxed()
    }
}

/// The pieces of a body.
fn pieces<B: Buf>(body: impl Stream<Item = Result<B, warp::Error>> + Send + 'static) -> Body {
    let whole = |mut piece: B| {
        let length = piece.remaining();
        piece.copy_to_bytes(length)
    };
    StreamExt::map(body, move |piece| piece.map(whole)).boxed()
}
