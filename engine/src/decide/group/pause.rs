//! Pauses healing when failures probably have a common cause, which replacements would not fix.
//!
//! Mass failure is computed from the replicas as they are, and failed replacements are counted in
//! Cfg, so a new leader comes to the same result.

use super::{Health, Member, Round, report::span};
use crate::model::{
    reason::ReasonCode, share::Share, state::State, time::Millis, value::Value, workload::called,
};

/// A replacement counts as failed if it fails within this time of its creation, in milliseconds.
const PROBATION_MS: u64 = 600_000;
/// A large group tolerates one failed replacement for so many replicas, if `triesMax` is less.
const REPLICAS_PER_FAILURE: u64 = 10;

/// Whether so many failures are a mass failure. A single one never is.
pub(in crate::decide) fn is_mass_failure(failed: usize, total: usize) -> bool {
    failed > 1 && failed * 2 > total
}

/// A pause that has held a replacement back.
#[derive(Debug)]
pub(super) struct Pause {
    /// When its cause was last observed.
    last_seen: Millis,
    /// The settings at that time. An operator who changes them does not wait for a recovery.
    settings: State,
}

/// Replacements that follow each other closely. Times are times of day.
#[derive(Debug, Clone, Copy)]
struct Series {
    since: Millis,
    /// When it began, or when a replacement last failed.
    at: Millis,
    failures: u64,
}

impl Series {
    fn read(cfg: &State) -> Option<Self> {
        Some(Self {
            since: Millis::new(cfg.count("/healing/sinceMs")?),
            at: Millis::new(cfg.count("/healing/atMs")?),
            failures: cfg.count("/healing/failures")?,
        })
    }
}

impl Round<'_> {
    /// The start of the command that changes this group.
    fn set_command(&self) -> String {
        let key = &self.group.object.key;
        format!("kraken set {}/{}", key.kind, called(key))
    }

    /// Includes the time that it takes to notice a failure.
    fn probation_ms(&self) -> u64 {
        PROBATION_MS + self.group.spec.grace_ms.max(self.group.spec.unreachable_ms)
    }

    fn failures_max(&self) -> u64 {
        self.group.spec.tries_max.max(self.target as u64 / REPLICAS_PER_FAILURE)
    }

    /// The current series. One that has paused healing does not expire by time alone.
    fn series(&self) -> Option<Series> {
        Series::read(&self.group.object.cfg).filter(|it| {
            it.failures >= self.failures_max() || self.today() < it.at.after_ms(self.probation_ms())
        })
    }

    fn record_series(&mut self, series: Option<Series>) {
        self.decide_path("/healing/sinceMs", series.map(|it| Value::count(it.since.get())));
        self.decide_path("/healing/atMs", series.map(|it| Value::count(it.at.get())));
        self.decide_path("/healing/failures", series.map(|it| Value::count(it.failures)));
    }

    fn mass_failure(&self, failing: &[&Member]) -> Option<String> {
        let (failed, total, first) = (failing.len(), self.count(), failing.first()?);
        let counted = || format!("{failed} of {total} are unhealthy, unreachable or missing");
        if let Some(Ok(limit)) = self.group.object.cfg.get("/maxUnhealthy").map(Share::of_value) {
            let limit = limit.at_most(total.try_into().unwrap_or(u32::MAX));
            return (failed > limit as usize).then(counted);
        }
        let is_one_lost_node =
            failing.iter().all(|it| it.health == Health::Lost && it.site == first.site);
        if is_mass_failure(failed, total) && !is_one_lost_node {
            return Some(counted());
        }
        // A small group cannot tell from its own replicas.
        let mut gone = failing.iter().filter(|it| it.health == Health::Lost || it.is_missing());
        gone.find_map(|it| self.scope.sites.outage(it.site.as_ref()?))
    }

    /// The cause of a pause, and how to end it.
    fn pause_reason(&self, failing: &[&Member]) -> Option<String> {
        failing.first()?;
        let set = self.set_command();
        if let Some(cause) = self.mass_failure(failing) {
            return Some(format!(
                "{cause}; it resumes when they recover, or after {set} maxUnhealthy=100%"
            ));
        }
        let Series { failures, .. } =
            self.series().filter(|it| it.failures >= self.failures_max())?;
        Some(format!(
            "{failures} replacements have failed too; fix the cause, then run {set} healing-"
        ))
    }

    /// Decides whether healing is paused in this round.
    pub(super) fn check_pause(&mut self, pause: &mut Option<Pause>) {
        let (spec, now, cfg) = (&self.group.spec, self.now, &self.group.object.cfg);
        let is_deleted = |site| self.scope.world.store.find(site).is_none();
        let mut failing = self.live.clone();
        failing.retain(|it| it.is_failing(spec, now) && !it.site.as_ref().is_some_and(is_deleted));
        // A replica and its successor count once.
        failing.retain(|it| self.pairs.iter().all(|(new, _)| new.object.uid != it.object.uid));
        let settings = || {
            cfg.filtered(|path| {
                matches!(path.segments().next(), Some("maxUnhealthy" | "triesMax" | "healing"))
            })
        };
        if let Some(why) = self.pause_reason(&failing) {
            let why = format!("healing is paused: {why}");
            if failing.iter().any(|it| it.is_overdue(spec, now) || it.has_vanished())
                && pause.replace(Pause { last_seen: now, settings: settings() }).is_none()
            {
                self.out.alert = Some(why.clone());
            }
            self.is_paused = true;
            self.wait(why);
            return;
        }
        // Replicas recover one by one, and the last ones have long been overdue.
        let end = |pause: &Pause| pause.last_seen.after_ms(spec.grace_ms);
        pause.take_if(|it| failing.is_empty() || now >= end(it) || it.settings != settings());
        if let Some(pause) = pause {
            self.is_paused = true;
            self.wait_with(
                ReasonCode::Scheduled,
                format!("healing resumes in {}", span(end(pause), now)),
            );
        }
    }

    /// When the series expires, on the steady clock, if the group stays healthy.
    pub(super) fn series_end(&self) -> Option<Millis> {
        let end = Series::read(&self.group.object.cfg)?.at.after_ms(self.probation_ms());
        Some(self.now.after(end.since(self.today())))
    }

    pub(super) fn expire_series(&mut self) {
        if self.series_end() == Some(self.now) && self.live.iter().all(|it| self.is_steady(it)) {
            self.record_series(None);
        }
    }

    /// Runs `heal` for these replicas, unless healing is paused or must pause now. `heal` returns
    /// whether it has begun a replacement.
    pub(super) fn unless_paused(
        &mut self,
        failed: &[&Member],
        heal: impl FnOnce(&mut Self) -> bool,
    ) {
        if self.is_paused || failed.is_empty() {
            return;
        }
        let (today, open) = (self.today(), self.series());
        let mut series = open.unwrap_or(Series { since: today, at: today, failures: 0 });
        let is_replacement = |it: &&Member| {
            let created = it.object.created;
            it.resource.is_recreated
                || created >= series.since && today < created.after_ms(self.probation_ms())
        };
        // Creations that fail at once have their own back-off.
        if open.is_some() && self.tries.count == 0 && failed.iter().any(is_replacement) {
            (series.at, series.failures) = (today, series.failures + 1);
        }
        self.is_paused = series.failures >= self.failures_max();
        if self.is_paused || heal(self) {
            self.record_series(Some(series));
        }
    }
}
