//! The part of a transaction that compares the resources of each node before and after it.

use std::{
    borrow::Cow,
    cell::{LazyCell, OnceCell},
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use xxhash_rust::xxh3::xxh3_128;

use crate::{
    model::{
        batch::{self, slurm},
        command::{Former, Op},
        expression,
        id::{Revision, Uid},
        inherit,
        object::Object,
        resource::{self, Transition},
        schema::Schema,
        state::State,
        template::NodeQueries,
        value::Value,
    },
    store::{
        Store,
        part::Part,
        profiles::{Layers, NO_LAYERS, Profile, Profiles, assign::Fault, layers_of},
    },
};

/// Does the work once for all nodes that have the same profiles and no resources of their own.
pub(super) struct Departures<'a> {
    schema: &'a Schema,
    revision: Revision,
    is_undo: bool,
    back_to: Option<Revision>,
    former: &'a [Former],
    /// For each node that has former resources: their indexes in `former`.
    had: BTreeMap<Uid, Vec<usize>>,
    known: BTreeMap<Key, Option<Value>>,
    /// The calls of `nodes()` in the profiles' files for Slurm.
    slurm_queries: OnceCell<Vec<NodeQueries>>,
}

/// A node's layers and whether it is in observe mode, as enforced, stored and written; the
/// indexes of its former resources; the earlier values of the labels that the write changes; and
/// whether its labels drop it from Slurm's configuration.
type Key = ([(Layers, bool); 3], Vec<usize>, Vec<String>, bool);

/// Stores departures, and returns their id.
fn store(profiles: &mut Part<Profiles>, values: State) -> Option<Value> {
    Some(values).filter(|it| !it.is_empty()).map(|values| {
        // Plain data always encodes.
        let id = format!("@{:032x}", xxh3_128(&rmp_serde::to_vec(&values).unwrap_or_default()));
        profiles.versions.insert(id.clone(), Arc::new(Profile::of_departures(values)));
        Value::from_iter([id.into()])
    })
}

/// The values that `nodes()` has shown so far for the labels that differ now. A node that waits
/// for the correction of a mistyped label still has that label, but was never listed by it.
fn earlier_labels(profiles: &Profiles, enforced: &Object, node: &Object) -> Vec<String> {
    let departures = profiles.listed(enforced.cfg.get(inherit::DEPARTURES));
    let Some(departures) = departures.first() else {
        return batch::earlier_labels(&enforced.labels, &node.labels);
    };
    let listed = departures.values.texts(inherit::LISTED_LABELS);
    batch::earlier_labels(&batch::with_earlier(enforced.labels.clone(), listed), &node.labels)
}

/// Leaves out of a pending undo of instances what a write to the node's profiles may change.
fn narrow_undo(
    profiles: &Profiles,
    schema: &Schema,
    (node, cfg): (&Object, &State),
    departures: &mut State,
) {
    let Some(mark) = departures.get(expression::UNDO) else { return };
    let [old, new] = [&node.cfg, cfg].map(|it| profiles.merged(&layers_of(it)).state.clone());
    let stored = profiles.effective(schema, &node.cfg, &node.labels);
    let mark =
        expression::undo::after_write(mark, stored.as_ref().unwrap_or(&node.cfg), [&old, &new]);
    departures.put(expression::UNDO, Some(mark));
}

impl Store {
    /// The departures of a node without its tombstones and marks, unless that is all it has.
    pub(crate) fn scheduler_departures(&self, node: &Object) -> Option<State> {
        let all = &self.profiles.listed(node.cfg.get(inherit::DEPARTURES)).first().copied()?.values;
        let mut kept = batch::departures(all, Arc::default);
        if let Some(labels) = all.get(inherit::LISTED_LABELS) {
            kept.put(inherit::LISTED_LABELS, Some(labels.clone()));
            kept.put(inherit::LEAVES_SCHEDULER, Some(true.into()));
        }
        (kept != *all || node.cfg.get(inherit::FORMER).is_some()).then_some(kept)
    }

