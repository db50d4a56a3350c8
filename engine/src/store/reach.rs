//! What a member does with the request of a module: answers it, proposes a command, or refuses.

use std::sync::Arc;

use serde_bytes::ByteBuf;

use super::{Store, access::names_secret};
use crate::model::{
    command::{Command, Condition, Op, PROPOSAL_BYTES_MAX, Precondition, Txn},
    id::{Name, Revision, Term},
    object::{Object, ObjectRef},
    reach::{Call, MADE_BY, Reach, Request, Response, WATCHED_MAX, WRITES_MAX, Write, need},
    selector::Selector,
    state::State,
};

/// A piece of an archive, in bytes: thousands of nodes may ask at once.
const PIECE_BYTES: usize = 64 << 10;

/// What comes of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Served {
    /// This is the answer.
    Answer(Response),
    /// The answer is what becomes of this.
    Propose(Command),
}

impl Store {
    /// Serves a request. `compiled`: the reach of the module, if it is part of the member.
    pub fn serve(
        &self,
        call: &Call,
        compiled: Option<&Reach>,
        term: Term,
    ) -> Result<Served, String> {
        let Call { node, module, request } = call;
        let reach = compiled.cloned().or_else(|| self.reach_on(node, module));
        let reach =
            reach.ok_or_else(|| format!("{node} is not configured to run the module {module}"))?;
        reach.check(request)?;
        match request {
            Request::Nodes { .. } => Err("the store renders no templates".to_owned()),
            Request::Package(release, from) => {
                let package = self.package(module, release).ok_or("that release is not stored")?;
                let piece =
                    package.archive.get(*from..).and_then(|rest| rest.chunks(PIECE_BYTES).next());
                let description =
                    if *from == 0 { package.description.clone() } else { ByteBuf::new() };
                Ok(Served::Answer(Response::Package(
                    description,
                    ByteBuf::from(piece.unwrap_or_default()),
                )))
            }
            Request::Changes(kind, selector, since) => {
                self.changes(kind, selector.as_ref(), *since).map(Served::Answer)
            }
            Request::Write(writes) if writes.len() > WRITES_MAX => {
                Err(format!("a write is limited to {WRITES_MAX} objects"))
            }
            Request::Write(writes) => {
                let mut txn = Txn::default();
                writes
                    .iter()
                    .try_for_each(|write| self.add_write(write, (module, &reach), &mut txn))?;
                Ok(Served::Propose(Command::Txn(txn)))
            }
            Request::Propose(uid, path, value, _) => {
                let object = self.object(*uid).ok_or("there is no such object")?;
                if object.cfg.get(path.as_str()) == value.as_ref() {
                    return Ok(Served::Answer(Response::Written(object.revision)));
                }
                let mut set = State::new();
                if let Some(value) = value {
                    set.set(path.clone(), value.clone()).map_err(|why| why.to_string())?;
                }
                self.check_secrets(&object.key, &set, &reach)?;
                let (module, revision, unset) =
                    (module.to_string(), object.revision, vec![path.clone()]);
                Ok(Served::Propose(Command::Decide {
                    term,
                    module,
                    uid: *uid,
                    revision,
                    set,
                    unset,
                }))
            }
        }
    }

    fn changes(
        &self,
        kind: &Name,
        selector: Option<&Selector>,
        since: Revision,
    ) -> Result<Response, String> {
        if self.revision <= since {
            return Ok(Response::Unchanged);
        }
        let all = self
            .of_kind(kind.as_str())
            .filter(|it| selector.is_none_or(|on| on.matches(&it.labels)));
        let all: Vec<&Arc<Object>> = all.take(WATCHED_MAX + 1).collect();
        let changed: Vec<_> =
            all.iter().copied().filter(|it| it.revision > since).cloned().collect();
        let size =
            |object: &Arc<Object>| rmp_serde::to_vec_named(object).map_or(0, |bytes| bytes.len());
        let room =
            || changed.iter().try_fold(PROPOSAL_BYTES_MAX, |room, it| room.checked_sub(size(it)));
        if all.len() > WATCHED_MAX || room().is_none() {
            return Err(format!(
                "a watch is limited to {WATCHED_MAX} objects and {PROPOSAL_BYTES_MAX} bytes; \
                narrow its selector"
            ));
        }
        Ok(Response::Changes(self.revision, changed, all.len()))
    }

    /// The precondition keeps true until apply what is checked here.
    fn add_write(
        &self,
        write: &Write,
        (module, reach): (&Name, &Reach),
        txn: &mut Txn,
    ) -> Result<(), String> {
        let (Write { object, content, expect }, made_by) = (write.clone(), Name::constant(MADE_BY));
        let kinds = self.manifests.get(module.as_str()).into_iter().flat_map(|it| &it.kinds);
        let is_declared = kinds.into_iter().any(|kind| kind.name == object.kind.as_str());
        need(is_declared && !object.is_node(), "owns", &object.kind)?;
        let held = self.find(&object);
        if held.is_some_and(|held| {
            held.labels.get(&made_by).map(String::as_str) != Some(module.as_str())
        }) {
            return Err(format!("{object} was not created by this module"));
        }
        let revision = held.map(|held| held.revision);
        if let Some(expected) = expect.filter(|it| *it != revision.unwrap_or_default()) {
            return Err(format!(
                "{object} is at revision {}, not {expected}",
                revision.unwrap_or_default()
            ));
        }
        let is = revision.map_or(Condition::Absent, Condition::Revision);
        txn.preconditions.push(Precondition { object: object.clone(), is });
        if let Some((mut labels, cfg)) = content {
            self.check_secrets(&object, &cfg, reach)?;
            labels.insert(made_by, module.to_string());
            txn.ops.push(Op::Put { object, labels: Some(labels), owner: None, cfg });
        } else if held.is_some() {
            txn.ops.push(Op::Delete { object, force: false });
        }
        Ok(())
    }

    /// An object that names a secret lets its host open it.
    fn check_secrets(&self, key: &ObjectRef, cfg: &State, reach: &Reach) -> Result<(), String> {
        let mut named = cfg.iter().filter(|(path, _)| names_secret(&self.catalog, key, path));
        named.try_for_each(|(_, name)| {
            need(reach.has_secret(name.as_str().unwrap_or_default()), "secrets", name)
        })
    }
}
