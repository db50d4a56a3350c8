//! The commands that `kraken run` has started on this node.

use std::{
    collections::BTreeMap,
    io,
    process::Stdio,
    sync::{Arc, Mutex},
    time::Duration,
};

use kraken_engine::model::{
    id::Name,
    mutex::lock,
    shell::{RUN_LEASE_MS, RUN_OUTPUT_BYTES_MAX, ShellReply},
};
use kraken_os::process::{PATH_DEFAULT, Process, with_pipes};
use tokio::{
    io::AsyncReadExt as _,
    net::unix::pipe,
    process::Command,
    sync::{Notify, watch},
    task,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// Most commands at a time.
const JOBS_MAX: usize = 64;
/// How long a request waits for the end of a command.
const WAIT: Duration = Duration::from_secs(2);
/// The time from SIGTERM to SIGKILL.
const GRACE: Duration = Duration::from_secs(2);
/// How long output is read after the command has ended: a daemon may keep the pipe open.
const DRAIN: Duration = Duration::from_millis(200);

struct Job {
    reply: watch::Sender<ShellReply>,
    renewed: Notify,
    cancel: CancellationToken,
}

pub(super) struct Jobs {
    node: Name,
    stop: CancellationToken,
    all: Arc<Mutex<BTreeMap<u64, Arc<Job>>>>,
}

impl Jobs {
    pub(super) fn new(node: Name, stop: CancellationToken) -> Self {
        Self { node, stop, all: Arc::default() }
    }

    /// Whether no command runs, and no result waits to be read.
    pub(super) fn is_empty(&self) -> bool {
        lock(&self.all).is_empty()
    }

    pub(super) async fn start(&self, id: u64, words: Vec<String>, limit: Duration) -> ShellReply {
        let (all, node) = (self.all.clone(), self.node.clone());
        if lock(&all).len() >= JOBS_MAX {
            return ShellReply::Failed(format!("not started: {JOBS_MAX} commands are running"));
        }
        let (reply, cancel) = (watch::Sender::new(ShellReply::Running), self.stop.child_token());
        let job = Arc::new(Job { reply, renewed: Notify::new(), cancel });
        lock(&all).insert(id, job.clone());
        task::spawn(async move {
            let running = async {
                let reply = run(words, node, limit, &job.cancel).await;
                job.reply
                    .send_replace(reply.unwrap_or_else(|it| ShellReply::Failed(it.to_string())));
            };
            let lease = async {
                while timeout(Duration::from_millis(RUN_LEASE_MS), job.renewed.notified())
                    .await
                    .is_ok()
                {}
                job.cancel.cancel();
            };
            tokio::join!(running, job.cancel.run_until_cancelled(lease));
            lock(&all).remove(&id);
        });
        self.wait(id).await
    }

    pub(super) async fn wait(&self, id: u64) -> ShellReply {
        let Some(job) = lock(&self.all).get(&id).cloned() else {
            return ShellReply::Failed(
                "the result is unknown: the connection was lost, or the agent restarted".to_owned(),
            );
        };
        job.renewed.notify_one();
        let mut reply = job.reply.subscribe();
        drop(timeout(WAIT, reply.wait_for(|it| *it != ShellReply::Running)).await);
        reply.borrow().clone()
    }

    pub(super) fn cancel(&self, id: u64) -> ShellReply {
        if let Some(job) = lock(&self.all).get(&id) {
            job.cancel.cancel();
        }
        ShellReply::Failed("cancelled".to_owned())
    }
}

fn spawn(words: &[String], node: &Name) -> io::Result<(Process, pipe::Receiver)> {
    let (program, args) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let mut command = Command::new(program);
    // The agent's own environment may contain its join token.
    command.env_clear().envs([
        ("PATH", PATH_DEFAULT),
        ("LANG", "C.UTF-8"),
        ("KRAKEN_NODE", node.as_str()),
    ]);
    command.envs(std::env::home_dir().map(|home| ("HOME", home))).args(args).current_dir("/");
    command.stdin(Stdio::null());
    Process::spawn_with_output(command)
        .map_err(|error| io::Error::other(format!("cannot run {program}: {error}")))
}

async fn run(
    words: Vec<String>,
    node: Name,
    limit: Duration,
    cancel: &CancellationToken,
) -> io::Result<ShellReply> {
    // The program may be on a file system that hangs.
    let (process, mut reader) = task::spawn_blocking(move || spawn(&words, &node)).await??;
    let mut output = Vec::new();
    let reading = async {
        drop((&mut reader).take(RUN_OUTPUT_BYTES_MAX as u64 + 1).read_to_end(&mut output).await);
        drop(tokio::io::copy(&mut reader, &mut tokio::io::sink()).await);
    };
    let status = with_pipes(end(process, limit, cancel), reading, DRAIN).await;
    let is_truncated = output.len() > RUN_OUTPUT_BYTES_MAX;
    output.truncate(RUN_OUTPUT_BYTES_MAX);
    Ok(ShellReply::Ended {
        status,
        output: String::from_utf8_lossy(&output).into_owned(),
        is_truncated,
    })
}

/// Waits for a command, or kills its process group.
async fn end(
    mut process: Process,
    limit: Duration,
    cancel: &CancellationToken,
) -> Result<i32, String> {
    // A node without a shell must still run commands.
    let _watchdog = process.spawn_watchdog(GRACE).ok();
    let why = match cancel.run_until_cancelled(process.wait(limit)).await {
        Some(Ok(Some(status))) => {
            return status.code().ok_or_else(|| format!("killed by {status}"));
        }
        Some(Err(error)) => return Err(error.to_string()),
        Some(Ok(None)) => format!("timed out after {limit:?}"),
        None => "cancelled".to_owned(),
    };
    process.terminate(GRACE).await;
    Err(why)
}
