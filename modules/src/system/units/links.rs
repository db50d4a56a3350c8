//! The symbolic links that enable a unit. `systemctl disable` also removes those that were made by
//! hand, and `systemctl enable` does not bring them back.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use kraken_actors::module::resource::Result;
use serde::{Deserialize, Serialize};

use crate::runtime::tool;

const DIRECTORY: &str = "/etc/systemd/system";
/// Has the links that last until the next boot.
const RUNTIME_DIRECTORY: &str = "/run/systemd/system";

#[derive(Serialize, Deserialize)]
pub(super) struct Links {
    /// The full name of the unit.
    pub(super) id: String,
    targets: BTreeMap<PathBuf, PathBuf>,
}

impl Links {
    /// The links to a unit, without a mask.
    pub(super) fn of(id: &str) -> Self {
        let entries =
            |path: &Path| path.read_dir().into_iter().flatten().flatten().map(|it| it.path());
        let top = entries(DIRECTORY.as_ref()).chain(entries(RUNTIME_DIRECTORY.as_ref()));
        let all = top.flat_map(|it| entries(&it).chain([it]));
        let mut targets: BTreeMap<_, _> =
            all.filter_map(|path| path.read_link().ok().map(|target| (path, target))).collect();
        targets.retain(|path, to| {
            (path.ends_with(id) || to.ends_with(id)) && to != Path::new("/dev/null")
        });
        Self { id: id.to_owned(), targets }
    }

    /// Whether `name` is an alias that only exists while the unit is enabled.
    pub(super) fn has_alias(&self, name: &str) -> bool {
        [name.to_owned(), format!("{name}.service")]
            .iter()
            .any(|it| *it != self.id && self.targets.contains_key(&Path::new(DIRECTORY).join(it)))
    }

    /// Whether some enable the unit until the next boot.
    pub(super) fn has_runtime_links(&self) -> bool {
        let file = Path::new(RUNTIME_DIRECTORY).join(&self.id);
        self.targets.keys().any(|it| it.starts_with(RUNTIME_DIRECTORY) && *it != file)
    }

    /// Only the link to a unit file that lies elsewhere.
    pub(super) fn into_unit_file(mut self) -> Self {
        self.targets.retain(|path, _| {
            [DIRECTORY, RUNTIME_DIRECTORY].iter().any(|it| *path == Path::new(it).join(&self.id))
        });
        self
    }

    /// Creates those that are missing, and returns whether there were any.
    pub(super) async fn create(&self) -> Result<bool> {
        let missing: Vec<_> =
            self.targets.iter().filter(|it| it.0.symlink_metadata().is_err()).collect();
        for (path, target) in &missing {
            fs::create_dir_all(path.with_file_name(""))
                .and_then(|()| symlink(target, path))
                .map_err(|error| format!("cannot create {}: {error}", path.display()))?;
        }
        reload_if(!missing.is_empty()).await
    }

    /// Makes these the only lasting links that enable the unit.
    pub(super) async fn restore(&self) -> Result {
        let (mut others, file) = (Self::of(&self.id).targets, Path::new(DIRECTORY).join(&self.id));
        others.retain(|path, target| *path != file && self.targets.get(path) != Some(target));
        others.retain(|path, _| path.starts_with(DIRECTORY));
        others.keys().try_for_each(fs::remove_file)?;
        reload_if(!self.create().await? && !others.is_empty()).await.map(drop)
    }
}

async fn reload_if(has_changed: bool) -> Result<bool> {
    if has_changed {
        tool::run(&["systemctl", "daemon-reload"]).await?;
    }
    Ok(has_changed)
}
