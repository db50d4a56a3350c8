//! The driver of the reconciler: has it take a step inside the state actor, then carries out what
//! it wants (`actions`).
//!
//! A loop over wake-ups: objects that changed, timers, ended attempts, answers, and leadership.
//! None carries a state; each makes the driver read anew.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use kraken_engine::{
    fleet::{
        Fleet,
        node::reconciler::{Action, OrderUpdate, Reconciler, SWEEP_MS, Situation},
        route::Seen,
    },
    model::{
        attempt::Attempted,
        dsc::Dsc,
        event::summary::StepSummary,
        id::{AttemptId, Name, Revision, Term, Uid},
        object::Object,
        time::Millis,
    },
};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::{
    ANSWERS_MAX, Answers, ReconcilerHandle, ReconcilerOptions,
    actions::Decided,
    governing::{committed, members},
    spans::Tracing,
};
use crate::{
    clock::Clock,
    dirty::Dirty,
    host::{AttemptEnded, HostHandle},
    module::{Looker, attempt::Fault},
    orders::Orders,
    quorum::{Consistency, Leadership, Member, Quorum, read},
    state::{StateHandle, Stopped},
    subject::{Snapshot, looks_as_parent},
    task,
};

/// Most objects that are looked at, and attempts that are taken note of, at one time: a bound on
/// how long the node's other actors wait meanwhile.
const LOOK_OBJECTS_MAX: usize = 256;
/// Longest sleep between timers; a bound on what a missed wake-up could cost, and on how late it is
/// noticed that the machine was suspended, while the timers stood still and leases did not.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// The same for an agent that has no timer, and so no lease.
const IDLE_SLEEP_MAX: Duration = Duration::from_secs(10);

/// Starts the driver on the present arbiter, once it is sure to miss no change.
pub(super) async fn spawn(own: ReconcilerHandle, options: ReconcilerOptions) {
    let dirty = options.state.watch_for_deciders().await;
    let all = options.state.read(|fleet| fleet.objects().map(|o| o.uid).collect::<Vec<_>>()).await;
    dirty.mark(all.unwrap_or_default());
    let (answers, answered) = mpsc::channel(ANSWERS_MAX);
    let (node, quorum, clock) = (options.node, options.quorum, options.clock);
    let driver = Driver {
        own,
        tracing: Tracing::new(options.spans, node.clone(), quorum.clone(), clock),
        node,
        state: options.state,
        host: options.host,
        orders: options.orders,
        quorum,
        clock,
        dirty,
        pending: BTreeSet::new(),
        answers,
        wake_at: Millis::NEVER,
        term: None,
        shown: BTreeMap::new(),
        has_led: false,
        members: Vec::new(),
        settled: None,
        summary: StepSummary::default(),
    };
    let heard = Heard { ends: options.ends, answered, updates: options.updates };
    task::spawn_local(driver.run(heard, options.stop));
}

pub(super) struct Driver {
    pub(super) own: ReconcilerHandle,
    pub(super) node: Name,
    pub(super) state: StateHandle,
    pub(super) host: HostHandle,
    pub(super) orders: Orders,
    pub(super) quorum: Option<Arc<dyn Quorum>>,
    pub(super) clock: Clock,
    pub(super) tracing: Tracing,
    pub(super) dirty: Dirty<Uid>,
    /// Taken from the dirty ones, or due, and not looked at yet.
    pending: BTreeSet<Uid>,
    pub(super) answers: mpsc::Sender<Answers>,
    wake_at: Millis,
    pub(super) term: Option<Term>,
    /// The objects that were shown to the modules and are not hosted here: as of which revision,
    /// for whom, and with which [`fingerprint`].
    shown: BTreeMap<Uid, (Revision, &'static [Looker], u64)>,
    /// Whether this member leads, or has led.
    has_led: bool,
    /// The members as of the last sweep.
    pub(super) members: Vec<Member>,
    /// The hosted object whose status was published last, if it has no step of its own left.
    pub(super) settled: Option<Uid>,
    pub(super) summary: StepSummary,
}

/// What the driver hears of attempts.
struct Heard {
    ends: mpsc::Receiver<AttemptEnded>,
    answered: mpsc::Receiver<Answers>,
    updates: mpsc::Receiver<OrderUpdate>,
}

/// What a step of a real node goes by.
pub(super) type At<'a> = Situation<'a, Seen<'a>>;

impl Driver {
    async fn run(mut self, mut heard: Heard, stop: CancellationToken) {
        let mut leadership = self.quorum.as_ref().map(|quorum| quorum.leadership());
        leadership.iter_mut().for_each(watch::Receiver::mark_changed);
        let mut commits = None;
        let mut sweep = tokio::time::interval(Duration::from_millis(SWEEP_MS));
        let (mut ended, mut updates) = (Vec::new(), Vec::new());
        loop {
            self.subscribe(&mut commits);
            let timer = tokio::time::sleep_until(self.next_timer());
            let done = tokio::select! {
                () = stop.cancelled() => return,
                () = self.marked() => self.look().await,
                () = timer => self.due().await,
                _ = heard.ends.recv_many(&mut ended, LOOK_OBJECTS_MAX) => {
                    let answers = ended.drain(..).map(answer_of).collect();
                    self.attempted(answers).await
                }
                Some(answers) = heard.answered.recv() => self.attempted(answers).await,
                _ = heard.updates.recv_many(&mut updates, LOOK_OBJECTS_MAX) => {
                    let updates = std::mem::take(&mut updates);
                    self.step(|core, at| core.update(updates, at)).await
                }
                led = changed(&mut leadership) => self.lead(led).await,
                () = committed(&mut commits) => self.govern().await,
                _ = sweep.tick(), if self.term.is_some() => self.sweep().await,
            };
            if done.is_err() {
                return;
            }
        }
    }

