//! The store: the replicated state machine over Cfg. A pure function of the log.
//!
//! Every replica applies the same proposals in the same order and holds the same bytes after each.
//! A proposal is applied whole or refused whole. A copy of the store, for a snapshot or a plan,
//! costs the same however much it holds, and so does the next write: what grows with the fleet is
//! kept in trees of which copies share all that neither has changed.

mod access;
mod bring;
mod check;
mod commit;
mod declare;
pub mod expansion;
mod freeze;
mod govern;
pub mod history;
mod keys;
mod owners;
mod part;
pub mod policy;
mod programs;
mod reach;
mod requests;
mod restore;
mod retry;
mod secret_users;
mod security;
mod tenure;
pub mod workload;

mod profiles;
pub mod staging;
#[cfg(test)]
mod tests;
mod txn;
mod wire;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use imbl::OrdSet;
use serde::Deserialize;

pub use self::{
    access::{HIDDEN, may_change_files, may_open},
    check::{digest_of, digest_of_changes},
    commit::Commit,
    freeze::{FREEZES_MAX, Freeze, Scope},
    reach::Served,
    requests::{REQUESTS_AGE_MS, REQUESTS_GAP_MS, REQUESTS_MAX, REQUESTS_UIDS_MAX},
};
use self::{keys::Keys, part::Part, requests::Requests, txn::Decided};
use crate::{
    model::{
        command::{Command, Intent, Outcome, Proposal, Refusal, RequestId},
        dense::DenseMap,
        id::{AttemptId, ClusterId, Epoch, Name, Revision, Term, Uid},
        inherit::PROFILE_KIND,
        manifest::{Manifest, NODE_KIND},
        object::{Object, ObjectRef},
        program::PROGRAM_KIND,
        security::{Security, View},
        selector::Selector,
    },
    plan::catalog::Catalog,
    store::policy::{POLICY_KIND, Rules},
};

/// All Cfg of the fleet at one revision. A copy shares all that neither has changed since.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "wire::Stored")]
pub struct Store {
    cluster: ClusterId,
    level: u32,
    epoch: Epoch,
    /// Whether another restore of the same backup may have given out the uids of this epoch. Only
    /// releases without `first_ordinal` set it.
    shares_revisions: bool,
    /// Where the ordinals of new uids begin: at random in a restored epoch, and otherwise at 0.
    first_ordinal: u32,
    revision: Revision,
    objects: DenseMap<Uid, Arc<Object>>,
    keys: Keys,
    manifests: Part<BTreeMap<String, Manifest>>,
    catalog: Arc<Catalog>,
    freezes: Vec<Freeze>,
    intents: Part<BTreeMap<AttemptId, Intent>>,
    rules: Arc<Rules>,
    requests: Requests,
    /// The modules that were added at run time.
    added: BTreeSet<String>,
    /// Owners with what they own.
    owned: OrdSet<(Uid, Uid)>,
    security: Arc<Security>,
    packages: Part<programs::Packages>,
    profiles: Part<profiles::Profiles>,
    staging: Part<staging::Staging>,
    /// Whose rights hold for reads and writes; none in the store that is replicated.
    view: Option<Arc<View>>,
    /// Whether this copy judges a request before it is proposed. It then also applies the rules
    /// that entries in the log may predate.
    is_admitting: bool,
}

/// The feature level that this release knows. Whoever changes what apply does, or adds a command or
/// a field that it must understand, counts this up and does so from that level on: members of two
/// releases else come to hold different things.
pub const LEVEL: u32 = 4;

/// The feature level from which labels that templates read need permissions, only a member can
/// register a node, and agents keep the content of a file that declares none.
pub const SAFETY_LEVEL: u32 = 4;
/// The feature level of declared resource types, observe mode, and restoring after an undo.
pub const RESOURCE_LEVEL: u32 = 4;
/// The feature level from which rollouts keep their changes apart, and remember failures.
pub const ROLLOUT_LEVEL: u32 = 4;
/// The feature level of profiles, templates, operating system modules and staged rollouts.
pub const SITE_LEVEL: u32 = 3;
/// The feature level of the first release, and of whatever names none.
pub const LEVEL_FIRST: u32 = 1;

