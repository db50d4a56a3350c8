//! What a rollback has to know of resources after they have left.

use super::{Transition, joined};
use crate::model::{
    id::Revision,
    resource::{NOTIFY_KEYS, UNDONE, WATCH_KEYS, prefixes, split},
    schema::Schema,
    state::State,
    value::Value,
};

/// The tombstones of all resources, whose marks list the settings that they had, and `state` if
/// they were absent. All resources of `cfg` must have a state.
pub fn outlines(schema: &Schema, cfg: &State) -> State {
    let empty = &State::new();
    let transition = Transition {
        schema,
        before: cfg,
        inherited: empty,
        after: empty,
        pending: empty,
        revision: Revision::default(),
        is_undo: true,
        back_to: None,
        former: empty,
    };
    let tombstones = transition.departures();
    // References from different versions could form a cycle.
    let is_order = |key: &str| key == "after" || WATCH_KEYS.iter().any(|it| it.0 == key);
    let mut all = tombstones.filtered(|it| split(it.as_str()).is_some_and(|it| !is_order(it.1)));
    for prefix in prefixes(&tombstones) {
        let Some(of) = schema.resource_type(prefix) else { continue };
        let keys = cfg.below(prefix).map(|it| it.0).filter(|it| transition.is_lost(of, prefix, it));
        let keys = keys.chain((of.is_absent(cfg, prefix) && !of.process).then_some("state"));
        all.put(&format!("{prefix}{UNDONE}"), Some(keys.map(Value::from).collect()));
        for path in NOTIFY_KEYS.map(|it| [prefix, it.0].concat()) {
            all.put(&path, joined(cfg.texts(&path).chain(tombstones.texts(&path))));
        }
    }
    all
}

/// Adds later outlines to earlier ones. A resource keeps its earlier settings and followers.
pub fn add_outlines(all: &mut State, later: &State) {
    for prefix in prefixes(later) {
        let [mark, restart, reload] = [UNDONE, NOTIFY_KEYS[0].0, NOTIFY_KEYS[1].0].map(|key| {
            let path = [prefix, key].concat();
            let names = joined(all.texts(&path).chain(later.texts(&path)));
            (path, names)
        });
        all.put(prefix.trim_end_matches('/'), None);
        all.put_all(&later.section(prefix));
        all.put(&mark.0, Some(mark.1.unwrap_or_else(|| Value::from_iter([]))));
        all.put(&restart.0, restart.1);
        all.put(&reload.0, reload.1);
    }
}
