//! What a keeper does for a task besides.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kraken_actors::module::ObjectView;
use kraken_engine::model::id::Name;

use super::{Keeper, lock};
use crate::{
    secrets,
    service::{
        probe,
        spec::{Probe, Reader},
    },
    spec_reader::SpecReader,
};

impl Keeper {
    pub(in crate::service) fn of_task(self) -> Self {
        Self { is_task: true, ..self }
    }

    /// Whether its process runs as it is asked, and need not be started anew.
    pub(in crate::service) fn is_present(&self, name: &Name) -> bool {
        lock(&self.slots).get(name).is_some_and(|slot| slot.present().is_some())
    }

    /// Tries once what a service has at `ready`. `None`: it does not run.
    pub(in crate::service) async fn probe(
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
            if ready.probe == Probe::Alive {
                return Ok(());
            }
            let mut launch =
                self.read_launch(&slot, object).await.map_err(|why| why.to_string())?;
            let Probe::Exec(words) = &ready.probe else {
                return probe::attempt(&ready.probe, &self.subject(&up, &launch), limit).await;
            };
            let named = SpecReader { cfg, top: "/services", name: name.as_str() }.secrets();
            let opened =
                secrets::variables(&named, self.reporter.secrets(), secrets::AGE_FOR_LOOKS)
                    .await
                    .map_err(|why| why.to_string())?;
            launch.env.extend(opened.clone());
            probe::exec(words, &self.subject(&up, &launch), limit).await.map_err(|mut why| {
                secrets::redact(&mut why, &opened);
                why
            })
        };
        Some(tried.await).filter(|_| !up.gone.is_cancelled())
    }
}
