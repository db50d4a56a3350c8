//! Objects: list, create, read, replace, patch, delete. Nodes are objects of kind `node` under a
//! shorter path.

mod views;

use std::sync::Arc;

use bytes::Bytes;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        command::{Condition, OPS_MAX, Op, Precondition, Target, Txn},
        footprint::Footprint as _,
        id::{Name, Revision, Uid},
        object::{Object, ObjectRef},
        state::State,
        value::Value,
    },
    store::Store,
};
use kraken_manifest::{
    document::{Defaults, Document, nested, parse_reference},
    parse::{self, typed},
};
use kraken_types::{
    json::{Patch, flatten},
    view::{List, Shown, write::Warned},
};
use serde_json::value::to_raw_value;
use warp::{http::StatusCode, reply::Response};

pub(super) use self::views::Found;
use self::views::{Inheritance, footprint};
use super::{
    family::Family,
    handlers::Handlers,
    history::Time,
    write::{Assumption, WriteOptions, matched},
};
use crate::{
    problem::Problem,
    request::{
        call::{Call, Done},
        memory,
    },
    v1::fields::Fields,
    wire::{
        query::Which,
        reply::{digest, json, tag_of, tagged, unchanged, with_revision},
        tags::are_held,
    },
};

/// Most items of one page of a list; also how many there are unless `limit` says less.
pub(crate) const LIST_ITEMS_MAX: usize = 20_000;

/// A page ends once its objects have this footprint, in bytes.
const PAGE_BYTES_MAX: usize = 64 << 20;

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("objects.list", list);
    handlers.write("objects.create", create);
    handlers.write("objects.patchMany", patch_many);
    handlers.read("objects.get", get);
    handlers.write("objects.put", put);
    handlers.write("objects.patch", patch);
    handlers.write("objects.delete", |call, _| delete(call));
}

fn shown(call: &mut Call) -> Result<Shown, Problem> {
    let words = [
        ("both", Shown::Both),
        ("cfg", Shown::Cfg),
        ("dsc", Shown::Dsc),
        ("merged", Shown::Merged),
        ("effective", Shown::Both),
    ];
    Ok(call.query.one_of("view", &words)?.unwrap_or_default())
}

/// Takes `revision`, and what is shown: of the past only what was asked is known.
fn shown_at(call: &mut Call) -> Result<(Option<Revision>, Shown), Problem> {
    let says = call.query.has("view");
    let shown = shown(call)?;
    match call.query.number::<u64>("revision")?.map(Revision::new) {
        None => Ok((None, shown)),
        Some(_) if says && shown != Shown::Cfg => {
            Err(Problem::query("view", "past actual state is not stored; give view=cfg"))
        }
        at => Ok((at, Shown::Cfg)),
    }
}

