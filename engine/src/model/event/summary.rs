//! Summarises the successful steps of a node that changes many resources at once. Each step would
//! otherwise be two events on every member, and a few large nodes would push out all other events.

use std::collections::BTreeMap;

use super::{EventKind, Happening};
use crate::model::{
    id::{AttemptId, Revision, Uid},
    time::Millis,
};

/// Most steps of one mutation that have events of their own in one period.
pub const LISTED_STEPS_MAX: usize = 32;
/// The longest period, in milliseconds. It also ends when the object converges or has a new Cfg.
const PERIOD_MS: u64 = 60_000;

/// The steps of one object since a moment.
#[derive(Debug, Default)]
struct Period {
    since: Millis,
    revision: Option<Revision>,
    /// By mutation: how many steps have begun, and how many are done without an event.
    counts: BTreeMap<String, (usize, usize)>,
}

/// Decides which happenings become events. Failures always do.
#[derive(Debug, Default)]
pub struct StepSummary {
    periods: BTreeMap<Uid, Period>,
    /// The attempts in flight that have no events, each with its object.
    unlisted: BTreeMap<AttemptId, Uid>,
}

impl Period {
    fn summaries(self, uid: Uid) -> impl Iterator<Item = Happening> {
        let done = self.counts.into_iter().filter(|it| it.1.1 > 0);
        done.map(move |(mutation, (_, count))| Happening {
            kind: EventKind::StepDone,
            uid: Some(uid),
            revision: self.revision,
            attempt: None,
            text: format!("{mutation} is done for {count} more"),
        })
    }
}

impl StepSummary {
    /// Takes what the decider of a node's own lane says, and adds the events for it to `events`.
    pub fn take(&mut self, happening: Happening, now: Millis, events: &mut Vec<Happening>) {
        let Some(uid) = happening.uid else { return events.push(happening) };
        if happening.kind == EventKind::Converged {
            // An attempt that was given up has had no last event.
            self.unlisted.retain(|_, of| *of != uid);
        }
        let is_over = |it: &Period| {
            happening.kind == EventKind::Converged
                || it.revision != happening.revision
                || now >= it.since.after_ms(PERIOD_MS)
        };
        if self.periods.get(&uid).is_some_and(is_over) {
            events.extend(self.periods.remove(&uid).into_iter().flat_map(|it| it.summaries(uid)));
        }
        if self.is_listed(uid, &happening, now) {
            events.push(happening);
        }
    }

    fn counts(
        &mut self,
        (uid, revision): (Uid, Option<Revision>),
        mutation: &str,
        now: Millis,
    ) -> &mut (usize, usize) {
        let new = || Period { since: now, revision, ..Period::default() };
        self.periods.entry(uid).or_insert_with(new).counts.entry(mutation.to_owned()).or_default()
    }

    fn is_listed(&mut self, uid: Uid, happening: &Happening, now: Millis) -> bool {
        // The text begins with the step, such as `file/Create(motd)`.
        let step = happening.text.split(' ').next().and_then(|it| it.split_once('('));
        let Some(((mutation, _), attempt)) = step.zip(happening.attempt.as_ref()) else {
            return true;
        };
        match happening.kind {
            EventKind::AttemptStarted => {
                let (begun, _) = self.counts((uid, happening.revision), mutation, now);
                *begun += 1;
                let is_listed = *begun <= LISTED_STEPS_MAX;
                self.unlisted.extend((!is_listed).then(|| (attempt.clone(), uid)));
                is_listed
            }
            EventKind::StepDone if self.unlisted.remove(attempt).is_some() => {
                self.counts((uid, happening.revision), mutation, now).1 += 1;
                false
            }
            EventKind::AttemptFailed => {
                self.unlisted.remove(attempt);
                true
            }
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::id::Name;

    fn happening(kind: EventKind, number: usize, text: &str) -> Happening {
        let attempt = AttemptId::derive(&Name::constant("n1"), 1, number as u64);
        Happening {
            kind,
            uid: Some(Uid::from_bytes([1; 16])),
            revision: Some(Revision::new(5)),
            attempt: (kind != EventKind::Converged).then_some(attempt),
            text: text.to_owned(),
        }
    }

    /// The texts of the events of so many steps, of which the last ends as `last`.
    fn texts(summary: &mut StepSummary, steps: usize, last: EventKind) -> Vec<String> {
        let mut events = Vec::new();
        let mut take = |kind, number, text: &str| {
            summary.take(happening(kind, number, text), Millis::ZERO, &mut events);
        };
        for number in 1..=steps {
            take(EventKind::AttemptStarted, number, &format!("file/Create(f{number}) started"));
        }
        for number in 1..=steps {
            let kind = if number == steps { last } else { EventKind::StepDone };
            take(kind, number, &format!("file/Create(f{number}) ended"));
        }
        take(EventKind::AttemptStarted, 0, "service/Start(web) started");
        take(EventKind::Converged, 0, "converged");
        events.into_iter().map(|it| it.text).collect()
    }

    #[test]
    fn steps_beyond_the_limit_are_counted_and_failures_are_kept() {
        let (summary, most) = (&mut StepSummary::default(), LISTED_STEPS_MAX);
        let (start, converged) = ("service/Start(web) started", "converged");
        assert_eq!(texts(summary, most, EventKind::StepDone)[2 * most..], [start, converged]);
        assert_eq!(
            texts(summary, most + 1, EventKind::StepDone)[2 * most..],
            [start, "file/Create is done for 1 more", converged]
        );
        assert_eq!(
            texts(summary, 300, EventKind::AttemptFailed)[2 * most..],
            ["file/Create(f300) ended", start, "file/Create is done for 267 more", converged]
        );
        assert!(summary.periods.is_empty() && summary.unlisted.is_empty());
    }

    #[test]
    fn a_node_that_never_converges_has_its_steps_listed_again() {
        let (mut summary, mut events) = (StepSummary::default(), Vec::new());
        for (number, at) in (0..=LISTED_STEPS_MAX).map(|it| (it, 0)).chain([(99, PERIOD_MS)]) {
            let started = happening(EventKind::AttemptStarted, number, "file/Repair(a) started");
            summary.take(started, Millis::new(at), &mut events);
        }
        assert_eq!(events.len(), LISTED_STEPS_MAX + 1);
    }
}
