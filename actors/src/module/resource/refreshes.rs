//! The restarts and reloads that are due on a node. Each is a file, which the changing resource
//! writes before its change, and the following one removes afterwards. Everything here blocks.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path as FilePath, PathBuf},
    sync::Mutex,
    time::{SystemTime, UNIX_EPOCH},
};

use kraken_engine::model::{mutex::lock, path::Path};
use kraken_os::atomic_file::Fresh;
use xxhash_rust::xxh3::xxh3_128;

use super::{Refresh, ledger::FOLDER};
use crate::module::{Look, ObjectView, authority::Values};

/// The last id. Its lock also keeps modules from removing a file that another has just replaced.
static LAST_ID: Mutex<u128> = Mutex::new(0);

/// A resource, by its prefix, and how it takes up a change.
pub type Follower = (String, Refresh);

/// The folder of those files.
#[derive(Debug, Clone)]
pub struct Refreshes(PathBuf);

/// A change that is about to be made.
#[must_use]
pub struct Announcement<'a> {
    refreshes: &'a Refreshes,
    /// Each with an id, if nothing was due for it before.
    followers: Vec<(&'a Follower, Option<String>)>,
}

impl Refreshes {
    /// `data` is the folder of any module.
    pub fn beside(data: &FilePath) -> Self {
        Self(data.with_file_name(FOLDER).join(".refresh"))
    }

    fn path(&self, prefix: &str, how: Refresh) -> PathBuf {
        self.0.join(format!("{:032x}.{}", xxh3_128(prefix.as_bytes()), how.as_str()))
    }

    fn write(&self, (prefix, how): &Follower) -> io::Result<String> {
        let (mut last, path) = (lock(&LAST_ID), self.path(prefix, *how));
        *last = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_nanos()
            .max(*last + 1);
        // Only the existence of the file has to be durable.
        let (id, is_new) = (last.to_string(), !path.exists());
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        Fresh::tagged(&path, "new", id.as_bytes())?.close(false)?.rename(&path, is_new)?;
        Ok(id)
    }

    /// Makes these followers due, before the change that they follow.
    pub fn announce<'a>(&'a self, followers: &'a [Follower]) -> Result<Announcement<'a>, String> {
        let add = |it: &'a Follower| {
            let id = (!self.path(&it.0, it.1).exists()).then(|| self.write(it)).transpose();
            id.map(|id| (it, id))
                .map_err(|error| format!("cannot write to {}: {error}", self.0.display()))
        };
        Ok(Announcement {
            refreshes: self,
            followers: followers.iter().map(add).collect::<Result<_, _>>()?,
        })
    }

    /// What is due for a resource, each with its id.
    pub fn due(&self, prefix: &str) -> BTreeMap<Refresh, String> {
        let read = |how| Some((how, fs::read_to_string(self.path(prefix, how)).ok()?));
        [Refresh::Reload, Refresh::Restart].into_iter().filter_map(read).collect()
    }

    /// Records that a refresh is done, unless another change has come since.
    pub fn finish(&self, prefix: &str, how: Refresh, id: &str) {
        let (_lock, path) = (lock(&LAST_ID), self.path(prefix, how));
        if fs::read_to_string(&path).is_ok_and(|it| it == id)
            && let Err(error) = fs::remove_file(&path)
        {
            tracing::warn!(?path, %error, "cannot record a restart");
        }
    }

    /// Reports a module's values, and with them those followers as outdated that are due. The node
    /// therefore never counts as converged between a change and the restart.
    pub async fn report(
        &self,
        look: &Look,
        node: &ObjectView,
        values: Values,
        mut followers: Vec<&Follower>,
    ) {
        followers.sort();
        followers.dedup();
        let due = followers.into_iter().filter(|it| self.path(&it.0, it.1).exists());
        let paths = due.filter_map(|it| outdated_path(node, &it.0));
        let outdated = paths.map(|it| (it, Some("OUTDATED".into()))).collect();
        look.saw_with(node.uid, values, outdated).await;
    }
}

/// The path at which a follower is reported as outdated. For a service that is its state, while it
/// runs: with another `spec` it would be replaced.
fn outdated_path(node: &ObjectView, prefix: &str) -> Option<Path> {
    if !prefix.starts_with("/services/") {
        return Path::new(format!("{prefix}spec")).ok();
    }
    Path::new(format!("{prefix}state")).ok().filter(|it| node.dsc.get(it) == Some(&"RUN".into()))
}

impl Announcement<'_> {
    /// After a change, renews the ids, as a follower may have been restarted too early. Otherwise
    /// takes the announcement back.
    pub fn end(self, has_changed: bool) {
        for (follower, id) in self.followers {
            if has_changed && let Err(error) = self.refreshes.write(follower) {
                tracing::warn!(resource = follower.0, %error, "cannot record a due restart");
            } else if let Some(id) = id.filter(|_| !has_changed) {
                self.refreshes.finish(&follower.0, follower.1, &id);
            }
        }
    }
}