async fn list(mut call: Call) -> Result<Response, Problem> {
    let family = Family::of(&call)?;
    let consistency = call.consistency()?;
    let inheritance = Inheritance::of(&call);
    let (at, shown) = shown_at(&mut call)?;
    let fields = Fields::take(&mut call.query)?;
    let which = call.query.which()?;
    let limit = call.query.number::<usize>("limit")?.unwrap_or(LIST_ITEMS_MAX);
    if limit == 0 || limit > LIST_ITEMS_MAX {
        return Err(Problem::query("limit", format!("it must be from 1 to {LIST_ITEMS_MAX}")));
    }
    let after = call.query.take("continue").map(|text| continued(&family, &text)).transpose()?;
    std::mem::take(&mut call.query).done()?;
    let mut warnings = Vec::new();
    let (found, next) = match at {
        None => {
            let read = |store: &Store| {
                let mut chosen = family.choose(store, &which, after.as_ref()).peekable();
                // Commands such as `delete` act on what a selector lists.
                if after.is_none() && chosen.peek().is_some() {
                    warnings.extend(family.warning(store, &which));
                }
                page(store, chosen, limit, inheritance)
            };
            call.read(consistency, read).await?
        }
        Some(at) => {
            let time = Time::at(at, consistency, &call).await?;
            let read = move |time: Time| {
                let past = time.past(at)?.of_kind(family.kind.as_str(), &time.store);
                let rest = past.iter().filter(|object| Some(&object.key) > after.as_ref());
                let chosen = rest.filter(|object| family.chooses(&which, object));
                let (found, next) = page(&time.store, chosen, limit, None);
                Ok::<_, Problem>((Found { revision: at, ..found }, next))
            };
            time.offload(read).await??
        }
    };
    let revision = found.revision;
    let shown = fields.as_ref().map_or(shown, |fields| fields.narrow(shown));
    let tag = tag_of(call.shared.api.quorum.epoch(), revision, None);
    // What was seen changes without a revision: then the tag is a weak one, and tells no client
    // that it has it all.
    let (tag, is_held) = match shown {
        Shown::Cfg => (tag.clone(), are_held(&call.headers, &tag)),
        Shown::Both | Shown::Dsc | Shown::Merged => (format!("W/{tag}"), false),
    };
    let response = if is_held {
        unchanged()
    } else {
        let items = found.show(&call, (shown, fields), |view| to_raw_value(&view)).await?;
        let items = items
            .into_iter()
            .collect::<Result<_, _>>()
            .map_err(|error| Problem::Internal(error.to_string()))?;
        let reply = List { revision: revision.get(), items, r#continue: next };
        json(&Warned { reply, warnings })?
    };
    Ok(tagged(with_revision(response, revision), &tag))
}

/// The key after which a page starts: the last one of the page before.
fn continued(family: &Family, text: &str) -> Result<ObjectRef, Problem> {
    let wrong = || Problem::query("continue", "pass the value from the previous page, unchanged");
    let key = parse_reference(text).map_err(|_| wrong())?;
    if key.kind == family.kind { Ok(key) } else { Err(wrong()) }
}

fn page<'a>(
    store: &Store,
    mut rest: impl Iterator<Item = &'a Arc<Object>>,
    limit: usize,
    inheritance: Option<Inheritance>,
) -> (Found, Option<String>) {
    let (mut objects, mut bytes) = (Vec::new(), 0);
    while objects.len() < limit
        && bytes < PAGE_BYTES_MAX
        && let Some(object) = rest.next()
    {
        bytes += footprint(object, inheritance.map(|_| store));
        objects.push(object.clone());
    }
    let is_more = rest.next().is_some();
    let last = objects.last().filter(|_| is_more);
    let next = last.map(|object| kraken_types::view::reference(&object.key));
    (Found::of(store, objects).inheriting(store, inheritance), next)
}

async fn get(mut call: Call) -> Result<Response, Problem> {
    let (family, name) = Family::with_object(&call)?;
    let consistency = call.consistency()?;
    let inheritance = Inheritance::of(&call);
    let (at, shown) = shown_at(&mut call)?;
    let fields = Fields::take(&mut call.query)?;
    std::mem::take(&mut call.query).done()?;
    let found = match at {
        None => {
            let read = |store: &Store| {
                Ok::<_, Problem>(
                    Found::of(store, vec![family.get(store, &name)?.clone()])
                        .inheriting(store, inheritance),
                )
            };
            call.read(consistency, read).await??
        }
        Some(at) => {
            let time = Time::at(at, consistency, &call).await?;
            let (family, name) = (family.clone(), name.clone());
            let read = move |time: Time| {
                let past = time.past(at)?.of_kind(family.kind.as_str(), &time.store);
                let mut named = past.into_iter().filter(|object| family.is_called(object, &name));
                let object = named.next().ok_or_else(|| family.missing(&name))?;
                Ok::<_, Problem>(Found { revision: at, ..Found::of(&time.store, vec![object]) })
            };
            time.offload(read).await??
        }
    };
    let revision = found.revision;
    let tag = found.objects.first().map_or_default(|object| object.revision);
    let view = found
        .show(&call, (shown, fields), |view| view)
        .await?
        .pop()
        .ok_or_else(|| family.missing(&name))?;
    let epoch = call.shared.api.quorum.epoch();
    // Cfg is known by its revision; what was seen changes without one.
    let seen = match shown {
        Shown::Cfg => None,
        Shown::Both | Shown::Dsc | Shown::Merged => Some(digest(&view.ageless())?),
    };
    let tag = tag_of(epoch, tag, seen);
    let held = are_held(&call.headers, &tag);
    let response = if held { unchanged() } else { json(&view)? };
    Ok(tagged(with_revision(response, revision), &tag))
}

async fn create(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let family = Family::of(&call)?;
    let options = WriteOptions::of_many(&mut call).await?;
    std::mem::take(&mut call.query).done()?;
    let defaults = Defaults { kind: Some(family.kind), namespace: family.namespace, name: None };
    let mut documents = super::apply::read(&body, &defaults).await?;
    check_count(&documents, OPS_MAX)?;
    super::apply::check(&call, &mut documents).await?;
    let ops = puts(&documents)?;
    let absent = |object| Precondition { object, is: Condition::Absent };
    let preconditions = documents.iter().flat_map(Document::keys).map(absent).collect();
    let txn = Txn { preconditions, ops, ..Txn::default() };
    options.write(&call, txn, StatusCode::CREATED).await
}

