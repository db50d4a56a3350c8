//! Says what the leader is to write next about the rollout of a policy with the default scope.
//!
//! | position | what is so | next |
//! |---|---|---|
//! | none | a step waits | stage 1, open |
//! | any | a later write has a step that waits, and so has its own change | it goes on |
//! | failed, paused, baking, or a canary under way | a later write has a step | it goes on |
//! | any | only later writes have steps that wait | stage 1, open, anew |
//! | ... | the only one of them has `--now` | past the last stage, anew |
//! | any | too many canaries have failed, or they have recovered | the same, with that outcome |
//! | held, failed, abandoned or undone | | it stays |
//! | open | a step waits, the stage is used up, all begun have arrived | see below |
//! | ... | the stage bakes | baking |
//! | ... | the stage pauses | paused |
//! | ... | neither | the next stage, open |
//! | baking | a canary has failed or is lost | the same stage, open until it has recovered |
//! | baking | the leader has not watched all of it | baking, anew |
//! | baking | the time is over | the next stage, open |
//! | paused | a person wrote `/resume` | the next stage, open |
//! | open, past the last stage | | it stays: nothing is held back |
//! | ... | too many have failed after they converged, and steps wait | failed |

use std::time::Duration;

use super::{Outcome, Policy, Position, Stand, Then};
use crate::model::{batch::REPORT_MS, id::Revision, time::Millis};

/// The least and the most time after an undo in which its canaries ask for their steps, in
/// milliseconds. Until then no other rollout begins.
pub(super) const UNDO_MS: [u64; 2] = [3_000, 30_000];

/// What a rollout goes by.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Facts {
    /// The objects that its policy covers.
    pub(super) total: u32,
    /// The objects that it has begun with.
    pub(super) begun: u32,
    /// Those of them that have not arrived.
    pub(super) under_way: u32,
    /// Whether more of them have failed or are disconnected than the policy allows.
    pub(super) is_broken: bool,
    /// The same without those that are disconnected for their step.
    pub(super) has_failed: bool,
    /// The same for those that had converged, and then failed.
    pub(super) has_relapsed: bool,
    /// Whether enough of them are known to have converged.
    pub(super) has_recovered: bool,
    /// Steps that wait for it.
    pub(super) waiting: u32,
    /// Those of them that belong to its change, on objects that it has yet to begin with.
    pub(super) own: u32,
    /// Those that look the same, but whose objects were written since it last looked.
    pub(super) repeated: u32,
    /// Those of both kinds that something other than a policy holds back.
    pub(super) parked: u32,
    /// Those of objects that wait with both its change and another.
    pub(super) mixed: u32,
    /// Those and the ones that belong to another change.
    pub(super) others: u32,
    /// Whether one of its steps waits that none of its canaries has got.
    pub(super) has_untried: bool,
    /// Whether it waits for one of the others, or for the place that such an object holds.
    pub(super) is_stuck: bool,
    /// The newest revision among the objects of the steps that wait.
    pub(super) newest: Revision,
    /// Whether a batch scheduler judges one of the objects that it has begun with.
    pub(super) has_scheduler: bool,
    pub(super) now: Millis,
    /// Since when the leader has been watching.
    pub(super) watched_since: Millis,
}

/// Whether steps wait of a write with `--now` for which no rollout has begun.
fn has_urgent_steps(position: &Position, facts: &Facts) -> bool {
    position.urgent.is_some_and(|it| position.base < it && it <= facts.newest)
}

