//! Has nodes compare resources with their machines, for plans and drift reports.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream};
use kraken_engine::{
    model::{
        dsc::Dsc,
        id::Name,
        link::up_link,
        nodeset,
        object::Object,
        resource::inspection::{Comparison, Inspected, Inspection},
        shell::{ShellReply, ShellRequest},
    },
    store::Store,
};
use tokio::time::{Instant, timeout_at};

use crate::request::{Shared, access::Caller, call::Call};

/// Most nodes that one request asks.
const ASKED_NODES_MAX: usize = 256;
/// How many are asked at a time.
const ASKED_AT_ONCE: usize = 32;
/// How long all of them are waited for.
const ANSWERS_TIMEOUT: Duration = Duration::from_secs(8);

/// A node's comparisons by prefix, or why there are none.
pub(super) type Answer = Result<BTreeMap<String, Comparison>, String>;
/// A node, and its request or why it gets none.
pub(super) type Question = (Name, Result<Inspection, String>);

/// Chooses the nodes that are asked. A comparison can read any file and run check commands, so it
/// needs the permissions of a remote command.
pub(super) struct Choice<'a> {
    /// With the caller's own permissions; `None` if their credential has ended.
    store: Option<Cow<'a, Store>>,
    /// They have no link to a parent.
    members: Vec<Name>,
    count: usize,
}

impl<'a> Choice<'a> {
    pub(super) fn new(store: &'a Store, asker: &Asker) -> Self {
        let members = asker.shared.api.quorum.status().members.into_iter().map(|it| it.name);
        let view = asker.caller.own_view(store.security(), asker.shared.api.clock.wall());
        let store = view.ok().map(|view| match view {
            Some(view) => Cow::Owned(store.seen_by(view)),
            None => Cow::Borrowed(store),
        });
        Self { store, members: members.collect(), count: 0 }
    }

    /// Counts a node that is asked.
    pub(super) fn count(&mut self) {
        self.count += 1;
    }

    pub(super) fn is_connected(&self, node: &Object, dsc: &Dsc) -> bool {
        up_link(dsc).is_some() || self.members.contains(&node.key.name)
    }

    /// Says why a node is not to be asked.
    pub(super) fn check(&self, node: &Arc<Object>, dsc: &Dsc) -> Result<(), String> {
        if self.count >= ASKED_NODES_MAX {
            return Err(format!("only {ASKED_NODES_MAX} nodes are asked"));
        }
        if !self.is_connected(node, dsc) {
            return Err("not connected".to_owned());
        }
        let permitted = self.store.as_ref().and_then(|it| it.permit_shell(node).ok());
        permitted.ok_or_else(|| "you may not run commands there".to_owned())
    }
}

/// Asks nodes for a caller, and records that in the audit log.
pub(super) struct Asker {
    shared: Arc<Shared>,
    caller: Arc<Caller>,
}

impl Asker {
    pub(super) fn of(call: &Call) -> Self {
        Self { shared: call.shared.clone(), caller: call.caller.clone() }
    }

    /// The answers, in the order of the questions.
    pub(super) async fn ask(self, questions: Vec<Question>) -> Vec<Answer> {
        let (api, deadline) = (&self.shared.api, Instant::now() + ANSWERS_TIMEOUT);
        let asked =
            nodeset::fold(questions.iter().filter(|it| it.1.is_ok()).map(|it| it.0.as_str()));
        if !asked.is_empty() {
            api.registrar
                .audit()
                .note(
                    &self.caller.by.subject,
                    self.caller.from,
                    &format!("compare resources on {asked}"),
                    None,
                )
                .await;
        }
        let ask = |(index, (node, request)): (usize, Question)| {
            let shell = api.shell.clone();
            let answer = async move {
                let (request, shell) =
                    (ShellRequest::Inspect(request?), shell.ok_or("not connected")?);
                match timeout_at(deadline, shell.ask(&node, request)).await {
                    Ok(ShellReply::Inspected(Inspected::Compared(all))) => Ok(all),
                    Ok(ShellReply::Failed(why) | ShellReply::Unreachable(why)) => Err(why),
                    _ => Err("no answer in time".to_owned()),
                }
            };
            async move { (index, answer.await) }
        };
        let answers = stream::iter(questions.into_iter().enumerate())
            .map(ask)
            .buffer_unordered(ASKED_AT_ONCE);
        answers.collect::<BTreeMap<usize, Answer>>().await.into_values().collect()
    }
}
