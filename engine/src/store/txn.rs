//! Transactions: operations are staged over the store and laid into it only if all are right.

mod checks;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub(super) use self::checks::check_cfg;
use self::checks::{check_labels, check_namespace, check_preconditions, invalid, kind_of};
use super::{Change, Store, freeze, tenure};
use crate::{
    model::{
        command::{OPS_MAX, Op, Refusal, Target, Txn},
        id::{Name, Revision, Uid},
        manifest::SetBy,
        object::{Labels, Object, ObjectRef, OnDelete, Tenure},
        path::Path,
        security::{By, Proof},
        state::State,
        time::Millis,
    },
    plan::catalog::KindCatalog,
    store::policy::{POLICIES_MAX, Policy},
};

pub(super) fn apply(
    store: &mut Store,
    index: Revision,
    at: Millis,
    by: Option<&By>,
    txn: &Txn,
) -> Result<Vec<Change>, Refusal> {
    let is_urgent = txn.is_urgent();
    let marks =
        usize::from(is_urgent) + usize::from(matches!(txn.ops.last(), Some(Op::Undo { .. })));
    if txn.ops.len() > OPS_MAX + marks {
        return Err(Refusal::Limit {
            what: "the number of operations".to_owned(),
            limit: OPS_MAX as u64,
        });
    }
    if let Some(view) = store.view.as_ref().filter(|_| is_urgent) {
        store.permit_urgency(view)?;
    }
    check_preconditions(store, &txn.preconditions)?;
    let mut staged = Staged::new(store, index, at);
    for op in &txn.ops {
        staged.op(op)?;
    }
    store.permit_changes(&staged.touched)?;
    staged.follow_workloads()?;
    staged.assign_programs(false)?;
    let profiles = staged.assign_profiles(&txn.ops, is_registration(by, txn))?;
    let Staged { touched, .. } = staged;
    store.profiles = profiles;
    Ok(store.lay(touched))
}

/// Whether a member creates a node that has just attached, which a conflict between profiles must
/// not keep out.
fn is_registration(by: Option<&By>, txn: &Txn) -> bool {
    by.is_some_and(|by| by.proof == Proof::Engine)
        && matches!(txn.ops.as_slice(), [Op::Put { cfg, .. }] if cfg.is_empty())
}

/// An object to store, or `None` to remove it.
pub(super) type Placed = (Uid, Option<Arc<Object>>);

/// Decision paths of one object, as they are written.
pub(super) struct Decided<'a> {
    pub(super) module: &'a str,
    pub(super) uid: Uid,
    pub(super) revision: Revision,
    pub(super) set: &'a State,
    pub(super) unset: &'a [Path],
}

/// Sets what a module has decided about one object.
pub(super) fn decide(
    store: &mut Store,
    index: Revision,
    at: Millis,
    decided: &Decided<'_>,
) -> Result<Vec<Change>, Refusal> {
    let mut staged = Staged::new(store, index, at);
    staged.decide(decided)?;
    let Staged { touched, .. } = staged;
    Ok(store.lay(touched))
}

/// A transaction in progress: what it has touched so far, over the store as it was.
pub(super) struct Staged<'a> {
    pub(super) store: &'a Store,
    pub(super) index: Revision,
    at: Millis,
    /// `None`: removed.
    pub(super) touched: BTreeMap<Uid, Option<Object>>,
    created: BTreeMap<ObjectRef, Uid>,
    /// Owners that were given here, each with what it owns.
    pub(super) owned: BTreeSet<(Uid, Uid)>,
    /// How many objects were created, those removed again included.
    ordinal: u32,
}

impl<'a> Staged<'a> {
    pub(super) fn new(store: &'a Store, index: Revision, at: Millis) -> Self {
        let (touched, created, owned) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        Self { store, index, at, touched, created, owned, ordinal: 0 }
    }

