//! The module `ansible`: any Ansible module as a resource. Check mode observes, and a real run
//! applies. A check costs a process of Python, so polls use the last result for a long time.

mod playbook;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    path::{Path, PathBuf},
    rc::Rc,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use kraken_actors::module::{
    Kit, ObjectView, Resource,
    resource::{Actual, Instance, Refresh, ResourceType, Result, STILL_RUNNING, Setting, Values},
};
use kraken_engine::model::manifest::Type;
use serde::Deserialize;
use tokio::{sync::Mutex, time::timeout};

use self::playbook::{Outcome, Runner, Task};
use super::{observe_alone, pending_runs::PendingRuns, target::aside};
use crate::runtime::secret_files::SecretFiles;

const INTERVAL_DEFAULT: Duration = Duration::from_mins(30);
/// How soon a check is repeated that could not be made, as when Ansible is missing.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// How long a plan or a drift report waits for checks. The node answers within six seconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a result that came too late for a report is kept for the next one.
const LATE_RESULT_AGE: Duration = Duration::from_mins(5);
/// How long the observations of one step share a result.
const STEP_RESULT_AGE: Duration = Duration::from_secs(2);
const RUN_TIMEOUT: Duration = Duration::from_mins(30);
/// Most checks of one process, and most processes that check at a time.
const BATCH: [usize; 2] = [4, 2];

/// The beginnings of the messages with which a module refuses its arguments.
const ARGUMENT_ERRORS: [&str; 7] = [
    "Unsupported parameters for ",
    "missing required arguments: ",
    "one of the following is required: ",
    "parameters are mutually exclusive: ",
    "parameters are required together: ",
    "argument '",
    "value of ",
];

/// The table `[modules.ansible]`.
#[derive(Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Config {
    /// The path or the name of `ansible-playbook`.
    program: String,
}

impl Default for Config {
    fn default() -> Self {
        Self { program: "ansible-playbook".to_owned() }
    }
}

/// The last check of a task.
struct Checked {
    outcome: Outcome,
    at: Instant,
    origin: Origin,
    /// Whether a poll or a step has checked the task since it is declared. A plan's check may be
    /// from before other changes of the same write.
    is_declared: bool,
}

/// What a check was made for.
#[derive(Clone)]
enum Origin {
    /// A poll, or a report that has got it. It may be from before the step of a dependency.
    Poll,
    /// A step, which is known by the view of the node that it was given.
    Step(Weak<ObjectView>),
    /// A report that has not got it yet.
    Late,
}

impl Origin {
    fn step(instance: &Instance) -> Self {
        Self::Step(Arc::downgrade(&instance.node))
    }

    fn is_step_of(&self, instance: &Instance) -> bool {
        matches!(self, Self::Step(node) if node.as_ptr() == Arc::as_ptr(&instance.node))
    }
}

struct Shared {
    runner: Runner,
    checks: RefCell<BTreeMap<Task, Checked>>,
    /// The tasks that still differed right after a successful run, each with its resource. Running
    /// them again would never end.
    restless: RefCell<BTreeMap<String, Task>>,
    /// Held while checks run in the background.
    checking: Mutex<()>,
    handlers: PendingRuns,
}

pub(super) struct Ansible(Rc<Shared>);

fn is_handler(instance: &Instance) -> bool {
    instance.flag("handler") == Some(true)
}

impl Shared {
    async fn check(&self, tasks: &[Task], origin: Origin) {
        for round in tasks.chunks(BATCH[0] * BATCH[1]) {
            let batches = round.chunks(round.len().div_ceil(BATCH[1]));
            let outcomes = join_all(batches.map(|it| self.runner.check(it))).await.concat();
            for (task, outcome) in round.iter().zip(outcomes) {
                let (mut checks, origin) = (self.checks.borrow_mut(), origin.clone());
                let is_declared = !matches!(origin, Origin::Late)
                    || checks.get(task).is_some_and(|it| it.is_declared);
                checks.insert(
                    task.clone(),
                    Checked { outcome, at: Instant::now(), origin, is_declared },
                );
            }
        }
    }

