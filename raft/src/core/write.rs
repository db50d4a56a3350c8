//! What becomes of a batch of proposals: the leader admits it, any other member forwards it.

use std::sync::Arc;

use tokio::time::timeout;

use super::{
    Core, Node,
    batch::{Batch, Batcher},
    propose::{FORWARD_TIMEOUT, Missed},
};
use crate::{
    codec::decode,
    transport::{Channel, Connection, Link, Reply, Request, encoded},
};

impl Core {
    /// Serves the queues of a member until it ends.
    pub(super) fn write_batches(&self, node: &Arc<Node>, appends: Batcher, forwards: Batcher) {
        let (node, limit) = (Arc::clone(node), self.options.timers.request);
        tokio::spawn(self.ended.clone().run_until_cancelled_owned(async move {
            tokio::join!(
                appends.run(|batch| timeout(limit, node.append(batch))),
                forwards.run(|batch| timeout(FORWARD_TIMEOUT, node.forward(batch))),
            )
        }));
    }
}

/// Tells all that their proposals were not sent.
pub(super) fn reject(batch: Batch, missed: &Missed) {
    for (_, proposer) in batch {
        proposer.tell(Err(missed.clone()));
    }
}

impl Node {
    async fn forward(&self, batch: Batch) {
        let leader = self.leader().filter(|leader| *leader != self.member);
        let Some((leader, address)) = leader.and_then(|it| Some((it, self.address(it)?))) else {
            return reject(batch, &Missed::clean("the leader changed"));
        };
        let link = self.links.get(leader, &address, Channel::Forward);
        let pass = async {
            match link.connection().await {
                Ok(connection) => pass_on(batch, &link, &connection).await,
                Err(error) => reject(batch, &Missed::link(&error)),
            }
        };
        tokio::select! {
            () = pass => {}
            () = self.replaced(leader) => {}
        }
    }
}

async fn pass_on(batch: Batch, link: &Link, connection: &Connection) {
    let send = |(data, proposer)| {
        let body = encoded(&Request::Propose(data));
        (body.and_then(|body| connection.enqueue(&body).ok_or_else(|| link.full())), proposer)
    };
    let mut sent = Vec::with_capacity(batch.len());
    for (answer, proposer) in batch.into_iter().map(send) {
        match answer {
            Ok(answer) => sent.push((answer, proposer)),
            Err(error) => proposer.tell(Err(Missed::link(&error))),
        }
    }
    for (answer, proposer) in sent {
        let result = match answer.await.map(|reply| decode(&reply)) {
            Ok(Ok(Reply::Outcome(outcome))) => Ok(outcome),
            Ok(Ok(other)) => Err(Missed::reply(&other)),
            Ok(Err(error)) => Err(Missed::unknown(error.to_string())),
            Err(_) => Err(Missed::link(&link.closed())),
        };
        proposer.tell(result);
    }
}
