//! `kraken wait`: waits for a condition. A status counts only if it is about the latest write, and
//! that of a node or a task only once an agent has confirmed it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use kraken_client::Client;
use kraken_engine::model::{
    manifest::NODE_KIND,
    nodeset,
    workload::{CLUSTER, MACHINE, SOLO, TASK},
};
use kraken_types::view::ObjectView;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::{
    cli::{
        complete,
        selection::{Scope, Word},
    },
    exit::{Exit, Failure},
    remote::{
        confirmation::{unconfirmed_nodes, unconfirmed_tasks},
        fleet::{is_attached, is_converged, patient},
        objects::Objects,
        standing::Standing,
    },
    terminal::{age, console::Console},
};

/// The longest interval of polls that are quick.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The longest pause after a poll that was slow.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The pause between polls at first. It grows with the time waited.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// How long nodes get to confirm their status, even if the timeout ends sooner.
const PROBE_MAX: Duration = Duration::from_secs(3);
/// The fields that a poll needs. A node can have tens of thousands of paths.
const FIELDS: &str = "status,frozen,labels,dsc/link";
/// How long one look may take, where nothing is waited for.
const LOOK_MAX: Duration = Duration::from_secs(1);

/// Wait until objects have converged, are attached or are deleted
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The objects: n1, 'n[1-64,70]', @rack=r1, KIND NAME or KIND/NAME
    #[arg(value_name = "OBJECT", required_unless_present = "selector", add = complete::which())]
    words: Vec<Word>,
    #[command(flatten)]
    scope: Scope,
    /// The condition to wait for
    #[arg(long, value_name = "CONDITION", default_value = "converged")]
    r#for: Condition,
    /// How long to wait, such as 30s or 5m
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = age::read)]
    timeout: Duration,
}

/// What is waited for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Condition {
    /// The actual state equals the desired state
    Converged,
    /// Attached to a member
    Attached,
    /// The object no longer exists
    Deleted,
}

impl Condition {
    fn done(self) -> &'static str {
        match self {
            Self::Converged => "have converged",
            Self::Attached => "are attached",
            Self::Deleted => "are gone",
        }
    }

    fn holds(self, node: &ObjectView) -> bool {
        match self {
            Self::Converged => is_converged(node),
            Self::Attached => is_attached(node),
            Self::Deleted => false,
        }
    }
}

/// The pause after a poll. Listing a large fleet takes the members' time from converging it, so a
/// slow poll is followed by a pause of twice its duration.
fn pause(waited: Duration, poll: Duration) -> Duration {
    let usual = (waited / 10).max(poll).max(PAUSE_MIN);
    if poll < LOOK_INTERVAL / 2 {
        usual.min(LOOK_INTERVAL.saturating_sub(poll))
    } else {
        (poll * 2).min(PAUSE_MAX)
    }
}

/// Gives a created cluster the status of its servers while those have not converged.
async fn include_servers(client: &Client, clusters: &mut [ObjectView]) -> Result<(), Failure> {
    let machines = client.get_fields(MACHINE, &Objects::listed(None), Some(FIELDS)).await;
    let machines = match machines {
        Err(error) if error.code() == Some("forbidden") => return Ok(()),
        result => result?.items,
    };
    for machine in machines.into_iter().filter(|it| !is_converged(it)) {
        let owner = (&machine.namespace, machine.name.strip_suffix("-infra"));
        if let Some(it) = clusters.iter_mut().find(|it| (&it.namespace, Some(&*it.name)) == owner) {
            (it.status, it.revision) = (machine.status, machine.revision);
        }
    }
    Ok(())
}

