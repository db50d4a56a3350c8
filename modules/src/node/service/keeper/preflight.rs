//! Checks that a replacement can start before a running process is stopped for it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kraken_actors::module::{MutateError, ObjectView};

use super::{Keeper, Outcome};
use crate::{
    node::service::{
        slot::Slot,
        spec::{Launch, Probe, Reader, Ready},
    },
    runtime::{
        command, secrets,
        shim::call::{Beside, Call},
        spec_reader::SpecReader,
    },
};

const KEPT_RUNNING: &str = "kept running, as its replacement cannot start";
/// How long the check of the programs may take.
const CHECK_MAX: Duration = Duration::from_secs(10);

/// Everything that a start needs.
pub(super) struct Prepared {
    pub(super) launch: Launch,
    pub(super) ready: Ready,
    /// The values of the variables that hold secrets.
    pub(super) secrets: BTreeMap<String, String>,
}

impl Keeper {
    /// Resolves the user, folder, program, probe and secrets of a service.
    pub(super) async fn prepare(
        &self,
        slot: &Arc<Slot>,
        object: &Arc<ObjectView>,
    ) -> Result<Prepared, MutateError> {
        let (data, cfg) = (slot.folder.work(), &object.cfg);
        Ok(Prepared {
            launch: self.read_launch(slot, object).await?,
            ready: Reader { node: &self.node, service: &slot.name, data: &data, cfg }.ready()?,
            secrets: self.open_secrets(slot, object, Duration::ZERO).await?,
        })
    }

    /// Prepares the replacement of a running process, and checks that it could be executed.
    pub(super) async fn prepare_replacement(
        &self,
        slot: &Arc<Slot>,
        object: &Arc<ObjectView>,
    ) -> Result<Prepared, MutateError> {
        let kept = |error| MutateError::transient(format!("{KEPT_RUNNING}: {error}"));
        let prepared = self.prepare(slot, object).await.map_err(kept)?;
        self.check_programs(slot, &prepared).await.map_err(kept)?;
        Ok(prepared)
    }

    /// Fails if a stop is the first half of a restart whose second half cannot succeed.
    pub(super) async fn check_stop(&self, slot: &Arc<Slot>, object: &Arc<ObjectView>) -> Outcome {
        let starts_again = match object.cfg_text(&format!("/services/{}/state", slot.name)) {
            // Tasks are replaced by Update. Their Stop is final, as when a lease has expired.
            _ if self.is_task => false,
            Some(state) => state != "STOP",
            None => slot.present().is_none(),
        };
        if starts_again {
            self.prepare_replacement(slot, object).await?;
        }
        Ok(())
    }

    /// Fails if a task is running and its replacement cannot start.
    pub(in crate::node::service) async fn check_update(&self, task: &Arc<ObjectView>) -> Outcome {
        let slot = self.slot(&task.key.name, &task.cfg);
        if slot.up().is_some() {
            self.prepare_replacement(&slot, task).await?;
        }
        Ok(())
    }

    pub(super) async fn open_secrets(
        &self,
        slot: &Slot,
        object: &ObjectView,
        age: Duration,
    ) -> Result<BTreeMap<String, String>, MutateError> {
        let spec = SpecReader { cfg: &object.cfg, top: "/services", name: slot.name.as_str() };
        let opened = secrets::variables(&spec.secrets(), self.reporter.secrets(), age).await;
        opened.map_err(MutateError::transient)
    }

    async fn check_programs(&self, slot: &Slot, prepared: &Prepared) -> Outcome {
        let Prepared { launch, ready, .. } = prepared;
        if launch.args.iter().chain(launch.env.values()).any(|text| text.contains('\0')) {
            return Err(MutateError::permanent("an argument or variable contains a NUL byte"));
        }
        let work = slot.folder.work();
        let mut check = vec![launch.program.display().to_string()];
        if let Probe::Exec(words) = &ready.probe {
            // The service may write its probe into its own folder when it starts.
            check.extend(words.first().and_then(|name| match launch.folder.join(name) {
                _ if !name.contains('/') => Some(name.clone()),
                path => (!path.starts_with(&work)).then(|| path.display().to_string()),
            }));
        }
        // The start creates that folder and gives it to the user, so only its parent must be open.
        let is_pending = launch.folder == work && (launch.user.is_some() || !work.is_dir());
        let call = Call {
            env: launch.env.clone(),
            folder: if is_pending { slot.folder.path().to_owned() } else { launch.folder.clone() },
            beside: Some(Beside { user: launch.user.clone(), group: None, check }),
            // A configured shim of an older release runs this in place of the check.
            ..Call::new(&["true".to_owned()])
        };
        let why = match command::run(&call, Some(&self.shim), CHECK_MAX).await {
            Ok(_) => return Ok(()),
            Err(command::Error::Start { source, .. }) => source.to_string(),
            Err(command::Error::TimedOut { .. }) => {
                format!("{} could not be read within {CHECK_MAX:?}", launch.program.display())
            }
        };
        let user = launch.user.as_ref().map(|user| format!("as user {}, ", user.name));
        Err(MutateError::transient(format!("{}{why}", user.unwrap_or_default())))
    }
}
