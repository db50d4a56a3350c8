//! Turns facts into findings. Nothing here reads the machine or the network.

#[cfg(test)]
mod tests;

use std::{io::ErrorKind, net::SocketAddr, path::Path, time::Duration};

use kraken_client::ClusterView;
use kraken_http::boot::NetworkError;
use kraken_types::view::security::{KeyState, SecurityView};

use super::finding::{
    Finding,
    Level::{Failed, Skipped, Warning},
};
use crate::{
    cli::commands::setup::role::Role,
    config::Config,
    daemon::{self, local::AgentStatus},
    terminal::{age, printable::printable},
};

const MIB: u64 = 1 << 20;
const DAY_SECONDS: u64 = 86_400;
/// The `Date` header has whole seconds, and may be a second old.
const CLOCK_WARNING_SECONDS: u64 = 3;
/// A parent rejects the reports of a node whose clock is further ahead.
const CLOCK_FAILURE_SECONDS: u64 = 10;
/// Certificates are renewed 10 days before they expire.
const CERTIFICATE_WARNING_SECONDS: u64 = 9 * DAY_SECONDS;
const CA_WARNING_SECONDS: u64 = 90 * DAY_SECONDS;
/// The time between the two dates of a CA's certificate, which begins an hour before its creation.
const CA_LIFETIME_SECONDS: u64 = 3_653 * DAY_SECONDS + 3_600;
const VERSION: &str = env!("CARGO_PKG_VERSION");
const ENABLE_NTP: &str = "install chrony, or run `timedatectl set-ntp true`";

/// An address, and why it cannot be reached if it cannot.
pub(super) type Reached<'a> = (&'a str, Result<(), String>);

fn span(seconds: u64) -> String {
    age::span(Duration::from_secs(seconds))
}

pub(super) fn config(file: &Path, config: &Config) -> Finding {
    let file = file.display();
    if config.cluster.init && !config.raft.listener.listen.ip().is_loopback() {
        let message = "cluster.init is set: after a loss of data this member creates a new cluster";
        return Warning.of("config", message, format!("delete that line from {file}"));
    }
    Finding::ok("config", format!("{file} is valid"))
}

/// `is_replaced` is `None` if the process does not run.
pub(super) fn service(role: Role, is_replaced: Option<bool>) -> Finding {
    let unit = role.unit();
    match is_replaced {
        Some(false) => Finding::ok("service", format!("{unit} is running")),
        Some(true) => Warning.of(
            "version",
            format!("{unit} still runs a program that has since been replaced"),
            format!("run `systemctl restart {unit}`, on one member at a time"),
        ),
        None => Failed.of(
            "service",
            format!("{unit} is not running"),
            format!("run `systemctl start {unit}`; if that fails, read `journalctl -u {unit}`"),
        ),
    }
}

pub(super) fn autostart(role: Role, state: &str) -> Finding {
    let unit = role.unit();
    if state == "enabled" {
        return Finding::ok("boot", format!("{unit} starts at boot"));
    }
    let message = format!("{unit} does not start at boot: it is {state}");
    Warning.of("boot", message, format!("run `systemctl enable {unit}`"))
}

pub(super) fn listening(
    role: Role,
    key: &str,
    listen: SocketAddr,
    outcome: Result<(), String>,
) -> Finding {
    match outcome {
        Ok(()) => Finding::ok("port", format!("{listen} ({key}) accepts connections")),
        Err(why) => Failed.of(
            "port",
            format!("cannot connect to {listen} ({key}): {why}"),
            format!("if you changed {key}, restart {}; else check the firewall", role.unit()),
        ),
    }
}

pub(super) fn free_port(key: &str, listen: SocketAddr, error: Option<ErrorKind>) -> Finding {
    match error {
        None => Finding::ok("port", format!("{listen} ({key}) is free")),
        Some(ErrorKind::AddrInUse) => Failed.of(
            "port",
            format!("another process uses {listen} ({key})"),
            format!("find it with `ss -ltnp` and stop it, or change {key}"),
        ),
        Some(error) => Failed.of(
            "port",
            format!("cannot listen on {listen} ({key}): {error}"),
            format!(
                "set {key} to an address that `ip address` lists, and a port above 1023; if the \
                 machine has moved, also correct each `advertise`"
            ),
        ),
    }
}