/// [`LEVEL_FIRST`]: what is read where no level is written.
pub fn level_first() -> u32 {
    LEVEL_FIRST
}

/// Whether a level is [`LEVEL_FIRST`], which is not written.
pub fn is_level_first(level: &u32) -> bool {
    *level == LEVEL_FIRST
}

/// Whether a write of one object of a kind has the store go through others.
pub fn concerns_others(kind: &Name) -> bool {
    [POLICY_KIND, PROGRAM_KIND, PROFILE_KIND].contains(&kind.as_str())
        || workload::DEPENDENTS.iter().any(|(source, _)| *source == kind.as_str())
}

/// What one entry did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The answer to the proposer.
    pub outcome: Outcome,
    /// The objects that changed, in order of uid; empty where the proposal was refused.
    pub changes: Vec<Change>,
    /// Whether the catalog changed.
    pub declared: bool,
}

/// One object's change, as watchers are told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Created or changed.
    Put {
        /// What it is now.
        object: Arc<Object>,
        /// What it was before; absent where it was created.
        before: Option<Arc<Object>>,
    },
    /// Removed: what it was last.
    Removed(Arc<Object>),
}

impl Change {
    /// The object as it is, or was last.
    pub fn object(&self) -> &Arc<Object> {
        match self {
            Self::Put { object, .. } | Self::Removed(object) => object,
        }
    }

    /// The object as it was before; absent where it was created.
    pub fn before(&self) -> Option<&Arc<Object>> {
        match self {
            Self::Put { before, .. } => before.as_ref(),
            Self::Removed(object) => Some(object),
        }
    }
}

impl Default for Store {
    fn default() -> Self {
        Self {
            cluster: ClusterId::default(),
            level: LEVEL_FIRST,
            epoch: Epoch::FIRST,
            shares_revisions: false,
            first_ordinal: 0,
            revision: Revision::default(),
            objects: DenseMap::default(),
            keys: Keys::default(),
            manifests: Part::default(),
            catalog: Arc::default(),
            freezes: Vec::new(),
            intents: Part::default(),
            rules: Arc::default(),
            requests: Requests::default(),
            added: BTreeSet::new(),
            owned: OrdSet::new(),
            security: Arc::default(),
            packages: Part::default(),
            profiles: Part::default(),
            staging: Part::default(),
            view: None,
            is_admitting: false,
        }
    }
}

impl Store {
    /// A store to which nothing has been applied.
    pub fn new() -> Self {
        Self::default()
    }

    /// The feature level: what a newer release has apply do otherwise is done from its level on.
    pub fn level(&self) -> u32 {
        self.level
    }

    /// The history that its revisions belong to.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The cluster's identity; 0 before it is founded.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The revision of the last write.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Everything declared, compiled.
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// The declared manifests by module.
    pub fn manifests(&self) -> &BTreeMap<String, Manifest> {
        &self.manifests
    }

    /// The modules that were added at run time, and are no part of the release.
    pub fn added(&self) -> &BTreeSet<String> {
        &self.added
    }

    /// The freezes in force, oldest first.
    pub fn freezes(&self) -> &[Freeze] {
        &self.freezes
    }

    /// The open intents by attempt id.
    pub fn intents(&self) -> &BTreeMap<AttemptId, Intent> {
        &self.intents
    }

    /// The policies, and what they count.
    pub fn rules(&self) -> &Arc<Rules> {
        &self.rules
    }

    /// An object by uid.
    pub fn object(&self, uid: Uid) -> Option<&Arc<Object>> {
        self.objects.get(&uid).filter(|object| self.shows(object))
    }

