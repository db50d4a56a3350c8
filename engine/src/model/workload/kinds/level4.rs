//! The paths of workloads that need feature level 4.

use super::{inherited, input};
use crate::model::{
    manifest::{PathSpec, Type},
    workload::{MACHINE, PROVIDER},
};

/// The paths of one kind.
pub(super) fn paths(kind: &str) -> Vec<PathSpec> {
    let access = vec![input("/lookup", Type::Bool, "Whether its script has the operation get.")];
    match kind {
        PROVIDER => access,
        MACHINE => inherited(&access),
        _ => Vec::new(),
    }
}
