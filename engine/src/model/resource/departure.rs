//! What a node has to clean up or restore after a write.
//!
//! | after the write, a resource that was enforced is | the write is | the result has |
//! |---|---|---|
//! | still enforced | an undo | `kraken.undone`, with the settings and items that it has lost |
//! | still enforced | an undo that takes its followers | `notify`, with those followers |
//! | still enforced, with another identity and `onLeave: RESTORE` | any | the same |
//! | enforced under another key | an undo | the same, on that key |
//! | enforced under another key | another | nothing |
//! | gone, or only observed | an undo | a tombstone with `kraken.undone` |
//! | only observed | another | nothing |
//! | gone, and a part of a file that is now declared whole | another | nothing |
//! | gone | another | a tombstone as `onLeave` says |
//!
//! An undo also restores a resource that was observed and no longer is, as it may have been
//! enforced earlier. A rollback does the same for resources and settings that have come and gone
//! since its revision. The node changes nothing unless it has saved an original.
//!
//! Prototypes are left to their node, which does the same for their instances.
//!
//! A tombstone is the resource with `kraken.leaving`, its absent state, its identity and its
//! references. All of this stays in the node's Cfg until the node has converged on it.

mod outlines;

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

pub use self::outlines::{add_outlines, outlines};
use super::{
    DROPPED, EDIT_TYPES, FILE_CONTENTS, Followers, LEAVING, NOTIFY_KEYS, OBSERVED, OnLeave,
    PRECEDES_FILE, Refresh, ResourceType, TURN, UNDONE, WATCH_KEYS,
    declaration::normal_path,
    followers,
    identity::{Identities, identities},
    is_derived, is_enforced, is_leaving, is_observed, is_restored, mark, prefixes, undo_mark,
};
use crate::model::{
    expression::{self, is_prototype},
    id::Revision,
    manifest::Type,
    schema::Schema,
    state::State,
    value::Value,
};

/// One write, as one node gets it.
#[derive(Clone, Copy)]
pub struct Transition<'a> {
    /// The paths of nodes.
    pub schema: &'a Schema,
    /// The effective Cfg that the node has, with its departures.
    pub before: &'a State,
    /// The part of it that comes from profiles.
    pub inherited: &'a State,
    /// The new effective Cfg, without departures.
    pub after: &'a State,
    /// The departures of earlier writes, which a rollout may still hold back.
    pub pending: &'a State,
    /// The revision of the write.
    pub revision: Revision,
    /// Whether the write is a rollback or an undo.
    pub is_undo: bool,
    /// The revision that a rollback returns to.
    pub back_to: Option<Revision>,
    /// The [`outlines()`] of the resources that the node has enforced since, but not now.
    pub former: &'a State,
}

