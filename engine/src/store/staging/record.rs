//! Sorts what a write does to held nodes into distinct changes, and says what becomes of the
//! earlier ones.
//!
//! | the write | an earlier change |
//! |---|---|
//! | gives all of its nodes a new version of a resource | loses that, and ends with its last one |
//! | takes it from a waiting node | no longer waits for that node |
//! | takes it from a node that has it | loses that proof, but keeps a failure |
//! | gives it to one more node | waits for that node too |
//! | changes a failed node, and not the waiting ones | keeps that failure |
//! | later changes only other settings of the failed resource | keeps it too |
//! | does anything else | stays as it is |

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use super::{
    Ending, Governor, Record, Rollout, StagedChange, Trial, Write,
    change::{Kind, Unit},
    difference::{CHANGES_OF_WRITE_MAX, Difference, distinct, is_context, paths, resource_of},
    hold::Moved,
    losses::{
        adopt_canaries, drop_hidden, groups, keep_revertible, mark_local_fixes, revert_states,
        take_over,
    },
    node_lists::{UNIT_PREFIX, edits_entry, is_earlier_entry},
    readers::is_input,
    undo::{self, Edit, Edits},
    urgent::{note_overtaking, passed_units},
};
use crate::{
    model::{
        id::{Name, Revision, Uid},
        inherit,
        path::Path,
    },
    store::{Change, Store},
};

/// Most changes that one policy keeps apart. Beyond that, the oldest two become one.
const CHANGES_MAX: usize = 256;

/// Records one write.
pub(super) struct Recorder<'a> {
    pub(super) store: &'a mut Store,
    changes: &'a [Change],
    write: &'a Write<'a>,
    /// The profiles that it writes.
    pub(super) profiles: BTreeMap<&'a Name, Edit>,
}

/// The nodes of one policy that a write changes.
pub(super) type Nodes<'a> = BTreeMap<Uid, (&'a Moved, &'a Rc<Difference>)>;

impl<'a> Recorder<'a> {
    pub(super) fn new(store: &'a mut Store, changes: &'a [Change], write: &'a Write<'a>) -> Self {
        let written = changes.iter().filter(|it| store.catalog.is_profile(&it.object().key.kind));
        let profiles = written.map(|it| (&it.object().key.name, Edit::of(it))).collect();
        Self { store, changes, write, profiles }
    }

    /// `joined` has the new nodes that are held on proven profiles.
    pub(super) fn record(self, moved: &[Moved], joined: &[Moved], governors: &[Governor]) {
        let limit = |it: &Governor| Some((it.uid, it.max_removed(self.store)?));
        let max_removed: BTreeMap<Uid, usize> =
            governors.iter().filter(|_| !moved.is_empty()).filter_map(limit).collect();
        let differences = self.store.differences(moved, !max_removed.is_empty());
        let mut by_policy: BTreeMap<Uid, Nodes<'_>> =
            self.write.undone.iter().map(|it| (it.0, Nodes::new())).collect();
        for node in moved.iter().zip(&differences) {
            for policy in &node.0.policies {
                by_policy.entry(*policy).or_default().insert(node.0.after.uid, node);
            }
        }
        for (policy, nodes) in by_policy {
            let mut rollout = self.store.staging.rollouts.remove(&policy).unwrap_or_default();
            let states = revert_states(&rollout.changes, &nodes);
            let write = self.add(policy, &mut rollout, &nodes);
            keep_revertible(&mut rollout.changes, &states, self.store.revision);
            if let Some(limit) = max_removed.get(&policy) {
                rollout.hold_removals(&nodes, write, *limit);
            }
            self.store.staging.rollouts.insert(policy, rollout);
            self.store.staging.sequence += 1;
        }
        for Moved { before, after, policies, .. } in joined {
            let units = self.store.units(before, after);
            let staging = &mut *self.store.staging;
            staging.sequence += 1;
            let rollouts = staging.rollouts.iter_mut().filter(|it| policies.contains(it.0));
            for change in rollouts.flat_map(|it| &mut it.1.changes) {
                if units.iter().flat_map(|it| &it.1).any(|it| change.proven.contains_key(it)) {
                    change.waiting.insert(after.uid);
                }
            }
        }
    }

