//! What the gate has the quorum write: the position of a rollout, and freezes.

use std::collections::BTreeSet;

use super::{ASK_AGAIN_MS, Decision, Gate, Standing, kinship::Kin};
use crate::{
    model::{
        command::{Command, Targets},
        id::Uid,
        selector::Selector,
        time::Millis,
    },
    store::policy::{
        On, Outcome, Policy, Position,
        ledger::Cover,
        manifest::ENGINE_MODULE,
        recent::Recent,
        rollout::{Facts, UNDO_MS, advance, baked_at},
    },
};

impl Gate {
    /// Says what is to be written about rollouts, and what is to be frozen; the policies of which
    /// too much has failed.
    pub(super) fn decide(&mut self, now: Millis) -> BTreeSet<Uid> {
        let rules = self.rules.clone();
        let mut braked = BTreeSet::new();
        for policy in rules.policies() {
            let undone = policy
                .position
                .as_ref()
                .filter(|it| matches!(it.outcome, Some(Outcome::Undone | Outcome::Outdated)));
            let due = undone.into_iter().flat_map(|it| UNDO_MS.map(|ms| it.since.after_ms(ms)));
            let due = due
                .chain(baked_at(policy))
                .filter(|at| *at > now)
                .min()
                .map(|at| self.ahead.steady(at));
            self.wake = self.wake.min(due.unwrap_or(Millis::NEVER));
            let decided = match self.brake(policy, now) {
                Some(brake) => {
                    braked.insert(policy.uid);
                    brake
                }
                None => self.roll(policy, now).into_iter().collect(),
            };
            let asked = self.proposed.get(&policy.uid);
            let asked = asked.is_some_and(|(revision, at)| {
                *revision == policy.revision && now < at.after_ms(ASK_AGAIN_MS)
            });
            if !decided.is_empty() {
                let again = self.ahead.steady(now.after_ms(ASK_AGAIN_MS));
                self.wake = self.wake.min(again);
            }
            if !decided.is_empty() && !asked {
                self.proposed.insert(policy.uid, (policy.revision, now));
                self.decisions.extend(decided);
            }
        }
        braked
    }

    pub(super) fn facts(&self, policy: &Policy, now: Millis) -> Facts {
        let of = |under: &[Cover]| under.iter().any(|cover| cover.policy == policy.uid);
        let waiters = self.waiters_of(policy.uid);
        let kins = self.kins(policy, now);
        let of_kin = |kin: Kin| count(kins.iter().filter(|it| it.1 == kin).count());
        let is_parked = |(uid, kin): &(Uid, Kin)| {
            let waiter = self.ranks.get(uid).and_then(|rank| self.waiters.get(&(*rank, *uid)));
            matches!(kin, Kin::Own | Kin::Repeated) && waiter.is_some_and(|it| it.is_parked)
        };
        let lacks_place = waiters
            .clone()
            .filter_map(|it| it.1.hold.as_ref())
            .any(|it| matches!(it.on, On::MaxInFlight | On::MinHealthy));
        let base = policy.position.as_ref().map_or_default(|position| position.base);
        let ledger = self.rules.ledger();
        let ours = |uid: &Uid| ledger.has_begun(policy.uid, base, *uid);
        // A stage with a failure is not over, unless the policy says how many may fail.
        let stops = |recent: &Recent| {
            policy.limits.max_failed.is_none() && recent.standing == Some(Standing::Failed)
        };
        let holding = self
            .recent
            .iter()
            .filter(|(uid, recent)| ours(uid) && (recent.holds(now) || stops(recent)));
        let pending = self.granted.iter().filter(|(uid, grant)| !ours(uid) && of(&grant.under));
        let failed = self.recent.iter().filter(|it| it.1.standing == Some(Standing::Failed));
        let broken: BTreeSet<&Uid> =
            failed.map(|it| it.0).chain(&self.troubled).filter(|it| ours(it)).collect();
        let is_rebooting = |uid: &Uid| {
            self.recent
                .get(uid)
                .is_some_and(|it| it.holds(now) && it.standing != Some(Standing::Failed))
        };
        let unsettled = self.recent.iter().filter(|it| it.1.standing != Some(Standing::Settled));
        let unsettled: BTreeSet<&Uid> =
            unsettled.map(|it| it.0).chain(&self.troubled).filter(|it| ours(it)).collect();
        let total = self.rules.total(policy.uid);
        // An operator has thawed the objects after so many failures.
        let accepted = policy.position.as_ref().map_or(0, |it| it.failed);
        let allowed = policy.limits.max_failed.map_or(0, |it| it.at_most(total)).max(accepted);
        let under_way = count(holding.count() + pending.count());
        Facts {
            total,
            is_broken: count(broken.len()) > allowed,
            has_failed: count(broken.iter().filter(|it| !is_rebooting(it)).count()) > allowed,
            has_relapsed: count(self.relapsed.iter().filter(|it| ours(it)).count()) > allowed,
            has_recovered: count(unsettled.len()) <= allowed,
            begun: count(ledger.begun(policy.uid, base)),
            under_way,
            waiting: count(waiters.clone().count()),
            own: of_kin(Kin::Own),
            repeated: of_kin(Kin::Repeated),
            parked: count(kins.iter().filter(|it| is_parked(it)).count()),
            mixed: of_kin(Kin::Mixed),
            others: count(kins.iter().filter(|it| it.1 >= Kin::Mixed).count()),
            has_untried: self.has_untried(policy),
            is_stuck: of_kin(Kin::Interrupted) > 0
                || lacks_place && under_way == 0 && of_kin(Kin::Stranded) > 0,
            newest: waiters.map(|it| it.1.revision).max().unwrap_or_default(),
            has_scheduler: self.scheduled.iter().any(ours),
            now,
            watched_since: self.watched_since.map_or(Millis::ZERO, |it| self.ahead.day(it)),
        }
    }