    /// Whether the departures of a node have undo marks, and do not take it out of a scheduler.
    pub(crate) fn has_plain_undo(&self, node: &Object) -> bool {
        self.profiles.listed(node.cfg.get(inherit::DEPARTURES)).first().is_some_and(|it| {
            it.values.iter().any(|it| resource::is_undo_path(it.0.as_str()))
                && !batch::is_leaving(&it.values)
        })
    }

    /// The resources that a write takes out of an undo on which a node has yet to converge. `old`
    /// is the node before that write, in the store `before`.
    pub fn dropped_from_undo(&self, node: &Object, before: &Self, old: &Object) -> Vec<String> {
        let [Some(earlier), later] = [(before, old), (self, node)].map(|(store, it)| {
            store.profiles.listed(it.cfg.get(inherit::DEPARTURES)).first().copied()
        }) else {
            return Vec::new();
        };
        let (earlier, empty) = (&earlier.values, State::new());
        let later = later.map_or(&empty, |it| &it.values);
        let [old, new] = [earlier, later].map(|it| -> BTreeSet<&str> {
            it.get(expression::UNDO).into_iter().flat_map(expression::undo::excluded).collect()
        });
        let cfg = LazyCell::new(|| self.effective_cfg(node).unwrap_or_else(|| node.cfg.clone()));
        // A mark cannot follow its resource to another key, or into a prototype.
        let lost = resource::prefixes(earlier).into_iter().filter(|it| {
            resource::undo_mark(earlier, it).is_some()
                && !resource::is_leaving(earlier, it)
                && resource::undo_mark(later, it).is_none()
                && (!resource::is_enforced(&cfg, it) || expression::is_prototype(&cfg, it))
        });
        new.difference(&old)
            .copied()
            .chain(lost)
            .map(|it| it.trim_matches('/').to_owned())
            .collect()
    }

    /// Takes from the departures of `cfg` the undos up to `revision`, except those of tombstones.
    pub(super) fn drop_undos(&mut self, cfg: &mut State, revision: Revision) {
        let listed = self.profiles.listed(cfg.get(inherit::DEPARTURES));
        let Some(all) = listed.first().map(|it| &it.values) else { return };
        let mut kept = all.clone();
        for (path, mark) in all.iter() {
            let prefix = path.as_str().strip_suffix(resource::UNDONE);
            if prefix.is_some_and(|it| !resource::is_leaving(all, it))
                || path.as_str() == expression::UNDO
            {
                kept.put(path.as_str(), resource::undos_after(mark, revision));
            }
        }
        cfg.put(inherit::DEPARTURES, store(&mut self.profiles, kept));
    }

    /// Gives its [scheduler's departures](Self::scheduler_departures) to a cleaned Cfg.
    pub(in crate::store) fn keep_scheduler(&mut self, node: Uid, cleaned: &mut State) {
        let kept = self.objects.get(&node).and_then(|it| self.scheduler_departures(it));
        cleaned.put(inherit::DEPARTURES, kept.and_then(|it| store(&mut self.profiles, it)));
    }
}

impl<'a> Departures<'a> {
    pub(super) fn new(schema: &'a Schema, revision: Revision, ops: &'a [Op]) -> Self {
        let (is_undo, back_to, former) = match ops.last() {
            Some(Op::Undo { to, former, .. }) => (true, *to, former.as_slice()),
            _ => (false, None, &[][..]),
        };
        let mut had = BTreeMap::<_, Vec<_>>::new();
        for (index, it) in former.iter().enumerate() {
            for node in &it.nodes {
                had.entry(*node).or_default().push(index);
            }
        }
        let (known, slurm_queries) = <_>::default();
        Self { schema, revision, is_undo, back_to, former, had, known, slurm_queries }
    }

    /// Says whether resources that leave get their originals back.
    pub(super) fn undoing(self, is_undo: bool) -> Self {
        Self { is_undo, ..self }
    }

    /// The nodes on which a rollback restores resources that have left earlier.
    pub(super) fn nodes_with_former(&self) -> impl Iterator<Item = Uid> {
        self.had.keys().copied()
    }

    fn former(&self, indexes: &[usize]) -> State {
        let mut all = State::new();
        for index in indexes {
            resource::add_outlines(&mut all, &self.former[*index].resources);
        }
        all
    }

