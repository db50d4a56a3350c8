//! What a session does for nodes that are attached below its child, a relay; and, where this node
//! is a relay itself, what it tells above of its child.

use std::{sync::Arc, time::Duration};

use kraken_engine::{
    fleet::{
        node::{
            downlink::{Action, Readmitted},
            uplink::Standing,
        },
        sync::{
            admission::{Decided, not_ready},
            frame::{Below, Left},
        },
    },
    model::mutex::lock,
};
use tokio::{
    sync::{Semaphore, mpsc, watch},
    time::{sleep, timeout},
};

use super::{Driver, admission};
use crate::{
    above::Above,
    downlink::{AdmissionPolicy, DownlinkOptions},
    task,
};

/// Nodes below one child about which it is decided at a time; others wait their turn.
const ARRIVALS_MAX: usize = 256;
/// How long a node may wait for its turn.
const TURN_MAX: Duration = Duration::from_secs(5);
/// How long an answer from above is waited for before it is asked again: it comes, or the session
/// there ends, but a parent that has thousands to answer may take long.
const ANSWER_MAX: Duration = Duration::from_mins(1);

/// What was decided about a node below.
type Arrival = (Box<Below>, Decided);

/// Nodes below about which it is being decided, many at a time.
pub(super) struct Arrivals {
    turns: Arc<Semaphore>,
    tell: mpsc::Sender<Arrival>,
    decided: mpsc::Receiver<Arrival>,
}

impl Arrivals {
    fn new() -> Self {
        let (tell, decided) = mpsc::channel(ARRIVALS_MAX);
        Self { turns: Arc::new(Semaphore::new(ARRIVALS_MAX)), tell, decided }
    }

    /// Has it decided about a node.
    fn ask(&self, below: Box<Below>, from: String, options: DownlinkOptions) {
        let (turns, tell) = (self.turns.clone(), self.tell.clone());
        task::spawn_local(async move {
            let turn = timeout(TURN_MAX, turns.acquire_owned()).await;
            let decided = match turn {
                Ok(Ok(_)) => {
                    // One relay further than whoever sent this.
                    let further = Below { hops: below.hops + 1, ..(*below).clone() };
                    admission::admit(&further, &from, &options).await
                }
                _ => Err(not_ready("too many attach at the same time")),
            };
            // Who is not there any more has nobody to tell it to.
            drop(tell.send((below, decided)).await);
        });
    }
}

/// What was decided next; for ever nothing of a child that is no relay.
pub(super) async fn next(arrivals: &mut Option<Arrivals>) -> Option<Arrival> {
    match arrivals {
        Some(arrivals) => arrivals.decided.recv().await,
        None => std::future::pending().await,
    }
}

impl Driver {
    /// A node wants to attach below the child.
    pub(super) fn arrives(&mut self, below: Box<Below>) {
        let relay = self.downlink().attached().map_or_default(|it| it.node.to_string());
        let (from, options) = (format!("{relay} or behind it"), self.options.clone());
        self.arrivals.get_or_insert_with(Arrivals::new).ask(below, from, options);
    }

    /// It was decided about a node below.
    pub(super) async fn decided(&self, (below, decided): Arrival) -> Vec<Action> {
        // Its key may have ended while it waited.
        let key = admission::check_key(&below.hello, &self.options);
        let decided = decided.and_then(|admitted| key.map(|()| admitted));
        self.step(|downlink, parent| downlink.admitted_below(*below, decided, parent)).await
    }

    /// The parent of this relay; `None` on a member.
    fn above(&self) -> Option<&Above> {
        match &self.options.admission {
            AdmissionPolicy::Above(above) => Some(above),
            AdmissionPolicy::Quorum(_) => None,
        }
    }

    pub(super) fn standing(&self) -> Option<watch::Receiver<Standing>> {
        self.above().map(Above::standing)
    }

    /// Asks above about the child, beside its session, until that is answered for good.
    pub(super) fn readmit(&self, below: Below, session: u64) {
        let Some(above) = self.above().cloned() else { return };
        let (state, downlink, close) =
            (self.options.state.clone(), self.downlink.clone(), self.close.clone());
        task::spawn_local(async move {
            loop {
                let asker = downlink.clone();
                let awaits =
                    state.change(move |node, _| lock(&asker).awaits_readmission(session, node));
                if awaits.await != Ok(true) {
                    return;
                }
                let answer = timeout(ANSWER_MAX, above.admit(below.clone())).await.ok().flatten();
                let downlink = downlink.clone();
                let taken =
                    state.change(move |node, _| lock(&downlink).readmitted(session, answer, node));
                match taken.await {
                    Ok(Readmitted::Again(ms)) => sleep(Duration::from_millis(ms)).await,
                    Ok(Readmitted::Refused(why)) => {
                        tracing::info!("{}: {why}", below.hello.node);
                        return close.cancel();
                    }
                    Ok(Readmitted::Done) | Err(_) => return,
                }
            }
        });
    }

    pub(super) async fn tell_above(&self, left: Left) {
        if let Some(above) = self.above() {
            above.leaves(left).await;
        }
    }
}

/// Waits until this relay stands otherwise to its parent; for ever on a member.
pub(super) async fn moved(standing: &mut Option<watch::Receiver<Standing>>) {
    if let Some(standing) = standing
        && standing.changed().await.is_ok()
    {
        return;
    }
    std::future::pending::<()>().await;
}
