//! Effects: the results of admitted writes, as the log holds them.
//!
//! Applying an effect runs no rule. It checks that the store is the one from which the effect was
//! computed, stores the records, and updates the indexes that are derived from them. So an entry
//! means the same to every release that can read it, whatever that release would admit.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    Applied, Change, Commit, Freeze, Store,
    history::Undone,
    patch::{
        Differ, Mismatch, Patch, Patchable, Sources, StatePatch, patch_fields, patch_shared,
        patch_whole,
    },
    txn::Placed,
};
use crate::{
    model::{
        command::{Command, Intent, Outcome, Proposal, Refusal, RequestId},
        id::{ClusterId, Epoch, Revision, Term, Uid},
        manifest::Manifest,
        object::Object,
        security::{
            Anchors, Binding, Fingerprint, Identity, Issuer, NodeKey, Role, Secret, Security, Token,
        },
        shared_values::SharedValues,
        time::Millis,
    },
    plan::catalog::Catalog,
};

/// Largest encoded effect in bytes.
pub const EFFECT_BYTES_MAX: usize = 48 << 20;
/// Most runs of objects in an effect that counts as quick to apply.
const QUICK_OBJECTS: usize = 64;

/// What one write does to the store. The default does nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Effect {
    /// The term in which it was admitted, and the number of the effect before it. Without a basis
    /// it applies wherever it stands in the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) basis: Option<(Term, Revision)>,
    /// Its own number, which a leader gives to no other effect.
    index: Revision,
    /// The revision of the store after it.
    revision: Revision,
    at: Millis,
    /// Who wrote it, unless it is of no interest to watchers.
    #[serde(skip_serializing_if = "Option::is_none")]
    author: Option<Author>,
    /// The answer for a repeated request, without the list of changed objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<(RequestId, Outcome)>,
    /// Runs of objects that get the same patch.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    put: Vec<(Vec<Uid>, Patch)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    removed: Vec<Uid>,
    /// The patch of everything but objects and answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<Patch>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    states: Vec<StatePatch>,
    /// While it is encoded: the large values of `states`.
    #[serde(skip_serializing_if = "SharedValues::is_empty")]
    values: SharedValues,
}

/// What the history records of a write besides its objects.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Author {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    undone: Option<Undone>,
}

/// An effect was not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// It was computed from writes that are not in the log. The store is unchanged.
    #[error("the write was admitted on top of writes that were not committed")]
    Outdated,
    /// The store is not what the leader had, and may be half changed.
    #[error("the entry does not fit this member's data: {0}")]
    Mismatch(#[from] Mismatch),
}

patch_whole!(ClusterId, Epoch, Manifest, Vec<Freeze>, Intent);
patch_fields!(Store = Store::new(), {
    cluster, level, epoch, shares_revisions, first_ordinal, manifests, added, freezes, intents,
    rules, security, packages, profiles, staging, repositories,
}, skip { revision, sequence, objects, keys, owned, catalog, requests, view });

patch_whole!(Arc<Anchors>, Arc<serde_bytes::ByteBuf>, Fingerprint, Arc<Identity>, NodeKey);
patch_whole!(Arc<Token>, Role, Binding, Issuer, Arc<Secret>);
patch_fields!(Security = Security::default(), {
    version, revocation, enabled, anchors, sealed_key, root, is_recovery_key_shown, keys, retired,
    nodes, logouts, tokens, roles, bindings, issuers, secrets, other_versions, disabled,
}, skip { views });
patch_shared!(Security);

impl Author {
    fn of(proposal: &Proposal, applied: &Applied) -> Option<Self> {
        let is_silent = matches!(applied.outcome, Outcome::Refused(_))
            || matches!(
                proposal.command,
                Command::Mark
                    | Command::Raise { .. }
                    | Command::Secure(_)
                    | Command::RetryRollout { .. }
                    | Command::Pause { .. }
            );
        (!is_silent || !applied.changes.is_empty()).then(|| Self {
            name: proposal.author.clone(),
            by: proposal.by.as_ref().map(|by| by.subject.clone()),
            note: proposal.command.note(),
            undone: Undone::of(&proposal.command),
        })
    }
}

impl Effect {
    /// The effect that takes the store `before` a write to the store `after` it. It has no basis.
    /// The objects of `before` are not read.
    pub fn between(
        before: &Store,
        after: &Store,
        index: Revision,
        proposal: &Proposal,
        applied: &Applied,
    ) -> Self {
        let changes = &applied.changes;
        let sources = Sources { records: before, objects: &after.objects, changes, states: &[] };
        let mut differ = Differ { sources, states: Vec::new() };
        let mut effect =
            Self { index, revision: after.revision, at: proposal.at, ..<_>::default() };
        for change in changes {
            let Change::Put { object, before } = change else {
                effect.removed.push(change.object().uid);
                continue;
            };
            let patch = Object::diff(before.as_deref(), object, &mut differ);
            match (effect.put.last_mut(), patch.unwrap_or(Patch::Fields(Vec::new()))) {
                (Some((uids, last)), patch) if *last == patch => uids.push(object.uid),
                (_, patch) => effect.put.push((vec![object.uid], patch)),
            }
        }
        effect.records = Store::diff(Some(before), after, &mut differ);
        effect.states = differ.states;
        // The id stays with the request that has used it first.
        if proposal.request.as_ref().is_none_or(|it| !after.requests.contains(it))
            && applied.outcome != Outcome::Refused(Refusal::RequestReused)
        {
            effect.author = Author::of(proposal, applied);
            effect.answer = proposal.request.clone().map(|it| (it, applied.outcome.with(&[])));
        }
        effect
    }

