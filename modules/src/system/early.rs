//! Applies accounts, files and module options at boot, so that the first unit finds them.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use kraken_actors::module::{
    ObjectView, Resource as _,
    resource::{Instance, ResourceType, roster::names},
};
use kraken_engine::model::{
    id::{Name, Uid},
    manifest::NODE_KIND,
    object::ObjectRef,
    resource,
    state::State,
};
use kraken_os::atomic_file;
use serde::{Deserialize, Serialize};

use super::{
    accounts::{UserGroups, Users},
    kernel::KernelModules,
    units::Units,
    validate,
};
use crate::{
    devices::disk_mount_points,
    node::file::{self, early::Sources},
    scheduler::boot_gate,
};

/// Holds a [`Deferred`]. Only root may read it, because files may contain secrets.
const DEFERRED: &str = "/run/kraken-deferred.json";

/// What can be done only once the disks are mounted.
#[derive(Serialize, Deserialize)]
struct Deferred {
    node: Name,
    cfg: State,
    /// The files on the disks, with their contents.
    files: State,
    data: PathBuf,
}

fn view_of(node: &Name, cfg: State) -> Arc<ObjectView> {
    let (uid, key) = (Uid::from_bytes([0; 16]), ObjectRef::of_fleet(NODE_KIND, node.clone()));
    Arc::new(ObjectView {
        uid,
        key,
        labels: <_>::default(),
        lookers: &[],
        cfg,
        dsc: BTreeMap::new(),
    })
}

/// Applies what it can. `data` is the directory of the agent's modules. The agent retries and
/// reports what fails here.
pub async fn before_init(
    node: &Name,
    cfg: State,
    sources: &Sources,
    data: &Path,
) -> io::Result<()> {
    for module in ["file", "userGroups", "users", "units"] {
        kraken_actors::host::create_folder(&data.join(module))?;
    }
    let files = sources.open(node, &cfg);
    let disks = disk_mount_points(&cfg);
    let is_on_disk = |prefix: &str| {
        let path = cfg.text(&format!("{prefix}path")).map(Path::new);
        path.is_some_and(|path| disks.iter().any(|it| path.starts_with(it)))
    };
    if !disks.is_empty() {
        let files = resource::without(&files, |it| !is_on_disk(it));
        let deferred = Deferred { node: node.clone(), cfg: cfg.clone(), files, data: data.into() };
        atomic_file::replace(Path::new(DEFERRED), &serde_json::to_vec(&deferred)?, 0o600, |_| {
            Ok(())
        })?;
    }
    let files = resource::without(&files, is_on_disk);
    let view = view_of(node, cfg);
    let groups = UserGroups(data.join("userGroups"));
    for group in due(&UserGroups::declaration(), &view) {
        if groups.observe(&group).await.is_ok_and(|it| !it.exists || it.settings.is_some()) {
            groups.apply(&group).await.ok();
        }
    }
    let users = Users::new(data.join("users"), None);
    for user in due(&Users::declaration(), &view) {
        // An account of a directory service exists without settings.
        if users.observe(&user).await.is_ok_and(|it| !it.exists || it.settings.is_some()) {
            users.apply(&user).await.ok();
        }
    }
    file::lay(node, &files, &data.join("file"))?;
    for module in due(&KernelModules::declaration(), &view) {
        KernelModules::write_files(&module).ok();
    }
    for unit in due(&Units::declaration(), &view) {
        Units::new(data.join("units")).note_boot(&unit).ok();
    }
    boot_gate::install(&view.cfg).ok();
    Ok(())
}

/// Creates the homes and the files that lie on the disks, which have just been mounted.
pub async fn after_disks() -> io::Result<()> {
    let Ok(bytes) = fs::read(DEFERRED) else { return Ok(()) };
    fs::remove_file(DEFERRED)?;
    let Deferred { node, cfg, files, data } = serde_json::from_slice(&bytes)?;
    let (view, users) = (view_of(&node, cfg), Users::new(data.join("users"), None));
    let disks = disk_mount_points(&view.cfg);
    for user in due(&Users::declaration(), &view) {
        users.prepare_home_on(&disks, &user).await.ok();
    }
    file::lay(&node, &files, &data.join("file"))?;
    for unit in due(&Units::declaration(), &view) {
        Units::new(data.join("units")).note_boot(&unit).ok();
    }
    Ok(())
}

/// The instances that are to be present, and wait for nothing.
fn due(of: &ResourceType, node: &Arc<ObjectView>) -> Vec<Instance> {
    let all = names(node, &of.name).into_iter().flat_map(|name| Instance::of(of, node, name));
    let is_free = |it: &Instance| node.cfg.get(&format!("{}after", it.prefix())).is_none();
    all.filter(|it| it.is_present && it.is_enforced && is_free(it) && validate(it).is_ok())
        .collect()
}
