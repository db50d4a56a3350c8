//! `/dsc`: what was seen of nodes. It is read only: what is seen is told by the nodes themselves,
//! and a write is taken only where it says what is seen already.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    fleet::{Fleet, parent_of},
    model::{dsc::Dsc, id::Uid, manifest::NODE_KIND, object::Object},
    store::Store,
};
use kraken_types::problem::Fault;
use serde_json::Value as Json;
use warp::reply::Response;

use super::{
    cfg::{Whom, list_of, members, named_or_own, read_body},
    ids::{self, by_id, id_of},
    names::{Enums, url_of},
    read::{self, Submitted},
    show,
    table::{Table, Write::Put},
};
use crate::{
    problem::Problem,
    request::call::Call,
    wire::{
        offload::offload,
        reply::{json, with_revision},
    },
};

pub(super) fn routes(table: &mut Table) {
    let (many, one) = (&["dsc/nodes"], &["dsc/node", "dsc/node/{id}"]);
    table.read("old.dsc.list", many, |_, call| list_all(call));
    table.read("old.dsc.get", one, get_one);
    table.write("old.dsc.putMany", (Put, many), |_, call, body| put(call, body, Whom::Many));
    table.write("old.dsc.put", (Put, one), |id, call, body| put(call, body, Whom::One(id)));
}

/// Cfg and what this member has seen, at one moment.
struct Scene {
    store: Store,
    dsc: BTreeMap<Uid, Arc<Dsc>>,
    enums: Enums,
    /// The node that has no parent here either, though another member sees it.
    master: Option<Uid>,
    nothing: Dsc,
}

impl Scene {
    async fn of(call: &Call) -> Result<Self, Problem> {
        let store = call.read(Consistency::Linearizable, Store::clone).await?;
        let dsc = call.shared.api.state.read(Fleet::all_dsc).await?;
        let enums = Enums::of(store.catalog());
        let master = ids::master(&store, &members(call));
        Ok(Self { store, dsc, enums, master, nothing: Dsc::new() })
    }

    fn show(&self, object: &Object) -> Json {
        let dsc = self.dsc.get(&object.uid).map_or(&self.nothing, Arc::as_ref);
        let parent = parent_of(object, Some(dsc)).and_then(|parent| self.store.node(&parent));
        let parent = parent.map(|parent| id_of(parent));
        let parent = parent.filter(|_| self.master != Some(id_of(object)));
        show::seen(object, dsc, parent, (self.store.catalog(), &self.enums))
    }

    /// Refuses what says something else than is seen.
    fn check(&self, told: &Submitted, shown: &Json) -> Result<(), Problem> {
        let seen = read::node(shown, &self.enums).map_err(|fault| {
            Problem::Internal(format!("the current state cannot be read: {fault}"))
        })?;
        let differs = |(path, value): &(_, &Option<_>)| {
            let held = seen.values.get(*path);
            held.and_then(Option::as_ref) != value.as_ref()
        };
        match told.values.iter().find(differs) {
            None => Ok(()),
            Some((path, _)) => {
                let why = "the actual state is reported by the nodes and cannot be written";
                Err(Problem::Invalid(vec![Fault::at(url_of(path), why)]))
            }
        }
    }
}

async fn list_all(call: Call) -> Result<Response, Problem> {
    let scene = Scene::of(&call).await?;
    let revision = scene.store.revision();
    let show = move || {
        let nodes = scene.store.of_kind(NODE_KIND);
        json(&list_of(nodes.map(|object| scene.show(object)).collect()))
    };
    Ok(with_revision(offload(show).await??, revision))
}

async fn get_one(id: Option<String>, call: Call) -> Result<Response, Problem> {
    let scene = Scene::of(&call).await?;
    let object = named_or_own(&scene.store, id.as_deref(), &call)?;
    Ok(with_revision(json(&scene.show(object))?, scene.store.revision()))
}

async fn put(call: Call, body: Bytes, whom: Whom) -> Result<Response, Problem> {
    let scene = Scene::of(&call).await?;
    let revision = scene.store.revision();
    let check = move || {
        let told = read_body(&body, &whom, &scene.enums)?;
        let all = by_id(&scene.store);
        let mut shown = Vec::with_capacity(told.len());
        for told in &told {
            let by_id = told.id.and_then(|id| all.get(&id).copied());
            let by_name = told.name.as_ref().filter(|_| told.id.is_none());
            let object = by_id.or_else(|| scene.store.node(by_name?));
            let object = object.ok_or_else(|| match (told.id, &told.name) {
                (Some(id), _) => ids::missing(&id.to_string()),
                (None, name) => ids::missing(name.as_ref().map_or("", |name| name.as_str())),
            })?;
            told.check_name(object)?;
            let node = scene.show(object);
            scene.check(told, &node)?;
            shown.push(node);
        }
        match whom {
            Whom::Many => json(&list_of(shown)),
            Whom::One(_) => json(&shown.pop().unwrap_or_default()),
        }
    };
    Ok(with_revision(offload(check).await??, revision))
}