    /// Its bytes in the log: named MessagePack, with each large value once.
    pub fn encode(&self) -> Vec<u8> {
        let (mut packed, mut values) = (Cow::Borrowed(self), SharedValues::default());
        for (index, state) in self.states.iter().enumerate() {
            if let Some(rest) = values.extract(index, &state.set) {
                packed.to_mut().states[index].set = rest;
            }
        }
        if !values.is_empty() {
            packed.to_mut().values = values;
        }
        let mut bytes = Vec::with_capacity(512);
        // Plain data always encodes.
        rmp_serde::encode::write_named(&mut bytes, &*packed).unwrap_or_default();
        bytes
    }

    /// Reads what [`encode`](Self::encode) has written.
    pub fn decode(bytes: &[u8]) -> Result<Self, Mismatch> {
        let mut effect: Self = rmp_serde::from_slice(bytes).map_err(Mismatch::new)?;
        for (index, path, value) in std::mem::take(&mut effect.values).uses() {
            let state =
                effect.states.get_mut(index).ok_or_else(|| Mismatch::expected("a state"))?;
            state.set.put(path, Some(value));
        }
        Ok(effect)
    }

    /// Whether applying it takes little time, whatever the size of the store.
    pub fn is_quick(&self) -> bool {
        let put = self.put.iter().map(|it| it.0.len());
        self.records.is_none() && self.removed.len() + put.sum::<usize>() <= QUICK_OBJECTS
    }
}

impl Store {
    /// The number of the latest effect. The next one must have a higher number.
    pub fn sequence(&self) -> Revision {
        self.sequence
    }

    /// Applies the first entry of a term, at this index of the log.
    pub fn begin_term(&mut self, index: Revision) {
        self.sequence = self.sequence.max(index);
    }

    /// Applies an entry of the log that was appended in `term`. Returns what watchers get of it.
    pub fn apply(&mut self, term: Term, effect: &Effect) -> Result<Option<Commit>, ApplyError> {
        if effect.basis.is_some_and(|basis| basis != (term, self.sequence)) {
            return Err(ApplyError::Outdated);
        }
        let changes = self.place(self.patched_objects(effect)?);
        let mut declared = false;
        if let Some(patch) = &effect.records {
            let (objects, states) = (&self.objects, &effect.states);
            let sources = Sources { records: self, objects, changes: &changes, states };
            let patched = Self::patch(Some(self), patch, &sources)?;
            let before = std::mem::replace(self, patched);
            declared = !self.manifests.is_shared_with(&before.manifests);
            if declared {
                self.catalog = compile(&self.manifests.values().cloned().collect::<Vec<_>>())?;
            }
            if !self.profiles.is_shared_with(&before.profiles) {
                self.index_profiles();
            }
        }
        self.index_policies(&changes);
        self.index_profiles_of(&changes);
        self.advance_past(effect, &changes);
        Ok(effect.author.clone().map(|Author { name, by, note, undone }| Commit {
            revision: self.revision,
            author: name,
            by,
            at: effect.at,
            note,
            undone,
            enforced: self.enforced_changes(&changes),
            changes,
            declared,
            reset: false,
        }))
    }

    fn patched_objects(&self, effect: &Effect) -> Result<Vec<Placed>, Mismatch> {
        let (objects, states) = (&self.objects, &effect.states);
        let sources = Sources { records: self, objects, changes: &[], states };
        let mut patched: BTreeMap<_, _> = effect.removed.iter().map(|uid| (*uid, None)).collect();
        for (uids, patch) in &effect.put {
            for uid in uids {
                let object = Object::patch(objects.get(uid).map(Arc::as_ref), patch, &sources)?;
                if object.uid != *uid {
                    return Err(Mismatch::new(format_args!("the object {uid} is missing")));
                }
                patched.insert(*uid, Some(Arc::new(object)));
            }
        }
        Ok(patched.into_iter().collect())
    }

    /// Takes the numbers of an effect, and remembers its answer.
    pub(super) fn advance_past(&mut self, effect: &Effect, changes: &[Change]) {
        self.sequence = self.sequence.max(effect.index);
        self.revision = self.revision.max(effect.revision);
        if let Some((request, outcome)) = &effect.answer {
            self.requests.keep(request.clone(), &outcome.with(changes), effect.at);
        }
    }
}

/// The catalog of stored manifests.
pub(super) fn compile(manifests: &[Manifest]) -> Result<Arc<Catalog>, Mismatch> {
    let conflict = |problems| Mismatch::new(format_args!("manifests conflict: {problems:?}"));
    Catalog::build(manifests).map(Arc::new).map_err(conflict)
}

impl Outcome {
    /// The same outcome with these changes.
    pub(super) fn with(&self, changes: &[Change]) -> Self {
        match self {
            Self::Applied { revision, refused_intents, warnings, .. } => Self::Applied {
                revision: *revision,
                changed: changes.iter().map(|it| it.object().uid).collect(),
                refused_intents: refused_intents.clone(),
                warnings: warnings.clone(),
            },
            Self::Refused(_) => self.clone(),
        }
    }
}
