//! Mutation graphs: what may become of a kind's paths, or of one object; and what can be proved of
//! them.

use std::sync::Arc;

use bytes::Bytes;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    explain::{self, Scene},
    fleet::Fleet,
    model::{
        event::{Event, steps_done},
        id::Name,
        manifest::NODE_KIND,
    },
    plan::{
        graph::{Graph, of_kind},
        planner::Planner,
    },
    store::Store,
};
use kraken_types::{headers, view::plan::Checked};
use warp::{http::HeaderMap, reply::Response};

use super::{family::Family, handlers::Handlers, modules::Declared};
use crate::{
    problem::Problem,
    request::call::Call,
    wire::{
        media,
        offload::offload,
        reply::{json, typed, with_revision},
    },
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("graph", graph);
    handlers.write("graph.check", checked);
}

/// Checks declarations together with what is declared; without a body, what is declared.
async fn checked(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let sources = super::modules::sources(&body)?;
    let held = |store: &Store| (store.revision(), Declared::of(store));
    let (revision, declared) = call.read(Consistency::Linearizable, held).await?;
    let findings = offload(move || declared.with(sources)).await?;
    Ok(with_revision(json(&Checked { revision: revision.get(), findings })?, revision))
}

/// How a graph is written.
#[derive(Debug, Clone, Copy, Default)]
enum Format {
    #[default]
    Json,
    Dot,
    Mermaid,
    Svg,
}

/// The media types of graphs that are not JSON.
const DOT: &str = "text/vnd.graphviz";
const PLAIN: &str = "text/plain";
const SVG: &str = "image/svg+xml";

impl Format {
    /// The one that a client wants most that names none.
    fn wanted(headers: &HeaderMap) -> Self {
        match media::wanted(headers, &[headers::JSON, DOT, SVG, PLAIN]) {
            Some(DOT) => Self::Dot,
            Some(PLAIN) => Self::Mermaid,
            Some(SVG) => Self::Svg,
            Some(_) | None => Self::Json,
        }
    }
}

async fn graph(mut call: Call) -> Result<Response, Problem> {
    let words = [
        ("json", Format::Json),
        ("dot", Format::Dot),
        ("mermaid", Format::Mermaid),
        ("svg", Format::Svg),
    ];
    let format = call.query.one_of("format", &words)?;
    let format = format.unwrap_or_else(|| Format::wanted(&call.headers));
    let kind = call.query.parse::<Name>("kind")?;
    let node = call.query.take("node");
    std::mem::take(&mut call.query).done()?;
    let store = call.read(Consistency::Stale, Store::clone).await?;
    let revision = store.revision();
    let node_kind = || Name::new(NODE_KIND).map_err(|error| Problem::query("kind", error));
    let kind = kind.map_or_else(node_kind, Ok)?;
    let dsc = match node {
        Some(_) => call.shared.api.state.read(Fleet::all_dsc).await?,
        None => <_>::default(),
    };
    let events = match node {
        Some(_) => call.shared.api.state.newest_events(usize::MAX).await?,
        None => Vec::new(),
    };
    let draw = move || draw(Scene::new(store, dsc), kind, node.as_deref(), &events);
    let graph = offload(draw).await??;
    let response = match format {
        Format::Json => json(&graph)?,
        Format::Dot => typed(graph.to_dot().into_bytes(), "text/vnd.graphviz; charset=utf-8"),
        Format::Svg => typed(graph.to_svg().into_bytes(), "image/svg+xml; charset=utf-8"),
        Format::Mermaid => typed(graph.to_mermaid().into_bytes(), "text/plain; charset=utf-8"),
    };
    Ok(with_revision(response, revision))
}

fn draw(
    scene: Scene,
    kind: Name,
    object: Option<&str>,
    events: &[(u64, Arc<Event>)],
) -> Result<Graph, Problem> {
    let Some(text) = object else {
        let found = scene.store.catalog().kind(&kind);
        let catalog = found.ok_or_else(|| Problem::NoSuchThing(format!("kind {kind}")))?;
        return Ok(of_kind(catalog));
    };
    let (namespace, text) = match text.split_once('/') {
        Some((namespace, name)) => (Some(namespace), name),
        None => (None, text),
    };
    let namespace = namespace.map(Name::new).transpose();
    let namespace = namespace.map_err(|error| Problem::query("node", error))?;
    let object = Family { kind, namespace }.get(&scene.store, text)?.clone();
    let events = events.iter().map(|(_, event)| event.as_ref());
    let done = steps_done(events, object.uid, object.revision);
    Ok(explain::graph(
        scene.subject(&crate::v1::evaluation::evaluated(&scene, &object)),
        &mut Planner::new(),
        &done,
    ))
}
