//! What the gate has the quorum write: the position of a rollout, and freezes.

use std::collections::BTreeSet;

use super::{ASK_AGAIN_MS, Decision, Gate, Standing};
use crate::{
    model::{
        command::{Command, Targets},
        id::Uid,
        selector::Selector,
        time::Millis,
    },
    store::policy::{
        Policy, Position,
        ledger::Cover,
        manifest::ENGINE_MODULE,
        recent::Recent,
        rollout::{Facts, advance, baked_at},
    },
};

impl Gate {
    /// Says what is to be written about rollouts, and what is to be frozen; the policies of which
    /// too much has failed.
    pub(super) fn decide(&mut self, now: Millis) -> BTreeSet<Uid> {
        let rules = self.rules.clone();
        let mut braked = BTreeSet::new();
        for policy in rules.policies() {
            let baked_at = baked_at(policy).map(|at| self.ahead.steady(at));
            self.wake = self.wake.min(baked_at.unwrap_or(Millis::NEVER));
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

    fn roll(&self, policy: &Policy, now: Millis) -> Option<Decision> {
        if policy.limits.canary.is_empty() {
            return None;
        }
        let of = |under: &[Cover]| under.iter().any(|cover| cover.policy == policy.uid);
        let waiters = self.waiters.values().filter(|waiter| of(&waiter.under));
        let newest = waiters.clone().map(|waiter| waiter.revision).max();
        let base = policy.position.as_ref().map(|position| position.base).unwrap_or_default();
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
            failed.map(|it| it.0).chain(&self.silent).filter(|it| ours(it)).collect();
        let total = self.rules.total(policy.uid);
        let allowed = policy.limits.max_failed.map_or(0, |it| it.at_most(total));
        // An operator has thawed the objects after so many failures.
        let accepted = policy.position.as_ref().map_or(0, |it| it.failed);
        let facts = Facts {
            total,
            is_broken: count(broken.len()) > allowed.max(accepted),
            begun: count(ledger.begun(policy.uid, base)),
            under_way: count(holding.count() + pending.count()),
            waiting: count(waiters.count()),
            newest: newest.unwrap_or_default(),
            now,
        };
        let position = advance(policy, &facts)?;
        let (stage, of) = (position.stage, policy.limits.canary.len());
        let text = if stage > of {
            format!("the rollout of policy {} has passed its last stage", policy.name)
        } else {
            let stand = position.stand.as_str();
            format!("the rollout of policy {}: stage {stage} of {of}, {stand}", policy.name)
        };
        Some(Decision { uid: policy.uid, command: self.write(policy, &position), text })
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
        let position = policy.position.clone().unwrap_or_else(|| Position::none(policy, now));
        let noted = Position { failed, ..position };
        let text = format!("policy {}: {failed} failures are recorded", policy.name);
        let note = Decision { uid: policy.uid, command: self.write(policy, &noted), text };
        Some(vec![freeze, note])
    }

    fn write(&self, policy: &Policy, position: &Position) -> Command {
        let (set, unset) = position.write();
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