fn begin(policy: &Policy, facts: &Facts) -> Position {
    let earlier = Position::of(policy, facts.now);
    // Another base, so that the canaries of the earlier rollout do not count.
    let latest = facts.newest.max(earlier.through);
    let base = if latest > earlier.base { latest } else { policy.revision };
    // It does not depend on the revision, so that a plan has the same order as its write.
    let drawn = xxhash_rust::xxh3::xxh3_64(&earlier.seed.to_le_bytes());
    // A correction goes to the same canaries first.
    let is_correction = earlier.outcome.is_some_and(|it| it != Outcome::Undone);
    // So does a write that the canaries of an unfinished first stage may have got already.
    let is_tried = earlier.stage == 1
        && earlier.outcome.is_none()
        && earlier.through > earlier.base
        && facts.begun > 0;
    // An order in which nothing has begun may be that of a correction.
    let is_unused = policy.position.is_some() && earlier.stage == 1 && facts.begun == 0;
    let keeps_order = is_correction || is_tried || is_unused;
    let follows = if facts.begun > 0 { Some(earlier.base) } else { earlier.follows };
    // A write with `--now` takes no step of an earlier change past the stages.
    let is_urgent = has_urgent_steps(&earlier, facts)
        && facts.own + facts.mixed == 0
        && !facts.has_untried
        && (facts.repeated == 0 || !is_correction);
    Position {
        base,
        through: base,
        seed: if keeps_order { earlier.seed } else { drawn },
        follows: follows.filter(|_| keeps_order && !earlier.changes.is_empty()),
        stage: if is_urgent { policy.limits.canary.len() + 1 } else { 1 },
        since: facts.now,
        is_held: earlier.is_held,
        urgent: earlier.urgent.filter(|_| is_urgent),
        unproven: if is_urgent { earlier.unproven } else { <_>::default() },
        ..Position::default()
    }
}

/// Whether a rollout keeps its place although later writes have steps that wait.
fn continues(policy: &Policy, position: &Position, facts: &Facts) -> bool {
    match position.outcome {
        Some(Outcome::Undone) => {
            let [is_early, is_recent] = UNDO_MS.map(|it| facts.now < position.since.after_ms(it));
            let is_due = is_early || is_recent && !facts.has_recovered || facts.under_way > 0;
            facts.own > 0 || is_due && facts.newest <= position.through
        }
        Some(Outcome::Outdated) if position.stand != Stand::Paused => false,
        Some(Outcome::Failed) => true,
        None if position.stand != Stand::Open && !position.changes.is_empty() => true,
        None if facts.is_stuck && !facts.is_broken => false,
        outcome => {
            let is_staging = position.is_staging(policy);
            let stage = position.stage.checked_sub(1).and_then(|it| policy.limits.canary.get(it));
            let is_full = stage.is_some_and(|it| facts.begun >= it.most.at_least(facts.total));
            let is_closed = position.is_held
                || position.is_stopped()
                || is_full
                || position.stand != Stand::Open;
            // After its stages it may have ended long ago, and the same change is made again.
            let is_awaited = facts.own > 0
                || (is_staging || position.is_held) && facts.repeated > 0
                || is_closed && facts.mixed > 0;
            // A member that stays down must not hold up all other changes.
            let is_awaited = is_awaited && (is_closed || facts.own + facts.repeated > facts.parked);
            !position.changes.is_empty()
                && (is_awaited || is_staging && outcome.is_none() && facts.under_way > 0)
        }
    }
}

/// Where a rollout goes from where it is; `None`: it stays.
pub(super) fn advance(policy: &Policy, facts: &Facts) -> Option<Position> {
    let Some(position) = &policy.position else {
        return (facts.waiting > 0).then(|| begin(policy, facts));
    };
    let is_newer = facts.newest > position.through;
    let is_due = is_newer || facts.others > 0 || position.outcome == Some(Outcome::Outdated);
    if facts.waiting > 0 && is_due && !continues(policy, position, facts) {
        return Some(begin(policy, facts));
    }
    if has_urgent_steps(position, facts) {
        return Some(Position { urgent: None, ..position.clone() });
    }
    let stand = if position.stand == Stand::Baking { Stand::Open } else { position.stand };
    let with = |outcome| Some(Position { stand, outcome, ..position.clone() });
    let can_fail = position.is_staging(policy) && !position.changes.is_empty();
    match position.outcome {
        Some(Outcome::Undone) => None,
        _ if is_newer => Some(Position { through: facts.newest, ..position.clone() }),
        Some(Outcome::Abandoned) => None,
        // Its change was taken back, and its pause must not hold a later one.
        Some(Outcome::Outdated) if position.stand == Stand::Paused && facts.waiting == 0 => {
            let [least, most] = UNDO_MS;
            let is_gone =
                facts.now >= position.since.after_ms(least).max(facts.watched_since.after_ms(most));
            is_gone.then(|| position.at(Stand::Open, facts.now))
        }
        None if facts.has_failed && can_fail => with(Some(Outcome::Failed)),
        None if facts.has_relapsed && facts.own > 0 && position.skipped_for().is_none() => {
            with(Some(Outcome::Failed))
        }
        Some(Outcome::Failed) => with(None).filter(|_| facts.has_recovered),
        _ => next_stand(policy, position, facts),
    }
}

