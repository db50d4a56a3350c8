//! The objects, selectors and paths that a command names, kept after the command is handed on.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::{
    model::{
        command::{Command, Op, Target, Targets, Txn},
        id::Name,
        object::ObjectRef,
        path::Path,
        selector::Selector,
        time::Millis,
    },
    store::Store,
};

use super::{Edit, quorum};
use crate::request::call::Call;

/// Most selectors of one write that are examined: each takes a pass over its kind.
const SELECTORS_MAX: usize = 64;

/// What a command names.
#[derive(Debug, Default)]
pub(crate) struct Scope {
    /// The named objects, each with whether its whole Cfg is replaced.
    objects: BTreeMap<ObjectRef, bool>,
    /// The selectors, each with its kind; `None` is every kind.
    pub(super) selectors: Vec<(Option<Name>, Selector)>,
    /// The paths that merges set.
    paths: BTreeSet<Path>,
    /// Whether it is a rollback or an undo.
    pub(crate) is_undo: bool,
    /// Whether it skips the stages.
    pub(crate) is_urgent: bool,
    /// The voting members; empty if the command cannot disrupt one.
    pub(super) voters: BTreeSet<Name>,
    /// The time of day of a transaction.
    pub(super) now: Millis,
}

impl Scope {
    pub(super) fn of_command(call: &Call, command: &Command) -> Self {
        match command {
            Command::Txn(txn) => Self::of(call, txn),
            Command::Freeze { targets: Targets::Selector(selector) }
            | Command::Retry { targets: Targets::Selector(selector) } => {
                Self { selectors: vec![(None, selector.clone())], ..Self::default() }
            }
            _ => Self::default(),
        }
    }

    pub(crate) fn of(call: &Call, txn: &Txn) -> Self {
        let (voters, now) = (quorum::voters(call, txn), call.shared.api.clock.wall());
        let mut scope = Self { voters, now, ..Self::default() };
        for op in &txn.ops {
            match op {
                Op::Put { object, .. } => {
                    scope.objects.insert(object.clone(), true);
                }
                Op::Merge { target, set, .. } => {
                    scope.paths.extend(set.iter().map(|(path, _)| path.clone()));
                    scope.add(target.clone());
                }
                Op::Label { target, .. } => scope.add(target.clone()),
                Op::Delete { object, .. } | Op::Own { object, .. } => {
                    scope.add(Target::One(object.clone()));
                }
                Op::Undo { .. } => scope.is_undo = true,
                Op::Now => scope.is_urgent = true,
                Op::Remove { .. } | Op::Release { .. } => {}
            }
        }
        scope
    }

    fn add(&mut self, target: Target) {
        match target {
            Target::One(object) => {
                self.objects.entry(object).or_default();
            }
            Target::Matching { kind, selector } => {
                let entry = (Some(kind), selector);
                if self.selectors.len() < SELECTORS_MAX && !self.selectors.contains(&entry) {
                    self.selectors.push(entry);
                }
            }
        }
    }

    /// Whether a merge sets a path that starts with `prefix`.
    pub(super) fn sets(&self, prefix: &str) -> bool {
        self.paths.iter().any(|path| path.as_str().starts_with(prefix))
    }

    pub(super) fn edits<'a>(&self, before: &'a Store, after: &'a Store) -> Vec<Edit<'a>> {
        let mut keys: BTreeMap<&ObjectRef, &bool> = self.objects.iter().collect();
        for (kind, selector) in &self.selectors {
            for object in kind.iter().flat_map(|kind| before.matching(kind.as_str(), selector)) {
                keys.entry(&object.key).or_insert(&false);
            }
        }
        let edit = |(key, &replaces): (&ObjectRef, &bool)| Edit {
            before: before.find(key).map(AsRef::as_ref),
            after: after.find(key).map(AsRef::as_ref),
            replaces,
        };
        keys.into_iter().map(edit).collect()
    }
}