/// Puts every object that the documents declare.
pub(super) fn puts(documents: &[Document]) -> Result<Vec<Op>, Problem> {
    puts_within(documents, OPS_MAX)
}

/// The same for at most `limit` objects.
pub(super) fn puts_within(documents: &[Document], limit: usize) -> Result<Vec<Op>, Problem> {
    check_count(documents, limit)?;
    Ok(documents.iter().flat_map(Document::puts).collect())
}

fn check_count(documents: &[Document], limit: usize) -> Result<(), Problem> {
    if documents.iter().map(|document| document.names.len()).sum::<usize>() > limit {
        return Err(Problem::TooMany { what: "objects".to_owned(), limit: limit as u64 });
    }
    Ok(())
}

async fn put(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let (family, name) = Family::with_object(&call)?;
    let mut options = WriteOptions::take(&mut call)?;
    std::mem::take(&mut call.query).done()?;
    let key = key_to_put(&family, &name, &call).await?;
    let defaults = Defaults {
        kind: Some(key.kind.clone()),
        namespace: key.namespace.clone(),
        name: Some(key.name.clone()),
    };
    let mut documents = super::apply::read(&body, &defaults).await?;
    if documents.len() != 1 {
        return Err(Problem::body("send exactly one manifest"));
    }
    super::apply::check(&call, &mut documents).await?;
    let mut preconditions = matched(&call, &key).await?;
    let is_new = call.if_absent()?;
    if let Some(assumption) = assumption(&documents[0], &preconditions).filter(|_| !is_new) {
        options.basis.assume(key.clone(), assumption);
    }
    if is_new {
        preconditions.push(Precondition { object: key, is: Condition::Absent });
    }
    let txn = Txn { preconditions, ops: puts(&documents)?, ..Txn::default() };
    let status = |done: &Done| if done.created { StatusCode::CREATED } else { StatusCode::OK };
    match options.write_as(&call, txn, status).await {
        // As a precondition it is told as one.
        Err(problem @ Problem::Exists(_)) if is_new => {
            Err(Problem::PreconditionFailed(problem.to_string()))
        }
        answer => answer,
    }
}

/// What the body of a PUT assumes, unless `If-Match` says the same: that fails as a precondition.
fn assumption(document: &Document, matched: &[Precondition]) -> Option<Assumption> {
    let Some(version) = &document.version else {
        return (!document.has_cfg).then_some(Assumption::NoCfg);
    };
    let is_matched = |revision| matched.iter().any(|it| it.is == Condition::Revision(revision));
    (!version.revision.is_some_and(is_matched)).then(|| Assumption::Version(version.clone()))
}

/// The key of an object that is put by name, or by uid where it is there. A name needs no look,
/// which would take the quorum as long as the write itself; a uid that is not there is a name.
async fn key_to_put(family: &Family, name: &str, call: &Call) -> Result<ObjectRef, Problem> {
    let plain = Name::new(name).map(|name| family.key(name)).map_err(|_| family.missing(name));
    if name.parse::<Uid>().is_err() {
        return plain;
    }
    let find = |store: &Store| family.find(store, name).map(|object| object.key.clone());
    call.read(Consistency::Linearizable, find).await?.map_or(plain, Ok)
}

/// Reads a merge patch of Cfg.
fn merge_patch(body: &Bytes) -> Result<Patch, Problem> {
    let tree = parse::one(body)?;
    if let Some(place) = tree.gap() {
        let why = "a value is missing; write one, or null to unset the path";
        return Err(Problem::BadBody(vec![place.fault_here(why)]));
    }
    let json = typed::read(tree).map_err(|fault| Problem::BadBody(vec![fault]))?;
    flatten(&json).map_err(|fault| Problem::BadBody(vec![fault]))
}

/// Reads a merge patch of Cfg; where it is typed, each text as the type of its path says.
async fn read_patch(
    (family, name): (&Family, Option<&str>),
    call: &Call,
    body: &Bytes,
    typed: bool,
) -> Result<Patch, Problem> {
    let patch = merge_patch(body)?;
    if !typed {
        return Ok(patch);
    }
    let held = |store: &Store| {
        (
            store.catalog().clone(),
            name.and_then(|name| family.find(store, name)).map(|it| it.cfg.clone()),
        )
    };
    // The types of a template are those of the kind that it names.
    let is_nested = patch.set.below("/template/cfg/").next().is_some();
    let (catalog, cfg) = call
        .read(if is_nested { Consistency::Linearizable } else { Consistency::Stale }, held)
        .await?;
    let (cfg, mut set) = (
        cfg.as_ref().filter(|_| patch.set.get("/template/kind").is_none()).unwrap_or(&patch.set),
        State::new(),
    );
    for (path, value) in patch.set.iter() {
        let typed = |text| {
            nested::resolve(&catalog, &family.kind, cfg, path)
                .and_then(|(schema, path)| nested::read(schema, &path, text))
        };
        let read = value.as_str().map_or_else(
            || value.clone(),
            |text| typed(text).unwrap_or_else(|| Value::from_text(text)),
        );
        set.set(path.clone(), read).map_err(|error| Problem::body(error.to_string()))?;
    }
    Ok(Patch { set, ..patch })
}