fn next_stand(policy: &Policy, position: &Position, facts: &Facts) -> Option<Position> {
    let (stage, now) = (policy.limits.canary.get(position.stage.checked_sub(1)?)?, facts.now);
    let pause = |since| Position { passed: policy.resume, ..position.at(Stand::Paused, since) };
    // The bake lasts until the scheduler's verdict on all of it has been reported.
    let is_late = facts.has_scheduler && !position.changes.is_empty();
    let bake = || position.at(Stand::Baking, now.after_ms(if is_late { REPORT_MS } else { 0 }));
    match (position.stand, stage.then) {
        (Stand::Open, Then::Bake(span)) if facts.is_broken && !span.is_zero() => None,
        (Stand::Baking, Then::Bake(_)) if facts.is_broken => Some(position.at(Stand::Open, now)),
        (Stand::Baking, Then::Bake(_)) if position.since < facts.watched_since => Some(bake()),
        _ if position.is_held => None,
        (Stand::Open, then) => {
            let used_up = facts.begun >= stage.most.at_least(facts.total);
            (facts.waiting > 0 && used_up && facts.under_way == 0).then(|| match then {
                Then::Bake(Duration::ZERO) => position.next_stage(now),
                Then::Bake(_) => bake(),
                Then::Pause => pause(now),
            })
        }
        (Stand::Baking, Then::Bake(span)) => {
            (now >= position.since.after(span)).then(|| position.next_stage(now))
        }
        // The policy was changed meanwhile: what it says now holds.
        (Stand::Baking, Then::Pause) => Some(pause(position.since)),
        (Stand::Paused, Then::Bake(_)) => Some(position.at(Stand::Baking, position.since)),
        (Stand::Paused, Then::Pause) => {
            let resumed = policy.resume.is_some() && policy.resume != position.passed;
            resumed.then(|| position.next_stage(now))
        }
    }
}

