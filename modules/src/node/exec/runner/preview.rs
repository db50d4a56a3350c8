//! Finds out which proposed commands would run. It runs their checks, and remembers nothing.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::join_all;
use kraken_actors::module::{ObjectView, resource::would_fail};
use kraken_engine::model::{id::Name, resource::inspection::Comparison};

use super::{Checked, Folder, Reader, Runner, State, check};
use crate::runtime::obstacles;

impl Runner {
    pub(in crate::node::exec) async fn compare(
        &self,
        node: &Arc<ObjectView>,
        prefixes: Vec<String>,
        is_plan: bool,
    ) -> BTreeMap<String, Comparison> {
        let compare = async |prefix: String| {
            let name = Name::new(prefix.split('/').nth(2)?).ok()?;
            let data = Folder::new(&self.data, &name).work();
            let desired = Reader { node: &self.node, exec: &name, data: &data }.read(&node.cfg);
            let calls = match &desired.calls {
                Ok(calls) => calls,
                Err(error) => return Some((prefix, Comparison::invalid(error))),
            };
            let (slot, _permit) =
                (self.new_slot(&name, desired.clone(), node), self.checks.acquire().await);
            let mut known = slot.known.lock().await;
            check(&slot, &desired, &mut known).await;
            let checked = known.checked(&desired);
            if let Some(Checked::Unclear(failure)) = checked {
                // A node gets a secret only once its Cfg names it.
                let is_blocked = calls.secrets.is_empty();
                return Some((
                    prefix,
                    Comparison { is_blocked, ..Comparison::failed(failure.line()) },
                ));
            }
            let runs = State::of(&desired, checked, &known.past) != State::Done;
            let differences = Vec::from_iter(runs.then(|| "its command has yet to run".to_owned()));
            let state = Some(if runs { "PENDING" } else { "DONE" }.to_owned());
            let mut result = Comparison { state, differences, refreshes: runs, ..<_>::default() };
            if let Some(words) = calls.apply.as_ref().filter(|_| runs && is_plan) {
                let obstacle = obstacles::of_command(calls.call(words), Some(&data)).await;
                result.warnings.extend(obstacle.map(would_fail));
            }
            Some((prefix, result))
        };
        join_all(prefixes.into_iter().map(&compare)).await.into_iter().flatten().collect()
    }
}
