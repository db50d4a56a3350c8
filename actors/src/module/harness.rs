//! Runs one module against a fake node, for tests. `kraken::module` has an example.
//!
//! The module runs on the test's thread, so a paused clock applies to it. Deadlines are enforced as
//! on a real node.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use kraken_engine::model::{
    dsc::{Dsc, Observed},
    id::{AttemptId, Name, Uid},
    manifest::MutationSpec,
    path::Path,
    resource::inspection::Inspected,
    time::Millis,
    value::Value,
};
use kraken_os::private;
use serde_json::Value as Json;
use tokio::{sync::mpsc, task::JoinHandle, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{
    Authority, Configure, ConfigureError, Ended, Factory, Home, Inspect, Kit, Mutate, ObjectView,
    Poll, Report, Reporter, Running, Stopping,
    attempt::{AttemptError, Conduct, Ends, Fault, carry_out, deadline_in, look},
    factory::{CONFIGURE_TIMEOUT, SHUTDOWN_GRACE},
    reporter::REPORTS_MAX,
};
use crate::clock::{Clock, Stamps};

/// How long [`Harness::until_seen`] waits.
pub const SEEN_WITHIN: Duration = Duration::from_secs(30);

/// How time passes in a test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Time {
    /// The clock jumps to the next timer when all tasks are idle. Do not use this for modules that
    /// wait for processes, sockets or threads.
    Paused,
    /// The clock runs normally.
    Real,
}

/// Runs an async test on a single thread.
#[cfg(any(test, feature = "testing"))]
#[expect(clippy::expect_used, reason = "a test without a runtime should fail")]
pub fn run<T>(time: Time, test: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().start_paused(time == Time::Paused);
    tokio::task::LocalSet::new().block_on(&builder.build().expect("a runtime"), test)
}

/// A running module and a fake node that records its reports.
pub struct Harness {
    factory: Factory,
    config: Json,
    kit: Kit,
    authority: Arc<Authority>,
    running: Option<Running>,
    reports: mpsc::Receiver<Report>,
    seen: BTreeMap<Uid, Dsc>,
    events: Vec<(Uid, String)>,
    progress: Vec<(AttemptId, String)>,
    attempts: u64,
    /// Removed with the harness.
    _folder: tempfile::TempDir,
}

/// A running attempt.
pub struct Begun {
    cancel: CancellationToken,
    end: JoinHandle<(Outcome, Conduct)>,
}

/// The result of an attempt.
pub type Outcome = Result<(), AttemptError>;

impl Begun {
    /// Fires the attempt's cancel token.
    pub fn cancel(&self) {
        self.cancel.cancel();
    }
}

impl Harness {
    /// Starts a module in an empty folder.
    pub async fn start(factory: Factory, config: Json) -> Result<Self, ConfigureError> {
        let no_folder = |error: io::Error| ConfigureError::Start(error.to_string());
        let bad_name = |error| ConfigureError::Start(format!("{error}"));
        let folder = tempfile::tempdir().map_err(no_folder)?;
        let node = Name::new("n1").map_err(bad_name)?;
        let module = Name::new(&factory.manifest().module).map_err(bad_name)?;
        let (queue, reports) = mpsc::channel(REPORTS_MAX);
        let authority = Arc::new(Authority::of(factory.manifest()));
        let stamps = Stamps::new(node.clone(), Clock::new());
        let data = folder.path().join(module.as_str());
        private::create_folder(&data).map_err(no_folder)?;
        let reporter = Reporter::new(module, stamps, queue).within(authority.clone());
        let kit = Kit { node, data, reporter };
        let running = factory.start(config.clone(), kit.clone(), Home::Current).await?;
        Ok(Self {
            factory,
            config,
            kit,
            authority,
            running: Some(running),
            reports,
            seen: BTreeMap::new(),
            events: Vec::new(),
            progress: Vec::new(),
            attempts: 0,
            _folder: folder,
        })
    }

    /// Executes a mutation within its declared timeout. The module receives the object with all
    /// state reported so far.
    pub async fn mutate(
        &mut self,
        mutation: &str,
        bindings: &[&str],
        object: &ObjectView,
    ) -> Outcome {
        let begun = self.begin(mutation, bindings, object);
        self.end(begun).await.0
    }

    /// Begins an attempt and returns while it runs.
    pub fn begin(&mut self, mutation: &str, bindings: &[&str], object: &ObjectView) -> Begun {
        self.attempts += 1;
        let within = self
            .spec(mutation)
            .map_or(Duration::from_secs(30), |spec| Duration::from_millis(spec.timeout_ms));
        self.begin_again(mutation, bindings, object, within)
    }