    /// An object by kind, namespace and name.
    pub fn find(&self, key: &ObjectRef) -> Option<&Arc<Object>> {
        self.object(*self.keys.get(key)?)
    }

    /// A node by name.
    pub fn node(&self, name: &Name) -> Option<&Arc<Object>> {
        let kind = Name::new(NODE_KIND).ok()?;
        self.find(&ObjectRef { kind, namespace: None, name: name.clone() })
    }

    /// How many objects it holds, hidden ones too.
    pub fn size(&self) -> usize {
        self.objects.len()
    }

    /// All objects in order of uid.
    pub fn objects(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.objects.values().filter(|object| self.shows(object))
    }

    /// The objects of a kind in order of namespace and name.
    pub fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Arc<Object>> {
        self.of_kind_after(kind, None, None)
    }

    /// Those of them that follow a key: of one namespace, or of all.
    pub fn of_kind_after<'a>(
        &'a self,
        kind: &'a str,
        namespace: Option<&'a Name>,
        after: Option<&'a ObjectRef>,
    ) -> impl Iterator<Item = &'a Arc<Object>> {
        self.keys.of_kind_after(kind, namespace, after).filter_map(|uid| self.object(uid))
    }

    /// The objects of a kind that a selector matches, in order of name.
    pub fn matching<'a>(
        &'a self,
        kind: &'a str,
        selector: &'a Selector,
    ) -> impl Iterator<Item = &'a Arc<Object>> {
        self.of_kind(kind).filter(|object| selector.matches(&object.labels))
    }

    /// The answer that was given to a request, while it is remembered.
    pub fn answer(&self, request: &RequestId) -> Option<Outcome> {
        self.requests.answer(request)
    }

    /// Applies the entry at `index`, proposed in `term`. Deterministic: it asks neither clock nor
    /// chance, so that every replica does the same.
    pub fn apply(&mut self, index: Revision, term: Term, proposal: &Proposal) -> Applied {
        let given = proposal.request.as_ref().and_then(|request| self.requests.answer(request));
        if let Some(outcome) = given {
            return Applied { outcome, changes: Vec::new(), declared: false };
        }
        let write = staging::Write::of(proposal, self);
        let applied = match self.execute_as_caller(index, term, proposal) {
            Ok(mut applied) => {
                let count = applied.changes.len();
                self.follow_steps(&mut applied.changes, &write);
                self.follow_policies(&applied.changes, proposal.at);
                let is_advance = matches!(proposal.command, Command::Advance(_));
                if !is_advance {
                    self.hold_changes(&mut applied.changes, &write);
                }
                if is_advance
                    || applied
                        .changes
                        .iter()
                        .any(|it| self.catalog.is_profile(&it.object().key.kind))
                {
                    self.retain_used_profiles();
                }
                if is_advance || matches!(proposal.command, Command::Secure(_)) {
                    self.retain_used_secrets();
                    self.retain_used_lists();
                }
                self.follow_nodes(&applied.changes);
                if let Outcome::Applied { changed, .. } = &mut applied.outcome
                    && applied.changes.len() > count
                {
                    *changed = applied.changes.iter().map(|it| it.object().uid).collect();
                }
                applied
            }
            Err(refusal) => {
                Applied { outcome: Outcome::Refused(refusal), changes: Vec::new(), declared: false }
            }
        };
        if let Some(request) = &proposal.request {
            self.requests.keep(request.clone(), &applied.outcome, proposal.at);
        }
        applied
    }

    fn execute_as_caller(
        &mut self,
        index: Revision,
        term: Term,
        proposal: &Proposal,
    ) -> Result<Applied, Refusal> {
        let view = self.view_of(proposal)?;
        let own = std::mem::replace(&mut self.view, view);
        let applied =
            self.permit(&proposal.command).and_then(|()| self.execute(index, term, proposal));
        let applied = applied.map_err(|refusal| self.discreet(refusal));
        self.view = own;
        applied
    }

    fn execute(
        &mut self,
        index: Revision,
        term: Term,
        proposal: &Proposal,
    ) -> Result<Applied, Refusal> {
        match &proposal.command {
            Command::Found { cluster } if self.cluster == ClusterId::default() => {
                self.cluster = *cluster;
                Ok(self.applied(index, Vec::new()))
            }
            Command::Found { .. } => Err(Refusal::Founded),
            Command::Mark => Ok(self.applied(self.revision, Vec::new())),
            Command::Raise { level } => {
                self.level = self.level.max(*level);
                Ok(self.applied(self.revision, Vec::new()))
            }
            Command::Txn(txn) => self.transact(index, proposal, txn),
            Command::Packed(packed) => self.transact(index, proposal, &packed.unpack()),
            Command::Advance(advance) => Ok(self.advance(index, advance)),
            Command::Pause { policy, is_paused } => {
                self.pause((index, proposal.at), policy, *is_paused)
            }
            Command::RetryRollout { policy } => self.retry_rollout(index, policy),
            Command::Declare { manifests } => self.declare(index, manifests),
            Command::Freeze { targets } => {
                let changes = self.freeze(index, proposal, targets)?;
                Ok(self.applied(index, changes))
            }
            Command::Thaw { targets } => {
                let changes = self.thaw(index, targets)?;
                Ok(self.applied(index, changes))
            }
            Command::ConfirmRestore => self.confirm_restore(index, proposal),
            Command::OpenIntents { term: intended, intents } => {
                same_term(*intended, term)?;
                Ok(self.open_intents(intents, proposal.at))
            }
            Command::CloseIntents { attempts } => {
                for attempt in attempts {
                    self.intents.remove(attempt);
                }
                self.close_under_policies(attempts);
                Ok(self.applied(self.revision, Vec::new()))
            }
            Command::Retry { targets } => {
                let changes = self.retry(index, targets)?;
                Ok(self.applied(index, changes))
            }
            Command::Secure(operation) => {
                self.secure(index, proposal, operation)?;
                let changes = operation.written_secret().map(|it| self.pin_secret(index, it));
                Ok(self.applied_if_changed(index, changes.unwrap_or_default()))
            }
            Command::Add { manifests } => {
                self.check_no_program(manifests).and_then(|()| self.add(index, manifests))
            }
            Command::Withdraw { modules, force } => {
                self.atomically(|store| store.uninstall((index, proposal.at), modules, *force))
            }
            Command::Steer(steer) => {
                same_term(steer.term, term).and_then(|()| self.steer(index, proposal.at, steer))
            }
            Command::Install(declared) => {
                self.atomically(|store| store.install(index, proposal.at, declared))
            }
            Command::Decide { term: decided, module, uid, revision, set, unset } => {
                same_term(*decided, term)?;
                let decided = Decided { module, uid: *uid, revision: *revision, set, unset };
                let changes = txn::decide(self, index, proposal.at, &decided)?;
                Ok(self.applied(index, changes))
            }
        }
    }

    /// The revision moves only if an object has changed.
    fn applied_if_changed(&mut self, index: Revision, changes: Vec<Change>) -> Applied {
        self.applied(if changes.is_empty() { self.revision } else { index }, changes)
    }

    fn applied(&mut self, revision: Revision, changes: Vec<Change>) -> Applied {
        self.revision = revision;
        let changed = changes.iter().map(|change| change.object().uid).collect();
        let outcome = Outcome::Applied { revision, changed, refused_intents: Vec::new() };
        Applied { outcome, changes, declared: false }
    }
}

/// Refuses what was decided in another term than its entry's.
fn same_term(decided: Term, entry: Term) -> Result<(), Refusal> {
    if decided == entry { Ok(()) } else { Err(Refusal::StaleTerm { intent: decided, entry }) }
}
