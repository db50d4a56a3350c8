//! What a run of a service has taken up besides its spec: the restart that was asked for last, and
//! the managed files that it is to know. What it lags behind is found by comparing, so that no
//! change is missed or counted twice, whoever was away meanwhile.
//!
//! `taken.json` in the service's folder holds it for the last run.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use kraken_engine::model::{
    id::Name, path::Pattern, resource::TREE_SEPARATOR, schema::digest_of, state::State,
    value::Value,
};
use kraken_os::atomic_file;
use serde::{Deserialize, Serialize};

use super::record::Folder;
use crate::{
    node::file,
    runtime::spec_reader::{SpecReader, followed_files, watched_files},
};

/// Files by name, each with the digest of its content.
type Files = BTreeMap<String, String>;

/// What Cfg asks a run to follow besides its spec.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Follows {
    /// The digest of the restart that was asked for last, if one was.
    pub(super) restart: Option<String>,
    /// Managed files whose change restarts it.
    restarting: Vec<String>,
    /// Managed files whose change reloads it.
    reloading: Vec<String>,
    /// The files that restart it and that reload it through `restartOn`, `notify` and the like.
    sources: [Vec<String>; 2],
}

/// What a run has taken up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Taken {
    /// The run's.
    nonce: String,
    /// The digest of the restart that it came of, or later than which it is.
    pub(super) restart: Option<String>,
    files: Files,
    /// When it was started or reloaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<SystemTime>,
}

/// What a run lags behind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lag {
    /// Nothing.
    #[default]
    None,
    /// A file that it can read again while it runs.
    Reload,
    /// A file that it reads when it starts.
    Restart,
}

impl Follows {
    /// What Cfg asks of a service.
    pub(super) fn read(service: &Name, cfg: &State) -> Self {
        let asked = SpecReader { cfg, top: "/services", name: service.as_str() };
        let names = |key| watched_files(cfg, asked.value(key).into_iter().flat_map(Value::texts));
        let restart = asked.value("restartedAt").map(|_| {
            let pattern = Pattern::new("/services/*/restartedAt");
            let patterns: Vec<Pattern> = pattern.into_iter().collect();
            digest_of(cfg, &patterns, &vec![service.as_str().into()])
        });
        Self {
            restart: restart.and_then(|digest| digest.as_str().map(str::to_owned)),
            restarting: names("watch/restart"),
            reloading: names("watch/reload"),
            sources: followed_files(cfg, &format!("/services/{service}/")),
        }
    }

    /// Whether there is anything to follow.
    pub(super) fn is_any(&self) -> bool {
        *self != Self::default()
    }

    /// What a run takes up that begins now. `modules` is the folder of all modules on this node.
    pub(super) fn now(&self, modules: &Path) -> Taken {
        let names = self.restarting.iter().chain(&self.reloading);
        let files = names.filter_map(|name| {
            let digest = file::digest_in_place(&modules.join("file"), name)?;
            Some((name.clone(), digest))
        });
        let (restart, at) = (self.restart.clone(), Some(SystemTime::now()));
        Taken { nonce: String::new(), restart, files: files.collect(), at }
    }

    /// What a run lags behind because a file changed before it became one of its sources.
    fn missed(&self, taken: &Taken, modules: &Path) -> Lag {
        let has_changed = |name: &String| {
            taken.at.and_then(|at| file::has_changed_since(&modules.join("file"), name, at))
                == Some(true)
        };
        match self.sources.each_ref().map(|names| names.iter().any(has_changed)) {
            [true, _] => Lag::Restart,
            [_, true] => Lag::Reload,
            _ => Lag::None,
        }
    }
}

/// How a service stands to what it follows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Standing {
    /// The digest of the restart that its last run has taken up.
    pub(super) restart: Option<String>,
    /// What its process lags behind.
    pub(super) lag: Lag,
}

impl Standing {
    /// How the last run in a service's folder stands; `nonce` is that of its process, if it has
    /// one.
    pub(super) fn of(
        follows: &Follows,
        nonce: Option<&str>,
        folder: &Path,
        modules: &Path,
    ) -> Self {
        if !follows.is_any() {
            return Self::default();
        }
        let last = Taken::read(folder);
        let Some(nonce) = nonce else {
            return Self { restart: last.and_then(|taken| taken.restart), lag: Lag::None };
        };
        let now = follows.now(modules);
        // A run that followed nothing when it began has no such record.
        let unknown = || {
            let run = Folder::at(folder.to_owned()).read().ok().flatten();
            let at = run.map(|it| UNIX_EPOCH + Duration::from_millis(it.started_ms));
            Taken { nonce: nonce.to_owned(), at, ..Taken::default() }
        };
        let mut taken = last.filter(|taken| taken.nonce == nonce).unwrap_or_else(unknown);
        if taken.follow(&now) {
            taken.write(folder);
        }
        let lag = taken.lag(follows, &now).max(follows.missed(&taken, modules));
        Self { lag, restart: taken.restart }
    }
}

