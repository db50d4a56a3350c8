//! The calls that are about the quorum: how it is, who comes and who goes.

use std::time::Duration;

use hyper::Method;
use kraken_types::view::cluster::ClusterView;
use serde::Deserialize;
use serde_json::json;

use super::{Answer, Call, Client, Error, encode};

/// A change of membership waits until the new member has caught up.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(90);

impl Client {
    /// How the quorum is.
    pub async fn cluster(&self) -> Result<ClusterView, Error> {
        self.raw_get("/v1/cluster").await?.json()
    }

    /// Founds a cluster of the first server alone.
    pub async fn cluster_init(&self) -> Result<u64, Error> {
        let call = Call::new(Method::POST, "/v1/cluster/init");
        member(&self.send_to(0, &call).await?)
    }

    /// Has the first server join the cluster of which one of these raft addresses is a member. A
    /// learner does not vote until it is promoted.
    pub async fn cluster_join(&self, via: &[String], learner: bool) -> Result<u64, Error> {
        let body = json!({ "via": via, "learner": learner });
        let mut call = Call::new(Method::POST, "/v1/cluster/join").json(&body);
        call.timeout = Some(MEMBERSHIP_TIMEOUT);
        member(&self.send_to(0, &call).await?)
    }

    /// Removes a member, by id or name.
    pub async fn cluster_remove(&self, member: &str) -> Result<(), Error> {
        let path = format!("/v1/cluster/members/{}", encode(member));
        let mut call = Call::new(Method::DELETE, path);
        call.timeout = Some(MEMBERSHIP_TIMEOUT);
        self.send(call).await.map(drop)
    }

    /// Lets a learner vote, by id or name.
    pub async fn cluster_promote(&self, member: &str) -> Result<(), Error> {
        let body = json!({ "member": member });
        let mut call = Call::new(Method::POST, "/v1/cluster/promote").json(&body);
        call.timeout = Some(MEMBERSHIP_TIMEOUT);
        self.send(call).await.map(drop)
    }

    /// Hands leadership to a member, by id or name.
    pub async fn cluster_leader(&self, to: &str) -> Result<(), Error> {
        self.raw_post("/v1/cluster/leader", &json!({ "to": to })).await.map(drop)
    }
}

fn member(answer: &Answer) -> Result<u64, Error> {
    #[derive(Deserialize)]
    struct Body {
        member: u64,
    }
    Ok(answer.json::<Body>()?.member)
}
