//! What else the old surface answers: enumerations, where its WebSocket is, freeze and thaw.

use std::collections::BTreeMap;

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::command::{Command, Targets},
    store::{Scope, Store},
};
use serde_json::json;
use warp::{
    http::{header::HOST, uri::Authority},
    reply::Response,
};

use super::{
    names::Enums,
    paths::{PHYS_STATE, RUN_STATE},
    table::Table,
};
use crate::{
    problem::Problem,
    request::call::Call,
    wire::reply::{json, with_revision},
};

pub(super) fn routes(table: &mut Table) {
    table.read("old.enumerables", &["enumerables"], |_, call| enumerables_of(call));
    table.read("old.socket", &["ws"], |_, call| async move { socket_of(&call) });
    table.read("old.freeze", &["sme/freeze"], |_, call| set_frozen(call, true));
    table.read("old.thaw", &["sme/thaw"], |_, call| set_frozen(call, false));
    table.read("old.frozen", &["sme/frozen"], |_, call| is_frozen(call));
}

async fn enumerables_of(call: Call) -> Result<Response, Problem> {
    let catalog = call.read(Consistency::Stale, |store| store.catalog().clone()).await?;
    let enums = Enums::of(&catalog);
    // Any other is looked for within the extension that its URL names, and none is of one here.
    let all = [("PhysState", PHYS_STATE), ("RunState", RUN_STATE)].map(|(name, path)| {
        let names = enums.names(path).iter().enumerate();
        let options: BTreeMap<String, &String> =
            names.map(|(number, name)| (number.to_string(), name)).collect();
        json!({ "name": name, "url": path.trim_start_matches('/'), "options": options })
    });
    json(&all)
}

/// Where the WebSocket is, as clients are to connect to it.
fn socket_of(call: &Call) -> Result<Response, Problem> {
    let old = call.shared.old.as_ref().ok_or_else(|| Problem::NoSuchRoute("/ws".to_owned()))?;
    let asked = call.headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let (host, port) = old.socket.at(asked.as_ref().map(Authority::host));
    json(&json!({ "host": host, "port": port, "url": "/ws" }))
}

async fn set_frozen(call: Call, frozen: bool) -> Result<Response, Problem> {
    let targets = Targets::All;
    let command = if frozen { Command::Freeze { targets } } else { Command::Thaw { targets } };
    let done = call.propose(command).await?;
    Ok(with_revision(json(&json!({ "frozen": frozen }))?, done.revision))
}

/// Whether the whole fleet is frozen; single nodes may be, all the same.
async fn is_frozen(call: Call) -> Result<Response, Problem> {
    let read = |store: &Store| {
        let frozen = store.freezes().iter().any(|freeze| freeze.scope == Scope::All);
        (store.revision(), frozen)
    };
    let (revision, frozen) = call.read(Consistency::Linearizable, read).await?;
    Ok(with_revision(json(&json!({ "frozen": frozen }))?, revision))
}
