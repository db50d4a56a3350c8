//! Holds back disruptive steps on voting members that the quorum needs.
//!
//! A step may begin if the other voters that are available form a majority. A voter is unavailable
//! while it does not keep up with the leader, is reported as not powered on, or is being disrupted.
//! A new leader waits first: it does not know which steps its predecessor has just finished.
//! So does a step on a member that is joining, which is a learner only until it has caught up.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    model::{
        id::{Name, Uid},
        manifest::{PathSpec, Type},
        members::{Condition, Member},
        mutation::Instance,
        object::Object,
        program::HOST_MODULE,
        time::{Millis, Moment},
    },
    store::policy::{Hold, On},
};

/// Until this time, in milliseconds since the Unix epoch, a member is not protected. Like all
/// paths below `/power`, only an admin may write it on a member.
pub const UNPROTECTED_UNTIL: &str = "/power/unprotectedUntilMs";
/// A disruptive step that changes one of these paths takes the machine down.
const MACHINE_PATHS: [&str; 2] = ["/physState", "/runState"];
/// How long after a disruptive step a member still counts as unavailable, in milliseconds. The
/// leader needs a few seconds to notice that it is gone.
const SETTLE_MS: u64 = 10_000;

/// What the leader knows about the voters.
#[derive(Debug)]
pub struct QuorumGuard {
    /// From this time on, the effects of an earlier leader's steps have been noticed.
    settled_at: Millis,
    /// Each voter, and whether it is healthy.
    voters: BTreeMap<Name, bool>,
    /// Each learner, and until when it counts as joining.
    learners: BTreeMap<Name, Millis>,
    /// Until when members count as disrupted.
    disrupted: BTreeMap<Name, Millis>,
    /// The nodes that were held since the last update.
    held: BTreeSet<Uid>,
}

impl QuorumGuard {
    /// The guard of a leader whose term begins now.
    pub fn new(now: Millis) -> Self {
        let (voters, learners, disrupted, held) = <_>::default();
        Self { settled_at: now.after_ms(SETTLE_MS), voters, learners, disrupted, held }
    }

    /// Replaces the learners. A new one counts as joining until a moment after it has caught up.
    pub fn update_learners(&mut self, members: &[Member], now: Millis) {
        let learners = members.iter().filter(|it| !it.votes).map(|member| {
            let is_behind = matches!(member.condition, Condition::Behind(_));
            let known = self.learners.get(&member.name).filter(|it| !is_behind || **it <= now);
            (member.name.clone(), known.copied().unwrap_or(now.after_ms(SETTLE_MS)))
        });
        self.learners = learners.collect();
    }

    /// Replaces the voters. Returns the nodes that were held, which must be decided again.
    pub fn update(&mut self, voters: BTreeMap<Name, bool>) -> BTreeSet<Uid> {
        self.disrupted.retain(|it, _| voters.contains_key(it) || self.learners.contains_key(it));
        self.voters = voters;
        std::mem::take(&mut self.held)
    }

    /// Records that a disruptive step on an object begins, or is still in progress.
    pub fn note_disruption(&mut self, object: &Object, now: Millis) {
        if self.is_member(object) {
            self.disrupted.insert(object.key.name.clone(), now.after_ms(SETTLE_MS));
        }
    }

    /// Why a step must wait, if it must.
    pub fn hold(&mut self, object: &Object, step: &Instance, now: Moment) -> Option<Hold> {
        // Replacing the program of a module leaves the member running.
        if !step.mutation.disruptive
            || step.mutation.id.module.as_str() == HOST_MODULE
            || !self.is_member(object)
            || is_unprotected(object, now.ahead.day(now.steady))
        {
            return None;
        }
        let stops_machine = step.changes().any(|(path, _)| MACHINE_PATHS.contains(&path.as_str()));
        let why = self.objection(&object.key.name, stops_machine, now.steady)?;
        self.held.insert(object.uid);
        Some(Hold::new("", On::Quorum, why))
    }

    fn is_member(&self, object: &Object) -> bool {
        let name = &object.key.name;
        object.key.is_node() && (self.voters.contains_key(name) || self.learners.contains_key(name))
    }

