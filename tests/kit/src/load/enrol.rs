//! Many leaves enrol with one token and attach with TLS: how long that takes, and what each costs.
//!
//! One member has no leaf attached. It knows as much of each as the others do, so what those hold
//! beyond that is the connections.

use anyhow::{Context as _, Result, ensure};
use kraken_http::view::security::{KeyState, SecurityView, TokenView};
use serde_json::json;
use tokio::time::sleep;

use super::{
    Load, Outcome,
    figure::{Figure, float, size},
    micros_between, now,
    system::MEMBERS,
};

impl Load {
    /// Measures enrolment, in a cluster where security is required.
    pub async fn enrol(&self) -> Result<Outcome> {
        let (leaves, named) = (self.leaves, size(self.leaves));
        let (_folder, system, mut crew) = self.set_up().await?;
        let (client, nodes) = (system.client_of("m1")?, format!("load-[000000-{:06}]", leaves - 1));
        let token = client
            .raw_post("/v1/security/tokens", &json!({ "for": "leaf", "nodes": nodes }))
            .await?;
        let token = token.json::<TokenView>()?.token.context("no token")?;
        system.require_security().await?;
        let (spared, parents) = system.parents_but_one().await?;
        sleep(self.time).await;
        let before = system.heaps(&spared)?;

        let since = now();
        crew.attach(leaves, &parents, &self.labels()?, Some(&token)).await?;
        let took = micros_between(since, crew.attached(leaves, |_| true).await?.attached_at) / 1e6;
        sleep(self.time).await;
        let after = system.heaps(&spared)?;
        let status: SecurityView = client.raw_get("/v1/security").await?.json()?;
        ensure!(
            status.nodes == [(KeyState::Active, leaves + self.relays + MEMBERS)].into(),
            "{status:?}"
        );
        drop(crew);
        system.end()?;
        let each =
            |from: u64, to: u64| usize::try_from(to.saturating_sub(from)).map(|it| it / leaves);
        let (all, known) = (each(before.0, after.0)?, each(before.1, after.1)?);
        let bytes = |what: &str, bytes: usize| {
            Figure::new(format!("enrol.idle.{what}.{named}"), float(bytes), "bytes", leaves)
        };
        let mut figures = vec![
            Figure::new(format!("enrol.{named}"), took, "s", leaves).target(30.0),
            bytes("memory", all),
        ];
        if self.relays == 0 {
            figures.push(bytes("connection", all.saturating_sub(known * MEMBERS)).target(16_384.0));
        }
        Ok(Outcome { figures, curves: Vec::new() })
    }
}
