//! A child's way up: it dials, and dials again. Leaves go to any member or relay, a relay to any
//! member and some relays, a member to each other.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::{Event, Place, World, network::Link};
use crate::invariants::What;
use kraken_engine::{
    fleet::{
        node::{self, uplink::Action},
        sync::{
            EVENTS_PENDING_MAX,
            child::{Child, Effect, Identity},
            frame::{Frame, Role},
        },
        update::CfgUpdate,
    },
    model::{
        event::{Event as Record, EventId, Happening},
        id::{ClusterId, Name},
        installation::Installation,
        object::{Labels, Object},
        time::Millis,
    },
    store::digest_of,
};

/// A link upward.
pub(super) struct Uplink {
    pub(super) name: Name,
    pub(super) role: Role,
    /// Whose it is.
    pub(super) place: Place,
    /// The only member to which it leads; `None`: any parent.
    pub(super) target: Option<Place>,
    pub(super) child: Child,
    installation: Installation,
    /// The Cfg that outlives it.
    disk: Vec<Arc<Object>>,
    /// The link that it holds; it may be broken without its knowing.
    pub(super) link: Option<u64>,
    dial_at: u64,
    events: u64,
}

impl Uplink {
    pub(super) fn of_relay(name: Name, place: Place) -> Self {
        Self::new(name, Role::Relay, place, None)
    }

    pub(super) fn of_leaf(name: Name, place: Place) -> Self {
        Self::new(name, Role::Leaf, place, None)
    }

    pub(super) fn of_member(name: Name, place: Place, target: Place) -> Self {
        Self::new(name, Role::Member, place, Some(target))
    }

    fn new(name: Name, role: Role, place: Place, target: Option<Place>) -> Self {
        let child = Child::new(identity(&name, role), ClusterId::default(), Vec::new());
        Self {
            name,
            role,
            place,
            target,
            child,
            installation: Installation { machine: 0, start: 0, folder: 0 },
            disk: Vec::new(),
            link: None,
            dial_at: 0,
            events: 0,
        }
    }

    /// Its next life.
    fn reborn(&self) -> Self {
        Self::new(self.name.clone(), self.role, self.place, self.target)
    }

    /// Each life is one of its machine, too.
    fn installed(&mut self, life: u64) {
        let machine = xxh3_64(self.name.as_str().as_bytes());
        self.installation = Installation { machine, start: life, folder: machine };
        let nobody = Child::new(identity(&self.name, self.role), ClusterId::default(), Vec::new());
        let child = std::mem::replace(&mut self.child, nobody);
        self.child = child.installed(Some(self.installation));
    }
}

/// What a child of this name says of itself.
pub(super) fn identity(name: &Name, role: Role) -> Identity {
    Identity { node: name.clone(), role, labels: Labels::new() }
}

impl World {
    /// The uplinks of a node.
    pub(super) fn uplinks_of(&self, place: Place) -> Vec<usize> {
        (0..self.uplinks.len()).filter(|up| self.uplinks[*up].place == place).collect()
    }

    /// A child starts: with nothing, or with the Cfg that its last life left on its disk.
    pub(super) fn start_uplink(&mut self, up: usize) {
        let last = &self.uplinks[up];
        let place = last.place;
        let (cluster, revision) = (last.child.cluster(), last.child.revision());
        let objects = last.disk.clone();
        let life = self.sites[place].life;
        self.uplinks[up] = last.reborn();
        self.uplinks[up].installed(life);
        // What it has lost with its disk it can be told again only by one that has not less.
        let is_lost = self.downlinks.len() == 1 && self.chance.percent(50);
        if objects.is_empty() || is_lost {
            return;
        }
        let update = CfgUpdate { set: objects.clone(), ..CfgUpdate::default() };
        self.sites[place].update(update, self.now);
        let uplink = &mut self.uplinks[up];
        let identity = identity(&uplink.name, uplink.role);
        uplink.child = Child::new(identity, cluster, objects.clone()).at_revision(revision);
        uplink.disk = objects;
        uplink.installed(life);
        self.holds(up);
    }

    pub(super) fn tick_uplinks(&mut self, place: Place) {
        let wall = self.sites[place].wall(self.now);
        for up in self.uplinks_of(place) {
            if self.uplinks[up].link.is_none() && self.now >= self.uplinks[up].dial_at {
                self.dial(up);
            }
        }
        self.tell_untold(place);
        for up in self.uplinks_of(place) {
            let effects = self.uplinks[up].child.tick(wall);
            self.climb(up, effects);
            let (_, held) = self.uplinks[up].child.backlog();
            self.record(place, What::Queued { queue: "events", held, most: EVENTS_PENDING_MAX });
        }
    }

    /// Tells above what has changed here and is to be told.
    pub(super) fn tell_untold(&mut self, place: Place) {
        let wall = self.sites[place].wall(self.now);
        let untold = std::mem::take(&mut self.sites[place].untold);
        for up in self.uplinks_of(place) {
            if !self.uplinks[up].child.is_attached() {
                continue;
            }
            let target = self.uplinks[up].target.map(|at| self.sites[at].name.clone());
            let spoken = self.sites[place].node.fleet.outgoing_at(&untold, target.as_ref());
            for (uid, sightings) in spoken {
                let effects = self.uplinks[up].child.offer(uid, sightings, wall);
                self.climb(up, effects);
            }
        }
    }

