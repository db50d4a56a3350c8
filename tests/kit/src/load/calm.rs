//! Whether leaves stay attached while something else wants the processors.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::time::{Instant, sleep};

use super::{
    Load, Outcome,
    figure::{Figure, float, size},
    micros_between, now,
    orders::Report,
    system::{MEMBERS, System},
};
use crate::{starve::Hogs, wait_until};

/// How long the members may take to hear of the last leaf.
const KNOWN_MAX: Duration = Duration::from_mins(5);
/// How often in all the members are asked meanwhile.
const LOOKS: u32 = 20;

impl Load {
    /// Has all attach and stay, beside so many threads that spin.
    pub async fn calm(&self, hogs: usize) -> Result<Outcome> {
        let (leaves, nodes) = (self.leaves, self.leaves + self.relays + MEMBERS);
        let (_folder, system, mut crew) = self.set_up().await?;
        let (_hogs, since) = (Hogs::start(hogs)?, now());
        crew.attach(leaves, &system.parents()?, &self.labels()?, None).await?;
        let first = crew.attached(leaves, |_| true).await?;
        wait_until("the members know", KNOWN_MAX, async || {
            let down = nodes - fewest_up(&system).await?;
            ensure!(down == 0, "{down} nodes are down");
            Ok(())
        })
        .await?;
        let took = micros_between(since, now()) / 1e6;
        let (end, mut down) = (Instant::now() + self.time, 0);
        while Instant::now() < end {
            sleep(self.time / LOOKS).await;
            down = down.max(nodes - fewest_up(&system).await?);
        }
        let last = crew.report().await?;
        drop(crew);
        system.end()?;
        let ended = |report: &Report| {
            usize::try_from(report.sessions)
                .map(|all| all - report.attached.values().sum::<usize>())
        };
        let name = |what: &str| format!("calm.{what}.{}", size(leaves));
        let count = |what, count| Figure::new(name(what), float(count), "count", leaves);
        let figures = vec![
            Figure::new(name("attach"), took, "s", leaves).target(KNOWN_MAX.as_secs_f64()),
            count("lost_attaching", ended(&first)?),
            count("lost", ended(&last)? - ended(&first)?),
            count("down", down),
        ];
        Ok(Outcome { figures, curves: Vec::new() })
    }
}

/// How many nodes are up, by the member that counts the fewest.
async fn fewest_up(system: &System) -> Result<usize> {
    let mut fewest = usize::MAX;
    for member in system.members() {
        let metrics = system.client_of(&member)?.raw_get("/metrics").await?.body;
        let metrics = String::from_utf8_lossy(&metrics);
        let up = metrics.lines().find_map(|line| line.strip_prefix("kraken_nodes_attached "));
        fewest = fewest.min(up.context("no count of nodes")?.parse()?);
    }
    Ok(fewest)
}
