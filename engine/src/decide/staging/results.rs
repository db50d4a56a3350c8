//! What has become of the writes in a policy's history, as its nodes show it now.

use std::collections::{BTreeMap, BTreeSet};

use super::{Facts, Overview, RolloutState, trial::is_failing};
use crate::{
    model::id::{Name, Revision, Uid},
    store::staging::{Ending, Record},
};

impl Overview {
    /// The ending of a write. With the default scope, only the objects show whether the steps of
    /// the latest write are done.
    pub fn ending(&self, record: &Record) -> Ending {
        let is_done = self.state == RolloutState::Done;
        match record.ending {
            ending if self.holds_nodes => ending,
            Ending::Open if is_done => Ending::Done,
            Ending::Done if !is_done && self.revision == record.revision => Ending::Open,
            ending => ending,
        }
    }

    /// The writes that are done although a node fails on them, each with the first such failure.
    pub fn late_failures(&self, facts: Facts<'_>, policy: Uid) -> BTreeMap<Revision, String> {
        let nodes = self.failed.keys().rev().filter(|_| self.holds_nodes);
        nodes.filter_map(|it| late_failure(facts, policy, it)).collect()
    }

    /// While the rollout is stopped: the latest staged write under way to a resource on which a
    /// node fails. A node that was failing before has time to recover, and so no verdict yet.
    pub fn failing_write(&self, facts: Facts<'_>, policy: Uid) -> Option<Revision> {
        let is_stopped = self.holds_nodes && self.state == RolloutState::Stopped;
        let nodes = self.failed.keys().filter(|_| is_stopped);
        let named = nodes.filter_map(|it| blame(facts, policy, it)).filter(|it| it.is_named);
        let open =
            named.map(|it| it.record).filter(|it| it.ending == Ending::Open && !it.is_urgent);
        open.map(|it| it.revision).max()
    }
}

/// The revision of a write with `--now` that may be why a node fails which has never had the
/// changes of another write. Undoing that other write would not mend it.
pub fn urgent_suspect(facts: Facts<'_>, policy: Uid, write: Revision) -> Option<Revision> {
    let store = facts.store;
    let changes = &store.staging().rollouts.get(&policy)?.changes;
    let own = || changes.iter().filter(|it| it.write == write);
    let has_had = |uid: &Uid| {
        own().any(|it| {
            it.trials.contains_key(uid) || it.exposed.contains_key(uid) || it.returned.contains(uid)
        })
    };
    let untouched = own().flat_map(|it| &it.waiting).filter(|it| !has_had(it));
    let nodes = untouched.filter_map(|it| store.object(*it));
    let latest = store.revision_of(policy, write);
    nodes.filter(|it| facts.status(it).is_some_and(|it| is_failing(&it))).find_map(|node| {
        let blamed = late_failure(facts, policy, &node.key.name).map(|it| it.0);
        let is_suspect = |it: &&Record| {
            it.is_urgent
                && it.ending != Ending::Undone
                && it.may_concern(node)
                && (it.revision > latest || Some(it.revision) == blamed)
        };
        store.rollout_history(policy).find(is_suspect).map(|it| it.revision)
    })
}

/// The finished write on which a node fails, and the error.
fn late_failure(facts: Facts<'_>, policy: Uid, name: &Name) -> Option<(Revision, String)> {
    let Blame { record, why, .. } = blame(facts, policy, name)?;
    (record.ending == Ending::Done).then(|| (record.revision, format!("{name}: {why}")))
}

struct Blame<'a> {
    record: &'a Record,
    /// Whether the failure leads to one of the record's paths.
    is_named: bool,
    why: String,
}

/// Blames the latest write that a node has got for its failing resource, one that restarts it, or a
/// variable that those name. Otherwise it blames the latest write if that may have changed them.
fn blame<'a>(facts: Facts<'a>, policy: Uid, name: &Name) -> Option<Blame<'a>> {
    let (store, node) = (facts.store, facts.store.node(name)?);
    let status = facts.status(node).filter(is_failing)?;
    let (why, key) = facts
        .explain(&status.last_error.or(status.reason).unwrap_or_default(), status.step.as_deref());
    let sources = key.iter().flat_map(|it| facts.sources(node.uid, it));
    let keys: Vec<String> = sources.chain(key.clone()).collect();

    let tried = store.staging().changes().filter(|it| it.trials.contains_key(&node.uid));
    let tried: Vec<Revision> = tried.map(|it| store.revision_of(policy, it.write)).collect();
    let has_got = |it: &&Record| it.ending == Ending::Done || tried.contains(&it.revision);
    let records =
        || store.rollout_history(policy).filter(has_got).filter(|it| it.may_concern(node));
    let enforced = store.enforced(node);
    let prefixes: Vec<String> = keys.iter().map(|it| format!("/{it}/")).collect();
    let settings = prefixes.iter().flat_map(|it| enforced.cfg.starting_with(it));
    let texts =
        settings.filter(|it| !it.0.as_str().ends_with("/context")).filter_map(|it| it.1.as_str());
    let words: BTreeSet<&str> =
        texts.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && c != '_')).collect();
    let is_named = |path: &String| match path.split('/').nth(1) {
        Some(variable) if path.starts_with("vars/") => words.contains(variable),
        _ => keys.contains(path),
    };
    let is_var = |path: &&String| path.starts_with("vars/");
    let candidates = || records().filter(|it| it.paths.iter().any(is_named));
    // A write of any variable lists all resources with templates.
    let mut of_vars = candidates().take_while(|it| it.paths.iter().any(|path| is_var(&path)));
    let named = of_vars.find(|it| it.paths.iter().filter(is_var).any(is_named));
    let named = named.or_else(|| candidates().next());
    let latest = records().next().filter(|it| {
        keys.is_empty() || it.more_paths > 0 || it.paths.iter().any(|it| !is_resource(facts, it))
    });
    Some(Blame { record: named.or(latest)?, is_named: named.is_some(), why })
}

/// Whether a path of a record is a resource, and not an input such as a variable or a secret.
fn is_resource(facts: Facts<'_>, path: &str) -> bool {
    let schema = facts.store.catalog().node_schema();
    schema.is_some_and(|it| it.resource_type(&format!("/{path}/")).is_some())
}
