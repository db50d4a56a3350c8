//! What a node does with its line: tells its parent what is seen and what happens here, and tells
//! the node what came.

use std::{collections::BTreeMap, rc::Rc, sync::Arc, time::Duration};

use kraken_engine::{
    fleet::{
        node::{
            downlink::Down,
            uplink::{Action, Uplink},
        },
        sync::{
            ANSWERS_FRAME_MAX, BATCH_MS, EVENTS_FRAME_MAX, admission::Unawaited, cached::CachedCfg,
            child::Effect, frame::Left, parents::Parent,
        },
    },
    model::{
        id::{SessionEpoch, Uid},
        path::Path,
    },
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};

use super::{
    UplinkHandle, UplinkOptions,
    confirmer::Confirmer,
    input::Input,
    line::{Destination, Line, Owner, Traffic},
};
use crate::{
    above::{self, Ask},
    dirty::Dirty,
    orders::Up,
    state::Stopped,
    task,
};

/// How often the log repeats why a parent does not take the node.
const LOG_FAILURE_EVERY: Duration = Duration::from_mins(1);

/// Starts the driver on the present arbiter, once it is sure to miss no change.
pub(super) async fn spawn(
    own: UplinkHandle,
    options: UplinkOptions,
    kept: Option<CachedCfg>,
    traffic: Arc<Traffic>,
) {
    let dirty = options.state.watch_paths().await;
    let arrivals = options.state.arrivals();
    let up = options.orders.connections().parent(options.toward.clone());
    let (node, parents) = (options.identity.node.clone(), options.parents.clone());
    let stop = options.stop.clone();
    let flush_at = Instant::now();
    let mut driver = Driver {
        confirmer: Confirmer::start(&own, &options, kept.as_ref()),
        own,
        dirty,
        arrivals,
        up,
        taken: 0,
        flush_at,
        kept,
        tried: 0,
        logged: BTreeMap::new(),
        options,
    };
    let (tls, calls) = (driver.options.tls.clone(), driver.options.calls.take());
    let shell = driver.options.shell.clone();
    let known = driver.options.keep.is_some().then(|| driver.own.uplink().learned.clone());
    let way = Destination { node, parents: parents.clone(), from: None };
    let line = Line::new(driver, way, traffic).with_tls(tls).with_calls(calls).with_shell(shell);
    let line = match known {
        Some(known) => line.learning(parents, known),
        None => line,
    };
    task::spawn_local(async move {
        tokio::select! {
            () = stop.cancelled() => {}
            () = line.keep_attached() => {}
        }
    });
}

struct Driver {
    own: UplinkHandle,
    confirmer: Option<Rc<Confirmer>>,
    dirty: Dirty<(Uid, Path)>,
    arrivals: watch::Receiver<u64>,
    up: mpsc::Receiver<Up>,
    /// The number of the last event taken.
    taken: u64,
    /// When what is seen is gathered again.
    flush_at: Instant,
    /// What was kept of an earlier life, as long as no parent has told anything.
    kept: Option<CachedCfg>,
    /// How often it was in vain to look for a parent.
    tried: usize,
    /// When a failure of each parent was last logged, since the last session.
    logged: BTreeMap<String, Instant>,
    options: UplinkOptions,
}

/// What a node has to say.
enum Outgoing {
    /// What was seen.
    Seen,
    /// What happened.
    Happened,
    /// What became of orders.
    Up(Up),
    /// Who comes and goes below this relay.
    Below(Ask),
}

impl Owner for Driver {
    type Outgoing = Outgoing;

    async fn input(&mut self, input: Input) -> Result<Vec<Effect>, Stopped> {
        Ok(self.hand(input))
    }

    async fn outgoing(&mut self) -> Result<Outgoing, Stopped> {
        tokio::select! {
            () = gather(&self.dirty, self.flush_at) => Ok(Outgoing::Seen),
            changed = self.arrivals.changed() => {
                changed.map(|()| Outgoing::Happened).map_err(|_| Stopped)
            }
            Some(up) = self.up.recv() => Ok(Outgoing::Up(up)),
            Some(ask) = above::next(&mut self.options.above) => Ok(Outgoing::Below(ask)),
        }
    }

    async fn say(&mut self, word: Outgoing) -> Result<Vec<Effect>, Stopped> {
        match word {
            Outgoing::Seen => self.seen().await,
            Outgoing::Happened => self.happened().await,
            Outgoing::Up(up) => Ok(self.hand_up(up)),
            Outgoing::Below(ask) => self.ask_above(ask).await,
        }
    }

    async fn take(&mut self, effects: Vec<Effect>) -> Result<Vec<Effect>, Stopped> {
        self.note(&effects).await;
        self.keep(&effects).await?;
        let mut more = Vec::new();
        for action in self.hear(effects).await? {
            more.extend(self.carry_out(action).await);
        }
        Ok(more)
    }

