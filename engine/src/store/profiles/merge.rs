//! Merges profiles by priority and path.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use crate::{
    model::{
        footprint::Footprint as _,
        id::Name,
        mutex::lock,
        path::Path,
        resource::{self, FILE_CONTENTS},
        schema::Schema,
        state::{ShapeError, State},
        template::Inputs,
        value::{LIST_ITEMS_MAX, Value},
    },
    store::profiles::Profile,
};

/// The values of several profiles together.
#[derive(Debug)]
pub(super) struct Merged {
    pub(super) state: Arc<State>,
    pub(super) footprint: usize,
    /// The variables that profiles in observe mode set; `None` if there is no such profile.
    pub(super) observed_variables: Option<BTreeSet<String>>,
    /// The paths at which the winning profiles disagree, with their names.
    conflicts: BTreeMap<Path, [Name; 2]>,
    /// The result of the last scan of its templates.
    inputs: Mutex<Option<Arc<Inputs>>>,
}

impl Merged {
    /// `current` is sorted by priority. What only `former` profiles have is asked to go away.
    pub(super) fn of(current: &[&Profile], former: &[&Profile], departures: &[&Profile]) -> Self {
        let (mut state, mut conflicts) = (State::new(), BTreeMap::<Path, _>::new());
        for peers in current.chunk_by(|a, b| a.priority == b.priority) {
            conflicts
                .retain(|path, _| peers.iter().all(|it| it.values.get(path.as_str()).is_none()));
            let joined = joined_lists(peers);
            for (index, profile) in peers.iter().enumerate() {
                for (path, value) in
                    profile.values.iter().filter(|it| joined.get(it.0.as_str()).is_none())
                {
                    if let Some(other) =
                        peers[..index].iter().find(|it| disagrees(&it.values, path, value))
                    {
                        conflicts.insert(path.clone(), [other.name.clone(), profile.name.clone()]);
                    }
                }
                overlay(&mut state, &profile.values);
            }
            state.put_all(&joined);
        }
        add_default_states(&mut state, current.iter().flat_map(|it| it.defaults()));
        let observed_variables = mark_observed(&mut state, current);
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
        for Profile { values, .. } in departures {
            state = resource::without(&state, |prefix| resource::is_leaving(values, prefix));
            state.put_all(values);
        }
        let (footprint, inputs) = (state.footprint(), Mutex::default());
        Self { footprint, state: Arc::new(state), observed_variables, conflicts, inputs }
    }

    /// The inputs of the templates of a node's Cfg, if those are all inherited from here.
    pub(super) fn inputs_of(
        &self,
        schema: &Schema,
        own: &State,
        cfg: &State,
    ) -> Option<Arc<Inputs>> {
        // A state loses its base when an inherited value is removed.
        cfg.base().filter(|it| Arc::ptr_eq(it, &self.state) && !Inputs::may_have(schema, own))?;
        let mut known = lock(&self.inputs);
        known.take_if(|it| !it.is_of(schema));
        Some(known.get_or_insert_with(|| Arc::new(Inputs::of(schema, &self.state))).clone())
    }

    /// The conflicts that a node's own values do not settle.
    pub(super) fn unresolved<'a>(
        &'a self,
        own: &'a State,
    ) -> impl Iterator<Item = (&'a Path, &'a [Name; 2])> {
        self.conflicts.iter().filter(|(path, _)| own.get(path.as_str()).is_none())
    }
}

/// Marks the resources that profiles in observe mode add or change, and returns the variables that
/// they set. A resource that they only repeat stays enforced.
fn mark_observed(state: &mut State, all: &[&Profile]) -> Option<BTreeSet<String>> {
    let (observing, enforcing): (Vec<&Profile>, Vec<_>) = all.iter().partition(|it| it.is_observed);
    observing.first()?;
    let enforced = Merged::of(&enforcing, &[], &[]).state;
    let resources = observing.iter().flat_map(|it| &it.resources).map(String::as_str);
    let marks = observed_marks(resources.filter(|it| state.below(it).ne(enforced.below(it))));
    state.put_all(&marks);
    let variables = observing.iter().flat_map(|it| it.values.below("/vars/"));
    Some(variables.filter_map(|it| it.0.split('/').next()).map(str::to_owned).collect())
}

/// The lists of references in which profiles of equal priority differ, joined.
fn joined_lists(peers: &[&Profile]) -> State {
    let mut joined = State::new();
    for path in peers.iter().flat_map(|it| &it.joined).collect::<BTreeSet<_>>() {
        let lists: BTreeSet<&Value> =
            peers.iter().filter_map(|it| it.values.get(path.as_str())).collect();
        if lists.len() > 1 {
            let items: BTreeSet<&str> = lists.into_iter().flat_map(Value::texts).collect();
            if items.len() <= LIST_ITEMS_MAX {
                joined.put(path.as_str(), Some(items.into_iter().map(Value::from).collect()));
            }
        }
    }
    joined
}

/// The values that put resources into observe mode.
pub(super) fn observed_marks<'a>(prefixes: impl Iterator<Item = &'a str>) -> State {
    let mut marks = State::new();
    for prefix in prefixes {
        marks.put(&[prefix, resource::OBSERVED].concat(), Some(true.into()));
    }
    marks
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
    resources: impl IntoIterator<Item = (&'a str, &'a str)>,
) {
    let mut defaults = State::new();
    for (prefix, default) in resources {
        let path = format!("{prefix}state");
        if state.get(&path).is_none() {
            let is_masked = prefix.starts_with("/units/")
                && default == "RUN"
                && state.is_true(&format!("{prefix}masked"));
            defaults.put(&path, Some(if is_masked { "STOP" } else { default }.into()));
        }
    }
    state.put_all(&defaults);
}
