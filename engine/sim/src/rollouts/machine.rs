//! A machine with its agent. A version is a number and a word that says how it behaves.

use std::{collections::BTreeSet, sync::Arc};

use kraken_engine::{
    fleet::sync::fallback::Fallback,
    model::{
        confirmation::CONFIRMATION_PATH,
        dsc::{Dsc, Observed, Stamp},
        id::{Name, Revision},
        link::LINK_PATH,
        mutation::Lane,
        object::Object,
        path::Path,
        status::{PhaseName, Status},
    },
    plan::catalog::Catalog,
    store::Store,
};

use super::{BAKE, inputs};
use crate::log::millis;

/// After how many seconds a member notices that a link is lost.
pub(super) const NOTICE: u64 = 4;
/// After how many seconds a late or a cutting version does its harm.
const LATE: u64 = 11;
/// The same for a version that crashes seldom: just before its bake ends.
const SELDOM: u64 = BAKE - 3;
/// After how many seconds its agent notices a crash.
const POLL: u64 = 5;

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Machine {
    /// The versions that it runs.
    pub(super) running: BTreeSet<String>,
    /// Since when it runs them.
    started: u64,
    /// Whether it is harmed by them right now.
    pub(super) is_harmed: bool,
    /// The time of a crash that its agent has yet to notice.
    pub(super) crashed_at: Option<u64>,
    /// Since when it is cut off, by a version or by the network.
    pub(super) cut_since: Option<u64>,
    /// Until when the network is down for it.
    pub(super) down_until: u64,
    /// Whether somebody works at its console, which gives it a link whatever it runs.
    pub(super) has_console: bool,
    /// Whether no version makes a difference to it.
    pub(super) is_immune: bool,
    /// Whether there is a Cfg for it that it has not got.
    pub(super) is_behind: bool,
    session: u64,
    revision: Revision,
    is_frozen: bool,
    /// Its phase, and since when it has that.
    phase: Option<(PhaseName, u64)>,
    /// What the leader has of it.
    pub(super) reported: Arc<Dsc>,
    last: Option<(Status, bool, u64, Option<String>)>,
    /// What it enforces.
    cfg: Option<Arc<Object>>,
    /// The versions that its templates were last given, and those from before it got a mark.
    inputs: [BTreeSet<String>; 2],
    fallback: Fallback,
    catalog: Option<Arc<Catalog>>,
}

impl Machine {
    pub(super) fn runs(&self, behaviour: &str) -> bool {
        self.running.iter().any(|it| it.ends_with(behaviour))
    }

    /// Whether it runs a version that does harm sooner or later.
    pub(super) fn is_bad(&self) -> bool {
        self.running.iter().any(|it| !it.ends_with("good"))
    }

    pub(super) fn reports_failure(&self) -> bool {
        self.last.as_ref().is_some_and(|it| it.0.attempts > 0 && it.0.revision == self.revision)
    }

    /// One second. `parent` is `None` while there is no leader.
    pub(super) fn work(&mut self, now: u64, parent: Option<(&Store, &Arc<Object>)>) {
        let is_cut = self.runs("cuts") && now >= self.started + LATE && !self.has_console;
        if is_cut || now < self.down_until {
            self.cut_since.get_or_insert(now);
        } else if self.cut_since.take().is_some() {
            self.session += 1;
        }
        if let Some((store, node)) =
            parent.filter(|it| self.cut_since.is_none() && it.1.revision != self.revision)
        {
            let enforced = store.enforced(node);
            self.fallback.receive(&enforced, millis(now));
            (self.revision, self.is_frozen) = (node.revision, node.frozen.is_some());
            self.catalog = Some(store.catalog().clone());
            self.cfg = Some(enforced);
        }
        if let Some((store, _)) = parent.filter(|_| self.cut_since.is_none())
            && let Some(cfg) = self.cfg.clone()
        {
            let [latest, proven] = &mut self.inputs;
            *latest = inputs::served(store, &cfg);
            if self.fallback.report().is_none() {
                proven.clone_from(latest);
            }
            self.enforce(self.returned().as_ref().unwrap_or(&cfg), now);
        }
        self.confirm(now);
        self.is_behind = parent.map_or(self.is_behind, |it| it.1.revision != self.revision);
        let is_due = |period| now > self.started && (now - self.started).is_multiple_of(period);
        let crashes = self.runs("crashes") && is_due(LATE) || self.runs("seldom") && is_due(SELDOM);
        let notices = self.crashed_at.take_if(|it| now >= *it + POLL).is_some();
        self.crashed_at = self.crashed_at.or(crashes.then_some(now));
        self.is_harmed = is_cut || crashes || self.runs("fails");
        let phase = match () {
            () if self.is_frozen => PhaseName::Frozen,
            () if now == self.started => PhaseName::InFlight,
            () if self.runs("fails") => PhaseName::BackingOff,
            () => PhaseName::Converged,
        };
        // It repairs a crash before the leader looks.
        let since = self.phase.filter(|it| it.0 == phase && !notices).map_or(now, |it| it.1);
        self.phase = Some((phase, since));
        if parent.is_some() {
            self.report(phase, since, now);
        }
    }

