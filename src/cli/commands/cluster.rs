//! `kraken cluster`: the quorum: who votes, who leads, who comes and goes.

mod confirm;
mod recover;
pub(super) mod snapshot;
mod unprotect;

use std::time::{Duration, SystemTime};

use clap::Subcommand;
use kraken_client::{Client, Error, Settings};
use kraken_types::view::cluster::{ClusterView, MemberView};

use crate::{
    cli::{complete, selection::name_of},
    exit::Failure,
    terminal::{
        age,
        console::Console,
        look::Look,
        output::{Format, Output, json, lines, yaml},
        printable::printable,
        table,
    },
};

/// How long a quorum that serves takes to answer, at most.
const SERVES_WITHIN: Duration = Duration::from_secs(2);

/// Manage the quorum and its backups
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

/// What to do with the quorum.
#[derive(Debug, Subcommand)]
enum Verb {
    /// Show the members, the leader, and whether a member can be restarted safely
    Status {
        #[command(flatten)]
        output: Output,
    },
    /// Create a cluster, with the connected server as its first member
    Init,
    /// Make the connected server join a cluster
    Join {
        /// The Raft addresses of members of that cluster
        #[arg(required = true, value_name = "HOST:PORT")]
        via: Vec<String>,
        /// Join as a learner, which replicates all data but does not vote until it is promoted
        #[arg(long)]
        learner: bool,
    },
    /// Make a learner a voter
    Promote {
        /// The name or ID of the member
        #[arg(value_parser = name_of::<String>("member"), add = complete::members())]
        member: String,
    },
    /// Remove a member from the quorum, whether or not it is running
    Remove {
        /// The name or ID of the member
        #[arg(value_parser = name_of::<String>("member"), add = complete::members())]
        member: String,
    },
    /// Transfer leadership to another member
    Leader {
        /// The name or ID of the member
        #[arg(value_parser = name_of::<String>("member"), add = complete::members())]
        to: String,
    },
    /// Save, verify and restore backups
    #[command(subcommand)]
    Snapshot(snapshot::Verb),
    Recover(recover::Args),
    Confirm(confirm::Args),
    Unprotect(unprotect::Args),
}

impl Args {
    /// Shows or changes.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        match self.verb {
            Verb::Status { output } => {
                let is_for_people = matches!(output.output, Format::Table | Format::Wide);
                let mut quorum = client.cluster().await?;
                let is_down = is_for_people && quorum.cluster.is_some() && !serves(client).await;
                if is_down {
                    // The member may have heard from the others meanwhile.
                    quorum = client.cluster().await.unwrap_or(quorum);
                }
                quorum.members.sort_by(|one, other| one.name.cmp(&other.name));
                console.print(render(&quorum, output.output, console.look())?)?;
                for it in quorum.concerns.iter().chain(&quorum.exclusion).filter(|_| is_for_people)
                {
                    console.note(format!("warning: {}\n  {}", printable(&it.message), it.fix));
                }
                if is_down && quorum.exclusion.is_none() {
                    console.note(NO_QUORUM);
                }
                Ok(())
            }
            Verb::Init => {
                let member = client.cluster_init().await?;
                console.print(format!("the cluster is created, member {member}"))
            }
            Verb::Join { via, learner } => {
                let member = client.cluster_join(&via, learner).await?;
                let role = if learner { "learner" } else { "member" };
                console.print(format!("joined as {role} {member}"))
            }
            Verb::Promote { member } => {
                client.cluster_promote(&member).await.map_err(named)?;
                console.print(format!("member {member} is now a voter"))
            }
            Verb::Remove { member } => {
                client.cluster_remove(&member).await.map_err(named)?;
                console.print(format!("member {member} is removed"))
            }
            Verb::Leader { to } => {
                client.cluster_leader(&to).await.map_err(named)?;
                console.print(format!("member {to} is now the leader"))
            }
            Verb::Snapshot(verb) => verb.run(client, console).await,
            Verb::Recover(args) => args.run(console).await,
            Verb::Confirm(args) => args.run(client, console).await,
            Verb::Unprotect(args) => args.run(client, console).await,
        }
    }
}

/// What is told of a quorum that does not serve.
const NO_QUORUM: &str =
    "the quorum does not answer: a majority of its members must run and reach each other
  start those that are down; if they are permanently lost: kraken cluster recover --help";

/// Whether the quorum serves now. What a member says of it does not tell that: it names the leader
/// that it knew last until there is another one.
pub(super) async fn serves(client: &Client) -> bool {
    let once = Settings { timeout: SERVES_WITHIN, patience: Duration::ZERO, ..Settings::default() };
    match client.like(&client.servers(), once) {
        Ok(client) => client.raw_get("/v1/nodes?limit=1&view=cfg").await.is_ok(),
        Err(_) => false,
    }
}

/// Says where the names of members stand.
fn named(error: Error) -> Failure {
    let is_unknown = error.code() == Some("no_such_thing");
    let failure = Failure::from(error);
    if is_unknown { failure.hint("list the voters: kraken cluster status") } else { failure }
}