    fn is_current(&self, instance: &Instance, task: &Task) -> bool {
        let interval = instance.value("intervalMs").and_then(|it| it.as_int()?.try_into().ok());
        // A new resource must not get the result of an earlier one with the same task.
        let is_reported =
            instance.node.dsc.contains_key(format!("{}state", instance.prefix()).as_str())
                || instance.node.dsc.contains_key(format!("{}error", instance.prefix()).as_str());
        self.checks.borrow().get(task).is_some_and(|it| {
            let interval = interval.map_or(INTERVAL_DEFAULT, Duration::from_millis);
            it.at.elapsed()
                < match (instance.is_polled, instance.is_enforced, &it.outcome) {
                    (true, ..) if !it.is_declared => Duration::ZERO,
                    (true, _, Outcome::Unknown(_)) => RETRY_DELAY.min(interval),
                    (true, ..) if is_reported => interval,
                    (true, ..) => STEP_RESULT_AGE,
                    (_, true, _) if it.origin.is_step_of(instance) => STEP_RESULT_AGE,
                    (_, true, _) => Duration::ZERO,
                    _ if matches!(it.origin, Origin::Late) => LATE_RESULT_AGE,
                    _ => Duration::ZERO,
                }
        })
    }

    fn actual(&self, instance: &Instance, task: &Task) -> Result<Actual> {
        let outcome = self.checks.borrow().get(task).map(|it| it.outcome.clone());
        let is_restless = self.restless.borrow().get(&instance.name) == Some(task);
        let difference = match outcome.ok_or("it has not been checked yet")? {
            Outcome::Unchanged => {
                self.restless.borrow_mut().retain(|_, it| it != task);
                return Ok(Actual::present(Values::new()));
            }
            Outcome::Unknown(why) => return Err(why.into()),
            Outcome::Skipped(why) => {
                let module = task.module();
                return Err(format!(
                    "{module} does not support check mode here ({why}); use an exec with a check"
                )
                .into());
            }
            // A module may quote any file, and polls and steps report to the actual state.
            Outcome::Changed(_)
                if instance.has_secrets() || instance.is_polled || instance.is_enforced =>
            {
                "it would change".to_owned()
            }
            Outcome::Changed(what) => format!("it would change {what}").trim_end().to_owned(),
            Outcome::Failed(why) if ARGUMENT_ERRORS.iter().any(|it| why.starts_with(it)) => {
                return Err(why.into());
            }
            // What it needs may be missing only because check mode installs nothing.
            Outcome::Failed(why) => format!("its check has failed: {why}"),
        };
        if is_restless {
            return Err(format!("it has run, and is not run again although {difference}").into());
        }
        Ok(Actual::absent().drift([difference]))
    }
}

impl Ansible {
    pub(super) fn new(config: Config, kit: &Kit) -> Self {
        let data: PathBuf = std::path::absolute(&kit.data).unwrap_or_else(|_| kit.data.clone());
        let handlers = PendingRuns::beside(&data);
        let runner =
            Runner { program: config.program, data, secrets: kit.reporter.secrets().clone() };
        runner.clean_up();
        let (checks, restless, checking) = <_>::default();
        Self(Rc::new(Shared { runner, checks, restless, checking, handlers }))
    }

    pub(super) fn declaration() -> ResourceType {
        let interval = Type::Int { min: 5_000, max: 7 * 86_400_000 };
        let module = Setting::text("The Ansible module, such as community.general.ufw.");
        let args = Setting::text("Its arguments: a map, or a string as in an ad hoc command.");
        let handler = "Whether it runs only when another resource notifies it.";
        ResourceType::new("ansible")
            .states(["DONE", "PENDING"])
            .parallel(1)
            .ordered()
            .timeout(RUN_TIMEOUT + Duration::from_mins(10))
            .irreversible()
            .refresh()
            .setting("module", module.required().pattern(r"\w+(\.\w+)*").parameter())
            .setting("args", args.template().parameter())
            .setting("user", Setting::text("The user that it becomes, by sudo.").parameter())
            .setting(
                "env/*",
                Setting::text("A variable of its environment.").template().parameter(),
            )
            .setting("handler", Setting::new(Type::Bool, handler).parameter())
            .setting(
                "intervalMs",
                Setting::new(interval, "The time between checks; 30 minutes by default.")
                    .parameter(),
            )
    }

    /// Keeps other modules from showing the files that a task with secrets writes.
    async fn note_secrets(&self, instance: &Instance, task: &Task) -> Result {
        for path in task.targets().into_iter().filter(|_| instance.has_secrets()) {
            let files = SecretFiles::beside(&self.0.runner.data);
            // A word of a command line need not be a file.
            let mark = move |path: &Path| {
                path.canonicalize()
                    .ok()
                    .filter(|it| it.is_file())
                    .map_or(Ok(()), |it| files.add(&it))
            };
            aside(&path, REPORT_TIMEOUT, mark).await?;
        }
        Ok(())
    }

