//! The units that systemd stops when the removal of a package stops a unit which they require. They
//! are started again when the package returns. A new version may restart them, so they are watched.

use std::collections::BTreeSet;

use kraken_actors::module::resource::{Instance, Result};

use super::{Packages, has_version, uses_apt};
use crate::{
    runtime::tool,
    system::{
        name,
        units::{StoppedUnits, running_among, runs_systemd},
    },
};

/// The running units of other packages that stop with those of this one.
pub(super) async fn of(package: &Instance) -> Result<BTreeSet<String>> {
    let [_, others] = running(package).await?;
    Ok(others)
}

/// The running services of a package, and those of other packages that stop with them.
async fn running(package: &Instance) -> Result<[BTreeSet<String>; 2]> {
    if !runs_systemd() {
        return Ok(<_>::default());
    }
    let list =
        if uses_apt() { &["dpkg-query", "--listfiles"][..] } else { &["rpm", "--query", "--list"] };
    // This fails for a package that is not installed.
    let files = tool::query(&[list, &["--", name(package)]].concat()).await.unwrap_or_default();
    let units = files.lines().filter_map(|it| Some(it.split_once("/systemd/system/")?.1));
    running_among(&units.collect::<Vec<_>>()).await
}

impl Packages {
    /// The running services that the scripts of a package may restart. `None` unless the package is
    /// installed in another version.
    pub(super) async fn restarted(&self, package: &Instance) -> Result<Option<BTreeSet<String>>> {
        let (installed, name) = (self.installed().await?, name(package));
        if !has_version(&installed, name, None)
            || has_version(&installed, name, package.text("version"))
        {
            return Ok(None);
        }
        let [own, others] = running(package).await?;
        Ok(Some(&own | &others))
    }

    /// Those that its removal has stopped.
    pub(super) fn stopped(&self, package: &Instance) -> StoppedUnits<'_> {
        let path = self.data.join(format!("{}.dependents", name(package)));
        StoppedUnits { path, boot: &self.boot }
    }
}
