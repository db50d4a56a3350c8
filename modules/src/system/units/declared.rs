//! What the node of an instance declares about other units.

use kraken_actors::module::resource::{Instance, roster::names};
use kraken_engine::model::resource;

use super::systemd::Unit;

/// The prefix of the resource with which the node of an instance enforces a unit.
pub(super) fn prefix_of(beside: &Instance, unit: &str) -> Option<String> {
    let cfg = &beside.node.cfg;
    names(&beside.node, "units").into_iter().find_map(|key| {
        let prefix = format!("/units/{key}/");
        let name = cfg.text(&format!("{prefix}name")).unwrap_or(key);
        let is_meant = name == unit || unit.strip_suffix(".service") == Some(name);
        (is_meant && resource::is_enforced(cfg, &prefix)).then_some(prefix)
    })
}

/// Whether the node of an instance is to run a unit; `None` unless it enforces that.
pub(super) fn is_to_run(beside: &Instance, unit: &str) -> Option<bool> {
    Some(beside.node.cfg.text(&(prefix_of(beside, unit)? + "state")) != Some("STOP"))
}

pub(super) fn is_declared(beside: &Instance, unit: &str) -> bool {
    is_to_run(beside, unit).is_some()
}

/// Says so if systemd cannot give a unit its state together with that of another declared one.
pub(super) fn contradiction(desired: &Instance, unit: &Unit) -> Option<String> {
    let find = |properties: &[&str], runs| {
        let mut all = properties.iter().flat_map(|it| unit.get(it).split_whitespace());
        all.find(|it| is_to_run(desired, it) == Some(runs))
    };
    if !resource::is_enforced(&desired.node.cfg, desired.prefix()) {
        None
    } else if desired.is_present {
        let needed = find(&["Requires", "BindsTo"], false)
            .map(|it| format!("it requires {it}, which is declared STOP"));
        needed.or_else(|| {
            Some(format!(
                "it conflicts with {}, which is declared RUN",
                find(&["Conflicts"], true)?
            ))
        })
    } else {
        Some(format!(
            "{}, which is declared RUN, requires it",
            find(&["RequiredBy", "BoundBy"], true)?
        ))
    }
}
