//! Whether the nodes, clusters and providers that members depend on are heard of.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::World;
use crate::{
    decide::group::is_mass_failure,
    model::{
        id::Uid,
        link::{LINK_PATH, Link},
        manifest::NODE_KIND,
        object::{Object, ObjectRef},
        path::Path,
        time::Millis,
        value::Value,
        workload::{CHECK, CLUSTER, GROUP, PASS, key_of},
    },
    store::policy::{LOST_SPAN_MS, Lost},
};

/// The uid in the tag of a resource, and its id.
type Resource = (Option<Uid>, String);
type ByGroup = BTreeMap<ObjectRef, Vec<Resource>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Site {
    uid: Uid,
    is_frozen: bool,
    away_since: Option<Millis>,
}

/// The machines of one provider.
#[derive(Debug, Default)]
struct Inventory {
    all: BTreeSet<Uid>,
    missing: BTreeSet<Uid>,
}

#[derive(Debug, Default)]
pub(in crate::decide) struct Sites {
    all: BTreeMap<ObjectRef, Site>,
    lost: Lost,
    machines: BTreeMap<ObjectRef, Inventory>,
    /// What was found of sites that were lost within one second, for one step.
    losses: RefCell<BTreeMap<(u64, String), Option<String>>>,
    /// By provider: its listing, and the resources by the group in their tags.
    listings: BTreeMap<ObjectRef, (Vec<Value>, ByGroup)>,
}

impl Sites {
    pub(super) fn has(&self, key: &ObjectRef) -> bool {
        self.all.contains_key(key)
    }

    pub(in crate::decide) fn is_up(&self, key: &ObjectRef) -> bool {
        self.all.get(key).is_some_and(|it| it.away_since.is_none())
    }

    pub(in crate::decide) fn is_frozen(&self, key: &ObjectRef) -> bool {
        self.all.get(key).is_some_and(|it| it.is_frozen)
    }

    /// Why a node that is lost is taken for a fault of the network.
    pub(in crate::decide) fn mass_loss(
        &self,
        world: &World<'_>,
        key: &ObjectRef,
    ) -> Option<String> {
        let (site, rules) = (self.all.get(key)?, world.store.rules());
        let alike = (
            site.away_since?.get() / 1_000,
            format!("{:?}", rules.covering(world.store.object(site.uid)?)),
        );
        let told = || {
            self.lost.with_many(rules, site.uid).map(|hold| {
                format!("held by maxLost: {}", hold.why.split(':').next().unwrap_or_default())
            })
        };
        self.losses.borrow_mut().entry(alike).or_insert_with(told).clone()
    }

    /// Describes the mass failure that a provider or a lost cluster is part of.
    pub(in crate::decide) fn outage(&self, key: &ObjectRef) -> Option<String> {
        if let Some(Inventory { all, missing }) = self.machines.get(key) {
            let (missing, all) = (missing.len(), all.len());
            return is_mass_failure(missing, all)
                .then(|| format!("{missing} of {all} machines of {key} are missing"));
        }
        let since = self.all.get(key).filter(|_| key.kind.as_str() == CLUSTER)?.away_since?.get();
        let describe = || {
            let peers = self
                .all
                .iter()
                .filter(|(it, _)| it.kind == key.kind && it.namespace == key.namespace);
            let away = peers.clone().filter_map(|(_, it)| it.away_since);
            let lost = away.filter(|at| at.get().abs_diff(since) < LOST_SPAN_MS).count();
            let all = peers.count();
            is_mass_failure(lost, all)
                .then(|| format!("{lost} of {all} clusters became unreachable within a minute"))
        };
        let alike = (since / 1_000, format!("clusters of {:?}", key.namespace));
        self.losses.borrow_mut().entry(alike).or_insert_with(describe).clone()
    }

    pub(super) fn note_machine(&mut self, provider: ObjectRef, uid: Uid, is_missing: bool) {
        let Inventory { all, missing } = self.machines.entry(provider).or_default();
        all.insert(uid);
        missing.remove(&uid);
        missing.extend(is_missing.then_some(uid));
    }

