//! The part of a transaction that records which profiles each node has, and checks the result.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    model::{
        command::{Op, Refusal},
        footprint::Footprint as _,
        id::Uid,
        inherit,
        manifest::NODE_KIND,
        object::{Labels, Object},
        path::Path,
        resource,
        schema::Schema,
        state::{STATE_PATHS_MAX, ShapeError, State},
        value::Value,
    },
    store::{
        expansion::OBJECT_BYTES_MAX,
        part::Part,
        profiles::{
            LAYER_PATHS, Layers, NO_LAYERS, Profile, Profiles, departures::Departures, layers_of,
        },
        txn::Staged,
    },
};

/// Most profiles of a fleet.
const PROFILES_MAX: usize = 1_000;
/// Most former profile versions that a node remembers until it has cleaned up after them.
const FORMER_MAX: usize = 64;

/// A path and what is wrong there.
pub(super) type Fault = (String, String);

impl Staged<'_> {
    /// Returns the profiles after the transaction. A node that registers itself is not refused
    /// for a conflict; it records it.
    pub(in crate::store) fn assign_profiles(
        &mut self,
        ops: &[Op],
        is_registration: bool,
    ) -> Result<Part<Profiles>, Refusal> {
        let store = self.store;
        let mut profiles = store.profiles.clone();
        let Some(schema) = store.catalog.node_schema().filter(|it| !it.site.is_empty()) else {
            return Ok(profiles);
        };
        let written = self.touched.values().flatten().filter(|it| it.key.is_node());
        let mut nodes: BTreeSet<Uid> = written.map(|node| node.uid).collect();
        if self.read_profiles(&mut profiles, schema)? {
            nodes.extend(self.all_of(NODE_KIND, None).map(|node| node.uid));
        }
        let mut departures = schema
            .rule_at(&Path::constant(inherit::DEPARTURES))
            .map(|_| Departures::new(schema, self.index, ops));
        let restoring: BTreeSet<Uid> =
            departures.iter().flat_map(Departures::nodes_with_former).collect();
        nodes.extend(&restoring);
        let (layers, checked) = <_>::default();
        let mut assigner =
            Assigner { profiles, schema, layers, checked, adds_former: departures.is_none() };
        for uid in nodes {
            let Some(node) = self.current(uid).filter(|it| it.key.is_node() && !it.deleting) else {
                continue;
            };
            let stored = store.objects.get(&uid);
            let enforced = store.staging.held.get(&uid).or(stored).map(Arc::as_ref);
            let mut cfg = assigner.assign(node, enforced.map(|it| &it.cfg));
            let fault = assigner.check(&cfg, &node.labels).err();
            let conflict = fault.as_ref().map(|(path, why)| format!("{path}: {why}"));
            if conflict.as_deref() != cfg.text(inherit::CONFLICT) {
                if let Some((path, why)) = fault.filter(|_| !is_registration || stored.is_some()) {
                    return Err(Refusal::Invalid { object: node.key.clone(), path, why });
                }
                cfg.to_mut().put(inherit::CONFLICT, conflict.map(Value::from));
            }
            if let Some(departures) =
                departures.as_mut().filter(|_| !is_registration || stored.is_some())
            {
                let id = departures.after(&mut assigner.profiles, enforced, node, &cfg);
                let id = id.map_err(|(path, why)| Refusal::Invalid {
                    object: node.key.clone(),
                    path,
                    why,
                })?;
                if id.is_some() {
                    cfg.to_mut().put(inherit::DEPARTURES, id);
                    assigner.profiles.share(&layers_of(&cfg));
                }
            }
            if let Cow::Owned(cfg) = cfg {
                self.stage(node.with_cfg(cfg))?;
            }
        }
        let changed = self.touched.values().flatten().filter(|it| it.key.is_node() && !it.deleting);
        store.permit_effective(&assigner.profiles, changed, &restoring)?;
        Ok(assigner.profiles)
    }

    /// Adds a version for each profile that was written. Returns whether any has changed.
    fn read_profiles(
        &self,
        profiles: &mut Part<Profiles>,
        schema: &Schema,
    ) -> Result<bool, Refusal> {
        let store = self.store;
        let objects = self.touched.iter().filter_map(|(uid, it)| {
            it.as_ref().or_else(|| store.objects.get(uid).map(Arc::as_ref))
        });
        let mut has_changed = false;
        for key in objects.map(|it| &it.key).filter(|key| store.catalog.is_profile(&key.kind)) {
            let after = self.named(key).filter(|it| !it.deleting);
            let after = after.map(|it| Profile::read(it, schema)).transpose()?;
            let before = profiles
                .current
                .get(&key.name)
                .and_then(|id| profiles.versions.get(id))
                .map(Arc::as_ref);
            if before == after.as_ref() {
                continue;
            }
            store.permit_profile(before, after.as_ref())?;
            has_changed = true;
            profiles.current.remove(&key.name);
            if let Some(profile) = after {
                let id = format!("{}@{}", key.name, self.index);
                profiles.current.insert(key.name.clone(), id.clone());
                profiles.versions.insert(id, Arc::new(profile));
            }
        }
        if profiles.current.len() > PROFILES_MAX {
            let what = "the number of profiles".to_owned();
            return Err(Refusal::Limit { what, limit: PROFILES_MAX as u64 });
        }
        Ok(has_changed)
    }
}

