//! The module `hooks`: commands that run after a change of another resource, and never otherwise.

use std::time::Duration;

use kraken_actors::module::{
    Resource,
    resource::{Actual, Instance, Refresh, ResourceType, Result, Setting, Values},
};
use kraken_engine::model::{manifest::Type, value::Value};

use crate::runtime::tool;

/// How long a command may take by default, and at most.
const HOOK_DEFAULT_MS: i64 = 300_000;
const HOOK_TIMEOUT_MS_MAX: i64 = 3_600_000;

pub(super) struct Hooks;

impl Hooks {
    pub(super) fn declaration() -> ResourceType {
        let command = Setting::new(Type::Texts, "The program and its arguments.");
        let timeout = Type::Int { min: 1, max: HOOK_TIMEOUT_MS_MAX };
        let timeout = Setting::new(timeout, "How long it may take; 5 minutes by default.");
        ResourceType::new("hooks")
            .refresh()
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

    /// A hook is nothing but its declaration. The runtime keeps track of what is due.
    async fn observe(&self, hook: &Instance) -> Result<Actual> {
        Ok(Actual::new(hook.is_present, Values::new()))
    }

    async fn apply(&self, _: &Instance) -> Result {
        Ok(())
    }

    async fn refresh(&self, hook: &Instance, _: Refresh) -> Result {
        let mut call = tool::call(&hook.list("command").unwrap_or_default());
        for (key, value) in &hook.settings {
            call.env.extend(key.strip_prefix("env/").map(|it| (it.to_owned(), value.to_string())));
        }
        call.folder = hook.text("folder").unwrap_or("/").into();
        let limit = hook.value("timeoutMs").and_then(Value::as_int).unwrap_or(HOOK_DEFAULT_MS);
        let limit = Duration::from_millis(limit.unsigned_abs());
        // A corrected command must not wait for one that hangs.
        hook.unless_outdated(async { Ok(tool::run_call(&call, limit).await?) }).await
    }
}
