//! Owners: what becomes of what is owned when its owner is deleted.
//!
//! | an object is | its cascading children | its other children |
//! |---|---|---|
//! | deleted | are deleted too, and theirs in turn | stay |
//! | deleted by force | are deleted, each until its absent state is seen | lose their owner |
//! | removed, its absent state seen | are gone: else the removal is refused | lose their owner |
//!
//! The node of a machine goes once that is destroyed. If it has a batch scheduler, it is drained.
//!
//! An owner of which nothing has to be undone goes together with the last of its cascading
//! children. Nothing comes to be owned by what is being deleted, and nothing owns itself.

use std::collections::BTreeSet;

use super::txn::Staged;
use crate::model::{
    batch,
    command::Refusal,
    id::{Revision, Uid},
    object::{Object, OnDelete},
    workload::{GROUP, MACHINE, PART_LABEL, site_of},
};

impl Staged<'_> {
    pub(super) fn own(
        &mut self,
        uid: Uid,
        owner: Option<Uid>,
        on_delete: OnDelete,
    ) -> Result<(), Refusal> {
        let mut object = self.changeable(uid)?;
        object.owner = owner;
        object.on_delete = on_delete;
        self.check_owner(&object)?;
        self.stage(object)
    }

    /// Checks that an object does not come to own itself, and that its owner is to stay.
    pub(super) fn check_owner(&self, object: &Object) -> Result<(), Refusal> {
        let held = self.current(object.uid).and_then(|held| held.owner);
        if object.owner != held
            && let Some(owner) = object.owner.and_then(|owner| self.current(owner))
            && owner.deleting
        {
            return Err(Refusal::Deleting(owner.key.clone()));
        }
        let mut owner = object.owner;
        while let Some(uid) = owner {
            if uid == object.uid {
                return Err(Refusal::OwnerCycle(object.key.clone()));
            }
            owner = self.current(uid).and_then(|owner| owner.owner);
        }
        Ok(())
    }

    /// Deletes an object and all that goes with it, what is owned first.
    pub(super) fn delete(&mut self, uid: Uid, force: bool) -> Result<(), Refusal> {
        let object = self.current(uid).ok_or(Refusal::NoSuchUid(uid))?;
        if !force {
            self.check_not_infrastructure(object)?;
        }
        self.check_servers_may_go(object)?;
        let mut family = vec![uid];
        let mut met = BTreeSet::from([uid]);
        let mut next = 0;
        while let Some(owner) = family.get(next).copied() {
            if !self.current(owner).is_some_and(|it| self.is_occupied_cluster(it)) {
                family.extend(self.cascading(owner).into_iter().filter(|child| met.insert(*child)));
            }
            next += 1;
        }
        // Force spares a machine, so only the protection of what is destroyed counts.
        if !force || self.store.workload_kind(&object.key) != Some(MACHINE) {
            family[1..].iter().try_for_each(|it| self.check_not_protected(*it))?;
        }
        for member in family.into_iter().rev() {
            // The removal of its last child may have taken it along.
            let Some(mut object) = self.current(member).cloned() else { continue };
            if !(force && member == uid) {
                self.check_guests(&object)?;
            }
            // Force spares a machine itself, but the machines of a group are still destroyed.
            let is_spared = force && object.owner == Some(uid);
            if member != uid && !is_spared && self.outlasts_its_machine(&object)? {
                object.cfg.put(batch::DRAIN_STATE, Some(batch::DRAINED.into()));
                self.stage(object)?;
                continue;
            }
            let idle = self.is_idle(&object)? && !self.is_occupied_cluster(&object);
            if (force && member == uid) || (idle && !self.has_cascading(member)) {
                self.remove(member)?;
                continue;
            }
            object.deleting = true;
            self.stage(object)?;
        }
        Ok(())
    }

    /// Refuses to destroy a protected machine together with its owner, or that of a protected node.
    fn check_not_protected(&self, uid: Uid) -> Result<(), Refusal> {
        let Some(object) = self.current(uid).filter(|it| !it.deleting && it.is_protected()) else {
            return Ok(());
        };
        let why = if self.is_machines_node(object) {
            "its machine would be destroyed; remove that label first"
        } else if self.store.workload_kind(&object.key) == Some(MACHINE) {
            "it would be destroyed with its group; remove that label first, or set members=KEEP on \
             the group"
        } else {
            return Ok(());
        };
        let (object, path) = (object.key.clone(), "labels.protect".to_owned());
        Err(Refusal::Invalid { object, path, why: why.to_owned() })
    }

    /// Whether an object is the node of a machine.
    fn is_machines_node(&self, object: &Object) -> bool {
        let owner = object.owner.and_then(|it| self.current(it));
        object.key.is_node()
            && object.label(PART_LABEL).is_some()
            && owner.is_some_and(|it| self.store.workload_kind(&it.key) == Some(MACHINE))
    }

    /// Whether such a node may have batch jobs. It is then drained instead of deleted, which would
    /// stop its services.
    fn outlasts_its_machine(&self, node: &Object) -> Result<bool, Refusal> {
        if node.deleting || !self.is_machines_node(node) {
            return Ok(false);
        }
        let enforced = self.store.enforced_cfg(node);
        Ok(batch::is_enabled(&self.kind(&node.key)?.schema, enforced.as_ref().unwrap_or(&node.cfg)))
    }

    /// Removes a deleted object whose absent state has been seen.
    pub(super) fn finish(&mut self, uid: Uid, revision: Revision) -> Result<(), Refusal> {
        let object = self.current(uid).ok_or(Refusal::NoSuchUid(uid))?;
        let children = self.cascading(uid);
        let child = children.first().and_then(|child| self.current(*child));
        let why = match (object.deleting, child) {
            (false, _) => "is not marked for removal".to_owned(),
            // No agent is left to report that the node's own state is absent.
            (true, Some(child)) if object.revision == revision && self.is_machines_node(child) => {
                return self.remove(child.uid);
            }
            (true, Some(child)) => format!("is removed after {}, which it owns", child.key),
            (true, None) if object.revision == revision => {
                self.check_guests(object)?;
                return self.remove(uid);
            }
            (true, None) => format!("is at revision {}, not {revision}", object.revision),
        };
        Err(Refusal::Precondition { index: 0, object: object.key.clone(), why })
    }

    /// Removes an object; whoever it owned has no owner any more, and an owner that waited for it
    /// goes too, or is looked at again.
    fn remove(&mut self, uid: Uid) -> Result<(), Refusal> {
        let mut leaving = Some(uid);
        while let Some(uid) = leaving.take() {
            let Some(object) = self.current(uid).cloned() else { return Ok(()) };
            self.touched.insert(uid, None);
            for child in self.children(uid) {
                if let Some(mut child) = self.current(child).cloned() {
                    (child.owner, child.on_delete) = (None, OnDelete::default());
                    self.stage(child)?;
                }
            }
            let Some(owner) = object.owner.filter(|_| object.on_delete == OnDelete::Cascade) else {
                return Ok(());
            };
            let Some(mut owner) = self.current(owner).cloned() else { return Ok(()) };
            if !owner.deleting || self.has_cascading(owner.uid) {
                return Ok(());
            }
            if self.is_idle(&owner)? {
                leaving = Some(owner.uid);
            } else {
                // Its decider looks at it anew, and finds that it may go.
                owner.revision = self.index;
                self.touched.insert(owner.uid, Some(owner));
            }
        }
        Ok(())
    }

    /// Whether nothing of an object has to be undone before it can go.
    fn is_idle(&self, object: &Object) -> Result<bool, Refusal> {
        let kind = self.kind(&object.key)?;
        let hosted = kind.singleton.is_some() && object.host().is_some();
        let never_ran =
            kind.schema.is_workload() && site_of(object.key.kind.as_str(), &object.cfg).is_none();
        let enforced = self.store.enforced_cfg(object);
        let cfg = enforced.as_ref().unwrap_or(&object.cfg);
        Ok(!hosted && (never_ran || kind.schema.goal(cfg, true).is_empty()))
    }

    /// What an object owns; some may come twice.
    fn owned(&self, owner: Uid) -> impl Iterator<Item = &Object> {
        let from = (owner, Uid::from_bytes([0; 16]));
        let held = self.store.owned.range(from..).take_while(move |(held, _)| *held == owner);
        let staged = self.owned.range(from..).take_while(move |(held, _)| *held == owner);
        held.chain(staged)
            .filter_map(|(_, child)| self.current(*child))
            .filter(move |child| child.owner == Some(owner))
    }

    fn children(&self, owner: Uid) -> BTreeSet<Uid> {
        self.owned(owner).map(|child| child.uid).collect()
    }

    /// What is deleted together with an object.
    fn dependents(&self, owner: Uid) -> impl Iterator<Item = Uid> {
        let keeps = self.current(owner).is_some_and(|it| {
            it.cfg.text("/members") == Some("KEEP")
                && self.store.workload_kind(&it.key) == Some(GROUP)
        });
        self.owned(owner)
            .filter(move |child| !keeps && child.on_delete == OnDelete::Cascade)
            .map(|child| child.uid)
    }

    fn cascading(&self, owner: Uid) -> BTreeSet<Uid> {
        self.dependents(owner).collect()
    }

    fn has_cascading(&self, owner: Uid) -> bool {
        self.dependents(owner).next().is_some()
    }
}
