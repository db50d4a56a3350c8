//! Machines that their provider no longer lists. The node that acts for the provider sees only its
//! share of them, so it creates one again only after the leader has written `recreate`.

use super::{SWEEP_MS, Steward, World};
use crate::model::{
    command::Command,
    event::{EventKind, Happening},
    object::Object,
    path::Path,
    value::Value,
    workload::{
        MACHINE, PRESENCE, RECREATE, RESOURCE_ID, RESOURCE_IDS, Steer, is_managed, site_of,
    },
};

/// For how long a resource has not been listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::decide) enum Missing {
    Briefly,
    /// For the provider's `missingMs`.
    Confirmed,
}

/// What is known about the resource of a machine. Other kinds have the default.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::decide) struct ResourceState {
    pub(in crate::decide) missing: Option<Missing>,
    pub(in crate::decide) is_absent: bool,
    /// `recreate` names the resource.
    pub(in crate::decide) may_recreate: bool,
    /// The machine has had another resource before.
    pub(in crate::decide) is_recreated: bool,
}

impl ResourceState {
    pub(in crate::decide) fn of(world: &World<'_>, machine: &Object) -> Self {
        if machine.key.kind.as_str() != MACHINE || machine.deleting {
            return Self::default();
        }
        let dsc = world.dsc(machine.uid);
        let (id, presence) = (dsc.value(RESOURCE_ID), dsc.value(PRESENCE).and_then(Value::as_str));
        let is_absent =
            presence == Some("ABSENT") && dsc.get(PRESENCE).is_some_and(|it| !it.is_remembered());
        let is_missing = id.is_some()
            && matches!(presence, Some("ABSENT" | "UNSURE"))
            && machine.cfg.text(PRESENCE) == Some("PRESENT");
        let first = dsc.value(RESOURCE_IDS).and_then(Value::as_list).and_then(<[_]>::first);
        Self {
            missing: is_missing.then_some(if is_absent {
                Missing::Confirmed
            } else {
                Missing::Briefly
            }),
            may_recreate: id.is_some() && machine.cfg.get(RECREATE) == id,
            is_recreated: first.is_some() && first != id,
            is_absent,
        }
    }
}

impl Steward {
    pub(super) fn note_machine(&mut self, world: &World<'_>, machine: &Object) {
        let is_missing = ResourceState::of(world, machine).missing.is_some();
        if let Some(provider) = site_of(MACHINE, &machine.cfg) {
            self.sites.note_machine(provider, machine.uid, is_missing);
        }
        if is_missing || machine.cfg.get(RECREATE).is_some() {
            self.to_decide.insert(machine.uid);
        }
        if !is_missing {
            self.held_machines.remove(&machine.uid);
        }
    }

    /// A group decides for its replicas. Other machines go by their provider as a whole.
    fn allows_recreation(&mut self, machine: &Object) -> bool {
        let provider = site_of(MACHINE, &machine.cfg).filter(|it| self.sites.is_up(it));
        let Some(provider) = provider else { return false };
        if let Some(group) = machine.owner.filter(|_| is_managed(machine)) {
            let roster = self.rosters.get(&group);
            return roster.is_some_and(|it| it.memory.recreatable.contains(&machine.uid));
        }
        let Some(cause) = self.sites.outage(&provider) else { return true };
        if self.held_machines.insert(machine.uid) {
            self.alert(machine, format!("healing is paused: {cause}"));
        }
        false
    }

    /// Sets `recreate` of a vanished machine, and unsets it once the machine is listed again.
    pub(super) fn decide_machine(&mut self, world: &World<'_>, machine: &Object) {
        let (uid, now, state) = (machine.uid, world.now.steady, ResourceState::of(world, machine));
        if let Some((_, until, _)) = self.refusals.get(&uid).filter(|(_, until, _)| now < *until) {
            return self.wake(uid, *until);
        }
        if machine.deleting || machine.frozen.is_some() {
            return;
        }
        let presence = world.dsc(uid).value(PRESENCE).and_then(Value::as_str);
        let id = if state.missing == Some(Missing::Confirmed) && !state.may_recreate {
            if !self.allows_recreation(machine) {
                return self.wake(uid, now.after_ms(2 * SWEEP_MS));
            }
            world.dsc(uid).value(RESOURCE_ID).cloned()
        } else if matches!(presence, Some("PRESENT" | "DOUBLE"))
            && machine.cfg.get(RECREATE).is_some()
        {
            None
        } else {
            return;
        };
        let event = id.iter().map(|id| (format!("{id} has vanished and is created again"), 1));
        self.flights.entry(uid).or_default().told.extend(event);
        let steer = Steer {
            term: self.term,
            uid,
            revision: machine.revision,
            decisions: vec![(Path::constant(RECREATE), id)],
            moves: Vec::new(),
        };
        self.effects.commands.push((uid, Command::Steer(Box::new(steer))));
    }

    /// Records an event that asks for an operator.
    pub(super) fn alert(&mut self, object: &Object, text: String) {
        self.effects.happened.push(Happening {
            kind: EventKind::NeedsHelp,
            uid: Some(object.uid),
            revision: Some(object.revision),
            attempt: None,
            text,
        });
    }
}
