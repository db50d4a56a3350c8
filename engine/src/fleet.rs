//! The fleet as one node knows it: the objects that it was told of and what was seen of them.
//!
//! A leaf knows itself, a member knows everybody. What the node sees itself is stamped and makes
//! dependent facts unknown; what comes from others is merged as it is. Every change marks outboxes,
//! from which uplinks take what they have to send.

mod authority;
mod epoch;
mod evaluated;
pub mod handover;
mod hosts;
pub mod journal;
mod leases;
mod link;
mod modules;
pub mod node;
pub mod order;
mod pause;
mod related;
mod renewal;
mod restamp;
pub mod route;
mod shown;
pub mod stamper;
pub mod sync;
mod synced;
#[cfg(test)]
mod tests;
mod unseen;
pub mod update;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

pub use self::related::{Elsewhere, parent_of};
use self::{evaluated::Own, related::RemoteViews, renewal::Renewal};
pub use crate::model::link::{LINK_PATH, Link, latest_ms, up_link};
use crate::{
    fleet::journal::is_memorable,
    model::{
        deferral,
        dense::DenseMap,
        dsc::{Dsc, Observed, Sighting, Stamp},
        id::{Epoch, Name, Revision, Uid},
        object::Object,
        path::{Path, Pattern},
        time::{Ahead, Millis},
        value::Value,
    },
    plan::{catalog::Catalog, singleton::QuorumContacts},
};

/// Objects of which something may be held before the object itself is known; of more it is refused.
pub const EARLY_OBJECTS_MAX: usize = 200_000;
/// Removed objects that are remembered, so that what is said late of one is not kept as early.
pub const REMOVED_OBJECTS_MAX: usize = 10_000;

/// The objects and observations that a node holds.
#[derive(Debug)]
pub struct Fleet {
    me: Name,
    catalog: Arc<Catalog>,
    objects: DenseMap<Uid, Arc<Object>>,
    /// Up to which write of Cfg the objects were told.
    revision: Revision,
    /// The epoch of that Cfg.
    epoch: Epoch,
    /// Where that epoch began, on a leaf: it does not follow the revision.
    epoch_start: Option<Revision>,
    nodes: BTreeMap<Name, Uid>,
    /// The objects that are none of the nodes themselves and that a node hosts, or through which
    /// they are reached, by node.
    charges: BTreeMap<Name, BTreeSet<Uid>>,
    dsc: BTreeMap<Uid, Arc<Dsc>>,
    /// What was said of objects that are not known yet: Cfg and Dsc come by different ways.
    early: BTreeMap<Uid, Arc<Dsc>>,
    removed: BTreeSet<Uid>,
    /// Of the removed, oldest first.
    removals: VecDeque<Uid>,
    refused: u64,
    /// The stamp of this life's beginning: what was seen before it counts as seen then.
    born: Option<Stamp>,
    /// Nodes attached here: this node speaks for what they wrote.
    attached: BTreeSet<Name>,
    /// Members that are lost: whoever heard them speaks for what they wrote.
    lost_members: BTreeSet<Name>,
    /// Other members, as far as this node has met them.
    peers: BTreeSet<Name>,
    /// Where the modules of this node look; `None`: that was not said.
    looks: Option<Vec<Pattern>>,
    /// Objects whose values are to be reported again, changed or not.
    renewed: BTreeMap<Uid, Renewal>,
    /// On a relay, the nodes below it whose Cfg is held here up to the revision.
    synced: Option<BTreeSet<Name>>,
    /// What a leaf was told of elsewhere.
    told: RemoteViews,
    /// When the quorum was last known to have the Cfg that is held here.
    contacts: QuorumContacts,
    /// How far this node's stamps are ahead of the time that it is told.
    ahead: Ahead,
    own: Own,
    /// Whether root on this node has paused it.
    is_paused: bool,
}

/// What a change of the fleet touched.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Touched {
    /// Paths that now show something else, by object.
    pub paths: Vec<(Uid, Path)>,
}

