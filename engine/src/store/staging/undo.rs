//! Takes back what a rollout has written, path by path, and keeps what others have written since.

use std::{collections::BTreeSet, sync::Arc};

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::{Ending, Record, Rollout, StagedChange};
use crate::{
    model::{
        command::{Op, Txn},
        id::{Revision, Uid},
        inherit,
        object::{Object, ObjectRef},
        program::{NO_RELEASE, module_at},
    },
    store::{
        Change, Store,
        history::{Past, Unrestorable, rollback},
        policy::{Position, Stand},
    },
};

/// An object before and after one or more writes; `None` where it does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Edit {
    pub(super) before: Version,
    pub(super) after: Version,
}

type Version = Option<Arc<Object>>;

pub(super) type Edits = OrdMap<ObjectRef, Edit>;

/// Why a rollout cannot be undone.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unundoable {
    /// It has written too many objects.
    #[error(transparent)]
    TooMany(#[from] Unrestorable),
    /// A later write has changed the same thing.
    #[error("nothing was undone, because a later write has changed {what}{object}")]
    Conflict {
        /// The object.
        object: ObjectRef,
        /// A path or a label, with ` of `; empty for the whole object.
        what: String,
    },
}

impl Edit {
    pub(super) fn of(change: &Change) -> Self {
        let after = Some(change.object()).filter(|it| !it.deleting);
        let after = after.filter(|_| matches!(change, Change::Put { .. })).cloned();
        Self { before: change.before().cloned(), after }
    }

    pub(super) fn is_empty(&self) -> bool {
        is_same(self.before.as_ref(), self.after.as_ref())
    }
}

fn is_same(one: Option<&Arc<Object>>, other: Option<&Arc<Object>>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => one.has_same_own_values(other),
        _ => one.is_none() && other.is_none(),
    }
}

/// Does to `onto` what leads from `from` to `to`. Also returns the first thing that `onto` has
/// changed in another way.
pub(super) fn carry(from: &Version, to: &Version, onto: &Version) -> (Version, Option<String>) {
    let [was, is] = [from, to].map(|it| is_same(it.as_ref(), onto.as_ref()));
    let (Some(from), Some(to), Some(onto)) = (from, to, onto) else {
        let stays = is_same(from.as_ref(), to.as_ref());
        return (if stays { onto } else { to }.clone(), (!stays && !was && !is).then(String::new));
    };
    let (mut next, mut conflict) = (Object::clone(onto), None);
    let paths =
        from.cfg.iter().chain(to.cfg.iter()).map(|it| it.0).filter(|it| !inherit::is_recorded(it));
    let mut paths = Vec::from_iter(paths.collect::<BTreeSet<_>>());
    // Removals come first, as a value may take the place of a subtree.
    paths.sort_by_key(|it| to.cfg.get(it.as_str()).is_some());
    for path in paths.iter().map(|it| it.as_str()) {
        let [old, new, now] = [from, to, onto].map(|it| it.cfg.get(path));
        if old != new && now != new {
            conflict = conflict.or_else(|| (now != old).then(|| format!("{path} of ")));
            next.cfg.put(path, new.cloned());
        }
    }
    for label in from.labels.keys().chain(to.labels.keys()) {
        let [old, new, now] = [from, to, onto].map(|it| it.labels.get(label));
        if old != new && now != new {
            conflict = conflict.or_else(|| (now != old).then(|| format!("the label {label} of ")));
            next.labels.remove(label);
            next.labels.extend(new.map(|it| (label.clone(), it.clone())));
        }
    }
    (Some(Arc::new(next)), conflict)
}

/// The version to return to, for a node that no longer runs a module whose release the write chose.
/// That choice is then no conflict, and is not restored.
fn without_lost_programs(before: &Version, now: Option<&Object>, after: &Version) -> Version {
    let mut before = before.clone()?;
    for (path, value) in after.iter().flat_map(|it| it.cfg.iter()) {
        if module_at(path, "program").is_some()
            && value.as_str() != Some(NO_RELEASE)
            && now.is_some_and(|it| {
                it.key.is_node() && it.cfg.text(path.as_str()).is_none_or(|it| it == NO_RELEASE)
            })
        {
            Arc::make_mut(&mut before).cfg.put(path.as_str(), Some(value.clone()));
        }
    }
    Some(before)
}

