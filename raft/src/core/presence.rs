//! Keeps the others informed of where this member is, and finds out why it has no leader.
//!
//! | this member | it sends its addresses to |
//! |---|---|
//! | has a leader, and the membership has them | nobody |
//! | has a leader, and the membership has others | the leader |
//! | has no leader | every address at which it has known a member; they pass them on |
//!
//! A member that gets a new address checks it, and uses it at once.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::join_all;
use kraken_engine::model::{mutex::lock, quorum::Exclusion};
use kraken_tls::is_own_key_revoked;
use openraft::{RaftMetrics, ServerState};
use tokio::time::{Instant, sleep};

use super::{Core, Node, lead::was_removed};
use crate::{
    codec::decode,
    transport::{Hello, LinkError, Reply, Request, encoded, stranger},
    types::{Peer, Types},
};

/// The pause between two rounds.
const PAUSE: Duration = Duration::from_millis(500);
/// Time for another member to answer, which may have to try two addresses first.
const ANSWER_MAX: Duration = Duration::from_secs(4);
/// After a longer silence of its leader, a member asks the others.
const SILENT_MAX: Duration = Duration::from_secs(1);

impl Core {
    pub(super) async fn tend_presence(self: &Arc<Self>, node: &Node) {
        let (mut previous, mut logged) = (None, None);
        loop {
            let metrics = node.metrics();
            let (recorded, is_led) =
                (metrics.membership_config.get_node(&node.member), node.is_led(&metrics));
            let found = if is_led && recorded == Some(&self.peer) || !self.is_member() {
                None
            } else if is_led {
                let asked = self.ask_leader(self.description(node), Instant::now() + ANSWER_MAX);
                let reply = asked.await.ok().filter(|it| matches!(it, Reply::Refused(_)));
                reply.and_then(|it| exclusion_by(it, node.member))
            } else {
                let found = self.ask_all(node, &metrics).await;
                found.or_else(|| recorded.is_none().then_some(Exclusion::Removed))
            };
            // A leader needs a moment to reach a member that has just started.
            let is_sure = found != Some(Exclusion::Unreached) || found == previous;
            previous.clone_from(&found);
            let found = found.filter(|_| is_sure);
            if let Some(it) = found.as_ref().filter(|_| found != logged) {
                tracing::warn!("{}; {}", it.cause(&self.peer.name), it.remedy());
                logged.clone_from(&found);
            }
            *lock(&self.exclusion) = found;
            sleep(PAUSE).await;
        }
    }

    /// Why this member has no leader, if other members have said so.
    pub(crate) fn exclusion(&self) -> Option<Exclusion> {
        let (found, node) = (lock(&self.exclusion).clone()?, self.node()?);
        (!node.is_led(&node.metrics())).then_some(found)
    }

    fn description(&self, node: &Node) -> Request {
        Request::Describe { member: node.member, peer: self.peer.clone() }
    }

    async fn ask_all(&self, node: &Node, metrics: &RaftMetrics<Types>) -> Option<Exclusion> {
        let others = metrics.membership_config.nodes().filter(|(id, _)| **id != node.member);
        let recorded = others.map(|(id, peer)| node.links.moves.resolve(*id, &peer.address));
        let mut addresses: BTreeSet<String> = recorded.collect();
        addresses.extend(self.options.peers.iter().cloned());
        addresses.remove(&self.peer.address);
        let answers = join_all(addresses.iter().map(|it| self.ask_one(node, it))).await;
        // A leader that knows this member outweighs one whose membership is outdated.
        answers.into_iter().flatten().min_by_key(|it| *it == Exclusion::Removed)
    }

    async fn ask_one(&self, node: &Node, address: &str) -> Option<Exclusion> {
        let link = stranger(address, node.cluster, node.member, self.options.tls.clone());
        match link.call(encoded(&self.description(node)).ok()?, ANSWER_MAX).await {
            Ok(reply) => exclusion_by(decode(&reply).ok()?, node.member),
            Err(LinkError::Connect { source, .. }) => {
                is_own_key_revoked(&source).then_some(Exclusion::Removed)
            }
            Err(_) => None,
        }
    }
}

fn exclusion_by(reply: Reply, member: u64) -> Option<Exclusion> {
    match reply {
        Reply::Done => Some(Exclusion::Unreached),
        Reply::Refused(why) if why == was_removed(member) => Some(Exclusion::Removed),
        Reply::Refused(why) => Some(Exclusion::Refused(why)),
        _ => None,
    }
}

impl Node {
    fn is_led(&self, metrics: &RaftMetrics<Types>) -> bool {
        let heard = metrics.last_leader_contact.as_ref();
        let is_heard = heard.is_some_and(|at| openraft::Instant::elapsed(&**at) <= SILENT_MAX);
        self.standing_leader(metrics).is_some()
            && (is_heard || metrics.state == ServerState::Leader)
    }

    /// Checks the address that a member gives for itself, and dials it there from now on.
    pub(super) async fn follow_move(
        &self,
        from: &Hello,
        member: u64,
        peer: &Peer,
    ) -> Result<(), Reply> {
        let (metrics, name) = (self.metrics(), &peer.name);
        let known = metrics.membership_config.get_node(&member).filter(|it| it.name == *name);
        // A request that is passed on was checked by the member that got it first.
        let known = known.filter(|_| from.from == member);
        let Some(old) = known.map(|it| &it.address) else { return Ok(()) };
        let new = &peer.address;
        let refuse = |why| match self.standing_leader(&metrics) {
            Some(_) => Reply::Refused(why),
            None => Reply::Unavailable(why),
        };
        if old != new {
            if !self.links.finds(member, new).await {
                return Err(refuse(format!("{name} does not answer at its new address {new}")));
            }
            // A member that has a leader asks it by its id, and is the one that the leader reaches.
            if from.to == 0 && self.links.finds(member, old).await {
                return Err(refuse(format!(
                    "{name} still answers at {old}, so {new} may run a copy of its data"
                )));
            }
        }
        self.links.moves.note(member, old, new);
        Ok(())
    }
}