impl Fleet {
    /// The fleet of a node that knows nothing yet.
    pub fn new(me: Name, catalog: Arc<Catalog>) -> Self {
        Self {
            me,
            catalog,
            objects: DenseMap::default(),
            revision: Revision::default(),
            epoch: Epoch::FIRST,
            epoch_start: None,
            nodes: BTreeMap::new(),
            charges: BTreeMap::new(),
            dsc: BTreeMap::new(),
            early: BTreeMap::new(),
            removed: BTreeSet::new(),
            removals: VecDeque::new(),
            refused: 0,
            born: None,
            attached: BTreeSet::new(),
            lost_members: BTreeSet::new(),
            peers: BTreeSet::new(),
            looks: None,
            renewed: BTreeMap::new(),
            synced: None,
            told: RemoteViews::default(),
            contacts: QuorumContacts::default(),
            ahead: Ahead::default(),
            own: Own::default(),
            is_paused: false,
        }
    }

    /// The node whose view this is.
    pub fn me(&self) -> &Name {
        &self.me
    }

    /// What can be declared and done.
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// How far the time of day, by which looks are stamped, is ahead of the time that is told here.
    pub fn set_ahead(&mut self, ahead: Ahead) {
        self.ahead = ahead;
    }

    /// Takes a new catalog.
    pub fn set_catalog(&mut self, catalog: Arc<Catalog>) {
        self.forget_withdrawn(&catalog);
        self.catalog = catalog;
    }

    /// Takes an object as it is now, and what was said of it before it was known, which is what is
    /// touched. One that is older than what is held came late and is passed over: Cfg never goes
    /// back.
    pub fn set_object(&mut self, object: Arc<Object>) -> Touched {
        let object = self.with_pause(object);
        let mut touched = Touched::default();
        let held = self.objects.get(&object.uid).cloned();
        if held.as_ref().is_some_and(|held| held.revision > object.revision) {
            return touched;
        }
        self.removed.remove(&object.uid);
        if let Some(mut early) = self.early.remove(&object.uid) {
            let own = object.is_node(&self.me);
            Arc::make_mut(&mut early).retain(|path, seen| {
                self.may_say(&object, path, seen) && !(own && seen.is_remembered())
            });
            touched.paths.extend(early.iter().map(|(path, _)| (object.uid, path.clone())));
            self.dsc.entry(object.uid).or_insert(early);
        }
        if object.key.is_node() {
            self.nodes.insert(object.key.name.clone(), object.uid);
        }
        if object.is_node(&self.me) {
            self.note_own(held.as_ref(), &object);
        }
        if let Some(held) = held {
            self.discharge(&held);
            self.forget_hosts(&held, &object);
        }
        for node in object.charges() {
            self.charges.entry(node).or_default().insert(object.uid);
        }
        self.objects.insert(object.uid, object);
        touched
    }

    fn discharge(&mut self, object: &Object) {
        for node in object.charges() {
            if let Some(held) = self.charges.get_mut(&node) {
                held.remove(&object.uid);
                if held.is_empty() {
                    self.charges.remove(&node);
                }
            }
        }
    }

    /// The objects that a node hosts, itself among them, and those that are reached through it.
    pub fn charges_of(&self, node: &Name) -> impl Iterator<Item = &Arc<Object>> {
        let others = self.charges.get(node).into_iter().flatten();
        let others = others.filter_map(|uid| self.objects.get(uid));
        self.node(node).into_iter().chain(others)
    }

    /// Forgets an object and all that was seen of it.
    pub fn remove_object(&mut self, uid: Uid) {
        self.dsc.remove(&uid);
        self.early.remove(&uid);
        self.renewed.remove(&uid);
        self.forget_views(uid);
        if self.removed.insert(uid) {
            self.removals.push_back(uid);
        }
        if self.removals.len() > REMOVED_OBJECTS_MAX
            && let Some(oldest) = self.removals.pop_front()
        {
            self.removed.remove(&oldest);
        }
        let Some(object) = self.objects.remove(&uid) else { return };
        self.discharge(&object);
        if self.nodes.get(&object.key.name) == Some(&uid) {
            self.nodes.remove(&object.key.name);
            self.synced.as_mut().map(|synced| synced.remove(&object.key.name));
        }
    }

    /// All writes of Cfg up to this one have been told. Says what this node may have again.
    pub fn set_revision(&mut self, revision: Revision, now: Millis) -> Vec<Uid> {
        if self.revision == Revision::default() {
            // What is remembered of objects that are not there is of no more use.
            self.early.retain(|_, dsc| dsc.iter().any(|(_, seen)| !seen.is_remembered()));
        }
        self.revision = self.revision.max(revision);
        let before = self.contacts;
        self.contacts.hold(self.revision);
        self.regained(before, now)
    }

