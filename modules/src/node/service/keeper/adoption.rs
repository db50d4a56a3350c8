//! What a keeper takes over from the agents before it.

use std::sync::Arc;

use kraken_engine::model::state::State;
use nix::sys::signal::Signal;

use super::{Keeper, amend, ended, lock};
use crate::node::service::{
    ending,
    members::Members,
    record::{Folder, Record},
    slot::{Phase, Slot},
    spawn,
};

impl Keeper {
    /// Finds what earlier agents have started, and watches what of it still runs. Call once, within
    /// the runtime.
    pub(in crate::node::service) fn adopt(self: &Arc<Self>) {
        for (name, folder) in Folder::all(&self.data) {
            let slot = Arc::new(Slot::new(name, folder, &State::new()).of_task(self.is_task));
            lock(&self.slots).insert(slot.name.clone(), slot.clone());
            match spawn::find_record(&slot.folder) {
                Ok(Some(record)) => self.adopt_run(&slot, record),
                Ok(None) => {}
                Err(error) => tracing::error!(service = %slot.name, %error, "cannot read a record"),
            }
        }
    }

    fn adopt_run(self: &Arc<Self>, slot: &Arc<Slot>, record: Record) {
        let Some(identity) = record.process.clone() else { return };
        if identity.is_alive() {
            tracing::info!(service = %slot.name, pid = identity.pid, "adopted a running service");
            slot.remember(Phase::Stopped, record.restarts, None);
            self.watch(slot, spawn::up_of(&slot.folder, &record, identity));
            return;
        }
        let restarts = record.restarts;
        let members = Members::of(&slot.folder, &record, identity.clone());
        if let Some(group) = members.group() {
            // A stop was cut short, or nobody saw the end.
            group.kill();
            group.remove();
        }
        match &record.end {
            Some(end) if end.asked => {
                slot.remember(Phase::Stopped, restarts, Some(end.text.clone()));
            }
            Some(end) => slot.remember(Phase::Ended(ended(&record, end)), restarts, None),
            // After a boot of the machine nothing has failed: it is only not started yet.
            None if !identity.is_of_this_boot() => {}
            None => {
                let exit = identity.reap();
                members.signal(Signal::SIGKILL);
                let end = ending::end_of(&identity, exit, false);
                amend(slot, &record.nonce, |record| record.end = Some(end.clone()));
                slot.tell(format!("service {}: {}", slot.name, end.text));
                let phase = Phase::Ended(ended(&record, &end));
                slot.remember(phase, restarts, Some(end.text));
            }
        }
    }
}
