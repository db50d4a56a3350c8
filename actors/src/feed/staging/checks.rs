//! Tests the nodes that have a change: runs the checks of policies, and compares resources.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

use kraken_engine::{
    decide::staging::{Checked, DueCheck},
    model::{
        id::{Name, Uid},
        resource::inspection::{Inspected, Inspection},
        shell::{ShellReply, ShellRequest},
        time::whole_ms,
    },
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::shell::Shell;

/// Most checks that run at the same time.
const RUNNING_MAX: usize = 64;
/// After this time a check is killed, and has failed.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How often a check is tried before it has first passed, and the time between those tries.
const FIRST_TRIES: (usize, Duration) = (5, Duration::from_secs(1));

/// A policy and a node.
type Key = (Uid, Uid);

/// The checks of one time of leading. Dropping it abandons those that run.
#[derive(Default)]
pub(super) struct Checks {
    tasks: JoinSet<(Key, Option<Checked>)>,
    running: BTreeSet<Key>,
    /// When each has last ended.
    ended: BTreeMap<Key, Instant>,
    results: BTreeMap<Key, Checked>,
}

impl Checks {
    /// The latest results.
    pub(super) fn results(&mut self) -> BTreeMap<Key, Checked> {
        while let Some(Ok((key, checked))) = self.tasks.try_join_next() {
            self.running.remove(&key);
            self.ended.insert(key, Instant::now());
            self.results.extend(checked.map(|it| (key, it)));
        }
        self.results.clone()
    }

    /// Starts the checks that have waited longest, and forgets those that are no longer due.
    pub(super) fn run(&mut self, shell: &Shell, mut due: Vec<DueCheck>) {
        let keys: BTreeSet<Key> = due.iter().map(|it| it.key).collect();
        self.ended.retain(|key, _| keys.contains(key));
        self.results.retain(|key, _| keys.contains(key));
        due.retain(|it| self.ended.get(&it.key).is_none_or(|at| at.elapsed() >= it.interval));
        due.sort_by_key(|it| (self.ended.get(&it.key).copied(), it.comparison.is_none()));
        for check in due {
            if self.running.len() < RUNNING_MAX && self.running.insert(check.key) {
                let shell = shell.clone();
                self.tasks.spawn(async move { (check.key, run(&shell, &check).await) });
            }
        }
    }
}

/// `None` if the node does not answer, which its link shows.
async fn run(shell: &Shell, check: &DueCheck) -> Option<Checked> {
    let mut result = Ok(());
    for command in &check.commands {
        result = run_command(shell, &check.node, command).await?;
        for _ in (1..FIRST_TRIES.0).take_while(|_| check.is_first) {
            if result.is_err() {
                sleep(FIRST_TRIES.1).await;
                result = run_command(shell, &check.node, command).await?;
            }
        }
        if result.is_err() {
            break;
        }
    }
    let comparison = match &check.comparison {
        Some((at, prefixes)) => compare(shell, &check.node, prefixes).await.map(|it| (*at, it)),
        None => None,
    };
    Some(Checked { revision: check.revision, result, comparison })
}

/// The first resource that differs, or `None` without an answer. What cannot be compared is judged
/// by its last poll.
async fn compare(shell: &Shell, node: &Name, prefixes: &[String]) -> Option<Option<String>> {
    if prefixes.is_empty() {
        return Some(None);
    }
    let request =
        Inspection::Compare { prefixes: prefixes.to_vec(), proposed: None, is_plan: false };
    match shell.ask(node, ShellRequest::Inspect(request)).await {
        ShellReply::Inspected(Inspected::Compared(all)) => {
            let differing = all.iter().find(|it| !it.1.differences.is_empty());
            Some(differing.map(|it| it.0.trim_matches('/').to_owned()))
        }
        _ => None,
    }
}

/// The error leaves out the output, which may hold secrets, because every reader sees it.
async fn run_command(shell: &Shell, node: &Name, command: &[String]) -> Option<Result<(), String>> {
    let (job, timeout_ms) = (RandomState::new().hash_one(node), whole_ms(TIMEOUT));
    let start = ShellRequest::Start { job, command: command.to_vec(), timeout_ms };
    let mut reply = shell.ask(node, start).await;
    while reply == ShellReply::Running {
        reply = shell.ask(node, ShellRequest::Wait(job)).await;
    }
    shell.ask(node, ShellRequest::Cancel(job)).await;
    Some(match reply {
        ShellReply::Ended { status: Ok(0), .. } => Ok(()),
        ShellReply::Ended { status: Ok(status), .. } => Err(format!("exits with status {status}")),
        ShellReply::Ended { status: Err(why), .. } | ShellReply::Failed(why) => {
            Err(format!("cannot be run: {why}"))
        }
        _ => return None,
    })
}