    /// The write of Cfg up to which the objects are known: what is held of one is what it was then,
    /// or later.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// An object.
    pub fn object(&self, uid: Uid) -> Option<&Arc<Object>> {
        self.objects.get(&uid)
    }

    /// All objects, in order of uid.
    pub fn objects(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.objects.values()
    }

    /// The objects that follow one in order of uid; all of them after nothing.
    pub fn objects_after(&self, last: Option<Uid>) -> impl Iterator<Item = &Arc<Object>> {
        self.objects.after(last.as_ref()).map(|(_, object)| object)
    }

    /// A node by name.
    pub fn node(&self, name: &Name) -> Option<&Arc<Object>> {
        self.objects.get(self.nodes.get(name)?)
    }

    /// What was seen of an object, to look at it only.
    pub fn seen(&self, uid: Uid) -> Option<&Dsc> {
        self.dsc.get(&uid).map(|dsc| &**dsc)
    }

    /// What was seen of an object; nothing, where it is not known.
    pub fn dsc(&self, uid: Uid) -> Arc<Dsc> {
        self.dsc.get(&uid).cloned().unwrap_or_default()
    }

    /// What was seen of all objects, to look at it only.
    pub fn all_seen(&self) -> &BTreeMap<Uid, Arc<Dsc>> {
        &self.dsc
    }

    /// What was seen of all objects. Cheap: the observations are shared.
    pub fn all_dsc(&self) -> BTreeMap<Uid, Arc<Dsc>> {
        self.dsc.clone()
    }

    /// What this node sees of an object from `stamp` on is told even where it is as before, once:
    /// somebody wants to know that it still is.
    pub fn renew(&mut self, uid: Uid, stamp: &Stamp) {
        if self.objects.contains_key(&uid) {
            self.renewed.insert(uid, Renewal::after(self.renewed.get(&uid), stamp));
        }
    }

    /// This node saw values of an object, in a look that began at `stamp`. The same value seen
    /// again moves only `seen_at`, unless somebody else had written it: then this node takes it
    /// over.
    pub fn observe(
        &mut self,
        uid: Uid,
        stamp: &Stamp,
        values: Vec<(Path, Option<Value>)>,
        now: Millis,
    ) -> Touched {
        let mut touched = Touched::default();
        if values.is_empty() {
            return touched;
        }
        let Some(object) = self.objects.get(&uid) else { return touched };
        let schema = self.catalog.kind(&object.key.kind).map(|kind| &kind.schema);
        let renewed = self.renewed.get(&uid);
        let dsc = Arc::make_mut(self.dsc.entry(uid).or_default());
        let born = self.born.as_ref().filter(|born| stamp < *born);
        let stamp = born.unwrap_or(stamp);
        for (path, value) in values {
            let held = dsc.get(path.as_str());
            // A look that began before this life did, says nothing of what was seen in it.
            if born.is_some_and(|born| held.is_some_and(|held| held.stamp >= *born)) {
                continue;
            }
            let renews = |held: &Observed| renewed.is_some_and(|it| it.wants(&held.stamp, stamp));
            let same = held.filter(|held| held.value == value && held.stamp.writer == self.me);
            if same.is_some_and(|held| !renews(held) && !held.is_remembered()) {
                // It held when the look began.
                dsc.confirm(&path, now.min(self.ahead.steady(Millis::new(stamp.ms))));
                continue;
            }
            let forgotten = schema.map(|schema| schema.forgotten_by(dsc, &path, value.as_ref()));
            let observed = |value| Observed { value, stamp: stamp.clone(), seen_at: now };
            if dsc.merge(path.clone(), observed(value)) {
                touched.paths.push((uid, path));
                for path in forgotten.into_iter().flatten() {
                    if dsc.merge(path.clone(), observed(None)) {
                        touched.paths.push((uid, path));
                    }
                }
            }
        }
        touched
    }

