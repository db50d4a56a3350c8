//! What one revision of a node's Cfg says about all resources of a type.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    ops::Bound,
    sync::{Arc, Mutex},
};

use kraken_engine::model::{
    expression,
    id::{Revision, Uid},
    inherit,
    mutex::lock,
    path::Path,
    resource::{self, Followers},
    value::Value,
};
use serde::{Deserialize, Serialize};

use super::{ResourceType, refreshes::Follower};
use crate::module::ObjectView;

/// What a resource manages.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Claim {
    /// Its key in Cfg.
    pub name: String,
    /// The thing.
    pub identity: String,
    /// Distinguishes things that have had the same identity, such as a file and the one that a
    /// mount has put at its path. Each has its own original. It is empty for most types.
    pub location: String,
    /// The settings that it declares, and `state`.
    pub keys: BTreeSet<String>,
    /// Those of them that are about to be changed.
    pub changes: BTreeSet<String>,
}

/// The resources of one type.
#[derive(Debug, Default)]
pub struct Roster {
    /// The revision of the Cfg; 0 if it is unknown.
    pub(super) revision: i64,
    /// The enforced ones, by identity. Several with one identity are joined.
    pub claims: BTreeMap<String, Claim>,
    /// The keys of those that are only observed, by identity.
    pub observed: BTreeMap<String, String>,
    /// The keys of the enforced ones.
    pub enforced: BTreeSet<String>,
    /// The keys of the enforced ones that are to be absent.
    pub absent: BTreeSet<String>,
    /// The keys of those that have yet to be removed or restored.
    pub pending: BTreeSet<String>,
    /// The keys of the tombstones that are to be restored, by identity.
    pub restored: BTreeMap<String, String>,
    /// By key: the write that has marked a resource that stays.
    pub(super) marked: BTreeMap<String, Revision>,
    /// By key: why a resource cannot be enforced beside another.
    pub conflicts: BTreeMap<String, String>,
    /// The name of the type.
    top: String,
    followers: Followers,
}

/// A node, the version of its Cfg, and whether resources are withheld from that.
type Basis = (Uid, Version, bool);
/// A revision, the number of its evaluation, and whether it has no mark: a Cfg that a node has
/// returned to keeps the revision.
pub type Version = (i64, Option<i64>, bool);

/// Keeps the roster of the latest Cfg. Polls and mutations may arrive with an older one.
#[derive(Default)]
pub struct Latest {
    held: Mutex<Option<Held>>,
    /// The version that the last poll had.
    polled: Mutex<Option<Version>>,
}

struct Held {
    basis: Basis,
    roster: Arc<Roster>,
    node: Arc<ObjectView>,
}

/// The keys of the resources of a type.
pub fn names<'a>(node: &'a ObjectView, top: &str) -> Vec<&'a str> {
    let top = format!("/{top}/");
    let mut all: Vec<&str> =
        node.cfg.starting_with(&top).filter_map(|it| it.0.segments().nth(1)).collect();
    all.dedup();
    all
}

/// Whether the name of a built-in resource type belongs to a user's module in this fleet.
pub fn is_displaced(node: &ObjectView, top: &str) -> bool {
    node.dsc.get(resource::DISPLACED).is_some_and(|tops| tops.texts().any(|it| it == top))
}

/// The report that withdraws the resources below a path which Cfg no longer has.
pub fn withdrawn(node: &ObjectView, top: &str) -> Vec<(Path, Option<Value>)> {
    let top = format!("{top}/");
    let below = node.dsc.range::<str, _>((Bound::Included(top.as_str()), Bound::Unbounded));
    let paths = below.map(|(path, _)| path).take_while(|path| path.as_str().starts_with(&top));
    let is_gone = |path: &&Path| {
        resource::split(path.as_str()).is_some_and(|it| !resource::exists(&node.cfg, it.0))
    };
    paths.filter(is_gone).map(|path| (path.clone(), None)).collect()
}

/// The followers of all resources of a node. One that is only observed takes up their changes once
/// it is enforced.
pub fn followers(node: &ObjectView) -> Followers {
    let Some(types) = node.dsc.get(resource::REFRESHABLE) else { return Followers::new() };
    resource::followers(&node.cfg, |prefix| {
        types.texts().any(|it| it == resource::type_name(prefix))
    })
}

fn basis(node: &ObjectView) -> Option<Basis> {
    let is_partial = node.cfg.get(inherit::CONFLICT).is_some();
    Some((node.uid, version(node)?, is_partial))
}

/// Orders the Cfgs of one node.
pub fn version(node: &ObjectView) -> Option<Version> {
    let revision = node.dsc.get(resource::REVISION)?.as_int()?;
    let evaluation = node.cfg.get(expression::EVALUATION).and_then(Value::as_int);
    Some((revision, evaluation, node.cfg.get(inherit::CONFIRM).is_none()))
}

