//! What a node does with what comes from a parent: the effects of a
//! [`Child`](crate::fleet::sync::child::Child), other than sending and closing.
//!
//! | what came | what follows |
//! |---|---|
//! | a Welcome | the clock moves on; a leaf is no longer cut off; a relay is in its next session |
//! | a Welcome of a converged leaf or relay | it says again that it is converged |
//! | a Welcome after its clock was set back | its stamps start again at the parent's time |
//! | Cfg | it is taken all at once; the node says which declarations and installation it has |
//! | an order, a recall, a look | it goes to the node's router |
//! | an answer about a node below | it goes to whoever has asked |
//! | the end of the connection | a leaf is cut off; a relay is in no session |

use std::{mem::take, sync::Arc};

use super::{Clock, Node};
use crate::{
    fleet::{
        order::router::Input,
        sync::{
            admission::Origin,
            child::Effect,
            frame::{Admitted, Welcome},
        },
        update::CfgUpdate,
    },
    model::{
        confirmation::CONFIRMATION_PATH,
        dsc::Sighting,
        id::{ClusterId, Epoch, Name, Revision, Uid},
        installation::{INSTALLATION_PATH, Installation},
        link::latest_ms,
        object::Object,
        path::Path,
        time::Millis,
    },
    plan::catalog::CATALOG_PATH,
};

/// Where an uplink leads.
#[derive(Debug, Clone)]
pub enum Uplink {
    /// From a member to this other member.
    Member(Name),
    /// From a leaf or a relay, which may know where it is installed, to any parent.
    Parent(Option<Installation>),
}

/// What a relay is to its own parent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Standing {
    /// The Cfg that it holds.
    pub here: Origin,
    /// The session of its uplink, counted; `None`: it is attached to nobody.
    pub session: Option<u64>,
}

/// What the driver of an uplink must do.
#[derive(Debug)]
pub enum Action {
    /// The node is attached in this cluster, and decides again if it had ceased to.
    Attached(ClusterId),
    /// Tell the parent these observations.
    Offer(Vec<(Uid, Vec<Sighting>)>),
    /// Hand this to the router.
    Order(Input),
    /// Hand this to whoever has asked about a node below.
    Admitted(Box<Admitted>),
    /// The node decides by the declarations of this digest from now on.
    Declared(String),
    /// What is declared could not be taken over, for this reason.
    Undeclared(String),
    /// Another machine has the node's name, in words.
    Taken(String),
    /// The node's object was removed: it decides no more.
    Gone,
}

impl Uplink {
    /// The member at its upper end, if it leads to one alone.
    pub fn member(&self) -> Option<&Name> {
        match self {
            Self::Member(member) => Some(member),
            Self::Parent(_) => None,
        }
    }
}

impl Node {
    /// The node is a relay, and attached to nobody yet.
    pub fn begin_relay(&mut self) {
        self.standing = Some(Standing::default());
        self.fleet.begin_below();
    }

    /// What the node is to its parent, if it is a relay.
    pub fn standing(&self) -> Option<Standing> {
        self.standing
    }

    /// Takes what came down an uplink.
    pub fn hear(
        &mut self,
        by: &Uplink,
        effects: Vec<Effect>,
        clock: &mut dyn Clock,
    ) -> Vec<Action> {
        let (mut cfg, mut actions) = (CfgUpdate::default(), Vec::new());
        for effect in effects {
            let Some(effect) = cfg.take(effect) else { continue };
            self.take_cfg(by, take(&mut cfg), clock);
            actions.extend(self.take_one(by, effect, clock));
        }
        self.take_cfg(by, cfg, clock);
        actions
    }

    /// The connection of an uplink has ended, or has not come about.
    pub fn cut_off(&mut self, by: &Uplink, now: Millis) {
        if let Some(standing) = &mut self.standing {
            standing.session = None;
        }
        if by.member().is_none() {
            self.fleet.set_cut_off(Some(now));
        }
    }

