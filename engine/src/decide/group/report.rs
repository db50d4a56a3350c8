//! What people are told of a group or an application.

use std::collections::BTreeMap;

use super::{Group, Health, Member, Memory, Round, Scope, placing::PINNED, surplus::Orphan};
use crate::{
    model::{
        id::Uid,
        reason::ReasonCode,
        status::PhaseName,
        time::Millis,
        value::Value,
        workload::{ADDRESSES, called},
    },
    plan::planner::Planner,
    store::workload::spec::Order,
};

/// How soon a group that is not at rest is decided again, in milliseconds.
const AGAIN_MS: u64 = 1_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::decide) struct Report {
    pub(in crate::decide) phase: PhaseName,
    pub(in crate::decide) reason: String,
    pub(in crate::decide) reason_code: Option<ReasonCode>,
    pub(in crate::decide) attempts: u64,
    /// A time of day.
    pub(in crate::decide) next_retry: Option<Millis>,
    pub(in crate::decide) facts: Vec<(&'static str, Option<Value>)>,
    /// When it is to be decided again, if nothing changes.
    pub(in crate::decide) wake: Millis,
}

/// The time between two moments, as people say it.
pub(super) fn span(later: Millis, earlier: Millis) -> String {
    match later.get().saturating_sub(earlier.get()).div_ceil(1_000) {
        seconds @ ..=300 => format!("{seconds} s"),
        seconds => format!("{} min", seconds.div_ceil(60)),
    }
}

#[derive(Default)]
struct Counts<'a> {
    well: usize,
    outdated: usize,
    leaving: usize,
    worst: Option<&'a Member>,
    steady_at: Option<Millis>,
}

impl<'a> Round<'a> {
    fn counts(&self) -> Counts<'a> {
        let mut counts = Counts::default();
        for member in self.all.values().filter(|it| !it.is_retained) {
            let is_live = member.is_counted && !member.is_leaving;
            counts.well += usize::from(is_live && member.health == Health::Well);
            counts.outdated += usize::from(is_live && member.is_outdated);
            counts.leaving += usize::from(member.is_leaving);
            let is_given_up = member.is_leaving
                && member.health == Health::Lost
                && self.group.spec.order != Order::NeverBoth
                && !self.group.object.deleting;
            if member.health == Health::Well && !member.is_leaving {
                let at = Some(member.since.after_ms(self.group.spec.steady_ms))
                    .filter(|at| *at > self.now);
                counts.steady_at = counts.steady_at.into_iter().chain(at).min();
            } else if !is_given_up
                && counts.worst.is_none_or(|it| {
                    (!it.is_leaving, &it.health) < (!member.is_leaving, &member.health)
                })
            {
                counts.worst = Some(member);
            }
        }
        counts
    }

    fn about(&self, member: &Member) -> String {
        let (name, spec) = (&member.object.key.name, &self.group.spec);
        let site = member.site.as_ref().map_or_default(|site| format!(" on {}", called(site)));
        let how = match &member.health {
            _ if member.is_leaving => {
                return format!("{name}{site} is leaving: {}", member.health.why());
            }
            Health::Lost => format!(
                " no report for {}{}",
                span(self.now, member.since),
                if member.was_well && spec.is_application { ", and was READY" } else { "" }
            ),
            health => format!(": {}", health.why()),
        };
        let due = member
            .due(spec)
            .filter(|due| *due > self.now && member.is_counted && self.out.waits.is_empty());
        format!(
            "{name}{site}{how}{}",
            due.map_or_default(|due| format!("; replaced in {}", span(due, self.now)))
        )
    }

    /// The state of an application, and where it is.
    fn placed(&self) -> (&'static str, Option<String>) {
        let Some(best) = self.serving() else {
            return ("PENDING", None);
        };
        let state = match best.health {
            Health::Well => "READY",
            Health::Pending(_) => "PENDING",
            Health::Lost => "UNKNOWN",
            Health::Unready(_) | Health::Failed(_) => "UNWELL",
        };
        (state, best.site.as_ref().map(called))
    }

    /// The healthiest copy of an application.
    fn serving(&self) -> Option<&'a Member> {
        self.live.iter().copied().min_by_key(|it| (&it.health, it.object.created))
    }

    fn addresses(&self) -> Option<Value> {
        self.scope.world.dsc(self.serving()?.object.uid).value(ADDRESSES).cloned()
    }

    fn phase(&self, worst: Option<&Member>, retry: Option<Millis>, is_whole: bool) -> PhaseName {
        match worst.map(|it| &it.health) {
            _ if self.group.object.frozen.is_some() => PhaseName::Frozen,
            _ if retry.is_some() => PhaseName::BackingOff,
            _ if !self.out.moves.is_empty() || !self.pairs.is_empty() => PhaseName::InFlight,
            _ if !self.out.waits.is_empty() => PhaseName::Waiting,
            _ if is_whole => PhaseName::Converged,
            Some(Health::Unready(_) | Health::Failed(_) | Health::Lost) => PhaseName::Waiting,
            _ => PhaseName::InFlight,
        }
    }

    /// What the group waits for, and why an application is where it is.
    fn notes(&self, is_at_rest: bool) -> Vec<String> {
        let mut notes = self.out.waits.clone();
        notes.extend(self.retained_note());
        if is_at_rest {
            notes.extend(self.group.object.cfg.text("/placed/why").map(str::to_owned));
            notes.extend(self.is_pinned().then(|| PINNED.to_owned()));
        }
        notes
    }

    /// The number of orphans, and what to do with those that are kept.
    fn orphan_notes(&self, orphans: &BTreeMap<String, Orphan>) -> Vec<String> {
        let count = orphans.keys().next().map(|first| match orphans.len() {
            1 => format!("1 orphan: {first}"),
            count => format!("{count} orphans, such as {first}"),
        });
        let kept = orphans.iter().find(|(_, it)| it.is_kept).map(|(id, _)| {
            format!(
                "orphans from before the restore are kept; destroy each at the provider, or run: \
                 kraken adopt {} --resource {id}",
                called(&self.group.object.key)
            )
        });
        count.into_iter().chain(kept).collect()
    }

    pub(super) fn report(
        &self,
        sized: Option<String>,
        orphans: &BTreeMap<String, Orphan>,
    ) -> Report {
        let (object, spec) = (&self.group.object, &self.group.spec);
        let Counts { well, outdated, leaving, worst, steady_at } = self.counts();
        let next_retry =
            self.tries.backs_off_until(spec, self.today()).filter(|_| !self.out.waits.is_empty());
        let is_whole =
            worst.is_none() && outdated == 0 && self.live.len() == self.target && !object.deleting;
        let phase = self.phase(worst, next_retry, is_whole);
        let is_at_rest = phase == PhaseName::Converged
            && sized.is_none()
            && orphans.is_empty()
            && !self.tries.is_any();
        let (head, facts) = if spec.is_application {
            let (state, place) = self.placed();
            (
                place.iter().fold(state.to_owned(), |state, place| format!("{state} on {place}")),
                vec![
                    ("/state", Some(state.into())),
                    ("/place", place.map(Into::into)),
                    (ADDRESSES, self.addresses()),
                ],
            )
        } else {
            let counts = [
                ("/counts/all", self.live.len()),
                ("/counts/well", well),
                ("/counts/outdated", outdated),
                ("/counts/leaving", leaving),
                ("/counts/orphans", orphans.len()),
            ];
            (
                format!("{well} of {} healthy", self.target),
                counts.map(|(path, count)| (path, Some(Value::count(count)))).into(),
            )
        };
        let rolled = (outdated > 0 && !spec.is_application)
            .then(|| format!("{} of {} updated", self.live.len() - outdated, self.target));
        let mut said: Vec<String> = [Some(head), rolled, worst.map(|it| self.about(it)), sized]
            .into_iter()
            .flatten()
            .collect();
        said.extend(self.orphan_notes(orphans));
        said.extend(self.notes(is_at_rest));
        let wake = if is_at_rest {
            self.series_end().map_or(Millis::NEVER, |end| end.max(self.now.after_ms(AGAIN_MS)))
        } else {
            self.now.after_ms(AGAIN_MS).min(steady_at.unwrap_or(Millis::NEVER))
        };
        Report {
            phase,
            reason: said.join("; "),
            reason_code: self.out.reason_code,
            attempts: self.tries.count,
            next_retry,
            facts,
            wake,
        }
    }
}

