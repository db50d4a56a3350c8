//! The module `scheduler`: reports a node's state in its batch scheduler, drains it and resumes it.
//! The engine decides when; see `kraken_engine::model::batch`.

pub(crate) mod boot_gate;
mod client;
mod slurm;

use std::{
    cell::{Cell, RefCell},
    fs,
    path::PathBuf,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use actix::{Actor, Context, Handler, ResponseFuture};
use kraken_actors::module::{
    ConfigureError, Kit, Module, Mutate, MutateError, ObjectView, Poll, Reporter,
};
use kraken_engine::model::{
    batch::{self, ACTIVE, BUSY, CONTACT, DOWN, DRAIN_STATE, DRAINED, ERROR, HELD, REASON, STATE},
    boot::ENDED,
    manifest::{Context as Lane, Extension, From, Manifest, MutationSpec, PathSpec, Type},
    path::Path,
    resource::{RESOURCE_EXTENSION, SITE_EXTENSION},
    state::State,
    value::Value,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use self::{client::Client, slurm::Status};
use crate::{
    node::host,
    runtime::{NoConfig, command::after_colon, tool},
};

/// How often the controller is asked about a node that Kraken may disrupt next, and about any
/// other. [`batch::REPORT_MS`] is their sum.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const ACTIVE_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// How long after a change of its Cfg, or a resume, a node is asked about at the shorter interval.
const WATCH_TIME: Duration = Duration::from_secs(30);
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_mins(5);
/// How long a resume waits for the controller to reach the node, and how often it asks meanwhile.
const REACH_TIMEOUT: Duration = Duration::from_secs(30);
const REACH_POLL_INTERVAL: Duration = Duration::from_secs(1);
const STEP_TIMEOUT: Duration = Duration::from_mins(2);

const COMMAND: &str = "/scheduler/command";
const NODE_NAME: &str = "/scheduler/nodeName";
const HEALTH_CHECK: &str = "/scheduler/healthCheck";
const REPORTED: [&str; 6] = [STATE, CONTACT, ERROR, REASON, BUSY, DRAIN_STATE];

pub(crate) struct Scheduler(Rc<Inner>);

struct Inner {
    reporter: Reporter,
    /// Holds the id of the last boot in which the controller answered.
    contact_file: PathBuf,
    /// When the node was last found active, and with which settings.
    active: RefCell<Option<(Instant, State)>>,
    /// Its Cfg, and when it got that or was resumed, if that was after the first poll.
    changed: RefCell<Option<(State, Option<Instant>)>>,
    /// Whether the agent had no steps of its own left at the last poll.
    is_settled: watch::Sender<bool>,
    /// Whether an attempt to open the boot gate is under way, and why the last one failed.
    is_opening: Cell<bool>,
    closed_for: RefCell<String>,
    /// When this agent opened it.
    opened_at: Cell<Option<Instant>>,
}

impl Module for Scheduler {
    type Config = NoConfig;

    fn manifest() -> Manifest {
        let setting = |path, of, doc| PathSpec::input(path, of).doc(doc).code();
        let fact = |path, of, doc| PathSpec::fact(path, of).doc(doc);
        let paths = vec![
            setting(batch::DRIVER, Type::enum_of(["slurm", "command", "none"]), "The scheduler."),
            setting(NODE_NAME, Type::Text, "The node's name there; the same by default."),
            setting(COMMAND, Type::Texts, "The program of the driver command, with arguments."),
            setting(HEALTH_CHECK, Type::Texts, "A command that must succeed before a resume."),
            fact(
                STATE,
                Type::enum_of([ACTIVE, DRAINED, HELD, DOWN]),
                "The node's last known state.",
            ),
            fact(REASON, Type::Text, "Why it is out of service."),
            fact(
                CONTACT,
                Type::enum_of(["OK", "LOST", "NEVER"]),
                "Whether the controller answers.",
            ),
            fact(ERROR, Type::Text, "Why it does not answer."),
        ];
        let quiet = PathSpec::input(batch::QUIET, Type::Bool)
            .doc("Whether the agent polls less often while the node has jobs.");
        let step = |name| MutationSpec::new(name).context(Lane::Node);
        let drain = step("Drain").changes(STATE, From::Any, DRAINED).timeout(STEP_TIMEOUT);
        let resume =
            step("Resume").changes(STATE, From::one_of([DRAINED, DOWN]), ACTIVE).via(STATE, DOWN);
        REPORTED
            .into_iter()
            .fold(Manifest::new(batch::MODULE), Manifest::discovers)
            .doc("Drains a node in its batch scheduler, and resumes it.")
            .extension(Extension { paths, ..Extension::new(SITE_EXTENSION) })
            .extension(Extension::new(RESOURCE_EXTENSION).path(quiet))
            .mutation(drain.disruptive())
            .mutation(resume.timeout(STEP_TIMEOUT + HEALTH_CHECK_TIMEOUT).cancellable())
            .poll(POLL_INTERVAL)
    }

    fn build(_: NoConfig, kit: Kit) -> Result<Self, ConfigureError> {
        let contact_file = kit.data.join("contact");
        Ok(Self(Rc::new(Inner {
            reporter: kit.reporter,
            contact_file,
            active: RefCell::default(),
            changed: RefCell::default(),
            is_settled: watch::Sender::default(),
            is_opening: Cell::default(),
            closed_for: RefCell::default(),
            opened_at: Cell::default(),
        })))
    }
}

impl Actor for Scheduler {
    type Context = Context<Self>;
}

impl Handler<Poll> for Scheduler {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Context<Self>) -> Self::Result {
        let inner = self.0.clone();
        Box::pin(async move {
            let Some(node) = poll.objects.first() else { return };
            let phase = node.dsc.get("/engine/self/phase").and_then(Value::as_str);
            // An agent waits or is stuck on the steps that only the leader can take.
            inner.is_settled.send_replace(matches!(phase, Some("Converged" | "Waiting" | "Stuck")));
            if let Err(error) =
                boot_gate::maintain(&node.cfg, &inner.contact_file.with_file_name("gate"))
            {
                tracing::warn!(%error, "cannot make slurmd wait for this node after a boot");
            }
            if batch::has_driver(&node.cfg)
                && boot_gate::is_closed()
                && !inner.is_opening.replace(true)
            {
                // A health check may take minutes, and the gate needs the polls meanwhile.
                actix::spawn(inner.clone().open_gate(node.clone()));
            }
            let is_watched = batch::has_driver(&node.cfg) && inner.is_watched(&node.cfg);
            let is_recent = |(at, settings): &(Instant, State)| {
                !is_watched
                    && at.elapsed() < ACTIVE_POLL_INTERVAL
                    && *settings == node.cfg.section("/scheduler/")
            };
            if !batch::has_driver(&node.cfg) {
                inner.active.take();
                // On other nodes, `/busy` may be reported by another module.
                let reported = REPORTED.into_iter().filter(|_| node.dsc.contains_key(CONTACT));
                inner
                    .reporter
                    .look()
                    .saw(node.uid, reported.map(|path| (Path::constant(path), None)))
                    .await;
            } else if !inner.active.borrow().as_ref().is_some_and(is_recent) {
                // A failure is part of the report.
                inner.observe(node).await.ok();
            }
        })
    }
}

impl Handler<Mutate> for Scheduler {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, ask: Mutate, _: &mut Context<Self>) -> Self::Result {
        let inner = self.0.clone();
        Box::pin(async move {
            let step = async {
                if ask.mutation.as_str() == "Drain" {
                    inner.drain(&ask.object).await
                } else {
                    let resumed = inner.resume(&ask.object).await;
                    // A bake begins now, also after a reboot or long after the change of Cfg.
                    inner.watch(&ask.object.cfg);
                    resumed
                }
            };
            ask.cancel
                .run_until_cancelled(step)
                .await
                .ok_or(MutateError::Cancelled)?
                .map_err(MutateError::Transient)
        })
    }
}