    /// Does one thing that is not of Cfg.
    fn take_one(&mut self, by: &Uplink, effect: Effect, clock: &mut dyn Clock) -> Option<Action> {
        match effect {
            Effect::Attached(welcome) => return Some(self.attached(by, &welcome, clock)),
            Effect::Advance(ms) => clock.advance_to(ms),
            Effect::EpochStart(revision) => self.fleet.epoch_start = Some(revision),
            Effect::Reborn => {
                let touched = self.fleet.restamp(&clock.stamp());
                self.said(touched);
            }
            Effect::SetViews(delta) => {
                clock.advance_to(latest_ms(delta.objects.iter().flat_map(|(_, it)| &it.seen)));
                let changed = self.fleet.set_views(delta, clock.now());
                self.changes.objects.extend(changed);
            }
            Effect::Declare(catalog) => {
                let digest = catalog.word();
                self.set_catalog(catalog, clock);
                self.say_of_itself(CATALOG_PATH, digest.clone(), clock);
                return Some(Action::Declared(digest));
            }
            Effect::SendAll => return Some(Action::Offer(self.fleet.outgoing(by.member()))),
            Effect::Carry(order, by) => return Some(Action::Order(Input::Carry(order, by))),
            Effect::Recall(recall) => return Some(Action::Order(Input::Recall(recall, None))),
            Effect::LookAt(look) => return Some(Action::Order(Input::Look(look, None))),
            Effect::Admitted(admitted) => return Some(Action::Admitted(admitted)),
            Effect::Undeclared(why) => return Some(Action::Undeclared(why)),
            Effect::Taken(why) => return Some(Action::Taken(why)),
            Effect::Gone => return Some(Action::Gone),
            // The connection sends and closes, and Cfg was taken before.
            Effect::Send(_)
            | Effect::Close(_)
            | Effect::Defer(_)
            | Effect::QuorumContact(..)
            | Effect::SetCfg(_)
            | Effect::DropCfg(_)
            | Effect::Synced(_)
            | Effect::Reached(_) => {}
        }
        None
    }

    fn attached(&mut self, by: &Uplink, welcome: &Welcome, clock: &mut dyn Clock) -> Action {
        let is_rewound = by.member().is_none() && clock.rewind(welcome.hybrid_ms);
        clock.advance_to(welcome.hybrid_ms);
        if is_rewound {
            let (touched, has_dropped) = self.fleet.rewind(&clock.stamp());
            self.said(touched);
            self.resets += u64::from(has_dropped);
        }
        self.fleet.set_epoch(welcome.cfg_epoch);
        if by.member().is_none() {
            self.fleet.set_cut_off(None);
            self.renew_status(clock);
        }
        if let Some(standing) = &mut self.standing {
            // What it holds for those below it may be old.
            self.fleet.begin_below();
            self.sessions += 1;
            let here = Origin { cluster: welcome.cluster, epoch: welcome.cfg_epoch };
            *standing = Standing { here, session: Some(self.sessions) };
        }
        Action::Attached(welcome.cluster)
    }

    /// A restored object may be older than the one that is held, whose write is lost. It gets the
    /// next revision here, so that it replaces that one. Writes after a restore are far above both.
    fn supersede(&self, object: &mut Arc<Object>) {
        let held = self.fleet.object(object.uid).filter(|it| it.revision > object.revision);
        let Some(held) = held else { return };
        let is_same =
            held.cfg == object.cfg && held.labels == object.labels && held.frozen == object.frozen;
        Arc::make_mut(object).revision = Revision::new(held.revision.get() + u64::from(!is_same));
    }

    fn take_cfg(&mut self, by: &Uplink, mut cfg: CfgUpdate, clock: &mut dyn Clock) {
        if by.member().is_none() && self.fleet.epoch > Epoch::FIRST {
            cfg.set.iter_mut().for_each(|object| self.supersede(object));
        }
        let is_told = !cfg.set.is_empty();
        if !cfg.is_empty() {
            self.update(cfg, clock);
        }
        if is_told {
            self.say_of_itself(CATALOG_PATH, self.fleet.catalog().word(), clock);
            if let Uplink::Parent(Some(installation)) = by {
                self.say_of_itself(INSTALLATION_PATH, installation.to_string(), clock);
            }
        }
    }

    /// Reports whether the node can still connect after a change.
    pub fn report_confirmation(&mut self, report: String, clock: &mut dyn Clock) {
        self.say_of_itself(CONFIRMATION_PATH, report, clock);
    }

    fn say_of_itself(&mut self, path: &'static str, word: String, clock: &mut dyn Clock) {
        let Some(uid) = self.fleet.node(self.fleet.me()).map(|own| own.uid) else { return };
        let said = vec![(Path::constant(path), Some(word.into()))];
        let touched = self.fleet.observe(uid, &clock.stamp(), said, clock.now());
        self.said(touched);
    }
}
