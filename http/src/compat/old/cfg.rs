//! `/cfg`: what is asked of nodes. Reads are linearizable; each write is one transaction, made of
//! what differs, so that what changes nothing writes nothing.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use kraken_actors::quorum::{Consistency, Member};
use kraken_engine::{
    model::{
        command::{Command, Condition, Op, Outcome, Precondition, Proposal, Refusal, Target, Txn},
        footprint::Footprint as _,
        id::{Name, Revision, Term, Uid},
        manifest::NODE_KIND,
        object::{Object, ObjectRef},
        path::Path,
        security::By,
        state::State,
        value::Value,
    },
    store::Store,
};
use kraken_manifest::parse::{self, tree::Tree, typed};
use kraken_types::problem::Fault;
use serde_json::{Map, Value as Json, json};
use warp::reply::Response;

use super::{
    ids::{self, by_id, id_of},
    names::Enums,
    paths::{ID, PARENT_ID},
    read::{self, Submitted},
    show,
    table::{
        Table,
        Write::{Delete, Post, Put},
    },
};
use crate::{
    problem::Problem,
    request::{call::Call, memory},
    wire::{
        offload::offload,
        reply::{json, with_revision},
    },
};

/// The word that writes leave in the history.
const NOTE: &str = "through the legacy API";

pub(super) fn routes(table: &mut Table) {
    let (many, one) = (&["cfg/nodes"], &["cfg/node", "cfg/node/{id}"]);
    table.read("old.cfg.list", many, |_, call| list_all(call));
    table.read("old.cfg.get", one, get_one);
    table.write("old.cfg.putMany", (Put, many), |_, call, body| change(call, body, Whom::Many));
    table.write("old.cfg.put", (Put, one), |id, call, body| change(call, body, Whom::One(id)));
    table.write("old.cfg.createMany", (Post, many), |_, call, body| create(call, body, Whom::Many));
    table.write("old.cfg.create", (Post, one), |id, call, body| create(call, body, Whom::One(id)));
    table.write("old.cfg.delete", (Delete, one), remove);
}

/// Whom a body speaks of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Whom {
    /// The nodes of a list.
    Many,
    /// The node whose id the path or the body names.
    One(Option<String>),
}

/// A list of nodes; an empty one has no fields.
pub(super) fn list_of(nodes: Vec<Json>) -> Json {
    if nodes.is_empty() { Json::Object(Map::new()) } else { json!({ "nodes": nodes }) }
}

async fn store(call: &Call) -> Result<Store, Problem> {
    call.read(Consistency::Linearizable, Store::clone).await
}

/// What it takes to show what is asked of nodes.
struct Scene {
    enums: Enums,
    master: Option<Uid>,
}

impl Scene {
    fn of(store: &Store, members: &[Member]) -> Self {
        Self { enums: Enums::of(store.catalog()), master: ids::master(store, members) }
    }

    fn show(&self, object: &Object) -> Json {
        show::asked(object, self.master, &self.enums)
    }
}

pub(super) fn members(call: &Call) -> Vec<Member> {
    call.shared.api.quorum.status().members
}

async fn list_all(call: Call) -> Result<Response, Problem> {
    let store = store(&call).await?;
    let (revision, members) = (store.revision(), members(&call));
    let show = move || {
        let scene = Scene::of(&store, &members);
        let nodes = store.of_kind(NODE_KIND);
        let shown = store
            .of_kind(NODE_KIND)
            .flat_map(|it| it.cfg.below("/old/").chain(it.cfg.below("/ipv4/")));
        memory::check_response(shown.map(|(_, value)| value.footprint()).sum())?;
        json(&list_of(nodes.map(|object| scene.show(object)).collect()))
    };
    Ok(with_revision(offload(show).await??, revision))
}

async fn get_one(id: Option<String>, call: Call) -> Result<Response, Problem> {
    let store = store(&call).await?;
    let object = named_or_own(&store, id.as_deref(), &call)?;
    let shown = Scene::of(&store, &members(&call)).show(object);
    Ok(with_revision(json(&shown)?, store.revision()))
}

/// The node of an id; without one, the node that answers.
pub(super) fn named_or_own<'a>(
    store: &'a Store,
    id: Option<&str>,
    call: &Call,
) -> Result<&'a Arc<Object>, Problem> {
    let own = &call.shared.api.node;
    match id {
        Some(id) => ids::get(store, id),
        None => store.node(own).ok_or_else(|| ids::missing(own.as_str())),
    }
}

