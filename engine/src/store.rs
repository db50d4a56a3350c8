//! The store: the replicated state machine over Cfg. A pure function of the log.
//!
//! The leader [admits](Store::prepare) each proposal, and logs its [`Effect`]. Every member
//! [applies](Store::apply) the same effects in the same order, and holds the same bytes after each.
//! A copy of the store, for a snapshot or a plan, costs the same however much it holds, and so does
//! the next write: what grows with the fleet is kept in trees of which copies share all that
//! neither has changed.

mod access;
mod admission;
mod bring;
mod check;
mod checkouts;
mod commit;
mod declare;
mod effect;
pub mod expansion;
mod freeze;
mod govern;
pub mod history;
mod keys;
mod owners;
mod part;
mod patch;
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
    access::{HALT_PATH, HIDDEN, may_open},
    admission::Prepared,
    check::{digest_of, digest_of_changes},
    commit::Commit,
    effect::{ApplyError, EFFECT_BYTES_MAX, Effect},
    freeze::{FREEZES_MAX, Freeze, Scope},
    patch::Mismatch,
    reach::Served,
    requests::{REQUESTS_AGE_MS, REQUESTS_GAP_MS, REQUESTS_MAX, REQUESTS_UIDS_MAX},
};
use self::{keys::Keys, part::Part, requests::Requests};
use crate::{
    model::{
        checkout::Repository,
        command::{Intent, Outcome, RequestId},
        dense::DenseMap,
        id::{AttemptId, ClusterId, Epoch, Name, Revision, Uid},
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
    /// The number of the latest effect, or the index of the first entry of the present term.
    sequence: Revision,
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
    repositories: Part<BTreeMap<String, Repository>>,
    /// Whose rights hold for reads and writes; none in the store that is replicated.
    view: Option<Arc<View>>,
}

/// The feature level that this release knows. Whoever adds a command, or a field that effects or
/// agents can have, counts this up and uses it only from that level on. Rules of admission change
/// without it.
pub const LEVEL: u32 = 5;
/// The lowest feature level of the members and agents with which this release works.
pub const LEVEL_MIN: u32 = 5;

/// The feature level of what names none.
pub fn level_first() -> u32 {
    1
}

/// Whether a write of one object of a kind has the store go through others.
pub fn concerns_others(kind: &Name) -> bool {
    [POLICY_KIND, PROGRAM_KIND, PROFILE_KIND].contains(&kind.as_str())
        || workload::DEPENDENTS.iter().any(|(source, _)| *source == kind.as_str())
}

/// What the admission of one proposal did.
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
            level: LEVEL_MIN,
            epoch: Epoch::FIRST,
            shares_revisions: false,
            first_ordinal: 0,
            revision: Revision::default(),
            sequence: Revision::default(),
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
            repositories: Part::default(),
            view: None,
        }
    }
}

impl Store {
    /// A store to which nothing has been applied.
    pub fn new() -> Self {
        Self::default()
    }

    /// The same at another feature level, such as the one at which an older log begins.
    pub fn at_level(level: u32) -> Self {
        Self { level, ..Self::default() }
    }

    /// The feature level that is in use.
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
}