/// When a rollout that bakes goes on.
pub(super) fn baked_at(policy: &Policy) -> Option<Millis> {
    let position = policy.position.as_ref()?;
    let stage = policy.limits.canary.get(position.stage.checked_sub(1)?)?;
    match (position.stand, stage.then) {
        (Stand::Baking, Then::Bake(span)) => Some(position.since.after(span)),
        (Stand::Open | Stand::Paused | Stand::Baking, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::id::{ClusterId, Name, Uid},
        store::policy::{Limits, stages},
    };

    fn policy(canary: &str, position: Option<Position>) -> Policy {
        let canary = stages(canary).unwrap();
        Policy {
            uid: Uid::derive(ClusterId::new(1), Revision::new(1), 0),
            name: Name::new("p").unwrap(),
            revision: Revision::new(1),
            limits: Limits { canary, ..Limits::default() },
            resume: None,
            position,
        }
    }

    fn at(stage: usize, stand: Stand, since: u64) -> Position {
        let since = Millis::new(since);
        let base = Revision::new(5);
        Position { base, through: base, seed: 7, stage, stand, since, ..Position::default() }
    }

    fn facts(begun: u32, under_way: u32, waiting: u32, now: u64) -> Facts {
        let newest = Revision::new(5);
        let now = Millis::new(now);
        Facts { total: 100, begun, under_way, waiting, newest, now, ..Facts::default() }
    }

    /// Each row of the table.
    #[test]
    fn a_rollout_goes_on_as_its_table_says() {
        let canary = "1 pause, 10% 10s, 50%";
        let broken = Facts { is_broken: true, ..facts(10, 0, 3, 10_000) };
        for (from, facts, to) in [
            (None, facts(0, 0, 0, 9), None),
            (None, facts(0, 0, 3, 9), Some((1, Stand::Open, 9))),
            (Some((1, Stand::Open, 0)), facts(0, 0, 3, 9), None),
            (Some((1, Stand::Open, 0)), facts(1, 1, 3, 9), None),
            (Some((1, Stand::Open, 0)), facts(1, 0, 0, 9), None),
            (Some((1, Stand::Open, 0)), facts(1, 0, 3, 9), Some((1, Stand::Paused, 9))),
            (Some((1, Stand::Paused, 0)), facts(1, 0, 3, 99_999), None),
            (Some((2, Stand::Open, 0)), facts(9, 0, 3, 9), None),
            (Some((2, Stand::Open, 0)), facts(10, 0, 3, 9), Some((2, Stand::Baking, 9))),
            (Some((2, Stand::Baking, 0)), facts(10, 0, 3, 9_999), None),
            (Some((2, Stand::Baking, 0)), facts(10, 0, 3, 10_000), Some((3, Stand::Open, 10_000))),
            (Some((2, Stand::Baking, 0)), broken, Some((2, Stand::Open, 10_000))),
            (Some((2, Stand::Open, 0)), broken, None),
            (Some((3, Stand::Open, 0)), facts(50, 0, 3, 9), Some((4, Stand::Open, 9))),
            (Some((4, Stand::Open, 0)), facts(99, 0, 1, 9), None),
            (Some((2, Stand::Paused, 5)), facts(10, 0, 3, 9), Some((2, Stand::Baking, 5))),
            (Some((1, Stand::Baking, 5)), facts(10, 0, 3, 9), Some((1, Stand::Paused, 5))),
        ] {
            let position = from.map(|(stage, stand, since)| at(stage, stand, since));
            let next = advance(&policy(canary, position), &facts);
            let found = next.map(|next| (next.stage, next.stand, next.since.get()));
            assert_eq!(found, to, "{from:?} {facts:?}");
        }
    }

    #[test]
    fn a_relapse_stops_a_rollout_after_its_last_stage() {
        let last = Position { changes: ["a".to_owned()].into(), ..at(2, Stand::Open, 0) };
        for (has_relapsed, own, stops) in [(true, 3, true), (true, 0, false), (false, 3, false)] {
            let facts = Facts { has_failed: true, has_relapsed, own, ..facts(2, 1, own, 9) };
            let next = advance(&policy("1 20s", Some(last.clone())), &facts);
            assert_eq!(next.is_some_and(|it| it.is_stopped()), stops, "{facts:?}");
        }
    }

    #[test]
    fn a_bake_waits_for_the_last_report_of_a_scheduler() {
        let open = Position { changes: ["a".to_owned()].into(), ..at(1, Stand::Open, 0) };
        let facts = Facts { has_scheduler: true, ..facts(1, 0, 3, 9) };
        let baking = advance(&policy("1 20s", Some(open)), &facts);
        assert_eq!(baked_at(&policy("1 20s", baking)), Some(Millis::new(20_009 + REPORT_MS)));
    }

    #[test]
    fn a_paused_rollout_goes_on_when_resume_is_written_anew() {
        let paused = Position { passed: Some(1), ..at(1, Stand::Paused, 0) };
        for (resume, goes) in [(None, false), (Some(1), false), (Some(2), true)] {
            let policy = Policy { resume, ..policy("1 pause", Some(paused.clone())) };
            let next = advance(&policy, &facts(1, 0, 3, 9));
            assert_eq!(next.map(|next| next.stage), goes.then_some(2), "{resume:?}");
        }
    }

    #[test]
    fn a_write_before_the_first_canary_keeps_the_order() {
        let later = Facts { newest: Revision::new(6), ..facts(0, 0, 3, 9) };
        let next = advance(&policy("1 pause", Some(at(1, Stand::Open, 0))), &later).unwrap();
        assert_eq!((next.base, next.seed), (Revision::new(6), 7));
    }

    #[test]
    fn a_later_change_begins_anew_and_in_another_order() {
        let old = at(4, Stand::Open, 0);
        let later = Facts { newest: Revision::new(6), ..facts(99, 3, 1, 9) };
        let next = advance(&policy("1 pause", Some(old.clone())), &later).unwrap();
        assert_eq!((next.stage, next.stand, next.base), (1, Stand::Open, Revision::new(6)));
        assert_ne!(next.seed, old.seed);
    }
}
