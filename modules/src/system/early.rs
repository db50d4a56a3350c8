//! Applies accounts, files and module options at boot, so that the first unit finds them.

use std::{collections::BTreeMap, fs, io, path::Path, sync::Arc};

use kraken_actors::module::{
    ObjectView, Resource as _,
    resource::{Instance, ResourceType, roster::names},
};
use kraken_engine::model::{
    id::{Name, Uid},
    manifest::NODE_KIND,
    object::ObjectRef,
    state::State,
};

use super::{
    accounts::{UserGroups, Users},
    kernel::KernelModules,
    units::Units,
    validate,
};
use crate::node::file::{self, early::Sources};

/// Applies what it can. `data` is the directory of the agent's modules. The agent retries and
/// reports what fails here.
pub async fn before_init(
    node: &Name,
    cfg: State,
    sources: &Sources,
    data: &Path,
) -> io::Result<()> {
    // Not by the modules, whose folders are for root alone: services have theirs beside them.
    fs::create_dir_all(data.join("file"))?;
    let files = sources.open(node, &cfg);
    let (uid, key) = (Uid::from_bytes([0; 16]), ObjectRef::of_fleet(NODE_KIND, node.clone()));
    let view = Arc::new(ObjectView {
        uid,
        key,
        labels: <_>::default(),
        lookers: &[],
        cfg,
        dsc: BTreeMap::new(),
    });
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
    Ok(())
}

/// The instances that are to be present, and wait for nothing.
fn due(of: &ResourceType, node: &Arc<ObjectView>) -> Vec<Instance> {
    let all = names(node, &of.name).into_iter().flat_map(|name| Instance::of(of, node, name));
    let is_free = |it: &Instance| node.cfg.get(&format!("{}after", it.prefix())).is_none();
    all.filter(|it| it.is_present && it.is_enforced && is_free(it) && validate(it).is_ok())
        .collect()
}
