//! Many leaves enrol with one token and attach with TLS: how long that takes, and what each costs.

use anyhow::{Context as _, Result, ensure};
use kraken_http::view::security::{KeyState, SecurityView, TokenView};
use serde_json::json;

use super::{
    Load, Outcome,
    crew::Crew,
    figure::{Figure, float, size},
    idle, micros_between, now,
    system::{MEMBERS, System},
    workers,
};

impl Load {
    /// Measures enrolment, in a cluster where security is required.
    pub async fn enrol(&self) -> Result<Outcome> {
        let (leaves, named) = (self.leaves, size(self.leaves));
        ensure!(leaves > 0, "a fleet has a leaf at least");
        let folder = tempfile::Builder::new().prefix("kraken-load-").tempdir_in(&self.folder)?;
        let system = System::start(self, folder.path()).await?;
        let mut crew = Crew::start(workers(leaves), &self.hands, folder.path()).await?;
        let (client, nodes) = (system.client_of("m1")?, format!("load-[000000-{:06}]", leaves - 1));
        let token = client
            .raw_post("/v1/security/tokens", &json!({ "for": "leaf", "nodes": nodes }))
            .await?;
        let token = token.json::<TokenView>()?.token.context("no token")?;
        system.require_security().await?;
        let before = idle::rest(&system, self.time).await?.memory;

        let since = now();
        crew.attach(leaves, &system.parents()?, &self.labels()?, Some(&token)).await?;
        let took = micros_between(since, crew.attached(leaves, |_| true).await?.attached_at) / 1e6;
        let grown = idle::rest(&system, self.time).await?.memory.saturating_sub(before);
        let status: SecurityView = client.raw_get("/v1/security").await?.json()?;
        ensure!(
            status.nodes == [(KeyState::Active, leaves + self.relays + MEMBERS)].into(),
            "{status:?}"
        );
        drop(crew);
        system.end()?;
        let each = float(usize::try_from(grown)? / leaves);
        let figures = vec![
            Figure::new(format!("enrol.{named}"), took, "s", leaves).target(30.0),
            Figure::new(format!("enrol.idle.memory.{named}"), each, "bytes", leaves),
        ];
        Ok(Outcome { figures, curves: Vec::new() })
    }
}