impl Transition<'_> {
    /// The tombstones and marks to add to the new Cfg.
    pub fn departures(&self) -> State {
        let Self { schema, before, after, .. } = *self;
        let can_refresh = |prefix: &str| {
            schema.resource_type(prefix).is_some_and(|it| it.refresh)
                && (!is_observed(before, prefix) || self.undoes_observed(prefix))
        };
        let followers = LazyCell::new(|| followers(before, can_refresh));
        let links = LazyCell::new(|| [before, after].map(|it| super::followers(it, can_refresh)));
        let heirs = LazyCell::new(|| identities(schema, after));
        let (mut values, mut handed_over) = (BTreeMap::new(), BTreeMap::<_, BTreeSet<_>>::new());
        for prefix in prefixes(before) {
            let Some(of) = schema.resource_type(prefix).filter(|it| !it.irreversible) else {
                continue;
            };
            if is_prototype(before, prefix) || is_prototype(after, prefix) {
                continue;
            }
            let stays = self.stays(prefix);
            if stays
                && !self.is_undo
                && self.pending.is_empty()
                && !self.restores_former(of, prefix)
                || is_observed(before, prefix) && !self.undoes_observed(prefix)
                || before.get(&format!("{prefix}state")).is_none()
            {
                continue;
            }
            if stays && !is_observed(after, prefix) {
                values.extend(self.undone(of, prefix).map(|it| (format!("{prefix}{UNDONE}"), it)));
                values.extend(self.former_links(prefix, &links));
                continue;
            }
            let is_undone = self.is_undone(prefix);
            let is_overwritten = || self.is_overwritten(of, prefix, &heirs);
            let heirs = heirs.get(&(of.name.as_str(), of.identity(before, prefix)));
            let has_heir =
                heirs.into_iter().flatten().any(|it| !is_undone || !is_observed(after, it));
            for heir in
                heirs.into_iter().flatten().filter(|it| is_undone && !is_observed(after, it))
            {
                let lost = self.lost_to(of, prefix, heir);
                handed_over.entry(format!("{heir}{UNDONE}")).or_default().extend(lost);
            }
            let action = match () {
                () if has_heir => OnLeave::Keep,
                () if is_undone => OnLeave::Restore,
                () if stays || schema.is_observing(after) || is_overwritten() => OnLeave::Keep,
                () => self.on_leave(of, prefix),
            };
            if action != OnLeave::Keep {
                let tombstone = self.tombstone(of, prefix, action, &followers).into_iter();
                values.extend(tombstone.map(|(key, value)| (format!("{prefix}{key}"), value)));
            }
        }
        self.add_former(&heirs, &mut values, &mut handed_over);
        self.pass_on_turns(&mut values);
        values.extend(self.undo_of_instances().map(|it| (expression::UNDO.to_owned(), it)));
        for (path, keys) in handed_over.into_iter().filter(|it| !it.1.is_empty()) {
            let mark = self.mark_over(keys, values.get(&path).into_iter().flat_map(Value::texts));
            values.insert(path, mark);
        }
        values.into_iter().fold(State::new(), |mut state, (path, value)| {
            state.put(&path, Some(value));
            state
        })
    }

    /// The settings of a resource that the one with its identity does not have after the write.
    fn lost_to<'a>(&'a self, of: &'a ResourceType, prefix: &'a str, heir: &str) -> Vec<&'a str> {
        // A tombstone no longer has its settings.
        let all =
            of.settings.keys().map(String::as_str).filter(|_| is_leaving(self.before, prefix));
        let keys = self.before.below(prefix).map(|it| it.0).chain(all);
        keys.filter(|key| self.is_lost(of, heir, key)).collect()
    }

    /// Whether a resource edits a file whose whole content is enforced after the write. Removing
    /// its part would only damage that content.
    fn is_overwritten(&self, of: &ResourceType, prefix: &str, after: &Identities<'_>) -> bool {
        let is_edit = EDIT_TYPES.contains(&of.name.as_str());
        let path = self.before.text(&format!("{prefix}path")).filter(|_| is_edit);
        let files = path.and_then(|it| after.get(&("files", normal_path(it, ""))));
        files.into_iter().flatten().any(|file| {
            let has = |key: &&str| self.after.get(&[file, *key].concat()).is_some();
            is_enforced(self.after, file)
                && FILE_CONTENTS.iter().filter(|it| **it != "link").any(has)
        })
    }

    /// Copies [`TURN`] and [`PRECEDES_FILE`] from the outlines to the marks of tombstones.
    fn pass_on_turns(&self, values: &mut BTreeMap<String, Value>) {
        let is_turn = |it: &&str| it.starts_with(TURN) || *it == PRECEDES_FILE;
        for (path, mark) in values.iter_mut().filter(|it| it.0.ends_with(UNDONE)) {
            let turns: Vec<&str> = self.former.texts(path).filter(is_turn).collect();
            if !turns.is_empty() {
                *mark =
                    mark.texts().filter(|it| !is_turn(it)).chain(turns).map(Value::from).collect();
            }
        }
    }

    /// The mark by which a node knows that its instances change through an undo.
    fn undo_of_instances(&self) -> Option<Value> {
        let has_prototypes = |it: &&State| expression::prototypes(it).next().is_some();
        let is_new = self.is_undo && [self.before, self.after].iter().any(has_prototypes);
        let new = is_new.then(|| self.mark(BTreeSet::new()));
        new.or_else(|| self.pending.get(expression::UNDO).cloned())
    }

    /// Adds the tombstones of resources that have left earlier. For one that is still enforced,
    /// `lost` gets the settings to take back.
    fn add_former<'a>(
        &'a self,
        heirs: &LazyCell<Identities<'a>, impl FnOnce() -> Identities<'a>>,
        values: &mut BTreeMap<String, Value>,
        lost: &mut BTreeMap<String, BTreeSet<&'a str>>,
    ) {
        let Self { schema, before, after, .. } = *self;
        // A rollout may hold back those of an earlier rollback.
        let held = prefixes(self.pending).into_iter().filter(|it| {
            is_restored(self.pending, it) && !is_enforced(before, it) && !is_leaving(before, it)
        });
        let former = prefixes(self.former).into_iter().filter(|_| !schema.is_observing(after));
        for (source, prefix) in
            held.map(|it| (self.pending, it)).chain(former.map(|it| (self.former, it)))
        {
            let of = schema.resource_type(prefix).filter(|_| !is_prototype(after, prefix));
            let Some(of) = of else { continue };
            let mark = format!("{prefix}{UNDONE}");
            let heirs = heirs.get(&(of.name.as_str(), of.identity(source, prefix)));
            let heir = heirs.into_iter().flatten().find(|it| !is_observed(after, it));
            if let Some(key) = heir.copied().or(is_enforced(after, prefix).then_some(prefix)) {
                let returns = |it: &str| it == "state" && !of.is_absent(after, key);
                let keys =
                    source.texts(&mark).filter(|it| self.is_lost(of, key, it) || returns(it));
                let moved = identity_keys(of).filter(|_| heir.is_none());
                lost.entry(format!("{key}{UNDONE}")).or_default().extend(keys.chain(moved));
            } else if !values.contains_key(&mark) {
                // This also restores one that the node has yet to remove.
                let tombstone = source.starting_with(prefix);
                values.extend(tombstone.map(|(path, it)| (path.to_string(), it.clone())));
                // A node that was disconnected has not seen it leave.
                let own = self.tombstone_mark(prefix);
                let has_left =
                    self.former.get(&mark).is_some() && own.texts().all(|it| it != LEAVING);
                values.insert(
                    mark,
                    own.texts().chain(has_left.then_some(LEAVING)).map(Value::from).collect(),
                );
            } else if values.contains_key(&[prefix, LEAVING].concat()) {
                // Its earlier versions may have restarted what the present one does not name.
                for path in NOTIFY_KEYS.map(|it| [prefix, it.0].concat()) {
                    let own = values.get(&path).into_iter().flat_map(Value::texts);
                    let all = joined(own.chain(source.texts(&path)));
                    values.extend(all.map(|it| (path, it)));
                }
            }
        }
    }

    /// The `notify` lists of a resource that an undo changes, if it also takes followers from it.
    /// Those may run on what is undone. `links` has the followers before and after the write.
    fn former_links(
        &self,
        prefix: &str,
        links: &LazyCell<[Followers; 2], impl FnOnce() -> [Followers; 2]>,
    ) -> Vec<(String, Value)> {
        let Self { before, after, .. } = *self;
        let is_pending = || {
            !is_leaving(self.pending, prefix)
                && NOTIFY_KEYS.iter().any(|it| self.pending.get(&[prefix, it.0].concat()).is_some())
        };
        let changes = || self.is_undo && !before.below(prefix).eq(after.below(prefix));
        if !changes() && !is_pending() {
            return Vec::new();
        }
        let [old, new] = links.each_ref().map(|it| it.get(prefix).map_or(&[][..], Vec::as_slice));
        let list = |(key, refresh): (&str, Refresh)| {
            let lost = old.iter().filter(|it| it.1 == refresh && !new.contains(it));
            let lost = lost.filter(|it| is_enforced(after, &it.0));
            let (path, lost) =
                ([prefix, key].concat(), joined(lost.map(|it| it.0.trim_matches('/')))?);
            let all = joined(lost.texts().chain(after.texts(&path)))?;
            Some((path, all))
        };
        NOTIFY_KEYS.into_iter().filter_map(list).collect()
    }

    /// Whether the resource is still declared. A node's override of one setting does not keep it.
    fn stays(&self, prefix: &str) -> bool {
        let has = |key: &str| self.after.get(&format!("{prefix}{key}")).is_some();
        let mut written =
            self.before.below(prefix).filter(|it| it.0 != "state" && !is_derived(it.0));
        has("state")
            || super::exists(self.after, prefix)
                && !is_leaving(self.before, prefix)
                && written.all(|it| has(it.0))
    }

    /// Whether a resource moves on to another thing, and the former one is to be restored.
    fn restores_former(&self, of: &ResourceType, prefix: &str) -> bool {
        let Self { before, after, .. } = *self;
        after.text(&format!("{prefix}onLeave")) == Some("RESTORE")
            && is_enforced(before, prefix)
            && of.identity(before, prefix) != of.identity(after, prefix)
    }

    fn undoes_observed(&self, prefix: &str) -> bool {
        (self.is_undo || self.pending_mark(prefix).is_some())
            && !is_observed(self.after, prefix)
            && !self.schema.is_observing(self.after)
    }

    fn pending_mark(&self, prefix: &str) -> Option<&Value> {
        undo_mark(self.pending, prefix)
    }

    fn is_undone(&self, prefix: &str) -> bool {
        is_restored(self.pending, prefix) || self.is_undo && !is_leaving(self.before, prefix)
    }

    fn on_leave(&self, of: &ResourceType, prefix: &str) -> OnLeave {
        match self.before.text(&format!("{prefix}onLeave")) {
            Some("KEEP") => OnLeave::Keep,
            Some("RESTORE") => OnLeave::Restore,
            Some(_) => OnLeave::Remove,
            None if is_restored(self.before, prefix) => OnLeave::Restore,
            None if is_leaving(self.before, prefix) => OnLeave::Remove,
            None if self.inherited.get(&format!("{prefix}state")).is_some() => of.on_leave,
            None => OnLeave::Keep,
        }
    }

    /// Whether a setting can be restored, and a resource does not have it after the write.
    fn is_lost(&self, of: &ResourceType, prefix: &str, key: &str) -> bool {
        of.setting_at(key).is_some_and(|it| !it.parameter && !it.identity && !it.irreversible)
            && self.after.get(&format!("{prefix}{key}")).is_none()
    }

    /// The entries of a mark for the items that an undo takes from the lists of a resource. A list
    /// of references is usually declared whole, and then has nothing to restore.
    fn dropped(&self, of: &ResourceType, prefix: &str) -> Vec<String> {
        let lists = of.settings.iter().filter(|(_, it)| {
            it.value_type == Type::Texts
                && (it.refers_to.is_empty() || it.additive)
                && !(it.parameter || it.irreversible || it.secret)
        });
        let mut entries = Vec::new();
        for (key, _) in lists {
            let path = [prefix, key].concat();
            let Some(kept) = self.after.get(&path) else { continue };
            let kept: BTreeSet<&str> = kept.texts().collect();
            let items = self.before.texts(&path).filter(|it| !kept.contains(it));
            entries.extend(items.map(|it| format!("{DROPPED}{key}={it}")));
        }
        entries
    }

    /// Whether the entry of a mark names a list item that is declared again.
    fn is_back(&self, prefix: &str, entry: &str) -> bool {
        let item = entry.strip_prefix(DROPPED).and_then(|it| it.split_once('='));
        item.is_some_and(|(key, item)| {
            self.after.texts(&[prefix, key].concat()).any(|it| it == item)
        })
    }

    /// The mark of a resource that stays enforced, if an undo has taken something from it.
    fn undone(&self, of: &ResourceType, prefix: &str) -> Option<Value> {
        let Self { before, after, .. } = *self;
        let pending = self.pending_mark(prefix).filter(|_| !is_leaving(self.pending, prefix));
        let is_lost = |key: &&str| self.is_lost(of, prefix, key);
        let dropped;
        let mut keys = BTreeSet::new();
        if self.is_undo && !is_leaving(before, prefix) {
            if of.identity(before, prefix) == of.identity(after, prefix) {
                keys.extend(before.below(prefix).map(|it| it.0).filter(is_lost));
                dropped = self.dropped(of, prefix);
                keys.extend(dropped.iter().map(String::as_str));
                let returns = of.is_absent(before, prefix) && !of.is_absent(after, prefix);
                keys.extend((returns && !of.process).then_some("state"));
            } else {
                keys.extend(identity_keys(of));
            }
        }
        keys.extend(identity_keys(of).filter(|_| self.restores_former(of, prefix)));
        // The key is used again before its tombstone has been restored.
        if is_restored(self.pending, prefix) {
            if of.identity(self.pending, prefix) == of.identity(after, prefix) {
                keys.extend(of.settings.keys().map(String::as_str).filter(is_lost));
                keys.extend((!of.is_absent(after, prefix) && !of.process).then_some("state"));
            } else {
                keys.extend(identity_keys(of));
            }
        }
        let earlier = pending.into_iter().flat_map(Value::texts);
        let earlier = earlier.filter(|it| !self.is_back(prefix, it));
        // A retry of a reverted rollback brings its mark again, which must not count as done then.
        if keys.is_empty() && !(pending.is_some() && self.reverts_change_of(prefix)) {
            return pending.map(|_| earlier.map(Value::from).collect());
        }
        Some(self.mark_over(keys, earlier))
    }

    /// Whether the write is the undo of a rollout, and changes the declaration of a resource.
    fn reverts_change_of(&self, prefix: &str) -> bool {
        let [old, new] =
            [self.before, self.after].map(|cfg| cfg.below(prefix).filter(|it| !is_derived(it.0)));
        self.is_undo && self.back_to.is_none() && !old.eq(new)
    }

    fn mark(&self, keys: BTreeSet<&str>) -> Value {
        self.mark_over(keys, [])
    }

    fn mark_over<'a>(
        &self,
        keys: BTreeSet<&str>,
        earlier: impl IntoIterator<Item = &'a str>,
    ) -> Value {
        mark::stack((self.revision, self.back_to), keys, earlier)
    }

    /// A tombstone keeps its mark. Another rollback may go further back, or take back the one that
    /// wrote it.
    fn tombstone_mark(&self, prefix: &str) -> Value {
        let pending = self.pending_mark(prefix).filter(|_| is_leaving(self.pending, prefix));
        let observed = is_observed(self.after, prefix).then_some(OBSERVED);
        match (pending, self.back_to) {
            (None, _) => self.mark(observed.into_iter().collect()),
            (Some(mark), None) => mark.clone(),
            (Some(mark), Some(_)) => {
                self.mark_over(mark.texts().filter(|it| *it == OBSERVED).collect(), mark.texts())
            }
        }
    }

    fn tombstone<'a>(
        &'a self,
        of: &ResourceType,
        prefix: &'a str,
        action: OnLeave,
        followers: &Followers,
    ) -> BTreeMap<&'a str, Value> {
        let is_kept = |key: &str| {
            key == "after"
                || WATCH_KEYS.iter().any(|it| it.0 == key)
                || of.setting_at(key).is_some_and(|it| {
                    !it.template && (it.identity || it.place.is_some() || !it.refers_to.is_empty())
                })
        };
        let kept = self.before.below(prefix).filter(|it| is_kept(it.0));
        let mut values: BTreeMap<_, _> = kept.map(|(key, value)| (key, value.clone())).collect();
        values.extend([("state", of.states[1].as_str().into()), (LEAVING, true.into())]);
        if action == OnLeave::Restore {
            values.insert(UNDONE, self.tombstone_mark(prefix));
        }
        // Its followers may stop naming it in the same write.
        for (key, refresh) in NOTIFY_KEYS {
            let all = followers.get(prefix).into_iter().flatten();
            let is_meant = |it: &&(String, Refresh)| it.1 == refresh;
            let names = joined(all.filter(is_meant).map(|it| it.0.trim_matches('/')));
            values.extend(names.map(|it| (key, it)));
        }
        values
    }
}

