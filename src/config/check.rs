//! What no single key can tell: listeners that the world can reach, keys that exclude each other.

use std::{net::IpAddr, ops::RangeInclusive};

use kraken_engine::{
    fleet::sync::pace::{BULK, HEARTBEAT_LABEL, NORMAL},
    model::{id::Name, object::Labels},
};
use kraken_http::{ORIGINS_MAX, Origin};

use super::{Boot, Config, Dhcp, Http, Listener, Raft, Traces, level, load::Fault};

/// How long spans may wait to be sent, in milliseconds.
const TRACES_INTERVALS_MS: RangeInclusive<u64> = 10..=60_000;

/// Finds the first fault.
pub(super) fn check(config: &Config) -> Result<(), Fault> {
    check_listener(&config.http.listener, "http.listen", "http")?;
    check_origins(&config.http.cors_origins)?;
    check_names(&config.http)?;
    check_old(config)?;
    config
        .krake
        .listener()
        .iter()
        .try_for_each(|it| check_listener(it, "krake.listen", "krake"))?;
    check_listener(&config.raft.listener, "raft.listen", "raft")?;
    check_listener(&config.sync, "sync.listen", "sync")?;
    check_boot(&config.boot)?;
    check_pool(&config.boot)?;
    check_raft(&config.raft)?;
    check_labels(&config.node.labels)?;
    if config.cluster.init && !config.cluster.join.is_empty() {
        let why = "a member either creates a cluster or joins one; set only one of init and join";
        return Err(Fault::at("cluster.join", why));
    }
    if config.cluster.learner && config.cluster.join.is_empty() {
        let why = "a learner joins a cluster; give cluster.join";
        return Err(Fault::at("cluster.learner", why));
    }
    config.backup.check()?;
    check_traces(&config.traces)?;
    check_level(&config.log.level)
}

fn check_traces(traces: &Traces) -> Result<(), Fault> {
    if !TRACES_INTERVALS_MS.contains(&traces.interval_ms) {
        let (least, most) = (TRACES_INTERVALS_MS.start(), TRACES_INTERVALS_MS.end());
        let why = format!("spans wait for {least} to {most} ms");
        return Err(Fault::at("traces.interval_ms", why));
    }
    Ok(())
}

fn check_listener(listener: &Listener, key: &str, table: &str) -> Result<(), Fault> {
    let listen = listener.listen;
    if listen.ip().is_unspecified() && listener.advertise.is_none() {
        let why = format!(
            "nobody can connect to {listen}; set {table}.advertise to the address that others use"
        );
        return Err(Fault::at(key, why));
    }
    Ok(())
}

/// Machines are told where to ask: loaders know no names, and speak IPv4 first.
fn check_boot(boot: &Boot) -> Result<(), Fault> {
    let key = match (boot.dhcp, &boot.files) {
        (Dhcp::Off, None) if boot.discover => "boot.discover",
        (Dhcp::Off, None) => return Ok(()),
        (Dhcp::Off, Some(_)) => "boot.files",
        _ => "boot.dhcp",
    };
    let Some(listen) = boot.listen else {
        let why = "machines boot from boot.listen; set it, such as 10.1.0.1:3145";
        return Err(Fault::at(key, why));
    };
    if boot.dhcp == Dhcp::Off {
        return Ok(());
    }
    if boot.interface.is_none() {
        let why = "set boot.interface to that of the boot network, such as eno1";
        return Err(Fault::at(key, why));
    }
    if !listen.is_ipv4() || listen.ip().is_unspecified() {
        let why = format!(
            "machines cannot connect to {listen}; write the IPv4 address of boot.interface, such \
             as 10.1.0.1:3145"
        );
        return Err(Fault::at("boot.listen", why));
    }
    Ok(())
}

fn check_pool(boot: &Boot) -> Result<(), Fault> {
    let lends = boot.discover && boot.dhcp == Dhcp::Serve;
    match (boot.pool, boot.listen.map(|listen| listen.ip())) {
        (None, _) if lends => {
            let why =
                "unknown machines need addresses; set boot.pool, such as 10.1.9.1-10.1.9.99/16";
            Err(Fault::at("boot.discover", why))
        }
        (Some(_), _) if boot.dhcp != Dhcp::Serve => {
            Err(Fault::at("boot.pool", "members assign addresses only with boot.dhcp = \"serve\""))
        }
        (Some(pool), Some(IpAddr::V4(own))) if pool.contains(own) || !pool.subnet().holds(own) => {
            let why = format!("{own} of boot.listen must be in its network, and not in its range");
            Err(Fault::at("boot.pool", why))
        }
        _ => Ok(()),
    }
}

fn check_names(http: &Http) -> Result<(), Fault> {
    let is_host = |host: &str| host.parse::<IpAddr>().is_ok() || Name::new(host).is_ok();
    if let Some(wrong) = http.hosts.iter().find(|host| !is_host(host)) {
        return Err(Fault::at(
            "http.hosts",
            format!("{wrong:?} is not a host; write a name or an address, without a port"),
        ));
    }
    match (&http.certificate, &http.key) {
        (Some(_), None) => {
            Err(Fault::at("http.certificate", "name the file of its key in http.key"))
        }
        (None, Some(_)) => Err(Fault::at("http.key", "name its certificate in http.certificate")),
        _ => Ok(()),
    }
}

fn check_origins(origins: &[Origin]) -> Result<(), Fault> {
    if origins.len() > ORIGINS_MAX {
        let why = format!("there are {}, and the limit is {ORIGINS_MAX}", origins.len());
        return Err(Fault::at("http.cors_origins", why));
    }
    Ok(())
}

fn check_old(config: &Config) -> Result<(), Fault> {
    let old = &config.old;
    if !config.serves_old() {
        return Ok(());
    }
    let Some(listen) = old.listen else { return Ok(()) };
    let (advertise, insecure) = (old.advertise.clone(), old.insecure);
    check_listener(&Listener { listen, advertise, insecure }, "old.listen", "old")
}

fn check_raft(raft: &Raft) -> Result<(), Fault> {
    if raft.snapshot_entries == 0 {
        let why = "a snapshot needs at least one new entry; write 1 or more";
        return Err(Fault::at("raft.snapshot_entries", why));
    }
    let sizes = kraken_raft::SEGMENT_BYTES_MIN..=kraken_raft::SEGMENT_BYTES_MAX;
    if !sizes.contains(&raft.segment_bytes) {
        let why = format!("a log segment must have {} to {} bytes", sizes.start(), sizes.end());
        return Err(Fault::at("raft.segment_bytes", why));
    }
    Ok(())
}

fn check_labels(labels: &Labels) -> Result<(), Fault> {
    let strange = labels.iter().find(|(label, value)| {
        label.as_str() == HEARTBEAT_LABEL && ![NORMAL, BULK].contains(&value.as_str())
    });
    strange.map_or(Ok(()), |(label, value)| {
        let why = format!("{label}={value}: {label} is {NORMAL} or {BULK}");
        Err(Fault::at("node.labels", why))
    })
}

fn check_level(level: &str) -> Result<(), Fault> {
    let filter = level::filter(level);
    filter.map(drop).map_err(|why| Fault::at("log.level", why))
}