impl Part<Profiles> {
    /// Keeps the merged state of these layers for all nodes that have them.
    pub(super) fn share(&mut self, layers: &Layers) {
        if !self.merged.contains_key(layers) {
            let merged = self.merged(layers);
            self.merged.insert(layers.clone(), merged);
        }
    }
}

/// Does the work once for all nodes that have the same profiles.
struct Assigner<'a> {
    profiles: Part<Profiles>,
    schema: &'a Schema,
    /// The new layers, by the enforced layers and the selected profiles.
    layers: BTreeMap<(Layers, Option<Value>), Layers>,
    checked: BTreeSet<Layers>,
    /// Whether former profiles say what leaves, as they do below feature level 4.
    adds_former: bool,
}

fn list<'a>(ids: impl Iterator<Item = &'a str>) -> Option<Value> {
    Some(ids.map(Value::from).collect::<Value>()).filter(|list| list.texts().next().is_some())
}

impl Assigner<'_> {
    /// The node's Cfg with its new profiles, and without departures.
    fn assign<'a>(&mut self, node: &'a Object, enforced: Option<&State>) -> Cow<'a, State> {
        let (mut cfg, profiles) = (Cow::Borrowed(&node.cfg), &mut self.profiles);
        if profiles.is_empty() {
            return cfg;
        }
        let all = profiles.current.values().filter_map(|id| profiles.versions.get_key_value(id));
        let mut selected: Vec<_> = all.filter(|(_, it)| it.selects(&node.labels)).collect();
        selected.sort_by_key(|(_, profile)| profile.priority);
        let selected = list(selected.into_iter().map(|(id, _)| id.as_str()));
        let key = (enforced.map_or_default(layers_of), selected);
        let layers = self.layers.entry(key).or_insert_with_key(|(before, selected)| {
            let current = profiles.listed(selected.as_ref());
            let lists = &before[usize::from(!self.adds_former)..2];
            let former = lists.iter().flatten().flat_map(Value::texts).filter(|id| {
                profiles
                    .versions
                    .get(*id)
                    .is_some_and(|it| it.left_behind(&current).next().is_some())
            });
            [selected.clone(), list(former.take(FORMER_MAX)), None]
        });
        profiles.share(layers);
        if *layers != layers_of(&cfg) {
            for (path, list) in LAYER_PATHS.into_iter().zip(layers.clone()) {
                cfg.to_mut().put(path, list);
            }
        }
        cfg
    }

    fn check(&mut self, own: &State, labels: &Labels) -> Result<(), Fault> {
        let layers = layers_of(own);
        let mut is_plain = false;
        if layers != NO_LAYERS {
            let merged = self.profiles.merged(&layers);
            if let Some((path, [one, other])) = merged.unresolved(own).next() {
                let why = format!(
                    "profiles {one} and {other} have the same priority and disagree; give one of \
                     them a higher priority"
                );
                return Err((path.to_string(), why));
            }
            if merged.footprint + own.footprint() > OBJECT_BYTES_MAX {
                let why =
                    format!("a node with its profiles is limited to {OBJECT_BYTES_MAX} bytes");
                return Err(("cfg".to_owned(), why));
            }
            is_plain = merged.state.len() + own.len() < STATE_PATHS_MAX / 2
                && own.iter().all(|(path, _)| {
                    self.schema.resource_type(path.as_str()).is_none()
                        && !path.as_str().ends_with("/after")
                });
        }
        if is_plain && self.checked.contains(&layers) {
            return Ok(());
        }
        let effective = self.profiles.effective(self.schema, own, labels);
        if effective.as_ref().is_some_and(|it| it.len() >= STATE_PATHS_MAX) {
            return Err((
                "cfg".to_owned(),
                format!("with its profiles and defaults, {}", ShapeError::Full),
            ));
        }
        resource::check(self.schema, effective.as_ref().unwrap_or(own))?;
        self.checked.extend(is_plain.then_some(layers));
        Ok(())
    }
}
