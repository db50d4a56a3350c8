//! The kind `profile`, and the paths at which the store records what a node inherits.

use crate::model::{
    expression::{DIALECT, EXPRESSIONS, dialects},
    manifest::{Extension, Manifest, NODE_KIND, PathSpec, SetBy, Type},
    path::Path,
    resource::{RESOURCE_EXTENSION, SITE_EXTENSION},
    state::State,
    status::{PhaseName, Status},
};

/// The kind of profiles.
pub const PROFILE_KIND: &str = "profile";
/// The prefix of the paths below. The API does not show them as part of a node's own Cfg.
pub const PREFIX: &str = "/effective/";
/// The node's profiles as `name@revision`, lowest priority first.
pub const PROFILES: &str = "/effective/profiles";
/// Earlier profiles whose services and files the node has yet to remove.
pub const FORMER: &str = "/effective/formerProfiles";
/// The id of what the node has yet to remove or restore. Old data has [`FORMER`] instead.
pub const DEPARTURES: &str = "/effective/departures";
/// The module that declares profiles.
pub const MODULE: &str = "profiles";
/// Whether a profile or a node is enforced.
pub const MODE: &str = "/mode";
/// The mode in which differences are only reported.
pub const OBSERVE: &str = "observe";
/// Why the profiles of a node that registered itself cannot be merged.
pub const CONFLICT: &str = "/effective/conflict";
/// The policies that keep the node on its previous desired state.
pub const HELD_BY: &str = "/effective/heldBy";
/// The release that the node has to confirm; see [`confirmation`](super::confirmation).
pub const CONFIRM: &str = "/effective/confirm";
/// The versions of the secrets in the node's files; see [`Pin`](super::security::Pin).
pub const SECRETS: &str = "/effective/secrets";
/// The latest staged writes that have changed what the node's templates read through `nodes()`.
pub const NODES: &str = "/effective/nodes";
/// Whether the node keeps the settings of its batch scheduler only until it has converged.
pub const LEAVES_SCHEDULER: &str = "/effective/leavesScheduler";
/// The labels that `nodes()` still shows while the node leaves its batch scheduler.
pub const LISTED_LABELS: &str = "/effective/listedLabels";
/// The note of the transaction by which a node registers itself.
pub const REGISTRATION_NOTE: &str = "registered when it first attached";

/// Whether the store maintains a path.
pub fn is_recorded(path: &Path) -> bool {
    [PROFILES, FORMER, DEPARTURES, CONFLICT, HELD_BY, CONFIRM, SECRETS, NODES]
        .contains(&path.as_str())
}

/// The path of a node that a path of a profile sets.
pub fn node_path(path: &Path) -> Option<Path> {
    Path::new(path.as_str().strip_prefix("/node")?).ok()
}

/// Declares profiles.
pub fn manifest() -> Manifest {
    let engine = || SetBy::Module("engine".to_owned());
    let recorded = |path, of, doc| PathSpec::input(path, of).set_by(engine()).doc(doc);
    let priority = Type::Int { min: -1_000_000, max: 1_000_000 };
    let profile = Extension::new(SITE_EXTENSION)
        .kind(PROFILE_KIND)
        .path(
            PathSpec::input("/selector", Type::Text).doc("The nodes that inherit; all by default."),
        )
        .path(PathSpec::input("/priority", priority).doc("The higher one wins; 0 by default."));
    let node = Extension::new(SITE_EXTENSION)
        .path(recorded(PROFILES, Type::Texts, "Its profiles, lowest priority first."))
        .path(recorded(FORMER, Type::Texts, "Profiles whose resources are being removed."))
        .path(recorded(CONFLICT, Type::Text, "Why its profiles cannot be merged."))
        .path(recorded(HELD_BY, Type::Text, "The policy for whose rollout it waits."));
    let newer = |path| Extension::new(RESOURCE_EXTENSION).path(path);
    let mode = PathSpec::input(MODE, Type::enum_of(["enforce", OBSERVE]))
        .doc("With observe, differences are reported and nothing is changed; enforce by default.");
    Manifest::new(MODULE)
        .doc("Desired state that nodes inherit by their labels.")
        .extension(profile)
        .extension(node)
        .extension(newer(recorded(
            DEPARTURES,
            Type::Texts,
            "What it has yet to remove or restore.",
        )))
        .extension(newer(recorded(
            CONFIRM,
            Type::Text,
            "The unproven release that it has, and its time to confirm it.",
        )))
        .extension(newer(recorded(
            SECRETS,
            Type::Texts,
            "The versions of the secrets in its files.",
        )))
        .extension(newer(recorded(
            NODES,
            Type::Texts,
            "The latest staged writes that have changed its results of nodes().",
        )))
        .extension(newer(recorded(
            LEAVES_SCHEDULER,
            Type::Bool,
            "Whether it keeps its batch scheduler only until it has converged.",
        )))
        .extension(newer(recorded(
            LISTED_LABELS,
            Type::Texts,
            "The labels that nodes() shows until it has left its batch scheduler.",
        )))
        .extension(newer(mode.clone()).kind(PROFILE_KIND))
        .extension(newer(mode.code()))
        .extension(expressions(PROFILE_KIND))
        .extension(expressions(NODE_KIND))
}

/// The paths by which a profile or a node chooses its dialect, and a profile has expressions.
fn expressions(kind: &str) -> Extension {
    let dialect = PathSpec::input(&format!("/{DIALECT}"), dialects())
        .doc("The dialect of its variables and resources; kraken by default.");
    let enabled = PathSpec::input(EXPRESSIONS, Type::Bool)
        .doc("Whether {{ }} in the settings of its resources is evaluated.");
    let paths = if kind == NODE_KIND { vec![dialect.code()] } else { vec![dialect, enabled] };
    Extension { paths, ..Extension::new(RESOURCE_EXTENSION).kind(kind) }
}

/// The status of a node that has converged on less than its desired state.
pub(super) fn qualify(converged: Status, cfg: &State) -> Status {
    match (cfg.text(CONFLICT), cfg.text(HELD_BY)) {
        (Some(conflict), _) => {
            Status { phase: PhaseName::Stuck, reason: Some(conflict.to_owned()), ..converged }
        }
        (None, Some(policy)) => Status {
            phase: PhaseName::Waiting,
            reason: Some("it keeps its previous state; see `kraken rollout status`".to_owned()),
            waits_for: Some(format!("the rollout of policy {policy}")),
            ..converged
        },
        (None, None) => converged,
    }
}
