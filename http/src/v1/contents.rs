//! The content of files as a member can show it: templates rendered, secrets masked.

use kraken_engine::{
    explain::Scene,
    model::{
        kept_files::keeps_content, manifest::NODE_KIND, object::Object, resource::FILE_CONTENTS,
        template::NodeEntry,
    },
    store::Store,
};
use kraken_template::{Job, isolated};

/// The content of files, each given by a node with its effective Cfg and a name. `nodes()` lists
/// the nodes of `store`. Blocks.
pub(super) fn of_files(
    scene: &Scene,
    store: &Store,
    files: &[(&Object, &str)],
) -> Vec<Result<String, String>> {
    let job = |(node, file): &(&Object, &str)| {
        let facts = scene
            .dsc(node.uid)
            .section("/host/")
            .filter_map(|(path, it)| Some((path, it.value.as_ref()?)));
        Job::new(&node.key.name, &node.cfg, file, facts)
    };
    let jobs: Vec<Job> = files.iter().filter_map(job).collect();
    let nodes = store.of_kind(NODE_KIND).take_while(|_| !jobs.is_empty()).filter(|it| !it.deleting);
    let nodes = nodes.map(|it| NodeEntry::of(it, Some(scene.dsc(it.uid)))).collect();
    let mut rendered = isolated::render(&jobs, &nodes).into_iter();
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
            "template" => rendered.next().unwrap_or_else(|| Ok(String::new())),
            "base64" => Ok("(binary)\n".to_owned()),
            "directory" => Ok("(directory)\n".to_owned()),
            _ => Ok(format!("({key} {text})\n")),
        }
    };
    files.iter().map(content).collect()
}