    /// Like [`begin`](Self::begin), but reuses the last attempt id and sets the timeout.
    pub fn begin_again(
        &mut self,
        mutation: &str,
        bindings: &[&str],
        object: &ObjectView,
        within: Duration,
    ) -> Begun {
        let cancel = CancellationToken::new();
        let Some(running) = &self.running else { return gone(cancel) };
        let Ok(name) = Name::new(mutation) else { return gone(cancel) };
        let mutate = Mutate {
            attempt: AttemptId::derive(&self.kit.node, 1, self.attempts),
            mutation: name,
            bindings: bindings.iter().map(|binding| (*binding).into()).collect(),
            object: Arc::new(self.shown(object)),
            deadline: deadline_in(within),
            cancel: cancel.clone(),
            reporter: self.kit.reporter.clone(),
        };
        let ends = Ends { lost: running.lost(), ..Ends::default() };
        let work = carry_out(running.mutate.clone(), mutate, ends);
        Begun { cancel, end: tokio::task::spawn_local(work) }
    }

    /// Waits for an attempt. Also returns whether the module responded, hung or crashed.
    pub async fn end(&mut self, begun: Begun) -> (Outcome, Conduct) {
        let ended = self.listen_during(begun.end).await;
        ended.unwrap_or_else(|error| lost(error.to_string()))
    }

    /// Polls objects and waits for the module's response.
    pub async fn poll(&mut self, objects: &[Arc<ObjectView>]) -> Conduct {
        let Some(running) = &self.running else { return Conduct::Lost };
        let objects = objects.iter().map(|object| Arc::new(self.shown(object))).collect();
        let looking = look(running.poll.clone(), Poll { objects }, running.lost());
        self.listen_during(looking).await
    }

    /// Asks a module about its resources.
    pub async fn inspect(&mut self, request: Inspect) -> Result<Inspected, String> {
        let module = self.running.as_ref().and_then(|it| it.inspect.clone());
        let answer = module.ok_or("the module has no resource type")?.send(request);
        self.listen_during(answer).await.map_err(|error| error.to_string())?
    }

    /// Changes the configuration, restarting the module if it needs that.
    pub async fn configure(&mut self, config: Json) -> Result<(), ConfigureError> {
        self.factory.check(&config)?;
        let live = self.running.as_ref().and_then(|running| running.configure.clone());
        if let Some(live) = live {
            let asked = timeout(CONFIGURE_TIMEOUT, live.send(Configure(config.clone())));
            let answer = self.listen_during(asked).await;
            match answer {
                Ok(Ok(Err(ConfigureError::NeedsRestart))) => {}
                Ok(Ok(answer)) => {
                    self.config = config;
                    return answer;
                }
                Ok(Err(error)) => return Err(ConfigureError::Start(error.to_string())),
                Err(_) => return Err(ConfigureError::Start("no answer".to_owned())),
            }
        }
        self.config = config;
        self.restart().await
    }

    /// Shuts the module down and starts it again with the same data directory.
    pub async fn restart(&mut self) -> Result<(), ConfigureError> {
        if !self.stop(Stopping::Module).await {
            return Err(ConfigureError::Start("it did not stop in time".to_owned()));
        }
        self.start_again().await
    }

    /// Stops the module as a crash does, and starts it again on the same data.
    pub async fn crash(&mut self) -> Result<(), ConfigureError> {
        if let Some(running) = self.running.take() {
            self.listen_during(running.kill()).await;
        }
        self.start_again().await
    }

    /// Shuts the module down. Returns whether it stopped in time.
    pub async fn stop(&mut self, why: Stopping) -> bool {
        let Some(running) = self.running.take() else { return true };
        let ended = running.shut_down(why, SHUTDOWN_GRACE);
        self.listen_during(ended).await == Ended::InTime
    }

    /// The last value reported at a path, if it is known.
    pub fn seen(&mut self, object: &ObjectView, path: &str) -> Option<&Value> {
        self.listen();
        self.seen.get(&object.uid)?.value(path)
    }

    /// All reported values of an object.
    pub fn seen_of(&mut self, object: &ObjectView) -> BTreeMap<Path, Value> {
        self.listen();
        self.shown(object).dsc
    }

    /// Waits up to [`SEEN_WITHIN`] for a value, without polling. Returns whether it was reported.
    pub async fn until_seen(
        &mut self,
        object: &ObjectView,
        path: &str,
        value: impl Into<Value>,
    ) -> bool {
        let value = value.into();
        let wait = async {
            while self.seen(object, path) != Some(&value) {
                if let Some(report) = self.reports.recv().await {
                    self.take(report);
                }
            }
        };
        timeout(SEEN_WITHIN, wait).await.is_ok()
    }

    /// Waits for `time` while recording reports.
    pub async fn pass(&mut self, time: Duration) {
        self.listen_during(tokio::time::sleep(time)).await;
    }

    /// Clears all reported values.
    pub fn forget(&mut self) {
        self.listen();
        self.seen.clear();
    }

    /// The events that the module has recorded.
    pub fn events(&mut self) -> &[(Uid, String)] {
        self.listen();
        &self.events
    }

