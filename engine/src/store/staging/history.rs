//! The latest writes that a policy has rolled out, and what has become of each.

use std::collections::BTreeSet;

use imbl::Vector;
use serde::{Deserialize, Serialize};

use super::{change::Unit, difference::reference_of, write::is_urgent};
use crate::{
    model::{
        command::Proposal,
        id::{Revision, Uid},
        object::Object,
        time::Millis,
    },
    store::history::caller,
};

/// Most records of one policy.
pub const RECORDS_MAX: usize = 50;
/// Most resources and paths that one record names.
const PATHS_MAX: usize = 8;
/// Most nodes that one record lists.
const NODES_MAX: usize = 64;

/// What has become of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    /// It is under way.
    Open,
    /// All connected nodes have got it.
    Done,
    /// It has failed, and its nodes have returned to their previous state.
    Reverted,
    /// An undo has taken it back.
    Undone,
    /// A later write has replaced it, or taken it from its nodes.
    Replaced,
}

/// One write that a policy has rolled out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Its revision, which numbers the rollout.
    pub revision: Revision,
    /// See [`super::StagedChange::write`].
    pub(super) write: Revision,
    /// When it was written.
    pub at: Millis,
    /// Who wrote it.
    pub author: String,
    /// Its note.
    pub note: Option<String>,
    /// The first resources and paths that it changes.
    pub paths: Vec<String>,
    /// How many more there are.
    pub more_paths: usize,
    /// How many nodes it changes.
    pub nodes: usize,
    /// What has become of it.
    pub ending: Ending,
    /// The first failure, with its node.
    pub failure: Option<String>,
    /// Whether it was written with `--now`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_urgent: bool,
    /// The nodes that it changes, if they are known and at most [`NODES_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) uids: Vec<Uid>,
}

/// Oldest first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct History(pub(super) Vector<Record>);

impl Record {
    /// That of a write which gives these values to so many nodes.
    pub(super) fn new<'a>(
        (revision, write): (Revision, Revision),
        proposal: &Proposal,
        units: impl Iterator<Item = &'a Unit>,
        nodes: usize,
    ) -> Self {
        let paths: BTreeSet<&str> = units.map(|it| reference_of(&it.0)).collect();
        let note = match proposal.command.txn() {
            Some(txn) => txn.note.clone(),
            // A secret has no note of its own.
            None => is_urgent(proposal).then(|| "skips the stages".to_owned()),
        };
        Self {
            revision,
            write,
            at: proposal.at,
            author: caller(proposal.by.as_ref().map(|it| &*it.subject), &proposal.author),
            note,
            paths: paths.iter().take(PATHS_MAX).map(|it| (*it).to_owned()).collect(),
            more_paths: paths.len().saturating_sub(PATHS_MAX),
            nodes,
            ending: Ending::Open,
            failure: None,
            is_urgent: is_urgent(proposal),
            uids: Vec::new(),
        }
    }

    pub(super) fn on<'a>(self, nodes: impl Iterator<Item = &'a Uid>) -> Self {
        Self { uids: nodes.take_while(|_| self.nodes <= NODES_MAX).copied().collect(), ..self }
    }

    /// Whether it may have changed a node.
    pub(crate) fn may_concern(&self, node: &Object) -> bool {
        self.revision <= node.revision && (self.uids.is_empty() || self.uids.contains(&node.uid))
    }

    /// Whether two writes may have changed the same resource or path.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.more_paths + other.more_paths > 0
            || self.paths.iter().any(|it| other.paths.contains(it))
    }

    /// Whether each resource and path that it has changed is that of one of these units.
    pub(super) fn is_within(&self, units: &BTreeSet<Unit>) -> bool {
        let paths: BTreeSet<&str> = units.iter().map(|it| reference_of(&it.0)).collect();
        self.more_paths == 0 && self.paths.iter().all(|it| paths.contains(it.as_str()))
    }

    /// Whether it may have changed the resource or the path of one of these units.
    pub(super) fn has_any(&self, units: &BTreeSet<Unit>) -> bool {
        let mut paths = units.iter().map(|it| reference_of(&it.0));
        self.more_paths > 0 || paths.any(|path| self.paths.iter().any(|it| it == path))
    }
}

impl History {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(&mut self, record: Record) {
        self.0.push_back(record);
        if self.0.len() > RECORDS_MAX {
            self.0.pop_front();
        }
    }