/// One merge of a patch.
fn merge(target: Target, patch: &Patch) -> Op {
    Op::Merge { target, set: patch.set.clone(), unset: patch.unset.clone() }
}

async fn patch(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let (family, name) = Family::with_object(&call)?;
    let options = WriteOptions::take(&mut call)?;
    let typed = call.query.flag("typed")?;
    std::mem::take(&mut call.query).done()?;
    let patch = read_patch((&family, Some(&name)), &call, &body, typed).await?;
    let key = key_of(&family, &name, &call).await?;
    let preconditions = matched(&call, &key).await?;
    let txn = Txn { preconditions, ops: vec![merge(Target::One(key), &patch)], ..Txn::default() };
    super::apply::judge(&call, |sense| [sense.faults(&txn), sense.undeclared(&txn)].concat())
        .await?;
    options.write(&call, txn, StatusCode::OK).await
}

/// The key of an object that is asked for by name or uid. A name needs no look: the store refuses
/// one that is not there.
async fn key_of(family: &Family, name: &str, call: &Call) -> Result<ObjectRef, Problem> {
    match Name::new(name) {
        Ok(plain) if name.parse::<Uid>().is_err() => Ok(family.key(plain)),
        _ => {
            let find = |store: &Store| family.get(store, name).map(|object| object.key.clone());
            call.read(Consistency::Linearizable, find).await?
        }
    }
}

async fn patch_many(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let family = Family::of(&call)?;
    let mut options = WriteOptions::of_many(&mut call).await?;
    let which = call.query.which()?;
    let typed = call.query.flag("typed")?;
    std::mem::take(&mut call.query).done()?;
    let patch = read_patch((&family, None), &call, &body, typed).await?;
    if let Which::Selector(_) = which {
        super::apply::judge(&call, |sense| Vec::from_iter(sense.kind_fault(&family.kind))).await?;
    }
    let targets: Vec<Target> = match which {
        Which::All => {
            let why = "select objects by a selector or by names";
            return Err(Problem::query("selector", why));
        }
        Which::Names(names) if names.len() > OPS_MAX => {
            return Err(Problem::TooMany { what: "names".to_owned(), limit: OPS_MAX as u64 });
        }
        Which::Names(names) => {
            names.into_iter().map(|name| Target::One(family.key(name))).collect()
        }
        Which::Selector(selector) if family.namespace.is_none() && !selector.has_sets() => {
            vec![Target::Matching { kind: family.kind, selector }]
        }
        // The store selects within a kind, and without sets.
        which @ Which::Selector(_) => {
            let choose = |store: &Store| -> Vec<Target> {
                options.warnings.extend(family.warning(store, &which));
                let chosen = family.choose(store, &which, None);
                chosen.map(|object| Target::One(object.key.clone())).collect()
            };
            call.read(Consistency::Linearizable, choose).await?
        }
    };
    let bytes = targets.len() * (patch.set.footprint() + patch.unset.footprint());
    memory::check_request(bytes)?;
    call.admit_bytes(bytes).await?;
    let ops = targets.into_iter().map(|target| merge(target, &patch)).collect();
    let txn = Txn { ops, ..Txn::default() };
    super::apply::judge(&call, |sense| [sense.faults(&txn), sense.undeclared(&txn)].concat())
        .await?;
    options.write(&call, txn, StatusCode::OK).await
}

async fn delete(mut call: Call) -> Result<Response, Problem> {
    let (family, name) = Family::with_object(&call)?;
    let options = WriteOptions::take(&mut call)?;
    let force = call.query.flag("force")?;
    std::mem::take(&mut call.query).done()?;
    let key = key_of(&family, &name, &call).await?;
    let preconditions = matched(&call, &key).await?;
    let status = if force { StatusCode::OK } else { StatusCode::ACCEPTED };
    let ops = vec![Op::Delete { object: key, force }];
    options.write(&call, Txn { preconditions, ops, ..Txn::default() }, status).await
}