    /// Runs the module for real.
    async fn run(&self, instance: &Instance, task: &Task) -> Result {
        let outcome = self.0.runner.run(task, RUN_TIMEOUT).await;
        self.0.checks.borrow_mut().remove(task);
        self.note_secrets(instance, task).await?;
        match outcome {
            Outcome::Failed(why) | Outcome::Unknown(why) => Err(why.into()),
            Outcome::Unchanged | Outcome::Changed(_) | Outcome::Skipped(_) => Ok(()),
        }
    }

    /// Checks in the background, and returns whether that has ended in time for a report.
    async fn check_for_report(&self, all: Vec<(Instance, Task)>) -> bool {
        let shared = self.0.clone();
        let work = actix::spawn(async move {
            let _turn = shared.checking.lock().await;
            let due = all.into_iter().filter(|it| !shared.is_current(&it.0, &it.1));
            shared.check(&due.map(|it| it.1).collect::<Vec<_>>(), Origin::Late).await;
        });
        timeout(REPORT_TIMEOUT, work).await.is_ok()
    }
}

impl Resource for Ansible {
    type Settings = Values;

    fn check(&self, instance: &Instance) -> Result {
        if !instance.is_present {
            return Err("its state must be DONE; to remove a thing, change its args".into());
        }
        Ok(Task::of(instance).map(drop)?)
    }

    async fn observe(&self, instance: &Instance) -> Result<Actual> {
        observe_alone(self, instance).await
    }

    async fn observe_all(&self, all: &[Instance]) -> Result<Vec<Result<Actual>>> {
        let tasks = all.iter().map(Task::of).collect::<std::result::Result<Vec<_>, _>>()?;
        let checked = || all.iter().zip(&tasks).filter(|it| !is_handler(it.0));
        let due = checked().filter(|it| !self.0.is_current(it.0, it.1));
        let is_report = all.iter().any(|it| !it.is_polled && !it.is_enforced);
        let mut is_complete = true;
        if is_report {
            is_complete =
                self.check_for_report(due.map(|it| (it.0.clone(), it.1.clone())).collect()).await;
        } else {
            let origin = all.iter().find(|it| !it.is_polled).map_or(Origin::Poll, Origin::step);
            self.0.check(&due.map(|it| it.1.clone()).collect::<Vec<_>>(), origin).await;
        }
        // A file may have had its secret before Kraken took it over.
        for (instance, task) in checked().filter(|it| it.0.is_enforced && !it.0.is_polled) {
            self.note_secrets(instance, task).await?;
        }
        let actual = |(instance, task): (&Instance, &Task)| match instance {
            _ if is_handler(instance) => self.0.handlers.observe(instance),
            _ if !is_complete && !self.0.is_current(instance, task) => Err(STILL_RUNNING.into()),
            _ => self.0.actual(instance, task).map(|mut it| {
                it.skips_refresh = true;
                it
            }),
        };
        let observed = all.iter().zip(&tasks).map(actual).collect();
        self.0.checks.borrow_mut().retain(|task, it| {
            if matches!(it.origin, Origin::Late) && is_report && is_complete && tasks.contains(task)
            {
                it.origin = Origin::Poll;
            }
            let is_gone = all.iter().any(|it| it.is_polled) && !tasks.contains(task);
            it.is_declared &= !is_gone;
            !is_gone || it.at.elapsed() < LATE_RESULT_AGE
        });
        Ok(observed)
    }

    async fn apply(&self, instance: &Instance) -> Result {
        let task = Task::of(instance)?;
        if is_handler(instance) {
            return self
                .0
                .handlers
                .run_inherited(instance, Box::pin(self.run(instance, &task)))
                .await;
        }
        self.run(instance, &task).await?;
        self.0.check(std::slice::from_ref(&task), Origin::step(instance)).await;
        let still_differs =
            |it: &Checked| matches!(it.outcome, Outcome::Changed(_) | Outcome::Failed(_));
        if self.0.checks.borrow().get(&task).is_some_and(still_differs) {
            self.0.restless.borrow_mut().insert(instance.name.clone(), task);
        }
        Ok(())
    }

    async fn refresh(&self, instance: &Instance, _: Refresh) -> Result {
        if !is_handler(instance) {
            return Ok(());
        }
        self.0.handlers.run_due(instance, Box::pin(self.run(instance, &Task::of(instance)?))).await
    }
}