    /// Whether a node of a scheduler would lose its place in Slurm's configuration if `nodes()`
    /// showed its present labels. `earlier` has the values from before this write.
    fn is_dropped(
        &self,
        profiles: &Profiles,
        node: &Object,
        old: &State,
        earlier: &[String],
    ) -> bool {
        let pending = profiles.listed(node.cfg.get(inherit::DEPARTURES));
        let listed =
            batch::listed_labels(pending.first().map_or(&State::new(), |it| &it.values), earlier);
        let Some(listed) = listed else { return false };
        if !batch::has_driver(old) && !batch::has_driver(&profiles.merged(&layers_of(old)).state) {
            return false;
        }
        let before = batch::with_earlier(node.labels.clone(), listed.texts());
        let queries = self.slurm_queries.get_or_init(|| {
            let current = profiles.current.values().filter_map(|it| profiles.version(it));
            current.flat_map(|it| slurm::node_queries(&it.values)).collect()
        });
        queries.iter().any(|it| slurm::drops(it, [&before, &node.labels]))
    }

    /// Stores the departures of a node whose own Cfg becomes `cfg`, and returns their id. Refuses
    /// new conflicts between its resources.
    pub(super) fn after(
        &mut self,
        profiles: &mut Part<Profiles>,
        enforced: Option<&Object>,
        node: &Object,
        cfg: &State,
    ) -> Result<Option<Value>, Fault> {
        let (schema, empty) = (self.schema, State::new());
        let old = enforced.map_or(&empty, |it| &it.cfg);
        let earlier = enforced.map_or_default(|it| earlier_labels(profiles, it, node));
        let is_dropped = self.is_dropped(profiles, node, old, &earlier);
        let key: Key = (
            [old, &node.cfg, cfg].map(|it| (layers_of(it), schema.is_observing(it))),
            self.had.get(&node.uid).cloned().unwrap_or_default(),
            earlier,
            is_dropped,
        );
        let is_plain =
            old.iter().chain(cfg.iter()).all(|it| schema.resource_type(it.0.as_str()).is_none());
        if is_plain && !is_dropped && key.1.is_empty() && key.0.iter().all(|it| it.0 == NO_LAYERS) {
            return Ok(None);
        }
        if let Some(id) = self.known.get(&key).filter(|_| is_plain) {
            return Ok(id.clone());
        }
        let [before, after] = [old, cfg].map(|own| {
            profiles.effective(schema, own, &node.labels).map_or(Cow::Borrowed(own), Cow::Owned)
        });
        let conflicts = resource::conflicts(schema, &after);
        // A conflict that an earlier release accepted blocks neither other writes nor a rollback.
        if !conflicts.is_empty()
            && !self.is_undo
            && let Some(new) = conflicts.difference(&resource::conflicts(schema, &before)).next()
        {
            return Err(new.clone());
        }
        let inherited = profiles.merged(&key.0[0].0).state.clone();
        let pending = profiles.listed(node.cfg.get(inherit::DEPARTURES));
        let transition = Transition {
            schema,
            before: &before,
            inherited: &inherited,
            after: &after,
            pending: pending.first().map_or(&empty, |it| &it.values),
            revision: self.revision,
            is_undo: self.is_undo,
            back_to: self.back_to,
            former: &self.former(&key.1),
        };
        let mut values = transition.departures();
        if !self.is_undo && node.cfg.get(inherit::PROFILES) != cfg.get(inherit::PROFILES) {
            narrow_undo(profiles, schema, (node, cfg), &mut values);
        }
        values
            .put_all(&batch::departures(&inherited, || profiles.merged(&key.0[2].0).state.clone()));
        if is_dropped || slurm::breaks_node(&values) {
            values.put(inherit::LEAVES_SCHEDULER, Some(true.into()));
        }
        if batch::is_leaving(&values) {
            values.put(inherit::LISTED_LABELS, batch::listed_labels(transition.pending, &key.2));
        }
        let id = store(profiles, values);
        self.known.extend(is_plain.then(|| (key, id.clone())));
        Ok(id)
    }
}
