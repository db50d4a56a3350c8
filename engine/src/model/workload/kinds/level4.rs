//! The paths of workloads that need feature level 4.

use super::{inherited, input};
use crate::model::{
    manifest::{PathSpec, Type},
    workload::{MACHINE, PROVIDER},
};

fn machine() -> Vec<PathSpec> {
    vec![input("/diskGiB", Type::Int { min: 1, max: 1 << 16 }, "The size of its boot disk.")]
}

/// The paths of one kind.
pub(super) fn paths(kind: &str) -> Vec<PathSpec> {
    let access = vec![input("/lookup", Type::Bool, "Whether its script has the operation get.")];
    match kind {
        PROVIDER => access,
        MACHINE => [machine(), inherited(&access)].concat(),
        _ => Vec::new(),
    }
}