    fn op(&mut self, op: &Op) -> Result<(), Refusal> {
        match op {
            Op::Put { object, labels, owner, cfg } => {
                let owner =
                    owner.as_ref().map(|key| self.find(key).map(|it| it.uid)).transpose()?;
                self.put(object, labels.as_ref(), owner, cfg)
            }
            Op::Merge { target, set, unset } => {
                self.each(target, |staged, uid| staged.merge(uid, set, unset))
            }
            Op::Label { target, set, unset } => {
                self.each(target, |staged, uid| staged.label(uid, set, unset))
            }
            Op::Delete { object, force } => {
                let uid = self.find(object)?.uid;
                self.delete(uid, *force)
            }
            Op::Now | Op::Undo { .. } => Ok(()),
            Op::Remove { uid, revision } => self.finish(*uid, *revision),
            Op::Release { uid, revision, floor_ms } => self.release(*uid, *revision, *floor_ms),
            Op::Own { object, owner, on_delete } => {
                let owner =
                    owner.as_ref().map(|key| self.find(key).map(|it| it.uid)).transpose()?;
                let uid = self.find(object)?.uid;
                self.own(uid, owner, *on_delete)
            }
        }
    }

    pub(super) fn current(&self, uid: Uid) -> Option<&Object> {
        match self.touched.get(&uid) {
            Some(touched) => touched.as_ref(),
            None => self.store.objects.get(&uid).map(Arc::as_ref),
        }
    }

    pub(super) fn uid_of(&self, key: &ObjectRef) -> Option<Uid> {
        self.created.get(key).or_else(|| self.store.keys.get(key)).copied()
    }

    /// An object by its key, also if it is hidden.
    pub(super) fn named(&self, key: &ObjectRef) -> Option<&Object> {
        self.current(self.uid_of(key)?)
    }