/// Adds later edits to earlier ones. What was written between the two is part of neither.
pub(super) fn append(all: &mut Edits, later: Edits) {
    for (key, mut edit) in later {
        if let Some(earlier) = all.get(&key) {
            let between = carry(&earlier.before, &earlier.after, &edit.before).0;
            edit = Edit {
                after: carry(&edit.before, &edit.after, &between).0,
                before: carry(&earlier.after, &earlier.before, &edit.before).0,
            };
        }
        all.insert(key, edit);
    }
}

impl Rollout {
    pub(super) fn edits_of(&self, write: Revision) -> Option<&Edits> {
        let pending = || self.pending.iter().find(|it| it.0.write == write).map(|it| &it.1);
        self.edits.get(&write).or_else(pending)
    }

    /// Whether an undo has anything to restore of a write. It has not of an undo, or of a node that
    /// was added or deleted.
    pub(super) fn is_restorable(&self, write: Revision) -> bool {
        let restores = |(key, edit): (&ObjectRef, &Edit)| {
            !key.is_node() || edit.before.is_some() && edit.after.is_some()
        };
        self.edits_of(write).is_some_and(|it| it.iter().any(restores))
            || self.secrets.contains_key(&write)
    }

    /// The writes that have edits, oldest first. A corrected one is as new as its correction.
    pub(super) fn edited_writes(&self) -> Vec<Revision> {
        let mut all: Vec<Revision> = self.edits.keys().copied().collect();
        all.sort_by_cached_key(|it| {
            if self.is_restorable(*it) { self.history.revision_of(*it) } else { *it }
        });
        all
    }

    /// Makes earlier writes part of the one that corrects or undoes them. Returns those that stay
    /// in force, because `undone` names another.
    pub(super) fn supersede(
        &mut self,
        writes: &BTreeSet<Revision>,
        write: Revision,
        (is_undo, undone): (bool, Option<Revision>),
    ) -> BTreeSet<Revision> {
        let is_undone = |it: Revision| is_undo && undone.is_none_or(|undone| undone == it);
        let is_kept = |it: &Revision| is_undo && !is_undone(*it) && *it != write;
        for earlier in writes.iter().copied() {
            if !is_kept(&earlier) {
                let ending = if is_undone(earlier) { Ending::Undone } else { Ending::Replaced };
                self.history.end(earlier, ending);
            }
            self.acquit(earlier, is_undo);
            if !is_kept(&earlier) {
                self.history.attribute_failure(earlier);
                self.history.merge(earlier, write);
            }
        }
        for change in self.changes.iter_mut().filter(|it| writes.contains(&it.write)) {
            let earlier = std::mem::replace(&mut change.write, write);
            change.extended_by.extend(Some(earlier).filter(is_kept));
        }
        writes.iter().copied().filter(is_kept).collect()
    }

    /// Has writes that an undo leaves in force end with its changes.
    pub(super) fn end_with(
        &mut self,
        kept: impl Iterator<Item = Revision>,
        undo: &mut [StagedChange],
    ) {
        for write in kept {
            if undo.is_empty() && !self.changes.iter().any(|it| it.is_of(write) && !it.is_empty()) {
                self.history.end(write, Ending::Done);
            }
            for change in &mut *undo {
                change.extended_by.insert(write);
            }
        }
    }

    /// Of the writes that hold nodes: the one that has failed, or else is paused, or else the
    /// latest.
    fn staged_write(&self) -> Option<Revision> {
        let rank = |it: &&StagedChange| {
            let (blame, is_restorable) = (it.blame(), self.is_restorable(it.write));
            (
                !it.reverted.is_empty(),
                blame.is_some(),
                is_restorable,
                blame,
                it.progress.awaits_resume,
                self.history.revision_of(it.write),
            )
        };
        let open = self.changes.iter().filter(|it| it.is_staged() || it.is_urgent());
        open.max_by_key(rank).map(|it| it.write)
    }
}

impl Store {
    /// The write that an undo takes back unless another is named: the one that has failed, or else
    /// is paused, or else the latest.
    pub fn undone_write(&self, policy: Uid) -> Option<Revision> {
        let rollout = self.staging.rollouts.get(&policy)?;
        let position = self.rules.policy(policy).and_then(|it| it.position.as_ref());
        let waits = position
            .is_some_and(|it| it.is_stopped() || it.stand == Stand::Paused || it.failed > 0);
        let open = rollout.history.open_write().filter(|it| rollout.is_restorable(*it));
        // A second undo does not go on to the writes that were rolled out together with the first.
        let is_latest =
            rollout.history.open_record().is_some_and(|it| it.revision == rollout.revision);
        let latest = open.filter(|_| is_latest).max(rollout.pending.last().map(|it| it.0.write));
        let done = rollout.edited_writes().pop();
        let failed = rollout.history.failed_record().map(|it| it.write);
        let failed = failed
            .filter(|it| position.is_some_and(Position::is_stopped) && rollout.is_restorable(*it));
        failed.or_else(|| rollout.staged_write()).or(open.filter(|_| waits)).or(latest).or(done)
    }

