//! The lower end of a session: says Hello, takes Cfg, sends what was seen and what happened.
//!
//! | state | input | next | effects |
//! |---|---|---|---|
//! | Detached | `connected` | Greeting | Hello |
//! | Detached | a frame | Detached | |
//! | Greeting | Welcome | Attached | Attached, SendAll |
//! | Greeting | Welcome of a leaf that lived before | Attached | Attached, Reborn, SendAll |
//! | Greeting | Welcome to a later epoch | Attached | the same; Cfg of any revision is taken |
//! | Greeting | Welcome to another cluster, or an earlier epoch | Detached | Close |
//! | Greeting | Welcome of a parent that is too old | Detached | Close, see [`super::levels`] |
//! | Greeting | Refused | Detached | Close, and Gone where the object is, Defer where it is busy |
//! | Greeting | Refused, as another machine has its name | Detached | Close, Taken |
//! | Greeting | another frame, or silence | Detached | Close |
//! | Attached | the first CfgDelta | Attached | SetCfg, DropCfg of all else, CfgAck |
//! | Attached | CfgDelta that fits | Attached | SetCfg, DropCfg, CfgAck; Gone where its object is |
//! | Attached | CfgDelta that may have waited while it was suspended | Detached | Close |
//! | Attached | CfgDelta that does not fit | Detached | Close: a new Hello brings all |
//! | Attached | CfgDelta with manifests | Attached | besides Declare, or Undeclared |
//! | Attached | ViewDelta | Attached | SetViews, ViewAck, see [`super::views`] |
//! | Attached | DscAck | Attached | the next batch |
//! | Attached | Resync | Attached | SendAll, and digests count afresh |
//! | Attached | a heartbeat is due, or Ping | Attached | Beat |
//! | Attached | Echo | Attached | the lease is longer, and QuorumContacts |
//! | Attached | silence, no acknowledgements, or a frame out of place | Detached | Close |
//! | Attached | Dispatch, Cancel, Look, or an answer to give | Attached | see [`super::orders`] |
//! | Attached | Admitted, `arrives`, `leaves` of a relay | Attached | see [`super::below`] |
//! | Attached | `clock_went_back` | Detached | Close |
//! | any | `disconnected` | Detached | |

mod beat;
mod cfg;
mod greeting;
mod held;
mod ordered;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use self::beat::Beats;
use super::{
    PROTOCOL_VERSION,
    cached::CachedCfg,
    frame::{Admitted, Below, Frame, Hello, Left, Role, Welcome},
    orders::Taken,
    outbox::Outbox,
    pace::{Pace, Silence},
    views::ViewDelta,
};
use crate::{
    fleet::order::{LookAt, Order, Recall},
    model::{
        dsc::Sighting,
        event::Event,
        id::{ClusterId, Epoch, Name, Revision, SessionEpoch, Uid},
        installation::Installation,
        manifest::Manifest,
        object::{Labels, Object},
        time::Millis,
    },
    plan::catalog::{Catalog, declared::digests},
    store::LEVEL,
};

/// Who the child is, for its Hellos.
#[derive(Debug, Clone)]
pub struct Identity {
    /// Its name.
    pub node: Name,
    /// What it is.
    pub role: Role,
    /// The labels that it would be registered with.
    pub labels: Labels,
}

