//! What nodes tell of themselves.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use kraken_http::view::ObjectView;

use crate::process::Process;

/// The managed processes that nodes tell of, by node and service, each read from the machine.
pub fn services(
    nodes: &BTreeMap<String, ObjectView>,
) -> Result<BTreeMap<(String, String), Process>> {
    let mut found = BTreeMap::new();
    for (node, view) in nodes {
        let services = view.dsc.as_ref().and_then(|dsc| dsc.get("services")?.as_object());
        for (service, seen) in services.into_iter().flatten() {
            let Some(pid) = seen.get("pid").and_then(serde_json::Value::as_i64) else { continue };
            let process = Process::of(i32::try_from(pid)?);
            let process =
                process.with_context(|| format!("{service} of {node}: no process {pid}"))?;
            found.insert((node.clone(), service.clone()), process);
        }
    }
    Ok(found)
}

/// What was seen of a node at a path, as text; empty where it is unknown.
pub fn text(view: &ObjectView, path: &str) -> String {
    let seen = view.dsc.as_ref().and_then(|dsc| dsc.pointer(path));
    match seen {
        Some(serde_json::Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
        None => String::new(),
    }
}
