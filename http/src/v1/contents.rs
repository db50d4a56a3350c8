//! The content of files as a member can show it: templates rendered, secrets masked.

use kraken_engine::{
    explain::Scene,
    model::{
        inherit, manifest::NODE_KIND, object::Object, resource::FILE_CONTENTS,
        resource::keeps_content, template::NodeEntry,
    },
    store::Store,
};
use kraken_template::{Job, isolated};

/// Renders templates, each given by a node, a prefix and a key. The result is `None` past the
/// limits of one request. Blocks.
pub(super) fn render(
    scene: &Scene,
    store: &Store,
    templates: &[(&Object, &str, &str)],
) -> Vec<Option<Result<String, String>>> {
    let job = |(node, prefix, key): &(&Object, &str, &str)| {
        let facts = scene
            .dsc(node.uid)
            .section("/host/")
            .filter_map(|(path, it)| Some((path, it.value.as_ref()?)));
        Job::of_setting(&node.key.name, &node.cfg, prefix, key, facts)
    };
    let jobs: Vec<Job> = templates.iter().filter_map(job).collect();
    let nodes = store.of_kind(NODE_KIND).take_while(|_| !jobs.is_empty()).filter(|it| !it.deleting);
    // A node that leaves its scheduler is listed with its earlier labels.
    let nodes = nodes.map(|it| match it.cfg.get(inherit::DEPARTURES) {
        Some(_) => store.effective(it),
        None => it.clone(),
    });
    isolated::render(&jobs, &nodes.map(|it| NodeEntry::of(&it, Some(scene.dsc(it.uid)))).collect())
}

/// The content of files, each given by a node with its effective Cfg and a name. `nodes()` lists
/// the nodes of `store`. Blocks.
pub(super) fn of_files(
    scene: &Scene,
    store: &Store,
    files: &[(&Object, &str)],
) -> Vec<Result<String, String>> {
    let prefixes: Vec<String> = files.iter().map(|it| format!("/files/{}/", it.1)).collect();
    let all = files.iter().zip(&prefixes).map(|(it, prefix)| (it.0, prefix.as_str(), "template"));
    let all: Vec<_> = all
        .filter(|(node, prefix, key)| node.cfg.text(&[*prefix, key].concat()).is_some())
        .collect();
    let mut rendered = render(scene, store, &all).into_iter();
    let content = |(node, file): &(&Object, &str)| {
        let value =
            |key| node.cfg.get(&format!("/files/{file}/{key}")).filter(|it| **it != false.into());
        let Some((key, value)) =
            FILE_CONTENTS.into_iter().rev().find_map(|key| Some((key, value(key)?)))
        else {
            let is_kept = keeps_content(&node.cfg, &format!("/files/{file}/"));
            return Ok(if is_kept { "(its content on the node)\n" } else { "" }.to_owned());
        };
        let text = value.as_str().unwrap_or_default();
        match key {
            "content" => Ok(text.to_owned()),
            "template" => rendered.next().flatten().unwrap_or_else(|| {
                Err("too much to render for one request; see `kraken render`".to_owned())
            }),
            "base64" => Ok("(binary)\n".to_owned()),
            "directory" => Ok("(directory)\n".to_owned()),
            _ => Ok(format!("({key} {text})\n")),
        }
    };
    files.iter().map(content).collect()
}
