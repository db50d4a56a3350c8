//! The paths of policies, declared like those of any other kind.

use super::position::{CHANGES_PATH, OUTCOMES};
use crate::model::{
    manifest::{Extension, Manifest, PathSpec, SeenBy, SetBy, Type},
    resource::{RESOURCE_EXTENSION, SITE_EXTENSION},
};

/// The kind of policies.
pub const POLICY_KIND: &str = "policy";
/// The name under which the engine sets decisions of its own.
pub const ENGINE_MODULE: &str = "engine";

/// What every fleet has beside its modules: the kind `policy`.
pub fn manifest() -> Manifest {
    let limits = [
        ("/kind", Type::Text, "The kind of objects that it limits; node by default."),
        ("/selector", Type::Text, "A label selector for the objects; all by default."),
        ("/per", Type::Text, "Count separately per module, or per label such as rack."),
        ("/maxInFlight", Type::Share, "How many may be in flight at one time."),
        ("/maxFailed", Type::Share, "How many may fail; one more freezes the selection."),
        ("/minHealthy", Type::Share, "How many must stay healthy."),
        ("/canary", Type::Text, "The stages of a rollout: 1 pause, 10% 10m, 50%."),
        ("/windows", Type::Text, "When steps may begin: Sat 02:00-06:00 UTC."),
        ("/maxLost", Type::Share, "How many may lose their link together, within a minute."),
        ("/cycleUnreachable", Type::Text, "When to disrupt an unreachable node: after 10m."),
    ];
    let rate = Type::Int { min: 1, max: i64::from(super::RATE_MAX) };
    let starts = Type::Int { min: 1, max: i64::from(super::pace::STARTS_MAX) };
    let resume = "Resumes a paused rollout when set to a new number.";
    let mut extension = Extension::new("policy").kind(POLICY_KIND);
    for (path, of, doc) in limits {
        extension = extension.path(PathSpec::input(path, of).doc(doc));
    }
    extension = extension
        .path(PathSpec::input("/ratePerMinute", rate).doc("How many may begin in any minute."))
        .path(
            PathSpec::input("/startsPerSecond", starts)
                .doc("How many machines may be powered on in any second."),
        )
        .path(PathSpec::input("/resume", Type::count()).doc(resume));
    for (path, of, doc) in position() {
        extension = extension.path(decision(path, of).doc(doc));
    }
    let doc = "Limits how many objects are disrupted, how fast and when.";
    let scope = PathSpec::input("/scope", Type::enum_of(["disruptive", "all"]))
        .doc("Whether it limits disruptive steps (the default) or all changes of nodes.");
    Manifest::new(ENGINE_MODULE)
        .doc(doc)
        .extension(extension)
        .extension(Extension::new(SITE_EXTENSION).kind(POLICY_KIND).path(scope))
        .extension(staged())
        .extension(newer_position())
}

/// The paths of a position that need feature level 4.
fn newer_position() -> Extension {
    let outcomes = Type::enum_of(OUTCOMES.map(|it| it.1));
    let paths = [
        ("/rollout/through", Type::count(), "The latest write that has not restarted it."),
        (CHANGES_PATH, Type::Texts, "The digests of the steps that it rolls out."),
        ("/rollout/tried", Type::Texts, "Those of them that its first canaries have got."),
        ("/rollout/follows", Type::count(), "The base of a rollout whose canaries go first."),
        ("/rollout/held", Type::Bool, "Whether an operator has paused it."),
        ("/rollout/urgent", Type::count(), "A write that is to skip the stages."),
        ("/rollout/unproven", Type::Texts, "The paths of earlier writes, which keep their stages."),
        ("/rollout/outcome", outcomes, "What has happened to its canaries."),
    ];
    let paths = paths.into_iter().map(|(path, of, doc)| decision(path, of).doc(doc));
    paths.fold(Extension::new(RESOURCE_EXTENSION).kind(POLICY_KIND), Extension::path)
}

/// The paths that need `scope: all`.
fn staged() -> Extension {
    let path = |path, of, doc| PathSpec::input(path, of).doc(&format!("With scope all: {doc}"));
    Extension::new(RESOURCE_EXTENSION)
        .kind(POLICY_KIND)
        .path(path(
            "/deadline",
            Type::Text,
            "how long a node may take to converge on a change, such as 10m.",
        ))
        .path(path(
            "/onFailure",
            Type::enum_of(["stop", "revert"]),
            "whether a failed change stays on its nodes (stop, the default).",
        ))
        .path(path(
            "/maxRemoved",
            Type::Share,
            "from how many nodes a write may take resources without a resume.",
        ))
        .path(
            path(
                super::CHECK_PATH,
                Type::Texts,
                "a command that must succeed on each node that has a change.",
            )
            .code(),
        )
        .path(path(
            "/confirmWithin",
            Type::Text,
            "how long a node may be cut off by a change until it undoes it, such as 2m.",
        ))
        .path(path(
            super::STAGE_INPUTS_PATH,
            Type::Bool,
            "whether the secrets of files and the results of nodes() are staged too.",
        ))
}

fn position() -> [(&'static str, Type, &'static str); 7] {
    [
        ("/rollout/base", Type::count(), "The revision of the change that it rolls out."),
        ("/rollout/seed", Type::Text, "The random seed for the order of its objects."),
        ("/rollout/stage", Type::count(), "The stage that it is in, from 1."),
        ("/rollout/state", Type::enum_of(["OPEN", "BAKING", "PAUSED"]), "The state of that stage."),
        ("/rollout/since", Type::count(), "Since when, in milliseconds since the Unix epoch."),
        ("/rollout/passed", Type::count(), "The value of /resume when it paused."),
        ("/rollout/failed", Type::count(), "How many had failed when it was frozen."),
    ]
}

fn decision(path: &str, of: Type) -> PathSpec {
    let set_by = SetBy::Module(ENGINE_MODULE.to_owned());
    PathSpec { set_by, seen_by: SeenBy::Nobody, ..PathSpec::new(path, of) }
}