    /// The revision of a write that is older than the latest undo, and has neither failed nor
    /// reached a pause. Whoever undoes it without naming it probably meant the undone write.
    pub fn bystander(&self, policy: Uid, write: Revision) -> Option<Revision> {
        let rollout = self.staging.rollouts.get(&policy)?;
        let record = self.undone_records(policy, write).next()?;
        let position = self.rules.policy(policy).and_then(|it| it.position.as_ref());
        let waits = |it: &StagedChange| {
            it.write == write
                && (it.blame().is_some() || !it.reverted.is_empty() || it.progress.awaits_resume)
        };
        let waits = rollout.changes.iter().any(waits)
            || position.is_some_and(|it| it.is_stopped() || it.stand == Stand::Paused);
        (Some(record.revision) < rollout.undone_at && !waits).then_some(record.revision)
    }

    /// The revision of a write with `--now` that has corrected only a part of a staged write. An
    /// undo takes back both.
    pub fn urgent_correction(&self, policy: Uid, write: Revision) -> Option<Revision> {
        let mut changes = self.staging.rollouts.get(&policy)?.changes.iter();
        changes.find(|it| it.write == write && it.is_staged())?;
        self.undone_records(policy, write).find(|it| it.is_urgent).map(|it| it.revision)
    }

    /// The revision of a write, or of its latest correction, if that was made with `--now` and has
    /// not failed.
    pub fn healthy_urgent_write(&self, policy: Uid, write: Revision) -> Option<Revision> {
        let latest = self.undone_records(policy, write).next()?;
        (latest.is_urgent && latest.failure.is_none()).then_some(latest.revision)
    }

    /// The write of a revision in the history of a policy, if an undo can take it back.
    pub fn undoable_write(&self, policy: Uid, revision: Revision) -> Option<Revision> {
        let write = self.rollout_history(policy).find(|it| it.revision == revision)?.write;
        self.can_undo(policy, write).then_some(write)
    }

    /// The records of a write and its corrections, newest first, if an undo restores anything.
    pub fn undone_records(&self, policy: Uid, write: Revision) -> impl Iterator<Item = &Record> {
        let restores = self.can_undo(policy, write);
        self.rollout_history(policy).filter(move |it| restores && it.write == write)
    }

    /// The transaction that takes back the [write](Self::undone_write) of a policy's rollout.
    pub fn undo_rollout(&self, policy: Uid) -> Result<Txn, Unundoable> {
        self.undo_write(policy, self.undone_write(policy))
    }

    /// The transaction that takes back one write. Deleted nodes stay deleted. Feature level 3 has
    /// no record of writes.
    pub fn undo_write(&self, policy: Uid, write: Option<Revision>) -> Result<Txn, Unundoable> {
        let rollout = self.staging.rollouts.get(&policy).cloned().unwrap_or_default();
        let edits = write.and_then(|it| rollout.edits_of(it).cloned());
        let edits = edits.unwrap_or_else(|| self.edits_level_3(&rollout));
        let mut targets = Vec::new();
        for (key, Edit { before, after }) in &edits {
            let now = self.find(key).cloned();
            if now.is_none() && key.is_node() || now.as_ref().is_some_and(|it| !self.shows(it)) {
                continue;
            }
            match carry(after, &without_lost_programs(before, now.as_deref(), after), &now) {
                (_, Some(what)) => return Err(Unundoable::Conflict { object: key.clone(), what }),
                (target, None) => targets.push((key.clone(), target)),
            }
        }
        let past = Past::of(targets.into_iter().collect());
        let mut txn = rollback(&past, self, Vec::new(), |it| self.shows(it))?;
        if let Some(Op::Undo { to, rollout, .. }) = txn.ops.last_mut() {
            *to = write.map(|it| Revision::new(it.get().saturating_sub(1)));
            *rollout = write.map(|it| (policy, it));
        }
        Ok(txn)
    }
}
