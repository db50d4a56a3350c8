//! Which objects a watch is about, and what a change means to a client that holds only those.

use std::{collections::BTreeSet, sync::Arc};

use kraken_engine::{
    model::{id::Name, inherit::HELD_BY, object::Object, selector::Selector},
    store::{Change, Store},
};

use crate::{problem::Problem, request::call::Call, v1::fields::Fields, wire::query::Which};

/// What a client wants to see.
pub(super) struct Wanted {
    kinds: BTreeSet<Name>,
    selector: Option<Selector>,
    names: BTreeSet<Name>,
    pub(super) cfg: bool,
    pub(super) dsc: bool,
    pub(super) fields: Option<Fields>,
}

/// What a change does to a client's list, in the order in which those of one write are sent: a
/// name is free before another object takes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    /// The object is deleted, or hidden from the client.
    Removed,
    /// It no longer matches the selector.
    Left,
    /// It is new to the client, or a rollout holds or releases it: its status is due as well.
    Entered,
    Changed,
}

impl Wanted {
    pub(super) fn take(call: &mut Call) -> Result<Self, Problem> {
        let names = |parameter: &str, text: String| -> Result<BTreeSet<Name>, Problem> {
            let parse =
                |text: &str| Name::new(text).map_err(|error| Problem::query(parameter, error));
            text.split(',').map(str::trim).map(parse).collect()
        };
        let kinds = call.query.take("kinds").map(|text| names("kinds", text)).transpose()?;
        let states = call.query.take("states").unwrap_or_else(|| "cfg,dsc".to_owned());
        let (mut cfg, mut dsc) = (false, false);
        for state in states.split(',') {
            match state.trim() {
                "cfg" => cfg = true,
                "dsc" => dsc = true,
                other => {
                    return Err(Problem::query("states", format!("{other:?} is not cfg or dsc")));
                }
            }
        }
        let (selector, names) = match call.query.which()? {
            Which::All => (None, BTreeSet::new()),
            Which::Selector(selector) => (Some(selector), BTreeSet::new()),
            Which::Names(names) => (None, names.into_iter().collect()),
        };
        let fields = Fields::take(&mut call.query)?;
        Ok(Self { kinds: kinds.unwrap_or_default(), selector, names, cfg, dsc, fields })
    }

    pub(super) fn takes(&self, object: &Object) -> bool {
        let kind = self.kinds.is_empty() || self.kinds.contains(&object.key.kind);
        let name = self.names.is_empty() || self.names.contains(&object.key.name);
        kind && name && self.selector.as_ref().is_none_or(|s| s.matches(&object.labels))
    }

    /// The effect of a change, with the object that its line shows. `narrowed` is the store as a
    /// caller sees it who may not read everything.
    pub(super) fn effect<'a>(
        &self,
        change: &'a Change,
        narrowed: Option<&Store>,
    ) -> Option<(Effect, &'a Arc<Object>)> {
        let is_shown = |object: &&Arc<Object>| narrowed.is_none_or(|store| store.shows(object));
        let before = change.before().filter(is_shown).filter(|before| self.takes(before));
        let after = match change {
            Change::Put { object, .. } => Some(object).filter(is_shown),
            Change::Removed(_) => None,
        };
        let Some(after) = after else { return Some((Effect::Removed, before?)) };
        if !self.takes(after) {
            return Some((Effect::Left, before?));
        }
        let is_known = before.is_some_and(|it| it.cfg.get(HELD_BY) == after.cfg.get(HELD_BY));
        Some((if is_known { Effect::Changed } else { Effect::Entered }, after))
    }
}