    /// This node says something about an object: as [`observe`](Self::observe), but that nothing is
    /// said of a path of which nothing was ever said needs no words. Of what it hosts, its earlier
    /// life may have said something that others still hold.
    pub fn publish(
        &mut self,
        uid: Uid,
        stamp: &Stamp,
        mut values: Vec<(Path, Option<Value>)>,
        now: Millis,
    ) -> Touched {
        let held = self.dsc.get(&uid);
        let hosts = self.objects.get(&uid).is_some_and(|object| object.is_hosted_by(&self.me));
        values.retain(|(path, value)| {
            hosts || value.is_some() || held.is_some_and(|dsc| dsc.get(path.as_str()).is_some())
        });
        self.observe(uid, stamp, values, now)
    }

    /// Others saw something; what wins over what is held is taken. Of an object that is not known
    /// yet it is kept until it is.
    pub fn merge(&mut self, uid: Uid, sightings: Vec<Sighting>, now: Millis) -> Touched {
        let known = self.objects.contains_key(&uid);
        if !known && !self.keeps_early(uid) {
            return Touched::default();
        }
        // Nothing else moves a link.
        let tells_of_link = sightings.iter().any(|(path, _)| path.as_str() == LINK_PATH);
        let stands = tells_of_link.then(|| self.link_that_stands(uid, &sightings)).flatten();
        let mut touched = self.take(uid, known, sightings, now);
        if let Some((epoch, writer)) = stands.filter(|(epoch, _)| self.link_epoch(uid) == *epoch) {
            // Another member thought it lost and was wrong: its session here goes on, or below. A
            // relay is not told what others think.
            touched.paths.extend(self.say_link(uid, epoch, (Link::Up, writer), now).paths);
        }
        touched
    }

    /// What was held of an object when this node's last life ended. Nothing of it was heard in this
    /// one: until it is, it is stale, told to nobody, and nobody decides by it. Neither links nor
    /// the words of deciders are remembered: who is attached and who decides say them anew.
    ///
    /// It may be recalled before there is Cfg. Then there is no bound but what was remembered.
    pub fn recall(&mut self, uid: Uid, mut sightings: Vec<Sighting>) -> Touched {
        let known = self.objects.contains_key(&uid);
        sightings.retain(|(path, _)| is_memorable(path));
        let own = self.nodes.get(&self.me) == Some(&uid);
        if sightings.is_empty() || own || self.removed.contains(&uid) {
            return Touched::default();
        }
        self.take(uid, known, sightings, Millis::ZERO)
    }

    /// All that is to be remembered over this node's restart: of everything but itself, which it
    /// sees anew. As long as it has no Cfg, also of what it does not know; then that is gone.
    pub fn remembered(&self) -> impl Iterator<Item = (Uid, &Arc<Dsc>)> {
        let own = self.nodes.get(&self.me);
        let has_cfg = self.revision > Revision::default();
        let unknown = self.early.iter().filter(move |_| !has_cfg);
        let all = unknown.chain(&self.dsc).map(|(uid, dsc)| (*uid, dsc));
        all.filter(move |(uid, _)| Some(uid) != own)
    }

    fn take(
        &mut self,
        uid: Uid,
        known: bool,
        mut sightings: Vec<Sighting>,
        now: Millis,
    ) -> Touched {
        let mut touched = Touched::default();
        let object = self.objects.get(&uid).filter(|object| object.tenure.floor_ms > 0).cloned();
        if let Some(object) = object {
            sightings.retain(|(path, seen)| self.may_say(&object, path, seen));
        }
        let held = if known { &mut self.dsc } else { &mut self.early };
        let dsc = Arc::make_mut(held.entry(uid).or_default());
        let heard = sightings.into_iter().map(|(path, it)| (path, Observed { seen_at: now, ..it }));
        dsc.merge_all(heard, |path| touched.paths.extend(known.then_some((uid, path))));
        if deferral::is_outdated(dsc) {
            deferral::clear(dsc);
        }
        touched
    }

    fn keeps_early(&mut self, uid: Uid) -> bool {
        if self.removed.contains(&uid) {
            return false;
        }
        let room = self.early.len() < EARLY_OBJECTS_MAX || self.early.contains_key(&uid);
        if !room {
            self.refused = self.refused.saturating_add(1);
        }
        room
    }

    /// How often something was refused because too much was said of objects that are not known.
    pub fn refused(&self) -> u64 {
        self.refused
    }
}
