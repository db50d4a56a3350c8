//! The units that systemd stops when the removal of a package stops a unit which they require. They
//! are started again when the package returns.

use std::collections::BTreeSet;

use kraken_actors::module::resource::{Instance, Result};

use super::{Packages, uses_apt};
use crate::{
    runtime::tool,
    system::{
        name,
        units::{StoppedUnits, runs_systemd, stopped_with},
    },
};

/// The running units of other packages that stop with those of this one.
pub(super) async fn of(package: &Instance) -> Result<BTreeSet<String>> {
    if !runs_systemd() {
        return Ok(BTreeSet::new());
    }
    let list =
        if uses_apt() { &["dpkg-query", "--listfiles"][..] } else { &["rpm", "--query", "--list"] };
    // This fails for a package that is not installed.
    let files = tool::query(&[list, &["--", name(package)]].concat()).await.unwrap_or_default();
    let units = files.lines().filter_map(|it| Some(it.split_once("/systemd/system/")?.1));
    stopped_with(&units.collect::<Vec<_>>()).await
}

impl Packages {
    /// Those that its removal has stopped.
    pub(super) fn stopped(&self, package: &Instance) -> StoppedUnits<'_> {
        let path = self.data.join(format!("{}.dependents", name(package)));
        StoppedUnits { path, boot: &self.boot }
    }
}
