//! Finds the resources whose enforcement has begun and ended since a revision. Neither that
//! revision nor the present one has them, but a rollback must restore their originals.

mod instances;
mod left;
mod remains;

use std::collections::{BTreeMap, BTreeSet};

pub use self::{instances::Passing, left::Left, remains::Remains};
use super::{Past, Record};
use crate::{
    model::{
        command::Former,
        expression,
        id::{Revision, Uid},
        inherit,
        manifest::NODE_KIND,
        object::{Labels, Object, ObjectRef},
        path::Path,
        resource,
        schema::Schema,
        selector::Selector,
        state::State,
        value::Value,
    },
    store::Store,
};

/// The versions of nodes and profiles between a revision and the present one.
#[derive(Debug, Default)]
pub struct Interim {
    versions: BTreeMap<ObjectRef, Vec<(Revision, Enforced)>>,
    /// The versions that an undo in between has taken back. A node may not have got that undo yet.
    withdrawn: BTreeMap<ObjectRef, Vec<(Revision, Enforced)>>,
    /// The objects of the rollbacks in between that went further back.
    overshot: BTreeSet<Uid>,
    has_undo: bool,
}

/// What one version of a node or a profile enforces.
#[derive(Debug, Default, PartialEq)]
struct Enforced {
    /// Of a node.
    labels: Labels,
    /// Of a profile.
    selector: Option<Selector>,
    outlines: State,
    /// The prefixes of the resources with `onLeave: KEEP`.
    kept: BTreeSet<String>,
    /// The values whose effects are irreversible.
    lasting: State,
    /// By prefix.
    prototypes: BTreeMap<String, instances::Shape>,
    /// The paths and values of each variable, as text.
    vars: BTreeMap<String, String>,
}

impl Enforced {
    /// Of an object as it was in the `past`, and as it is now.
    fn ends(past: &Past, store: &Store, key: &ObjectRef) -> [Option<Self>; 2] {
        let now = store.find(key);
        [past.object(key, now).as_ref(), now].map(|it| Self::of(store, it?))
    }

    /// `None` for an object of another kind, and in observe mode.
    fn of(store: &Store, object: &Object) -> Option<Self> {
        let (schema, is_node) = (store.catalog().node_schema()?, object.key.is_node());
        if !is_node && !store.catalog().is_profile(&object.key.kind)
            || object.deleting
            || object.cfg.text(inherit::MODE) == Some(inherit::OBSERVE)
        {
            return None;
        }
        let (mut cfg, mut prototypes) = (State::new(), BTreeSet::new());
        let has_expressions = !is_node && expression::is_enabled(&object.cfg);
        let mut vars = BTreeMap::<String, String>::new();
        for (path, value) in object.cfg.below(if is_node { "" } else { "/node" }) {
            if let Some(name) = path.strip_prefix("/vars/").and_then(|it| it.split('/').next()) {
                vars.entry(name.to_owned()).or_default().extend([path, &value.to_string()]);
            }
            // A node's own process goes on running when it is no longer declared.
            let Some(of) = schema.resource_type(path).filter(|it| !(is_node && it.process)) else {
                continue;
            };
            let Some((prefix, key)) = resource::split(path) else { continue };
            let is_computed =
                || Path::new(path).is_ok_and(|it| expression::is_expression(schema, &it, value));
            if expression::is_dynamic(key, value) || has_expressions && is_computed() {
                prototypes.insert(prefix);
            }
            let state = format!("{prefix}state");
            if cfg.get(&state).is_none() {
                cfg.put(&state, Some(of.states[0].as_str().into()));
            }
            cfg.put(path, Some(value.clone()));
        }
        let shape = |it: &&str| ((*it).to_owned(), instances::shape(schema, &cfg, it));
        let shapes = prototypes.iter().map(shape).collect();
        // Only a node knows the instances of these.
        let cfg = resource::without(&cfg, |it| prototypes.contains(it));
        let mut kept = resource::prefixes(&cfg);
        kept.retain(|it| cfg.text(&format!("{it}onLeave")) == Some("KEEP"));
        let lasting = cfg.filtered(|it| resource::irreversible_part(schema, it.as_str()).is_some());
        let selector = object.cfg.text("/selector").filter(|_| !is_node).map(str::parse);
        Some(Self {
            labels: object.labels.clone(),
            selector: selector.transpose().ok()?,
            outlines: if cfg.is_empty() { State::new() } else { resource::outlines(schema, &cfg) },
            kept: kept.into_iter().map(str::to_owned).collect(),
            lasting,
            prototypes: shapes,
            vars,
        })
    }

    fn selects(&self, labels: &Labels) -> bool {
        self.selector.as_ref().is_none_or(|it| it.matches(labels))
    }

