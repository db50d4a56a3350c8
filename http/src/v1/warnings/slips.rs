//! Warnings about valid writes that were probably meant otherwise.

use kraken_engine::{
    model::{nearest::nearest, object::Object, resource},
    store::Store,
};

use super::{Finding, Write, report::Report, settings::names};

/// The endings of template files.
const TEMPLATE_ENDINGS: [&str; 4] = [".j2", ".jinja", ".jinja2", ".tmpl"];

/// Reports a template that is only the name of a file, and a profile that has labels in place of a
/// selector.
pub(super) fn misplaced(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    let is_profile = store.catalog().is_profile(&object.key.kind);
    let own = object.labels.iter().find(|(name, _)| !name.as_str().starts_with("kraken."));
    if let Some((name, value)) = own.filter(|_| is_profile && object.cfg.get("/selector").is_none())
    {
        let text = format!(
            "it has no selector, so it applies to all nodes and members; labels only describe the \
             profile itself. To choose nodes, set selector: {name}={value} in its cfg"
        );
        found.push(Finding::new("labels", text));
    }
    if !is_profile && !object.key.is_node() {
        return;
    }
    for (path, value) in
        object.cfg.starting_with(if is_profile { "/node/files/" } else { "/files/" })
    {
        let is_name = |text: &&str| {
            TEMPLATE_ENDINGS.iter().any(|it| text.ends_with(it)) && !text.contains([' ', '\n', '{'])
        };
        if let Some(name) =
            value.as_str().filter(|_| path.as_str().ends_with("/template")).filter(is_name)
        {
            let text = format!(
                "{path} is the template itself, so the file would contain {name:?}; to read that \
                 file, write templateFile"
            );
            found.push(Finding::new(path.as_str(), text));
        }
    }
}

/// Reports a stop or a removal of a resource that the node never had, if its name is close to
/// that of another.
pub(super) fn misspelt(write: &Write<'_>, report: &mut Report) {
    let Some(schema) = write.after.catalog().node_schema() else { return };
    for edit in write.edits.iter().filter(|it| !it.replaces) {
        let Some((old, new)) = edit.before.zip(edit.after).filter(|it| it.1.key.is_node()) else {
            continue;
        };
        for of in schema.resource_types().filter(|it| it.explicit_state) {
            let top = format!("/{}/", of.name);
            let is_new_stop = |name: &&str| {
                let prefix = format!("{top}{name}/");
                !resource::exists(&old.cfg, &prefix)
                    && new.cfg.text(&format!("{prefix}state")) == Some(&of.states[1])
                    && new.cfg.below(&prefix).count() == 1
            };
            if !write.scope.sets(&top) {
                continue;
            }
            for name in names(&new.cfg, &top).into_iter().filter(is_new_stop) {
                let effective = write.before.effective_cfg(old);
                let known = names(effective.as_ref().unwrap_or(&old.cfg), &top);
                if let Some(near) = nearest(name, known).filter(|it| *it != name) {
                    let text = format!(
                        "{top}{name} did not exist (did you mean {near}?); to take this back, set \
                         {}/{name}-",
                        of.name
                    );
                    report.object(&new.key, text);
                }
            }
        }
    }
}
