//! Observes files and reports them, together with the services and units that they outdate.

use std::{collections::BTreeMap, sync::Arc};

use kraken_actors::module::{Look, ObjectView, resource::roster::is_displaced};
use kraken_engine::model::{mutex::lock, path::Path, resource, value::Value};

use super::{
    Keeper, LOOK_MAX, TOP, Target,
    observation::{Observation, State as FileState},
};
use crate::runtime::{
    mounts::Unanswered,
    spec_reader::{referenced_files, watched_files},
};

type Values = Vec<(Path, Option<Value>)>;

impl Keeper {
    pub(super) async fn see(self: &Arc<Self>, targets: Vec<Arc<Target>>) -> Vec<Observation> {
        let keeper = self.clone();
        let work = move |at: &std::path::Path, it: Arc<Target>| {
            if !it.is_released {
                let seen = keeper.folder.see(&keeper.node, &it.name, &it.cfg);
                if seen.state == Some(FileState::Present) && seen.spec.is_some() {
                    keeper.folder.share_secrecy(&it);
                }
                return seen;
            }
            let state = if keeper.folder.has_record(&it.name) {
                FileState::Present
            } else {
                FileState::Absent
            };
            Observation::of_state(state, at.display().to_string())
        };
        let seen = self
            .mounts
            .run_each(targets.iter().map(|it| (it.at.clone(), it.clone())), LOOK_MAX, work)
            .await;
        let unknown = |it: &Target, error: Unanswered| {
            Observation::unknown(it.at.display().to_string(), error.to_string())
        };
        seen.into_iter()
            .zip(targets)
            .map(|(seen, it)| seen.unwrap_or_else(|error| unknown(&it, error)))
            .collect()
    }

    /// Sends one report, so that the node never counts as converged between a file's change and
    /// the restart that follows. Each new drift is also an event.
    pub(super) async fn report(
        &self,
        look: Look,
        object: &Arc<ObjectView>,
        files: Vec<(&str, Observation)>,
    ) {
        let (followers, mut values, mut events) = (followers(object), Values::new(), Vec::new());
        let (roster, mut notified) = (self.roster(object), Vec::new());
        for (name, seen) in files {
            notified.extend(roster.followers(&[TOP, "/", name, "/"].concat()));
            values.extend(values_of(name, &seen, object));
            if let Some(paths) = followers.get(name).filter(|_| self.has_changed(name)) {
                values.extend(paths.iter().map(|path| (path.clone(), Some("OUTDATED".into()))));
            }
            if seen.error.is_none() {
                let before = lock(&self.told).insert(name.to_owned(), seen.drift.clone()).flatten();
                let drift = seen.drift.filter(|drift| before.as_ref() != Some(drift));
                events.extend(drift.map(|drift| format!("file {name} has drifted: {drift}")));
            }
        }
        self.folder.refreshes().report(&look, object, values, notified).await;
        for event in events {
            self.reporter.event(object.uid, event).await;
        }
    }

    /// Whether a file has other content than when this was last asked.
    fn has_changed(&self, name: &str) -> bool {
        let Some(digest) = self.folder.digest_in_place(name) else { return false };
        lock(&self.held)
            .insert(name.to_owned(), digest.clone())
            .is_some_and(|before| before != digest)
    }
}

/// For each file that is watched: the paths that its change sets to OUTDATED.
fn followers(object: &ObjectView) -> BTreeMap<String, Vec<Path>> {
    let mut all: BTreeMap<String, Vec<Path>> = BTreeMap::new();
    let units = object.cfg.starting_with("/units/").filter(|_| !is_displaced(object, "units"));
    for (path, value) in object.cfg.starting_with("/services/").chain(units) {
        let (prefix, outdated, files) = match resource::split(path.as_str()) {
            Some((prefix, "watch/restart" | "watch/reload")) => {
                (prefix, "state", watched_files(&object.cfg, value.texts()))
            }
            Some((prefix, "restartOn" | "reloadOn")) if prefix.starts_with("/units/") => {
                (prefix, "spec", referenced_files(&object.cfg, value.texts()))
            }
            _ => continue,
        };
        let runs = object.dsc.get(format!("{prefix}state").as_str()) == Some(&"RUN".into());
        for file in files {
            all.entry(file)
                .or_default()
                .extend(Path::new(format!("{prefix}{outdated}")).ok().filter(|_| runs));
        }
    }
    all
}

/// What is seen of a file, by path; what it no longer has turns unknown.
fn values_of(
    name: &str,
    seen: &Observation,
    object: &ObjectView,
) -> impl Iterator<Item = (Path, Option<Value>)> {
    let texts = [
        ("state", seen.state.map(FileState::as_str)),
        ("at", Some(seen.at.as_str())),
        ("spec", seen.spec.as_deref()),
        ("drift", seen.drift.as_deref()),
        ("error", seen.error.as_deref()),
    ];
    texts.into_iter().filter_map(move |(key, text)| {
        let path = [TOP, "/", name, "/", key].concat();
        // A spec is reported from the start: inserting it later would move all paths behind it.
        let is_news = text.is_some() || key == "spec" || object.dsc.contains_key(path.as_str());
        Some((is_news.then(|| Path::new(path))?.ok()?, text.map(Value::from)))
    })
}
