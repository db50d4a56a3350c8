//! Completes the home directory of a user whose `useradd` was interrupted, or whose home a disk has
//! hidden at boot.

use std::{
    fs::DirBuilder,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown},
    path::{Path, PathBuf},
};

use kraken_actors::module::{
    Resource as _,
    resource::{Instance, Result},
};

use super::{
    owners::Ids,
    users::{Users, row_of},
};
use crate::{runtime::tool, system::config_file};

/// What `useradd` copies into a new home directory.
const SKELETON: &str = "/etc/skel/.";

/// A file that exists while a user is being created. It is empty unless the home is new too.
pub(super) struct Creation(pub(super) PathBuf);

impl Creation {
    pub(super) fn begin(&self, has_new_home: bool) -> Result {
        Ok(config_file::write(&self.0, Some(if has_new_home { "home" } else { "" }))?)
    }

    pub(super) fn is_open(&self) -> bool {
        self.0.exists()
    }

    pub(super) fn end(&self) -> Result {
        Ok(config_file::write(&self.0, None::<&str>)?)
    }

    /// Adds what a new home lacks, as its user.
    pub(super) async fn fill_home(&self, home: &str, [uid, gid]: Ids) -> Result {
        if config_file::text(&self.0)?.is_empty() {
            return Ok(());
        }
        let path = Path::new(home);
        // `useradd` creates it with no permissions, and then hands it over.
        if path.symlink_metadata().is_ok_and(|it| it.mode().trailing_zeros() >= 9) {
            std::fs::remove_dir(path)?;
        }
        if !path.exists() {
            path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
            DirBuilder::new().mode(0o750).create(path)?;
            lchown(path, Some(uid), Some(gid))?;
        }
        if path.metadata()?.uid() == uid && Path::new(SKELETON).exists() {
            let ids = [format!("--reuid={uid}"), format!("--regid={gid}")];
            let copy = ["cp", "--recursive", "--no-clobber", "--", SKELETON, home];
            tool::run(&[&["setpriv", &ids[0], &ids[1], "--clear-groups"][..], &copy].concat())
                .await?;
        }
        Ok(())
    }
}

impl Users {
    /// Gives a user its home and its keys, if the home lies on one of these disks.
    pub(in crate::system) async fn prepare_home_on(
        &self,
        disks: &[&Path],
        user: &Instance,
    ) -> Result {
        let home = row_of(user)?.map(|row| PathBuf::from(&row[5]));
        let Some(home) = home.filter(|home| disks.iter().any(|it| home.starts_with(it))) else {
            return Ok(());
        };
        if !home.exists() && user.flag("system") != Some(true) {
            self.creation(user).begin(true)?;
        }
        self.apply(user).await
    }
}
