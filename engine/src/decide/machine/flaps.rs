//! Which paths go back and forth, and who changes them.

use std::collections::BTreeSet;

use super::{Machine, brake};
use crate::{
    model::{path::Path, time::Millis},
    plan::{
        catalog::KindCatalog,
        view::{Subject, seen},
    },
};

impl Machine {
    /// Follows the paths that steps have changed: one that goes back and forth is stopped.
    pub(super) fn watch_for_flaps(
        &mut self,
        kind: &KindCatalog,
        subject: Subject<'_>,
        now: Millis,
    ) {
        let followed: Vec<Path> = self.brake.followed().cloned().collect();
        for path in followed {
            let Some(value) = seen(kind, subject.dsc, &path) else { continue };
            let most = flaps_max(kind, &path);
            if self.brake.note(&path, value, most, now) {
                let (modules, minutes) = (modules(kind, &path), brake::FLAP_SPAN_MS / 60_000);
                let reason = format!(
                    "{path} reverted more than {most} times in {minutes} minutes; modules that \
                     change it: {modules}"
                );
                self.brake.pull(&path, reason, false);
            }
        }
    }
}

/// How often a path may return to an earlier value; [`u32::MAX`] for no limit.
pub(super) fn flaps_max(kind: &KindCatalog, path: &Path) -> u32 {
    // A quarantine would stop urgent work, such as revoking a key that somebody keeps adding.
    if kind.schema.resource_type(path.as_str()).is_some_and(|it| it.recover) {
        return u32::MAX;
    }
    let rule = kind.schema.rule_at(path);
    rule.and_then(|rule| rule.flaps_max).unwrap_or(brake::FLAPS_MAX)
}

/// The modules whose mutations change a path.
fn modules(kind: &KindCatalog, path: &Path) -> String {
    let changing = kind.mutations.iter().filter(|mutation| {
        mutation.changes.iter().any(|change| change.path.matches(path).is_some())
    });
    let modules: BTreeSet<&str> = changing.map(|mutation| mutation.id.module.as_str()).collect();
    modules.into_iter().collect::<Vec<_>>().join(", ")
}
