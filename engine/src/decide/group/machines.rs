//! Healing of machines, which may hold data: replaced ones are retained, and vanished ones are
//! created again only with the group's consent.

use std::collections::BTreeSet;

use super::{Group, Health, Member, Round};
use crate::{
    model::{
        id::Uid,
        value::Value,
        workload::{Action, Cause, MACHINE, RETAINED, TEMPLATE_LABEL, called},
    },
    plan::planner::Planner,
    store::workload::{
        spec::Order,
        template::{Template, digest},
    },
};

/// Most machines that one group retains.
const RETAINED_MAX: usize = 100;

impl Group {
    /// With `OLD_FIRST`, policies pace a rollout by its deletions.
    pub(super) fn keeps_outdated(&self) -> bool {
        self.object.cfg.text("/replaced") == Some("KEEP") && self.spec.order == Order::NewFirst
    }

    /// Whether the template differs from that of a machine in its health checks alone. They run
    /// outside the machine and may be mistyped, so they are no reason to destroy it.
    pub(super) fn changes_only_checks_of(&self, member: &Member) -> bool {
        self.template.as_ref().filter(|it| it.kind.as_str() == MACHINE).is_some_and(|template| {
            let mut cfg = template.cfg.filtered(|it| !it.as_str().starts_with("/health/"));
            cfg.put_all(&member.object.cfg.section("/health/"));
            let earlier = digest(&Template { cfg, ..template.clone() });
            member.object.label(TEMPLATE_LABEL) == Some(&earlier)
        })
    }
}

impl Member {
    /// Whether it is a machine with a health check of its user. That may be mistyped, and
    /// may have used up the grace time of a machine that now fails briefly for another reason.
    fn may_fail_by_typo(&self) -> bool {
        self.object.key.kind.as_str() == MACHINE
            && self.object.cfg.below("/health/").next().is_some()
            && !self.resource.is_absent
    }
}

impl Round<'_> {
    /// A failing health check may be a typo, so by default it destroys nothing.
    fn keeps_replaced(&self, member: &Member) -> bool {
        let by_default = self.group.spec.order == Order::NewFirst || member.may_fail_by_typo();
        self.group.object.cfg.text("/replaced").map_or(by_default, |it| it == "KEEP")
    }

    /// Whether an unhealthy machine stays in its group until a successor has passed their health
    /// check. It would be retained, so `OLD_FIRST` has nothing to free.
    pub(super) fn awaits_successor(&self, member: &Member) -> bool {
        member.health.is_unwell()
            && member.may_fail_by_typo()
            && self.keeps_replaced(member)
            && !self.is_rolled_out(member)
    }

    /// Whether an operator wants a replaced machine, which has recovered, to be the replica again.
    pub(super) fn is_taken_back(&self, member: &Member) -> bool {
        member.object.key.kind.as_str() == MACHINE
            && member.object.is_protected()
            && member.health == Health::Well
            && !self.is_rolled_out(member)
    }

    /// Whether someone has asked for the replacement of a replica by changing the template.
    fn is_rolled_out(&self, member: &Member) -> bool {
        let context = (self.scope.world.store, &*self.scope.places);
        member.is_outdated
            && !self.group.spec.suspends("roll")
            && !self.group.is_in_place(context, &mut Planner::new(), member)
    }

    /// Takes a replaced replica out of the group. Returns whether it did.
    pub(super) fn dismiss(&mut self, member: &Member, cause: Cause, why: &str) -> bool {
        let key = &member.object.key;
        if key.kind.as_str() != MACHINE {
            return self.retire(member, cause, why);
        }
        let is_requested = self.is_rolled_out(member) && !self.group.keeps_outdated();
        if is_requested || member.resource.is_absent && !member.is_missing() {
            return self.retire(member, cause, why);
        }
        if !self.may("retire") || !self.may_touch(member) {
            return false;
        }
        if member.has_vanished() {
            // Nothing is destroyed, in case the provider lists it again.
            let (uid, revision) = member.at();
            let words = format!("removes the missing {}: {why}", key.name);
            return self.make((Action::Abandon(uid, revision), cause), &member.object, words);
        }
        if !self.keeps_replaced(member) {
            return !self.is_paused && self.retire(member, cause, why);
        }
        self.retain(member, why)
    }

    /// Takes a machine out of the group, and leaves it running. Returns whether it did.
    pub(super) fn retain(&mut self, member: &Member, why: &str) -> bool {
        if self.retained.len() >= RETAINED_MAX {
            return self
                .wait(format!("a group retains up to {RETAINED_MAX} machines; delete some"));
        }
        let name = &member.object.key.name;
        self.retained.insert(name.to_string());
        self.busy.insert(member.object.uid);
        self.out.told.insert(format!("retains {name}: {why}"), 1);
        true
    }

    /// Destroys the retained machines if the group says so, and records the rest.
    pub(super) fn record_retained(&mut self) {
        if self.group.object.cfg.text("/replaced") == Some("DELETE") {
            for member in self.all.values().filter(|it| it.is_retained) {
                self.retire(member, Cause::Upkeep, "replaced is DELETE");
            }
        }
        let names = self.retained.iter().cloned().map(Value::from);
        let names = (!self.retained.is_empty()).then(|| names.collect());
        self.decide_path(RETAINED, names);
    }

    pub(super) fn retained_note(&self) -> Option<String> {
        let first = self.all.values().find(|it| it.is_retained)?;
        Some(format!(
            "{} replaced and retained; to destroy: kraken delete -k machine {}, or set \
             replaced=DELETE",
            self.retained.len(),
            called(&first.object.key)
        ))
    }

    /// Updates the set of vanished machines that may be created again.
    pub(super) fn allow_recreation(&mut self, allowed: &mut BTreeSet<Uid>) {
        let mut vanished = self.those(|it| it.has_vanished() && !it.resource.may_recreate);
        if vanished.is_empty() || self.is_paused || !self.may("heal") {
            return allowed.clear();
        }
        let uids = vanished.iter().map(|it| it.object.uid).collect();
        vanished.retain(|it| !allowed.contains(&it.object.uid));
        self.unless_paused(&vanished, |_| true);
        *allowed = if self.is_paused { BTreeSet::new() } else { uids };
    }
}
