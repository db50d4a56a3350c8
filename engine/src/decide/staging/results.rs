//! What has become of the writes in a policy's history, as its nodes show it now.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Facts, Overview, RolloutState,
    trial::{explain, is_failing},
};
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
}

/// Blames the latest write that a node has got for its failing resource, one that restarts it, or a
/// variable that those name. Otherwise it blames the latest write if that may have changed them.
fn late_failure(facts: Facts<'_>, policy: Uid, name: &Name) -> Option<(Revision, String)> {
    let (store, node) = (facts.store, facts.store.node(name)?);
    let status = facts.status(node).filter(is_failing)?;
    let (why, key) =
        explain(&status.last_error.or(status.reason).unwrap_or_default(), status.step.as_deref());
    let sources = key.iter().flat_map(|it| facts.sources(node.uid, it));
    let keys: Vec<String> = sources.chain(key.clone()).collect();

    let tried = store.staging().changes().filter(|it| it.trials.contains_key(&node.uid));
    let tried: Vec<Revision> = tried.map(|it| store.revision_of(policy, it.write)).collect();
    let has_got = |it: &&Record| it.ending == Ending::Done || tried.contains(&it.revision);
    let records =
        || store.rollout_history(policy).filter(has_got).filter(|it| it.may_concern(node));
    let enforced = store.enforced(node);
    let is_failing_key = |key: Option<&str>| keys.iter().any(|it| key == Some(it));
    let settings = enforced.cfg.iter().filter(|it| is_failing_key(it.0.segments().nth(1)));
    let texts =
        settings.filter(|it| !it.0.as_str().ends_with("/context")).filter_map(|it| it.1.as_str());
    let words: BTreeSet<&str> =
        texts.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && c != '_')).collect();
    let is_named = |path: &String| match path.split('/').nth(1) {
        Some(variable) if path.starts_with("vars/") => words.contains(variable),
        key => is_failing_key(key),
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
    let record = named.or(latest).filter(|it| it.ending == Ending::Done)?;
    Some((record.revision, format!("{name}: {why}")))
}

/// Whether a path of a record is a resource, and not an input such as a variable or a secret.
fn is_resource(facts: Facts<'_>, path: &str) -> bool {
    let schema = facts.store.catalog().node_schema();
    schema.is_some_and(|it| it.resource_type(&format!("/{path}/")).is_some())
}
