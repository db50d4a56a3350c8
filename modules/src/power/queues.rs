//! Limits on how many exchanges with hardware run at the same time.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use kraken_engine::model::mutex::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Concurrent exchanges of one member.
const EXCHANGES_MAX: usize = 256;
/// Concurrent exchanges with the machines of one chassis, whose BMCs share a controller.
const CHASSIS_EXCHANGES_MAX: usize = 4;

/// Semaphores by name. Those of names that are no longer used stay.
type Named = Mutex<BTreeMap<String, Arc<Semaphore>>>;

/// One queue for each address, one for each chassis, and one for all.
pub(super) struct Queues {
    addresses: Named,
    chassis: Named,
    all: Arc<Semaphore>,
}

impl Queues {
    pub(super) fn new() -> Self {
        let all = Arc::new(Semaphore::new(EXCHANGES_MAX));
        Self { addresses: Named::default(), chassis: Named::default(), all }
    }

    /// Waits until an exchange may begin. It holds the permits until it ends.
    pub(super) async fn enter(
        &self,
        address: Option<&String>,
        chassis: Option<&String>,
    ) -> Vec<OwnedSemaphorePermit> {
        let named = |queues: &Named, name: &String, permits| {
            let fresh = || Arc::new(Semaphore::new(permits));
            lock(queues).entry(name.clone()).or_insert_with(fresh).clone()
        };
        let address = address.map(|name| named(&self.addresses, name, 1));
        let chassis = chassis.map(|name| named(&self.chassis, name, CHASSIS_EXCHANGES_MAX));
        let mut permits = Vec::new();
        for queue in address.into_iter().chain(chassis).chain([self.all.clone()]) {
            permits.extend(queue.acquire_owned().await.ok());
        }
        permits
    }
}