pub(super) fn boot_ports(error: Option<NetworkError>) -> Finding {
    let Some(error) = error else {
        return Finding::ok("port", "the UDP ports for network boot are free");
    };
    let (level, fix) = match error.source.kind() {
        ErrorKind::PermissionDenied => (Skipped, "run kraken doctor as root"),
        _ => (Failed, daemon::boot::remedy(&error)),
    };
    level.of("port", format!("{error}: {}", error.source), fix)
}

pub(super) fn member_ports(name: &str, reached: &[Reached<'_>]) -> Finding {
    let closed = reached.iter().filter_map(|(address, outcome)| {
        outcome.as_ref().err().map(|why| format!("{address}: {why}"))
    });
    let closed: Vec<String> = closed.collect();
    if closed.is_empty() {
        return Finding::ok("port", format!("{name} is reachable"));
    }
    Failed.of(
        "port",
        format!("cannot reach {name} at {}", closed.join("; ")),
        format!("run `kraken doctor` on {name}; if it passes, open the firewall for this machine"),
    )
}

/// Judges what a running agent reports about itself.
pub(super) fn attachment(status: &std::io::Result<AgentStatus>) -> Vec<Finding> {
    let restart = "run `systemctl restart kraken-agent`";
    let status = match status {
        Ok(status) => status,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let message = "the running agent does not report whether it is attached";
            return vec![Warning.of("attachment", message, restart)];
        }
        Err(error) => {
            let message = format!("the agent does not answer: {error}");
            return vec![Failed.of("attachment", message, restart)];
        }
    };
    let (node, parent) = (&status.node, status.parent.as_deref().unwrap_or_default());
    let mut findings = vec![match status.detachment() {
        Some((cause, remedy)) => Failed.of("attachment", cause, remedy),
        None => Finding::ok("attachment", format!("{node} is attached to {parent}")),
    }];
    if status.paused {
        findings.push(Warning.of("service", "the agent is paused", "run `kraken agent resume`"));
    }
    findings
}

/// An agent works as long as it reaches one parent.
pub(super) fn parents(reached: &[Reached<'_>]) -> Vec<Finding> {
    let level = if reached.iter().any(|(_, outcome)| outcome.is_ok()) { Warning } else { Failed };
    let judge = |(address, outcome): &Reached<'_>| match outcome {
        Ok(()) => Finding::ok("port", format!("parent {address} is reachable")),
        Err(why) => level.of(
            "port",
            format!("cannot reach parent {address}: {why}"),
            "start that member, open the firewall, or correct agent.parents",
        ),
    };
    let mut findings: Vec<Finding> = reached.iter().map(judge).collect();
    if reached.len() == 1 {
        let message = "this agent has one parent, and is disconnected while that is down";
        let fix = "add members to the cluster, or further relays to agent.parents";
        findings.push(Warning.of("config", message, fix));
    }
    findings
}

pub(super) fn ntp(is_synchronised: &str) -> Finding {
    match is_synchronised {
        "yes" => Finding::ok("clock", "the clock is synchronised"),
        _ => Warning.of("clock", "the clock is not synchronised", ENABLE_NTP),
    }
}

/// `offset` is how many seconds the other clock is ahead.
pub(super) fn clock(name: &str, offset: Option<i64>) -> Finding {
    let Some(offset) = offset else {
        let message = format!("{name} did not report its time");
        return Skipped.of("clock", message, "compare the output of `date` on both machines");
    };
    let level = match offset.unsigned_abs() {
        ..CLOCK_WARNING_SECONDS => {
            return Finding::ok("clock", format!("the clock of {name} agrees with this one"));
        }
        CLOCK_WARNING_SECONDS..CLOCK_FAILURE_SECONDS => Warning,
        _ => Failed,
    };
    let (by, side) = (span(offset.unsigned_abs()), if offset > 0 { "ahead of" } else { "behind" });
    let message = format!("the clock of {name} is {by} {side} this one");
    level.of("clock", message, format!("on both machines, {ENABLE_NTP}"))
}