    pub(super) fn forget_machine(&mut self, provider: &ObjectRef, uid: Uid) {
        let Some(Inventory { all, missing }) = self.machines.get_mut(provider) else { return };
        missing.remove(&uid);
        if all.remove(&uid) && all.is_empty() {
            self.machines.remove(provider);
        }
    }

    pub(super) fn forget_losses(&mut self) {
        self.losses.take();
    }

    pub(in crate::decide) fn tagged(&self, provider: &ObjectRef, group: &ObjectRef) -> &[Resource] {
        self.listings
            .get(provider)
            .filter(|_| self.is_up(provider))
            .and_then(|(_, by_group)| by_group.get(group))
            .map_or(&[], Vec::as_slice)
    }

    /// A node that has never said that it runs tasks is no site.
    fn read(&self, world: &World<'_>, object: &Object) -> Option<Site> {
        let (key, dsc) = (&object.key, world.dsc(object.uid));
        let is = |path, text: &str| {
            dsc.get(path).is_some_and(|seen| {
                !seen.is_remembered() && seen.value.as_ref().and_then(Value::as_str) == Some(text)
            })
        };
        let is_up = if key.is_node() {
            dsc.value("/modules/tasks/state")?;
            is("/modules/tasks/state", "RUN")
                && world
                    .members
                    .get(&key.name)
                    .copied()
                    .unwrap_or_else(|| is(LINK_PATH, Link::Up.as_str()))
        } else {
            is(CHECK, PASS)
                && object.via().is_none_or(|via| self.is_up(&ObjectRef::of_fleet(NODE_KIND, via)))
        };
        let down = dsc
            .get(LINK_PATH)
            .filter(|_| is(LINK_PATH, Link::Down.as_str()))
            .map(|link| link.seen_at);
        let since =
            self.all.get(key).and_then(|it| it.away_since).or(down).unwrap_or(world.now.steady);
        Some(Site {
            uid: object.uid,
            is_frozen: object.frozen.is_some(),
            away_since: (!is_up).then_some(since),
        })
    }

    /// Tells whether that is news.
    pub(super) fn note(
        &mut self,
        world: &World<'_>,
        key: &ObjectRef,
        object: Option<&Arc<Object>>,
    ) -> bool {
        let (site, before) =
            (object.and_then(|it| self.read(world, it)), self.all.get(key).copied());
        if site == before {
            return object.is_none();
        }
        self.forget_losses();
        self.all.remove(key).inspect(|it| self.lost.forget(it.uid));
        if let Some((site, object)) = site.zip(object) {
            self.all.insert(key.clone(), site);
            if key.is_node() {
                self.lost.set(object, site.away_since, world.store.rules());
            }
        }
        true
    }

    /// Returns the groups that the listing of a provider names, if it has changed.
    pub(super) fn note_listing(
        &mut self,
        world: &World<'_>,
        key: &ObjectRef,
        provider: Option<&Arc<Object>>,
    ) -> Vec<Uid> {
        let top = Path::constant("/resources");
        let seen = provider
            .iter()
            .filter(|_| self.is_up(key))
            .flat_map(|it| world.dsc(it.uid).under(&top));
        let lists: Vec<Value> = seen.filter_map(|(_, seen)| seen.value.clone()).collect();
        if self.listings.get(key).is_some_and(|(held, _)| *held == lists) {
            return Vec::new();
        }
        let (fleet, mut by_group) = (format!("{}/", world.store.cluster()), ByGroup::new());
        let ours = lists.iter().filter_map(Value::as_list).flatten().filter_map(|line| {
            let (tag, id) = line.as_str()?.strip_prefix(&fleet)?.split_once(' ')?;
            let (group, uid) = tag.rsplit_once('/')?;
            Some((key_of(GROUP, None, group)?, (uid.parse().ok(), id.to_owned())))
        });
        ours.for_each(|(group, resource)| by_group.entry(group).or_default().push(resource));
        let groups =
            by_group.keys().filter_map(|group| Some(world.store.find(group)?.uid)).collect();
        self.listings.insert(key.clone(), (lists, by_group));
        groups
    }
}
