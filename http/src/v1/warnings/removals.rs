//! Warnings about desired state that a write removes.

use std::{cell::LazyCell, collections::BTreeSet};

use kraken_engine::model::{
    dsc::Dsc, expression, manifest::Manifest, object::Object, path::Path, state::State,
};

use super::{Edit, Report, Write, report::list};

/// Names the paths and labels that are removed because a manifest leaves them out.
pub(super) fn omitted(write: &Write<'_>, report: &mut Report) {
    for edit in write.edits {
        let Edit { before: Some(before), after: Some(after), replaces: true } = edit else {
            continue;
        };
        let Some(kind) = write.after.catalog().kind(&after.key.kind) else { continue };
        let is_users = |path: &&Path| !kind.schema.is_decision(path);
        let paths = before.cfg.iter().map(|(path, _)| path);
        let gone = paths.filter(|path| after.cfg.get(path.as_str()).is_none()).filter(is_users);
        let mut gone: Vec<Path> = gone.map(|path| removed_subtree(path, &after.cfg)).collect();
        gone.dedup();
        if !gone.is_empty() {
            let text = if write.scope.is_undo || after.cfg.iter().any(|(path, _)| is_users(&path)) {
                format!("this write removes {}", list(gone))
            } else {
                format!(
                    "this write has no cfg, so it removes all desired state: {}; to change only \
                     labels, use `kraken label`",
                    list(gone)
                )
            };
            report.object(&after.key, text);
        }
        let labels = list(before.labels.keys().filter(|name| !after.labels.contains_key(*name)));
        if !labels.is_empty() {
            report.object(&after.key, format!("this write removes labels: {labels}"));
        }
    }
}

/// The highest ancestor of which nothing remains, but `/files/motd` rather than `/files`.
fn removed_subtree(path: &Path, remaining: &State) -> Path {
    let is_gone = |top: &Path| {
        top.segments().count() > 1 && remaining.below(&format!("{top}/")).next().is_none()
    };
    let ancestors = std::iter::successors(path.parent(), Path::parent);
    ancestors.take_while(is_gone).last().unwrap_or_else(|| path.clone())
}

/// Reports services and files that stay on the node after they are removed from its Cfg.
pub(super) fn left_behind(write: &Write<'_>, report: &mut Report) {
    let kinds = [
        ("/services/", "RUN", "is not stopped and keeps running unsupervised", "STOP"),
        ("/files/", "PRESENT", "is no longer managed and stays on disk", "ABSENT"),
    ];
    for edit in write.edits {
        let Edit { before: Some(before), after: Some(after), .. } = edit else { continue };
        let inherited = write.after.effective_cfg(after);
        let remaining = inherited.as_ref().unwrap_or(&after.cfg);
        // Instances are cleaned up, and have their own warning.
        let earlier = LazyCell::new(|| write.before.effective_cfg(before));
        let was_prototype =
            |it: &str| earlier.as_ref().is_some_and(|cfg| expression::is_prototype(cfg, it));
        for (top, active, outcome, remedy) in kinds.into_iter().filter(|_| after.key.is_node()) {
            let states = before.cfg.below(top).filter(|(_, value)| value.as_str() == Some(active));
            for (name, key) in states.filter_map(|(rest, _)| rest.split_once('/')) {
                if key == "state"
                    && remaining.get(&format!("{top}{name}/state")).is_none()
                    && !was_prototype(&format!("{top}{name}/"))
                {
                    let text = format!("{top}{name} {outcome}; to remove it, set state {remedy}");
                    report.object(&after.key, text);
                }
            }
        }
    }
}

/// For `why`: the services that run although Cfg gives them no state.
pub(super) fn unsupervised(object: &Object, dsc: &Dsc) -> Option<String> {
    let running = list(dsc.iter().filter_map(|(path, _)| {
        let path = path.as_str();
        let name = path.strip_prefix("/services/")?.strip_suffix("/state")?;
        let runs = ["RUN", "INIT", "OUTDATED"].contains(&dsc.value(path)?.as_str()?);
        (runs && object.cfg.get(path).is_none()).then_some(name)
    }));
    (object.key.is_node() && !running.is_empty()).then(|| {
        format!(
            "removed services are still running, unsupervised: {running}; set their state to STOP"
        )
    })
}

/// Names the paths and mutations that a module loses when it is declared again.
pub(super) fn redeclared(write: &Write<'_>, report: &mut Report) {
    if write.before.catalog().digest() == write.after.catalog().digest() {
        return;
    }
    let parts = |manifest: &Manifest| -> BTreeSet<String> {
        let paths = manifest.extensions.iter().flat_map(|extension| {
            extension.paths.iter().map(|it| format!("{} path {}", extension.kind, it.path))
        });
        paths.chain(manifest.mutations.iter().map(|it| format!("mutation {}", it.name))).collect()
    };
    for (module, new) in write.after.manifests() {
        let Some(old) = write.before.manifests().get(module) else { continue };
        let dropped = list(parts(old).difference(&parts(new)));
        if !dropped.is_empty() {
            report.general(format!(
                "this declaration replaces module {module} and removes {dropped}; to add to a \
                 module, declare the additions under another name"
            ));
        }
    }
}