    fn objection(&self, name: &Name, stops_machine: bool, now: Millis) -> Option<String> {
        if let Some(until) = self.learners.get(name).filter(|_| !self.voters.contains_key(name)) {
            return (now < *until).then(|| format!("the quorum may need {name}, which is joining"));
        }
        let spare = self.voters.len().saturating_sub(1) / 2;
        let is_disrupted = |voter| self.disrupted.get(voter).is_some_and(|until| now < *until);
        let unavailable: Vec<&str> = self
            .voters
            .iter()
            .filter(|(voter, is_healthy)| *voter != name && (!**is_healthy || is_disrupted(*voter)))
            .map(|(voter, _)| voter.as_str())
            .collect();
        let cause = match spare {
            // Here a step would wait for ever, so only one that is known to stop the member does.
            0 if !stops_machine => return None,
            0 => "it has fewer than three voters".to_owned(),
            _ if unavailable.len() >= spare => {
                format!("down or being disrupted: {}", unavailable.join(", "))
            }
            _ if now < self.settled_at => "the leader changed a few seconds ago".to_owned(),
            _ => return None,
        };
        Some(format!(
            "the quorum needs {name} ({cause}); an admin can force the step with `kraken cluster \
             unprotect {name}`"
        ))
    }
}

/// The declaration of [`UNPROTECTED_UNTIL`].
pub fn path_spec() -> PathSpec {
    PathSpec::input(UNPROTECTED_UNTIL, Type::Int { min: 0, max: i64::MAX })
        .unit("ms")
        .doc("Until this Unix time, a member may be disrupted although the quorum needs it.")
}

/// Whether an admin has lifted the protection of a member at this wall-clock time.
pub fn is_unprotected(node: &Object, now: Millis) -> bool {
    node.cfg.count(UNPROTECTED_UNTIL).is_some_and(|until| now.get() < until)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_waits_unless_the_other_voters_are_a_majority() {
        // The first voter asks. Each is up, down, being disrupted (x), or settled after that.
        for (voters, stops_machine, waits) in [
            ("u", true, true),
            ("u", false, false),
            ("uu", true, true),
            ("uuu", true, false),
            ("duu", true, false),
            ("xuu", true, false),
            ("uud", true, true),
            ("uud", false, true),
            ("uux", true, true),
            ("uus", true, false),
            ("uuud", true, true),
            ("uuuud", true, false),
            ("uuuxd", true, true),
        ] {
            let (mut guard, now) = (QuorumGuard::new(Millis::ZERO), Millis::new(SETTLE_MS));
            for (number, state) in voters.char_indices() {
                let name = Name::new(format!("m{number}")).unwrap();
                guard.voters.insert(name.clone(), state != 'd');
                if matches!(state, 'x' | 's') {
                    guard.disrupted.insert(name, now.after_ms((state == 'x').into()));
                }
            }
            let objection = guard.objection(&Name::constant("m0"), stops_machine, now);
            assert_eq!(objection.is_some(), waits, "{voters}: {objection:?}");
        }
    }

    #[test]
    fn a_learner_is_protected_only_while_it_joins() {
        let (mut guard, name) = (QuorumGuard::new(Millis::ZERO), Name::constant("m2"));
        for (ms, condition, waits) in [
            (0, Condition::Unknown, true),
            (SETTLE_MS - 1, Condition::Behind(5_000), true),
            (2 * SETTLE_MS - 2, Condition::Up, true),
            (2 * SETTLE_MS - 1, Condition::Up, false),
            (3 * SETTLE_MS, Condition::Behind(5_000), false),
        ] {
            let now = Millis::new(ms);
            guard.update_learners(&[Member { name: name.clone(), votes: false, condition }], now);
            assert_eq!(guard.objection(&name, true, now).is_some(), waits, "{ms}");
        }
    }

    #[test]
    fn a_new_leader_waits_until_earlier_steps_show() {
        let mut guard = QuorumGuard::new(Millis::ZERO);
        guard.update(["m1", "m2", "m3"].map(|name| (Name::constant(name), true)).into());
        let waits = |ms| guard.objection(&Name::constant("m1"), true, Millis::new(ms)).is_some();
        assert!(waits(SETTLE_MS - 1));
        assert!(!waits(SETTLE_MS));
    }
}