    /// Whether it is connected, and enforces the Cfg that it is given.
    pub(super) fn is_at_work(&self) -> bool {
        self.cut_since.is_none() && !self.is_behind && !self.is_frozen && self.returned().is_none()
    }

    fn returned(&self) -> Option<Arc<Object>> {
        self.fallback.returned(self.catalog.as_ref()?.node_schema()?)
    }

    fn enforce(&mut self, node: &Object, now: u64) {
        let is_version = |path: &str| path.ends_with("/version") && !path.contains("/secrets/");
        let versions = node.cfg.iter().filter(|it| is_version(it.0.as_str()));
        let inputs = self.inputs[usize::from(self.returned().is_some())].iter().cloned();
        let running = versions
            .map(|it| it.1.to_string())
            .filter(|it| !it.starts_with('{'))
            .chain(inputs)
            .collect();
        if !self.is_frozen && !self.is_immune && running != self.running {
            (self.running, self.started, self.crashed_at) = (running, now, None);
        }
    }

    /// Probes its parent while it has an unproven version, as an agent does.
    fn confirm(&mut self, now: u64) {
        let has_converged = now > self.started && !self.runs("fails");
        let tried = self.fallback.on_trial().cloned();
        if let Some(tried) =
            tried.filter(|_| self.fallback.is_probe_due(has_converged, millis(now)))
            && self.fallback.probed(&tried, (has_converged, self.cut_since.is_none()), millis(now))
            && let Some(returned) = self.returned()
        {
            self.enforce(&returned, now);
        }
    }

    fn report(&mut self, phase: PhaseName, since: u64, now: u64) {
        let is_failing = phase == PhaseName::BackingOff;
        let (reason, reason_code, waits_for, next_retry) = <_>::default();
        // Only the errors of urgent versions name their resource.
        let mut values = self.cfg.iter().filter(|_| is_failing).flat_map(|it| it.cfg.iter());
        let named = values.find(|it| it.1.as_str().is_some_and(|it| it.ends_with("urgent fails")));
        let step = named.and_then(|it| Some(format!("things/Apply({})", it.0.segments().nth(1)?)));
        let status = Status {
            phase,
            revision: self.revision,
            since: millis(since),
            attempts: is_failing.into(),
            last_error: is_failing.then(|| "it fails".to_owned()),
            step,
            reason,
            reason_code,
            waits_for,
            next_retry,
        };
        let said = self.last.clone().filter(|_| self.cut_since.is_some());
        let (status, confirmation) =
            said.map_or((status, self.fallback.report()), |it| (it.0, it.3));
        let is_up = self.cut_since.is_none_or(|it| now < it + NOTICE);
        let next = (status, is_up, self.session, confirmation);
        if self.last.as_ref() == Some(&next) {
            return;
        }
        let link = (Path::constant(LINK_PATH), Some(if is_up { "UP" } else { "DOWN" }.into()));
        let confirmation = (Path::constant(CONFIRMATION_PATH), next.3.as_deref().map(Into::into));
        let mut dsc = Dsc::new();
        for (path, value) in next.0.to_values(Lane::Itself).into_iter().chain([link, confirmation])
        {
            let ms = if is_up { self.session + 1 } else { millis(now).get() };
            let stamp = Stamp { ms, counter: 0, writer: Name::constant("m1") };
            dsc.merge(path, Observed { value, stamp, seen_at: millis(now) });
        }
        (self.reported, self.last) = (Arc::new(dsc), Some(next));
    }
}
