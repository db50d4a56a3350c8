//! What leader and leaves have in common: a fleet, a decider, modules, and a clock that may be
//! wrong.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::host::Host;
use kraken_engine::{
    fleet::{
        journal::Remembered,
        node::{
            Changes, Clock, Node,
            reconciler::{Reconciler, concerns_quorum},
        },
        update::CfgUpdate,
    },
    model::{
        dsc::{Dsc, HybridClock, Stamp},
        event::Event,
        id::{Name, Term, Uid},
        mutation::Lane,
        object::Object,
        path::Path,
        time::Millis,
        value::Value,
    },
    plan::{
        catalog::Catalog,
        singleton::Lease,
        view::{Presumed, View},
    },
};

/// One node, while it lives.
pub(super) struct Site {
    pub(super) name: Name,
    pub(super) lane: Lane,
    pub(super) is_up: bool,
    /// Counts its lives; what was meant for an earlier one is not heard.
    pub(super) life: u64,
    /// Until then it sleeps: what comes waits, and nothing that is due happens.
    pub(super) paused_until: u64,
    clock_error: ClockError,
    pub(super) node: Node,
    pub(super) reconciler: Reconciler,
    clock: HybridClock,
    pub(super) host: Host,
    /// Objects to be looked at.
    pub(super) dirty: BTreeSet<Uid>,
    /// What has changed and was not offered yet, by the link of the child.
    pub(super) watchers: BTreeMap<u64, BTreeSet<Uid>>,
    /// Observations to be told.
    pub(super) untold: BTreeSet<(Uid, Path)>,
    /// Events of nodes below, to be passed on.
    pub(super) events: Vec<Event>,
    /// What it has written down of what it knew, where it is a member.
    journal: Remembered,
}

/// By how much a clock is wrong.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ClockError {
    /// At the start of its life, in milliseconds.
    pub(super) skew_ms: i64,
    /// When its life began.
    pub(super) born: u64,
    /// By how many millionths it runs fast.
    pub(super) fast_ppm: i64,
}

/// The clocks of a node at one moment.
struct Clocks<'a> {
    wall: Millis,
    hybrid: &'a mut HybridClock,
}

impl Clock for Clocks<'_> {
    fn now(&self) -> Millis {
        self.wall
    }

    fn latest(&self) -> Millis {
        self.wall
    }

    fn stamp(&mut self) -> Stamp {
        self.hybrid.stamp(self.wall)
    }

    fn advance_to(&mut self, ms: u64) {
        self.hybrid.advance_to(ms);
    }

    fn hybrid_ms(&self) -> u64 {
        self.hybrid.reading()
    }
}

impl Site {
    /// A node that is born now.
    pub(super) fn new(name: Name, lane: Lane, catalog: Arc<Catalog>) -> Self {
        Self {
            node: Node::new(name.clone(), catalog),
            reconciler: Reconciler::new(name.clone(), Millis::ZERO),
            clock: HybridClock::new(name.clone()),
            name,
            lane,
            is_up: false,
            life: 0,
            paused_until: 0,
            clock_error: ClockError::default(),
            host: Host::default(),
            dirty: BTreeSet::new(),
            watchers: BTreeMap::new(),
            untold: BTreeSet::new(),
            events: Vec::new(),
            journal: Remembered::new(),
        }
    }

    /// It starts again and knows nothing but what it remembers.
    pub(super) fn start(&mut self, now: u64, clock_error: ClockError, catalog: Arc<Catalog>) {
        self.clock_error = clock_error;
        self.is_up = true;
        self.paused_until = 0;
        let wall = self.wall(now);
        self.node = Node::new(self.name.clone(), catalog);
        self.reconciler = Reconciler::new(self.name.clone(), wall);
        self.clock = HybridClock::new(self.name.clone());
        let remembered = self.journal.clone();
        // Its Cfg, and so its objects, come later.
        self.change(now, |node, clock| node.recall(remembered, clock));
        self.host = Host::default();
        self.dirty.clear();
        self.watchers.clear();
        self.untold.clear();
        self.events.clear();
    }

    /// The term in which it believes to lead.
    pub(super) fn term(&self) -> Option<Term> {
        self.reconciler.term().filter(|_| self.is_up)
    }

