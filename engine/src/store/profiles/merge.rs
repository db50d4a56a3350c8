//! Merges profiles by priority and path.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    model::{
        footprint::Footprint as _,
        id::Name,
        path::Path,
        resource::{self, FILE_CONTENTS, ResourceType},
        state::{ShapeError, State},
        value::Value,
    },
    store::profiles::Profile,
};

/// The values of several profiles together.
#[derive(Debug)]
pub(super) struct Merged {
    pub(super) state: Arc<State>,
    pub(super) footprint: usize,
    /// The paths at which the winning profiles disagree, with their names.
    conflicts: BTreeMap<Path, [Name; 2]>,
}

impl Merged {
    /// `current` is sorted by priority. What only `former` profiles have is asked to go away.
    pub(super) fn of(current: &[&Profile], former: &[&Profile]) -> Self {
        let (mut state, mut conflicts) = (State::new(), BTreeMap::<Path, _>::new());
        for peers in current.chunk_by(|a, b| a.priority == b.priority) {
            conflicts
                .retain(|path, _| peers.iter().all(|it| it.values.get(path.as_str()).is_none()));
            for (index, profile) in peers.iter().enumerate() {
                for (path, value) in profile.values.iter() {
                    if let Some(other) =
                        peers[..index].iter().find(|it| disagrees(&it.values, path, value))
                    {
                        conflicts.insert(path.clone(), [other.name.clone(), profile.name.clone()]);
                    }
                }
                overlay(&mut state, &profile.values);
            }
        }
        for profile in current {
            add_default_states(&mut state, profile.resources.iter().map(String::as_str));
        }
        for profile in former {
            let mut removals = State::new();
            for prefix in profile.left_behind(current) {
                let gone = if prefix.starts_with("/files/") { "ABSENT" } else { "STOP" };
                if !prefix.starts_with("/services/") {
                    removals.put(&format!("{prefix}released"), Some(true.into()));
                }
                removals.put(&format!("{prefix}state"), Some(gone.into()));
            }
            state.put_all(&removals);
        }
        Self { footprint: state.footprint(), state: Arc::new(state), conflicts }
    }

    /// The conflicts that a node's own values do not settle.
    pub(super) fn unresolved<'a>(
        &'a self,
        own: &'a State,
    ) -> impl Iterator<Item = (&'a Path, &'a [Name; 2])> {
        self.conflicts.iter().filter(|(path, _)| own.get(path.as_str()).is_none())
    }
}

/// If a path gives a file its content: the other paths that could.
fn rivals(path: &Path) -> impl Iterator<Item = String> {
    let found = resource::split(path.as_str());
    let found =
        found.filter(|(prefix, key)| prefix.starts_with("/files/") && FILE_CONTENTS.contains(key));
    found.into_iter().flat_map(|(prefix, key)| {
        FILE_CONTENTS
            .into_iter()
            .filter(move |it| *it != key)
            .map(move |it| format!("{prefix}{it}"))
    })
}

fn disagrees(state: &State, path: &Path, value: &Value) -> bool {
    let mut ancestors = std::iter::successors(path.parent(), Path::parent);
    state.under(path).any(|other| other != (path, value))
        || ancestors.any(|above| state.get(above.as_str()).is_some())
        || rivals(path).any(|rival| state.get(&rival).is_some())
}

/// Sets the values of a higher layer, and removes what cannot stand beside them.
pub(super) fn overlay(state: &mut State, layer: &State) {
    if state.is_empty() {
        return state.put_all(layer);
    }
    for rival in layer.iter().flat_map(|(path, _)| rivals(path)) {
        if state.get(&rival).is_some() {
            state.put(&rival, None);
        }
    }
    for (path, _) in layer.iter() {
        if let Err(
            ShapeError::BelowValue { holder: obstacle, .. }
            | ShapeError::AboveValue { path: obstacle, .. },
        ) = state.check_shape(path)
        {
            state.unset(&obstacle);
        }
    }
    state.put_all(layer);
}

/// Gives resources their default state if they have none.
pub(super) fn add_default_states<'a>(
    state: &mut State,
    prefixes: impl IntoIterator<Item = &'a str>,
) {
    let mut defaults = State::new();
    for prefix in prefixes {
        let path = format!("{prefix}state");
        if let Some(of) = ResourceType::of(prefix).filter(|_| state.get(&path).is_none()) {
            let is_masked = of.top == "units" && state.is_true(&format!("{prefix}masked"));
            defaults.put(&path, Some(if is_masked { "STOP" } else { of.default_state }.into()));
        }
    }
    state.put_all(&defaults);
}
