//! `kraken setup server --rejoin`: sets a member's data aside, so that it joins its cluster anew.
//!
//! Nothing is stopped or moved until the cluster has accepted a new key for this member. That is a
//! write, so it proves that a quorum works without this data, and that the token and name are good.

use std::{
    fs::{self, DirBuilder},
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use kraken_actors::{node::DSC_FOLDER, registrar::IDENTITY_FOLDER};
use kraken_engine::model::{id::Name, security::Class};
use kraken_identity::token::JoinToken;
use kraken_os::atomic_file::sync_folder;
use kraken_tls::{Options, Tls, TokenSource};

use super::{
    super::{enrol, machine::systemctl},
    Machine, RAFT_FOLDER, Role, TOKEN_FILE, connect, refusal,
};
use crate::{
    cli::commands::cluster::serves,
    daemon::{self, peers},
    exit::Failure,
    terminal::console::Console,
};

/// What a member has from its cluster. The rest belongs to the machine, such as its services and
/// saved originals, or stays valid, such as backups and blobs. The log is first: without it, a
/// member is none.
const CLUSTER_DATA: [&str; 3] = [RAFT_FOLDER, DSC_FOLDER, IDENTITY_FOLDER];
/// The new key, in the data folder, until the old one is set aside.
const NEXT_IDENTITY: &str = "identity.next";

/// The addresses to join through: those that were typed, then all that the member has known.
pub(super) fn addresses(machine: &Machine<'_>, typed: &[String]) -> Result<Vec<String>, Failure> {
    let (data, config) =
        (Role::Server.data_folder(), machine.existing.as_ref().map(|it| &it.config));
    let mut wanted = format!("[node]\ndata = \"{}\"\n", data.display());
    if config.is_some_and(|it| it.cluster.token_file.is_some()) {
        wanted = format!("{wanted}[cluster]\ntoken_file = \"{TOKEN_FILE}\"\n");
    }
    machine.check_config(&wanted)?;
    let configured = config.map_or_default(|it| it.cluster.join.as_slice());
    let addresses = peers::known(&[typed, configured].concat(), &data);
    if addresses.is_empty() {
        let words = "this machine knows the address of no other member";
        return Err(Failure::usage(words).hint("name one with --join"));
    }
    Ok(addresses)
}

/// Leaves the member without cluster data, unless it works as it is.
pub(super) async fn prepare(
    machine: &Machine<'_>,
    (name, token): (&Name, &JoinToken),
    via: &[String],
    console: &Console,
) -> Result<(), Failure> {
    let data = Role::Server.data_folder();
    let next = data.join(NEXT_IDENTITY);
    if has_log(&data) {
        if daemon::holder(&data).is_some() && is_working().await {
            console.note(format!("{name} is a member of a working quorum, so it keeps its data"));
            return Ok(());
        }
        let enrolled = enrol_next(machine, (name, token), via).await;
        enrolled.map_err(|failure| failure.within("nothing was changed on this machine"))?;
    } else if !next.exists() {
        return Ok(());
    }
    set_aside(console)?;
    Ok(adopt(&next, &data).context("cannot install the new key")?)
}

/// Sets the data of a stopped member aside. One that runs keeps it.
pub(super) fn set_aside_if_stopped(console: &Console) -> Result<(), Failure> {
    let data = Role::Server.data_folder();
    if has_log(&data) && daemon::holder(&data).is_none() { set_aside(console) } else { Ok(()) }
}

/// A member that has never joined has only empty folders.
fn has_log(data: &Path) -> bool {
    let folders = fs::read_dir(data.join(RAFT_FOLDER)).into_iter().flatten().flatten();
    folders.filter_map(|it| fs::read_dir(it.path()).ok()).any(|mut it| it.next().is_some())
}

async fn is_working() -> bool {
    let Ok(client) = connect() else { return false };
    serves(&client).await && client.cluster().await.is_ok_and(|it| it.leader.is_some())
}

async fn enrol_next(
    machine: &Machine<'_>,
    (name, token): (&Name, &JoinToken),
    via: &[String],
) -> Result<(), Failure> {
    let open = |folder: &str| {
        Tls::open(Options {
            folder: Some(Role::Server.data_folder().join(folder)),
            token: TokenSource::Given(token.clone()),
            labels: machine.existing.as_ref().map_or_default(|it| it.config.node.labels.clone()),
            ..Options::new(name.as_str(), Class::Member)
        })
    };
    let next = open(NEXT_IDENTITY).context("cannot read the new key")?;
    // An earlier run may have had another token.
    next.forget().await.context("cannot write to the data folder")?;
    enrol(&next, via).await.map_err(|failure| {
        failure.also_hint(format!(
            "to rejoin, first run `kraken cluster remove {name}` and `kraken token create --for \
             member --nodes {name}` on a member that works"
        ))
    })?;
    let old = open(IDENTITY_FOLDER).ok().map(|it| it.anchors()).filter(|it| !it.ca.is_empty());
    if old.is_some_and(|it| it.cluster != next.anchors().cluster) {
        drop(fs::remove_dir_all(Role::Server.data_folder().join(NEXT_IDENTITY)));
        return Err(refusal(
            "the token is from another cluster than the data of this member",
            "use a token and addresses of its own cluster",
        ));
    }
    Ok(())
}

fn set_aside(console: &Console) -> Result<(), Failure> {
    let data = Role::Server.data_folder();
    systemctl(&["stop", &Role::Server.unit()])?;
    if let Some(pid) = daemon::holder(&data) {
        let cause = format!("process {pid} still uses {}", data.display());
        return Err(refusal(cause, "stop it, and run the same command again"));
    }
    let old = move_cluster_data(&data).context("cannot set the old data aside")?;
    console.note(format!(
        "the old data is kept in {}; it has the root key, so delete it once the cluster is healthy",
        old.display()
    ));
    Ok(())
}

/// Only renames, and into a new folder, so that nothing is lost wherever it is interrupted.
fn move_cluster_data(data: &Path) -> io::Result<PathBuf> {
    let (own, parent) = (fs::metadata(data)?, data.parent().unwrap_or(data));
    // A rename cannot leave a data folder that is a file system of its own.
    let place = if fs::metadata(parent)?.dev() == own.dev() { parent } else { data };
    let (mut old, mut number) = (place.join("server.old"), 1);
    while old.symlink_metadata().is_ok() {
        number += 1;
        old = place.join(format!("server.old.{number}"));
    }
    DirBuilder::new().mode(0o700).create(&old)?;
    lchown(&old, Some(own.uid()), Some(own.gid()))?;
    sync_folder(place)?;
    for name in CLUSTER_DATA {
        match fs::rename(data.join(name), old.join(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    sync_folder(&old).and_then(|()| sync_folder(data)).map(|()| old)
}

/// Gives the new key to the member, which may run as another user.
fn adopt(next: &Path, data: &Path) -> io::Result<()> {
    let own = fs::metadata(data)?;
    for entry in fs::read_dir(next)? {
        lchown(entry?.path(), Some(own.uid()), Some(own.gid()))?;
    }
    lchown(next, Some(own.uid()), Some(own.gid()))?;
    fs::rename(next, data.join(IDENTITY_FOLDER))?;
    sync_folder(data)
}
