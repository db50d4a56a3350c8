//! Files that declare no content, and so keep their own. A release below feature level 4 would
//! empty them, so in any Cfg that it may read they have `onDrift: REPORT`. It then creates a
//! missing file as before, and leaves an existing one alone. This release removes that setting.

use std::sync::Arc;

use crate::model::{
    object::Object,
    resource::{self, FILE_CONTENTS},
    state::State,
    value::Value,
};

/// Lists the paths that [`guarded`] has set. Earlier releases pass it on and ignore it.
const GUARDS: &str = "/effective/guards";
const REPORT: &str = "REPORT";

/// Whether the file with this prefix is to exist, and has no declared content.
pub fn keeps_content(cfg: &State, prefix: &str) -> bool {
    let is_set =
        |key: &&str| cfg.get(&format!("{prefix}{key}")).is_some_and(|it| *it != false.into());
    prefix.starts_with("/files/")
        && !FILE_CONTENTS.iter().any(is_set)
        && cfg.text(&format!("{prefix}state")) == Some("PRESENT")
}

/// A node's Cfg as an earlier release may read it; `None` if it needs no change.
pub fn guarded(cfg: &State) -> Option<State> {
    let files = resource::prefixes(cfg).into_iter().filter(|prefix| keeps_content(cfg, prefix));
    let paths = files.map(|prefix| format!("{prefix}onDrift"));
    let paths: Vec<String> = paths.filter(|path| cfg.text(path) != Some(REPORT)).collect();
    let mut guarded = paths.first().map(|_| cfg.clone())?;
    for path in &paths {
        guarded.put(path, Some(REPORT.into()));
    }
    guarded.put(GUARDS, Some(paths.into_iter().map(Value::from).collect()));
    Some(guarded)
}

/// Undoes [`guarded`]; `None` if that has changed nothing.
pub fn unguarded(cfg: &State) -> Option<State> {
    let (paths, mut plain) = (cfg.get(GUARDS)?, cfg.clone());
    for path in paths.texts().chain([GUARDS]) {
        plain.put(path, None);
    }
    Some(plain)
}

/// Applies one of these two changes to an object, if it is a node.
pub(crate) fn on_node(object: Arc<Object>, change: fn(&State) -> Option<State>) -> Arc<Object> {
    match object.key.is_node().then(|| change(&object.cfg)).flatten() {
        Some(cfg) => Arc::new(object.with_cfg(cfg)),
        None => object,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_without_content_are_guarded_and_that_can_be_undone() {
        let mut cfg = State::new();
        for (file, key, value) in [
            ("a", "mode", "0600"),
            ("b", "content", ""),
            ("c", "onDrift", REPORT),
            ("d", "state", "ABSENT"),
        ] {
            cfg.put(&format!("/files/{file}/state"), Some("PRESENT".into()));
            cfg.put(&format!("/files/{file}/{key}"), Some(value.into()));
        }
        let sent = guarded(&cfg).unwrap();
        let reports = ["a", "b", "c", "d"].map(|it| sent.text(&format!("/files/{it}/onDrift")));
        assert_eq!(reports, [Some(REPORT), None, Some(REPORT), None]);
        assert_eq!((guarded(&sent), unguarded(&sent)), (None, Some(cfg)));
    }
}
