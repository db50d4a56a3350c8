//! Reads the forms in which formats 1 to 4 stored manifests, profiles and tombstones.
//!
//! They occur in snapshots, backups, program descriptions and the caches of agents, so they are
//! converted when they are decoded. Nothing writes them.

use crate::model::{
    manifest::{Extension, Manifest, NEEDS_RUN, PathSpec, Type},
    resource::{OnLeave, RESOURCE_EXTENSION, ResourceType, SITE_EXTENSION, Setting, type_name},
    state::State,
};

/// The only mark on a tombstone of `files` or `units` in format 3.
pub(crate) const RELEASED: &str = "released";

/// Whether a resource is such a tombstone.
pub(crate) fn is_released(cfg: &State, prefix: &str) -> bool {
    matches!(type_name(prefix), "files" | "units") && cfg.is_true(&[prefix, RELEASED].concat())
}

/// The built-in resource types of format 3, whose manifests did not declare them.
fn implied_type(name: &str) -> Option<ResourceType> {
    let (of, group) = (ResourceType::new(name), Setting::default().refers_to("userGroups"));
    let owner = Setting::default().refers_to("users").refers_to("userGroups");
    Some(match name {
        "files" => of.explicit_state().batch().setting("owner", owner),
        "execs" => of.explicit_state().states(["DONE", ""]).irreversible().yields_to("execs"),
        "services" => of.explicit_state().process().yields_to("execs").yields_to("files"),
        "units" => of.process().refresh().yields_to("files"),
        "packages" | "sysctl" => of.on_leave(OnLeave::Keep).batch(),
        "users" => of
            .on_leave(OnLeave::Keep)
            .setting("group", group.clone())
            .setting("groups", group)
            .after_namesake("userGroups"),
        "userGroups" | "mounts" | "kernelModules" => of.on_leave(OnLeave::Keep),
        _ => return None,
    })
}

/// The default state of those types, which profiles left out.
pub(crate) fn default_state(name: &str) -> Option<String> {
    implied_type(name).map(|ResourceType { states: [present, _], .. }| present)
}

/// Moves the remedy and the permission from the end of a description into their fields.
pub(crate) fn convert_path(spec: &mut PathSpec) {
    if let Some((doc, remedy)) = spec.doc.split_once("\nRemedy: ") {
        (spec.remedy, spec.doc) = (Some(remedy.trim().to_owned()), doc.trim_end().to_owned());
    }
    if let Some(doc) = spec.doc.strip_suffix(NEEDS_RUN) {
        (spec.code, spec.doc) = (true, doc.trim_end().to_owned());
    }
}

/// The resource type that a path `/NAME/*/kraken.type` has as JSON in its only value.
fn encoded_type(spec: &PathSpec) -> Option<ResourceType> {
    let name = spec.path.strip_prefix('/')?.strip_suffix("/*/kraken.type")?;
    let Type::Enum(values) = &spec.value_type else { return None };
    Some(ResourceType { name: name.to_owned(), ..serde_json::from_str(values.first()?).ok()? })
}

/// Gives a manifest today's form. One that has it stays as it is.
pub(crate) fn convert_manifest(mut manifest: Manifest) -> Manifest {
    for extension in &mut manifest.extensions {
        extension.paths.iter_mut().for_each(convert_path);
        let found =
            extension.paths.iter().enumerate().find_map(|(at, it)| Some((at, encoded_type(it)?)));
        if let Some((at, of)) = found.filter(|_| extension.name == RESOURCE_EXTENSION) {
            extension.paths.remove(at);
            extension.resource = Some(Box::new(of));
        }
    }
    if manifest.extensions.iter().all(|it| it.resource.is_none()) {
        let built_in = manifest.extensions.iter().filter(|it| it.name == SITE_EXTENSION);
        let mut paths = built_in.flat_map(|it| &it.paths);
        let resource = paths
            .find_map(|it| implied_type(type_name(&it.path)))
            .map(|it| Box::new(ResourceType { module: String::new(), ..it }));
        if resource.is_some() {
            manifest.extensions.push(Extension { resource, ..Extension::new(RESOURCE_EXTENSION) });
        }
    }
    manifest
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::model::resource;

    fn decode(extension: &serde_json::Value) -> Manifest {
        let manifest: Manifest =
            serde_json::from_value(json!({ "module": "m", "extensions": [extension] })).unwrap();
        let bytes = rmp_serde::to_vec_named(&manifest).unwrap();
        assert_eq!(rmp_serde::from_slice::<Manifest>(&bytes).unwrap(), manifest);
        manifest
    }

    #[test]
    fn strings_that_carried_types_become_fields() {
        let doc = "Ours. Writing it needs the verb run.\nRemedy: load it";
        let paths = json!([
            { "path": "/a/*/kraken.type", "type": { "enum": [r#"{"batch": true}"#] } },
            { "path": "/a/*/script", "type": "text", "doc": doc },
        ]);
        let manifest = decode(&json!({ "name": RESOURCE_EXTENSION, "paths": paths }));
        let script = PathSpec::new("/a/*/script", Type::Text).doc("Ours.").code().remedy("load it");
        assert_eq!(manifest.extensions[0].paths, [script]);
        let of = ResourceType::of_manifest(&manifest).unwrap();
        assert_eq!((of.name.as_str(), of.batch, of.module()), ("a", true, "m"));
    }

    #[test]
    fn only_built_in_modules_get_an_implied_type() {
        for (name, is_typed) in [(SITE_EXTENSION, true), ("mine", false)] {
            let extension = Extension { name: name.to_owned(), ..resource::extension("units") };
            let of = ResourceType::of_manifest(&decode(&json!(extension)));
            assert_eq!(of.is_some_and(|it| it.process), is_typed);
        }
    }
}
