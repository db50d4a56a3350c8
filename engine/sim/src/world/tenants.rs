//! Objects that must never run twice, in a world: word of the quorum, and who has what.

use super::{Place, World, modules::DUTY};
use crate::invariants::What;
use kraken_engine::model::{
    id::{Name, Uid},
    value::Value,
};

impl World {
    /// Whom a majority hears, has its word.
    pub(super) fn note_leader_contact(&mut self, place: Place) {
        if self.quorum.leader == Some(place) && self.has_majority(place) {
            let site = &mut self.sites[place];
            let wall = site.wall(self.now);
            let revision = site.node.fleet.revision();
            site.change(self.now, |node, _| node.note_contact(wall, revision, wall));
        }
    }

    /// Writes down who else may have an object, or runs it, of which a node has something done.
    pub(super) fn record_tenants(&mut self, place: Place, uid: Uid) {
        if !self.sites[place].has(uid, self.now) {
            return;
        }
        let others = (self.members..self.sites.len()).filter(|other| *other != place);
        let mut others: Vec<Name> = others
            .filter(|other| self.sites[*other].has(uid, self.now) || self.takes_up(*other, uid))
            .map(|other| self.sites[other].name.clone())
            .collect();
        others.sort();
        self.record(place, What::Tenant { uid, others });
    }

    /// Whether an attempt runs that has an object do its duty.
    fn takes_up(&self, place: Place, uid: Uid) -> bool {
        let site = &self.sites[place];
        let mut running = site.host.all_running().filter(|(_, running)| running.object == uid);
        let on = Some(Value::from("ON"));
        site.is_up
            && running.any(|(_, running)| {
                let mut changes = running.run.changes.iter();
                changes.any(|(path, value)| path.as_str() == DUTY && *value == on)
            })
    }
}