/// A list with each name once; `None` for an empty one.
fn joined<'a>(names: impl Iterator<Item = &'a str>) -> Option<Value> {
    let names: BTreeSet<&str> = names.collect();
    (!names.is_empty()).then(|| names.into_iter().map(Value::from).collect())
}

fn identity_keys(of: &ResourceType) -> impl Iterator<Item = &str> {
    of.settings.iter().filter(|it| it.1.identity).map(|it| it.0.as_str())
}

/// The resource or the setting at a path, if its effects cannot be undone: a whole resource such as
/// `execs/setup`, or a setting such as `packages/jq/version`.
pub fn irreversible_part<'a>(schema: &Schema, path: &'a str) -> Option<&'a str> {
    let ((prefix, key), of) = (super::split(path)?, schema.resource_type(path)?);
    let part =
        if of.irreversible { prefix } else { of.setting_at(key)?.irreversible.then_some(path)? };
    Some(part.trim_matches('/'))
}

/// Those parts of `from` that a change to `to` affects. Any change of a prototype may do so.
pub fn irreversible(schema: &Schema, from: &State, to: &State) -> BTreeSet<String> {
    let changed = from.iter().filter_map(|(path, value)| {
        let (prefix, _) = super::split(path.as_str())?;
        let part = irreversible_part(schema, path.as_str())?;
        let is_changed = to.get(path.as_str()) != Some(value)
            || is_observed(to, prefix)
            || is_prototype(from, prefix) && !from.below(prefix).eq(to.below(prefix));
        (is_changed && !is_observed(from, prefix)).then(|| part.to_owned())
    });
    changed.collect()
}