impl Roster {
    /// `claim` gets the key of a resource.
    pub fn new(
        of: &ResourceType,
        node: &ObjectView,
        claim: impl Fn(&str) -> Option<Claim>,
    ) -> Self {
        let (cfg, names, mut roster) = (&node.cfg, names(node, &of.name), Self::default());
        roster.revision = basis(node).map_or(0, |it| it.1.0);
        roster.top.clone_from(&of.name);
        if !names.is_empty() {
            roster.followers = followers(node);
        }
        for name in names {
            let prefix = format!("/{}/{name}/", of.name);
            if resource::is_leaving(cfg, &prefix) || resource::undo_mark(cfg, &prefix).is_some() {
                roster.pending.insert(name.to_owned());
            }
            if resource::is_restored(cfg, &prefix) {
                roster.restored.extend(claim(name).map(|it| (it.identity, it.name)));
            }
            if resource::is_observed(cfg, &prefix) {
                roster.observed.extend(claim(name).map(|it| (it.identity, it.name)));
            }
            if !resource::is_enforced(cfg, &prefix) {
                continue;
            }
            roster.enforced.insert(name.to_owned());
            let mark = resource::undo_mark(cfg, &prefix);
            let write = mark.and_then(resource::latest_undo);
            let write = write.filter(|_| write == mark.and_then(resource::written_at));
            roster.marked.extend(write.map(|it| (name.to_owned(), it)));
            roster.absent.extend(of.is_absent(cfg, &prefix).then(|| name.to_owned()));
            let Some(claim) = claim(name) else { continue };
            let Some(first) = roster.claims.get_mut(&claim.identity) else {
                roster.claims.insert(claim.identity.clone(), claim);
                continue;
            };
            let other = format!("/{}/{}/", of.name, first.name);
            let is_managed =
                [&other, &prefix].iter().all(|it| cfg.get(&format!("{it}state")).is_some());
            if let Some(key) =
                resource::disagreement(of, cfg, &other, &prefix).filter(|_| is_managed)
            {
                let why = resource::describe_conflict([&other, &prefix], &claim.identity, &key);
                roster.conflicts.extend([(first.name.clone(), why.clone()), (claim.name, why)]);
            }
            first.keys.extend(claim.keys);
        }
        roster
    }

    /// Whether a resource has this identity, enforced or only observed.
    pub(super) fn declares(&self, identity: &str) -> bool {
        self.claims.contains_key(identity) || self.observed.contains_key(identity)
    }

    /// The followers of a resource.
    pub fn followers(&self, prefix: &str) -> &[Follower] {
        self.followers.get(prefix).map_or(&[], Vec::as_slice)
    }

    /// The followers of the declared resources that have any, by identity.
    pub(super) fn followers_by_identity(&self) -> impl Iterator<Item = (&String, &[Follower])> {
        let names = self.claims.iter().map(|it| (it.0, &it.1.name)).chain(&self.observed);
        let names = names.take_while(|_| !self.followers.is_empty());
        let all = names.map(|(id, name)| (id, self.followers(&format!("/{}/{name}/", self.top))));
        all.filter(|it| !it.1.is_empty())
    }

    /// Adds followers to the resource with this key.
    pub(super) fn add_followers(&mut self, name: &str, followers: impl Iterator<Item = Follower>) {
        self.followers.entry(format!("/{}/{name}/", self.top)).or_default().extend(followers);
    }
}

impl Latest {
    /// Begins a poll. Polls come in order, so one with a lower revision than the last has the Cfg
    /// of a restored backup, which becomes the latest.
    pub fn begin_poll(&self, node: &ObjectView) {
        if mem::replace(&mut *lock(&self.polled), version(node)) > version(node) {
            *lock(&self.held) = None;
        }
    }

    /// The latest roster. `follow` is called once for each new Cfg that is complete.
    pub fn get(
        &self,
        node: &Arc<ObjectView>,
        read: impl FnOnce() -> Roster,
        follow: impl FnOnce(&Roster),
    ) -> Arc<Roster> {
        let Some(basis) = basis(node) else { return Arc::new(read()) };
        let mut held = lock(&self.held);
        if let Some(held) = held.as_mut().filter(|it| it.basis == basis || it.is_later(basis)) {
            if held.basis == basis {
                // The earlier view would keep its actual state in memory.
                held.node = node.clone();
            }
            return held.roster.clone();
        }
        let roster = Arc::new(read());
        if !basis.2 {
            follow(&roster);
        }
        held.insert(Held { basis, roster, node: node.clone() }).roster.clone()
    }

    /// Whether no later Cfg has arrived.
    pub fn is_current(&self, node: &ObjectView) -> bool {
        lock(&self.held).as_ref().map(|it| it.basis) == basis(node)
    }

    /// Whether a later Cfg than that of `node` has changed or removed a resource.
    pub fn supersedes(&self, node: &ObjectView, prefix: &str) -> bool {
        lock(&self.held).as_ref().zip(basis(node)).is_some_and(|(held, basis)| {
            held.is_later(basis) && !held.node.cfg.below(prefix).eq(node.cfg.below(prefix))
        })
    }
}

impl Held {
    fn is_later(&self, other: Basis) -> bool {
        self.basis.0 == other.0 && self.basis.1 > other.1
    }
}