impl Group {
    /// All that is to be done, not only what comes next.
    pub(in crate::decide) fn foresee(
        &self,
        members: &BTreeMap<Uid, Member>,
        scope: Scope<'_>,
    ) -> Vec<String> {
        let (store, mut planner) = (scope.world.store, Planner::new());
        let (target, _) = super::size::target(self, scope.places, &mut None, scope.world.now);
        let live: Vec<&Member> =
            members.values().filter(|it| it.is_counted && !it.is_leaving).collect();
        let surplus = live.len().saturating_sub(target);
        let changed =
            live.iter().filter(|it| it.is_outdated || it.eviction.is_some()).skip(surplus);
        let (in_place, replaced): (Vec<&Member>, Vec<_>) = changed.partition(|it| {
            it.eviction.is_none() && self.is_in_place((store, scope.places), &mut planner, it)
        });
        let (moves, _) = self.decide(
            members,
            &mut Memory::default(),
            Scope { gate: None, places: &mut *scope.places, ..scope },
        );
        let pace = format!(", {} at a time", self.spec.surge);
        let counts = [
            (target.saturating_sub(live.len()), "created", ""),
            (surplus, "deleted", ""),
            (in_place.len(), "in place", &pace),
            (replaced.len(), "replaced", &pace),
        ];
        let counts = counts.into_iter().filter(|(count, ..)| *count > 0 && !self.object.deleting);
        let mut lines: Vec<String> = if self.spec.is_application {
            moves.told.into_keys().collect()
        } else {
            counts.map(|(count, how, pace)| format!("{count} {how}{pace}")).collect()
        };
        let disrupted = live.first().filter(|_| surplus + in_place.len() + replaced.len() > 0);
        lines.extend(
            store
                .rules()
                .policies()
                .filter(|policy| disrupted.is_some_and(|it| policy.covers(&it.object)))
                .map(|policy| format!("under policy {}", policy.name)),
        );
        lines.extend(moves.waits);
        lines
    }
}
