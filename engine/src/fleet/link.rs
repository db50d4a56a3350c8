//! The link of a node: whether it is attached, where, and who says so.
//!
//! A parent says UP when a session begins and DOWN when it is over. Others may only think that it
//! is over, because they have lost the parent; where it goes on, the parent says UP again.
//!
//! A member has a session with each other member, and is UP while any of them lives.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{Fleet, Touched};
use crate::{
    fleet::sync::{below::HOPS_MAX, namesake::Holder, pace::Pace},
    model::{
        dsc::{Observed, Sighting, Stamp},
        id::{Name, SessionEpoch, Uid},
        installation::INSTALLATION_PATH,
        link::{LINK_PATH, Link, OUTDATED_PATH, says_up, up_link},
        path::Path,
        time::Millis,
        value::Value,
    },
};

impl Fleet {
    /// The link of a node changed. Ordered by session epoch, DOWN after UP, and not by time: what
    /// is said of an older session never beats what is said of a newer one, wherever it comes from.
    /// Where another says DOWN of a session that goes on here, this node says UP again.
    pub fn set_link(&mut self, uid: Uid, epoch: SessionEpoch, link: Link, now: Millis) -> Touched {
        let said = self.dsc.get(&uid).and_then(|dsc| dsc.get(LINK_PATH));
        let over = said.is_some_and(|said| {
            said.stamp.ms == epoch.get() && said.value == Some(Link::Down.as_str().into())
        });
        if over {
            return Touched::default();
        }
        self.say_link(uid, epoch, (link, self.me.clone()), now)
    }

    /// Overrules a DOWN of a member that is known here to run. It may be of any of its sessions.
    pub(super) fn keep_up(&mut self, member: &Name, now: Millis) -> Touched {
        let is_down = |uid: &Uid| self.link_epoch(*uid).get() > 0 && !self.is_up(*uid);
        let Some(uid) = self.node(member).map(|it| it.uid).filter(is_down) else {
            return Touched::default();
        };
        self.say_link(uid, self.link_epoch(uid), (Link::Up, self.me.clone()), now)
    }

    /// The epoch in which a member is DOWN after its session here has ended. That is the latest
    /// one, unless the link was reported by a member that `is_here` and will report its end too.
    pub(super) fn epoch_of_end(
        &self,
        (uid, ended): (Uid, SessionEpoch),
        is_here: impl Fn(&Name) -> bool,
    ) -> SessionEpoch {
        match self.seen(uid).and_then(up_link) {
            Some(link) if !is_here(&link.stamp.writer) => ended.max(self.link_epoch(uid)),
            _ => ended,
        }
    }

    /// The same as [`set_link`](Self::set_link) where `writer` says it.
    pub(super) fn say_link(
        &mut self,
        uid: Uid,
        epoch: SessionEpoch,
        (link, writer): (Link, Name),
        now: Millis,
    ) -> Touched {
        let Ok(path) = Path::new(LINK_PATH) else { return Touched::default() };
        let value = Some(Value::from(link.as_str()));
        let said = self.dsc.get(&uid).and_then(|dsc| dsc.get(LINK_PATH));
        let counter = match said.filter(|said| said.stamp.ms == epoch.get()) {
            Some(said) if said.value == value => return Touched::default(),
            Some(said) => said.stamp.counter.saturating_add(1),
            None => u32::from(link == Link::Down),
        };
        let stamp = Stamp { ms: epoch.get(), counter, writer };
        let known = self.objects.contains_key(&uid);
        self.take(uid, known, vec![(path, Observed { value, stamp, seen_at: now })], now)
    }

    /// Marks a node as outdated in a session, or removes the mark of an earlier one.
    pub(super) fn set_outdated(
        &mut self,
        uid: Uid,
        epoch: SessionEpoch,
        is_outdated: bool,
        now: Millis,
    ) -> Touched {
        if !is_outdated && self.seen(uid).is_none_or(|it| it.value(OUTDATED_PATH).is_none()) {
            return Touched::default();
        }
        let stamp = Stamp { ms: epoch.get(), counter: 0, writer: self.me.clone() };
        let mark = Observed { value: is_outdated.then_some(true.into()), stamp, seen_at: now };
        self.merge(uid, vec![(Path::constant(OUTDATED_PATH), mark)], now)
    }

    pub(super) fn set_orphaned(&mut self, uid: Uid, is_orphaned: bool) {
        if let Some(dsc) = self.dsc.get_mut(&uid) {
            Arc::make_mut(dsc).set_orphaned(is_orphaned);
        }
    }

    /// Whether a node is attached somewhere, as far as is known here.
    pub fn is_up(&self, uid: Uid) -> bool {
        self.seen(uid).and_then(up_link).is_some()
    }

