//! Keeps a release below feature level 4 from doing harm with a Cfg that it does not understand.
//! This release removes the guards again, also after they have passed an older relay or the cache.
//!
//! * A file without content, which it would empty, gets `onDrift: REPORT`.
//! * Resources that are only observed, prototypes, files with a blob, templates that it would get
//!   wrong, and tombstones that it would take for `state: ABSENT`, are moved to paths that it
//!   ignores.
//! * A node in observe mode is frozen.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::model::{
    blob::BLOB,
    data, expression, inherit,
    object::{Frozen, Object},
    path::Path,
    resource::{self, FILE_CONTENTS, OnLeave, fixed},
    schema::Schema,
    state::State,
    template,
    time::Millis,
    value::Value,
};

/// Lists the paths that [`guarded`] has set. Earlier releases pass it on and ignore it.
const GUARDS: &str = "/effective/guards";
const REPORT: &str = "REPORT";
/// The first segment of the paths that are moved.
const HIDDEN: &str = "/kraken.hidden";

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
    let (hidden, observed) = hide(cfg);
    let shown = hidden.as_ref().unwrap_or(cfg);
    let files = resource::prefixes(shown).into_iter().filter(|prefix| keeps_content(shown, prefix));
    let paths = files.map(|prefix| format!("{prefix}onDrift"));
    let paths = paths.filter(|path| cfg.text(path) != Some(REPORT));
    let mut added: Vec<(String, Value)> = paths.map(|path| (path, REPORT.into())).collect();
    if !observed.is_empty() && cfg.get(inherit::UPGRADE).is_none() {
        let names: Vec<&str> = observed.iter().take(8).map(|it| it.trim_matches('/')).collect();
        added.push((inherit::UPGRADE.to_owned(), names.join(", ").into()));
    }
    let mut guarded = hidden.or_else(|| added.first().map(|_| cfg.clone()))?;
    guarded.put(GUARDS, Some(added.iter().map(|it| it.0.as_str().into()).collect()));
    for (path, value) in added {
        guarded.put(&path, Some(value));
    }
    Some(guarded)
}

/// The Cfg with paths moved, if any have to be, and the resources that are withheld.
fn hide(cfg: &State) -> (Option<State>, BTreeSet<&str>) {
    let keys = cfg.iter().filter_map(|(path, _)| resource::split(path.as_str()));
    let marks: Vec<_> = keys
        .filter(|it| it.1.starts_with(resource::DERIVED) && !it.0.starts_with("/vars/"))
        .collect();
    let with = |key| marks.iter().filter(move |it| it.1 == key).map(|it| it.0);
    let unknown = [resource::OBSERVED, expression::PROTOTYPE, template::READS].into_iter();
    let files = cfg.starting_with("/files/").filter_map(|it| resource::split(it.0.as_str()));
    let blobs = files.filter(|it| it.1 == BLOB).map(|it| it.0);
    let observed: BTreeSet<&str> =
        unknown.flat_map(with).chain(misreading(cfg)).chain(blobs).collect();
    let is_new = |it: &&str| fixed::type_of(it).is_none_or(|it| it.on_leave == OnLeave::Keep);
    let leaving: BTreeSet<&str> = with(resource::LEAVING).filter(is_new).collect();
    let hidden = |path: &str| {
        let (prefix, key) = resource::split(path).filter(|it| !it.0.starts_with("/vars/"))?;
        (key.starts_with(resource::DERIVED)
            || observed.contains(prefix)
            || leaving.contains(prefix))
        .then(|| [HIDDEN, path].concat())
    };
    ((!marks.is_empty() || !observed.is_empty()).then(|| moved(cfg, hidden)), observed)
}

/// The files whose templates may read a variable that an earlier release would misread.
fn misreading(cfg: &State) -> Vec<&str> {
    let new = cfg.below("/vars/").filter(|it| data::is_new(it.0, it.1));
    let names: BTreeSet<&str> = new.filter_map(|it| it.0.split('/').next()).collect();
    let files = cfg.starting_with("/files/").take_while(|_| !names.is_empty());
    let reads = |source: &str| {
        source.contains("node.cfg")
            || names.iter().any(|it| template::may_read_variable(source, it))
    };
    let files = files.filter_map(|(path, it)| resource::split(path.as_str()).zip(it.as_str()));
    files.filter(|((_, key), it)| *key == "template" && reads(it)).map(|it| it.0.0).collect()
}

fn moved(cfg: &State, to: impl Fn(&str) -> Option<String>) -> State {
    let entry = |(path, value): (&Path, &Value)| {
        let new = to(path.as_str()).and_then(|it| Path::new(it).ok());
        (new.unwrap_or_else(|| path.clone()), value.clone())
    };
    let mut state = State::new();
    for (path, value) in cfg.iter().map(entry).collect::<BTreeMap<_, _>>() {
        drop(state.set(path, value));
    }
    state
}

/// Undoes [`guarded`]; `None` if that has changed nothing.
pub fn unguarded(cfg: &State) -> Option<State> {
    let paths = cfg.get(GUARDS)?;
    let mut plain = moved(cfg, |path| path.strip_prefix(HIDDEN).map(str::to_owned));
    for path in paths.texts().chain([GUARDS]) {
        plain.put(path, None);
    }
    Some(plain)
}

/// An object as an earlier release may read it. Without the `schema` of nodes, none is frozen.
pub(crate) fn guard(object: Arc<Object>, schema: Option<&Schema>) -> Arc<Object> {
    let mut object = on_node(object, guarded);
    if object.key.is_node()
        && object.frozen.is_none()
        && schema.is_some_and(|it| it.is_observing(&object.cfg))
    {
        let (revision, by, scope) = (object.revision, "observe mode".to_owned(), GUARDS.to_owned());
        Arc::make_mut(&mut object).frozen =
            Some(Frozen { revision, since: Millis::ZERO, by, scope });
    }
    object
}

/// Undoes `guard`.
pub fn unguard(mut object: Arc<Object>) -> Arc<Object> {
    if object.frozen.as_ref().is_some_and(|it| it.scope == GUARDS) {
        Arc::make_mut(&mut object).frozen = None;
    }
    on_node(object, unguarded)
}

fn on_node(object: Arc<Object>, change: fn(&State) -> Option<State>) -> Arc<Object> {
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
