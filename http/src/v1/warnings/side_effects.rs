//! Warnings about resources that a write stops or removes without declaring them absent.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::model::{inherit, manifest::NODE_KIND, object::Object, resource};

use super::{Report, Write, report::list};

/// The resources that a node is to clean up because they leave it; `None` if there are none.
fn cleaned_up(write: &Write<'_>, [old, new]: [&Arc<Object>; 2]) -> Option<String> {
    let schema = write.after.catalog().node_schema()?;
    let (old, new) = (write.before.effective(old), write.after.effective(new));
    let mut prefixes = resource::prefixes(&new.cfg);
    prefixes.retain(|it| {
        resource::is_leaving(&new.cfg, it)
            && resource::is_enforced(&old.cfg, it)
            && schema.resource_type(it).is_some_and(|of| !of.is_absent(&old.cfg, it))
    });
    (!prefixes.is_empty()).then(|| list(prefixes.iter().map(|it| it.trim_matches('/'))))
}

/// Names the resources that leave nodes, as by a label, a selector or a deleted profile.
pub(super) fn departures(write: &Write<'_>, report: &mut Report) {
    // That is what an undo is for.
    if !write.scope.is_undo {
        all_departures(write, report);
    }
}

/// The same for an undo too, whose revision may be mistyped.
pub(super) fn all_departures(write: &Write<'_>, report: &mut Report) {
    let mut known = BTreeMap::new();
    for new in write.after.of_kind(NODE_KIND) {
        let departures = new.cfg.get(inherit::DEPARTURES);
        let is_changed = |it: &&Arc<Object>| it.cfg.get(inherit::DEPARTURES) != departures;
        let Some(old) = departures.and_then(|_| write.before.object(new.uid)).filter(is_changed)
        else {
            continue;
        };
        // Nodes with the same departures lose the same.
        let key = (old.cfg.get(inherit::DEPARTURES), departures);
        if let Some(names) = known.entry(key).or_insert_with(|| cleaned_up(write, [old, new])) {
            report.object(
                &new.key,
                format!(
                    "this takes away {names}; what Kraken started or created is stopped or removed"
                ),
            );
        }
    }
}
