//! Paths that need more than `update`: those that say what runs, and those that name secrets.

use crate::{
    model::{
        boot::RECORD_KIND,
        expression::PROTOTYPE,
        id::Name,
        object::{Object, ObjectRef},
        path::Path,
        schema::PathRule,
        template::CONTEXT,
    },
    plan::catalog::Catalog,
};

fn rule<'a>(catalog: &'a Catalog, key: &ObjectRef, path: &Path) -> Option<&'a PathRule> {
    catalog.kind(&key.kind)?.schema.rule_at(path)
}

/// Whether writing a path lets somebody run code on a machine, or take its place.
///
/// The built-in modules are listed by what is harmless, so that a new path of theirs is not.
pub(super) fn is_code(catalog: &Catalog, key: &ObjectRef, path: &Path) -> bool {
    let segments: Vec<&str> = if key.is_node() { path.segments().collect() } else { Vec::new() };
    let is_built_in = match segments.as_slice() {
        _ if !key.is_node() => ["image", RECORD_KIND].contains(&key.kind.as_str()),
        ["services" | "execs" | "files" | "mounts", _, "state" | "restartedAt"]
        | ["boot", "rebootedAt"]
        | ["power", "light" | "graceMs" | "hold"] => false,
        ["services" | "execs" | "files" | "mounts" | "image" | "boot" | "power" | "ipv4", ..] => {
            true
        }
        _ => false,
    };
    // A label that a condition reads decides what runs.
    let is_evaluated = matches!(segments[..], [_, _, CONTEXT | PROTOTYPE])
        && catalog.node_schema().is_some_and(|it| it.resource_type(path.as_str()).is_some());
    let is_variable = key.is_node() && catalog.node_schema().is_some_and(|it| it.is_variable(path));
    is_built_in
        || is_evaluated
        || is_variable
        || rule(catalog, key, path).is_some_and(|rule| rule.is_code)
}

/// Whether a path removes a file or puts it back, which needs the same permission as its content.
pub(super) fn is_file_state(key: &ObjectRef, path: &Path) -> bool {
    key.is_node() && path.as_str().starts_with("/files/") && path.as_str().ends_with("/state")
}

/// Whether a path holds the name of a secret: it is declared as `../secret` or `../secrets/*`.
pub(in crate::store) fn names_secret(catalog: &Catalog, key: &ObjectRef, path: &Path) -> bool {
    let pattern = || rule(catalog, key, path).map(|rule| rule.pattern.as_str());
    path.as_str().contains("/secret")
        && pattern().is_some_and(|it| it.ends_with("/secret") || it.ends_with("/secrets/*"))
}

/// Whether a path says which machine a node is. Members act on it, and it may be anybody's.
pub(super) fn names_machine(key: &ObjectRef, path: &Path) -> bool {
    let path = path.as_str();
    let is_of_power =
        ["/power/driver", "/power/address", "/power/plug", "/power/secret"].contains(&path);
    key.is_node() && (is_of_power || path.starts_with("/ipv4/"))
}

/// Whether an object entitles a node that is in charge of it to a secret. That of its BMC is for
/// who switches it, not for the node itself: a whole rack may share it.
pub fn may_open(catalog: &Catalog, object: &Object, node: &Name, secret: &str) -> bool {
    let mut naming = object.cfg.iter().filter(|(_, name)| name.as_str() == Some(secret));
    naming.any(|(path, _)| {
        names_secret(catalog, &object.key, path)
            && !(names_machine(&object.key, path) && object.is_node(node))
    })
}
