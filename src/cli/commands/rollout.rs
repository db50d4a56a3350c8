//! `kraken rollout`.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use hyper::Method;
use kraken_client::{Call, Client};
use kraken_engine::model::{id::Name, nodeset};
use kraken_types::view::{
    List,
    plan::DryRun,
    site::{RolloutRecordView, RolloutView},
    write::{Warned, Written},
};
use tokio::time::sleep;

use crate::{
    cli::selection::name_of,
    exit::{Exit, Failure},
    terminal::{
        age,
        console::Console,
        output::{Format, Output, json, lines, named, yaml},
        table,
    },
};

/// Show, pause, resume, retry and undo staged rollouts
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Show which nodes have the latest change
    Status {
        /// The policy; all by default
        #[arg(value_parser = name_of::<Name>("policy"))]
        policy: Option<Name>,
        /// Wait until no rollout advances by itself; exit with status 1 unless all are done
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Pause a rollout: no further node starts until it is resumed
    Pause(Target),
    /// Resume a paused rollout
    Resume(Target),
    /// Try a failed or reverted change again
    Retry(Target),
    /// List the latest rollouts of a policy, and what has become of each
    History {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        output: Output,
    },
    /// Restore the profiles and nodes that the latest rollout changed
    Undo {
        #[command(flatten)]
        target: Target,
        /// Take back this write of `kraken rollout history` instead
        #[arg(long)]
        revision: Option<u64>,
        /// Show the plan, and change nothing
        #[arg(long)]
        plan: bool,
    },
}

#[derive(Debug, clap::Args)]
struct Target {
    /// The policy; not needed if there is only one
    #[arg(value_parser = name_of::<Name>("policy"))]
    policy: Option<Name>,
}

impl Target {
    /// The rollout of the policy that is named, or else of the only one. Policies with the default
    /// scope count beside one with scope all only while they are under way.
    async fn rollout(&self, client: &Client) -> Result<RolloutView, Failure> {
        let mut all = rollouts(self.policy.as_ref(), client).await?;
        if all.iter().any(|it| it.scope.is_none()) {
            all.retain(|it| it.scope.is_none() || it.state != "Done");
        }
        let [rollout] = &all[..] else {
            let names: Vec<&str> = all.iter().map(|it| it.policy.as_str()).collect();
            return Err(Failure::usage(format!("name one of the policies {}", names.join(", "))));
        };
        Ok(rollout.clone())
    }
}

impl Args {
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (target, action) = match self.action {
            Action::Status { policy, wait, output } => {
                return status(policy.as_ref(), wait, output, client, console).await;
            }
            Action::History { target, output } => {
                return history(&target.rollout(client).await?.policy, output, client, console)
                    .await;
            }
            Action::Retry(target) => (target, "retry"),
            Action::Pause(target) => (target, "pause"),
            Action::Resume(target) => (target, "resume"),
            Action::Undo { target, revision, plan } => {
                return undo(
                    &target.rollout(client).await?.policy,
                    revision,
                    plan,
                    client,
                    console,
                )
                .await;
            }
        };
        let RolloutView { policy, state, failed, .. } = target.rollout(client).await?;
        let response =
            client.send(Call::new(Method::POST, format!("/v1/rollouts/{policy}/{action}"))).await?;
        console.print(match action {
            "resume" if state == "Done" => format!("policy {policy} has no rollout to resume"),
            "resume" if !response.json::<Warned<Written>>()?.warnings.is_empty() => {
                format!("the rollout of policy {policy} still waits")
            }
            "retry" if failed.is_empty() || state == "Done" => {
                format!("policy {policy} has no failed change to retry")
            }
            "pause" | "resume" => format!("the rollout of policy {policy} is {action}d"),
            _ => format!("the failed changes of policy {policy} are tried again"),
        })
    }
}

async fn undo(
    policy: &str,
    revision: Option<u64>,
    plans: bool,
    client: &Client,
    console: &Console,
) -> Result<(), Failure> {
    let query = [revision.map(|it| format!("revision={it}")), plans.then(|| "dryRun=plan".into())];
    let query = query.into_iter().flatten().collect::<Vec<_>>().join("&");
    let path = format!("/v1/rollouts/{policy}/undo?{query}");
    let response = client.send(Call::new(Method::POST, path.trim_end_matches('?'))).await?;
    if plans {
        super::plan::print_whole(&response.json::<DryRun>()?, console)
    } else {
        console.print(super::set::report(&response.json()?))
    }
}