    /// Likewise, all of a kind: of one namespace, or of all.
    pub(super) fn all_of<'b>(
        &'b self,
        kind: &'b str,
        namespace: Option<&'b Name>,
    ) -> impl Iterator<Item = &'b Object> {
        let new = self.created.iter().filter(move |(key, _)| {
            key.kind.as_str() == kind
                && (namespace.is_none() || key.namespace.as_ref() == namespace)
        });
        self.store
            .keys
            .of_kind(kind, namespace)
            .chain(new.map(|(_, uid)| *uid))
            .filter_map(|uid| self.current(uid))
    }

    fn find(&self, key: &ObjectRef) -> Result<&Object, Refusal> {
        self.uid_of(key)
            .filter(|uid| !self.store.hides(*uid))
            .and_then(|uid| self.current(uid))
            .ok_or_else(|| Refusal::NoSuchObject(key.clone()))
    }

    fn put(
        &mut self,
        key: &ObjectRef,
        labels: Option<&Labels>,
        owner: Option<Uid>,
        cfg: &State,
    ) -> Result<(), Refusal> {
        let kind = self.kind(key)?;
        check_namespace(kind, key)?;
        Self::check_set(kind, key, cfg)?;
        if self.store.view.is_some() && self.find(key).is_err() {
            self.store.permit_creation(key, labels)?;
        }
        let mut object = match self.uid_of(key).and_then(|uid| self.current(uid)) {
            Some(object) if self.store.hides(object.uid) => {
                return Err(Refusal::Exists(vec![key.clone()]));
            }
            Some(object) if object.deleting => return Err(Refusal::Deleting(key.clone())),
            Some(object) => object.clone(),
            None => self.fresh(key),
        };
        let decisions: Vec<_> = object
            .cfg
            .iter()
            .filter(|(path, _)| kind.schema.is_decision(path))
            .map(|(path, value)| (path.clone(), value.clone()))
            .collect();
        let mut replaced = cfg.clone();
        for (path, _) in cfg.iter().filter(|(path, _)| kind.schema.is_derived(path)) {
            replaced.unset(path);
        }
        for (path, value) in decisions {
            let shape = |error| Refusal::shape(key, &path, &error);
            replaced.set(path.clone(), value).map_err(shape)?;
        }
        object.cfg = replaced;
        if let Some(labels) = labels {
            object.labels.clone_from(labels);
        }
        if owner.is_some() {
            object.owner = owner;
            self.check_owner(&object)?;
        }
        self.stage(object)
    }

    pub(super) fn fresh(&mut self, key: &ObjectRef) -> Object {
        let ordinal = self.store.first_ordinal + self.ordinal;
        let uid = Uid::derive(self.store.cluster, self.index, ordinal);
        // No transaction creates more than `OPS_MAX` objects.
        self.ordinal += 1;
        self.created.insert(key.clone(), uid);
        Object {
            uid,
            key: key.clone(),
            labels: Labels::new(),
            owner: None,
            created: self.at,
            revision: self.index,
            generation: 0,
            deleting: false,
            frozen: None,
            cfg: State::new(),
            on_delete: OnDelete::default(),
            tenure: Tenure::default(),
        }
    }

    fn merge(&mut self, uid: Uid, set: &State, unset: &[Path]) -> Result<(), Refusal> {
        let mut object = self.changeable(uid)?;
        let kind = self.kind(&object.key)?;
        Self::check_set(kind, &object.key, set)?;
        let differs = |(path, value): &(&Path, _)| {
            kind.schema.is_derived(path) && object.cfg.get(path.as_str()) != Some(*value)
        };
        if let Some((path, _)) = set.iter().find(differs) {
            let why = if kind.schema.is_workload() {
                "it is decided by the engine, not set"
            } else {
                "it follows the object of kind program; see kraken module add"
            }
            .to_owned();
            return Err(invalid(&object.key, path, why));
        }
        for path in unset {
            // What is derived comes back.
            let is_kept =
                |path: &Path| kind.schema.is_decision(path) && !kind.schema.is_derived(path);
            if let Some((held, _)) = object.cfg.under(path).find(|(path, _)| is_kept(path)) {
                let why = "it is decided by a module, not set".to_owned();
                return Err(Refusal::Invalid { path: held.to_string(), object: object.key, why });
            }
            object.cfg.unset(path);
        }
        for (path, value) in set.iter() {
            let shape = |error| Refusal::shape(&object.key, path, &error);
            object.cfg.set(path.clone(), value.clone()).map_err(shape)?;
        }
        self.stage(object)
    }

    fn decide(&mut self, decided: &Decided<'_>) -> Result<(), Refusal> {
        let mut object = self.changeable(decided.uid)?;
        let kind = self.kind(&object.key)?;
        if object.revision != decided.revision {
            let why = format!("is at revision {}, not {}", object.revision, decided.revision);
            return Err(Refusal::Precondition { index: 0, object: object.key, why });
        }
        for path in decided.set.iter().map(|(path, _)| path).chain(decided.unset) {
            let rule = kind.schema.rule_at(path);
            let owned = rule.is_some_and(
                |rule| matches!(&rule.set_by, SetBy::Module(module) if module == decided.module),
            );
            if !owned {
                let why = format!("it is not decided by module {}", decided.module);
                return Err(invalid(&object.key, path, why));
            }
        }
        for path in decided.unset {
            object.cfg.unset(path);
        }
        for (path, value) in decided.set.iter() {
            let shape = |error| Refusal::shape(&object.key, path, &error);
            object.cfg.set(path.clone(), value.clone()).map_err(shape)?;
        }
        check_cfg(&self.store.catalog, &object)?;
        self.stage(object)
    }

    fn label(&mut self, uid: Uid, set: &Labels, unset: &[Name]) -> Result<(), Refusal> {
        let mut object = self.changeable(uid)?;
        for label in unset {
            object.labels.remove(label);
        }
        object.labels.extend(set.clone());
        self.stage(object)
    }

    pub(super) fn changeable(&self, uid: Uid) -> Result<Object, Refusal> {
        let object = self.current(uid).ok_or(Refusal::NoSuchUid(uid))?;
        if object.deleting {
            return Err(Refusal::Deleting(object.key.clone()));
        }
        Ok(object.clone())
    }

    /// Lays an object into the transaction if it differs from what it was.
    pub(super) fn stage(&mut self, mut object: Object) -> Result<(), Refusal> {
        check_labels(&object)?;
        self.check_path_count(&object)?;
        self.check_policy(&object)?;
        object.frozen = freeze::resolve(&self.store.freezes, &object);
        let before = self.store.objects.get(&object.uid);
        tenure::follow(&self.store.catalog, before, &mut object, self.index);
        if self.current(object.uid) == Some(&object) {
            return Ok(());
        }
        let generation = before.map_or(0, |before| before.generation);
        let is_asked_anew = before
            .is_none_or(|before| (&before.cfg, before.deleting) != (&object.cfg, object.deleting));
        object.generation = generation + u64::from(is_asked_anew);
        object.revision = self.index;
        self.owned.extend(object.owner.map(|owner| (owner, object.uid)));
        self.touched.insert(object.uid, Some(object));
        Ok(())
    }

    /// Refuses a policy that cannot be, or is one too many.
    fn check_policy(&self, object: &Object) -> Result<(), Refusal> {
        if !Policy::is(object) {
            return Ok(());
        }
        Policy::read(object)
            .map_err(|(path, why)| invalid(&object.key, &Path::constant(path), why))?;
        let rules = &self.store.rules;
        let new = self.created.keys().filter(|key| key.kind == object.key.kind).count();
        if rules.policy(object.uid).is_none() && rules.policies().count() + new > POLICIES_MAX {
            let what = "the number of policies".to_owned();
            return Err(Refusal::Limit { what, limit: POLICIES_MAX as u64 });
        }
        Ok(())
    }

    fn each(
        &mut self,
        target: &Target,
        mut op: impl FnMut(&mut Self, Uid) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        match target {
            Target::One(key) => {
                let uid = self.find(key)?.uid;
                op(self, uid)
            }
            Target::Matching { kind, selector } => {
                let mut uids: Vec<Uid> =
                    self.store.of_kind(kind.as_str()).map(|object| object.uid).collect();
                uids.extend(self.created.values());
                for uid in uids {
                    let matches = self.current(uid).is_some_and(|object| {
                        object.key.kind == *kind && selector.matches(&object.labels)
                    });
                    if matches {
                        op(self, uid)?;
                    }
                }
                Ok(())
            }
        }
    }

    pub(super) fn kind(&self, key: &ObjectRef) -> Result<&'a KindCatalog, Refusal> {
        kind_of(&self.store.catalog, key)
    }
}

