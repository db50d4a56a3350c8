//! The module `hooks`: commands that run after a change of another resource, and never otherwise.

mod debts;

use std::{cell::RefCell, collections::BTreeMap, env, path::PathBuf, sync::Arc, time::Duration};

use kraken_actors::module::{
    Kit, ObjectView, Resource,
    resource::{
        Actual, Instance, Refresh, ResourceType, Result, Setting, Values, refreshes::Refreshes,
        roster::version, would_fail,
    },
};
use kraken_engine::model::{manifest::Type, resource, value::Value};
use tokio::sync::RwLock;

use self::debts::Debts;
use super::config_file;
use crate::runtime::{obstacles, shim::call::Call, tool};

/// How long a command may take by default, and at most.
const HOOK_DEFAULT_MS: i64 = 300_000;
const HOOK_TIMEOUT_MS_MAX: i64 = 3_600_000;

pub(super) struct Hooks {
    /// The file of the [`Debts`].
    file: PathBuf,
    refreshes: Refreshes,
    /// Each run shares it. A hook that takes the place of another runs alone.
    running: RwLock<()>,
    /// The node with the latest Cfg that has enforced a hook.
    latest: RefCell<Option<Arc<ObjectView>>>,
}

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

impl Hooks {
    pub(super) fn new(kit: &Kit) -> Self {
        let (file, refreshes) = (kit.data.join("debts.json"), Refreshes::beside(&kit.data));
        Self { file, refreshes, running: RwLock::default(), latest: RefCell::default() }
    }

    fn is_due(&self, hook: &str) -> bool {
        !self.refreshes.due(hook).is_empty()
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

    /// Runs the command, and records that.
    async fn run(&self, hook: &Instance) -> Result {
        let (cfg, call) = (&hook.node.cfg, call(hook));
        let limit = hook.value("timeoutMs").and_then(Value::as_int).unwrap_or(HOOK_DEFAULT_MS);
        let limit = Duration::from_millis(limit.unsigned_abs());
        // This run makes up only for what was due before it.
        let owed = self.update(|_| ())?;
        let owed: BTreeMap<_, _> = owed.hooks().map(|it| (it, self.refreshes.due(it))).collect();
        // A corrected command must not wait for one that hangs.
        hook.unless_outdated(async { Ok(tool::run_call(&call, limit).await?) }).await?;
        // A hook that was declared during this run is missing from its Cfg, but is not gone.
        let latest = self.latest.borrow().clone().unwrap_or_else(|| hook.node.clone());
        let is_new = |it: &str| resource::exists(&latest.cfg, it) && !resource::exists(cfg, it);
        let was_due = |it: &str| owed.get(it) == Some(&self.refreshes.due(it));
        let is_due = |it: &str| self.is_due(it) && was_due(it) && !is_new(it);
        let mut paid = Vec::new();
        self.update(|all| paid = all.pay(cfg, hook.prefix(), &is_due))?;
        let paid = paid.iter().map(|it| (it.as_str(), self.refreshes.due(it)));
        for (prefix, due) in paid.chain([(hook.prefix(), hook.refreshes.clone())]) {
            for (how, id) in due {
                self.refreshes.finish(prefix, how, &id);
            }
        }
        Ok(())
    }

    /// Reads the debts, changes them, and returns the result.
    fn update(&self, change: impl FnOnce(&mut Debts)) -> Result<Debts> {
        let bytes = config_file::read(self.file.clone())?;
        let before: Debts =
            bytes.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
        let mut debts = before.clone();
        change(&mut debts);
        if debts != before {
            config_file::write(self.file.clone(), Some(serde_json::to_vec(&debts)?))?;
        }
        Ok(debts)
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

    /// The runtime keeps track of what is due for a hook's own name.
    async fn observe(&self, hook: &Instance) -> Result<Actual> {
        let (cfg, prefix) = (&hook.node.cfg, hook.prefix());
        let is_latest = self.latest.borrow().as_deref().and_then(version) <= version(&hook.node);
        if hook.is_enforced && is_latest {
            self.latest.replace(Some(hook.node.clone()));
        }
        let is_due = |it: &str| self.is_due(it);
        let debts = self.update(|all| match (hook.is_enforced, hook.is_present) {
            (true, true) => all.note(cfg, prefix, &is_due),
            (true, false) => all.withdraw(cfg, prefix, &is_due),
            (false, _) => {}
        })?;
        let debtor = debts.inherited(cfg, prefix, &is_due).filter(|_| hook.is_present);
        let drift = debtor.map(|it| format!("it has to run in place of {}", it.trim_matches('/')));
        let mut actual = Actual::new(hook.is_present, Values::new()).drift(drift);
        if hook.is_enforced || hook.is_polled {
            return Ok(actual);
        } else if hook.is_present {
            let obstacle = obstacles::of_command(call(hook), None).await.map(would_fail);
            actual.remarks.extend(obstacle.clone().filter(|_| debtor.is_some() || is_due(prefix)));
            (actual.cannot_reload, actual.restart_remark) = (obstacle.is_some(), obstacle);
        } else if is_due(prefix) && !debts.has_heirs(cfg, prefix) {
            actual = actual.remark("its pending run is cancelled");
        }
        Ok(actual)
    }

    /// Runs it in place of another, unless it is about to run anyway.
    async fn apply(&self, hook: &Instance) -> Result {
        // The one that it replaces may still be running, and succeed.
        let _alone = self.running.write().await;
        let (debts, is_due) = (self.update(|_| ())?, |it: &str| self.is_due(it));
        let is_heir = debts.inherited(&hook.node.cfg, hook.prefix(), &is_due).is_some();
        if is_heir && hook.is_present && hook.refreshes.is_empty() {
            self.run(hook).await?;
        }
        Ok(())
    }

    async fn refresh(&self, hook: &Instance, _: Refresh) -> Result {
        let _running = self.running.read().await;
        // Another may have run in its place meanwhile.
        if self.is_due(hook.prefix()) { self.run(hook).await } else { Ok(()) }
    }
}
