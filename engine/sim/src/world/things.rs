//! The resource type `things`. An instance has a version, which the machine holds.

use super::{Place, World, modules::RETRY};
use crate::invariants::{Versions, What};
use kraken_engine::model::{
    id::Uid,
    manifest::Manifest,
    mutation::Instance,
    path::Path,
    resource::{self, ResourceType, Setting},
    state::State,
    value::Value,
};

/// The start of the paths of all instances.
pub(super) const THINGS: &str = "/things/";
/// The version that removes an instance from a machine.
pub(super) const ABSENT: &str = "";
/// The version of an instance that a failed attempt or somebody else has damaged.
pub(super) const DAMAGED: &str = "damaged";

pub(super) fn manifest() -> Manifest {
    let mut things = ResourceType::new("things").setting("version", Setting::text("What runs."));
    things.timeout_ms = 2_000;
    let mut manifest = things.manifest();
    manifest.mutations = manifest.mutations.into_iter().map(|it| it.retry(RETRY)).collect();
    manifest
}

/// The prefix of the instance that a path belongs to.
pub(super) fn prefix_of(path: &Path) -> Option<&str> {
    Some(resource::split(path.as_str())?.0).filter(|it| it.starts_with(THINGS))
}

/// The prefix of the instance that a step changes.
pub(super) fn changed_by(step: &Instance) -> Option<String> {
    step.changes().find_map(|(path, _)| prefix_of(&path).map(str::to_owned))
}

/// What a machine holds when it has converged on a Cfg.
pub(super) fn versions(cfg: &State) -> Versions {
    let version = |prefix: &str| {
        let version = cfg.text(&format!("{prefix}version"))?;
        resource::is_enforced(cfg, prefix).then(|| (prefix.to_owned(), version.to_owned()))
    };
    resource::prefixes(cfg).into_iter().filter_map(version).collect()
}

/// What `Apply` does to a machine: nothing, if the instance has left Cfg since the dispatch.
pub(super) fn apply(prefix: &str, cfg: &State) -> Vec<(Path, Option<Value>)> {
    let version = versions(cfg).remove(prefix).unwrap_or_else(|| ABSENT.to_owned());
    let version = resource::exists(cfg, prefix).then(|| version.into());
    vec![(Path::constant(&format!("{prefix}version")), version)]
}

impl World {
    /// An attempt changes what is real.
    pub(super) fn act(&mut self, place: Place, uid: Uid, changes: Vec<(Path, Option<Value>)>) {
        for (_, version) in changes.iter().filter(|it| prefix_of(&it.0).is_some()) {
            if let Some(version) = version.as_ref().and_then(Value::as_str) {
                self.record(place, What::Installed(version.to_owned()));
            }
        }
        self.reality.set_all(place, uid, changes);
    }

    /// What the runtime of the type reports of its node. It leaves out the instances that are being
    /// changed, and withdraws those that Cfg no longer has.
    pub(super) fn observe_things(&self, place: Place, uid: Uid) -> Vec<(Path, Option<Value>)> {
        let (site, fleet) = (&self.sites[place], &self.sites[place].node.fleet);
        let node = fleet.node(&site.name).filter(|it| it.uid == uid);
        let Some((node, schema)) = node.zip(fleet.catalog().node_schema()) else {
            return Vec::new();
        };
        let (actual, desired, dsc) =
            (self.reality.things(uid), versions(&node.cfg), fleet.dsc(uid));
        let is_gone =
            |path: &Path| prefix_of(path).is_some_and(|it| !resource::exists(&node.cfg, it));
        let gone = dsc.section(THINGS).filter(|it| it.1.value.is_some() && is_gone(it.0));
        let mut values: Vec<_> = gone.map(|it| (it.0.clone(), None)).collect();
        for (path, goal) in schema.goal(&node.cfg.section(THINGS), false) {
            let Some((prefix, key)) = resource::split(path.as_str()) else { continue };
            let mut changing = site.host.all_running().flat_map(|it| &it.1.run.changes);
            let value = match key {
                _ if changing.any(|it| prefix_of(&it.0) == Some(prefix)) => continue,
                "state" if actual.contains_key(prefix) => "PRESENT".into(),
                "state" => "ABSENT".into(),
                _ if actual.get(prefix) == desired.get(prefix) => goal,
                _ => "OUTDATED".into(),
            };
            values.push((path, Some(value)));
        }
        values
    }

    /// Somebody damages or removes an instance on a machine.
    pub(super) fn damage_thing(&mut self, place: Place, uid: Uid) {
        let held: Vec<String> = self.reality.things(uid).into_keys().collect();
        let Some(prefix) = self.chance.pick(&held) else { return };
        let version = if self.chance.percent(50) { ABSENT } else { DAMAGED };
        self.reality.set(place, uid, &Path::constant(&format!("{prefix}version")), version.into());
    }
}