impl Store {
    /// Stores and removes objects, with what follows from that for intents and policies.
    pub(super) fn lay(&mut self, touched: BTreeMap<Uid, Option<Object>>) -> Vec<Change> {
        let changes =
            self.place(touched.into_iter().map(|it| (it.0, it.1.map(Arc::new))).collect());
        for change in &changes {
            if let Change::Removed(object) = change {
                self.intents.retain(|_, intent| intent.uid != object.uid);
            }
            self.recount(change);
        }
        changes
    }

    /// Stores and removes objects, and updates their keys and owners.
    pub(super) fn place(&mut self, touched: Vec<Placed>) -> Vec<Change> {
        let mut changes = Vec::with_capacity(touched.len());
        for (uid, _) in touched.iter().filter(|(_, object)| object.is_none()) {
            if let Some(object) = self.objects.remove(uid) {
                self.keys.remove(&object.key);
                self.disown(&object);
                changes.push(Change::Removed(object));
            }
        }
        for object in touched.into_iter().filter_map(|it| it.1) {
            let before = self.objects.insert(object.uid, object.clone());
            if before.is_none() {
                self.keys.insert(&object.key, object.uid);
            }
            let owner = before.as_ref().and_then(|before| before.owner);
            if owner != object.owner {
                if let Some(before) = &before {
                    self.disown(before);
                }
                if let Some(owner) = object.owner {
                    self.owned.insert((owner, object.uid));
                }
            }
            changes.push(Change::Put { object, before });
        }
        changes.sort_by_key(|change| change.object().uid);
        changes
    }

    /// Takes over objects that are what they were but for what is no part of key, labels and owner.
    pub(super) fn take_over(&mut self, changes: &[Change]) {
        for object in changes.iter().map(Change::object) {
            self.objects.insert(object.uid, object.clone());
        }
    }

    fn disown(&mut self, object: &Object) {
        if let Some(owner) = object.owner {
            self.owned.remove(&(owner, object.uid));
        }
    }
}
