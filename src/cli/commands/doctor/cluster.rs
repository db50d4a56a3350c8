//! Collects the facts about the cluster, through its API and at the ports of its members.

use futures_util::future::join_all;
use kraken_client::{Client, ClusterView, MemberView};
use kraken_types::view::security::SecurityView;

use super::{
    finding::{Finding, Level},
    machine::Installation,
    probe, rules,
};
use crate::{exit::Failure, remote::logins, terminal::printable::printable};

/// Checks the cluster of a client. `local` is the member on this machine, if the client asks that.
pub(super) async fn check(client: &Client, local: Option<&Installation>) -> Vec<Finding> {
    let mut cluster = match client.cluster().await {
        Ok(cluster) => cluster,
        Err(error) => return vec![unanswered("cluster", error)],
    };
    cluster.members.sort_by(|one, other| one.name.cmp(&other.name));
    let is_ready = client.ready().await.is_ok();
    let mut findings = rules::quorum(&cluster, is_ready);
    if cluster.exclusion.is_some() {
        // Its list of members is outdated.
        return findings;
    }
    let direct = local.and_then(Installation::client).unwrap_or_else(|| client.clone());
    // The loopback address of a member on another machine would mean this machine.
    let is_near = local.is_some() || client.servers().iter().all(|url| is_local(url));
    let members = cluster.members.iter().filter(|member| is_near || !is_local(&member.http));
    let checks =
        members.map(|member| check_member(member, &cluster.node, &direct, local.is_some()));
    findings.extend(join_all(checks).await.into_iter().flatten());
    findings.extend(concerns(&cluster));
    findings.extend(
        join_all(cluster.members.iter().map(|it| trial(client, it))).await.into_iter().flatten(),
    );
    if is_ready {
        match client.raw_get("/v1/security").await.and_then(|it| it.json::<SecurityView>()) {
            Ok(status) => findings.extend(rules::security(&status)),
            Err(error) => findings.push(unanswered("security", error)),
        }
    }
    findings
}

/// The member on this machine may be in another cluster than the one that a login names.
pub(super) async fn check_local_quorum(socket: &Client) -> Option<Finding> {
    let cluster = socket.cluster().await.ok()?;
    let message = format!("{}, the member on this machine, has no quorum", cluster.node);
    let fix = "start the members of its cluster that are down, and check the network to them";
    rules::exclusion(&cluster)
        .or_else(|| cluster.leader.is_none().then(|| Level::Failed.of("cluster", message, fix)))
}

fn is_local(url: &str) -> bool {
    ["unix:", "//127.", "//[::1]", "//localhost"].iter().any(|part| url.contains(part))
}

fn concerns(cluster: &ClusterView) -> impl Iterator<Item = Finding> {
    cluster
        .concerns
        .iter()
        .map(|it| Level::Warning.of("member", printable(&it.message).to_string(), &it.fix))
}

/// Only admins can see a trial.
async fn trial(client: &Client, MemberView { name, state, .. }: &MemberView) -> Option<Finding> {
    state.as_ref().filter(|it| *it == "up")?;
    client.upgrade_state(name).await.ok().filter(|it| it.on_trial || it.restarting)?;
    let fix = "wait for `kraken upgrade`; if that has ended, the member rolls back by itself";
    Some(Level::Warning.of("version", format!("{name} is testing a new binary"), fix))
}

/// Only members need to reach the Raft and sync ports. `asked` has reported its concerns already.
async fn check_member(
    member: &MemberView,
    asked: &str,
    client: &Client,
    from_member: bool,
) -> Vec<Finding> {
    let (name, http) = (&member.name, logins::address(&member.http).unwrap_or_default());
    let mut ports = vec![http.as_str()];
    if from_member {
        ports.extend([member.raft.as_str(), member.sync.as_str()]);
    }
    let reached = join_all(ports.into_iter().map(async |it| (it, probe::connect(it).await))).await;
    let mut findings = vec![rules::member_ports(name, &reached)];
    if reached.first().is_some_and(|(_, outcome)| outcome.is_ok()) {
        findings.push(rules::clock(name, probe::clock_offset(&http).await));
        let has_tls = client.servers().iter().any(|url| url.starts_with("https:"));
        let url = if has_tls { format!("https://{http}") } else { member.http.clone() };
        let version = probe::version(client, &url).await;
        findings.push(rules::version(name, version.map_err(|error| error.to_string())));
        if name != asked
            && let Ok(other) = client.like(&[&url], client.settings().clone())
        {
            findings.extend(other.cluster().await.iter().flat_map(concerns));
        }
    }
    findings
}

/// A failed request, with the advice that every other command gives for it.
fn unanswered(check: &'static str, error: kraken_client::Error) -> Finding {
    let level = if error.code() == Some("forbidden") { Level::Skipped } else { Level::Failed };
    let words = Failure::from(error).words().unwrap_or_default();
    let (message, fix) = words.split_once("\n  ").unwrap_or((&words, "check your login"));
    level.of(check, message, fix.replace("\n  ", " "))
}
