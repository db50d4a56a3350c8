//! Profiles, and the effective Cfg of nodes.
//!
//! A node records only which versions of which profiles it has. Nodes with the same versions share
//! one merged state, on top of which each has its own values.

mod assign;
mod departures;
mod merge;
mod profile;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use self::merge::{Merged, add_default_states, observed_marks, overlay};
pub(super) use self::profile::Profile;
use super::patch::{
    Differ, Mismatch, Patch, Patchable, Source, Sources, patch_fields, patch_or_keep,
};
use crate::{
    model::{
        expression,
        id::{Name, Revision},
        inherit::{self, PROFILE_KIND},
        object::{Labels, Object},
        resource,
        schema::Schema,
        state::State,
        template::{self, Inputs},
        value::Value,
    },
    store::{Change, Store},
};

/// The current and the former profile versions of a node, and its departures.
pub(super) type Layers = [Option<Value>; 3];

const LAYER_PATHS: [&str; 3] = [inherit::PROFILES, inherit::FORMER, inherit::DEPARTURES];
const NO_LAYERS: Layers = [None, None, None];

pub(super) fn layers_of(cfg: &State) -> Layers {
    LAYER_PATHS.map(|path| cfg.get(path).cloned())
}

/// The versions of profiles that are current, or that a node still refers to.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Profiles {
    /// By `name@revision`.
    versions: BTreeMap<String, Arc<Profile>>,
    current: BTreeMap<Name, String>,
    #[serde(skip)]
    merged: OrdMap<Layers, Arc<Merged>>,
}

patch_fields!(Profiles = Profiles::default(), { versions, current }, skip { merged });

/// A new version is written as its difference from the current one.
impl Patchable for Arc<Profile> {
    fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
        if old == Some(new) {
            return None;
        }
        let profiles = &differ.sources.records.profiles;
        let id = profiles.current.get(&new.name);
        let Some((id, base)) = id.and_then(|it| profiles.versions.get_key_value(it)) else {
            return Profile::diff(old.map(Arc::as_ref), new, differ);
        };
        let patch = Profile::diff(Some(base), new, differ).map(Box::new);
        Some(Patch::Like(Source::Profile(id.clone()), patch))
    }

    fn patch(old: Option<&Self>, patch: &Patch, sources: &Sources<'_>) -> Result<Self, Mismatch> {
        let Patch::Like(Source::Profile(id), patch) = patch else {
            return Profile::patch(old.map(Arc::as_ref), patch, sources).map(Arc::new);
        };
        let base = sources.records.profiles.versions.get(id);
        let base =
            base.ok_or_else(|| Mismatch::new(format_args!("the profile {id} is missing")))?;
        patch_or_keep(Some(base), patch.as_deref(), sources)
    }
}

impl Profiles {
    pub(super) fn is_empty(&self) -> bool {
        self.versions.is_empty()
    }

    pub(super) fn version(&self, id: &str) -> Option<&Profile> {
        self.versions.get(id).map(Arc::as_ref)
    }

    pub(super) fn listed(&self, list: Option<&Value>) -> Vec<&Profile> {
        let ids = list.into_iter().flat_map(Value::texts);
        ids.filter_map(|id| self.versions.get(id)).map(Arc::as_ref).collect()
    }

    fn merged(&self, layers: &Layers) -> Arc<Merged> {
        self.merged.get(layers).cloned().unwrap_or_else(|| {
            let [current, former, departures] =
                layers.each_ref().map(|list| self.listed(list.as_ref()));
            Arc::new(Merged::of(&current, &former, &departures))
        })
    }

    fn merge_all(&self, all: &BTreeSet<Layers>) -> OrdMap<Layers, Arc<Merged>> {
        all.iter().map(|it| (it.clone(), self.merged(it))).collect()
    }

