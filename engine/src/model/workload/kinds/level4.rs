//! The paths of workloads that need feature level 4.

use super::{inherited, input};
use crate::model::{
    manifest::{PathSpec, Type},
    workload::{MACHINE, PROVIDER},
};

fn machine() -> Vec<PathSpec> {
    let check = |path, of, what| input(path, of, &format!("Health check: {what}.")).code();
    vec![
        input("/diskGiB", Type::Int { min: 1, max: 1 << 16 }, "The size of its boot disk."),
        check("/health/exec", Type::Texts, "a command that must exit with status 0"),
        check("/health/tcp", Type::Text, "a host:port that must accept connections"),
        check("/health/http", Type::Text, "a URL that must return a status below 400"),
    ]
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
