//! The module `exec`: commands that bring a node to a state, run once or whenever a check fails.
//! What it is asked for and what a command gets is told in `docs/modules/exec.md`.
//!
//! Commands read nothing, and run in a process group that is killed when their time is over or the
//! attempt is cancelled. What they leave in the background when they end by themselves is left
//! alone.
//!
//! # With a check
//!
//! The check decides, and nothing else: an exec whose check passes is DONE, whoever did it. It runs
//! with every look, so that what drifts is done again, and once more after `apply`. It must change
//! nothing, and end within 60 s, or `timeoutMs` if that is less.
//!
//! | the check | last run of `apply` for this spec | state |
//! |---|---|---|
//! | passes | any | DONE |
//! | ends with another code, or there is no such program | failed, or did not help | FAILED |
//! | the same | none, cut short, or good in its time | PENDING |
//! | does not end, is killed, or cannot be run | any | FAILED: nothing is applied on a guess |
//!
//! # Without
//!
//! `apply` is run once for each spec; a change of `env` has it run again, and so does a failure,
//! with growing pauses. What was done is on record (see `record`) and known to the next agent, also
//! after the exec was taken out of Cfg and put back.
//!
//! | on record | state |
//! |---|---|
//! | nothing, or a run for another spec | PENDING |
//! | a run for this spec that ended with 0 | DONE |
//! | one that ended otherwise, or could not be begun | FAILED |
//! | one that was cut short: cancelled, or its agent was killed | PENDING |
//! | something that cannot be read | FAILED until it is removed: it may have been done |
//!
//! Before `apply` is run again, what is left of a run that did not end by itself is killed: every
//! process that carries its mark. So it may be run more than once, but never twice at a time, and
//! never again after it ended with 0.
//!
//! # Mutations
//!
//! | mutation | from | to |
//! |---|---|---|
//! | Apply | any `state`, unknown too; any `spec` | `state` DONE, `spec` as Cfg says |
//!
//! From DONE because a changed spec is planned before the module has looked at it; from unknown
//! because Apply looks first by itself. Without `state = DONE` in Cfg nothing is applied, and the
//! check reports drift only. An exec that is gone from Cfg turns unknown; its folder stays.
//!
//! The actor is restarted by the module host; the commands that it ran are then killed.

mod desired;
mod failure;
mod observation;
mod orphan;
mod record;
mod runner;

use std::{path::Path, sync::Arc, time::Duration};

use actix::{Actor, Context, Handler, ResponseFuture};
use kraken_actors::module::{
    ConfigureError, Factory, Inspect, Kit, Module, Mutate, MutateError, Poll,
};
use kraken_engine::model::{
    id::Name,
    manifest::{Extension, From, Manifest, MutationSpec, PathSpec, To, Type},
    resource::{
        self,
        inspection::{Inspected, Inspection},
    },
    state::State,
};
use serde::Deserialize;
use tokio_util::sync::DropGuard;

use self::{desired::Reader, runner::Runner};

/// How long a command may take unless Cfg says otherwise, in milliseconds.
pub const TIMEOUT_MS_DEFAULT: u64 = 60_000;
/// The longest that Cfg may say, in milliseconds.
pub const TIMEOUT_MS_MAX: u64 = 3_600_000;

/// How often all checks are run.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The longest time of a check.
const CHECK_MAX: Duration = Duration::from_mins(1);
/// What an attempt may take beside its commands.
const SLACK: Duration = Duration::from_secs(30);
/// What is run, below `/execs/*`: the inputs of `spec`.
const SPEC_INPUTS: [&str; 5] = ["check", "apply", "env/*", "folder", "secrets/*"];

/// The actor: a mailbox round a `Runner`. Restarted by the module host; loses what it runs.
pub struct Exec {
    runner: Arc<Runner>,
    /// Ends what still runs when the actor ends.
    _ending: DropGuard,
}

/// The table `[modules.exec]` of a node's configuration. There is nothing to say yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {}

impl Module for Exec {
    type Config = Config;

    fn manifest() -> Manifest {
        let limit = Duration::from_millis(TIMEOUT_MS_MAX) + CHECK_MAX * 2 + SLACK;
        let apply = MutationSpec::new("Apply")
            .changes("/execs/*/state", From::Any, "DONE")
            .changes("/execs/*/spec", From::Any, To::Cfg)
            // The first look may be heard of after it has begun, which is no reason to end it.
            .via("/execs/*/state", "PENDING")
            .timeout(limit)
            .cancellable();
        let discoveries = discoveries();
        let declaration = resource::ResourceType::new("execs")
            .states(["DONE", "PENDING"])
            .explicit_state()
            .irreversible()
            .yields_to("execs");
        discoveries
            .paths
            .iter()
            .fold(Manifest::new("exec"), |manifest, path| manifest.discovers(&path.path))
            .doc("Runs commands once, or whenever a check fails.")
            .extension(inputs())
            .extension(discoveries)
            .extension(resource::extension("execs"))
            .extension(declaration.extension())
            .mutation(apply)
            .poll(POLL_INTERVAL)
    }