pub(super) fn disk(role: Role, data: &Path, free_bytes: u64) -> Finding {
    let (least, recommended) = if role == Role::Server { (256, 2048) } else { (16, 100) };
    let (free, data) = (free_bytes / MIB, data.display());
    let message = format!("{data} has {free} MiB free");
    if free >= recommended {
        return Finding::ok("disk", message);
    }
    let level = if free < least { Failed } else { Warning };
    level.of("disk", message, format!("free or add space, to at least {recommended} MiB"))
}

pub(super) fn certificate(of: &str, seconds_left: Option<u64>) -> Finding {
    let renew = "renewal is automatic, but needs a working quorum and a correct clock; check both";
    match seconds_left {
        None => Warning.of(
            "certificate",
            format!("{of} has no certificate"),
            "if security is enabled, give it a join token; its log says why it was refused",
        ),
        Some(0) => Failed.of("certificate", format!("the certificate of {of} has expired"), renew),
        Some(left @ ..CERTIFICATE_WARNING_SECONDS) => {
            let message = format!("the certificate of {of} expires in {}", span(left));
            Warning.of("certificate", message, renew)
        }
        Some(_) => Finding::ok("certificate", format!("the certificate of {of} is valid")),
    }
}

pub(super) fn token_file(file: &Path, mode: u32) -> Option<Finding> {
    let file = file.display();
    let message = format!("every user can read the token in {file}");
    (mode & 0o004 != 0).then(|| Failed.of("security", message, format!("run `chmod 600 {file}`")))
}

pub(super) fn interface(name: &str, exists: bool) -> Finding {
    if exists {
        return Finding::ok("boot", format!("the interface {name} exists"));
    }
    let fix = "set boot.interface to an interface that `ip link` lists";
    Failed.of("boot", format!("there is no interface {name}"), fix)
}

pub(super) fn loaders(folder: &Path, present: &[(&str, bool)]) -> Finding {
    let missing: Vec<&str> = present.iter().filter(|it| !it.1).map(|it| it.0).collect();
    let folder = folder.display();
    if missing.is_empty() {
        return Finding::ok("boot", format!("{folder} has the iPXE loaders"));
    }
    let level = if missing.len() == present.len() { Failed } else { Warning };
    let message = format!("{folder} lacks the iPXE loader {}", missing.join(" and "));
    level.of("boot", message, "run `apt-get install ipxe`, or set boot.files")
}

pub(super) fn version(name: &str, version: Result<String, String>) -> Finding {
    match version {
        Ok(version) if version == VERSION => {
            Finding::ok("version", format!("{name} has the same version as this program"))
        }
        Ok(version) => Warning.of(
            "version",
            format!("{name} has version {version}, and this program {VERSION}"),
            "install the same version everywhere, on the members first",
        ),
        Err(why) if why.contains(kraken_client::UNTRUSTED) => Warning.of(
            "ca",
            format!("the CA that this machine has does not verify {name}: {why}"),
            "unless that member has http.certificate, check the clock, then join or log in again",
        ),
        Err(why) => Skipped.of(
            "version",
            format!("{name} did not report its version: {why}"),
            format!("run `kraken --version` on {name}"),
        ),
    }
}

pub(super) fn exclusion(cluster: &ClusterView) -> Option<Finding> {
    let it = cluster.exclusion.as_ref()?;
    Some(Failed.of("cluster", printable(&it.message).to_string(), &it.fix))
}