    /// The progress messages that the module has reported.
    pub fn progress(&mut self) -> &[(AttemptId, String)] {
        self.listen();
        &self.progress
    }

    /// The module's folder.
    pub fn data(&self) -> &std::path::Path {
        &self.kit.data
    }

    /// Paths that were refused because the manifest does not declare them.
    pub fn refused_paths(&self) -> Vec<Path> {
        self.authority.refused_paths()
    }

    /// The declaration of a mutation.
    pub fn spec(&self, mutation: &str) -> Option<&MutationSpec> {
        self.factory.manifest().mutations.iter().find(|spec| spec.name == mutation)
    }

    /// Whether the module takes a changed configuration while it runs.
    pub fn is_live(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.configure.is_some())
    }

    /// Whether the module's actor is running.
    pub fn is_running(&self) -> bool {
        self.running.as_ref().is_some_and(Running::is_connected)
    }

    async fn start_again(&mut self) -> Result<(), ConfigureError> {
        let started = self.factory.start(self.config.clone(), self.kit.clone(), Home::Current);
        self.running = Some(started.await?);
        Ok(())
    }

    /// The object with what was seen of it.
    fn shown(&self, object: &ObjectView) -> ObjectView {
        let mut object = object.clone();
        for (path, observed) in self.seen.get(&object.uid).into_iter().flat_map(Dsc::iter) {
            match &observed.value {
                Some(value) => object.dsc.insert(path.clone(), value.clone()),
                None => object.dsc.remove(path),
            };
        }
        object
    }

    async fn listen_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        loop {
            tokio::select! {
                biased;
                Some(report) = self.reports.recv() => self.take(report),
                done = &mut work => {
                    self.listen();
                    return done;
                }
            }
        }
    }

    fn listen(&mut self) {
        while let Ok(report) = self.reports.try_recv() {
            self.take(report);
        }
    }

    fn take(&mut self, report: Report) {
        match report {
            Report::Seen(sighted) => {
                let dsc = self.seen.entry(sighted.uid).or_default();
                for (path, value) in sighted.values {
                    let (stamp, seen_at) = (sighted.stamp.clone(), Millis::ZERO);
                    dsc.merge(path, Observed { value, stamp, seen_at });
                }
            }
            Report::Progress { attempt, text } => self.progress.push((attempt, text)),
            Report::Event { uid, text } => self.events.push((uid, text)),
        }
    }
}

fn gone(cancel: CancellationToken) -> Begun {
    let end = async { lost("the module does not run".to_owned()) };
    Begun { cancel, end: tokio::task::spawn_local(end) }
}

fn lost(text: String) -> (Outcome, Conduct) {
    (Err(AttemptError { fault: Fault::ModuleLost, text, permanent: false }), Conduct::Lost)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::module::{fake, wild::Wild};

    #[test]
    fn a_module_is_tried_in_three_lines() {
        run(Time::Paused, async {
            let mut wild = Harness::start(Wild::live(), Json::Null).await.unwrap();
            wild.mutate("Fine", &[], &fake::node("n1")).await.unwrap();
            assert_eq!(wild.seen(&fake::node("n1"), "/wild"), Some(&"ON".into()));
        });
    }

    #[test]
    fn what_was_seen_is_shown_to_the_module_and_survives_its_restart() {
        run(Time::Paused, async {
            let node = fake::node("n1");
            let mut wild = Harness::start(Wild::live(), Json::Null).await.unwrap();
            wild.mutate("Fine", &[], &node).await.unwrap();
            wild.restart().await.unwrap();
            assert!(wild.events().iter().any(|(_, text)| text == "ends for Module"));
            wild.crash().await.unwrap();
            assert_eq!(wild.poll(std::slice::from_ref(&node)).await, Conduct::Answered);
            assert_eq!(wild.seen_of(&node).len(), 2);
        });
    }

    #[test]
    fn an_attempt_is_cancelled_on_demand() {
        run(Time::Paused, async {
            let mut wild = Harness::start(Wild::live(), Json::Null).await.unwrap();
            let begun = wild.begin("Patient", &[], &fake::node("n1"));
            begun.cancel();
            let (outcome, conduct) = wild.end(begun).await;
            assert_eq!(outcome.unwrap_err().fault, Fault::Cancelled);
            assert_eq!(conduct, Conduct::Answered);
        });
    }

    #[test]
    fn time_passes_as_asked() {
        run(Time::Real, async {
            let mut wild = Harness::start(Wild::live(), Json::Null).await.unwrap();
            wild.mutate("Fine", &[], &fake::node("n1")).await.unwrap();
        });
        run(Time::Paused, async {
            let mut wild = Harness::start(Wild::live(), Json::Null).await.unwrap();
            let (outcome, conduct) = {
                let begun = wild.begin("Hang", &[], &fake::node("n1"));
                wild.end(begun).await
            };
            assert_eq!((outcome.unwrap_err().fault, conduct), (Fault::Deadline, Conduct::Hung));
        });
    }
}
