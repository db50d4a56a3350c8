//! Migrates a cached node that was written up to feature level 4. Those releases rewrote its Cfg
//! so that still earlier ones could read it, and recorded how in the Cfg itself.

use std::{collections::BTreeMap, sync::Arc};

use crate::model::{object::Object, path::Path, state::State, value::Value};

/// Lists the paths that were added. It is also the scope of a freeze that stood for observe mode.
const GUARDS: &str = "/effective/guards";
/// Named the resources that were left out.
const WITHHELD: &str = "/effective/needsUpgrade";
/// The prefix of the paths that were moved.
const HIDDEN: &str = "/kraken.hidden";

/// The object as it was before it was rewritten.
pub(super) fn remove(mut object: Arc<Object>) -> Arc<Object> {
    if object.frozen.as_ref().is_some_and(|it| it.scope == GUARDS) {
        Arc::make_mut(&mut object).frozen = None;
    }
    let cfg = &object.cfg;
    if !object.key.is_node() || cfg.get(GUARDS).or_else(|| cfg.get(WITHHELD)).is_none() {
        return object;
    }
    let moved_back = cfg.iter().map(|(path, value)| {
        let original = path.as_str().strip_prefix(HIDDEN).and_then(|it| Path::new(it).ok());
        (original.unwrap_or_else(|| path.clone()), value.clone())
    });
    let mut plain = State::new();
    for (path, value) in moved_back.collect::<BTreeMap<_, _>>() {
        drop(plain.set(path, value));
    }
    for path in cfg.get(GUARDS).into_iter().flat_map(Value::texts).chain([GUARDS, WITHHELD]) {
        plain.put(path, None);
    }
    Arc::new(object.with_cfg(plain))
}