    /// The newest record that is not undone, unless it has ended.
    pub(super) fn open_record(&self) -> Option<&Record> {
        let newest = self.0.iter().rev().find(|it| it.ending != Ending::Undone);
        newest.filter(|it| it.ending == Ending::Open)
    }

    /// The newest record that has failed and not ended.
    pub(super) fn failed_record(&self) -> Option<&Record> {
        self.0.iter().rev().find(|it| it.ending == Ending::Open && it.failure.is_some())
    }

    /// The write of the [open record](Self::open_record).
    pub(super) fn open_write(&self) -> Option<Revision> {
        self.open_record().map(|it| it.write)
    }

    /// The writes that have not ended.
    pub(super) fn open_writes(&self) -> impl Iterator<Item = Revision> {
        self.0.iter().filter(|it| it.ending == Ending::Open).map(|it| it.write)
    }

    pub(super) fn end_all(&mut self, ending: Ending) {
        for write in self.open_writes().collect::<Vec<_>>() {
            self.end(write, ending);
        }
    }

    /// The revision of a write, or of its latest correction.
    pub(super) fn revision_of(&self, write: Revision) -> Revision {
        self.0.iter().rfind(|it| it.write == write).map_or(write, |it| it.revision)
    }

    /// Whether a write has skipped the stages, and is not undone.
    pub(super) fn is_urgent(&self, write: Revision) -> bool {
        self.0.iter().any(|it| it.write == write && it.is_urgent && it.ending != Ending::Undone)
    }

    /// Whether a write has been merged with its corrections.
    pub(super) fn is_corrected(&self, write: Revision) -> bool {
        self.0.iter().filter(|it| it.write == write).count() > 1
    }

    /// The record of a write, or of its latest correction.
    fn latest(&mut self, write: Revision) -> Option<&mut Record> {
        self.0.iter_mut().rev().find(|it| it.write == write)
    }

    /// Ends a write. One that has ended stays so, unless it is undone.
    pub(super) fn end(&mut self, write: Revision, ending: Ending) {
        let ends = |it: &&mut Record| it.ending == Ending::Open || ending == Ending::Undone;
        if let Some(record) = self.latest(write).filter(ends) {
            record.ending = ending;
        }
    }

    /// Notes that a write is undone together with an earlier one from now on.
    pub(super) fn merge(&mut self, write: Revision, earlier: Revision) {
        for record in self.0.iter_mut().filter(|it| it.write == write) {
            record.write = earlier;
        }
    }

    pub(super) fn note_failure(&mut self, write: Revision, failure: impl FnOnce() -> String) {
        if let Some(record) = self.latest(write) {
            record.failure.get_or_insert_with(failure);
        }
    }

    /// Takes the failure of a write from the open records of other writes, which its node had too.
    pub(super) fn attribute_failure(&mut self, write: Revision) {
        let failure = self.latest(write).and_then(|it| it.failure.clone());
        let is_innocent = |it: &&mut Record| it.write != write && it.ending == Ending::Open;
        for record in self.0.iter_mut().filter(is_innocent) {
            record.failure.take_if(|it| Some(&*it) == failure.as_ref());
        }
    }

    pub(super) fn reopen(&mut self, write: Revision) {
        if let Some(record) = self.latest(write).filter(|it| it.ending == Ending::Reverted) {
            record.ending = Ending::Open;
        }
    }

    /// Keeps the newest write open if it changes more nodes than have begun, but some have. Returns
    /// whether it does.
    pub(super) fn continue_latest(&mut self, begun: usize) -> bool {
        let newest = self.0.iter_mut().rfind(|it| it.ending != Ending::Undone);
        let rest = newest.filter(|it| {
            matches!(it.ending, Ending::Open | Ending::Done) && (1..it.nodes).contains(&begun)
        });
        rest.map(|it| it.ending = Ending::Open).is_some()
    }

    /// Ends the writes of which nothing is left to roll out.
    pub(super) fn end_others(&mut self, is_open: impl Fn(&Revision) -> bool) {
        let is_gone = |it: &&Record| it.ending == Ending::Open && !is_open(&it.write);
        for revision in self.0.iter().filter(is_gone).map(|it| it.write).collect::<Vec<_>>() {
            self.end(revision, Ending::Replaced);
        }
    }
}