    fn ticks_every_ms(&self) -> u64 {
        self.own.uplink().ticks_every_ms()
    }

    fn failed(&mut self, parent: &str, why: &str) {
        // The links between members have their own reports.
        if self.options.toward.is_some() {
            return;
        }
        self.own.uplink().failures.insert(parent.to_owned(), why.to_owned());
        if self.logged.get(parent).is_none_or(|last| last.elapsed() >= LOG_FAILURE_EVERY) {
            self.logged.insert(parent.to_owned(), Instant::now());
            tracing::warn!(%parent, "no connection to the parent: {why}");
        }
    }

    fn set_leaderless(&mut self, is_leaderless: bool) {
        self.own.uplink().is_leaderless = is_leaderless;
        self.options.above.as_ref().inspect(|above| above.set_leaderless(is_leaderless));
        if is_leaderless {
            tracing::warn!("the parent has no quorum, so no changes arrive; looking for another");
        }
    }

    async fn learned(&mut self, learned: Vec<Parent>) {
        let before = std::mem::replace(&mut self.own.uplink().learned, learned.clone());
        if let Some(keep) = self.options.keep.clone().filter(|_| before != learned) {
            let configured = self.options.parents.clone();
            drop(task::spawn_blocking(move || keep.keep_members(configured, learned)).await);
        }
    }

    async fn cut_off(&mut self, is_awaited: bool) {
        let by = self.uplink();
        let cut = self.options.state.change(move |node, clock| {
            node.cut_off(&by, clock.now());
            node.standing()
        });
        if let (Ok(Some(standing)), Some(above)) = (cut.await, &mut self.options.above) {
            above.stands(standing);
        }
        // A parent that is busy is there, and has newer Cfg.
        self.tried += usize::from(!is_awaited);
        let parents = self.options.parents.len() + self.own.uplink().learned.len();
        if self.tried >= parents
            && let Some(kept) = self.kept.take()
        {
            self.resume(kept).await;
        }
    }
}

impl Driver {
    fn hand(&self, input: Input) -> Vec<Effect> {
        let (mut uplink, options) = (self.own.uplink(), &self.options);
        let is_due = matches!(input, Input::Tick) && options.toward.is_none();
        if is_due && uplink.child.is_attached() && options.state.stamps().went_back() {
            return uplink.child.clock_went_back();
        }
        uplink.take(input)
    }

    /// Asks the parent about a node below, or tells that it has left.
    async fn ask_above(&mut self, ask: Ask) -> Result<Vec<Effect>, Stopped> {
        match ask {
            Ask::Arrives(below, answer) => {
                let asks = self.hand(Input::Arrives(below.clone()));
                // Where there is nobody to ask, whoever waits sees that nobody will answer.
                if let Some(above) = self.options.above.as_mut().filter(|_| !asks.is_empty()) {
                    above.waits(&below, answer);
                }
                Ok(asks)
            }
            Ask::Leaves(left) => {
                // What was seen of it last goes first: it may not be said later.
                let mut effects = self.seen().await?;
                effects.extend(self.hand(Input::Leaves(left)));
                Ok(effects)
            }
        }
    }

    /// A node below has a newer session elsewhere: the one here ends.
    fn expel(&self, left: Left, newest: SessionEpoch) {
        let node = left.node.clone();
        let told = self.options.orders.connections().down(&node, Down::Expel(left, newest));
        // Otherwise it has gone, or so much waits for it that its session ends by that.
        if let Err(why) = told {
            tracing::debug!(%node, ?why, "cannot close an outdated session");
        }
    }

    async fn note(&self, effects: &[Effect]) {
        if let Some(confirmer) = &self.confirmer {
            confirmer.receive(effects).await;
        }
    }

    /// Keeps what the child holds now, before it is taken and acknowledged.
    async fn keep(&mut self, effects: &[Effect]) -> Result<(), Stopped> {
        let Some(keep) = self.options.keep.clone() else { return Ok(()) };
        let is_gone = effects.iter().any(|effect| matches!(effect, Effect::Gone));
        let changes = effects.iter().any(|effect| match effect {
            // What is below a relay is kept there.
            Effect::SetCfg(objects) => {
                objects.iter().any(|object| object.is_in_charge_of(&self.options.identity.node))
            }
            Effect::DropCfg(_) | Effect::Declare(_) => true,
            _ => false,
        });
        if !changes && !is_gone {
            return Ok(());
        }
        // What a parent has told takes the place of what was kept.
        self.kept = None;
        let kept = self.own.uplink().to_keep();
        let write = move || match kept.filter(|_| !is_gone) {
            Some(kept) => keep.keep(&kept),
            None => keep.remove(),
        };
        // It fails only where it panicked; what is on the disk is as it was or gone then.
        drop(task::spawn_blocking(write).await);
        Ok(())
    }

