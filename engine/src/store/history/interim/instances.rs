//! Finds the prototypes that may have had other instances since a revision: those of which more
//! than one write has changed the declaration or an input. Only an evaluation can tell whether they
//! have.

use std::collections::{BTreeMap, BTreeSet};

use super::{Enforced, Interim};
use crate::{
    model::{
        expression,
        id::{Name, Revision},
        inherit,
        object::{Object, ObjectRef},
        schema::Schema,
        state::State,
    },
    store::{Store, history::Past},
};

/// The names by which an expression reads labels or variables without naming them.
const INDIRECT: [&str; 4] = ["nodes", "groups", "group_names", "hostvars"];

/// The prototypes whose instances may have come and gone since a revision.
#[derive(Debug, Default)]
pub struct Passing {
    /// Their prefixes.
    pub prototypes: BTreeSet<String>,
    /// The writes that may have changed their instances.
    pub revisions: BTreeSet<Revision>,
}

/// What decides the instances of a prototype: the values of its condition, its list and its
/// identity, and the keys of its other settings.
pub(super) type Shape = BTreeMap<String, String>;

pub(super) fn shape(schema: &Schema, cfg: &State, prefix: &str) -> Shape {
    let of = schema.resource_type(prefix);
    let decides = |key: &str| {
        [expression::WHEN, expression::FOR_EACH].contains(&key)
            || of.and_then(|it| it.setting_at(key)).is_some_and(|it| it.identity)
    };
    let text = |key: &str, value: String| if decides(key) { value } else { String::new() };
    cfg.below(prefix).map(|(key, it)| (key.to_owned(), text(key, it.to_string()))).collect()
}

/// One write to a node or a profile.
struct Edit<'a> {
    revision: Revision,
    /// Whether the undo takes it back.
    is_undone: bool,
    old: &'a Enforced,
    new: &'a Enforced,
    vars: Vec<&'a str>,
    labels: Vec<&'a str>,
}

/// The keys whose values differ.
fn changed<'a, K: Ord, V: PartialEq>(
    old: &'a BTreeMap<K, V>,
    new: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = &'a K> {
    old.keys().chain(new.keys()).filter(|it| old.get(it) != new.get(it))
}

/// Whether an expression has a name as a whole word, other than as a field of `node`.
fn names(text: &str, name: &str) -> bool {
    let is_word = |it: char| it.is_alphanumeric() || it == '_';
    text.match_indices(name).any(|(at, _)| {
        let (before, after) = (&text[..at], &text[at + name.len()..]);
        !before.ends_with(is_word) && !after.starts_with(is_word) && !before.ends_with("node.")
    })
}

/// One prototype, in all versions of the objects that declare it.
struct Prototype<'a> {
    prefix: &'a str,
    profiles: Vec<&'a Enforced>,
    /// Its shapes, and the values of the variables that it reads.
    text: String,
}

