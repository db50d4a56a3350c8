//! The key `resource` of a declaration, from which all its paths and mutations follow.

use kraken_engine::model::{
    manifest::Manifest,
    resource::{ResourceType, Setting},
};
use kraken_types::problem::Fault;
use serde::Serialize;

use super::{lists, program::read, spell_type};
use crate::parse::tree::{Node, Tree};

/// Refuses the keys that `known` lacks. Stored declarations ignore them, for later releases.
fn check_keys(tree: &Tree, known: impl Serialize) -> Result<(), Box<Fault>> {
    let (Node::Map(entries), Ok(serde_json::Value::Object(known))) =
        (&tree.node, serde_json::to_value(known))
    else {
        return Ok(());
    };
    let Some((key, _)) = entries.iter().find(|it| !known.contains_key(&it.0.text)) else {
        return Ok(());
    };
    let known: Vec<&str> = known.keys().map(String::as_str).collect();
    Err(key.place.fault(&key.text, format!("unknown key; there are {}", known.join(", "))).into())
}

/// Takes the type out of a document, if it has one.
pub(super) fn take(document: &mut Tree) -> Result<Option<ResourceType>, Box<Fault>> {
    let own = ["extensions", "discovers", "mutations", "pollMs"]
        .into_iter()
        .find(|it| document.get(it).is_some());
    let Some(tree) = document.get_mut("resource") else { return Ok(None) };
    let (place, has_states) = (tree.place, tree.get("states").is_some());
    let has_parallel = tree.get("parallel").is_some();
    let fault = |why: String| Box::new(place.fault("resource", why));
    if let Some(key) = own {
        return Err(fault(format!("it takes the place of the module's {key}; remove that")));
    }
    check_keys(tree, ResourceType::default())?;
    lists(tree, &["yieldsTo", "afterNamesakes"]);
    for setting in tree.values("settings") {
        check_keys(setting, Setting::default())?;
        setting.get_mut("type").into_iter().for_each(spell_type);
        lists(setting, &["refersTo"]);
    }
    let of: ResourceType = read(document, "resource")?.unwrap_or_default();
    of.check().map_err(fault)?;
    of.settings
        .values()
        .flat_map(|it| &it.pattern)
        .try_for_each(|it| kraken_template::pattern::compile(it).map(drop))
        .map_err(fault)?;
    let of = if of.batch && !has_parallel { of.batch() } else { of };
    Ok(Some(if of.process && !has_states { of.process() } else { of }))
}

/// Gives a manifest the paths and mutations of its type. `turns` is how many requests its program
/// takes at a time.
pub(super) fn expand(mut of: ResourceType, turns: usize, manifest: &mut Manifest) {
    if of.name.is_empty() {
        of.name.clone_from(&manifest.module);
    }
    // An attempt that waited for its turn would lose its time.
    if !of.batch {
        of.parallel = of.parallel.min(turns);
    }
    let Manifest { extensions, discovers, mutations, poll_ms, .. } = of.manifest();
    *manifest = Manifest { extensions, discovers, mutations, poll_ms, ..std::mem::take(manifest) };
}
