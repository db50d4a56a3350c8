//! Whether a unit really starts at boot, where the state of its unit file does not tell.

use std::collections::BTreeSet;

use kraken_actors::module::resource::{Instance, Result};
use kraken_engine::model::resource;

use super::{
    declared::prefix_of,
    links::Links,
    systemd::{Unit, is_of_type, show},
};

/// The properties that name the units which bring a unit up.
const CAUSES: [&str; 5] = ["WantedBy", "RequiredBy", "BoundBy", "UpheldBy", "TriggeredBy"];

/// The `enabled` that Cfg declares. While a unit is restored, its instance has the earlier value.
fn declared(beside: &Instance, prefix: &str) -> Option<bool> {
    let cfg = &beside.node.cfg;
    let value = cfg.get(&format!("{prefix}enabled")).filter(|_| !resource::is_leaving(cfg, prefix));
    value.map(|it| *it == true.into())
}

/// Whether a unit is declared `enabled: false`, but is enabled by links below `/run`.
pub(super) fn has_unwanted_runtime_links(desired: &Instance, unit: &Unit) -> bool {
    declared(desired, desired.prefix()) == Some(false)
        && unit.get("UnitFileState").starts_with("enabled")
        && Links::of(unit.get("Id")).has_runtime_links()
}

/// Whether a unit starts without another service, timer or socket bringing it up.
fn starts_by_itself(beside: &Instance, unit: &Unit) -> bool {
    let id = unit.get("Id");
    let is_to_be_enabled = || prefix_of(beside, id).and_then(|it| declared(beside, &it));
    match unit.get("UnitFileState") {
        _ if !unit.get("BusName").is_empty() => true,
        "masked" => false,
        "disabled" => is_to_be_enabled() == Some(true),
        "static" => is_of_type(id, "target"),
        _ => true,
    }
}

/// Whether a unit cannot be enabled, and nothing that starts at boot brings it up.
async fn is_never_started(desired: &Instance, unit: &Unit) -> Result<bool> {
    let causes = |of: &Unit| -> Vec<String> {
        CAUSES.iter().flat_map(|it| of.get(it).split_whitespace()).map(str::to_owned).collect()
    };
    if unit.get("UnitFileState") != "static" || !unit.get("BusName").is_empty() {
        return Ok(false);
    }
    let (mut open, mut visited) = (causes(unit), BTreeSet::from([unit.get("Id").to_owned()]));
    loop {
        open.retain(|it| visited.insert(it.clone()));
        if open.is_empty() {
            return Ok(true);
        }
        let units = show(&open.iter().map(String::as_str).collect::<Vec<_>>()).await?;
        if units.iter().any(|it| starts_by_itself(desired, it)) {
            return Ok(false);
        }
        open = units.iter().flat_map(causes).collect();
    }
}

/// Says so if the state of a unit's file agrees with `enabled`, but the unit does not.
pub(super) async fn drift(desired: &Instance, unit: &Unit) -> Result<Option<&'static str>> {
    let is_enabled_for_now = unit.get("UnitFileState") == "enabled-runtime";
    Ok(match declared(desired, desired.prefix()) {
        Some(true) if desired.is_present && is_never_started(desired, unit).await? => {
            Some("nothing starts it at boot; give it an [Install] section with WantedBy=")
        }
        Some(false) if is_enabled_for_now && has_unwanted_runtime_links(desired, unit) => {
            Some("it is enabled until the next boot")
        }
        Some(false) if is_enabled_for_now => {
            Some("a systemd generator enables it at each boot; set masked: true and state: STOP")
        }
        _ => None,
    })
}
