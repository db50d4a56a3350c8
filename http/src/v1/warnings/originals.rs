//! Asks nodes, after an undo, for which resources they have no saved original.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::{
    model::{
        dsc::Dsc,
        id::Uid,
        manifest::NODE_KIND,
        resource::{self, inspection::Inspection},
    },
    store::Store,
};
use tokio::runtime::Handle;

use super::Report;
use crate::v1::comparisons::{Asker, Choice};

/// Blocks until the nodes have answered. One that cannot be asked reports the same as an event.
pub(super) fn missing(
    asker: Asker,
    (before, after): (&Store, &Store),
    seen: &BTreeMap<Uid, Arc<Dsc>>,
) -> Vec<String> {
    let (mut choice, mut nodes, mut questions) =
        (Choice::new(after, &asker), Vec::new(), Vec::new());
    for node in after.of_kind(NODE_KIND) {
        let is_changed = before.object(node.uid).is_some_and(|it| it.revision != node.revision);
        if !is_changed || seen.get(&node.uid).is_none_or(|it| choice.check(node, it).is_err()) {
            continue;
        }
        let cfg = &after.effective(node).cfg;
        let mut marked = resource::prefixes(cfg);
        marked.retain(|it| resource::undo_mark(cfg, it).is_some());
        if !marked.is_empty() {
            choice.count();
            let request = Inspection::Compare {
                proposed: Some(resource::without(cfg, |it| !marked.contains(&it))),
                prefixes: marked.iter().map(|it| (*it).to_owned()).collect(),
                is_plan: true,
            };
            nodes.push(&node.key);
            questions.push((node.key.name.clone(), Ok(request)));
        }
    }
    let answers = Handle::current().block_on(asker.ask(questions));
    Report::collect(|report| {
        for (node, answer) in nodes.into_iter().zip(answers) {
            for warning in answer.into_iter().flatten().filter_map(|it| it.1.missing_original) {
                report.object(node, warning);
            }
        }
    })
}
