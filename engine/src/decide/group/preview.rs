//! The part of a plan that names objects: each replica that a group would delete, and each
//! Kubernetes object that an application would create, change, delete or keep.

use std::{collections::BTreeMap, sync::Arc};

use super::{Group, Member, Memory, Round, Scope, size};
use crate::{
    decide::{machine::jobs::destruction_risk, steward::World},
    model::{
        id::Uid,
        object::{Object, OnDelete},
        state::State,
        value::Value,
        workload::{
            Action, MACHINE, MOVES_MAX, PLACEMENT, PRESENCE, called,
            resource::{self, ON_REMOVAL},
        },
    },
    plan::planner::Planner,
};

type Members = BTreeMap<Uid, Member>;

fn on_cluster(cluster: Option<&str>, lines: Vec<String>) -> Vec<String> {
    let Some(cluster) = cluster else { return lines };
    lines.into_iter().map(|line| format!("on {cluster}: {line}")).collect()
}

/// What happens on the cluster of a placement when it gets the manifest in `cfg`.
fn manifest_changes(world: &World<'_>, placement: &Object, cfg: &State) -> Vec<String> {
    if world.store.workload_kind(&placement.key) != Some(PLACEMENT) {
        return Vec::new();
    }
    let dsc = world.dsc(placement.uid);
    let is_absent = dsc.value(PRESENCE).and_then(Value::as_str) == Some("ABSENT");
    let old = if is_absent { Vec::new() } else { resource::manifest(&placement.cfg) };
    let observed: Vec<&str> = dsc.texts(ON_REMOVAL).filter(|_| !is_absent).collect();
    let lines = resource::plan(&old, &resource::manifest(cfg), &observed);
    on_cluster(placement.cfg.text("/cluster"), lines)
}

/// What happens before an object can go: the removal of a manifest, or the drain of a node.
pub(in crate::decide) fn departure(world: &World<'_>, object: &Object) -> Vec<String> {
    let is_machine = world.store.workload_kind(&object.key) == Some(MACHINE);
    let nodes = world.store.owned_by(object.uid).filter(|it| is_machine && it.key.is_node());
    let hold = |node: &Arc<Object>| {
        let node = (&*world.store.enforced(node), world.dsc(node.uid));
        destruction_risk(world.dsc(object.uid), node, world.store.catalog())
    };
    let holds = nodes.filter_map(hold).map(|why| format!("waits for {why}"));
    holds.chain(manifest_changes(world, object, &State::new())).collect()
}

/// The deletion of an object, and of everything that goes with it.
fn deletion(world: &World<'_>, object: &Object) -> Vec<String> {
    let mut lines = vec![format!("deletes {}/{}", object.key.kind, called(&object.key))];
    lines.extend(departure(world, object));
    if object.cfg.text("/members") != Some("KEEP") {
        let owned = world.store.owned_by(object.uid).filter(|it| it.on_delete == OnDelete::Cascade);
        lines.extend(owned.flat_map(|it| deletion(world, it)));
    }
    lines
}

impl Scope<'_> {
    fn ungated(&mut self) -> Scope<'_> {
        Scope { world: self.world, sites: self.sites, places: self.places, gate: None }
    }
}

impl Group {
    /// One line for each object that is affected until the group is at rest, however long that is.
    pub(in crate::decide) fn preview(
        &self,
        members: &Members,
        mut scope: Scope<'_>,
    ) -> Vec<String> {
        let Some(template) = self.template.as_ref().filter(|_| !self.object.deleting) else {
            return Vec::new();
        };
        let (world, mut planner, mut lines) = (scope.world, Planner::new(), Vec::new());
        let mut members = members.clone();
        let mut deleted = self.take_surplus(&mut members, &mut scope);
        let is_rolled = |it: &&mut Member| {
            it.is_counted && !it.is_leaving && it.spared.is_none() && !self.spec.suspends("roll")
        };
        for member in members.values_mut().filter(is_rolled) {
            let places = (world.store, &*scope.places);
            if member.is_outdated && self.is_in_place(places, &mut planner, member) {
                member.is_outdated = false;
                // A replica that is an application passes the manifest on to its placement.
                for placement in world.store.owned_by(member.object.uid).chain([&member.object]) {
                    lines.extend(manifest_changes(world, placement, &template.cfg));
                }
            }
            let is_replaced = member.is_outdated || member.eviction.is_some();
            if is_replaced && !self.spec.is_application && !self.spec.suspends("retire") {
                let key = &member.object.key;
                if key.kind.as_str() == MACHINE && self.keeps_outdated() {
                    lines.push(format!("keeps {MACHINE}/{}: replaced is KEEP", called(key)));
                } else {
                    deleted.push(member.object.uid);
                }
            }
        }
        let mut memory = Memory::default();
        let creations = || resource::plan(&[], &resource::manifest(&template.cfg), &[]);
        for action in self.next_actions(&members, &mut memory, &mut scope) {
            match action {
                Action::Raise { place, replaces } if self.spec.is_application => {
                    lines.extend(on_cluster(place.as_deref(), creations()));
                    deleted.extend(replaces);
                }
                Action::Retire(uid, _) if !deleted.contains(&uid) => deleted.push(uid),
                _ => {}
            }
        }
        if self.spec.is_application && members.is_empty() && lines.is_empty() {
            lines = creations();
        }
        let mut deleted: Vec<_> = deleted.iter().filter_map(|it| world.store.object(*it)).collect();
        deleted.sort_by(|one, other| one.key.cmp(&other.key));
        lines.extend(deleted.into_iter().flat_map(|it| deletion(world, it)));
        if self.object.cfg.text("/orphans") == Some("DELETE") && !self.spec.suspends("retire") {
            let destroyed = memory.orphans.iter().filter(|(_, it)| !it.is_kept);
            lines.extend(destroyed.map(|(id, _)| format!("deletes the orphan {id}")));
        }
        lines
    }

    /// Takes out the replicas that shrinking would delete, in as many commands as that needs.
    fn take_surplus(&self, members: &mut Members, scope: &mut Scope<'_>) -> Vec<Uid> {
        let (target, _) = size::target(self, scope.places, &mut None, scope.world.now);
        let mut surplus = Vec::new();
        loop {
            let mut round = Round::new(self, members, target, scope.ungated());
            round.shrink(round.count().saturating_sub(target));
            let moves = round.out.moves;
            for one in &moves {
                if let Action::Retire(uid, _) = one.action {
                    members.remove(&uid);
                    surplus.push(uid);
                }
            }
            if moves.len() < MOVES_MAX {
                return surplus;
            }
        }
    }

    /// The next decision, without the delays that only postpone it.
    fn next_actions(
        &self,
        members: &Members,
        memory: &mut Memory,
        scope: &mut Scope<'_>,
    ) -> Vec<Action> {
        let mut object = Object { frozen: None, ..Object::clone(&self.object) };
        object.cfg.put("/rescheduleMs", Some(Value::count(0_u64)));
        let Some(mut group) = Self::read(scope.world.store, &Arc::new(object)) else {
            return Vec::new();
        };
        group.spec.steady_ms = 0;
        let (moves, _) = group.decide(members, memory, scope.ungated());
        for (place, load) in moves.reserved {
            scope.places.release(&place, load);
        }
        moves.moves.into_iter().map(|one| one.action).collect()
    }
}
