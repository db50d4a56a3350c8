//! Which versions of the programs of a fleet run on how many nodes.

use std::collections::BTreeMap;

use kraken_client::{Client, ListQuery};
use kraken_engine::model::program::{NO_RELEASE, PROGRAM_KIND, version_of};
use kraken_types::view::ObjectView;
use serde_json::Value as Json;

use crate::{
    exit::Failure,
    terminal::{
        look::Look,
        table::{self, text},
    },
};

/// Digits of a checksum that tell two releases of one version apart.
const DIGITS: usize = 7;

/// What a node runs of a module, unless it has nothing to do with it.
fn running(node: &ObjectView, module: &str, chosen: &str) -> Option<String> {
    let of =
        |state: &Option<Json>| state.as_ref().map_or_default(|it| it["modules"][module].clone());
    let (asked, seen) = (of(&node.cfg), of(&node.dsc));
    let Some(release) = seen["program"].as_str().filter(|it| *it != NO_RELEASE) else {
        return asked["program"]
            .as_str()
            .filter(|it| *it != NO_RELEASE)
            .map(|_| "nothing".to_owned());
    };
    let version = version_of(release);
    let is_ambiguous = release != chosen && version == version_of(chosen);
    let shown = release.get(..=version.len() + DIGITS).filter(|_| is_ambiguous).unwrap_or(version);
    Some(match seen["state"].as_str() {
        Some("RUN") | None => shown.to_owned(),
        Some(state) => format!("{shown} ({state})"),
    })
}

pub(super) async fn table(client: &Client, look: Look) -> Result<String, Failure> {
    let all = ListQuery::default();
    let (programs, nodes) =
        (client.get_objects(PROGRAM_KIND, &all).await?, client.get_nodes(&all).await?);
    let mut rows = table::table(["PROGRAM", "VERSION", "ON", "RUNNING"]);
    for ObjectView { name, cfg, .. } in programs.items {
        let (cfg, mut counts) = (cfg.unwrap_or_default(), BTreeMap::<String, usize>::new());
        let chosen = cfg["release"].as_str().unwrap_or_default();
        for what in nodes.items.iter().filter_map(|node| running(node, &name, chosen)) {
            *counts.entry(what).or_default() += 1;
        }
        let counts: Vec<String> =
            counts.iter().map(|(what, count)| format!("{what} on {count}")).collect();
        rows.row(
            [&name, version_of(chosen), cfg["on"].as_str().unwrap_or("all"), &counts.join(", ")]
                .map(text),
        );
    }
    Ok(rows.render(look))
}
