//! `kraken get policy` and `kraken get profile`, whose objects have settings and no status.

use kraken_engine::{model::inherit::PROFILE_KIND, store::policy::POLICY_KIND};
use kraken_types::view::ObjectView;
use serde_json::Value as Json;

use crate::{remote::fleet::called, terminal::table};

const POLICY_COLUMNS: [&str; 6] =
    ["NAME", "SELECTOR", "SCOPE", "CANARY", "MAX IN FLIGHT", "ON FAILURE"];
const PROFILE_COLUMNS: [&str; 6] =
    ["NAME", "SELECTOR", "PRIORITY", "MODE", "RESOURCES", "CONTENTS"];

/// The cells of an object; `None` for other kinds.
pub(super) fn cells(object: &ObjectView) -> Option<[String; 6]> {
    let cfg = object.cfg.as_ref().unwrap_or(&Json::Null);
    let get = |key: &str, default: &str| match &cfg[key] {
        Json::Null => default.to_owned(),
        Json::String(text) => text.clone(),
        other => other.to_string(),
    };
    let (name, selector) = (called(object), get("selector", "(all)"));
    match object.kind.as_str() {
        POLICY_KIND => {
            let on_failure = get("onFailure", if cfg["scope"] == "all" { "stop" } else { "" });
            Some([
                name,
                selector,
                get("scope", "disruptive"),
                get("canary", ""),
                get("maxInFlight", ""),
                on_failure,
            ])
        }
        PROFILE_KIND => {
            let sections = || cfg["node"].as_object().into_iter().flatten();
            let types = sections().filter(|it| it.0 != "vars").filter_map(|it| it.1.as_object());
            let count = types.flatten().filter(|it| it.1.is_object()).count();
            let contents = sections().map(|it| it.0.as_str()).collect::<Vec<_>>().join(",");
            Some([
                name,
                selector,
                get("priority", "0"),
                get("mode", "enforce"),
                count.to_string(),
                contents,
            ])
        }
        _ => None,
    }
}

/// The table of objects; `None` for other kinds.
pub(super) fn rows(objects: &[ObjectView]) -> Option<table::Rows<6>> {
    let is_policy = objects.first()?.kind == POLICY_KIND;
    let mut rows = table::table(if is_policy { POLICY_COLUMNS } else { PROFILE_COLUMNS });
    for object in objects {
        rows.row(cells(object)?.map(table::text));
    }
    Some(rows)
}