    /// Returns the [write](StagedChange::write) of the new changes.
    fn add(&self, policy: Uid, rollout: &mut Rollout, nodes: &Nodes<'_>) -> Revision {
        if rollout.changes.iter().all(|it| it.trials.is_empty() && !it.is_staged()) {
            (rollout.exposed, rollout.tolerated) = <_>::default();
        }
        let undone = self.write.undone.filter(|it| it.0 == policy).map(|it| it.1);
        let mut ended: Vec<_> =
            rollout.changes.extract_if(.., |it| Some(it.write) == undone).collect();
        for mut rest in ended.iter().filter_map(|it| self.remainder(it)) {
            // The next undo takes back a write that has given it to those nodes.
            rest.extended_by.retain(|it| rollout.is_restorable(*it));
            rest.write = rest.extended_by.pop_last().unwrap_or(rest.write);
            rollout.changes.push(rest);
        }
        let skipped = rollout.changes.iter().filter(|it| it.kind == Kind::Proven);
        let skipped: BTreeSet<Uid> = skipped.flat_map(|it| it.exposed.keys()).copied().collect();
        let alike = self.follow(rollout, nodes);
        if self.write.is_urgent {
            // Those that it has reached while they are held get no trial.
            let waiting: BTreeSet<&Uid> = alike.values().flatten().collect();
            rollout.exposed.extend(nodes.keys().filter(|it| !waiting.contains(it)).copied());
        }
        if self.write.is_urgent || self.write.undoes_urgent {
            note_overtaking(&mut rollout.changes, nodes, self.store.revision);
        }
        let (mut new, mut writes) = (distinct(&alike), BTreeSet::from_iter(undone));
        for change in &mut new {
            change.proven = self.proven(change, nodes);
            change.note_list(self.store.revision);
        }
        let touched: BTreeSet<&Unit> = nodes.values().flat_map(|it| &it.1.touched).collect();
        rollout.changes.retain_mut(|old| {
            let had = old.units.clone();
            let is_corrected = self.correct(old, &touched, nodes);
            if is_corrected && !self.write.is_urgent {
                take_over(&mut new, had.difference(&old.units), nodes);
            }
            if self.retries(old) {
                old.reverted.clear();
                rollout.history.reopen(old.write);
            }
            // A write that sets a secret is undone on its own, with that secret's later versions.
            let secret = rollout.secrets.get(&old.write).map(|it| &it.0);
            let is_alike = secret == self.write.secret.map(|it| it.0);
            writes.extend((is_corrected && is_alike).then_some(old.write));
            for change in new.iter_mut().filter(|_| is_corrected) {
                let is_new = change.units.iter().any(|it| self.is_rewritten(it));
                change.follow_on(old, is_new);
            }
            let ends = old.units.is_empty() && !had.is_empty();
            ended.extend(ends.then(|| old.clone()));
            !ends
        });
        drop_hidden(&mut rollout.changes, nodes);
        self.store.mark_losses(&mut rollout.changes, nodes);
        if writes.is_empty() {
            mark_local_fixes(&mut rollout.changes, nodes);
        }
        for old in &ended {
            rollout.changes.iter_mut().for_each(|it| it.outlive(old));
            for change in &mut new {
                change.inherit_proven(old);
            }
        }
        let edits = self.edits(policy, &touched, nodes);
        if writes.is_empty() && !self.write.is_urgent {
            let mut keepers = nodes.clone();
            keepers.retain(|uid, _| skipped.contains(uid));
            adopt_canaries(&mut new, &keepers, self.store.revision);
        }
        self.start(rollout, (new, nodes), (&writes, undone.is_some()), (edits, &ended))
    }