fn render(quorum: &ClusterView, format: Format, look: Look) -> Result<String, Failure> {
    match format {
        Format::Json => json(quorum),
        Format::Yaml => yaml(quorum),
        Format::Name => {
            Ok(lines(quorum.members.iter().map(|member| format!("member/{}", member.name))))
        }
        Format::Table | Format::Wide => Ok(describe(quorum, SystemTime::now(), look)),
    }
}

fn describe(quorum: &ClusterView, now: SystemTime, look: Look) -> String {
    let Some(cluster) = quorum.cluster else {
        return format!(
            "{} is not in a cluster yet; create one with `kraken cluster init`, or join one with \
             `kraken cluster join HOST:PORT`\n",
            quorum.node
        );
    };
    let leader = quorum.leader_name.as_deref().unwrap_or("nobody");
    let head = format!(
        "cluster {cluster:x}, term {}, revision {}, led by {leader}, as {} sees it\n\n",
        quorum.term, quorum.revision, quorum.node
    );
    let mut rows =
        table::table(["MEMBER", "ID", "ROLE", "STATE", "HELD", "HTTP", "RAFT", "SYNC", "VERSION"]);
    for member in &quorum.members {
        let role = match (Some(member.id) == quorum.leader, member.voter) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        };
        let held = match (member.matched, Some(member.id) == quorum.member) {
            (Some(held), _) => held.to_string(),
            (None, true) => quorum.last_log.to_string(),
            (None, false) => String::new(),
        };
        let id = member.id.to_string();
        rows.row(
            [
                &member.name,
                &id,
                role,
                &state(member, now),
                &held,
                &member.http,
                &member.raft,
                &member.sync,
                member.version.as_deref().unwrap_or_default(),
            ]
            .map(table::text),
        );
    }
    let advice = quorum.restart_advice.as_ref();
    let advice = advice.map_or_default(|advice| format!("\n{advice}\n"));
    head + &rows.render(look) + &advice + &levels(quorum)
}

/// How a member is, and since when, as far as its leader knows.
fn state(member: &MemberView, now: SystemTime) -> String {
    let state = member.state.clone().unwrap_or_default();
    match &member.away_since {
        Some(since) => format!("{state} for {}", age::since(since, now)),
        None => state,
    }
}

/// Says which members know a higher feature level than the one that is in use.
fn levels(quorum: &ClusterView) -> String {
    let newer = quorum.members.iter().filter(|member| member.level > quorum.level);
    let newer: Vec<&str> = newer.map(|member| member.name.as_str()).collect();
    if newer.is_empty() {
        return String::new();
    }
    let (level, is_everywhere) = (quorum.level, newer.len() == quorum.members.len());
    if is_everywhere {
        return format!(
            "\nfeature level {level} is in use, and every member supports a higher one; to enable \
             it for good: kraken upgrade --finish\n"
        );
    }
    let newer = newer.join(", ");
    format!(
        "\nfeature level {level} is in use until every member supports a higher one; so far: \
         {newer}\n"
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_quorum_is_a_table() {
        let member = |id: u64, name: &str, voter: bool, matched: Option<u64>| {
            json!({
                "id": id, "name": name, "raft": "h:1", "http": "http://h:2", "sync": "h:3",
                "level": if name == "m3" { 2 } else { 1 }, "voter": voter, "matched": matched,
                "state": if name == "m2" { "away" } else { "up" },
                "version": (name != "m2").then_some("0.1.0 (ab12)"),
                "awaySince": (name == "m2").then_some("1970-01-01T00:00:18.000Z"),
            })
        };
        let quorum: ClusterView = serde_json::from_value(json!({
            "cluster": 255, "member": 1, "role": "LEADER", "term": 3, "leader": 1,
            "revision": 20, "applied": 20, "lastLog": 21, "node": "m1", "version": "0.1.0",
            "leaderName": "m1", "epoch": 1, "level": 1,
            "members": [
                member(1, "m1", true, None), member(4, "m2", true, Some(21)),
                member(9, "m3", false, Some(2)),
            ],
            "mayRestart": false, "restartAdvice": "no other member may be restarted now: why not",
        }))
        .unwrap();
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(30);
        insta::assert_snapshot!(describe(&quorum, now, Look::default()), @r"
        cluster ff, term 3, revision 20, led by m1, as m1 sees it

        MEMBER   ID   ROLE      STATE          HELD   HTTP         RAFT   SYNC   VERSION
        m1       1    leader    up             21     http://h:2   h:1    h:3    0.1.0 (ab12)
        m2       4    voter     away for 12s   21     http://h:2   h:1    h:3    -
        m3       9    learner   up             2      http://h:2   h:1    h:3    0.1.0 (ab12)

        no other member may be restarted now: why not

        feature level 1 is in use until every member supports a higher one; so far: m3
        ");
        let alone = ClusterView { cluster: None, ..quorum };
        assert!(describe(&alone, now, Look::default()).starts_with("m1 is not in a cluster yet"));
    }
}
