//! The built-in resource types of manifests that declare none. Stored logs and snapshots hold such
//! manifests, and must give the same result when they are read, so this table never changes.

use std::sync::{Arc, LazyLock};

use super::{OnLeave, ResourceType, Setting};

/// The types.
pub static TYPES: LazyLock<[Arc<ResourceType>; 10]> = LazyLock::new(|| {
    let of = |name, module: &str| ResourceType {
        module: module.to_owned(),
        ..ResourceType::new(name).explicit_state()
    };
    let kept = |name| ResourceType::new(name).on_leave(OnLeave::Keep);
    let group = || Setting::default().refers_to("userGroups");
    let owner = Setting::default().refers_to("users").refers_to("userGroups");
    let types = [
        of("files", "file").batch().setting("owner", owner),
        of("execs", "exec").states(["DONE", ""]).irreversible().yields_to("execs"),
        of("services", "service").process().yields_to("execs").yields_to("files"),
        ResourceType::new("units").process().refresh().yields_to("files"),
        kept("packages").batch(),
        kept("users")
            .setting("group", group())
            .setting("groups", group())
            .after_namesake("userGroups"),
        kept("userGroups"),
        kept("mounts"),
        kept("sysctl").batch(),
        kept("kernelModules"),
    ];
    types.map(|it| Arc::new(ResourceType { is_fixed: true, ..it }))
});

/// The type in this table to which a path would belong.
pub fn type_of(path: &str) -> Option<&'static Arc<ResourceType>> {
    let top = super::type_name(path);
    TYPES.iter().find(|it| it.name == top)
}

/// Whether a path would belong to an operating system module.
pub fn is_system(path: &str) -> bool {
    type_of(path).is_some_and(|it| !it.explicit_state)
}

/// Whether a type's tombstones have the key `released`. Stored ones may have no other mark.
pub(super) fn has_released_key(name: &str) -> bool {
    matches!(name, "files" | "units")
}