    fn factory() -> Factory {
        Factory::inspected::<Self>()
    }

    fn build(_: Config, kit: Kit) -> Result<Self, ConfigureError> {
        let runner = Runner::new(kit)
            .map_err(|error| ConfigureError::Start(format!("cannot find its folder: {error}")))?;
        Ok(Self { _ending: runner.ending().drop_guard(), runner: Arc::new(runner) })
    }
}

/// Checks what is asked of an exec, as far as that can be told on any machine.
pub(crate) fn check(exec: &Name, cfg: &State) -> Result<(), String> {
    let desired = Reader { node: exec, exec, data: Path::new("/") }.read(cfg);
    desired.calls.map(drop).map_err(|error| error.to_string())
}

impl Actor for Exec {
    type Context = Context<Self>;
}

impl Handler<Mutate> for Exec {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, ask: Mutate, _: &mut Self::Context) -> Self::Result {
        let runner = self.runner.clone();
        Box::pin(async move { runner.mutate(&ask).await })
    }
}

impl Handler<Poll> for Exec {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Self::Context) -> Self::Result {
        let runner = self.runner.clone();
        Box::pin(async move {
            // A node hosts itself; only nodes run commands.
            if let Some(object) = poll.objects.first() {
                runner.poll(object).await;
            }
        })
    }
}

impl Handler<Inspect> for Exec {
    type Result = ResponseFuture<Result<Inspected, String>>;

    fn handle(
        &mut self,
        Inspect { node, request }: Inspect,
        _: &mut Self::Context,
    ) -> Self::Result {
        let runner = self.runner.clone();
        Box::pin(async move {
            match request {
                Inspection::Compare { prefixes, is_plan, .. } => {
                    Ok(Inspected::Compared(runner.compare(&node, prefixes, is_plan).await))
                }
                _ => Err("a command cannot be undone, so nothing is saved of it".to_owned()),
            }
        })
    }
}

fn inputs() -> Extension {
    let input =
        |path: &str, value_type: Type, doc: &str| PathSpec::input(path, value_type).doc(doc);
    let max = i64::try_from(TIMEOUT_MS_MAX).unwrap_or(i64::MAX);
    let timeout = Type::Int { min: 1, max };
    Extension::new("exec")
        .path(input(
            "/execs/*/check",
            Type::Texts,
            "A command that exits with status 0 if there is nothing to do.",
        ))
        .path(input("/execs/*/apply", Type::Texts, "The command that does it."))
        .path(input(
            "/execs/*/env/*",
            Type::Text,
            "A variable of the environment of both commands.",
        ))
        .path(input(
            "/execs/*/secrets/*",
            Type::Text,
            "A variable that holds the secret of this name.",
        ))
        .path(input(
            "/execs/*/folder",
            Type::Text,
            "The working folder of both; its own folder by default.",
        ))
        .path(
            input("/execs/*/timeoutMs", timeout, "How long apply may take; 60000 by default.")
                .unit("ms"),
        )
}

fn discoveries() -> Extension {
    let state = Type::enum_of(["DONE", "PENDING", "FAILED"]);
    let failed = "/execs/*/state = FAILED";
    let inputs = SPEC_INPUTS.map(|input| format!("/execs/*/{input}"));
    let inputs: Vec<&str> = inputs.iter().map(String::as_str).collect();
    let fact = |path: &str, value_type, doc: &str| PathSpec::fact(path, value_type).doc(doc);
    let code = Type::Int { min: 0, max: 255 };
    Extension::new("execs")
        .path(PathSpec::new("/execs/*/state", state).doc("Whether it is done; set it to DONE."))
        .path(
            fact("/execs/*/spec", Type::Text, "The digest of the completed command.")
                .digest_of(&inputs)
                .known_while("/execs/*/state = DONE"),
        )
        .path(fact("/execs/*/exitCode", code, "The exit code of the last run of apply."))
        .path(fact("/execs/*/error", Type::Text, "Why it is FAILED.").known_while(failed))
        .path(
            fact("/execs/*/output", Type::Text, "The last output of the failed command.")
                .known_while(failed),
        )
        .path(
            fact("/execs/*/ranAtMs", Type::count(), "When apply started, since the Unix epoch.")
                .unit("ms"),
        )
}

#[cfg(test)]
mod tests;