/// What the child's driver must do.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Send a frame.
    Send(Frame),
    /// Close the connection and dial again later.
    Close(String),
    /// The parent asks to be dialled again after so many milliseconds.
    Defer(u64),
    /// Attached: the hybrid clock must be moved beyond this.
    Attached(Welcome),
    /// The parent may hold what this leaf said in an earlier life, with a clock that was ahead of
    /// the one that it has now: all that it has seen in this life must be stamped anew.
    Reborn,
    /// Offer all that is held through [`Child::offer`].
    SendAll,
    /// The Cfg of these objects is now this.
    SetCfg(Vec<Arc<Object>>),
    /// These objects are no longer this child's.
    DropCfg(Vec<Uid>),
    /// Of these nodes below it a relay holds all Cfg up to what is reached next, once the effects
    /// before that are carried out. At the beginning of a session it does of none.
    Synced(Vec<Name>),
    /// A relay holds all Cfg up to this revision that it is to hold, once the effects before this
    /// are carried out.
    Reached(Revision),
    /// On a leaf: the Cfg is of an epoch that began at this revision.
    EpochStart(Revision),
    /// What can be declared and done is now this.
    Declare(Arc<Catalog>),
    /// What is declared could not be taken over, for this reason: what was declared before stands.
    Undeclared(String),
    /// The hybrid clock must be moved beyond this: others have spoken of what is the child's now.
    Advance(u64),
    /// Word of the quorum: at this moment it had Cfg up to a revision. A leaf holds that once all
    /// effects with which this comes are carried out; for it the revision is 0.
    QuorumContact(Millis, Revision),
    /// What its decisions need of elsewhere has changed.
    SetViews(ViewDelta),
    /// The child's own object was removed.
    Gone,
    /// Another machine has the child's name, in words: what was kept of an earlier life may be that
    /// one's.
    Taken(String),
    /// Carry an order out, or hand it on; it may be started until this moment.
    Carry(Box<Order>, Millis),
    /// Give an attempt up, or hand that on.
    Recall(Recall),
    /// Look at an object, or hand that on.
    LookAt(LookAt),
    /// What became of a node that said Hello to this relay.
    Admitted(Box<Admitted>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Detached,
    Greeting { since: Millis },
    Attached { silence: Silence, beat: Millis },
}

/// The lower end of a session and what it holds between sessions.
#[derive(Debug)]
pub struct Child {
    identity: Identity,
    phase: Phase,
    epoch: SessionEpoch,
    /// The first session of this life in which a parent has welcomed it.
    born: Option<SessionEpoch>,
    cluster: ClusterId,
    cfg_epoch: Epoch,
    uid: Option<Uid>,
    revision: Revision,
    objects: held::Held,
    outbox: Outbox,
    orders: Taken,
    /// The latest stamp that it has offered in this life, in milliseconds.
    offered_ms: u64,
    /// The manifests that it holds, by module, if it takes any.
    manifests: Option<BTreeMap<String, Manifest>>,
    /// Views of this session that came.
    views: u64,
    /// The nodes that were let in below it in this session, where it is a relay.
    lower: BTreeSet<Name>,
    /// When it lets go of what it holds of nodes that have not come back since.
    sweep_at: Option<Millis>,
    /// Those that it has asked about until then: their Cfg may still be on its way.
    asked: BTreeSet<Name>,
    /// The one of this session.
    pace: Pace,
    /// Whether it was assured of the quorum in this life: it counts on that.
    has_contact: bool,
    beats: Beats,
    /// Until when frames of this session may be from before its process was suspended.
    doubts_until: Millis,
    installation: Option<Installation>,
}

impl Child {
    /// A child that has never been attached. `objects` is what it holds from before, if anything.
    pub fn new(identity: Identity, cluster: ClusterId, objects: Vec<Arc<Object>>) -> Self {
        let own = objects.iter().find(|object| object.is_node(&identity.node));
        Self {
            phase: Phase::Detached,
            epoch: SessionEpoch::default(),
            born: None,
            cluster,
            cfg_epoch: Epoch::FIRST,
            uid: own.map(|object| object.uid),
            revision: objects.iter().map(|object| object.revision).max().unwrap_or_default(),
            objects: objects.into_iter().collect(),
            outbox: Outbox::default(),
            orders: Taken::default(),
            offered_ms: 0,
            manifests: None,
            views: 0,
            lower: BTreeSet::new(),
            sweep_at: None,
            asked: BTreeSet::new(),
            pace: Pace::NORMAL,
            has_contact: false,
            beats: Beats::default(),
            doubts_until: Millis::ZERO,
            installation: None,
            identity,
        }
    }

    /// The same child, which holds what was kept of an earlier life: it takes no Cfg from before,
    /// and decides by these declarations. By which uid it knows itself it is told anew, so that one
    /// whose object was removed meanwhile is registered again.
    #[must_use]
    pub fn resuming(self, kept: CachedCfg) -> Self {
        let CachedCfg { cluster, epoch, revision, objects, manifests } = kept;
        let objects = objects.into_iter().collect();
        Self { cluster, cfg_epoch: epoch, revision, objects, ..self }.declaring(manifests)
    }

