//! Makes sure that a node's status rests on recent polls before the node confirms it. A quiet node
//! polls seldom, a poll may hang or fail, and a comparison may have found what no poll has seen.

use std::{collections::BTreeSet, time::Duration};

use actix::Context;
use kraken_engine::model::{id::Name, resource::ResourceType};
use tokio::time::{Instant, sleep};

use super::{HostHandle, ModuleHost, handle::HOST_TIMEOUT, polls::POLL_GAP, programs::With};

/// How long one request waits for polls. Its caller then asks again.
const POLLS_TIMEOUT: Duration = Duration::from_millis(500);

impl ModuleHost {
    /// Returns a module whose last poll is too old, and starts the polls that are missing.
    fn refresh(&mut self, _: &mut Context<Self>) -> Option<Name> {
        let node = self.shared.objects().view_of_node(&self.options.node)?;
        let now = self.now();
        let stale = self.names(|slot| !slot.polls.is_current(now) && slot.observes(&node));
        for name in &stale {
            if let Some(slot) = self.slots.get_mut(name).filter(|it| it.polls.needs_poll(now)) {
                slot.hint([node.uid], now);
            }
        }
        stale.into_iter().next()
    }

    fn outdate(&mut self, types: &BTreeSet<String>) {
        for slot in self.slots.values_mut() {
            let of = ResourceType::of_manifest(slot.factory.manifest());
            if of.is_some_and(|it| types.contains(&it.name)) {
                slot.polls.outdate();
            }
        }
    }
}

impl HostHandle {
    /// Waits a moment until all modules have polled recently. The error names one that has not.
    pub(crate) async fn await_polls(&self) -> Result<(), String> {
        let deadline = Instant::now() + POLLS_TIMEOUT;
        loop {
            let stale = self.ask(With(ModuleHost::refresh), HOST_TIMEOUT).await;
            let Some(module) = stale.ok_or("its agent is still starting")? else { return Ok(()) };
            if Instant::now() >= deadline {
                return Err(format!("module {module} has not completed a recent poll"));
            }
            sleep(POLL_GAP).await;
        }
    }

    /// Notes that resources of these types differ from Cfg, whatever their last polls have seen.
    pub(super) async fn outdate(&self, types: BTreeSet<String>) {
        if !types.is_empty() {
            let outdate = move |host: &mut ModuleHost, _: &mut Context<ModuleHost>| {
                host.outdate(&types);
            };
            self.ask(With(outdate), HOST_TIMEOUT).await;
        }
    }
}