    /// The effective Cfg of a node; `None` if it is the node's own.
    pub(super) fn effective(&self, schema: &Schema, own: &State, labels: &Labels) -> Option<State> {
        let layers = layers_of(own);
        let merged = (layers != NO_LAYERS).then(|| self.merged(&layers));
        // A tombstone takes the place of the node's own values too.
        let departures = self.listed(layers[2].as_ref());
        let rest = departures
            .first()
            .map(|it| resource::without(own, |prefix| resource::is_leaving(&it.values, prefix)));
        let own = rest.as_ref().unwrap_or(own);
        let mut state = merged.as_ref().map(|merged| {
            let mut state = State::new().over(merged.state.clone());
            overlay(&mut state, own);
            for (path, _) in merged.unresolved(own) {
                let prefix = resource::split(path.as_str()).map(|it| it.0.trim_end_matches('/'));
                state.put(prefix.unwrap_or(path.as_str()), None);
            }
            state
        });
        let mut defaulted = Vec::new();
        for prefix in resource::prefixes(own) {
            let Some(of) = schema.resource_type(prefix) else { continue };
            if let Some(state) = &mut state
                && state.is_true(&format!("{prefix}released"))
                && (!of.explicit_state || own.get(&format!("{prefix}state")).is_some())
            {
                // The node has taken over a resource of a former profile.
                state.put(prefix.trim_end_matches('/'), None);
                overlay(state, &own.section(prefix));
            }
            defaulted.extend((!of.explicit_state).then_some((prefix, of.states[0].as_str())));
        }
        if !defaulted.is_empty() {
            add_default_states(state.get_or_insert_with(|| own.clone()), defaulted);
        }
        if expression::is_ansible(own, "/") {
            let marks = expression::ansible_marks(schema, own);
            state.get_or_insert_with(|| own.clone()).put_all(&marks);
        }
        let cfg = state.as_ref().unwrap_or(own);
        let variables = merged.as_ref().and_then(|it| it.observed_variables.as_ref());
        let inputs = merged.as_ref().and_then(|it| it.inputs_of(schema, own, cfg));
        let inputs = inputs.unwrap_or_else(|| Arc::new(Inputs::of(schema, cfg)));
        for added in [inputs.values(schema, cfg, labels), also_observed(schema, cfg, variables)] {
            if !added.is_empty() {
                state.get_or_insert_with(|| own.clone()).put_all(&added);
            }
        }
        state
    }
}

/// Marks all resources of a node in observe mode, or else those whose templates or expressions a
/// profile in that mode may change.
fn also_observed(schema: &Schema, cfg: &State, variables: Option<&BTreeSet<String>>) -> State {
    if schema.is_observing(cfg) {
        let is_declared =
            |it: &&str| schema.resource_type(it).is_some() && !resource::is_leaving(cfg, it);
        return observed_marks(resource::prefixes(cfg).into_iter().filter(is_declared));
    }
    let Some(variables) = variables else { return State::new() };
    let is_affected = |source: &str| {
        source.contains("node.cfg")
            || variables.iter().any(|it| template::may_read_variable(source, it))
    };
    let templates = template::of_resources(schema, cfg).into_iter();
    let templates = templates.filter(|it| is_affected(it.2)).map(|it| it.0);
    let others = resource::prefixes(cfg).into_iter().filter(|it| {
        let source = expression::source(cfg, it);
        let is_ansible = expression::is_ansible(cfg, it) && !variables.is_empty();
        schema.resource_type(it).is_some() && (is_ansible || is_affected(&source))
    });
    observed_marks(templates.chain(others))
}

impl Store {
    /// An object with the Cfg that it is to have: for a node, its profiles and then its own values.
    pub fn effective(&self, object: &Arc<Object>) -> Arc<Object> {
        let cfg = self.effective_cfg(object);
        cfg.map_or_else(|| object.clone(), |cfg| Arc::new(object.with_cfg(cfg)))
    }

    /// That Cfg alone; `None` if it is the object's own.
    pub fn effective_cfg(&self, object: &Object) -> Option<State> {
        let schema = object.key.is_node().then(|| self.catalog.node_schema())??;
        self.profiles.effective(schema, &object.cfg, &object.labels)
    }