    /// Whether it enforces all that another version does of a resource.
    fn covers(&self, schema: &Schema, other: &Self, prefix: &str) -> bool {
        let (own, theirs) = (&self.outlines, &other.outlines);
        let mark = [prefix, resource::UNDONE].concat();
        self.selector == other.selector
            && resource::exists(own, prefix)
            && schema
                .resource_type(prefix)
                .is_none_or(|it| it.identity(own, prefix) == it.identity(theirs, prefix))
            && theirs.texts(&mark).all(|key| own.texts(&mark).any(|it| it == key))
    }
}

/// Marks in which order the resources of one file came. Each has saved the work of the earlier
/// ones as a part of its original, so it is taken back before them.
fn mark_turns(resources: &mut State, versions: &[&Enforced]) {
    let mut all = BTreeMap::<&str, BTreeMap<&str, usize>>::new();
    for (turn, Enforced { outlines, .. }) in versions.iter().enumerate() {
        let files = outlines.starting_with("/files/").filter_map(|(path, value)| {
            Some((resource::split(path.as_str()).filter(|it| it.1 == "path")?.0, value.as_str()?))
        });
        for (prefix, path) in files.chain(resource::edits(outlines)) {
            // A file that has only a mode or an owner saves its content when it gets one.
            let mut keys = outlines.texts(&[prefix, resource::UNDONE].concat());
            let is_later = prefix.starts_with("/files/")
                && !keys.any(|it| it == "state" || resource::FILE_CONTENTS.contains(&it));
            let turn = if is_later { versions.len() } else { turn };
            let first = all.entry(path).or_default().entry(prefix).or_insert(turn);
            *first = turn.min(*first);
        }
    }
    for turns in all.values().filter(|it| it.values().min() != it.values().max()) {
        let file = turns.iter().filter(|it| it.0.starts_with("/files/")).map(|it| it.1).min();
        for (prefix, turn) in turns {
            let (mark, number) =
                ([prefix, resource::UNDONE].concat(), format!("{}{turn}", resource::TURN));
            let Some(own) = resources.get(&mark) else { continue };
            let precedes = file.filter(|it| turn < it && **it < versions.len());
            let precedes = precedes.map(|_| resource::PRECEDES_FILE);
            let texts = own.texts().chain([&*number]).chain(precedes);
            resources.put(&mark, Some(texts.map(Value::from).collect()));
        }
    }
}

/// The result of a search.
struct Found<'a> {
    schema: &'a Schema,
    former: Vec<Former>,
    remains: Remains,
}

impl Found<'_> {
    /// Adds what `versions` of an object enforce, and it did not enforce `then`.
    fn add(
        &mut self,
        profile: Option<&ObjectRef>,
        nodes: impl Iterator<Item = Uid>,
        versions: &[&Enforced],
        [then, now]: [&Option<Enforced>; 2],
    ) {
        let mut resources = State::new();
        for version in versions {
            let is_covered = |prefix: &str| {
                then.as_ref().is_some_and(|it| it.covers(self.schema, version, prefix))
            };
            resource::add_outlines(
                &mut resources,
                &resource::without(&version.outlines, is_covered),
            );
        }
        mark_turns(&mut resources, versions);
        let none = State::new();
        let ends = [then, now].map(|it| it.as_ref().map_or(&none, |it| &it.lasting));
        let lasting = remains::lasting(self.schema, versions.iter().map(|it| &it.lasting), ends);
        let is_needed = !resources.is_empty() || !lasting.is_empty();
        let nodes: Vec<Uid> = nodes.take_while(|_| is_needed).collect();
        if nodes.is_empty() {
            return;
        }
        self.remains.lasting.extend(lasting);
        // The last version says whether it was handed over to somebody else.
        let is_kept = |prefix: &str| {
            let last = versions.iter().rfind(|it| resource::exists(&it.outlines, prefix));
            last.is_some_and(|it| it.kept.contains(prefix))
                && [then, now]
                    .into_iter()
                    .flatten()
                    .all(|it| !resource::exists(&it.outlines, prefix))
        };
        let kept = resource::prefixes(&resources).into_iter().filter(|it| is_kept(it));
        self.remains.kept.extend(kept.map(|it| it.trim_matches('/').to_owned()));
        let resources = resource::without(&resources, is_kept);
        if !resources.is_empty() {
            self.former.push(Former { profile: profile.cloned(), nodes, resources });
        }
    }
}

