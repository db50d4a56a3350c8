//! Takes one node through the trial of a binary: send, try, judge, then confirm or abort.

use std::{collections::BTreeSet, time::Duration};

use kraken_client::{Client, ListQuery};
use kraken_engine::model::{manifest::NODE_KIND, nodeset, status::AGENT_OUTDATED, time::whole_ms};
use kraken_types::view::{
    ObjectView,
    upgrade::{UpgradeStep, UpgradeView},
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{POLL_EVERY, REATTACH_WITHIN, program::Program, reason};
use crate::{
    remote::fleet::is_attached,
    terminal::{console::Console, printable::printable},
};

/// How long a node may take to stop one binary and start another.
const RESTART_WITHIN: Duration = Duration::from_mins(2);
/// In a large fleet, one node of so many may go away during the trial of a member for reasons of
/// its own. A relay may have fewer children than that.
const LOST_ONE_IN: usize = 500;
/// After this many polls of a node that does not stop, the operator learns why.
const STOPPING_POLLS: usize = 8;
const INTERRUPTED: &str = "interrupted";

/// What the trials of all nodes share.
pub(super) struct Trials<'a> {
    pub(super) client: &'a Client,
    pub(super) console: &'a Console,
    pub(super) program: &'a Program,
    pub(super) bake: Duration,
    pub(super) timeout: Duration,
    pub(super) interrupt: &'a CancellationToken,
}

/// Where a node is, after it was asked to try a binary.
#[derive(Debug, PartialEq, Eq)]
enum Progress {
    /// It restarts once its running work has ended.
    Stopping,
    /// It does not answer.
    Restarting,
    OnTrial,
    Upgraded,
    /// It runs another binary, for this reason if it knows one.
    WentBack(Option<String>),
}

impl Progress {
    fn of(state: Option<UpgradeView>, sha256: &str) -> Self {
        match state {
            None => Self::Restarting,
            Some(it) if it.restarting => Self::Stopping,
            Some(it) if it.sha256 != sha256 => Self::WentBack(it.failure),
            Some(it) if it.on_trial => Self::OnTrial,
            Some(_) => Self::Upgraded,
        }
    }
}

pub(super) fn phase(node: &ObjectView) -> &str {
    node.status.as_ref().map_or_default(|it| it.phase.as_str())
}

/// Whether a node is converged, or waits with an agent that is too old to get Cfg.
fn is_healthy(node: &ObjectView) -> bool {
    let reason = node.status.as_ref().and_then(|it| it.reason.as_deref()).unwrap_or_default();
    phase(node) == "Converged" || phase(node) == "Waiting" && reason == AGENT_OUTDATED
}

fn require_idle(node: &ObjectView) -> Result<(), String> {
    let Some(status) = node.status.as_ref().filter(|it| it.phase == "InFlight") else {
        return Ok(());
    };
    Err(format!("it is busy with {}", printable(status.step.as_deref().unwrap_or("a step"))))
}