    /// Goes on with what was kept: no parent answers.
    async fn resume(&mut self, kept: CachedCfg) {
        let CachedCfg { cluster, revision, objects, .. } = kept;
        tracing::info!(%revision, "no parent answers: continuing with the cached Cfg");
        self.options.spans.belongs_to(cluster);
        let effects = vec![Effect::SetCfg(objects)];
        self.note(&effects).await;
        // Fails only when the node stops.
        self.hear(effects).await.ok();
    }

    /// Takes what goes up, answers as many at once as wait.
    fn hand_up(&mut self, up: Up) -> Vec<Effect> {
        let mut answers = match up {
            Up::Holds(holds) => return self.hand(Input::Holds(holds)),
            Up::Answers(answers) => answers,
        };
        while answers.len() < ANSWERS_FRAME_MAX {
            match self.up.try_recv() {
                Ok(Up::Answers(more)) => answers.extend(more),
                Ok(Up::Holds(holds)) => {
                    let mut effects = self.hand(Input::Answers(answers));
                    effects.extend(self.hand(Input::Holds(holds)));
                    return effects;
                }
                Err(_) => break,
            }
        }
        self.hand(Input::Answers(answers))
    }

    async fn seen(&mut self) -> Result<Vec<Effect>, Stopped> {
        self.flush_at = Instant::now() + Duration::from_millis(BATCH_MS);
        let paths = self.dirty.take();
        let toward = self.options.toward.clone();
        let spoken = self.options.state.read(move |f| f.outgoing_at(&paths, toward.as_ref()));
        let changes = spoken.await?;
        let mut effects = self.hand(Input::Seen(changes));
        effects.extend(self.hand(Input::Tick));
        Ok(effects)
    }

    /// Sends on the events that were written here. What came from others is theirs to tell.
    async fn happened(&mut self) -> Result<Vec<Effect>, Stopped> {
        let spoken = self.options.state.outgoing_since(self.taken, EVENTS_FRAME_MAX).await?;
        let Some((last, events)) = spoken else { return Ok(Vec::new()) };
        self.taken = last;
        self.arrivals.mark_changed();
        Ok(self.hand(Input::Happened(events)))
    }

    /// Has the node take what came.
    async fn hear(&mut self, effects: Vec<Effect>) -> Result<Vec<Action>, Stopped> {
        let (by, is_cfg) =
            (self.uplink(), effects.iter().any(|it| matches!(it, Effect::SetCfg(_))));
        let (actions, standing) =
            if let Some(confirmer) = self.confirmer.as_ref().filter(|_| is_cfg) {
                confirmer.hear(effects).await?
            } else {
                let hear = self
                    .options
                    .state
                    .change(move |node, clock| (node.hear(&by, effects, clock), node.standing()));
                hear.await?
            };
        if let Some((above, standing)) = self.options.above.as_mut().zip(standing) {
            above.stands(standing);
        }
        Ok(actions)
    }

    /// Carries out an action; says what the child wants after it.
    async fn carry_out(&mut self, action: Action) -> Vec<Effect> {
        let reconciler = self.options.reconciler.as_ref();
        match action {
            Action::Offer(spoken) => return self.hand(Input::Seen(spoken)),
            Action::Admitted(admitted) => {
                match self.options.above.as_mut().and_then(|above| above.answered(*admitted)) {
                    Some(Unawaited::Gone(left)) => return self.hand(Input::Leaves(left)),
                    Some(Unawaited::Outdated(left, newest)) => self.expel(left, newest),
                    None => {}
                }
            }
            Action::Attached(cluster) => {
                tracing::info!(%cluster, "attached");
                self.logged.clear();
                self.own.uplink().failures.clear();
                self.options.spans.belongs_to(cluster);
                reconciler.inspect(|reconciler| reconciler.resume());
            }
            Action::Order(input) => self.options.orders.tell(input).await,
            Action::Declared(digest) => tracing::info!(%digest, "applying new declarations"),
            Action::Undeclared(why) => {
                tracing::warn!(%why, "keeping the current declarations");
            }
            Action::Taken(_) => {
                self.kept = None;
            }
            Action::Gone => {
                tracing::warn!("this node's object was removed: it no longer makes changes");
                reconciler.inspect(|reconciler| reconciler.release());
            }
        }
        Vec::new()
    }

    fn uplink(&self) -> Uplink {
        let UplinkOptions { toward, installation, .. } = &self.options;
        toward.clone().map_or(Uplink::Parent(*installation), Uplink::Member)
    }
}

/// Waits until something is marked, and until the last batch is long enough ago.
async fn gather<K: Ord>(dirty: &Dirty<K>, at: Instant) {
    dirty.marked().await;
    sleep_until(at).await;
}
