//! Where a module reports what it sees. Reports go into a bounded queue; at the bound the reporting
//! module waits, so that a chatty one slows itself and nobody else.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use kraken_engine::model::{
    dsc::Stamp,
    id::{AttemptId, Epoch, Name, Revision, Uid},
    path::Path,
    value::Value,
};
use tokio::sync::mpsc;

use super::{
    authority::{Authority, Values},
    panel::Panel,
    reach::{Members, ReachError},
    secrets::Secrets,
};
pub use crate::clock::Stamps;
use crate::upstream::Upstream;

/// Reports that wait to be taken by the node; at the bound the module waits.
pub const REPORTS_MAX: usize = 1_024;

/// The last segments of the paths that hold messages, besides those that end in `Error`. Other
/// values are compared or used as names, so masking a part of one would break them.
const MESSAGE_KEYS: [&str; 6] = ["drift", "error", "exit", "message", "output", "reason"];

/// The target of the lines that modules log.
pub const LOG_TARGET: &str = "module";

/// One report of one module.
#[derive(Debug, Clone, PartialEq)]
pub enum Report {
    /// Something was seen.
    Seen(Sighted),
    /// An attempt moves on; shown to people.
    Progress {
        /// The attempt.
        attempt: AttemptId,
        /// In words.
        text: String,
    },
    /// Something happened that people should read.
    Event {
        /// The object it happened to.
        uid: Uid,
        /// In words.
        text: String,
    },
}

/// What one look at one object saw.
#[derive(Debug, Clone, PartialEq)]
pub struct Sighted {
    /// The module that looked.
    pub module: Name,
    /// The object.
    pub uid: Uid,
    /// When the look began.
    pub stamp: Stamp,
    /// The paths with what was seen; `None`: it is not known any more.
    pub values: Vec<(Path, Option<Value>)>,
}

/// Sends a module's reports to its node. It is cheap to clone and survives a module restart.
#[derive(Debug, Clone)]
pub struct Reporter {
    module: Name,
    stamps: Stamps,
    queue: mpsc::Sender<Report>,
    authority: Option<Arc<Authority>>,
    secrets: Secrets,
    upstream: Upstream,
    pub(crate) panel: Arc<Panel>,
    /// In the reporter of an attempt: set if that has found nothing to change.
    no_op: Option<Arc<OnceLock<()>>>,
}

/// An observation in progress. Its values carry the time at which it began, so that a slow
/// observation cannot overwrite a newer one.
#[derive(Debug, Clone)]
pub struct Look {
    reporter: Reporter,
    stamp: Stamp,
}

impl Reporter {
    /// Creates a reporter that sends to `queue`. Modules get theirs from `Kit`.
    pub fn new(module: Name, stamps: Stamps, queue: mpsc::Sender<Report>) -> Self {
        Self {
            module,
            stamps,
            queue,
            authority: None,
            secrets: Secrets::default(),
            upstream: Upstream::default(),
            panel: Arc::default(),
            no_op: None,
        }
    }

    /// The reporter of one attempt, and the cell that [`Self::nothing_to_change`] sets.
    pub(crate) fn for_attempt(self) -> (Self, Arc<OnceLock<()>>) {
        let cell = Arc::<OnceLock<()>>::default();
        (Self { no_op: Some(cell.clone()), ..self }, cell)
    }

    /// Call it on the reporter of a `Mutate` if the machine was already as desired. A staged
    /// rollout does not rely on a canary whose attempts have all changed nothing.
    pub fn nothing_to_change(&self) {
        if let Some(cell) = &self.no_op {
            cell.get_or_init(|| ());
        }
    }

    /// Sets the source of secrets and the connection to the quorum.
    pub fn connected(self, secrets: Secrets, upstream: Upstream) -> Self {
        Self { secrets, upstream, ..self }
    }

    /// A client for watching and writing objects, within the module's declared permissions.
    pub fn reach(&self) -> Members {
        Members { module: self.module.clone(), upstream: self.upstream.clone() }
    }

    /// Whether the cluster was restored after a revision. An object that was last written at that
    /// revision may then be gone although nobody has deleted it.
    pub async fn is_restored_after(&self, revision: Revision) -> bool {
        self.upstream.is_restored_after(revision).await
    }

    /// Whether the module's node is frozen or paused.
    pub async fn is_frozen(&self) -> bool {
        self.upstream.is_frozen().await
    }

    /// The epoch of the node's Cfg, which each restore changes. A stopping node has none.
    pub async fn epoch(&self) -> Option<Epoch> {
        self.upstream.epoch().await
    }

    /// Sets a metric, which members show at `/metrics`.
    pub fn metric(&self, name: &str, value: f64) -> Result<(), ReachError> {
        self.panel.metric(name, value).map_err(ReachError::Refused)
    }