/// Reads the body of a request.
pub(super) fn read_body(
    body: &Bytes,
    whom: &Whom,
    enums: &Enums,
) -> Result<Vec<Submitted>, Problem> {
    let json: Json = parse::json(body)?;
    let bad = |fault: Fault| Problem::BadBody(vec![fault]);
    let Whom::One(id) = whom else { return read::nodes(&json, enums).map_err(bad) };
    let mut told = read::node(&json, enums).map_err(bad)?;
    if let Some(id) = id {
        let named: Uid = id.parse().map_err(|_| ids::missing(id))?;
        if told.id.is_some_and(|told| told != named) {
            return Err(bad(Fault::at("id", "it differs from the one in the path")));
        }
        told.id = Some(named);
    }
    Ok(vec![told])
}

/// One write, and the nodes that are to be shown after it.
struct Write {
    txn: Txn,
    nodes: Vec<Name>,
    is_list: bool,
}

async fn change(call: Call, body: Bytes, whom: Whom) -> Result<Response, Problem> {
    let (before, members) = (store(&call).await?, members(&call));
    let work = move || {
        let scene = Scene::of(&before, &members);
        let told = read_body(&body, &whom, &scene.enums)?;
        let write = changed(&before, &told, scene.master, whom == Whom::Many)?;
        Ok::<_, Problem>((before, write))
    };
    let (before, write) = offload(work).await??;
    carry_out(&call, before, write).await
}

/// What differs from what is told of nodes that are there. Who puts back what was read says that
/// the master is a node's parent, which is so as long as nobody has given it another.
fn changed(
    store: &Store,
    told: &[Submitted],
    master: Option<Uid>,
    is_list: bool,
) -> Result<Write, Problem> {
    let all = is_list.then(|| by_id(store));
    let find = |told: &Submitted| match (told.id, &told.name, &all) {
        (Some(id), _, Some(all)) => all.get(&id).copied(),
        (Some(id), _, None) => ids::find(store, id),
        (None, Some(name), _) => store.node(name),
        (None, None, _) => None,
    };
    let mut ops = Vec::new();
    let mut nodes = Vec::new();
    for told in told {
        let object = find(told).ok_or_else(|| unknown(told))?;
        told.check_name(object)?;
        let (mut set, unset) = told.missing_in(&object.cfg)?;
        let parent = set.get(PARENT_ID).and_then(|parent| parent.as_str()?.parse().ok());
        if parent.is_some() && parent == master && ids::parent_given_to(object).is_none() {
            set.unset(&Path::new(PARENT_ID).map_err(Problem::body)?);
        }
        if !(set.is_empty() && unset.is_empty()) {
            ops.push(Op::Merge { target: Target::One(object.key.clone()), set, unset });
        }
        nodes.push(object.key.name.clone());
    }
    let txn = Txn { ops, note: Some(NOTE.to_owned()), ..Txn::default() };
    Ok(Write { txn, nodes, is_list })
}

fn unknown(told: &Submitted) -> Problem {
    match (told.id, &told.name) {
        (Some(id), _) => ids::missing(&id.to_string()),
        (None, Some(name)) => ids::missing(name.as_str()),
        (None, None) => Problem::BadBody(vec![Fault::at("id", "specify a node")]),
    }
}

async fn create(call: Call, body: Bytes, whom: Whom) -> Result<Response, Problem> {
    // Ids are looked for before they are given: no other request gives the same ones meanwhile.
    let shared = call.shared.clone();
    let _alone = match &shared.old {
        Some(old) => Some(old.creating.lock().await),
        None => None,
    };
    let before = store(&call).await?;
    let work = move || {
        let told = read_body(&body, &whom, &Enums::of(before.catalog()))?;
        let write = created(&before, &told, whom == Whom::Many)?;
        Ok::<_, Problem>((before, write))
    };
    let (before, write) = offload(work).await??;
    carry_out(&call, before, write).await
}

/// What it takes to apply a list of nodes: those that are there change, the others are created.
pub(crate) async fn applied(call: &Call, list: Tree) -> Result<Txn, Problem> {
    let bad = |fault: Fault| Problem::BadBody(vec![fault]);
    let json: Json = typed::read(list).map_err(bad)?;
    let (store, members) = (store(call).await?, members(call));
    let work = move || {
        let told = read::nodes(&json, &Enums::of(store.catalog())).map_err(bad)?;
        let all = by_id(&store);
        let (mut there, mut new) = (Vec::new(), Vec::new());
        for told in told {
            let is_known = told.id.is_some_and(|id| all.contains_key(&id));
            let is_named = told.name.as_ref().is_some_and(|name| store.node(name).is_some());
            match (is_known, is_named) {
                (true, _) => there.push(told),
                (false, true) => there.push(Submitted { id: None, ..told }),
                (false, false) => new.push(told),
            }
        }
        let master = ids::master(&store, &members);
        let mut txn = changed(&store, &there, master, true)?.txn;
        let Txn { preconditions, ops, .. } = created(&store, &new, true)?.txn;
        txn.preconditions.extend(preconditions);
        txn.ops.extend(ops);
        Ok(Txn { note: None, ..txn })
    };
    offload(work).await?
}