    /// What is to be kept of it, which is what it decides itself; `None` before it holds any Cfg.
    pub fn kept(&self) -> Option<CachedCfg> {
        let belongs = self.cluster != ClusterId::default();
        belongs.then(|| CachedCfg {
            cluster: self.cluster,
            epoch: self.cfg_epoch,
            revision: self.revision,
            objects: self.objects.of(&self.identity.node).cloned().collect(),
            manifests: self.manifests.iter().flatten().map(|(_, held)| held.clone()).collect(),
        })
    }

    /// The same child, which holds these manifests and takes others.
    #[must_use]
    pub fn declaring(self, manifests: impl IntoIterator<Item = Manifest>) -> Self {
        let named = manifests.into_iter().map(|manifest| (manifest.module.clone(), manifest));
        Self { manifests: Some(named.collect()), ..self }
    }

    /// The same child, which is installed there.
    #[must_use]
    pub fn installed(self, installation: Option<Installation>) -> Self {
        Self { installation, ..self }
    }

    /// Whether an object is in its own charge, and not only in that of a node below.
    fn is_own(&self, object: &Object) -> bool {
        object.is_in_charge_of(&self.identity.node)
    }

    /// The same child, which is known to have held Cfg up to this revision: it takes none from
    /// before.
    #[must_use]
    pub fn at_revision(self, revision: Revision) -> Self {
        Self { revision: self.revision.max(revision), ..self }
    }

    /// Whether a parent has welcomed it.
    pub fn is_attached(&self) -> bool {
        matches!(self.phase, Phase::Attached { .. })
    }

    /// The cluster it belongs to; 0 before the first Welcome.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The revision of the Cfg that it holds.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// How many observations and events wait to be sent.
    pub fn backlog(&self) -> (usize, usize) {
        self.outbox.backlog()
    }

    /// How many events and observations it could not keep or send since it started.
    pub fn dropped(&self) -> u64 {
        self.outbox.dropped() + self.orders.dropped()
    }

    /// Until when it may start what it is handed; `None`: it may not.
    pub fn lease_until(&self) -> Option<Millis> {
        self.orders.lease_until().filter(|_| self.is_attached())
    }

    /// A node said Hello to this relay, or is attached to it: asks the parent about it. Nothing to
    /// be done: nobody can be asked.
    pub fn arrives(&mut self, below: Below) -> Vec<Effect> {
        if self.is_attached() && self.sweep_at.is_some() {
            self.asked.insert(below.hello.node.clone());
        }
        let asks = self.is_attached().then(|| Effect::Send(Frame::Below(Box::new(below))));
        asks.into_iter().collect()
    }

    /// A node is attached to this relay no longer.
    pub fn leaves(&mut self, left: Left) -> Vec<Effect> {
        self.lower.remove(&left.node);
        self.asked.remove(&left.node);
        let tells = self.is_attached().then_some(Effect::Send(Frame::Left(left)));
        tells.into_iter().collect()
    }

    /// A connection stands: say Hello. `now` is wall time, so that epochs grow over restarts.
    pub fn connected(&mut self, now: Millis) -> Vec<Effect> {
        self.epoch = SessionEpoch::new((self.epoch.get() + 1).max(now.get()));
        self.phase = Phase::Greeting { since: now };
        self.outbox.begin();
        self.orders.begin();
        self.views = 0;
        self.pace = self.next_pace();
        vec![Effect::Send(Frame::Hello(Hello {
            version: PROTOCOL_VERSION,
            node: self.identity.node.clone(),
            role: self.identity.role,
            epoch: self.epoch,
            cluster: self.cluster,
            revision: self.revision,
            uid: self.uid,
            labels: self.identity.labels.clone(),
            cfg_epoch: self.cfg_epoch,
            declared: self.manifests.as_ref().map(|held| digests(held.values())),
            pace: self.pace,
            installation: self.installation,
            anchors: None,
            first_at: self.born.is_none().then_some(now),
            key: None,
            level: LEVEL,
        }))]
    }

    /// The connection is gone.
    pub fn disconnected(&mut self) {
        self.phase = Phase::Detached;
    }

