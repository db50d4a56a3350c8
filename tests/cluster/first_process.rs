//! An agent as the first process of a container.

use std::{
    fs,
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};
use kraken_testkit::{PATIENCE, is_root, needs, process::Process, wait_until};
use nix::sys::signal::Signal;

use crate::KRAKEN;

#[tokio::test(flavor = "multi_thread")]
async fn first_process_reaps_what_others_leave_and_ends_as_its_agent_does() -> Result<()> {
    if !needs("root, for a namespace of processes", is_root())? {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    // What the shell leaves is there when the agent takes its place, and ends after that.
    let script = "for i in 1 2 3; do (sleep 0.3 &); done; exec \"$0\" agent --name c1 \
                  --data data -s 'agent.parents=[\"nowhere.invalid:1\"]'";
    let mut outer = Command::new("unshare")
        .args(["--net", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-c", script])
        .arg(KRAKEN)
        .current_dir(folder.path())
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    let pid = i32::try_from(outer.id())?;
    let first = wait_until("the agent is the first process", PATIENCE, async || {
        let first = *children(pid)?.first().context("there is none yet")?;
        let process = Process::of(first).context("it has ended")?;
        ensure!(process.command().contains("agent --name"), "it is {}", process.command());
        ensure!(folder.path().join("data/lock").exists(), "it does not serve yet");
        Ok(first)
    })
    .await?;
    wait_until("only the agent is left below it", PATIENCE, async || {
        let left = children(first)?;
        ensure!(left.len() == 1, "there are {left:?}");
        let agent = Process::of(left[0]).context("it has ended")?;
        ensure!(agent.catches(Signal::SIGTERM)?, "a signal would still kill it");
        Ok(())
    })
    .await?;
    Process::of(first).context("it has ended")?.signal(Signal::SIGTERM)?;
    let ended = tokio::task::spawn_blocking(move || outer.wait()).await??;
    assert_eq!(ended.code(), Some(0));
    Ok(())
}

/// The children of a process, also those that nobody has waited for.
fn children(pid: i32) -> Result<Vec<i32>> {
    let text = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"))?;
    Ok(text.split_whitespace().map(str::parse).collect::<Result<_, _>>()?)
}
