//! The paths of workloads that need feature level 4.

use super::{inherited, input, seen};
use crate::model::{
    manifest::{PathSpec, Type},
    workload::{
        APPLICATION, CLUSTER, LISTED_WITH, MACHINE, PLACEMENT, PROVIDER, SERVES, SKIP_DRAIN, hooks,
    },
};

fn machine() -> Vec<PathSpec> {
    let check = |path, of, what| input(path, of, &format!("Health check: {what}.")).code();
    vec![
        input("/diskGiB", Type::Int { min: 1, max: 1 << 16 }, "The size of its boot disk."),
        check("/health/exec", Type::Texts, "a command that must exit with status 0"),
        check("/health/tcp", Type::Text, "a host:port that must accept connections"),
        check("/health/http", Type::Text, "a URL that must return a status below 400"),
        seen(LISTED_WITH, Type::Text, "A digest of the endpoint and secret that last listed it."),
    ]
}

fn provider() -> Vec<PathSpec> {
    vec![
        input(SERVES, Type::Text, "The only namespace whose clusters it creates; all by default."),
        input("/annotations/*", Type::Text, "Data of a client; the engine ignores it."),
    ]
}

/// The paths of one kind.
pub(super) fn paths(kind: &str) -> Vec<PathSpec> {
    let access = vec![input("/lookup", Type::Bool, "Whether its script has the operation get.")];
    let skip_drain =
        input(SKIP_DRAIN, Type::Text, "The digest of a template that may destroy busy servers.");
    match kind {
        PROVIDER => [access, provider()].concat(),
        MACHINE => [machine(), vec![skip_drain], inherited(&access)].concat(),
        CLUSTER => vec![skip_drain],
        APPLICATION | PLACEMENT => {
            vec![input(
                hooks::CERTIFICATE,
                Type::Bool,
                "Whether containers get cert.pem and key.pem.",
            )]
        }
        _ => Vec::new(),
    }
}