async fn rollouts(policy: Option<&Name>, client: &Client) -> Result<Vec<RolloutView>, Failure> {
    let mut all = client.raw_get("/v1/rollouts").await?.json::<List<RolloutView>>()?.items;
    all.retain(|it| policy.is_none_or(|name| name.as_str() == it.policy));
    if all.is_empty() {
        let name = policy.map_or_default(|name| format!(" {name}"));
        return Err(Failure::failed(format!(
            "there is no policy{name} with a canary or scope all"
        ))
        .hint("see kraken get policy"));
    }
    Ok(all)
}

async fn history(
    policy: &str,
    output: Output,
    client: &Client,
    console: &Console,
) -> Result<(), Failure> {
    let answer = client.raw_get(&format!("/v1/rollouts/{policy}/history")).await?;
    let all = answer.json::<List<RolloutRecordView>>()?.items;
    let mut rows =
        table::table(["REVISION", "AGE", "AUTHOR", "NODES", "RESULT", "CHANGES", "NOTE"]);
    for it in &all {
        let more = (it.more_paths > 0).then(|| format!("{} more", it.more_paths));
        let changes = it.paths.iter().cloned().chain(more).collect::<Vec<_>>().join(", ");
        let note = it.note.iter().chain(&it.failure).cloned().collect::<Vec<_>>().join("; ");
        let (revision, age) = (it.revision.to_string(), age::since(&it.at, SystemTime::now()));
        let cells = [
            revision,
            age,
            it.author.clone(),
            it.nodes.to_string(),
            it.result.clone(),
            changes,
            note,
        ];
        rows.row(cells.map(table::text));
    }
    console.print(match output.output {
        Format::Json => json(&all)?,
        Format::Yaml => yaml(&all)?,
        Format::Name => lines(all.iter().map(|it| it.revision.to_string())),
        Format::Table | Format::Wide if all.is_empty() => {
            format!("policy {policy} has rolled out nothing yet")
        }
        Format::Table | Format::Wide => rows.render(console.look_of(output.output)),
    })
}

async fn status(
    policy: Option<&Name>,
    waits: bool,
    output: Output,
    client: &Client,
    console: &Console,
) -> Result<(), Failure> {
    let mut all = rollouts(policy, client).await?;
    while waits
        && all.iter().any(|it| matches!(it.state.as_str(), "Running" | "Baking" | "Scheduled"))
    {
        sleep(Duration::from_millis(250)).await;
        all = rollouts(policy, client).await?;
    }
    console.print(match output.output {
        Format::Json => json(&all)?,
        Format::Yaml => yaml(&all)?,
        Format::Name => lines(all.iter().map(|it| &it.policy)),
        Format::Table | Format::Wide => all.iter().map(describe).collect::<Vec<_>>().join("\n"),
    })?;
    // A change without a bake may be done before its nodes fail.
    let has_failed =
        |it: &RolloutView| !it.failed.is_empty() && (it.updated.is_empty() || it.reason.is_some());
    if waits && all.iter().any(|it| it.state != "Done" || has_failed(it)) {
        Err(Failure::silent(Exit::Failed))
    } else {
        Ok(())
    }
}

fn describe(rollout: &RolloutView) -> String {
    let RolloutView { policy, state, updated, in_flight, waiting, skipped, .. } = rollout.clone();
    let mut rows = vec![
        ("policy", policy),
        ("state", state),
        ("updated", updated),
        ("in flight", in_flight),
        ("waiting", waiting),
        ("skipped", skipped),
    ];
    let mut errors: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (node, error) in &rollout.failed {
        errors.entry(error).or_default().push(node);
    }
    rows.extend(
        errors
            .into_iter()
            .map(|(error, nodes)| ("failed", format!("{}: {error}", nodeset::fold(nodes)))),
    );
    if rollout.state == "Stopped" && rollout.scope.is_none() {
        let cause = rollout.reason.as_ref().and_then(|it| it.split(';').next());
        rows.extend(cause.map(|it| ("reason", it.to_owned())));
        let policy = &rollout.policy;
        let next = format!(
            "apply a correction, or run `kraken rollout undo {policy}` or `kraken rollout retry \
             {policy}`"
        );
        rows.push(("next", next));
    } else {
        rows.extend(rollout.reason.clone().map(|it| ("reason", it)));
    }
    named(rows)
}
