//! The routes of the old surface, as they are added: each a name, a path, a method and a handler.
//!
//! All are made of the same few types of filters, compiled once: a chain of all routes would have a
//! type that takes ten seconds.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use warp::{Filter, filters::BoxedFilter, http::StatusCode, reply::Response};

use super::empty;
use crate::{
    problem::Problem,
    request::{
        Shared,
        call::{Call, call, call_with_body},
    },
    v1::routes::{Routes, named},
    wire::target::Named,
};

type Answer = Result<Response, Problem>;
/// The id that a path names, if any.
type Id = Option<String>;
type Handler = Arc<dyn Fn(Id, Call, Bytes) -> BoxFuture<'static, Answer> + Send + Sync>;

/// The methods whose requests have a body.
#[derive(Debug, Clone, Copy)]
pub(super) enum Write {
    Put,
    Post,
    Delete,
}

/// The routes so far. In a path, `{id}` stands for any segment.
pub(super) struct Table {
    shared: Arc<Shared>,
    routes: Routes,
}

impl Table {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        let none = warp::any().and_then(|| async { Err(warp::reject::not_found()) });
        Self { shared: shared.clone(), routes: none.boxed() }
    }

    /// Answers a GET of one of these paths.
    pub(super) fn read<F: Future<Output = Answer> + Send + 'static>(
        &mut self,
        name: &'static str,
        paths: &[&'static str],
        handler: fn(Id, Call) -> F,
    ) {
        self.add(name, paths, None, Arc::new(move |id, call, _| handler(id, call).boxed()));
    }

    /// Answers a request that writes to one of these paths.
    pub(super) fn write<F: Future<Output = Answer> + Send + 'static>(
        &mut self,
        name: &'static str,
        (method, paths): (Write, &[&'static str]),
        handler: fn(Id, Call, Bytes) -> F,
    ) {
        let handler = move |id, call, body| handler(id, call, body).boxed();
        self.add(name, paths, Some(method), Arc::new(handler));
    }

    fn add(
        &mut self,
        name: &'static str,
        paths: &[&'static str],
        write: Option<Write>,
        handler: Handler,
    ) {
        let method = match write {
            None => warp::get().boxed(),
            Some(Write::Put) => warp::put().boxed(),
            Some(Write::Post) => warp::post().boxed(),
            Some(Write::Delete) => warp::delete().boxed(),
        };
        let request = match write {
            None => call(&self.shared).map(|call| (call, Bytes::new())).untuple_one().boxed(),
            Some(_) => call_with_body(&self.shared),
        };
        let handle = move |id, call, body| handler(id, call, body).map(move |it| answer(name, it));
        for path in paths {
            let asked = segments(path).and(method.clone()).and(request.clone());
            let route = asked.then(handle.clone()).boxed();
            self.routes = self.routes.clone().or(route).unify().boxed();
        }
    }

    /// Leads a request to the first route that takes it.
    pub(super) fn routes(self) -> Routes {
        self.routes
    }
}

/// Takes a path that has these segments and no others.
fn segments(path: &'static str) -> BoxedFilter<(Id,)> {
    let root = warp::any().map(|| None).boxed();
    let whole = path.split('/').fold(root, |before, segment| match segment {
        "{id}" => before.and(warp::path::param()).map(|_, Named(id)| Some(id)).boxed(),
        _ => before.and(warp::path(segment)).boxed(),
    });
    whole.and(warp::path::end()).boxed()
}

/// Names an answer. A node that is not there is answered with an empty body.
fn answer(route: &'static str, answer: Answer) -> Response {
    match answer {
        Err(Problem::NoSuchObject(_)) => named(route, Ok(empty(StatusCode::NOT_FOUND))),
        answer => named(route, answer),
    }
}