    fn roll(&self, policy: &Policy, now: Millis) -> Option<Decision> {
        policy.limits.canary.first()?;
        let (old, next) = (policy.position.as_ref(), advance(policy, &self.facts(policy, now)));
        let is_news = next.is_some();
        let new = self.with_changes(policy.uid, next.or_else(|| old.cloned())?);
        if old == Some(&new) {
            return None;
        }
        let (stage, of) = (new.stage, policy.limits.canary.len());
        let news = match () {
            () if old.is_some_and(|it| it.base == new.base && it.through != new.through) => {
                format!(" goes on as it is after revision {}", new.through)
            }
            () if new.outcome == Some(Outcome::Failed) => {
                " is Stopped; the change has failed".to_owned()
            }
            () if stage > of => " has passed its last stage".to_owned(),
            () => format!(": stage {stage} of {of}, {}", new.stand.as_str()),
        };
        let text = if is_news {
            format!("the rollout of policy {}{news}", policy.name)
        } else {
            String::new()
        };
        Some(Decision { uid: policy.uid, command: self.write(policy, &new), text })
    }

    /// Freezes what a policy covers where too much of it has failed, and says so.
    pub(super) fn brake(&self, policy: &Policy, now: Millis) -> Option<Vec<Decision>> {
        let most = policy.limits.max_failed?.at_most(self.rules.total(policy.uid));
        let failed = self.recent.values().filter(|recent| {
            recent.standing == Some(Standing::Failed)
                && recent.opened.under.iter().any(|cover| cover.policy == policy.uid)
        });
        let failed = count(failed.count());
        let known = policy.position.as_ref().map_or(0, |position| position.failed);
        if failed <= most || failed <= known {
            return None;
        }
        let text = format!(
            "policy {}: {failed} have failed, more than {most}; its objects are frozen",
            policy.name
        );
        let targets = match &policy.limits.selector {
            Some(selector) => Targets::Selector(Selector::clone(selector)),
            None => Targets::All,
        };
        let freeze = Decision { uid: policy.uid, command: Command::Freeze { targets }, text };
        let noted = Position { failed, ..Position::of(policy, now) };
        let text = format!("policy {}: {failed} failures are recorded", policy.name);
        let note = Decision { uid: policy.uid, command: self.write(policy, &noted), text };
        Some(vec![freeze, note])
    }

    fn write(&self, policy: &Policy, position: &Position) -> Command {
        let (set, unset) = position.write(policy.position.as_ref());
        let module = ENGINE_MODULE.to_owned();
        let (term, uid, revision) = (self.term, policy.uid, policy.revision);
        Command::Decide { term, module, uid, revision, set, unset }
    }

    /// What is to be committed and told, since it was asked last.
    pub fn decisions(&mut self) -> Vec<Decision> {
        std::mem::take(&mut self.decisions)
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