impl Taken {
    /// What the last run in a service's folder has taken up, if that is known.
    fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(path(folder)).ok()?).ok()
    }

    /// Puts on record that this run has taken it up.
    pub(super) fn of_run(self, nonce: &str, folder: &Path) {
        Self { nonce: nonce.to_owned(), ..self }.write(folder);
    }

    fn write(&self, folder: &Path) {
        let bytes = serde_json::to_vec(self).unwrap_or_default();
        if let Err(error) = atomic_file::replace(&path(folder), &bytes, 0o600, |_| Ok(())) {
            tracing::warn!(
                ?folder,
                %error,
                "cannot record the settings that a service has applied"
            );
        }
    }

    /// Adds the files that were not watched before. Their content counts as unchanged, unless they
    /// are new in a watched tree.
    fn follow(&mut self, now: &Self) -> bool {
        let trees: BTreeSet<&str> = self.files.keys().filter_map(|it| tree_of(it)).collect();
        let new = now.files.iter().filter(|it| !self.files.contains_key(it.0)).map(|(name, it)| {
            let is_added = tree_of(name)
                .is_some_and(|tree| trees.contains(tree) && self.files.contains_key(tree));
            (name.clone(), if is_added { String::new() } else { it.clone() })
        });
        let mut new: Files = new.collect();
        let has_new = !new.is_empty();
        self.files.append(&mut new);
        has_new
    }

    /// What a run lags behind that has taken this up.
    fn lag(&self, follows: &Follows, now: &Self) -> Lag {
        let is_new = |name: &&String| {
            now.files.get(*name).is_some_and(|digest| self.files.get(*name) != Some(digest))
        };
        if follows.restarting.iter().any(|name| is_new(&name)) {
            Lag::Restart
        } else if follows.reloading.iter().any(|name| is_new(&name)) {
            Lag::Reload
        } else {
            Lag::None
        }
    }

    /// Puts on record that this run goes on and has read the files again.
    pub(super) fn reloaded(self, nonce: &str, folder: &Path) {
        let last = Self::read(folder).filter(|last| last.nonce == nonce);
        Self { restart: last.and_then(|last| last.restart), ..self }.of_run(nonce, folder);
    }
}

fn tree_of(file: &str) -> Option<&str> {
    Some(file.split_once(TREE_SEPARATOR)?.0)
}

fn path(folder: &Path) -> PathBuf {
    folder.join("taken.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follows(restarting: &[&str], reloading: &[&str]) -> Follows {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        Follows { restarting: names(restarting), reloading: names(reloading), ..<_>::default() }
    }

    fn taken(files: &[(&str, &str)]) -> Taken {
        let files = files.iter().map(|(name, digest)| ((*name).to_owned(), (*digest).to_owned()));
        Taken { nonce: "1".to_owned(), files: files.collect(), ..<_>::default() }
    }

    #[test]
    fn a_run_lags_behind_files_that_hold_something_else_than_it_read() {
        let (restart, reload) = (follows(&["a"], &["b"]), follows(&[], &["a", "b"]));
        let had = taken(&[("a", "1"), ("b", "1")]);
        for (now, by_restart, by_reload) in [
            (taken(&[("a", "1"), ("b", "1")]), Lag::None, Lag::None),
            (taken(&[("a", "2"), ("b", "2")]), Lag::Restart, Lag::Reload),
            (taken(&[("a", "1"), ("b", "2")]), Lag::Reload, Lag::Reload),
            // Being written, or not to be read: nothing is known.
            (taken(&[("a", "1")]), Lag::None, Lag::None),
            (taken(&[]), Lag::None, Lag::None),
        ] {
            assert_eq!(had.lag(&restart, &now), by_restart, "{now:?}");
            assert_eq!(had.lag(&reload, &now), by_reload, "{now:?}");
        }
    }

    #[test]
    fn a_file_that_is_followed_from_now_on_is_no_change() {
        let (mut had, now) = (taken(&[("a", "1")]), taken(&[("a", "2"), ("b", "2")]));
        assert!(had.follow(&now));
        assert!(!had.follow(&now));
        assert_eq!(had.lag(&follows(&["b"], &[]), &now), Lag::None);
        assert_eq!(had.lag(&follows(&["a"], &[]), &now), Lag::Restart);
    }

    #[test]
    fn a_restart_is_taken_up_by_the_run_that_comes_of_it_and_kept_by_a_reload() {
        let (folder, modules) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (folder, modules) = (folder.path(), modules.path());
        let asked = Follows { restart: Some("r".to_owned()), ..follows(&[], &["a"]) };
        let of = |nonce| Standing::of(&asked, nonce, folder, modules).restart;
        // A run of which nothing is on record is from before it was asked for.
        assert_eq!(of(Some("1")), None);
        asked.now(modules).of_run("2", folder);
        assert_eq!(of(Some("2")), Some("r".to_owned()));
        assert_eq!(of(None), Some("r".to_owned()), "it has ended");
        Follows { restart: None, ..asked.clone() }.now(modules).reloaded("2", folder);
        assert_eq!(of(Some("2")), Some("r".to_owned()));
    }
}
