//! The desired state that a machine gets for its boot token.

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    fleet::Fleet,
    model::{
        blob::BLOB,
        expression,
        object::Object,
        resource,
        template::{self, NodeEntry},
    },
    store::LEVEL_MIN,
};
use kraken_provision::protocol::{SETUP_FIELD, Setup};
use serde_json::{Value as Json, json};

use super::Boot;
use crate::problem::Problem;

/// The paths that apply before the agent starts, besides the variables of templates.
const APPLIED: [&str; 7] =
    ["boot", "files", "ipv4", "kernelModules", "units", "userGroups", "users"];

impl Boot {
    pub(super) async fn setup(&self, node: &Object, level: u32) -> Result<Json, Problem> {
        let catalog = self.read(Consistency::Stale, |store| store.catalog().clone()).await?;
        // Nothing is changed on a frozen node, and an outdated image gets no Cfg.
        let gets_cfg = node.frozen.is_none() && level >= LEVEL_MIN;
        let Some(schema) = catalog.node_schema().filter(|_| gets_cfg) else {
            return Ok(json!({}));
        };
        // The agent evaluates expressions, renders Ansible's dialect, and fetches blobs.
        let is_left_alone = |it: &str| {
            schema.resource_type(it).is_some()
                && (!resource::is_enforced(&node.cfg, it)
                    || expression::is_ansible(&node.cfg, it)
                    || node.cfg.get(&[it, BLOB].concat()).is_some())
        };
        let node = &node.with_cfg(resource::without(&node.cfg, is_left_alone));
        let is_used = |word| {
            let mut files = node.cfg.below("/files/");
            files.any(|(path, source)| {
                path.ends_with("/template")
                    && source.as_str().is_some_and(|it| template::mentions(it, word))
            })
        };
        // The boot port has no TLS, so the machine gets no more than it needs.
        let (uses_cfg, uses_vars) = (is_used("cfg"), is_used("vars"));
        let cfg = node.cfg.filtered(|path| match path.segments().next().unwrap_or_default() {
            "files" => true,
            // A user's module of that name gives these paths another meaning.
            top if APPLIED.contains(&top) => schema.is_built_in(top),
            top => uses_cfg || uses_vars && top == "vars",
        });
        let nodes =
            if is_used("nodes") { self.api.state.read(inventory).await? } else { Vec::new() };
        Ok(json!({ SETUP_FIELD: Setup { cfg, nodes } }))
    }
}

fn inventory(fleet: &Fleet) -> Vec<NodeEntry> {
    let nodes = fleet.objects().filter(|it| it.key.is_node() && !it.deleting);
    let mut nodes: Vec<_> = nodes.map(|it| NodeEntry::of(it, fleet.seen(it.uid))).collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    nodes
}
