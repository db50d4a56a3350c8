//! What services follow besides their spec: restarts that are asked for, and resources that change.

use std::{collections::BTreeMap, path::Path, str::FromStr, sync::Arc, time::Duration};

use kraken_actors::module::{
    Mutate, MutateError, ObjectView,
    resource::{Refresh, refreshes::Refreshes, roster::followers},
};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::{Keeper, Outcome};
use crate::{
    node::service::{
        probe::{self, Subject},
        slot::{Slot, Up},
        spec::{Launch, Reader, Reload},
        taken::{Lag, Standing},
    },
    runtime::{cgroup::Group, mounts::Mounts, secrets},
};

/// How long the file systems of a service may take to answer.
const LAUNCH_MAX: Duration = Duration::from_secs(10);
/// How long the command of a reload may take.
const RELOAD_MAX: Duration = Duration::from_secs(10);

fn prefix(slot: &Slot) -> String {
    format!("/services/{}/", slot.name)
}

impl Keeper {
    /// Finds out whether a service needs a restart or a reload.
    pub(super) fn compare(&self, slot: &Slot) {
        let up = slot.up();
        let nonce = up.as_ref().map(|up| up.nonce.as_str());
        let folder = slot.folder.path();
        let mut standing = Standing::of(&slot.follows(), nonce, folder, self.modules());
        standing.lag = standing.lag.max(match nonce.and_then(|_| self.due(slot).pop_last()) {
            Some((Refresh::Restart, _)) => Lag::Restart,
            Some((Refresh::Reload, _)) => Lag::Reload,
            None => Lag::None,
        });
        slot.take_standing(standing);
    }

    /// The restart and the reload that other resources have asked for.
    pub(super) fn due(&self, slot: &Slot) -> BTreeMap<Refresh, String> {
        if self.is_task {
            BTreeMap::new()
        } else {
            Refreshes::beside(&self.data).due(&prefix(slot))
        }
    }

    pub(super) fn finish_refreshes(&self, slot: &Slot, due: BTreeMap<Refresh, String>) {
        for (how, id) in due {
            Refreshes::beside(&self.data).finish(&prefix(slot), how, &id);
        }
    }

    /// Runs a step, and has the service's followers refreshed if it starts or stops a process.
    pub(super) async fn announced(
        &self,
        slot: &Slot,
        ask: &Mutate,
        step: impl Future<Output = Outcome>,
    ) -> Outcome {
        let Some(followers) = followers(&ask.object).remove(&prefix(slot)) else {
            return step.await;
        };
        let (refreshes, run) = (Refreshes::beside(&self.data), || Some(slot.up()?.nonce.clone()));
        let before = run();
        let announcement = refreshes.announce(&followers).map_err(MutateError::Transient)?;
        let outcome = step.await;
        announcement.end(run() != before);
        let look = self.reporter.look();
        refreshes.report(&look, &ask.object, Vec::new(), followers.iter().collect()).await;
        outcome
    }

    /// Has a service take up what it lags behind: while it runs where it can, else by a restart.
    pub(super) async fn refresh(self: &Arc<Self>, slot: &Arc<Slot>, ask: &Mutate) -> Outcome {
        let desired = slot.take_desired(&ask.object.cfg);
        self.compare(slot);
        let Some(up) = slot.present().filter(|_| slot.is_to_reload()) else {
            return self.start(slot, ask).await;
        };
        let (data, cfg) = (slot.folder.work(), &ask.object.cfg);
        let reader = Reader { node: &self.node, service: &slot.name, data: &data, cfg };
        // Before the process reads them: what changes meanwhile is read once more.
        let (now, mut due) = (desired.follows.now(self.modules()), self.due(slot));
        due.remove(&Refresh::Restart);
        match reader.reload()? {
            Reload::Signal(signal) => {
                let signal = Signal::from_str(&signal).unwrap_or(Signal::SIGHUP);
                let text = format!("{signal} sent to process {}", up.identity.pid);
                ask.reporter.progress(&ask.attempt, text).await;
                if up.identity.is_alive() {
                    let sent = kill(Pid::from_raw(up.identity.pid), signal);
                    let failed = |error| MutateError::transient(format!("not reloaded: {error}"));
                    sent.map_err(failed)?;
                }
            }
            Reload::Exec(command) => {
                let ran = self.run_beside((slot, &up), &ask.object, &command, RELOAD_MAX).await;
                ran.map_err(|why| MutateError::transient(format!("not reloaded: {why}")))?;
            }
        }
        now.reloaded(&up.nonce, slot.folder.path());
        self.finish_refreshes(slot, due);
        Ok(())
    }

    /// Runs a command with the user, folder, environment and secrets of a running service. If the
    /// desired ones are not available, it gets those that the process was started with.
    pub(super) async fn run_beside(
        &self,
        (slot, up): (&Arc<Slot>, &Up),
        object: &Arc<ObjectView>,
        words: &[String],
        limit: Duration,
    ) -> Result<(), String> {
        let launch = self.read_launch(slot, object).await.or_else(|error| {
            let record = slot.folder.read().ok().flatten().map(|record| record.launch);
            // A record that was rebuilt after its loss does not know the user.
            record.filter(|launch| !launch.name.is_empty()).ok_or(error.to_string())
        })?;
        let opened = self.open_secrets(slot, object, secrets::AGE_FOR_LOOKS).await;
        let opened = opened.or_else(|error| up.secrets.get().cloned().ok_or(error.to_string()))?;
        up.secrets.get_or_init(|| opened.clone());
        probe::exec(words, &self.subject(up, &launch, &opened, object), limit).await
    }

    /// The run of a service, for commands that are to run as it does.
    pub(super) fn subject<'a>(
        &'a self,
        up: &Up,
        launch: &'a Launch,
        secrets: &'a BTreeMap<String, String>,
        object: &'a ObjectView,
    ) -> Subject<'a> {
        let group = up.members.group().map(Group::entry);
        let (node_secrets, cfg) = (self.reporter.secrets(), &object.cfg);
        Subject { launch, secrets, node_secrets, cfg, run: up.run.clone(), group, shim: &self.shim }
    }

    /// How a service is started, which is found out on its file systems.
    pub(super) async fn read_launch(
        &self,
        slot: &Arc<Slot>,
        object: &Arc<ObjectView>,
    ) -> Result<Launch, MutateError> {
        let (node, slot, object) = (self.node.clone(), slot.clone(), object.clone());
        let work = move || {
            let data = slot.folder.work();
            let (service, cfg) = (&slot.name, &object.cfg);
            Reader { node: &node, service, data: &data, cfg }.launch()
        };
        let read = Mounts::of_process().run(&[], LAUNCH_MAX, work).await;
        Ok(read.map_err(MutateError::transient)??)
    }

    /// The folder of all modules on this node.
    pub(super) fn modules(&self) -> &Path {
        self.data.parent().unwrap_or(&self.data)
    }
}
