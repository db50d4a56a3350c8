//! Operations: freeze, thaw and retry; and what is frozen.

use bytes::Bytes;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        command::{Command, Targets},
        id::Name,
        manifest::NODE_KIND,
        nodeset,
        selector::Selector,
    },
    store::Store,
};
use kraken_manifest::parse;
use kraken_types::{
    problem::Fault,
    view::{FreezeView, List},
};
use schemars::JsonSchema;
use serde::Deserialize;
use warp::{http::StatusCode, reply::Response};

use super::{family::Family, handlers::Handlers, write::written};
use crate::{
    problem::Problem,
    request::call::Call,
    v1::warnings,
    wire::reply::{json, with_revision},
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("freezes.list", freezes);
    handlers
        .write("freeze", |call, body| operate(call, body, |targets| Command::Freeze { targets }));
    handlers.write("thaw", |call, body| operate(call, body, |targets| Command::Thaw { targets }));
    handlers.write("retry", |call, body| operate(call, body, |targets| Command::Retry { targets }));
    handlers.write("objects.retry", |call, _| retry_one(call));
}

/// Which objects are meant: exactly one of these.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[schemars(rename = "Targets")]
pub(crate) struct TargetsBody {
    /// Nodes of these names.
    pub(super) names: Option<Names>,
    /// Objects whose labels it selects.
    #[schemars(with = "Option<String>")]
    pub(super) selector: Option<Selector>,
    /// All objects.
    pub(super) all: bool,
}

/// A node set, or a list of node sets.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "write a node set, or a list of names")]
pub(crate) enum Names {
    Set(String),
    List(Vec<String>),
}

impl TargetsBody {
    pub(super) fn read(self) -> Result<Targets, Problem> {
        match (self.names, self.selector, self.all) {
            (Some(names), None, false) => Ok(Targets::Names(names.read()?)),
            (None, Some(selector), false) => Ok(Targets::Selector(selector)),
            (None, None, true) => Ok(Targets::All),
            _ => Err(Problem::body("give exactly one of `names`, `selector` and `all: true`")),
        }
    }
}

impl Names {
    fn read(self) -> Result<Vec<Name>, Problem> {
        let text = match self {
            Self::Set(text) => text,
            Self::List(texts) => texts.join(","),
        };
        nodeset::expand(&text).map_err(|error| Problem::BadBody(vec![Fault::at("names", error)]))
    }
}

async fn operate(
    call: Call,
    body: Bytes,
    command: impl FnOnce(Targets) -> Command,
) -> Result<Response, Problem> {
    let body: TargetsBody = parse::json(&body)?;
    let command = command(body.read()?);
    // A stored freeze with a malformed selector can still be thawed.
    if let Command::Freeze { targets } | Command::Retry { targets } = &command {
        check_targets(targets)?;
    }
    finish(call, command).await
}

/// Refuses a malformed selector.
pub(super) fn check_targets(targets: &Targets) -> Result<(), Problem> {
    let Targets::Selector(selector) = targets else { return Ok(()) };
    selector.check_separators().map_err(|why| Problem::BadBody(vec![Fault::at("selector", why)]))
}

/// The freezes in force.
async fn freezes(mut call: Call) -> Result<Response, Problem> {
    let consistency = call.consistency()?;
    std::mem::take(&mut call.query).done()?;
    let held = |store: &Store| {
        (
            store.revision(),
            store
                .freezes()
                .iter()
                .filter(|it| store.shows_freeze(it))
                .map(FreezeView::of)
                .collect(),
        )
    };
    let (revision, items) = call.read(consistency, held).await?;
    let list: List<FreezeView> = List { revision: revision.get(), items, r#continue: None };
    Ok(with_revision(json(&list)?, revision))
}

async fn retry_one(call: Call) -> Result<Response, Problem> {
    let (family, name) = Family::with_object(&call)?;
    let find = |store: &Store| family.get(store, &name).map(|object| object.key.clone());
    let key = call.read(Consistency::Linearizable, find).await??;
    if key.kind.as_str() != NODE_KIND {
        return Err(Problem::body("only nodes are retried by name"));
    }
    finish(call, Command::Retry { targets: Targets::Names(vec![key.name]) }).await
}

async fn finish(mut call: Call, command: Command) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let done = warnings::propose(&call, command).await?;
    written(done, StatusCode::OK)
}
