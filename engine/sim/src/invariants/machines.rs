//! When faults have stopped, machines hold their resources.

use super::{Broken, Trace, What};

/// In the end a machine holds exactly its effective resources, unless a rollout has stopped with a
/// reason, or its node is frozen or quarantined.
pub fn machines_hold_their_resources(trace: &Trace) -> Result<(), Broken<'_>> {
    for entry in trace.entries() {
        if let What::Machine { actual, effective, reason: None } = &entry.what
            && actual != effective
        {
            return Err(Broken(entry, format!("it holds {actual:?} instead of {effective:?}")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::invariants::kit::*;
    use crate::invariants::*;

    #[test]
    fn a_resource_that_is_outdated_missing_or_left_behind_is_found() {
        let machine = |actual, effective, reason: Option<&str>| What::Machine {
            actual: versions(actual),
            effective: versions(effective),
            reason: reason.map(str::to_owned),
        };
        let right =
            vec![machine(Some("1"), Some("1"), None), machine(None, Some("1"), Some("why"))];
        for (actual, effective) in [(Some("1"), Some("2")), (None, Some("1")), (Some("1"), None)] {
            check("machines_hold_their_resources", right.clone(), machine(actual, effective, None));
        }
    }
}
