//! Which instances an undo is about. A node that gets an undo together with a later write cannot
//! tell their effects apart, so its [mark](super::UNDO) lists the prototypes that the later write
//! may have changed. The instances of those leave as after any other write.

use std::collections::BTreeSet;

use super::prototypes;
use crate::model::{state::State, value::Value};

const VARS: &str = "/vars/";

/// The mark after a write that changes a node's profiles from `old` to `new`. `cfg` is its
/// effective Cfg before that write.
pub(crate) fn after_write(mark: &Value, cfg: &State, [old, new]: [&State; 2]) -> Value {
    let vars = old.starting_with(VARS).chain(new.starting_with(VARS)).map(|it| it.0);
    let vars = vars.filter(|it| old.get(it.as_str()) != new.get(it.as_str()));
    let changed: BTreeSet<&str> = vars.filter_map(|it| it.segments().nth(1)).collect();
    let mentions = |state: &State, prefix: &str| {
        let mut texts = state.starting_with(prefix).map(|it| it.1.to_string());
        texts.any(|text| changed.iter().chain(&["node.cfg"]).any(|it| text.contains(it)))
    };
    // A variable may be defined by another.
    let is_indirect = mentions(old, VARS);
    let excluded = prototypes(cfg).filter(|it| {
        !excludes(mark, it)
            && (is_indirect || mentions(cfg, it) || !old.below(it).eq(new.below(it)))
    });
    mark.texts().chain(excluded).map(Value::from).collect()
}

/// Whether two marks are of one undo, whatever they exclude.
pub(super) fn is_same(one: &Value, other: &Value) -> bool {
    let [one, other] = [one, other].map(|it| it.texts().filter(|it| !it.starts_with('/')));
    one.eq(other)
}

/// Whether the instances of a prototype are not part of an undo.
pub(super) fn excludes(mark: &Value, prototype: &str) -> bool {
    excluded(mark).any(|it| it == prototype)
}

/// The prototypes whose instances are not part of an undo.
pub(crate) fn excluded(mark: &Value) -> impl Iterator<Item = &str> {
    mark.texts().filter(|it| it.starts_with('/'))
}