    /// The epoch of the last session that was heard of.
    pub fn link_epoch(&self, uid: Uid) -> SessionEpoch {
        let link = self.dsc.get(&uid).and_then(|dsc| Some(dsc.get(LINK_PATH)?.stamp.ms));
        SessionEpoch::new(link.unwrap_or_default())
    }

    /// The same of a node by name; 0 where none was heard of.
    pub fn session_of(&self, node: &Name) -> SessionEpoch {
        self.node(node).map_or_else(SessionEpoch::default, |object| self.link_epoch(object.uid))
    }

    /// Who has the name of a node, as far as is known here. `begun`: when this node began, before
    /// which it was told of nobody's link.
    pub fn holder(&self, uid: Uid, begun: Millis, now: Millis) -> Option<Holder> {
        let dsc = self.seen(uid)?;
        let installation = dsc.value(INSTALLATION_PATH)?.as_str()?.parse().ok()?;
        let link = dsc.get(LINK_PATH);
        let up = link.filter(|said| says_up(said));
        let away_ms = now.since_ms(link.map_or(begun, |said| said.seen_at));
        Some(Holder {
            installation,
            epoch: self.link_epoch(uid),
            parent: up.map(|said| said.stamp.writer.clone()),
            away_ms,
        })
    }

    /// The nodes whose link was last said to be up by a member or a relay that may not know it any
    /// more, and those of which relays among these said so in turn; of this node itself, those that
    /// are not attached here: it said so in an earlier life. Without those that are `here`, by
    /// whatever way, and what is behind them, and those of a slower `pace`, who may not have
    /// noticed. What another of the `members` says of its own children is its own to say.
    pub fn left_by(
        &self,
        parent: &Name,
        here: impl Fn(&Name) -> bool,
        members: &BTreeSet<Name>,
        pace: Pace,
    ) -> Vec<(Uid, Name, SessionEpoch)> {
        let mut by_parent: BTreeMap<&Name, Vec<(Uid, &Name, SessionEpoch)>> = BTreeMap::new();
        for object in self.objects.values() {
            let Some(said) = self.seen(object.uid).and_then(up_link) else { continue };
            let (name, writer) = (&object.key.name, &said.stamp.writer);
            let stands = *writer == self.me && self.attached.contains(name);
            if !stands && !here(name) {
                let left = (object.uid, name, SessionEpoch::new(said.stamp.ms));
                by_parent.entry(writer).or_default().push(left);
            }
        }
        let mut left = by_parent.remove(parent).unwrap_or_default();
        let mut at = 0;
        while let Some((_, node, _)) = left.get(at).copied() {
            if !members.contains(node) {
                left.extend(by_parent.remove(node).unwrap_or_default());
            }
            at += 1;
        }
        let is_due = |uid| self.object(uid).is_none_or(|object| Pace::of(&object.labels) <= pace);
        let due = left.into_iter().filter(|(uid, ..)| is_due(*uid));
        due.map(|(uid, node, epoch)| (uid, node.clone(), epoch)).collect()
    }

    /// How many sessions are between a node and a child of this one, or another member, through
    /// which it is reached; as many as can be, where it is not known how.
    pub fn hops_below(&self, child: &Name, node: &Name) -> u32 {
        let mut at = node.clone();
        for hops in 0..=HOPS_MAX {
            if at == *child {
                return hops;
            }
            let link = self.node(&at).and_then(|object| self.seen(object.uid)?.get(LINK_PATH));
            match link {
                Some(link) => at.clone_from(&link.stamp.writer),
                None => break,
            }
        }
        HOPS_MAX + 1
    }

    /// The session in which a node is attached here, or to a relay that is, and who says so: as is
    /// held, or said again now.
    pub(super) fn link_that_stands(
        &self,
        uid: Uid,
        said: &[Sighting],
    ) -> Option<(SessionEpoch, Name)> {
        let node = &self.objects.get(&uid)?.key.name;
        let held = self.seen(uid).and_then(up_link);
        let again = said.iter().find(|(path, _)| path.as_str() == LINK_PATH);
        let again = again.map(|(_, said)| said).filter(|said| says_up(said));
        let said = held.or(again).filter(|_| self.attached.contains(node))?;
        let (epoch, writer) = (SessionEpoch::new(said.stamp.ms), &said.stamp.writer);
        self.leads_here(writer).then(|| (epoch, writer.clone()))
    }

    /// Whether whoever is attached to a parent is attached here, by way of relays or none.
    fn leads_here(&self, parent: &Name) -> bool {
        let mut at = parent;
        for _ in 0..=HOPS_MAX {
            if *at == self.me {
                return true;
            }
            let node = self.node(at).and_then(|node| self.seen(node.uid)).and_then(up_link);
            let Some(link) = node else { return false };
            at = &link.stamp.writer;
        }
        false
    }
}