impl Args {
    /// Polls until the condition holds or the time is up.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let start = Instant::now();
        // A timeout of 0 asks for the present state, which takes a moment to fetch.
        let mut deadline = start + self.timeout.max(LOOK_MAX);
        let chosen = timeout_at(deadline, self.scope.objects(client, &self.words)).await;
        let (kind, nodes) = chosen.map_err(|_| self.no_answer())??;
        let (mut progress, mut client) = (console.progress(), client.clone());
        let what = format!("{kind}s {}", self.r#for.done());
        let is_task = [TASK, SOLO].contains(&kind.as_str()) && self.r#for == Condition::Converged;
        let mut is_confirmed = !is_task && (kind != NODE_KIND || self.r#for == Condition::Deleted);
        let (mut standing, mut doubts) = (None::<Standing>, BTreeMap::new());
        let (mut seen, mut repoll_at) = (BTreeSet::new(), start + PROBE_MAX);
        let is_polled = kind == NODE_KIND && self.r#for == Condition::Converged;
        while Instant::now() < deadline {
            let begun = Instant::now();
            let now = timeout_at(deadline, self.look(&client, &kind, &nodes, &mut seen)).await;
            let Some(mut now) = now.ok().transpose()? else { break };
            if now.is_done() && is_confirmed {
                drop(progress);
                return self.report_success(console, &kind, &now);
            }
            if now.is_done() {
                if doubts.is_empty() {
                    deadline = deadline.max(Instant::now() + PROBE_MAX);
                } else if standing.as_ref().is_some_and(|it| it.total != now.total) {
                    // The unconfirmed nodes may have left the selector.
                    doubts.clear();
                }
                let probe = self.confirm(&client, &kind, &nodes, &doubts);
                let rest = timeout_at(deadline, probe).await;
                let Some(rest) = rest.ok().transpose()? else { break };
                doubts = rest;
                // The status that the nodes have confirmed may be newer than this one.
                if doubts.is_empty() {
                    is_confirmed = true;
                    continue;
                }
                now.mark_unconfirmed(&doubts);
            }
            progress.detail(&what, now.done, now.total, &now.slowest(SystemTime::now()));
            let is_due = is_polled && !now.resting.is_empty() && Instant::now() >= repoll_at;
            let resting = is_due.then(|| nodeset::fold(now.resting.iter().map(String::as_str)));
            if standing.replace(now).is_none() {
                client = patient(&client)?;
            }
            if let Some(names) = resting {
                // A quiet node notices a repair by hand only when it is asked to poll.
                let probe = unconfirmed_nodes(&client, &names, nodes.which(), true);
                drop(timeout_at(deadline, probe).await);
                repoll_at = Instant::now() + PROBE_MAX.max(start.elapsed() / 4);
            }
            sleep_until(deadline.min(Instant::now() + pause(start.elapsed(), begun.elapsed())))
                .await;
        }
        Err(standing.map_or_else(|| self.no_answer(), |it| self.timed_out(&kind, &it)))
    }

    /// Asks agents to confirm the status of nodes or tasks, and returns the remaining `doubts`.
    async fn confirm(
        &self,
        client: &Client,
        kind: &str,
        objects: &Objects,
        doubts: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, Failure> {
        if kind != NODE_KIND {
            return unconfirmed_tasks(client, kind, objects).await;
        }
        // Only those are asked again, as one probe may not reach a whole fleet.
        let names = doubts.values().map(String::as_str).collect::<Vec<_>>().join(",");
        unconfirmed_nodes(client, &names, objects.which(), self.r#for == Condition::Converged).await
    }

    fn report_success(&self, console: &Console, kind: &str, now: &Standing) -> Result<(), Failure> {
        if self.r#for == Condition::Converged {
            now.remarks().for_each(|it| console.note(it));
        }
        if now.total == 0 {
            console.note(format!("no {kind} matches; check the selector if you expected some"));
        }
        console.print(format!("{0} of {0} {kind}s {1}", now.total, self.r#for.done()))
    }

    /// Polls how far the objects are. `seen` collects the uids of those that are to be deleted.
    async fn look(
        &self,
        client: &Client,
        kind: &str,
        nodes: &Objects,
        seen: &mut BTreeSet<String>,
    ) -> Result<Standing, Failure> {
        let mut found =
            client.get_fields(kind, &Objects::listed(Some(nodes)), Some(FIELDS)).await?;
        if kind == CLUSTER && self.r#for == Condition::Converged {
            include_servers(client, &mut found.items).await?;
        }
        if self.r#for == Condition::Deleted && nodes.names().is_none() {
            seen.extend(found.items.iter().map(|it| it.uid.clone()));
            if found.items.is_empty() && !seen.is_empty() {
                // They may only have lost their labels.
                found = client.get_fields(kind, &Objects::listed(None), Some(FIELDS)).await?;
                found.items.retain(|it| seen.contains(&it.uid));
            }
        }
        let mut standing = Standing::of(&found.items, |node| self.r#for.holds(node));
        if self.r#for == Condition::Deleted {
            standing.gone(nodes.names().map_or(seen.len(), <[_]>::len));
        } else {
            nodes.require(client, kind, &found).await?;
            nodes.require_any(kind, &found.items)?;
        }
        Ok(standing)
    }

    fn no_answer(&self) -> Failure {
        Failure::new(Exit::TimedOut, format!("no answer within {}", age::span(self.timeout)))
    }

    /// Says how many are not there and why, most first.
    fn timed_out(&self, kind: &str, standing: &Standing) -> Failure {
        let after = age::span(self.timeout);
        let (done, total) = (standing.done, standing.total);
        let words = format!("after {after} only {done} of {total} {kind}s {}", self.r#for.done());
        Failure::new(Exit::TimedOut, words).hint(standing.told())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    fn node(name: &str, revision: u64, status: Json) -> ObjectView {
        serde_json::from_value(json!({
            "kind": "node", "name": name, "uid": name, "revision": revision,
            "created": "1970-01-01T00:00:00.000Z", "dsc": { "link": "UP" }, "status": status,
        }))
        .unwrap()
    }

    fn status(phase: &str, revision: u64, error: Option<&str>) -> Json {
        json!({
            "phase": phase, "revision": revision, "step": "service/Start(web)", "reason": null,
            "waitsFor": null, "since": "1970-01-01T00:00:00.000Z", "attempts": 1,
            "lastError": error, "nextRetry": null,
        })
    }

    #[test]
    fn a_node_counts_once_its_decider_reports_the_write() {
        let nodes = [
            node("n1", 5, status("Converged", 5, None)),
            node("n2", 5, status("Converged", 4, None)),
            node("n3", 5, status("BackingOff", 5, Some("no such file"))),
            node("n4", 5, status("BackingOff", 5, Some("no such file"))),
            node("n5", 5, Json::Null),
        ];
        let standing = Standing::of(&nodes, |node| Condition::Converged.holds(node));
        assert_eq!(standing.resting.len(), 0);
        let slowest = standing.slowest(SystemTime::UNIX_EPOCH + Duration::from_secs(9));
        assert_eq!(slowest, "n2 for 9s: it has not received the last change yet");
        assert_eq!((standing.done, standing.total), (1, 5));
        let args = Args {
            words: Vec::new(),
            scope: Scope::of_kind("node", None),
            r#for: Condition::Converged,
            timeout: Duration::from_secs(30),
        };
        let failure = args.timed_out("node", &standing);
        assert_eq!(failure.exit(), Exit::TimedOut);
        insta::assert_snapshot!(failure.words().unwrap(), @r"
        after 30s only 1 of 5 nodes have converged
          n[3-4]: BackingOff at service/Start(web): no such file
          n2: it has not received the last change yet
          n5: its agent has not reported yet
          failed steps are retried automatically; to retry now: kraken retry n3
          what it waits for, and who must act: kraken why n2
        ");
    }

    #[test]
    fn slow_polls_leave_the_members_time_for_other_work() {
        let ms = Duration::from_millis;
        for (waited, poll, expected) in
            [(0, 2, 10), (60_000, 50, 200), (0, 900, 1_800), (0, 9_000, 5_000)]
        {
            assert_eq!(pause(ms(waited), ms(poll)), ms(expected));
        }
    }

    #[test]
    fn attached_and_deleted_are_conditions_of_their_own() {
        let node = node("n1", 5, Json::Null);
        assert!(Condition::Attached.holds(&node));
        assert!(!Condition::Deleted.holds(&node));
    }
}
