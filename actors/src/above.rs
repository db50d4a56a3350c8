//! The way from the downlink of a relay to its uplink: who wants to attach to the relay is asked
//! about above, and who has left is told there.
//!
//! While the relay is attached to nobody, there is nobody to ask; the downlink then answers by
//! itself what it can.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use kraken_engine::{
    fleet::{
        node::uplink::Standing,
        sync::{
            admission::{Unawaited, unawaited},
            frame::{Admission, Admitted, Below, Left},
        },
    },
    model::id::{Name, SessionEpoch},
};
use tokio::sync::{mpsc, oneshot, watch};

/// Asks that wait for the uplink; at the bound those who ask wait.
pub(crate) const ASKS_MAX: usize = 1_024;

/// What the downlink has to say above.
#[derive(Debug)]
pub(crate) enum Ask {
    /// A node says Hello, or is attached: may it?
    Arrives(Box<Below>, oneshot::Sender<Admission>),
    /// A node is attached no longer.
    Leaves(Left),
}

/// The parent of a relay, as its downlink knows it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Above {
    asks: mpsc::Sender<Ask>,
    standing: watch::Receiver<Standing>,
    is_leaderless: Arc<AtomicBool>,
}

/// The end of that way in the uplink.
#[derive(Debug)]
pub struct AboveEnd {
    pub(crate) asks: mpsc::Receiver<Ask>,
    standing: watch::Sender<Standing>,
    is_leaderless: Arc<AtomicBool>,
    waiting: BTreeMap<(Name, SessionEpoch), oneshot::Sender<Admission>>,
}

/// Both ends.
pub(crate) fn above() -> (Above, AboveEnd) {
    let (asks, asked) = mpsc::channel(ASKS_MAX);
    let (told, standing) = watch::channel(Standing::default());
    let above = Above { asks, standing, is_leaderless: Arc::default() };
    let is_leaderless = above.is_leaderless.clone();
    (above, AboveEnd { asks: asked, standing: told, is_leaderless, waiting: BTreeMap::new() })
}

impl Above {
    /// How the relay stands; changes are seen.
    pub(crate) fn standing(&self) -> watch::Receiver<Standing> {
        self.standing.clone()
    }

    /// Whether the relay is attached to a parent that has a leader.
    pub(crate) fn has_leader(&self) -> bool {
        self.standing.borrow().session.is_some() && !self.is_leaderless.load(Ordering::Relaxed)
    }

    /// Asks about a node; `None` where nobody answers.
    pub(crate) async fn admit(&self, below: Below) -> Option<Admission> {
        let session = self.standing.borrow().session?;
        let (answer, answered) = oneshot::channel();
        self.asks.send(Ask::Arrives(Box::new(below), answer)).await.ok()?;
        // Another session does not know that it was asked.
        let mut standing = self.standing.clone();
        tokio::select! {
            answered = answered => answered.ok(),
            _ = standing.wait_for(|now| now.session != Some(session)) => None,
        }
    }

    /// Tells that a node has left.
    pub(crate) async fn leaves(&self, left: Left) {
        if self.asks.send(Ask::Leaves(left)).await.is_err() {
            tracing::debug!("a node was reported after the relay stopped");
        }
    }
}

impl AboveEnd {
    /// The relay stands so to its parent. Without a session, whoever waits is not answered.
    pub(crate) fn stands(&mut self, standing: Standing) {
        if standing.session.is_none() {
            self.waiting.clear();
            while self.asks.try_recv().is_ok() {}
        }
        self.standing.send_if_modified(|held| std::mem::replace(held, standing) != standing);
    }

    /// Records whether the parent has said that it has no leader.
    pub(crate) fn set_leaderless(&self, is_leaderless: bool) {
        self.is_leaderless.store(is_leaderless, Ordering::Relaxed);
    }

    /// Somebody waits for what becomes of a node.
    pub(crate) fn waits(&mut self, below: &Below, answer: oneshot::Sender<Admission>) {
        let Below { hello, .. } = below;
        self.waiting.insert((hello.node.clone(), hello.epoch), answer);
    }

    /// The answer has come; says what it means where nobody waits for it.
    pub(crate) fn answered(&mut self, admitted: Admitted) -> Option<Unawaited> {
        let Some(waits) = self.waiting.remove(&(admitted.node.clone(), admitted.epoch)) else {
            return unawaited(admitted, false);
        };
        let answer = waits.send(admitted.answer).err()?;
        unawaited(Admitted { answer, ..admitted }, true)
    }
}

/// What is to be said above next; for ever nothing where nothing is below.
pub(crate) async fn next(end: &mut Option<AboveEnd>) -> Option<Ask> {
    match end {
        Some(end) => end.asks.recv().await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use kraken_engine::{
        fleet::sync::{
            PROTOCOL_VERSION,
            frame::{Hello, Refused, RefusedReason, Role, Welcome},
            pace::Pace,
        },
        model::{
            id::{ClusterId, Epoch},
            object::Labels,
        },
    };

    use super::*;

    fn below() -> Below {
        let hello = Hello {
            version: PROTOCOL_VERSION,
            node: Name::new("n1").unwrap(),
            role: Role::Leaf,
            epoch: SessionEpoch::new(5),
            cluster: ClusterId::new(7),
            revision: <_>::default(),
            uid: None,
            labels: Labels::new(),
            cfg_epoch: Epoch::FIRST,
            declared: None,
            pace: Pace::NORMAL,
            installation: None,
            anchors: None,
            first_at: None,
            key: None,
            level: kraken_engine::store::LEVEL,
        };
        Below { hello, hops: 0 }
    }

    fn answer(answer: Admission) -> Admitted {
        Admitted { node: below().hello.node, epoch: below().hello.epoch, answer }
    }

    fn welcome() -> Admission {
        Admission::Welcome(Welcome {
            cluster: ClusterId::new(7),
            uid: None,
            hybrid_ms: 1,
            spoken_ms: 0,
            cfg_epoch: Epoch::FIRST,
            level: kraken_engine::store::LEVEL,
        })
    }

    #[tokio::test]
    async fn who_is_let_in_and_does_not_wait_any_more_has_left() {
        let (_above, mut end) = above();
        for (heard, admission, is_left) in [
            (true, welcome(), false),
            (false, welcome(), true),
            (
                false,
                Admission::Refused(Refused {
                    reason: RefusedReason::NotReady,
                    text: String::new(),
                }),
                false,
            ),
        ] {
            let (tell, told) = oneshot::channel();
            end.waits(&below(), tell);
            let told = heard.then_some(told);
            let left = end.answered(answer(admission));
            assert_eq!(matches!(left, Some(Unawaited::Gone(_))), is_left, "{heard}");
            drop(told);
        }
        assert_eq!(end.answered(answer(welcome())), None, "of another session");
    }

    #[tokio::test]
    async fn who_is_refused_without_having_asked_has_a_newer_session_elsewhere() {
        let (_above, mut end) = above();
        let refused = |reason| Admission::Refused(Refused { reason, text: String::new() });
        let newest = SessionEpoch::new(9);
        let left = Left { node: below().hello.node, epoch: below().hello.epoch };
        let outdated = end.answered(answer(refused(RefusedReason::Epoch(newest))));
        assert_eq!(outdated, Some(Unawaited::Outdated(left, newest)));
        assert_eq!(end.answered(answer(refused(RefusedReason::NotReady))), None, "too late");
    }
}
