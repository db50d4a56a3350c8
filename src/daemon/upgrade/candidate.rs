//! Asks a new binary what it is, before the node restarts for it.

use std::{path::Path, process::Stdio, time::Duration};

use kraken_engine::store::LEVEL;
use kraken_modules::Plugins;
use serde::{Deserialize, Serialize};
use tokio::{process::Command, time::timeout};

use super::Args;
use crate::{
    config::VERSION,
    exit::Failure,
    terminal::{console::Console, output::json_line},
};

/// The first argument with which the binary prints its [`Identity`].
pub(crate) const IDENTIFY: &str = "--identify-for-upgrade";
const SILENT: &str = "the binary does not answer when it is started";
/// Less than a member waits for the reply.
const ANSWER_WITHIN: Duration = Duration::from_secs(6);

/// What a binary says about itself. Earlier releases read this, so fields may only be added.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) version: String,
    /// The highest feature level that it supports.
    pub(super) level: u32,
    /// The modules that are compiled in.
    modules: Vec<String>,
}

/// Prints the identity of this binary.
pub(crate) fn identify(plugins: Plugins, console: &Console) -> Result<(), Failure> {
    let (factories, _) = plugins.assemble(|_| true).map_err(Failure::failed)?;
    let modules = factories.iter().map(|it| it.manifest().module.clone()).collect();
    console.print(json_line(&Identity { version: VERSION.to_owned(), level: LEVEL, modules })?)
}

/// Fails unless a binary accepts this node's configuration, which may have been edited since the
/// node started.
pub(super) async fn check_config(program: &Path) -> Result<(), String> {
    let mut command = Command::from(Args { check: true, ..Args::default() }.command(program));
    let output = timeout(ANSWER_WITHIN, command.stdin(Stdio::null()).kill_on_drop(true).output());
    let output = output.await.map_err(|_| SILENT)?.map_err(|it| it.to_string())?;
    let said = String::from_utf8_lossy(&output.stderr);
    let status = output.status.to_string();
    let said = said.lines().next().unwrap_or(&status).trim_start_matches("kraken: ");
    if output.status.success() { Ok(()) } else { Err(format!("a restart would fail: {said:.300}")) }
}

impl Identity {
    /// Runs a binary to ask it.
    pub(super) async fn of(program: &Path) -> Result<Self, String> {
        let mut command = Command::new(program);
        let output = command.arg(IDENTIFY).stdin(Stdio::null()).kill_on_drop(true).output();
        let output = timeout(ANSWER_WITHIN, output).await;
        let output = output.map_err(|_| SILENT)?;
        let output = output.map_err(|error| {
            format!(
                "the binary cannot be started: {error}; check its architecture and C library, \
                 and that the data folder is not mounted noexec"
            )
        })?;
        serde_json::from_slice(&output.stdout).map_err(|_| {
            let said = String::from_utf8_lossy(&output.stderr);
            let said = said.lines().next().map_or_default(|it| format!(": {it:.200}"));
            format!(
                "the file is not a working Kraken that has the command upgrade ({}{said})",
                output.status
            )
        })
    }

    /// Fails unless it can replace a binary that runs `modules`. On an agent, `members_level` is
    /// the highest feature level that all members support.
    pub(super) fn admit(
        &self,
        modules: &[String],
        members_level: Option<u32>,
    ) -> Result<(), String> {
        let lacking = modules.iter().filter(|it| !self.modules.contains(it));
        let lacking = lacking.map(String::as_str).collect::<Vec<_>>().join(", ");
        if !lacking.is_empty() {
            return Err(format!(
                "the binary lacks modules that the node runs: {lacking}; build it with them"
            ));
        }
        if members_level.is_some_and(|it| self.level > it) {
            return Err(format!(
                "the binary has feature level {}, which not all members support; upgrade them \
                 first",
                self.level
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_needs_the_modules_of_the_node_and_members_that_support_it() {
        let names = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let program = Identity { version: String::new(), level: 5, modules: names("file host") };
        for (modules, members_level, refusal) in [
            ("file", None, ""),
            ("file host", Some(5), ""),
            ("file lamp", None, "runs: lamp;"),
            ("file", Some(4), "upgrade them first"),
        ] {
            let said = program.admit(&names(modules), members_level).err().unwrap_or_default();
            assert!(said.contains(refusal) && said.is_empty() == refusal.is_empty(), "{said}");
        }
    }
}
