//! `kraken get app`: applications with their place, state and service addresses.

use kraken_engine::model::workload::resource::{items, text};
use kraken_types::view::ObjectView;

use crate::{remote::fleet::called, terminal::table};

pub(super) fn cells(app: &ObjectView) -> [String; 4] {
    let dsc = app.dsc.clone().unwrap_or_default();
    let state = if app.deleting { "DELETING" } else { dsc["state"].as_str().unwrap_or("PENDING") };
    let addresses: Vec<_> =
        items(&dsc["addresses"]).map(|it| text(it).replacen(' ', "=", 1)).collect();
    [called(app), text(&dsc["place"]).to_owned(), state.to_owned(), addresses.join(",")]
}

pub(super) fn rows(apps: &[ObjectView]) -> table::Rows<5> {
    let mut rows = table::table(["NAME", "PLACE", "STATE", "SERVICES", "REASON"]);
    for app in apps {
        let [name, place, state, addresses] = cells(app);
        let reason = app
            .status
            .as_ref()
            .filter(|it| it.phase != "Converged")
            .and_then(|it| it.reason.as_deref());
        // The first part repeats state and place.
        let reason = reason.and_then(|it| it.split_once("; ")).map_or("", |it| it.1);
        rows.row([name, place, state, addresses, reason.to_owned()].map(table::text));
    }
    rows
}
