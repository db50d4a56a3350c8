//! Reconstructs the objects that an acknowledged write has left, without any rule of admission.
//!
//! The history says which objects the write has changed. The next write of each shows exactly what
//! it became. For the last write of an object, the operations say what was set.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use kraken_engine::{
    model::{
        command::{Op, Target},
        id::{Revision, Uid},
        object::{Labels, Object, OnDelete, Tenure},
        program::PROGRAM_KIND,
        state::State,
    },
    store::{
        Applied, Store,
        history::{Changed, Record},
    },
};

use crate::recorded::Recorded;

/// What the history has of one write.
pub(crate) struct Evidence {
    record: Record,
    /// Its objects, as their next writes have found them.
    later: BTreeMap<Uid, Option<Arc<Object>>>,
}

impl Evidence {
    pub(crate) fn read(history: &impl Recorded, index: Revision) -> Result<Self, String> {
        let mut found: Option<Self> = None;
        history.each(&mut |record| {
            let Some(found) = &mut found else {
                let later = BTreeMap::new();
                found = (record.revision == index).then_some(Self { record, later });
                return ControlFlow::Continue(());
            };
            let own = &found.record.changes;
            for change in record.changes {
                if own.binary_search_by_key(&change.uid, |it| it.uid).is_ok() {
                    found.later.entry(change.uid).or_insert(change.before);
                }
            }
            ControlFlow::Continue(())
        })?;
        found.ok_or_else(|| "the history has changed while it was read".to_owned())
    }

    /// Whether an admission has changed exactly the recorded objects.
    pub(crate) fn has_objects_of(&self, applied: &Applied) -> bool {
        let recorded = self.record.changes.iter().map(|it| it.uid);
        recorded.eq(applied.changes.iter().map(|it| it.object().uid))
    }

    /// The objects after the write; `None` for those that it has removed.
    pub(crate) fn objects(
        &self,
        store: &Store,
        ops: &[Op],
    ) -> Result<BTreeMap<Uid, Option<Object>>, String> {
        let object = |change: &Changed| {
            let kind = &change.key.kind;
            // Nodes refer to versions of these, which only admission makes.
            let has_versions = store.catalog().is_profile(kind) || kind.as_str() == PROGRAM_KIND;
            let after = match self.later.get(&change.uid).and_then(Option::as_deref) {
                _ if has_versions => None,
                _ if change.removed => Some(None),
                Some(found) => Some(Some(found.clone())),
                None => self.written(store, change, ops).map(Some),
            };
            let unknown = || format!("this release cannot repeat the write of {}", change.key);
            Ok((change.uid, after.ok_or_else(unknown)?))
        };
        self.record.changes.iter().map(object).collect()
    }

    /// An object after the operations; `None` if they do not explain its change.
    fn written(&self, store: &Store, change: &Changed, ops: &[Op]) -> Option<Object> {
        let before = change.before.as_deref().cloned().unwrap_or_else(|| self.created(change));
        let mut object = before.clone();
        let mut is_named = false;
        for op in ops {
            is_named |= edit(store, &mut object, op);
        }
        if !is_named {
            // It goes with its owner.
            let deletes = ops.iter().any(|op| matches!(op, Op::Delete { .. }));
            object.deleting = (deletes && object.owner.is_some()).then_some(true)?;
        }
        let is_new = (&before.cfg, before.deleting) != (&object.cfg, object.deleting);
        object.generation += u64::from(is_new || change.before.is_none());
        Some(Object { revision: self.record.revision, ..object })
    }

    fn created(&self, change: &Changed) -> Object {
        Object {
            uid: change.uid,
            key: change.key.clone(),
            labels: Labels::new(),
            owner: None,
            created: self.record.at,
            revision: self.record.revision,
            generation: 0,
            deleting: false,
            frozen: None,
            cfg: State::new(),
            on_delete: OnDelete::default(),
            tenure: Tenure::default(),
        }
    }
}

/// Does to an object what an operation says about it. Returns whether it says anything.
fn edit(store: &Store, object: &mut Object, op: &Op) -> bool {
    let matches = |target: &Target| match target {
        Target::One(key) => *key == object.key,
        Target::Matching { kind, selector } => {
            *kind == object.key.kind && selector.matches(&object.labels)
        }
    };
    let uid_of = |key| store.find(key).map(|it| it.uid);
    match op {
        Op::Put { object: key, labels, owner, cfg } if *key == object.key => {
            let kind = store.catalog().kind(&key.kind);
            let decisions =
                object.cfg.filtered(|path| kind.is_some_and(|it| it.schema.is_decision(path)));
            object.cfg.clone_from(cfg);
            object.cfg.put_all(&decisions);
            object.labels = labels.as_ref().unwrap_or(&object.labels).clone();
            object.owner = owner.as_ref().and_then(uid_of).or(object.owner);
        }
        Op::Merge { target, set, unset } if matches(target) => {
            for path in unset {
                object.cfg.unset(path);
            }
            object.cfg.put_all(set);
        }
        Op::Label { target, set, unset } if matches(target) => {
            object.labels.retain(|name, _| !unset.contains(name));
            object.labels.extend(set.clone());
        }
        Op::Delete { object: key, .. } if *key == object.key => object.deleting = true,
        Op::Own { object: key, owner, on_delete } if *key == object.key => {
            (object.owner, object.on_delete) = (owner.as_ref().and_then(uid_of), *on_delete);
        }
        _ => return false,
    }
    true
}