impl Trials<'_> {
    /// Transfers the binary to a node, from where an earlier transfer has ended.
    pub(super) async fn send(&self, node: &str) -> Result<(), String> {
        let sent = self.interrupt.run_until_cancelled(self.transfer(node)).await;
        sent.unwrap_or_else(|| Err(INTERRUPTED.to_owned()))
            .map_err(|why| format!("{why}; it is unchanged"))
    }

    async fn transfer(&self, node: &str) -> Result<(), String> {
        let (blob, mut held, mut moved) = (&self.program.blob, 0, Instant::now());
        loop {
            let why = match self.client.upgrade_send(node, blob).await {
                Ok(it) if it.held == blob.bytes => return Ok(()),
                Ok(it) if it.held > held => {
                    (held, moved) = (it.held, Instant::now());
                    continue;
                }
                Ok(_) => "the transfer makes no progress".to_owned(),
                Err(error)
                    if error.code() == Some("no_such_thing")
                        && moved.elapsed() < REATTACH_WITHIN =>
                {
                    let (began, upload) =
                        (Instant::now(), self.program.upload(self.client, self.console));
                    upload.await.map_err(|it| it.words().unwrap_or_default())?;
                    moved += began.elapsed();
                    reason(node, &error)
                }
                Err(error) => reason(node, &error),
            };
            if moved.elapsed() > REATTACH_WITHIN {
                return Err(why);
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Returns when the node serves with the binary. The error says why it does not, and what it
    /// runs now.
    pub(super) async fn run(&self, node: &str, role: &str) -> Result<(), String> {
        let (sha256, unchanged) = (self.program.digest(), |why| format!("{why}; it is unchanged"));
        let was_converged = is_healthy(&self.idle(node).await.map_err(unchanged)?);
        let attached = match role {
            "agent" => BTreeSet::new(),
            _ => self.attached().await.map_err(unchanged)?,
        };
        if self.interrupt.is_cancelled() {
            return Err(unchanged(INTERRUPTED.to_owned()));
        }
        let step =
            UpgradeStep::Try { sha256: sha256.to_owned(), timeout_ms: whole_ms(self.timeout) };
        // After other errors the node may have begun, which the next answer shows.
        let mut trouble = match self.client.upgrade_step(node, &step).await {
            Err(error) if error.code().is_some() && !error.to_string().contains("is unknown") => {
                return Err(unchanged(reason(node, &error)));
            }
            tried => tried.err().map(|it| reason(node, &it)),
        };
        let (mut answered, mut healthy_since, mut stopping_polls) = (Instant::now(), None, 0);
        while answered.elapsed() < self.timeout + RESTART_WITHIN {
            sleep(POLL_EVERY).await;
            let progress = Progress::of(self.client.upgrade_state(node).await.ok(), sha256);
            if progress != Progress::Restarting {
                answered = Instant::now();
            }
            stopping_polls = if progress == Progress::Stopping { stopping_polls + 1 } else { 0 };
            if stopping_polls == STOPPING_POLLS {
                self.console.note(format!("{node} restarts when its step or command has ended"));
            }
            match progress {
                Progress::Upgraded => return Ok(()),
                Progress::Stopping | Progress::OnTrial if self.interrupt.is_cancelled() => {
                    self.end(node, UpgradeStep::Abort { sha256: sha256.to_owned() }).await;
                }
                Progress::Stopping | Progress::Restarting => healthy_since = None,
                Progress::WentBack(failure) => {
                    let failure = failure.map(|it| printable(&it).to_string());
                    let why = trouble.into_iter().chain(failure).collect::<Vec<_>>().join("; ");
                    return Err(format!(
                        "{why}; it runs the previous binary again, and its log has details"
                    ));
                }
                Progress::OnTrial => {
                    trouble = self.check(node, role, was_converged).await.err();
                    healthy_since =
                        healthy_since.or(Some(Instant::now())).filter(|_| trouble.is_none());
                    if healthy_since.is_some_and(|it| it.elapsed() >= self.bake) {
                        trouble = self.confirm(node, role, &attached).await.err();
                    }
                }
            }
        }
        Err("it has not come back; run `kraken doctor` there".to_owned())
    }

    /// Waits until a node has no step in flight, which a restart would kill.
    async fn idle(&self, node: &str) -> Result<ObjectView, String> {
        let began = Instant::now();
        loop {
            let object = self.object(node).await?;
            match require_idle(&object) {
                Err(why) if began.elapsed() > self.timeout => return Err(why),
                Err(_) if !self.interrupt.is_cancelled() => sleep(POLL_EVERY).await,
                Ok(()) | Err(_) => return Ok(object),
            }
        }
    }

    /// Confirms a trial, unless nodes that were attached before it no longer are: a member or a
    /// relay may be healthy itself, and not serve its children.
    async fn confirm(
        &self,
        node: &str,
        role: &str,
        before: &BTreeSet<String>,
    ) -> Result<(), String> {
        let now = if before.is_empty() { BTreeSet::new() } else { self.attached().await? };
        let lost: Vec<&str> =
            before.difference(&now).map(String::as_str).filter(|it| *it != node).collect();
        let tolerated = if role == "member" { before.len() / LOST_ONE_IN } else { 0 };
        if lost.len() > tolerated {
            return Err(format!("{} did not attach again", nodeset::fold(lost)));
        }
        self.end(node, UpgradeStep::Confirm { sha256: self.program.digest().to_owned() }).await;
        Ok(())
    }

    async fn attached(&self) -> Result<BTreeSet<String>, String> {
        let all = self.client.get_fields(NODE_KIND, &ListQuery::default(), Some("dsc/link")).await;
        let all = all.map_err(|it| it.to_string())?.items;
        Ok(all.into_iter().filter(is_attached).map(|it| it.name).collect())
    }

    /// The next poll shows whether the step has arrived.
    async fn end(&self, node: &str, step: UpgradeStep) {
        drop(self.client.upgrade_step(node, &step).await);
    }

    async fn object(&self, node: &str) -> Result<ObjectView, String> {
        let query = ListQuery { names: Some(node.to_owned()), ..ListQuery::default() };
        let list = self.client.get_fields(NODE_KIND, &query, Some("status")).await;
        list.map_err(|it| it.to_string())?.items.pop().ok_or_else(|| "it was deleted".to_owned())
    }

    /// Fails unless a member keeps up with the log, and a node that was converged is so again or
    /// only waits for a rollout.
    async fn check(&self, node: &str, role: &str, was_converged: bool) -> Result<(), String> {
        if role == "member" {
            let members = self.client.cluster().await.map_err(|it| it.to_string())?.members;
            if !members.iter().any(|it| it.name == node && it.state.as_deref() == Some("up")) {
                return Err("it does not keep up with the quorum".to_owned());
            }
        }
        let object = self.object(node).await?;
        require_idle(&object)?;
        if !was_converged || matches!(phase(&object), "Converged" | "Waiting") {
            return Ok(());
        }
        let why =
            object.status.as_ref().and_then(|it| it.last_error.as_ref().or(it.reason.as_ref()));
        let why = why.map_or_default(|it| format!(" ({})", printable(it)));
        Err(format!("it was Converged, and is {} with the new binary{why}", phase(&object)))
    }
}