    /// A frame came.
    pub fn receive(&mut self, frame: Frame, now: Millis) -> Vec<Effect> {
        self.note_suspension(now);
        match (self.phase, frame) {
            (Phase::Greeting { since }, Frame::Welcome(welcome)) => {
                self.orders.answered(since, now);
                self.welcomed(welcome, now)
            }
            (Phase::Greeting { .. }, Frame::Refused(refused)) => self.refused(refused),
            (Phase::Attached { beat, .. }, frame) => {
                self.phase = Phase::Attached { silence: Silence::broken(now), beat };
                self.attached(frame, now)
            }
            // What was on its way when the session ended.
            (Phase::Detached, _) => Vec::new(),
            (Phase::Greeting { .. }, _) => self.close("an unexpected frame".to_owned()),
        }
    }

    /// Observations to be sent. Those of one path replace each other until they are.
    pub fn offer(&mut self, uid: Uid, sightings: Vec<Sighting>, now: Millis) -> Vec<Effect> {
        self.offer_all([(uid, sightings)], now)
    }

    /// The same of many objects, which then go together.
    pub fn offer_all(
        &mut self,
        changes: impl IntoIterator<Item = (Uid, Vec<Sighting>)>,
        now: Millis,
    ) -> Vec<Effect> {
        for (uid, sightings) in changes {
            let stamps = sightings.iter().map(|(_, observed)| observed.stamp.ms);
            self.offered_ms = stamps.fold(self.offered_ms, u64::max);
            self.outbox.offer(uid, sightings);
        }
        self.flush(now)
    }

    /// Events to be sent.
    pub fn record(&mut self, events: Vec<Event>, now: Millis) -> Vec<Effect> {
        self.outbox.record(events);
        self.flush(now)
    }

    /// An object is no longer of this child: what waits to be said of it is not. What was sent
    /// counts on, here as with the parent.
    pub fn withdraw(&mut self, uid: Uid) {
        self.outbox.withdraw(uid);
    }

    /// The machine's clock was set back. Only a Welcome says how far the stamps may follow it, so
    /// the session ends.
    pub fn clock_went_back(&mut self) -> Vec<Effect> {
        self.offered_ms = 0;
        self.close("this machine's clock was set back".to_owned())
    }

    fn close(&mut self, why: String) -> Vec<Effect> {
        self.phase = Phase::Detached;
        vec![Effect::Close(why)]
    }

    fn attached(&mut self, frame: Frame, now: Millis) -> Vec<Effect> {
        match frame {
            Frame::CfgDelta(_) if now < self.doubts_until => {
                self.close("this process was suspended, so the Cfg may be outdated".to_owned())
            }
            Frame::CfgDelta(delta) => self.cfg_delta(delta),
            Frame::DscAck { seq } => {
                self.outbox.acknowledge(seq, now);
                self.flush(now)
            }
            Frame::Ping => self.beat(now),
            Frame::Resync => {
                self.outbox.count_afresh();
                let mut effects = vec![Effect::SendAll];
                effects.extend(self.flush(now));
                effects
            }
            Frame::Echo(number, assurance) => self.echoed(number, assurance, now),
            Frame::Dispatch(orders) => self.ordered(orders, now),
            Frame::Cancel(recall) => vec![Effect::Recall(recall)],
            Frame::Look(look) => vec![Effect::LookAt(look)],
            Frame::ViewDelta(delta) => self.view_delta(delta),
            Frame::Admitted(admitted) if self.identity.role == Role::Relay => {
                vec![Effect::Admitted(admitted)]
            }
            Frame::ViewAck { .. }
            | Frame::Beat(..)
            | Frame::KeepAlive
            | Frame::Anchors(_)
            | Frame::Call(..)
            | Frame::Return(..)
            | Frame::Shell(..)
            | Frame::ShellReply(..)
            | Frame::Members(_)
            | Frame::AskLeader
            | Frame::HasLeader(_)
            | Frame::Below(_)
            | Frame::Left(_)
            | Frame::Admitted(_)
            | Frame::Hello(_)
            | Frame::Welcome(_)
            | Frame::Refused(_)
            | Frame::CfgAck { .. }
            | Frame::DscDelta(_)
            | Frame::Answers(_)
            | Frame::Holds(_) => self.close("an unexpected frame".to_owned()),
        }
    }
}
