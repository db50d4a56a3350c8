//! Passes the pending run of a hook or an Ansible handler to the one that replaces it.

mod debts;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use kraken_actors::module::{
    ObjectView,
    resource::{Actual, Instance, Result, Values, refreshes::Refreshes, roster::version},
};
use kraken_engine::model::{mutex::lock, resource};
use tokio::sync::RwLock;

use self::debts::Debts;
use super::config_file;

/// Held from reading the file of the [`Debts`] to writing it. Each module has a thread of its own.
static UPDATING: Mutex<()> = Mutex::new(());

pub(super) struct PendingRuns {
    /// The file of the [`Debts`], which the modules share.
    file: PathBuf,
    refreshes: Refreshes,
    /// Each run shares it. A hook that takes the place of another runs alone.
    running: RwLock<()>,
    /// The node with the latest Cfg that has enforced a hook.
    latest: RefCell<Option<Arc<ObjectView>>>,
}

impl PendingRuns {
    /// `data` is the folder of any module.
    pub(super) fn beside(data: &Path) -> Self {
        let (file, refreshes) = (data.with_file_name("hooks/debts.json"), Refreshes::beside(data));
        Self { file, refreshes, running: RwLock::default(), latest: RefCell::default() }
    }

    pub(super) fn is_due(&self, hook: &str) -> bool {
        !self.refreshes.due(hook).is_empty()
    }

    /// A hook differs while it has to run in place of another. The runtime keeps track of what is
    /// due for its own name.
    pub(super) fn observe(&self, hook: &Instance) -> Result<Actual> {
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
        let actual = Actual::new(hook.is_present, Values::new()).drift(drift);
        let is_cancelled = !(hook.is_enforced || hook.is_polled || hook.is_present)
            && is_due(prefix)
            && !debts.has_heirs(cfg, prefix);
        Ok(if is_cancelled { actual.remark("its pending run is cancelled") } else { actual })
    }

    /// Does the work of a hook in place of another, unless it is about to run anyway.
    pub(super) async fn run_inherited(
        &self,
        hook: &Instance,
        work: impl Future<Output = Result>,
    ) -> Result {
        // The one that it replaces may still be running, and succeed.
        let _alone = self.running.write().await;
        let (debts, is_due) = (self.update(|_| ())?, |it: &str| self.is_due(it));
        let is_heir = debts.inherited(&hook.node.cfg, hook.prefix(), &is_due).is_some();
        if is_heir && hook.is_present && hook.refreshes.is_empty() {
            self.run(hook, work).await?;
        }
        Ok(())
    }

    /// Does the work of a hook, unless another has run in its place meanwhile.
    pub(super) async fn run_due(
        &self,
        hook: &Instance,
        work: impl Future<Output = Result>,
    ) -> Result {
        let _running = self.running.read().await;
        if self.is_due(hook.prefix()) { self.run(hook, work).await } else { Ok(()) }
    }

    /// Does the work, and records that.
    async fn run(&self, hook: &Instance, work: impl Future<Output = Result>) -> Result {
        let cfg = &hook.node.cfg;
        // This run makes up only for what was due before it.
        let owed = self.update(|_| ())?;
        let owed: BTreeMap<_, _> = owed.hooks().map(|it| (it, self.refreshes.due(it))).collect();
        work.await?;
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
        let _lock = lock(&UPDATING);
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
