//! Keeps slurmd from starting after a boot until the node is ready for jobs. A drain would not do:
//! Slurm ends it after `scontrol reboot`, and gives a job to a node before it wakes that node.

use std::{fs, io, os::unix::fs::symlink, path::Path};

use kraken_actors::module::{ObjectView, resource::roster::names};
use kraken_engine::model::{batch, resource, state::State, value::Value};
use kraken_os::atomic_file;

use crate::devices::missing_disks;

const UNIT_FILE: &str = "/etc/systemd/system/kraken-before-slurmd.service";
const LINK: &str = "/etc/systemd/system/slurmd.service.wants/kraken-before-slurmd.service";
/// Where a distribution or a site puts the unit of slurmd.
const UNIT_FOLDERS: [&str; 3] = ["/etc", "/usr/lib", "/lib"];
/// Exists once slurmd may start.
const OPEN: &str = "/run/kraken-slurmd.open";
/// The agent creates this file at each poll, and the unit removes it.
const HEARTBEAT: &str = "/run/kraken-slurmd.waiting";
/// After so many seconds without a heartbeat, the agent counts as removed or downgraded.
const SILENCE_SECONDS: u32 = 300;

/// The types of the resources that jobs need.
const NEEDED: [&str; 3] = ["mounts", "userGroups", "users"];

fn unit() -> String {
    format!(
        "# Written by Kraken. To start slurmd regardless: touch {OPEN}\n\
         [Unit]\n\
         Description=Wait until Kraken has prepared this node for jobs\n\
         Before=slurmd.service\n\
         ConditionPathExists=!{OPEN}\n\n\
         [Service]\n\
         Type=oneshot\n\
         ExecStart=/bin/sh -c 'n=0; until [ -e {OPEN} ]; do \
         n=$$((n + 1)); if rm {HEARTBEAT} 2>/dev/null; then n=0; fi; \
         if [ $$n -gt {SILENCE_SECONDS} ]; then touch {OPEN}; else sleep 1; fi; done'\n"
    )
}

fn is_wanted(cfg: &State) -> bool {
    let has_slurmd = |top: &&str| Path::new(top).join("systemd/system/slurmd.service").is_file();
    cfg.text(batch::DRIVER) == Some("slurm") && UNIT_FOLDERS.iter().any(has_slurmd)
}

fn is_installed() -> bool {
    Path::new(LINK).exists()
}

/// Whether slurmd still waits in this boot.
pub(super) fn is_closed() -> bool {
    is_installed() && !Path::new(OPEN).exists()
}

pub(super) fn open() -> io::Result<()> {
    fs::write(OPEN, "")
}

/// Installs the gate, closed, if a Cfg calls for it. systemd reads it at its next start.
pub(crate) fn install(cfg: &State) -> io::Result<()> {
    if !is_wanted(cfg) {
        return Ok(());
    }
    Path::new(LINK).parent().map_or(Ok(()), fs::create_dir_all)?;
    if fs::read_to_string(UNIT_FILE).ok() != Some(unit()) {
        atomic_file::replace(Path::new(UNIT_FILE), unit().as_bytes(), 0o644, |_| Ok(()))?;
    }
    if is_installed() { Ok(()) } else { symlink(UNIT_FILE, LINK) }
}

/// Installs the gate for the next boot, keeps it waiting, or removes it. The file `claim` says that
/// it is this node's, as a member may run on the same machine.
pub(super) fn maintain(cfg: &State, claim: &Path) -> io::Result<()> {
    if is_wanted(cfg) {
        if !claim.exists() {
            fs::write(claim, "")?;
        }
        if is_closed() {
            return fs::write(HEARTBEAT, "");
        }
        if !is_installed() {
            open()?;
        }
        return install(cfg);
    }
    // An agent that has yet to get its Cfg knows nothing of the driver.
    if claim.exists() && !cfg.is_empty() {
        if is_installed() {
            open()?;
            fs::remove_file(LINK)?;
        }
        if fs::exists(UNIT_FILE)? {
            fs::remove_file(UNIT_FILE)?;
        }
        fs::remove_file(claim)?;
    }
    Ok(())
}

/// Fails unless the disks that were declared at boot, and still are, are in use.
pub(super) fn check_disks(cfg: &State) -> Result<(), String> {
    missing_disks(cfg).into_iter().next().map_or(Ok(()), Err)
}

/// Fails unless the mounts and accounts of a node have converged.
pub(super) fn check_resources(node: &ObjectView) -> Result<(), String> {
    let prefixes = NEEDED
        .iter()
        .flat_map(|top| names(node, top).into_iter().map(move |it| format!("/{top}/{it}/")));
    let has_converged = |prefix: &str| {
        let spec = node.dsc.get(format!("{prefix}spec").as_str()).and_then(Value::as_str);
        spec.is_some_and(|it| it != "OUTDATED")
    };
    let mut open = prefixes.filter(|it| resource::is_enforced(&node.cfg, it) && !has_converged(it));
    open.next().map_or(Ok(()), |it| Err(format!("{} has not converged", it.trim_matches('/'))))
}
