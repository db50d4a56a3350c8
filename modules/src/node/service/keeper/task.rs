//! What a keeper does for a task besides.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kraken_actors::module::ObjectView;
use kraken_engine::model::id::Name;

use super::{Keeper, lock};
use crate::node::service::{
    probe,
    spec::{Probe, Reader},
};

impl Keeper {
    pub(in crate::node::service) fn of_task(self) -> Self {
        Self { is_task: true, ..self }
    }

    /// Whether its process runs as it is asked, and need not be started anew.
    pub(in crate::node::service) fn is_present(&self, name: &Name) -> bool {
        lock(&self.slots).get(name).is_some_and(|slot| slot.present().is_some())
    }

    /// Tries once what a service has at `ready`. `None`: it does not run.
    pub(in crate::node::service) async fn probe(
        &self,
        object: &Arc<ObjectView>,
        limit: Duration,
    ) -> Option<Result<(), String>> {
        let (name, cfg) = (&object.key.name, &object.cfg);
        let slot = lock(&self.slots).get(name)?.clone();
        let up = slot.up().filter(|up| up.ready.load(Ordering::Acquire))?;
        let tried = async {
            let ready = Reader { node: &self.node, service: name, data: &slot.folder.work(), cfg }
                .ready()
                .map_err(|why| why.to_string())?;
            match &ready.probe {
                Probe::Exec(words) => self.run_beside((&slot, &up), object, words, limit).await,
                other => probe::connect(other, limit).await,
            }
        };
        let result = tried.await;
        (!up.gone.is_cancelled()).then_some(result)
    }
}
