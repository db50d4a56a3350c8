//! The leader's decisions about staged rollouts, driven as a real member drives them.

use std::{collections::BTreeMap, sync::Arc};

use super::{Place, TICK_MS, World, quorum::PendingProposal, things};
use crate::invariants::What;
use kraken_engine::{
    decide::staging::{Checked, DueCheck, Facts, Overview, RolloutState, decide, is_pending},
    model::{
        command::Command,
        dsc::Dsc,
        id::{Term, Uid},
        manifest::NODE_KIND,
        mutation::Lane,
        object::Object,
        status::{PhaseName, Status},
        time::Millis,
    },
};

/// The least and the most time that a real member leaves between two decisions, in milliseconds.
const INTERVAL_MS: (u64, u64) = (200, 2_000);
/// After so long without activity, in milliseconds, a world uses the most, which saves run time.
const IDLE_MS: u64 = 6_000;
/// After a longer gap between two decisions, in milliseconds, bakes begin again.
const GAP_MS_MAX: u64 = 15_000;

/// One unbroken time of leading.
#[derive(Default)]
pub(super) struct Watch {
    term: Term,
    since: Millis,
    last: Millis,
    /// The answers to the questions of the last decision.
    checks: BTreeMap<(Uid, Uid), Checked>,
}

impl World {
    /// A member that believes to lead proposes the next step of the rollouts.
    pub(super) fn tick_staging(&mut self, place: Place) {
        let is_idle = self.now > self.quiet_since + IDLE_MS && !self.is_chaos();
        let interval = if is_idle { INTERVAL_MS.1 } else { INTERVAL_MS.0 };
        let site = &self.sites[place];
        let Some(term) = site.term().filter(|_| self.now % interval < TICK_MS) else { return };
        let (now, holder) = (site.wall(self.now), &mut self.holders[place]);
        if !is_pending(&holder.store) {
            return;
        }
        if holder.watch.term != term || now.since_ms(holder.watch.last) > GAP_MS_MAX {
            holder.watch = Watch { term, since: now, ..Watch::default() };
        }
        holder.watch.last = now;
        let (seen, mut due) = (site.node.fleet.all_dsc(), Vec::new());
        let advance = decide(self.facts(place, &seen), |it| due.extend(it.checks().cloned()));
        self.holders[place].watch.checks = due.iter().filter_map(|it| self.compare(it)).collect();
        let Some(advance) = advance else { return };
        for uid in &advance.release {
            let status = seen.get(uid).and_then(|it| Status::of(it));
            let node = self.quorum.store.object(*uid).map(|it| it.key.name.clone());
            if let Some(node) = node.filter(|_| status.is_some_and(|it| it.has_failed())) {
                self.trace.record(Millis::new(self.now), node, What::ReleasedFailing);
            }
        }
        self.quiet_since = self.now;
        let command = Command::Advance(Box::new(advance));
        self.propose(PendingProposal { by: Some((place, term)), command });
    }

    fn facts<'a>(&'a self, place: Place, seen: &'a BTreeMap<Uid, Arc<Dsc>>) -> Facts<'a> {
        let (holder, now) = (&self.holders[place], self.sites[place].wall(self.now));
        let (store, watch) = (&holder.store, &holder.watch);
        Facts { store, seen, checks: &watch.checks, now, watched_since: watch.since.min(now) }
    }

    /// A node that is attached compares its resources with its machine.
    fn compare(&self, due: &DueCheck) -> Option<((Uid, Uid), Checked)> {
        let uplink = self.uplinks.iter().find(|it| it.name == due.node)?;
        if !self.is_well(uplink.place) || !uplink.child.is_attached() {
            return None;
        }
        let desired = things::versions(&self.sites[uplink.place].node.fleet.node(&due.node)?.cfg);
        let actual = self.reality.things(due.key.1);
        let comparison = due.comparison.as_ref().map(|(at, prefixes)| {
            let differing = prefixes.iter().find(|it| actual.get(*it) != desired.get(*it));
            (*at, differing.map(|it| it.trim_matches('/').to_owned()))
        });
        Some((due.key, Checked { revision: due.revision, result: Ok(()), comparison }))
    }

    /// Records what a node is to hold after a commit.
    pub(super) fn record_desired(&mut self, node: &Arc<Object>) {
        let store = &self.quorum.store;
        let versions = things::versions(&store.effective(node).cfg);
        let is_held = versions != things::versions(&store.enforced(node).cfg);
        let what = What::Desired { revision: store.revision(), versions, is_held };
        self.trace.record(Millis::new(self.now), node.key.name.clone(), what);
    }

    /// Records what each machine holds in the end, and the reason that an operator would be given.
    pub(super) fn record_machines(&mut self, leader: Place) {
        let (store, seen) = (&self.quorum.store, self.sites[leader].node.fleet.all_dsc());
        let rollouts = Overview::all(self.facts(leader, &seen));
        let of_rollout = rollouts.into_iter().find(|it| it.holds_nodes).and_then(|it| {
            let error = it.failed.into_values().find(|_| it.state == RolloutState::Stopped);
            it.reason.or(error)
        });
        for node in store.of_kind(NODE_KIND) {
            let actual = self.reality.things(node.uid);
            let own = seen.get(&node.uid).and_then(|it| Status::of_lane(it, Lane::Itself));
            let reason = if node.frozen.is_some() {
                Some("it is frozen".to_owned())
            } else if actual == things::versions(&store.enforced(node).cfg) {
                of_rollout.clone()
            } else {
                own.filter(|it| it.phase == PhaseName::Quarantined).and_then(|it| it.reason)
            };
            let effective = things::versions(&store.effective(node).cfg);
            let what = What::Machine { actual, effective, reason };
            self.trace.record(Millis::new(self.now), node.key.name.clone(), what);
        }
    }
}