    /// It writes down what it knows.
    pub(super) fn journalize(&mut self) {
        let all = self.node.fleet.remembered();
        let of = |dsc: &Dsc| dsc.iter().map(|(path, seen)| (path.clone(), seen.clone())).collect();
        self.journal = all.map(|(uid, dsc)| (uid, of(dsc))).collect();
    }

    /// What its clock shows.
    pub(super) fn wall(&self, now: u64) -> Millis {
        let ClockError { skew_ms, born, fast_ppm } = self.clock_error;
        let lived = i64::try_from(now.saturating_sub(born)).unwrap_or(i64::MAX);
        let gained = lived.saturating_mul(fast_ppm) / 1_000_000;
        Millis::new(now.saturating_add_signed(skew_ms.saturating_add(gained)))
    }

    pub(super) fn put_forward(&mut self, ms: u64) {
        self.clock_error.skew_ms = self.clock_error.skew_ms.saturating_add_unsigned(ms);
    }

    /// The stamp of a look that begins now.
    pub(super) fn stamp(&mut self, now: u64) -> Stamp {
        let wall = self.wall(now);
        self.clock.stamp(wall)
    }

    pub(super) fn hybrid_ms(&self) -> u64 {
        self.clock.reading()
    }

    /// Has the node take a step, and notes what that has changed.
    pub(super) fn change<R>(
        &mut self,
        now: u64,
        step: impl FnOnce(&mut Node, &mut dyn Clock) -> R,
    ) -> R {
        let mut clock = Clocks { wall: self.wall(now), hybrid: &mut self.clock };
        let answer = step(&mut self.node, &mut clock);
        let Changes { outgoing, objects, published, events, .. } = self.node.changes();
        for marked in self.watchers.values_mut() {
            marked.extend(objects.iter().chain(&published));
        }
        self.dirty.extend(objects);
        self.untold.extend(outgoing);
        self.events.extend(events);
        answer
    }

    /// Takes what came of Cfg.
    pub(super) fn update(&mut self, update: CfgUpdate, now: u64) {
        self.change(now, |node, clock| node.update(update, clock));
    }

    pub(super) fn see(
        &mut self,
        uid: Uid,
        stamp: &Stamp,
        values: Vec<(Path, Option<Value>)>,
        now: u64,
    ) {
        self.change(now, |node, clock| node.observe(uid, stamp, values, clock.now()));
    }

    /// Its decider says something of an object.
    pub(super) fn say(&mut self, uid: Uid, values: Vec<(Path, Option<Value>)>, now: u64) {
        self.change(now, |node, clock| node.publish(uid, &clock.stamp(), values, clock.now()));
    }

    /// Whether it has an object and may go on with it, as far as it knows.
    pub(super) fn has(&self, uid: Uid, now: u64) -> bool {
        let fleet = &self.node.fleet;
        self.is_up
            && fleet.object(uid).is_some_and(|object| {
                let is_over = fleet.lease_of(object, self.wall(now)) == Lease::Over;
                object.is_hosted_by(&self.name) && !object.is_leaving() && !is_over
            })
    }

    pub(super) fn presumed(&self, uid: Uid) -> Presumed {
        let decider = self.reconciler.deciders().find(|decider| decider.lane() == self.lane);
        decider.and_then(|decider| decider.presumed(uid)).cloned().unwrap_or_default()
    }

    /// Shows an object as this node sees it, with everything laid over it.
    pub(super) fn viewed<R>(
        &self,
        uid: Uid,
        now: u64,
        show: impl FnOnce(&Object, &View<'_>) -> R,
    ) -> Option<R> {
        let (fleet, presumed) = (&self.node.fleet, self.presumed(uid));
        let object = fleet.object(uid)?;
        self.reconciler.with_subject((self.lane, object), (fleet, self.wall(now)), |subject| {
            View::new(subject, &presumed).map(|view| show(object, &view))
        })
    }

    /// Whether its modules look at an object.
    pub(super) fn looks_at(&self, object: &Object) -> bool {
        object.is_hosted_by(&self.name)
            || self.term().is_some() && concerns_quorum(&self.node.fleet, object)
    }
}