impl Inner {
    /// Has the controller asked at the shorter interval for a while.
    fn watch(&self, cfg: &State) {
        self.changed.replace(Some((cfg.clone(), Some(Instant::now()))));
    }

    /// Whether Cfg has changed a short time ago. A rollout then needs to hear soon of any harm.
    fn is_watched(&self, cfg: &State) -> bool {
        let since = self
            .changed
            .take()
            .and_then(|it| if it.0 == *cfg { it.1 } else { Some(Instant::now()) });
        self.changed.replace(Some((cfg.clone(), since)));
        since.is_some_and(|it| it.elapsed() < WATCH_TIME)
    }

    /// Lets slurmd start, or says in an event why it has to wait.
    async fn open_gate(self: Rc<Self>, node: Arc<ObjectView>) {
        let prepared = self.prepare_for_slurmd(&node).await;
        match prepared.and_then(|()| boot_gate::open().map_err(|error| error.to_string())) {
            Ok(()) => {
                self.opened_at.set(Some(Instant::now()));
                // The controller may reject the slurmd that now starts.
                self.watch(&node.cfg);
            }
            Err(why) if self.closed_for.replace(why.clone()) != why => {
                self.reporter.event(node.uid, format!("slurmd waits: {why}")).await;
            }
            Err(_) => {}
        }
        self.is_opening.set(false);
    }

    /// Succeeds once the node is ready for jobs, or can get none before a resume.
    async fn prepare_for_slurmd(&self, node: &ObjectView) -> Result<(), String> {
        // This also marks a node that wakes, before slurmd registers it.
        if self.observe(node).await.is_ok_and(|it| it.stays_drained()) {
            return Ok(());
        }
        boot_gate::check_disks(&node.cfg)?;
        boot_gate::check_resources(node)?;
        let Err(why) = check_health(node).await else { return Ok(()) };
        // The check may need slurmd. The resume then runs it again.
        let is_frozen =
            node.dsc.get("/engine/self/phase").and_then(Value::as_str) == Some("Frozen");
        if !is_frozen && Client(node).status().await.is_ok_and(|it| it.may_be_drained_at_boot()) {
            return self.drain(node).await;
        }
        Err(why)
    }

