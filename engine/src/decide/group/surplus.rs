//! What is too much: members beyond the size, and resources that have a group's tag and no object.

use std::collections::{BTreeMap, BTreeSet};

use super::{Health, Member, Round, health::node_of};
use crate::model::{
    batch,
    object::OnDelete,
    time::Millis,
    workload::{ADOPTS, Action, Cause, MACHINE, kinds::listing_lag_ms, site_of},
};

/// A resource that has the tag of a group and no object.
#[derive(Debug, Clone, Copy)]
pub(super) struct Orphan {
    /// When the leader first saw it.
    since: Millis,
    /// A restore may have lost its object. It may be in use, so it is not destroyed. Nor is it
    /// adopted, because the group would then destroy another machine as surplus.
    pub(super) is_kept: bool,
}

impl Round<'_> {
    /// Deletes replicas without batch jobs first. Among those: the unhealthy, then the outdated,
    /// then those that it has created itself, then those of the fullest domains, then the newest.
    pub(super) fn shrink(&mut self, count: usize) {
        let is_adopted = |it: &Member| it.object.on_delete == OnDelete::Orphan;
        let mut members = self.those(|_| true);
        if self.target > 0
            && members.iter().any(|it| is_adopted(it) && matches!(it.health, Health::Pending(_)))
        {
            return;
        }
        let world = self.scope.world;
        let is_busy = |it: &Member| {
            node_of(world, &it.object).is_some_and(|node| batch::has_jobs(world.dsc(node.uid)))
        };
        let class = |it: &Member| {
            (
                it.spared.is_none(),
                !is_busy(it),
                it.health != Health::Well,
                it.is_outdated || it.eviction.is_some(),
                !is_adopted(it),
            )
        };
        members.sort_by_key(|it| (class(it), it.object.created));
        let mut ranked: Vec<_> =
            members.into_iter().map(|it| (0, self.domains_of(it), it)).collect();
        for depth in (1..=self.group.spec.spread.len() + 1).rev() {
            let mut counts = BTreeMap::new();
            for (ordinal, domains, _) in &mut ranked {
                *ordinal = *counts
                    .entry(domains[..depth.min(domains.len())].to_vec())
                    .and_modify(|it| *it += 1)
                    .or_insert(0);
            }
            ranked.sort_by_key(|(ordinal, _, it)| (class(it), *ordinal));
        }
        let going: Vec<&Member> =
            ranked.into_iter().rev().take(count).map(|(_, _, it)| it).collect();
        for member in going {
            let is_given_up =
                member.is_overdue(&self.group.spec, self.now) && !self.is_cut_off(member);
            self.retire(
                member,
                if is_given_up { Cause::Upkeep } else { Cause::Balance },
                "there are too many",
            );
        }
    }

    /// Records the orphans, and adopts or destroys them if the group says so.
    pub(super) fn take_orphans(&mut self, known: &mut BTreeMap<String, Orphan>) {
        let (group, store) = (&self.group.object, self.scope.world.store);
        let template = self.group.template.as_ref().filter(|it| it.kind.as_str() == MACHINE);
        let Some(provider) = template.and_then(|it| store.find(&site_of(MACHINE, &it.cfg)?)) else {
            return known.clear();
        };
        let adopted: BTreeSet<&str> =
            self.all.values().filter_map(|it| it.object.cfg.text(ADOPTS)).collect();
        let is_stray = |(uid, id): &&(Option<_>, String)| {
            uid.and_then(|uid| store.object(uid)).is_none() && !adopted.contains(id.as_str())
        };
        let strays = self.scope.sites.tagged(&provider.key, &group.key).iter().filter(is_stray);
        *known = strays
            .map(|(uid, id)| {
                let since = known.get(id).map_or(self.now, |it| it.since);
                let is_kept = uid.is_some_and(|it| store.predates_restore(it));
                (id.clone(), Orphan { since, is_kept })
            })
            .collect();
        // A listing may be older than the removal of an object.
        let patience = listing_lag_ms(&provider.cfg);
        for (id, _) in known
            .iter()
            .filter(|(_, it)| {
                !it.is_kept && it.since.after_ms(patience) <= self.scope.world.now.steady
            })
            .collect::<Vec<_>>()
        {
            let (action, does) = match group.cfg.text("/orphans") {
                Some("ADOPT") => (Action::Adopt(id.clone()), "adopts"),
                Some("DELETE") if self.may("retire") => (Action::Destroy(id.clone()), "destroys"),
                _ => return,
            };
            if (does == "destroys" || self.has_quota())
                && self.make((action, Cause::Upkeep), group, format!("{does} the orphan {id}"))
            {
                self.placer.raised += 1;
            }
        }
    }
}