    fn dial(&mut self, up: usize) {
        let child = self.uplinks[up].place;
        // No relay is below one that comes after it.
        let parents = if self.serves(child) { child } else { self.downlinks.len() };
        let last = (parents as u64).saturating_sub(1);
        let any = usize::try_from(self.chance.between(0, last)).unwrap_or_default();
        let parent = self.uplinks[up].target.unwrap_or(any);
        let link = self.network.dial(Link { uplink: up, child, parent });
        self.uplinks[up].link = Some(link);
        if !self.sites[parent].is_up {
            self.breaks_for(child, link, 20);
        }
        let wall = self.sites[child].wall(self.now);
        let effects = self.uplinks[up].child.connected(wall);
        self.climb(up, effects);
    }

    /// Carries out what the lower end of a session wants.
    pub(super) fn climb(&mut self, up: usize, effects: Vec<Effect>) {
        let place = self.uplinks[up].place;
        let mut others = Vec::new();
        for effect in effects {
            match effect {
                Effect::Send(frame) => {
                    self.hear(up, std::mem::take(&mut others));
                    if let Some(link) = self.uplinks[up].link {
                        self.send_on(link, true, &frame);
                    }
                }
                Effect::Close(_) => {
                    self.hear(up, others);
                    return self.hang_up(up);
                }
                other => others.push(other),
            }
        }
        self.hear(up, others);
        if self.serves(place) {
            self.offer_marked(place);
        }
    }

    /// Has the node take what came down a link.
    fn hear(&mut self, up: usize, effects: Vec<Effect>) {
        if effects.is_empty() {
            return;
        }
        let (place, by) = (self.uplinks[up].place, self.way(up));
        let is_cfg = |effect: &Effect| matches!(effect, Effect::SetCfg(_) | Effect::DropCfg(_));
        let has_cfg = effects.iter().any(is_cfg);
        let actions = self.sites[place].change(self.now, |node, at| node.hear(&by, effects, at));
        if has_cfg {
            self.holds(up);
        }
        for action in actions {
            match action {
                Action::Attached(_) => self.later(0, place, Event::Stands),
                Action::Offer(spoken) => {
                    let wall = self.sites[place].wall(self.now);
                    let effects = self.uplinks[up].child.offer_all(spoken, wall);
                    self.climb(up, effects);
                }
                Action::Order(input) => self.route(place, input),
                Action::Admitted(admitted) => self.answered(place, *admitted),
                // In this world everybody has the same declarations from the start, and whoever is
                // refused dials again.
                Action::Declared(_) | Action::Undeclared(_) | Action::Taken(_) | Action::Gone => {}
            }
        }
    }

    fn way(&self, up: usize) -> node::uplink::Uplink {
        match self.uplinks[up].target {
            Some(member) => node::uplink::Uplink::Member(self.names[member].clone()),
            None => node::uplink::Uplink::Parent(Some(self.uplinks[up].installation)),
        }
    }

    fn holds(&mut self, up: usize) {
        let place = self.uplinks[up].place;
        let site = &self.sites[place];
        let digest = site.node.fleet.node(&site.name).map(|object| digest_of(object));
        // What is below a relay is kept there.
        let own = site.node.fleet.objects().filter(|object| object.is_in_charge_of(&site.name));
        self.uplinks[up].disk = own.cloned().collect();
        let revision = self.uplinks[up].child.revision();
        self.record(place, What::Holds { revision, digest });
    }

    pub(super) fn hang_up(&mut self, up: usize) {
        let pause = self.chance.between(100, 1_500);
        let Some(link) = self.uplinks[up].link.take() else { return };
        self.uplinks[up].child.disconnected();
        self.uplinks[up].dial_at = self.now + pause;
        let (place, by) = (self.uplinks[up].place, self.way(up));
        self.sites[place].change(self.now, |node, clock| node.cut_off(&by, clock.now()));
        self.cut_off(place);
        if let Some(Link { parent, .. }) = self.network.link(link) {
            self.breaks_for(parent, link, 50);
        }
    }

    /// A frame came down a link.
    pub(super) fn told_from_above(&mut self, link: u64, frame: Frame) {
        let Some(Link { uplink, child, .. }) = self.network.link(link) else { return };
        if self.uplinks[uplink].link == Some(link) {
            let wall = self.sites[child].wall(self.now);
            let effects = self.uplinks[uplink].child.receive(frame, wall);
            self.climb(uplink, effects);
            self.look(child);
        }
    }

    /// A leaf's decider put something on the record.
    pub(super) fn happened(&mut self, place: Place, happening: Happening) {
        let Some(up) = place.checked_sub(self.members) else { return };
        let (node, boot) = (self.sites[place].name.clone(), self.sites[place].life);
        let wall = self.sites[place].wall(self.now);
        let uplink = &mut self.uplinks[up];
        uplink.events += 1;
        let event = Record {
            id: EventId { node, boot, sequence: uplink.events },
            time: Millis::new(self.now),
            kind: happening.kind,
            uid: happening.uid,
            object: None,
            revision: happening.revision,
            attempt: happening.attempt,
            text: happening.text,
        };
        let effects = uplink.child.record(vec![event], wall);
        self.climb(up, effects);
    }
}