impl<'a> Prototype<'a> {
    fn new(prefix: &'a str, versions: &[&'a Enforced]) -> Self {
        let mut profiles = versions.to_vec();
        profiles.retain(|it| it.prototypes.contains_key(prefix));
        let shapes = profiles.iter().flat_map(|it| it.prototypes[prefix].values());
        let mut text = shapes.fold(String::new(), |all, it| all + " " + it);
        let mut vars: BTreeSet<_> = versions.iter().flat_map(|it| &it.vars).collect();
        while let Some(var) = vars.iter().copied().find(|it| names(&text, it.0)) {
            vars.remove(&var);
            text = text + " " + var.1;
        }
        Self { prefix, profiles, text }
    }

    fn selects(&self, node: &Enforced) -> bool {
        self.profiles.iter().any(|it| it.selects(&node.labels))
    }

    fn is_changed_by(&self, edit: &Edit<'_>) -> bool {
        let [old, new] = [edit.old, edit.new].map(|it| it.prototypes.get(self.prefix));
        old != new
            || new.is_some() && edit.old.selector != edit.new.selector
            // The store leaves a key to the node while it is a prototype.
            || !edit.old.outlines.below(self.prefix).eq(edit.new.outlines.below(self.prefix))
            || edit.vars.iter().any(|it| names(&self.text, it))
            || self.text.contains("labels") && edit.labels.iter().any(|it| names(&self.text, it))
    }

    /// Whether a write to one node may change its instances on others.
    fn is_changed_through(&self, edit: &Edit<'_>) -> bool {
        let is_input = !edit.labels.is_empty() || !edit.vars.is_empty();
        is_input && INDIRECT.iter().any(|it| names(&self.text, it))
    }

    /// The writes that have changed it on a node, if that node may have had it in another state
    /// than at both ends. `begin` is the write that has first declared it, if any.
    fn passed(
        &self,
        begin: Option<Revision>,
        shared: &[&Edit<'_>],
        own: &[Edit<'_>],
    ) -> Vec<Revision> {
        let is_moved = |it: &Edit<'_>| self.selects(it.old) != self.selects(it.new);
        let mut begin = begin;
        if own.first().is_some_and(|it| !self.selects(it.old)) {
            let Some(selected) = own.iter().find(|it| is_moved(it)) else { return Vec::new() };
            begin = begin.max(Some(selected.revision));
        }
        let own = own.iter().filter(|it| is_moved(it) || self.is_changed_by(it));
        let edits: Vec<_> =
            shared.iter().copied().chain(own).filter(|it| Some(it.revision) >= begin).collect();
        let has_passed = edits.iter().any(|it| it.is_undone)
            && edits.iter().any(|it| it.revision != edits[0].revision);
        edits.iter().filter(|_| has_passed).map(|it| it.revision).collect()
    }
}

impl Interim {
    /// The writes to an object between its `ends`, oldest first.
    fn edits<'a>(
        &'a self,
        (key, [then, now]): &'a (&ObjectRef, [Enforced; 2]),
        store: &Store,
        wanted: impl Fn(&Object) -> bool,
    ) -> Vec<Edit<'a>> {
        let object = store.find(key);
        let between = [&self.versions, &self.withdrawn].map(|it| it.get(*key)).into_iter();
        let between: BTreeMap<_, _> = between.flatten().flatten().map(|it| (it.0, &it.1)).collect();
        let last = (object.map_or(store.revision(), |it| it.revision), now);
        let (mut old, mut edits) = (then, Vec::new());
        for (revision, new) in between.into_iter().chain([last]) {
            edits.extend((old != new).then(|| Edit {
                revision,
                is_undone: object.is_none_or(|it| wanted(it)),
                old,
                new,
                vars: changed(&old.vars, &new.vars).map(String::as_str).collect(),
                labels: changed(&old.labels, &new.labels).map(Name::as_str).collect(),
            }));
            old = new;
        }
        edits
    }

    /// The prototypes whose instances may have come and gone since `past`.
    pub fn passing(&self, past: &Past, store: &Store, wanted: impl Fn(&Object) -> bool) -> Passing {
        let keys = past.changed().filter(|it| it.is_node() || store.catalog().is_profile(&it.kind));
        let keys: BTreeSet<_> =
            keys.chain(store.of_kind(inherit::PROFILE_KIND).map(|it| &it.key)).collect();
        let ends = |key| (key, Enforced::ends(past, store, key).map(Option::unwrap_or_default));
        let (nodes, profiles): (Vec<_>, Vec<_>) =
            keys.into_iter().map(ends).partition(|it| it.0.is_node());
        let all = |key: &ObjectRef| {
            self.between(key).chain(self.withdrawn.get(key).into_iter().flatten().map(|it| &it.1))
        };
        let of_nodes = nodes.iter().flat_map(|it| all(it.0).chain(&it.1));
        let of_profiles = profiles.iter().flat_map(|it| all(it.0).chain(&it.1));
        let versions: Vec<_> =
            of_profiles.chain(of_nodes.filter(|it| !it.prototypes.is_empty())).collect();
        let shared: Vec<_> =
            profiles.iter().flat_map(|it| self.edits(it, store, &wanted)).collect();
        let mut own: Vec<_> = nodes.iter().map(|it| self.edits(it, store, &wanted)).collect();
        own.retain(|it| !it.is_empty());
        // One more stands for all nodes that have not changed.
        own.push(Vec::new());
        let mut found = Passing::default();
        for prefix in versions.iter().flat_map(|it| it.prototypes.keys()).collect::<BTreeSet<_>>() {
            let prototype = Prototype::new(prefix, &versions);
            let mut shared: Vec<_> =
                shared.iter().filter(|it| prototype.is_changed_by(it)).collect();
            let declared = shared.iter().filter(|it| it.new.prototypes.contains_key(prefix));
            let is_new = profiles.iter().all(|it| !it.1[0].prototypes.contains_key(prefix));
            let begin = declared.map(|it| it.revision).min().filter(|_| is_new);
            let through = own.iter().flatten().filter(|it| prototype.is_changed_through(it));
            let through: BTreeMap<_, _> = through.map(|it| (it.revision, it)).collect();
            shared.extend(through.into_values());
            let passed = own.iter().flat_map(|it| prototype.passed(begin, &shared, it));
            let revisions: BTreeSet<Revision> = passed.collect();
            found.prototypes.extend((!revisions.is_empty()).then(|| prefix.clone()));
            found.revisions.extend(revisions);
        }
        found
    }
}