    /// Adds the new changes. `writes` are those that they correct or undo, and `ended` has the
    /// changes of which nothing is left.
    fn start(
        &self,
        rollout: &mut Rollout,
        (mut new, nodes): (Vec<StagedChange>, &Nodes<'_>),
        (writes, is_undo): (&BTreeSet<Revision>, bool),
        (own, ended): (Edits, &[StagedChange]),
    ) -> Revision {
        // A correction is undone together with what it corrects.
        let (revision, mut edits) = (self.store.revision, Edits::new());
        let write = writes.first().copied().unwrap_or(revision);
        for earlier in writes.iter().filter_map(|it| rollout.edits.remove(it)) {
            undo::append(&mut edits, earlier);
        }
        undo::append(&mut edits, own);
        let is_empty = self.write.secret.is_none() && edits.values().all(Edit::is_empty);
        let is_undo = is_undo || !writes.is_empty() && is_empty;
        rollout.undone_at = is_undo.then_some(revision).or(rollout.undone_at);
        match self.write.secret {
            Some(_) if is_undo => drop(rollout.secrets.remove(&write)),
            Some((name, Some(version))) => {
                rollout.secrets.entry(write).or_insert((name.clone(), version));
            }
            _ => {}
        }
        let undone = self.write.undone.map(|it| it.1);
        let kept = rollout.supersede(writes, write, (is_undo, undone));
        rollout.is_paused &= !is_undo || rollout.changes.iter().any(|it| !it.is_empty());
        let hides_inputs = !rollout.hides_inputs.is_disjoint(writes);
        rollout.hides_inputs.extend(hides_inputs.then_some(write));
        let is_return = is_undo && !hides_inputs;
        let is_whole = |it: &StagedChange| it.kind == Kind::Whole;
        // All changes together uncover nothing if none of them does.
        let uncovers = |it: &StagedChange| self.uncovers(it, ended) || self.is_newer(it, write);
        let is_plain_undo = is_return
            && new.len() <= CHANGES_OF_WRITE_MAX
            && new.iter().all(|it| is_whole(it) || !uncovers(it));
        for change in &mut new {
            (change.write, change.undoes_urgent) = (write, self.write.undoes_urgent);
            if self.write.is_urgent {
                (change.kind, change.proven) = (Kind::Urgent, BTreeMap::new());
            } else if is_plain_undo || is_return && !uncovers(change) {
                (change.kind, change.proven) = (Kind::Undo, BTreeMap::new());
            }
        }
        self.add_record(rollout, (write, !writes.is_empty() && !is_undo), &new, nodes);
        if !writes.is_empty() {
            adopt_canaries(&mut new, nodes, revision);
        }
        if is_undo {
            let extensions = ended.iter().flat_map(|it| &it.extended_by);
            rollout.end_with(extensions.chain(&kept).copied(), &mut new);
        }
        rollout.changes.extend(new);
        while rollout.changes.len() > CHANGES_MAX {
            let second = rollout.changes.remove(1);
            rollout.changes[0].absorb(second);
        }
        rollout.edits.insert(write, if is_undo { Edits::new() } else { edits });
        rollout.revision = revision;
        write
    }

    /// Adds the write to the history. An urgent one has already reached the nodes that are held,
    /// a correction is undone with its write even if no node waits for it, and any other may only
    /// extend an earlier change.
    fn add_record(
        &self,
        rollout: &mut Rollout,
        (write, corrects): (Revision, bool),
        new: &[StagedChange],
        nodes: &Nodes<'_>,
    ) {
        let (revisions, proposal) = ((self.store.revision, write), self.write.proposal);
        let extends = rollout.changes.iter().any(|it| it.extended_by.contains(&write));
        let is_new = write == self.store.revision;
        if (self.write.is_urgent || (corrects || extends && is_new) && new.is_empty())
            && !nodes.is_empty()
        {
            let units = nodes.values().flat_map(|it| &it.1.touched);
            rollout
                .history
                .add(Record::new(revisions, proposal, units, nodes.len()).on(nodes.keys()));
            if new.is_empty() && self.write.is_urgent {
                rollout.history.end(write, Ending::Done);
            }
        } else if !new.is_empty() {
            let nodes: BTreeSet<_> = new.iter().flat_map(|it| &it.waiting).collect();
            let units = new.iter().flat_map(|it| it.units.iter());
            rollout
                .history
                .add(Record::new(revisions, proposal, units, nodes.len()).on(nodes.into_iter()));
        }
    }

    /// Whether a node gets a value of its own that another node of a change has.
    fn repeats(&self, change: &StagedChange, node: Uid, path: &str) -> bool {
        let value = |uid: &Uid| self.store.object(*uid)?.cfg.get(path);
        let mut others = change.trials.keys().chain(&change.waiting).filter(|it| **it != node);
        others.next().is_some_and(|it| value(it).is_some() && value(it) == value(&node))
    }

    /// Updates for which nodes the earlier changes wait. Returns the nodes by what is new for them.
    fn follow(
        &self,
        rollout: &mut Rollout,
        nodes: &Nodes<'_>,
    ) -> BTreeMap<BTreeSet<Unit>, Vec<Uid>> {
        let mut alike = BTreeMap::<_, Vec<Uid>>::new();
        for (difference, uids) in groups(nodes) {
            let (touched, mut new) = (paths(&difference.touched), difference.pending.clone());
            for change in &mut rollout.changes {
                let is_gained = |unit: &&Unit| match unit.1 {
                    _ if is_context(&unit.0) || !touched.contains(&unit.0) => false,
                    Some(_) => !self.replaces(unit),
                    None if is_earlier_entry(
                        &self.store.staging.node_lists,
                        self.store.revision,
                        unit,
                    ) =>
                    {
                        true
                    }
                    None => {
                        !rewrites_all(change, nodes)
                            && self.repeats(change, uids[0], unit.0.as_str())
                    }
                };
                let shared: Vec<Unit> =
                    change.units.intersection(&difference.pending).cloned().collect();
                let gained: Vec<&Unit> = shared.iter().filter(is_gained).collect();
                // One that has the change already is losing it.
                let is_tried =
                    uids.iter().filter_map(|it| change.trials.get(it)).any(|it| !it.is_final);
                if change.is_staged() && !gained.is_empty() && !is_tried {
                    change.add_waiting(self.store.revision, &uids);
                    new.retain(|it| change.kind == Kind::Whole || !gained.contains(&it));
                } else if shared.is_empty() {
                    for uid in &uids {
                        change.stop_waiting(*uid);
                    }
                }
                // Whatever no change covers is new, even if this write has not touched it.
                if uids.iter().all(|it| change.waiting.contains(it)) {
                    new.retain(|it| touched.contains(&it.0) || !change.units.contains(it));
                }
            }
            if !new.is_empty() {
                alike.entry(new).or_default().extend(uids);
            }
        }
        alike
    }

    /// Whether the write gives the profile of a unit a new version of its resource.
    fn replaces(&self, (path, source, _): &Unit) -> bool {
        let prefix = format!("/node{}", resource_of(path));
        source.as_ref().is_some_and(|it| self.changes_profile(it, &prefix))
    }

    /// Whether a unit may have a value that it did not have before the write.
    fn is_rewritten(&self, unit: &Unit) -> bool {
        unit.1.is_none() || self.replaces(unit)
    }

    /// Whether the write changes the mode of a profile, or its values below a prefix.
    fn changes_profile(&self, profile: &Name, prefix: &str) -> bool {
        self.profiles.get(profile).is_some_and(|edit| {
            let [old, new] = [&edit.before, &edit.after].map(|it| it.as_ref().map(|it| &it.cfg));
            old.map(|it| (it.section(prefix), it.get(inherit::MODE)))
                != new.map(|it| (it.section(prefix), it.get(inherit::MODE)))
        })
    }

    /// Whether the write is a reason to try a reverted change again: it has a new value in its
    /// profile. It stays a write of its own, as it may be somebody else's.
    fn retries(&self, old: &StagedChange) -> bool {
        let mut sources = old.units.iter().filter(|it| !is_context(&it.0)).flat_map(|it| &it.1);
        !old.reverted.is_empty()
            && !self.write.is_urgent
            && self.write.undone.is_none()
            && sources.any(|it| self.changes_profile(it, "/node/"))
    }

    /// Takes from an earlier change the resources that the write replaces. Returns whether it does.
    fn correct(
        &self,
        old: &mut StagedChange,
        touched: &BTreeSet<&Unit>,
        nodes: &Nodes<'_>,
    ) -> bool {
        let has_all = rewrites_all(old, nodes);
        let rewritten: BTreeSet<_> = touched.iter().map(|it| (resource_of(&it.0), &it.1)).collect();
        // A new selector takes a value from nodes, and the next one may bring it back.
        let is_deselected =
            |it: &Unit| it.2 && it.1.iter().any(|it| self.changes_profile(it, "/selector"));
        // A new version of a profile says nothing about nodes that are to lose that profile.
        let is_apart = !old.waiting.is_empty()
            && !old.waiting.iter().chain(old.trials.keys()).any(|it| nodes.contains_key(it));
        // A new template says nothing about the secret or the list of nodes that it reads.
        let has_input = old.units.iter().any(is_input);
        let unmended = unmended(self.store, old, touched);
        let stays = |path: &Path| {
            is_apart || has_input && is_context(path) || unmended.contains(resource_of(path))
        };
        let is_replaced = |unit: &Unit| {
            self.replaces(unit) && !stays(&unit.0)
                || has_all
                    && !is_context(&unit.0)
                    && rewritten.contains(&(resource_of(&unit.0), &unit.1))
                    && (unit.1.is_none() || old.waiting.is_empty() && !is_deselected(unit))
        };
        let passed = if self.write.is_urgent { passed_units(nodes) } else { BTreeSet::new() };
        let rest: BTreeSet<Unit> = old
            .units
            .iter()
            .filter(|it| passed.contains(it) || !is_replaced(it))
            .cloned()
            .collect();
        let is_corrected = rest.len() < old.units.len();
        if is_corrected {
            old.units = Arc::new(rest);
            old.reverted.clear();
        }
        // New inputs of a template are a change of their own, but correct nothing.
        let is_stale = |it: &Unit| has_all && is_context(&it.0) && touched.contains(it);
        if old.units.iter().any(is_stale) {
            Arc::make_mut(&mut old.units).retain(|it| !is_stale(it));
        }
        // Taking that selector back is then no return to a proven state.
        (is_corrected || old.units.iter().any(is_deselected)) && old.is_staged()
    }

    /// The versions that the written profiles of a change had before.
    fn proven(&self, change: &StagedChange, nodes: &Nodes<'_>) -> BTreeMap<Name, Option<String>> {
        let sources: BTreeSet<&Name> = change.units.iter().flat_map(|it| &it.1).collect();
        let version = |name: &Name| {
            let mut ids = nodes.values().flat_map(|it| it.0.before.cfg.texts(inherit::PROFILES));
            ids.find(|it| it.split('@').next() == Some(name.as_str())).map(str::to_owned)
        };
        let written = sources.into_iter().filter(|it| self.profiles.contains_key(it));
        written.map(|it| (it.clone(), version(it))).collect()
    }

    /// The objects by which the write changes the nodes of a policy, and that policy.
    fn edits(&self, policy: Uid, touched: &BTreeSet<&Unit>, nodes: &Nodes<'_>) -> Edits {
        let sources: BTreeSet<&Name> = touched.iter().flat_map(|it| &it.1).collect();
        let is_inherited = |name: &Name| {
            let versions = nodes.values().flat_map(|it| [&it.0.before, &it.0.after]);
            let mut ids = versions.flat_map(|it| it.cfg.texts(inherit::PROFILES));
            sources.contains(name) || ids.any(|it| it.split('@').next() == Some(name.as_str()))
        };
        let reads_nodes = touched.iter().any(|it| it.0.as_str().starts_with(UNIT_PREFIX));
        let is_part = |change: &&Change| {
            let object = change.object();
            nodes.contains_key(&object.uid)
                || reads_nodes
                    && edits_entry(&self.store.staging.node_lists, self.store.revision, change)
                || change.before().is_some()
                    && (object.uid == policy || self.store.is_program(&object.key))
                || self.store.catalog.is_profile(&object.key.kind) && is_inherited(&object.key.name)
        };
        let edits =
            self.changes.iter().filter(is_part).map(|it| (it.object().key.clone(), Edit::of(it)));
        edits.filter(|it| !it.1.is_empty()).collect()
    }
}

/// The resources of a change whose values a write leaves as they are, if its failed canary has a
/// local fix or no longer runs what has failed. A new version of them would pass there, and take
/// the failed values to other nodes.
fn unmended<'a>(
    store: &Store,
    change: &'a StagedChange,
    touched: &BTreeSet<&Unit>,
) -> BTreeSet<&'a str> {
    let hides_failure = |(uid, trial): (&Uid, &Trial)| {
        trial.has_local_fix && trial.verdict.failure.is_some()
            || store.has_idle_culprit(change, (*uid, trial))
    };
    if !change.trials.iter().any(hides_failure) {
        return BTreeSet::new();
    }
    let mut all = change.resources();
    for (path, ..) in touched.iter().filter(|it| !is_context(&it.0) && change.has_path(&it.0)) {
        all.remove(resource_of(path));
    }
    all
}

/// Whether a write changes all nodes of an earlier change.
fn rewrites_all(change: &StagedChange, nodes: &Nodes<'_>) -> bool {
    let tried = change.trials.iter().filter(|it| !it.1.is_final).map(|it| it.0);
    change.waiting.iter().chain(tried).all(|it| nodes.contains_key(it))
}