    /// An object as its node gets it: the previous effective Cfg while a rollout holds it.
    pub fn enforced(&self, object: &Arc<Object>) -> Arc<Object> {
        self.enforced_copy(object).unwrap_or_else(|| object.clone())
    }

    /// `None` if it is the object itself. A held node also keeps its generation, as a new one
    /// would end its back-off and its quarantine.
    fn enforced_copy(&self, object: &Object) -> Option<Arc<Object>> {
        let held = self.staging.held.get(&object.uid);
        let held = held.filter(|_| self.staging.is_migrated && !object.deleting);
        let generation = held.map_or(object.generation, |it| it.generation);
        Some(Arc::new(Object { generation, ..object.with_cfg(self.enforced_cfg(object)?) }))
    }

    pub(super) fn enforced_cfg(&self, object: &Object) -> Option<State> {
        let Some(held) = self.staging.held.get(&object.uid) else {
            return self.effective_cfg(object);
        };
        let mut cfg = self.effective_cfg(held).unwrap_or_else(|| held.cfg.clone());
        // Its labels have changed already, although it is held.
        let departures = self.profiles.listed(object.cfg.get(inherit::DEPARTURES));
        if let Some(labels) =
            departures.first().and_then(|it| it.values.get(inherit::LISTED_LABELS))
        {
            cfg.put(inherit::LISTED_LABELS, Some(labels.clone()));
        }
        Some(cfg)
    }

    /// The [enforced](Self::enforced) form of those changed objects for which it differs.
    pub fn enforced_changes(&self, changes: &[Change]) -> Vec<Arc<Object>> {
        let put = changes.iter().filter(|it| matches!(it, Change::Put { .. })).map(Change::object);
        put.filter_map(|it| self.enforced_copy(it)).collect()
    }

    /// Where each value of an effective Cfg comes from: `node`, `profile/NAME` or `default`.
    pub fn origins(&self, own: &State, effective: &State) -> BTreeMap<String, String> {
        let profiles = self.profiles.listed(own.get(inherit::PROFILES));
        let layers = || profiles.iter().map(|it| &it.values).chain([own]);
        let origin = |path: &str| {
            let of_prototype = resource::split(path).and_then(|(prefix, key)| {
                let name = layers().find_map(|it| expression::prototype_of(it, &prefix[1..]))?;
                Some(format!("/{name}/{key}"))
            });
            let path = of_prototype.as_deref().unwrap_or(path);
            match profiles.iter().rfind(|it| it.values.get(path).is_some()) {
                _ if own.get(path).is_some() => "node".to_owned(),
                Some(profile) => format!("{PROFILE_KIND}/{}", profile.name),
                None => "default".to_owned(),
            }
        };
        let paths = effective.iter().map(|(path, _)| path).filter(|it| !inherit::is_recorded(it));
        paths.map(|path| (path.to_string(), origin(path.as_str()))).collect()
    }

    /// `cfg` with the departures that take a node there from the Cfg of `enforced`.
    pub(super) fn with_departures(
        &mut self,
        index: Revision,
        enforced: &Object,
        cfg: &State,
        is_undo: bool,
    ) -> State {
        self.departing(index, [enforced, enforced], cfg, is_undo)
    }

    /// The Cfg of a node that is reverted to `previous`, for a retry. It keeps the undo marks that
    /// it has got since, and new ones get another revision than those of the revert.
    pub(super) fn for_retry(&mut self, previous: &Object, node: &Object) -> State {
        let mut cfg = self.departing(node.revision, [previous, node], &node.cfg, false);
        self.drop_undos(&mut cfg, previous.revision);
        cfg
    }

