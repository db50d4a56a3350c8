//! The module `hooks`: commands that run after a change of another resource, and never otherwise.

use std::{env, time::Duration};

use kraken_actors::module::{
    Kit, Resource,
    resource::{Actual, Instance, Refresh, ResourceType, Result, Setting, Values, would_fail},
};
use kraken_engine::model::{manifest::Type, value::Value};

use super::pending_runs::PendingRuns;
use crate::runtime::{obstacles, shim::call::Call, tool};

/// How long a command may take by default, and at most.
const HOOK_DEFAULT_MS: i64 = 300_000;
const HOOK_TIMEOUT_MS_MAX: i64 = 3_600_000;

pub(super) struct Hooks(PendingRuns);

/// The agent's `HOME`, `USER` and `LOGNAME`. A system service may have none of them.
fn account() -> Vec<(String, String)> {
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid()).ok().flatten();
    let home = env::var("HOME").ok().filter(|it| !it.is_empty());
    let home = home.or_else(|| Some(user.as_ref()?.dir.display().to_string()));
    let name = user.map(|it| it.name);
    let all = [("HOME", home), ("USER", name.clone()), ("LOGNAME", name)];
    all.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

fn call(hook: &Instance) -> Call {
    let mut call = tool::call(&hook.list("command").unwrap_or_default());
    call.env.extend(account());
    for (key, value) in &hook.settings {
        call.env.extend(key.strip_prefix("env/").map(|it| (it.to_owned(), value.to_string())));
    }
    call.folder = hook.text("folder").unwrap_or("/").into();
    call
}

async fn run(hook: &Instance) -> Result {
    let limit = hook.value("timeoutMs").and_then(Value::as_int).unwrap_or(HOOK_DEFAULT_MS);
    let (call, limit) = (call(hook), Duration::from_millis(limit.unsigned_abs()));
    // A corrected command must not wait for one that hangs.
    hook.unless_outdated(async { Ok(tool::run_call(&call, limit).await?) }).await
}

impl Hooks {
    pub(super) fn new(kit: &Kit) -> Self {
        Self(PendingRuns::beside(&kit.data))
    }

    pub(super) fn declaration() -> ResourceType {
        let command = Setting::new(Type::Texts, "The program and its arguments.");
        let timeout = Type::Int { min: 1, max: HOOK_TIMEOUT_MS_MAX };
        let timeout = Setting::new(timeout, "How long it may take; 5 minutes by default.");
        ResourceType::new("hooks")
            .refresh()
            .ordered()
            .irreversible()
            .timeout(Duration::from_millis(HOOK_TIMEOUT_MS_MAX.unsigned_abs() + 60_000))
            .setting("command", command.required().parameter())
            .setting("env/*", Setting::text("An environment variable.").parameter())
            .setting("folder", Setting::text("Its working directory; / by default.").parameter())
            .setting("timeoutMs", timeout.parameter())
    }
}

impl Resource for Hooks {
    type Settings = Values;

    fn check(&self, hook: &Instance) -> Result {
        if hook.list("command").is_some_and(|it| it.is_empty()) {
            return Err("command needs a program".into());
        }
        let is_relative = hook.text("folder").is_some_and(|it| !it.starts_with('/'));
        if is_relative { Err("folder must be an absolute path".into()) } else { Ok(()) }
    }

    async fn observe(&self, hook: &Instance) -> Result<Actual> {
        let mut actual = self.0.observe(hook)?;
        if hook.is_present && !hook.is_enforced && !hook.is_polled {
            let obstacle = obstacles::of_command(call(hook), None).await.map(would_fail);
            let runs = !actual.drift.is_empty() || self.0.is_due(hook.prefix());
            actual.remarks.extend(obstacle.clone().filter(|_| runs));
            (actual.cannot_reload, actual.restart_remark) = (obstacle.is_some(), obstacle);
        }
        Ok(actual)
    }

    async fn apply(&self, hook: &Instance) -> Result {
        self.0.run_inherited(hook, Box::pin(run(hook))).await
    }

    async fn refresh(&self, hook: &Instance, _: Refresh) -> Result {
        self.0.run_due(hook, Box::pin(run(hook))).await
    }
}