    /// Waits for a slurmd that the boot gate has delayed, and fails unless it answers.
    async fn check_daemon(&self, node: &ObjectView) -> Result<(), String> {
        let deadline = Instant::now() + REACH_TIMEOUT;
        loop {
            let is_starting = boot_gate::is_closed()
                || self.opened_at.get().is_some_and(|it| it.elapsed() < REACH_TIMEOUT);
            match Client(node).check_daemon().await {
                Err(_) if is_starting && Instant::now() < deadline => {
                    sleep(REACH_POLL_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    /// Asks the controller, and reports its answer.
    async fn observe(&self, node: &ObjectView) -> Result<Status, String> {
        let (look, mut status) = (self.reporter.look(), Client(node).status().await);
        // Before the report, which may let a reboot begin.
        if let Ok(status) = &mut status {
            // No person has drained a node that was in service until its rejection.
            if status.is_rejected && self.active.borrow().is_some() {
                status.state = DRAINED;
            }
            Client(node).mark(status).await;
        }
        let boot = host::boot_id();
        let had_contact = fs::read_to_string(&self.contact_file).is_ok_and(|it| it == boot);
        let status = status.and_then(|status| {
            let noted = if had_contact { Ok(()) } else { fs::write(&self.contact_file, boot) };
            noted
                .map(|()| status)
                .map_err(|error| format!("{}: {error}", self.contact_file.display()))
        });
        let values = match &status {
            Ok(status) => vec![
                (CONTACT, Some("OK")),
                (ERROR, None),
                (STATE, Some(status.state)),
                (REASON, Some(status.reason.as_str()).filter(|it| !it.is_empty())),
                (BUSY, Some(if status.is_busy { "BUSY" } else { "FREE" })),
                (DRAIN_STATE, Some(if status.is_drained() { DRAINED } else { ACTIVE })),
            ],
            Err(why) => {
                let contact = if had_contact || slurm::runs_job_steps() { "LOST" } else { "NEVER" };
                vec![(CONTACT, Some(contact)), (ERROR, Some(why.as_str())), (BUSY, Some("BUSY"))]
            }
        };
        look.saw(
            node.uid,
            values.into_iter().map(|(path, it)| (Path::constant(path), it.map(Value::from))),
        )
        .await;
        let is_active = had_contact && status.as_ref().is_ok_and(|it| it.state == ACTIVE);
        self.active.replace(is_active.then(|| (Instant::now(), node.cfg.section("/scheduler/"))));
        status
    }

    async fn drain(&self, node: &ObjectView) -> Result<(), String> {
        // Draining a held node would replace the reason that a person gave.
        if matches!(self.observe(node).await?.state, DRAINED | HELD) {
            return Ok(());
        }
        Client(node).drain().await?;
        self.confirm(node, DRAINED).await
    }

    async fn resume(&self, node: &ObjectView) -> Result<(), String> {
        if node.dsc.get(ENDED).and_then(Value::as_str) == Some(&host::boot_id()) {
            return Err("the machine is shutting down".to_owned());
        }
        // Just after a boot, the leader may still hold the mounts and units of the previous one.
        self.is_settled.subscribe().wait_for(|it| *it).await.ok();
        boot_gate::check_disks(&node.cfg)?;
        self.check_daemon(node).await?;
        check_health(node).await?;
        // A person may have drained it during the check.
        let status = self.observe(node).await?;
        if matches!(status.state, DRAINED | DOWN) && !status.is_unreached {
            if let Some(why) = status.obstacle {
                return Err(format!("{why}{}", after_colon(&status.reason)));
            }
            Client(node).resume().await?;
        }
        self.confirm(node, ACTIVE).await
    }

    async fn confirm(&self, node: &ObjectView, wanted: &str) -> Result<(), String> {
        let deadline = Instant::now() + REACH_TIMEOUT;
        loop {
            let status = self.observe(node).await?;
            if status.state == wanted {
                return Ok(());
            }
            if !status.is_unreached || Instant::now() >= deadline {
                let reason = after_colon(&status.reason);
                return Err(format!("the scheduler shows it as {}{reason}", status.state));
            }
            sleep(REACH_POLL_INTERVAL).await;
        }
    }
}

async fn check_health(node: &ObjectView) -> Result<(), String> {
    let check: Vec<&str> = node.cfg.texts(HEALTH_CHECK).collect();
    if check.is_empty() {
        return Ok(());
    }
    tool::run_within(&check, HEALTH_CHECK_TIMEOUT)
        .await
        .map_err(|why| format!("health check: {why}"))
}

/// Asks the controller once more, immediately before a disruption on the node itself.
pub(crate) async fn check_drained(node: &ObjectView) -> Result<(), String> {
    if !batch::has_driver(&node.cfg) {
        return Ok(());
    }
    match Client(node).status().await {
        Ok(status) if status.is_drained() => Ok(()),
        Ok(_) => Err("the node is no longer drained".to_owned()),
        Err(_) if node.dsc.get(CONTACT) == Some(&"NEVER".into()) => Ok(()),
        Err(why) => Err(why),
    }
}
