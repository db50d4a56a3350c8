//! Warnings about desired state that a write removes.

use kraken_engine::model::{path::Path, state::State};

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
            let text = if after.cfg.iter().any(|(path, _)| is_users(&path)) {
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