impl Interim {
    /// Takes the next record of the history.
    pub fn see(
        &mut self,
        record: &Record,
        since: Revision,
        store: &Store,
        wanted: impl Fn(&Object) -> bool,
    ) {
        let replaced = || record.changes.iter().filter_map(|it| it.before.as_deref());
        let is_wanted = |it: &Object| wanted(store.find(&it.key).map_or(it, AsRef::as_ref));
        for object in replaced().filter(|it| it.revision > since && is_wanted(it)) {
            let Some(enforced) = Enforced::of(store, object) else { continue };
            let versions = self.versions.entry(object.key.clone()).or_default();
            if versions.last().is_none_or(|it| it.1 != enforced) {
                versions.push((object.revision, enforced));
            }
        }
        // What an undo has restored, somebody else may have changed since.
        let Some(undone) = &record.undone else { return };
        self.has_undo = true;
        if undone.to.is_some_and(|to| to < since) {
            self.overshot.extend(record.changes.iter().map(|it| it.uid));
        }
        let changed = record.changes.iter().map(|it| (&it.key, it.before.as_deref()));
        for (key, before) in changed.chain(undone.profiles.iter().map(|it| (it, None))) {
            let stays = |revision: Revision| match undone.to {
                Some(to) => revision <= to,
                None => before.is_none_or(|it| revision < it.revision),
            };
            let withdrawn = self.withdrawn.entry(key.clone()).or_default();
            let versions = self.versions.entry(key.clone()).or_default();
            withdrawn.extend(versions.extract_if(.., |it| !stays(it.0)));
            // An undo that went as far back has given its own warning.
            withdrawn.retain(|_| undone.to.is_none_or(|to| to > since));
        }
    }

    fn between(&self, key: &ObjectRef) -> impl Iterator<Item = &Enforced> + use<'_> {
        self.versions.get(key).into_iter().flatten().map(|it| &it.1)
    }

    /// Returns the resources to restore, and those that stay.
    pub fn former(
        &self,
        past: &Past,
        store: &Store,
        wanted: impl Fn(&Object) -> bool,
    ) -> (Vec<Former>, Remains) {
        let Some(schema) = store.catalog().node_schema() else { return <_>::default() };
        let mut found = Found { schema, former: Vec::new(), remains: Remains::default() };
        let ends = |key: &ObjectRef| Enforced::ends(past, store, key);
        let nodes: Vec<_> = store.of_kind(NODE_KIND).map(|it| (it, ends(&it.key))).collect();
        let keys = store.of_kind(inherit::PROFILE_KIND).map(|it| &it.key);
        let keys = keys.chain(past.changed().filter(|it| store.catalog().is_profile(&it.kind)));
        for key in keys.collect::<BTreeSet<_>>() {
            let [then, now] = ends(key);
            // A node may have lost the present version too, by its labels.
            let present = now.iter().filter(|_| store.find(key).is_some_and(|it| wanted(it)));
            let versions: Vec<&Enforced> = self.between(key).chain(present).collect();
            for alike in versions.chunk_by(|a, b| a.selector == b.selector) {
                let selected = nodes.iter().filter(|(node, ends)| {
                    let mut all = self.between(&node.key).chain(ends.iter().flatten());
                    all.any(|it| alike[0].selects(&it.labels))
                });
                found.add(Some(key), selected.map(|it| it.0.uid), alike, [&then, &now]);
            }
            // It may have selected a node only in between.
            let is_selected = |profile: &Option<Enforced>, node: &Option<Enforced>| {
                profile.as_ref().zip(node.as_ref()).is_some_and(|it| it.0.selects(&it.1.labels))
            };
            for profile in then.iter().chain(now.iter().filter(|it| then.as_ref() != Some(it))) {
                let lost = nodes.iter().filter(|(node, ends)| {
                    self.between(&node.key).any(|it| profile.selects(&it.labels))
                        && !is_selected(&then, &ends[0])
                        && !is_selected(&now, &ends[1])
                });
                found.add(None, lost.map(|it| it.0.uid), &[profile], [&None, &None]);
            }
        }
        for (node, [then, now]) in &nodes {
            let versions: Vec<&Enforced> = self.between(&node.key).collect();
            found.add(None, [node.uid].into_iter(), &versions, [then, now]);
        }
        // What those have yet to restore is cancelled.
        let pending = self.overshot.iter().filter_map(|it| store.object(*it));
        let pending = pending.filter(|it| it.cfg.get(inherit::DEPARTURES).is_some() && wanted(it));
        let nodes: Vec<Uid> = pending.map(|it| it.uid).collect();
        if !nodes.is_empty() {
            found.former.push(Former { profile: None, nodes, resources: State::new() });
        }
        (found.former, found.remains)
    }

    /// Whether a write in between was a rollback or an undo.
    pub fn has_undo(&self) -> bool {
        self.has_undo
    }

    /// Whether a rollback in between went further back.
    pub fn has_overshot(&self) -> bool {
        !self.overshot.is_empty()
    }
}