    /// Writes a line to the agent's log. The last ones are shown by `kraken module logs`.
    pub fn log(&self, line: &str) {
        let line = self.secrets.mask(line);
        tracing::info!(target: LOG_TARGET, module = %self.module, "{line}");
        let ms = self.stamps.clock.wall().get();
        let (hours, minutes, seconds) = (ms / 3_600_000 % 24, ms / 60_000 % 60, ms / 1_000 % 60);
        self.panel.log(&format!("{hours:02}:{minutes:02}:{seconds:02}.{:03} {line}", ms % 1_000));
    }

    /// Records why the module is about to stop. It is shown at `/modules/NAME/error`.
    pub fn fail(&self, why: &str) {
        self.log(why);
        self.panel.swap_failure(Some(self.secrets.mask(why)));
    }

    /// Sets or clears an error that prevents all observation, shown at `/modules/NAME/error`.
    pub fn cannot_look(&self, why: Option<String>) {
        self.panel.set_blindness(why.map(|why| self.secrets.mask(why)));
    }

    /// Says that this poll has not observed an object, whose earlier values stay. `kraken wait`
    /// then waits for a later poll.
    pub fn missed(&self, uid: Uid) {
        self.panel.miss(uid);
    }

    /// Begins an observation of data that was read `age` ago.
    pub fn look_since(&self, age: Duration) -> Look {
        Look { reporter: self.clone(), stamp: self.stamps.since(age) }
    }

    /// The secrets that the node's objects name.
    pub fn secrets(&self) -> &Secrets {
        &self.secrets
    }

    /// Restricts the paths that may be reported.
    pub fn within(self, authority: Arc<Authority>) -> Self {
        Self { authority: Some(authority), ..self }
    }

    /// Begins an observation. Call it before reading the actual state.
    pub fn look(&self) -> Look {
        Look { reporter: self.clone(), stamp: self.stamps.next() }
    }

    /// Reports the progress of an attempt.
    pub async fn progress(&self, attempt: &AttemptId, text: impl Into<String>) {
        self.send(Report::Progress { attempt: attempt.clone(), text: self.secrets.mask(text) })
            .await;
    }

    /// Records an event for an object, which `kraken events` shows.
    pub async fn event(&self, uid: Uid, text: impl Into<String>) {
        self.send(Report::Event { uid, text: self.secrets.mask(text) }).await;
    }

    fn mask(&self, value: &Value) -> Value {
        match value {
            Value::Str(text) => self.secrets.mask(&**text).into(),
            Value::Data(data) => self.secrets.mask(data.text()).into(),
            Value::List(items) => items.iter().map(|item| self.mask(item)).collect(),
            Value::Bool(_) | Value::Int(_) | Value::Float(_) => value.clone(),
        }
    }

    /// Masks secrets in messages, and drops the paths that the module does not declare.
    fn admit(&self, mut values: Values) -> Values {
        for (path, value) in &mut values {
            let key = path.as_str().rsplit('/').next().unwrap_or_default();
            if MESSAGE_KEYS.contains(&key) || key.ends_with("Error") {
                *value = value.as_ref().map(|value| self.mask(value));
            }
        }
        let Some(authority) = &self.authority else { return values };
        let (admitted, refused) = authority.admit(values);
        if !refused.is_empty() {
            tracing::warn!(module = %self.module, ?refused, "reported paths it does not declare");
        }
        admitted
    }

    async fn send(&self, report: Report) {
        // The queue closes only when the node stops; then nobody is left to be told.
        if self.queue.send(report).await.is_err() {
            tracing::debug!(module = %self.module, "a report arrived after the node stopped");
        }
    }
}

impl Look {
    /// Reports values of one object. `None` marks a path as unknown. Paths that the manifest does
    /// not list in `discovers` are dropped with a warning.
    pub async fn saw(&self, uid: Uid, values: impl IntoIterator<Item = (Path, Option<Value>)>) {
        self.saw_with(uid, values.into_iter().collect(), Values::new()).await;
    }

    /// The same with values of other modules, in one report.
    pub(super) async fn saw_with(&self, uid: Uid, own: Values, foreign: Values) {
        let mut values = self.reporter.admit(own);
        values.extend(foreign);
        if values.is_empty() {
            return;
        }
        let module = self.reporter.module.clone();
        let sighted = Sighted { module, uid, stamp: self.stamp.clone(), values };
        self.reporter.send(Report::Seen(sighted)).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;
    use crate::clock::Clock;

    #[tokio::test(start_paused = true)]
    async fn a_look_with_an_age_wins_over_an_earlier_one_while_the_clock_is_a_day_ahead() {
        let (name, clock) = (Name::new("n1").unwrap(), Clock::new());
        let stamps = Stamps::new(name.clone(), clock);
        stamps.advance_to(clock.latest().after(Duration::from_hours(24)).get());
        let reporter = Reporter::new(name, stamps, mpsc::channel(1).0);
        let earlier = reporter.look();
        advance(Duration::from_secs(10)).await;
        assert!(reporter.look_since(Duration::from_secs(1)).stamp > earlier.stamp);
        assert!(reporter.look_since(Duration::from_hours(1)).stamp < earlier.stamp);
    }
}