    /// `cfg` with the departures from `enforced`, and with those that `node` has yet to finish.
    fn departing(
        &mut self,
        index: Revision,
        [enforced, node]: [&Object; 2],
        cfg: &State,
        is_undo: bool,
    ) -> State {
        let (catalog, mut cfg) = (self.catalog.clone(), cfg.clone());
        let Some(schema) = catalog.node_schema() else { return cfg };
        cfg.put(inherit::DEPARTURES, None);
        let mut departures = departures::Departures::new(schema, index, &[]).undoing(is_undo);
        let id = departures.after(&mut self.profiles, Some(enforced), node, &cfg);
        cfg.put(inherit::DEPARTURES, id.ok().flatten());
        cfg
    }

    /// The id of a version of a profile that is `earlier` with the edit from one version to
    /// another. `carry` does that to their values. The id ends with the revision of `earlier`.
    pub(super) fn patch_profile(
        &mut self,
        earlier: &str,
        (old, new): (&str, &str),
        carry: fn(Option<&Schema>, [&State; 3]) -> State,
    ) -> String {
        if earlier == old {
            return new.to_owned();
        }
        let base = earlier.rsplit('@').next().unwrap_or_default();
        let id = format!("{new}-{:x}@{base}", xxh3_64(earlier.as_bytes()));
        if !self.profiles.versions.contains_key(&id) {
            let versions = [earlier, old, new].map(|it| self.profiles.version(it));
            let [Some(kept), Some(before), Some(after)] = versions else {
                return earlier.to_owned();
            };
            let values =
                carry(self.catalog.node_schema(), [kept, before, after].map(|it| &it.values));
            let patched = kept.patched((before, after), values);
            self.profiles.versions.insert(id.clone(), Arc::new(patched));
        }
        if self.profiles.version(&id) == self.profiles.version(new) { new.to_owned() } else { id }
    }

    /// Keeps the merged profiles of a node for all nodes that have the same.
    pub(super) fn share_profiles(&mut self, cfg: &State) {
        self.profiles.share(&layers_of(cfg));
    }

    /// Whether there are profiles, or nodes that still refer to deleted ones.
    pub fn has_profiles(&self) -> bool {
        !self.profiles.is_empty()
    }

    /// Whether a profile has `when`, `forEach` or an expression.
    pub fn has_inherited_prototypes(&self) -> bool {
        self.profiles.versions.values().flat_map(|it| it.values.iter()).any(|(path, value)| {
            resource::split(path.as_str()).is_some_and(|it| expression::is_dynamic(it.1, value))
        })
    }

    /// The layers of all nodes, also in the earlier versions that rollouts keep.
    fn used_layers(&self) -> BTreeSet<Layers> {
        let nodes = self.objects.values().chain(self.staging.earlier_nodes());
        nodes.map(|node| layers_of(&node.cfg)).collect()
    }

    /// Drops the profile versions and merged states that no node refers to.
    pub(super) fn retain_used_profiles(&mut self) {
        if self.profiles.is_empty() {
            return;
        }
        let used = self.used_layers();
        let mut ids: BTreeSet<&str> =
            used.iter().flatten().flatten().flat_map(Value::texts).collect();
        ids.extend(self.staging.proven_profiles());
        ids.extend(self.profiles.current.values().map(String::as_str));
        let mut kept = Profiles::clone(&self.profiles);
        kept.versions.retain(|id, _| ids.contains(id.as_str()));
        kept.merged = self.profiles.merge_all(&used);
        self.profiles = kept.into();
    }

    /// Keeps the merged states of exactly the layers that are used.
    pub(super) fn index_profiles(&mut self) {
        let used = if self.profiles.is_empty() { BTreeSet::new() } else { self.used_layers() };
        self.profiles.merged = self.profiles.merge_all(&used);
    }

    /// Adds the merged states of changed nodes.
    pub(super) fn index_profiles_of(&mut self, changes: &[Change]) {
        if self.profiles.is_empty() {
            return;
        }
        for node in changes.iter().map(Change::object).filter(|it| it.key.is_node()) {
            for version in self.staging.held.get(&node.uid).into_iter().chain([node]) {
                self.profiles.share(&layers_of(&version.cfg));
            }
        }
    }
}
