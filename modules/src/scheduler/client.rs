//! Talks to a scheduler through Slurm's commands, or through a site's own program.

use std::{fs, time::Duration};

use kraken_actors::module::ObjectView;
use kraken_engine::model::{
    batch::{self, ACTIVE, DOWN, DRAINED, HELD},
    id::Name,
};

use super::{
    COMMAND, NODE_NAME,
    slurm::{self, Status},
};
use crate::runtime::tool;

/// Longer than Slurm's commands wait for a controller, so that their message is shown.
const TIMEOUT: Duration = Duration::from_secs(25);

/// The scheduler of one node.
pub(super) struct Client<'a>(pub(super) &'a ObjectView);

async fn run(words: &[&str]) -> Result<String, String> {
    tool::query_within(words, TIMEOUT).await
}

impl Client<'_> {
    fn is_slurm(&self) -> bool {
        self.0.cfg_text(batch::DRIVER) == Some("slurm")
    }

    /// The node's name. To Slurm, a list or `ALL` would mean other nodes too.
    fn name(&self) -> Result<&str, String> {
        let name = self.0.cfg_text(NODE_NAME).unwrap_or(self.0.key.name.as_str());
        let is_one = Name::new(name).is_ok() && !name.eq_ignore_ascii_case("all");
        is_one
            .then_some(name)
            .ok_or_else(|| format!("{name:?} is not the name of one node; set {NODE_NAME}"))
    }

    async fn command(&self, order: &str) -> Result<String, String> {
        let words: Vec<&str> = self.0.cfg.texts(COMMAND).collect();
        if words.is_empty() {
            return Err(format!("set {COMMAND}"));
        }
        run(&[&words[..], &[order, self.name()?]].concat()).await
    }

    async fn change(&self, order: &str, fields: &[&str]) -> Result<(), String> {
        if !self.is_slurm() {
            return self.command(order).await.map(drop);
        }
        run(&[&["scontrol", "update", &format!("NodeName={}", self.name()?)], fields].concat())
            .await
            .map(drop)
    }

    pub(super) async fn status(&self) -> Result<Status, String> {
        if !self.is_slurm() {
            return parse(&self.command("status").await?);
        }
        let (name, unknown) = (self.name()?, format!("Node {} not found", self.name()?));
        let show = ["scontrol", "--all", "show", "node", name];
        let output = tool::query_for(&show, &unknown, TIMEOUT).await?;
        if output.trim() == unknown {
            let remedy = format!("add it to slurm.conf, or correct {NODE_NAME}");
            return Err(format!("{} {name}; {remedy}", batch::UNKNOWN_NODE));
        }
        let mut status = slurm::parse(&output)?;
        // A node with only suspended jobs is shown as idle.
        if status.is_drained() {
            let jobs =
                run(&["squeue", "--all", "--noheader", "--format=%i", "--nodelist", self.name()?])
                    .await?;
            // After a typo in the node's name, the answers say nothing about this machine's jobs.
            let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
            status.is_busy = !jobs.trim().is_empty()
                || !slurm::describes_host(&output, host.trim()) && slurm::runs_job_steps();
        }
        Ok(status)
    }

    pub(super) async fn drain(&self) -> Result<(), String> {
        self.change("drain", &["State=DRAIN", &format!("Reason={}", slurm::OUR_REASON)]).await
    }

    /// Has the comment of a Slurm node say whether Kraken resumes it after a rejection. Before
    /// 20.11, nodes have no comment. Also marks a reason as outdated.
    pub(super) async fn mark(&self, status: &Status) {
        if let Some(reason) = &status.new_reason {
            let changed = self.change("", &[&format!("Reason={reason}")]).await;
            changed.unwrap_or_else(|why| tracing::debug!("cannot set the node's reason: {why}"));
        }
        let is_ours = status.state == DRAINED || status.is_expected;
        if self.is_slurm() && is_ours != status.is_marked {
            let comment = format!("{} {}", status.comment, if is_ours { slurm::MARK } else { "" });
            let marked = self.change("", &[&format!("Comment={}", comment.trim())]).await;
            marked.unwrap_or_else(|why| tracing::debug!("cannot set the node's comment: {why}"));
        }
    }

    pub(super) async fn resume(&self) -> Result<(), String> {
        self.change("resume", &["State=RESUME"]).await
    }

    /// Fails unless the node could start a job.
    pub(super) async fn check_daemon(&self) -> Result<(), String> {
        if !self.is_slurm() {
            return Ok(());
        }
        run(&["scontrol", "show", "slurmd"])
            .await
            .map(drop)
            .map_err(|why| format!("slurmd does not answer: {why}"))
    }
}

/// Parses what a site's program prints for `status`: `STATE busy|idle [REASON]`.
fn parse(output: &str) -> Result<Status, String> {
    let mut words = output.split_whitespace();
    let state = words.next().and_then(|word| {
        [ACTIVE, DRAINED, HELD, DOWN].into_iter().find(|it| it.eq_ignore_ascii_case(word))
    });
    match (state, words.next()) {
        (Some(state), Some(jobs @ ("busy" | "idle"))) => Ok(Status {
            state,
            is_busy: jobs == "busy",
            reason: words.take(50).collect::<Vec<_>>().join(" "),
            ..Status::default()
        }),
        _ => Err(format!(
            "status printed \"{:.80}\"; print active, drained, held or down, and then busy or idle",
            output.trim()
        )),
    }
}