pub(super) fn quorum(cluster: &ClusterView, is_ready: bool) -> Vec<Finding> {
    if cluster.cluster.is_none() {
        let fix = "to join one, give a token to `kraken setup server --join HOST`; after a loss of \
                   data, see \"Recover an installed cluster\" in the manual";
        return vec![Failed.of("cluster", format!("{} is in no cluster", cluster.node), fix)];
    }
    if let Some(finding) = exclusion(cluster) {
        return vec![finding];
    }
    let (node, is_listed) =
        (&cluster.node, cluster.members.iter().any(|it| it.name == cluster.node));
    if !is_listed && !cluster.members.is_empty() {
        // One that joins replays earlier lists of members.
        let fix = format!("if {node} is joining, try again later; if it was removed, stop it");
        return vec![Failed.of("cluster", format!("{node} is not a member of its cluster"), fix)];
    }
    // Another member has answered that it is ready.
    if is_ready && cluster.leader.is_none() {
        let message = format!("{node} has no leader, although the quorum works without it");
        let fix = format!("if {node} was removed, stop it; else check its network and firewall");
        return vec![Failed.of("cluster", message, fix)];
    }
    let mut findings = vec![if is_ready {
        Finding::ok("cluster", "the quorum works")
    } else {
        let fix = "start the members that are down; `kraken cluster status` lists them";
        Failed.of("cluster", "the quorum does not work, so nothing can be changed", fix)
    }];
    let voters = cluster.members.iter().filter(|member| member.voter).count();
    if voters.is_multiple_of(2) {
        let message = format!("{voters} voting members tolerate no more failures than one fewer");
        let fix = "add a member; `kraken setup server` on a member prints the command";
        findings.push(Warning.of("cluster", message, fix));
    }
    for member in &cluster.members {
        let name = &member.name;
        if member.away_since.is_some() {
            let fix = format!("run `kraken doctor` on {name}");
            findings.push(Failed.of("cluster", format!("the leader cannot reach {name}"), fix));
        }
        if cluster.members.iter().any(|other| other.level > member.level) {
            let message = format!("{name} runs an older release than other members");
            findings.push(Warning.of("version", message, format!("upgrade {name}")));
        }
    }
    findings
}

pub(super) fn security(status: &SecurityView) -> Vec<Finding> {
    let message = format!("security is {}", status.mode);
    let mut findings = vec![match status.mode.as_str() {
        "required" => Finding::ok("security", message),
        "open" => Warning.of("security", message, "run `kraken security enable`"),
        _ => {
            Warning.of("security", message + ", but not required", "run `kraken security require`")
        }
    }];
    let Some(left) = status.ca_seconds_left else { return findings };
    let rotate = "run `kraken ca rotate`";
    findings.push(match left {
        0 => Failed.of("ca", "the CA has expired", rotate),
        1..CA_WARNING_SECONDS => {
            Warning.of("ca", format!("the CA expires in {}", span(left)), rotate)
        }
        _ if left > CA_LIFETIME_SECONDS => {
            let early = span(left - CA_LIFETIME_SECONDS);
            let message = format!("the CA becomes valid only in {early}, so browsers refuse it");
            Failed.of("ca", message, format!("correct the clocks of the members, then {rotate}"))
        }
        _ => Finding::ok("ca", "the CA is valid"),
    });
    if status.members.iter().all(|member| !member.has_root_key) {
        let fix = "run `kraken ca recover`, which reads the recovery key";
        findings.push(Failed.of("ca", "no member has the root key", fix));
    } else if !status.is_recovery_key_shown {
        let fix = "run `kraken ca recovery-key`, and store the key in a safe place";
        findings.push(Warning.of("ca", "nobody has saved the recovery key", fix));
    }
    let answering = status.members.iter().filter(|member| member.answers);
    findings.extend(answering.map(|it| certificate(&it.name, it.certificate_seconds_left)));
    for member in &status.members {
        let (level, state) = match member.http_certificate_seconds_left {
            Some(0) => (Failed, "has expired".to_owned()),
            Some(left @ ..CERTIFICATE_WARNING_SECONDS) => {
                (Warning, format!("expires in {}", span(left)))
            }
            _ => continue,
        };
        let message = format!("http.certificate of {} {state}", member.name);
        findings.push(level.of("certificate", message, "replace the file, and restart the member"));
    }
    if status.nodes.get(&KeyState::Duplicate).is_some_and(|count| *count > 0) {
        let fix = "find it with `kraken node keys`, then see `kraken node accept --help`";
        findings.push(Warning.of("security", "two machines claim the same node name", fix));
    }
    findings
}
