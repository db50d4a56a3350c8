//! A canary stage limits how many machines get a new version.

use std::collections::{BTreeMap, BTreeSet};

use super::{Broken, Trace, What};
use kraken_engine::model::id::{Name, Revision};

/// The canary stage of one version.
#[derive(Default)]
struct Stage<'a> {
    /// The write that brought the version.
    revision: Revision,
    /// The nodes to which that write gave it, and that have had to wait for their turn ever since.
    nodes: BTreeSet<&'a Name>,
    /// The machines that have got it.
    installed: BTreeSet<&'a Name>,
    /// When the first of them did.
    since_ms: Option<u64>,
    /// How often an operator has had it tried on other canaries.
    retries: usize,
}

/// Until a bake has passed since a machine first got a version, no more of the machines that its
/// write was for get it than the canary allows. A node that is released while it fails does not
/// count, because it gets every write at once.
pub fn canaries_limit_new_versions(trace: &Trace) -> Result<(), Broken<'_>> {
    let (mut canary, mut skipped_ms) = (None, 0);
    let mut stages: BTreeMap<&String, Stage<'_>> = BTreeMap::new();
    for entry in trace.entries() {
        let (node, what) = (&entry.node, &entry.what);
        if let What::Canary { nodes, bake_ms } = what {
            canary = Some((*nodes, *bake_ms));
        }
        let Some((size, bake_ms)) = canary else { continue };
        if let What::ClockAdvanced(ms) = what {
            skipped_ms += ms;
        }
        if let What::Desired { revision, versions, .. } = what {
            for version in versions.values() {
                let new = || Stage { revision: *revision, ..Stage::default() };
                let stage = stages.entry(version).or_insert_with(new);
                stage.nodes.extend((stage.revision == *revision).then_some(node));
            }
            for (_, stage) in stages.iter_mut().filter(|it| versions.values().all(|v| v != *it.0)) {
                stage.nodes.remove(node);
            }
        }
        for stage in stages.values_mut() {
            stage.retries += usize::from(*what == What::Retried);
            if *what == What::ReleasedFailing {
                stage.nodes.remove(node);
            }
        }
        let What::Installed(version) = what else { continue };
        let Some(stage) = stages.get_mut(version) else { continue };
        stage.installed.insert(node);
        let now_ms = entry.at.get() + skipped_ms;
        let is_open = now_ms < *stage.since_ms.get_or_insert(now_ms) + bake_ms;
        let got: Vec<_> = stage.installed.intersection(&stage.nodes).collect();
        if is_open && got.len() > size * (1 + stage.retries) {
            return Err(Broken(entry, format!("{got:?} have {version}, with a canary of {size}")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::invariants::kit::*;
    use crate::invariants::*;

    /// Whether `n1` may get a version at 20 ms that `n2` got at 10 ms, with something in between.
    fn allows(bake_ms: u64, between: Option<What>) -> bool {
        let desired =
            What::Desired { revision: revision(1), versions: versions(Some("1")), is_held: true };
        let mut trace = trace([What::Canary { nodes: 1, bake_ms }, desired.clone()]);
        let installed = What::Installed("1".to_owned());
        for what in [desired, installed.clone()].into_iter().chain(between) {
            trace.record(Millis::new(10), name("n2"), what);
        }
        trace.record(Millis::new(20), name("n1"), installed);
        trace.check().is_ok()
    }

    #[test]
    fn a_version_that_passes_its_canary_too_early_is_found() {
        assert!(allows(10, None));
        assert!(!allows(11, None));
        let relabelled =
            What::Desired { revision: revision(2), versions: versions(None), is_held: true };
        for excuse in [What::Retried, What::ReleasedFailing, What::ClockAdvanced(1), relabelled] {
            assert!(allows(11, Some(excuse)));
        }
    }
}
