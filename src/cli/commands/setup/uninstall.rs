//! `kraken setup uninstall`: stops the member or agent of this machine and removes its unit.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use anyhow::Context as _;

use super::{
    machine::{self, PROGRAM, systemctl},
    refusal,
    role::{Role, TOKEN_FILE},
    server::connect,
};
use crate::{
    daemon::{self, server::RAFT_FOLDER},
    exit::Failure,
    terminal::{console::Console, risk::Risk},
};

/// Stop the member or agent of this machine, and remove its unit
///
/// The configuration and the data stay, so running setup again brings the same node back. Managed
/// files and packages stay as they are, and managed services keep running.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Also delete the configuration, the keys and the data folder
    #[arg(long)]
    purge: bool,
    /// Do not ask before deleting them
    #[arg(short, long, requires = "purge")]
    yes: bool,
    /// Uninstall a member although its cluster may still need it
    #[arg(long)]
    force: bool,
}

impl Args {
    pub(super) async fn run(self, console: &Console) -> Result<(), Failure> {
        let _lock = machine::lock("uninstall")?;
        let roles = [Role::Server, Role::Agent].into_iter().filter(|it| is_installed(*it));
        let roles: Vec<Role> = roles.collect();
        if roles.is_empty() {
            return console.print("no member or agent is set up on this machine");
        }
        if roles.contains(&Role::Server) && !self.force {
            self.check_membership().await?;
        }
        let files = roles.iter().flat_map(|role| {
            [own_config(*role), Some(role.data_folder()), Some(PathBuf::from(TOKEN_FILE))]
        });
        let files: Vec<PathBuf> = files.flatten().filter(|it| it.exists()).collect();
        let listed: Vec<String> = files.iter().map(|it| it.display().to_string()).collect();
        if self.purge {
            self.confirm(&files, &listed.join(", "), console)?;
        }
        roles.iter().try_for_each(|role| remove_unit(*role, console))?;
        if Path::new(PROGRAM).exists() {
            console.note(format!("{PROGRAM} stays, because it is also the command line"));
        }
        if !self.purge {
            return console.print(format!(
                "Kraken is stopped and does not start at boot. It has kept {}.\nTo delete those: \
                 kraken setup uninstall --purge",
                listed.join(", ")
            ));
        }
        if let Some(pid) = roles.iter().find_map(|it| daemon::holder(&it.data_folder())) {
            let cause = format!("process {pid} still uses the data folder, so nothing was deleted");
            return Err(refusal(cause, "stop it, and run this command again"));
        }
        files.iter().try_for_each(|file| remove(file, console))?;
        console.print("Kraken is uninstalled. To forget this node: kraken delete NAME, on a member")
    }

    /// Refuses to take a member away from a cluster that counts on it.
    async fn check_membership(&self) -> Result<(), Failure> {
        let data = Role::Server.data_folder();
        let is_running = daemon::holder(&data).is_some();
        let deletes_log = self.purge && data.join(RAFT_FOLDER).exists();
        if !is_running && !deletes_log {
            return Ok(());
        }
        let cluster = if is_running { connect()?.cluster().await.ok() } else { None };
        let Some(cluster) = cluster else {
            let cause = "this member does not answer, so it may hold data that its cluster needs";
            return Err(refusal(
                cause,
                "check `kraken cluster status` elsewhere, then add --force",
            ));
        };
        let name = &cluster.node;
        if !cluster.members.iter().any(|it| Some(it.id) == cluster.member) {
            Ok(())
        } else if cluster.members.len() == 1 {
            let cause = format!("{name} is the only member, so its cluster would end");
            Err(refusal(
                cause,
                "save a backup with `kraken cluster snapshot save`, then add --force",
            ))
        } else {
            let remedy =
                format!("run `kraken cluster remove {name}` first; if you have, add --force");
            Err(refusal(format!("{name} is a member of its cluster"), remedy))
        }
    }

    fn confirm(&self, files: &[PathBuf], listed: &str, console: &Console) -> Result<(), Failure> {
        let mounts = fs::read_to_string("/proc/self/mountinfo").context("cannot list mounts")?;
        let folders: Vec<PathBuf> = files.iter().flat_map(fs::canonicalize).collect();
        if let Some(mount) = mount_within(&mounts, &folders) {
            let cause = format!("a file system is mounted at {mount}, so nothing was changed");
            return Err(refusal(cause, "unmount it, or leave out --purge"));
        }
        console.note(format!(
            "this deletes {listed}, with the keys, backups, saved originals and service logs there"
        ));
        let risk = Risk::Irreversible { question: "Delete them?", action: "delete them" };
        if self.yes { Ok(()) } else { console.confirm(risk).map(drop) }
    }
}

/// The configuration, unless it is the placeholder of the package.
fn own_config(role: Role) -> Option<PathBuf> {
    let text = fs::read(role.config_file()).ok()?;
    (!role.is_placeholder(&String::from_utf8_lossy(&text))).then(|| role.config_file())
}

fn is_installed(role: Role) -> bool {
    own_config(role).is_some() || role.data_folder().exists() || role.unit_file().exists()
}

/// A mount point at or below one of these paths.
fn mount_within<'a>(mountinfo: &'a str, paths: &[PathBuf]) -> Option<&'a str> {
    let mut points = mountinfo.lines().filter_map(|line| line.split(' ').nth(4));
    points.find(|point| paths.iter().any(|path| Path::new(point).starts_with(path)))
}

/// The unit of a package, and one that was edited, is only disabled.
fn remove_unit(role: Role, console: &Console) -> Result<(), Failure> {
    let unit = role.unit();
    if systemctl(&["show", "--value", "--property=LoadState", &unit])? != "not-found" {
        systemctl(&["disable", "--now", &unit])?;
        console.note(format!("{unit} is stopped and disabled"));
    }
    if fs::read_to_string(role.unit_file()).is_ok_and(|it| it == role.unit_text()) {
        remove(&role.unit_file(), console)?;
        systemctl(&["daemon-reload"])?;
    }
    Ok(())
}

fn remove(path: &Path, console: &Console) -> Result<(), Failure> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        removed => {
            removed.with_context(|| format!("cannot remove {}", path.display()))?;
            console.note(format!("removed {}", path.display()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_in_the_data_folder_is_found() {
        let data = [PathBuf::from("/var/lib/kraken/agent")];
        for (point, is_within) in [
            ("/var", false),
            ("/var/lib/kraken/agent2", false),
            ("/var/lib/kraken/agent", true),
            ("/var/lib/kraken/agent/modules/x", true),
        ] {
            let line = format!("36 35 98:0 / {point} rw - ext4 /dev/sda1 rw");
            assert_eq!(mount_within(&line, &data).is_some(), is_within, "{point}");
        }
    }
}