/// Creates what is told of nodes, none of which may be there.
fn created(store: &Store, told: &[Submitted], is_list: bool) -> Result<Write, Problem> {
    let all: BTreeMap<Uid, &Arc<Object>> = by_id(store);
    let (mut ops, mut preconditions) = (Vec::new(), Vec::new());
    let (mut nodes, mut there) = (Vec::new(), Vec::new());
    for told in told {
        let key = key_of(told)?;
        let same_id = told.id.and_then(|id| all.get(&id).copied().or_else(|| store.object(id)));
        if let Some(object) = same_id.or_else(|| store.find(&key)) {
            there.push(format!("{} ({})", object.key, id_of(object)));
            continue;
        }
        let (mut cfg, _) = told.missing_in(&State::new())?;
        if let Some(id) = told.id {
            let at = Path::new(ID).map_err(Problem::body)?;
            cfg.set(at, Value::from(id.to_string())).map_err(Problem::body)?;
        }
        nodes.push(key.name.clone());
        preconditions.push(Precondition { object: key.clone(), is: Condition::Absent });
        ops.push(Op::Put { object: key, labels: None, owner: None, cfg });
    }
    if !there.is_empty() {
        return Err(Problem::Exists(there));
    }
    Ok(Write {
        txn: Txn { preconditions, ops, note: Some(NOTE.to_owned()), ..Txn::default() },
        nodes,
        is_list,
    })
}

/// What a new node is called: as it is told, else by its id.
fn key_of(told: &Submitted) -> Result<ObjectRef, Problem> {
    let name = match (&told.name, told.id) {
        (Some(name), _) => name.clone(),
        (None, Some(id)) => Name::new(id.to_string()).map_err(Problem::body)?,
        (None, None) => {
            let why = "give a new node a name, or an id";
            return Err(Problem::BadBody(vec![Fault::at("nodename", why)]));
        }
    };
    ids::key(name)
}

/// Has a write committed, unless it changes nothing, and shows its nodes as they are then.
async fn carry_out(call: &Call, before: Store, write: Write) -> Result<Response, Problem> {
    let mut now = before;
    if !write.txn.ops.is_empty() {
        crate::v1::routes::judge(call, |sense| sense.faults(&write.txn)).await?;
        call.propose(Command::Txn(write.txn)).await?;
        now = store(call).await?;
    }
    let (nodes, is_list, revision) = (write.nodes, write.is_list, now.revision());
    let members = members(call);
    let show = move || {
        let scene = Scene::of(&now, &members);
        let found = nodes.iter().filter_map(|name| now.node(name));
        let mut shown: Vec<Json> = found.map(|object| scene.show(object)).collect();
        if is_list { json(&list_of(shown)) } else { json(&shown.pop().unwrap_or_default()) }
    };
    Ok(with_revision(offload(show).await??, revision))
}

/// Removes a node at once, as clients of the old surface expect it: what runs on the machine is
/// left as it is. The answer is the node as it was.
async fn remove(id: Option<String>, call: Call, body: Bytes) -> Result<Response, Problem> {
    let before = store(&call).await?;
    let scene = Scene::of(&before, &members(&call));
    let id = if let Some(id) = id {
        id
    } else {
        let told = read_body(&body, &Whom::One(None), &scene.enums)?.pop().unwrap_or_default();
        told.id.ok_or_else(|| unknown(&Submitted::default()))?.to_string()
    };
    let object = ids::get(&before, &id)?;
    check_guests(&before, object)?;
    let shown = scene.show(object);
    let ops = vec![Op::Delete { object: object.key.clone(), force: true }];
    let txn = Txn { ops, note: Some(NOTE.to_owned()), ..Txn::default() };
    let done = call.propose(Command::Txn(txn)).await?;
    Ok(with_revision(json(&shown)?, done.revision))
}

/// Refuses to remove a node that hosts what must never run twice, as a removal that waits would
/// be refused: carried out on a copy of the store.
fn check_guests(store: &Store, object: &Object) -> Result<(), Problem> {
    let ops = vec![Op::Delete { object: object.key.clone(), force: false }];
    let txn = Txn { ops, ..Txn::default() };
    let proposal = Proposal {
        request: None,
        by: Some(By::engine(&object.key.name)),
        author: String::new(),
        at: object.created,
        command: Command::Txn(txn),
    };
    let next = Revision::new(store.revision().get().saturating_add(1));
    match store.clone().admit(next, Term::default(), &proposal).outcome {
        Outcome::Refused(refusal @ Refusal::HasGuest { .. }) => Err(refusal.into()),
        Outcome::Refused(_) | Outcome::Applied { .. } => Ok(()),
    }
}
