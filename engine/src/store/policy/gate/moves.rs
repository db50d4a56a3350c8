//! Policies for the moves of groups. A move is over when it is applied, so its intent is opened and
//! closed at once; the member then holds its place until it is well, or gone. A replacement is
//! counted to the successor, which is what a rollout has to prove.

use std::{collections::BTreeSet, sync::Arc};

use super::{Decision, Gate, Grant, Standing, Waiter};
use crate::{
    model::{
        batch::Occupancy,
        command::Intent,
        id::{AttemptId, Name, Revision, Term, Uid},
        object::Object,
        time::Millis,
        workload::{Action, Cause, DIGEST_REVISION, GROUPS_MODULE, Move},
    },
    store::policy::{Candidate, Hold, Rules, ledger::RETIREMENT, rules::NO_ROLLOUT, tally::Tally},
};

/// The gate for one round of moves. It keeps nothing: all is counted from the ledger.
pub struct MoveGate {
    gate: Gate,
    tally: Tally,
    now: Millis,
}

fn rollout_of(group: &Object, cause: Cause) -> Revision {
    group
        .cfg
        .count(DIGEST_REVISION)
        .filter(|_| cause == Cause::Rollout)
        .map_or(NO_ROLLOUT, Revision::new)
}

impl MoveGate {
    /// `unsettled`: all members that are not well. `now` is the time of day.
    pub fn new<'a>(
        rules: &Arc<Rules>,
        term: Term,
        unsettled: impl Iterator<Item = (&'a Object, Standing)>,
        now: Millis,
    ) -> Self {
        let mut gate = Gate::default();
        gate.govern(rules.clone(), term);
        gate.recent.values_mut().for_each(|recent| recent.standing = Some(Standing::Settled));
        for (object, standing) in unsettled {
            gate.recent.entry(object.uid).and_modify(|recent| recent.standing = Some(standing));
            gate.ailing.insert(object.uid, rules.covering(object));
        }
        let mut tally = gate.tally(now);
        tally.brake(
            rules.policies().filter(|it| gate.brake(it, now).is_some()).map(|it| it.uid).collect(),
        );
        Self { gate, tally, now }
    }

    /// Lets a move through, which counts from then on.
    pub fn ask(&mut self, group: &Object, member: &Object, cause: Cause) -> Result<(), Hold> {
        let (Self { gate, tally, now }, uid) = (self, member.uid);
        let (module, under, revision) =
            (Name::constant(GROUPS_MODULE), gate.rules.covering(member), rollout_of(group, cause));
        let holds = gate.recent.get(&uid).is_some_and(|recent| recent.holds(*now));
        let candidate = Candidate {
            uid,
            revision,
            module: &module,
            under: &under,
            holds,
            ails: gate.ailing.contains_key(&uid),
        };
        let verdict = tally
            .admits(&gate.rules, &candidate, *now)
            .map(|()| tally.add(&gate.rules, &candidate, *now));
        match verdict {
            _ if cause != Cause::Rollout => {}
            Ok(()) => {
                drop(gate.granted.insert(uid, Grant { module, under, used: true }));
            }
            Err(_) => {
                drop(gate.waiters.insert(
                    (0, uid),
                    Waiter {
                        module,
                        under,
                        revision,
                        changes: BTreeSet::new(),
                        hold: None,
                        is_parked: false,
                        occupancy: Occupancy::default(),
                    },
                ));
            }
        }
        verdict
    }

    /// What is to be written of the policies that moves wait for, or that have seen too many fail.
    pub fn decisions(mut self) -> Vec<Decision> {
        let mut ours = self.gate.decide(self.now);
        ours.extend(
            self.gate
                .waiters
                .values()
                .flat_map(|it| &it.under)
                .map(|cover| -> Uid { cover.policy }),
        );
        self.gate.decisions.retain(|decision| ours.contains(&decision.uid));
        self.gate.decisions
    }
}

impl Rules {
    /// The rules after moves, if they admit all.
    pub(crate) fn with_moves(
        &self,
        group: &Object,
        moves: Vec<(Object, &Move)>,
        (index, at): (Revision, Millis),
    ) -> Result<Self, Hold> {
        let (mut rules, mut attempts) = (self.clone(), Vec::new());
        let mut admission = rules.admission(at);
        for (count, (member, Move { action, cause })) in (0..).zip(moves) {
            let host = Name::constant(if matches!(action, Action::Retire(..)) {
                RETIREMENT
            } else {
                GROUPS_MODULE
            });
            let intent = Intent {
                uid: member.uid,
                mutation: GROUPS_MODULE.to_owned(),
                attempt: AttemptId::derive(&host, index.get(), count),
                host,
                ends_by: at,
                is_exempt: false,
            };
            admission.open(&Object { revision: rollout_of(group, *cause), ..member }, &intent)?;
            attempts.push(intent.attempt);
        }
        rules.close(&attempts);
        Ok(rules)
    }
}