    fn next_timer(&self) -> Instant {
        let is_idle = self.quorum.is_none() && self.wake_at == Millis::NEVER;
        let most = if is_idle { IDLE_SLEEP_MAX } else { SLEEP_MAX };
        Instant::now() + self.wake_at.since(self.clock.steady()).min(most)
    }

    /// Waits until there is something to look at.
    async fn marked(&self) {
        if self.pending.is_empty() {
            self.dirty.marked().await;
        }
    }

    /// Has a step taken, and carries out what follows.
    pub(super) async fn step(
        &mut self,
        step: impl FnOnce(&mut Reconciler, &At<'_>) -> Vec<Action> + Send + 'static,
    ) -> Result<(), Stopped> {
        let ((), decided) = self.decide(|core, at| ((), step(core, at))).await?;
        self.carry_out(decided).await;
        Ok(())
    }

    /// Has a step taken that finds out something besides.
    async fn decide<R: Send + 'static>(
        &mut self,
        step: impl FnOnce(&mut Reconciler, &At<'_>) -> (R, Vec<Action>) + Send + 'static,
    ) -> Result<(R, Decided), Stopped> {
        let (own, clock, stamps) = (self.own.clone(), self.clock, self.state.stamps().clone());
        let (members, is_member) = (self.orders.connections().members(), self.quorum.is_some());
        let decide = move |fleet: &Fleet| {
            let (standing, hybrid_ms) = (Seen::new(fleet, &members), stamps.reading().get());
            let at = Situation { fleet, standing, now: clock.moment(), hybrid_ms };
            let mut core = own.core();
            let (found, actions) = step(&mut core, &at);
            let (term, members) = (core.term(), is_member.then_some(&at.standing));
            (found, Decided::new(actions, fleet, members, term.is_some()), term, core.wake_at())
        };
        let (found, decided);
        (found, decided, self.term, self.wake_at) = self.state.read(decide).await?;
        Ok((found, decided))
    }

    /// Looks at some of what is marked. What is marked meanwhile has its turn after all that was
    /// before it.
    async fn look(&mut self) -> Result<(), Stopped> {
        if self.pending.is_empty() {
            self.pending = self.dirty.take();
        }
        let next = std::iter::from_fn(|| self.pending.pop_first());
        let uids: Vec<Uid> = next.take(LOOK_OBJECTS_MAX).collect();
        self.govern().await?;
        if uids.is_empty() {
            return Ok(());
        }
        let read = self.reader(&uids);
        let (snapshot, decided) = self.decide(|core, at| (read(at), core.look(uids, at))).await?;
        self.show(&snapshot);
        self.tracing.looked(&snapshot, self.term.is_some());
        // What is published next changes in place what nobody else holds.
        drop(snapshot);
        self.carry_out(decided).await;
        Ok(())
    }

    async fn due(&mut self) -> Result<(), Stopped> {
        self.govern().await?;
        let due = |core: &mut Reconciler, at: &At<'_>| core.due(at);
        let (due, decided) = self.decide(due).await?;
        self.pending.extend(due);
        self.carry_out(decided).await;
        self.look().await
    }

    /// What reads objects for the modules. Who never led reads its own, and those at which it looks
    /// as their parent.
    fn reader(&mut self, uids: &[Uid]) -> impl FnOnce(&At<'_>) -> Snapshot + use<> {
        self.has_led |= self.term.is_some();
        let is_member = self.quorum.is_some();
        let was_shown = |uid: &Uid| (*uid, self.has_led || self.shown.contains_key(uid));
        let uids: Vec<(Uid, bool)> = uids.iter().map(was_shown).collect();
        move |at| {
            let (fleet, members) = (at.fleet, is_member.then_some(&at.standing));
            let is_here = |object: &Arc<Object>| {
                object.is_hosted_by(fleet.me()) || looks_as_parent(fleet, object, members)
            };
            let uids = uids.into_iter();
            let uids = uids.filter(|(uid, shown)| *shown || fleet.object(*uid).is_none_or(is_here));
            Snapshot::read(fleet, uids.map(|(uid, _)| uid), members)
        }
    }

    /// Shows objects to the modules, those at which this node looks for somebody. One that it does
    /// not host is shown again only when a desired or observed value has changed: there are
    /// many of those, and most reports only confirm a value.
    fn show(&mut self, snapshot: &Snapshot) {
        let leads = self.term.is_some();
        let mut shown = Vec::new();
        for (uid, known) in &snapshot.objects {
            let known = known.as_ref();
            match (known, known.map(|known| known.lookers(&self.node, leads))) {
                (Some(known), Some(lookers @ [_, ..])) if !lookers.contains(&Looker::Host) => {
                    let mark = (known.object.revision, lookers, fingerprint(&known.dsc));
                    if self.shown.get(uid) != Some(&mark) {
                        self.shown.insert(*uid, mark);
                        shown.push((*uid, Some(known.view(&snapshot.catalog, lookers))));
                    }
                }
                (Some(known), Some(lookers @ [_, ..])) => {
                    self.shown.remove(uid);
                    shown.push((*uid, Some(known.view(&snapshot.catalog, lookers))));
                }
                _ => {
                    self.shown.remove(uid);
                    shown.push((*uid, None));
                }
            }
        }
        self.host.objects_changed(shown);
    }

    async fn attempted(&mut self, answers: Answers) -> Result<(), Stopped> {
        for (attempt, what) in &answers {
            if let Attempted::Handed(to) = what
                && let Some(uid) = self.own.object_of(attempt)
            {
                self.tracing.handed(uid, to);
            }
        }
        self.step(|core, at| core.attempted(answers, at)).await
    }

    async fn lead(&mut self, leadership: Leadership) -> Result<(), Stopped> {
        let term = (leadership.is_me && leadership.is_ready).then_some(leadership.term);
        if term == self.term {
            return Ok(());
        }
        if let Some(term) = term {
            tracing::info!(%term, "became the leader: deciding for all nodes");
        } else {
            tracing::info!("no longer the leader: deciding for this node only");
        }
        self.tracing.led();
        self.step(move |core, at| core.lead(term, at)).await?;
        // A leader must know the members before it decides anything for one of them.
        if term.is_some() { self.sweep().await } else { Ok(()) }
    }

    pub(super) async fn sweep(&mut self) -> Result<(), Stopped> {
        let Some(quorum) = self.quorum.as_deref() else { return Ok(()) };
        let open = read(quorum, Consistency::Stale, |it| it.intents().values().cloned().collect());
        let open = open.await.unwrap_or_default();
        self.members = quorum.status().members;
        let members = members(quorum).await;
        self.step(move |core, at| core.sweep(open, &members, at)).await
    }
}

/// A hash of the observed values of an object, without the engine's own status.
fn fingerprint(dsc: &Dsc) -> u64 {
    let mut hasher = DefaultHasher::new();
    for (path, observed) in dsc.iter().filter(|(path, _)| !path.as_str().starts_with("/engine/")) {
        (path, &observed.value, observed.is_remembered()).hash(&mut hasher);
    }
    hasher.finish()
}

/// What the end of an attempt says about it.
fn answer_of(ended: AttemptEnded) -> (AttemptId, Attempted) {
    let what = match ended.outcome {
        Ok(()) if ended.is_no_op => Attempted::FoundDone,
        Ok(()) => Attempted::Succeeded,
        Err(error) => match error.fault {
            Fault::Cancelled => Attempted::Abandoned,
            Fault::Failed | Fault::Deadline | Fault::ModuleLost => {
                Attempted::Failed { error: error.text, permanent: error.permanent }
            }
        },
    };
    (ended.attempt, what)
}

/// Waits for a change of leadership; for ever where there is no quorum.
async fn changed(leadership: &mut Option<watch::Receiver<Leadership>>) -> Leadership {
    if let Some(receiver) = leadership
        && receiver.changed().await.is_ok()
    {
        return *receiver.borrow_and_update();
    }
    std::future::pending().await
}
