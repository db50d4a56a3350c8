//! Asks nodes whether this member has their current status. A member hears of a stop or a restart
//! only after a delay, and of a dead machine only after a timeout.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream};
use kraken_actors::{
    quorum::Consistency,
    shell::{NEEDS_UPGRADE, Shell},
};
use kraken_engine::{
    fleet::Fleet,
    model::{
        dsc::Dsc,
        link::{LINK_PATH, up_link},
        nodeset,
        object::Object,
        shell::{ShellReply, ShellRequest},
    },
    store::Store,
};
use kraken_types::view::site::ProbeView;
use tokio::time::{Instant, timeout_at};
use warp::reply::Response;

use super::{Handlers, shell::chosen};
use crate::{problem::Problem, request::call::Call, wire::reply::json};

/// How many nodes are asked at a time.
const PROBED_AT_ONCE: usize = 256;
/// How long one node is waited for.
const NODE_PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long all of them are waited for.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("probe", probe);
}

async fn probe(mut call: Call) -> Result<Response, Problem> {
    let which = call.query.which()?;
    let request =
        if call.query.flag("polled")? { ShellRequest::PolledStatus } else { ShellRequest::Status };
    std::mem::take(&mut call.query).done()?;
    let choose = |store: &Store| {
        Ok::<Vec<_>, Problem>(chosen(store, &which)?.into_iter().cloned().collect())
    };
    let mut nodes = call.read_as_caller(Consistency::Linearizable, choose).await??;
    let api = &call.shared.api;
    let before = api.state.read(Fleet::all_dsc).await?;
    nodes.retain(|node| before.get(&node.uid).is_some_and(|dsc| needs_agent(dsc)));
    drop(before);
    let Some(shell) = &api.shell else { return json(&ProbeView::default()) };
    let replies = ask(shell, nodes, &request).await;
    let (known, mut unconfirmed) = (api.state.read(Fleet::all_dsc).await?, BTreeMap::new());
    for (node, reply) in &replies {
        let why = match reply {
            _ if *reply == ShellReply::status(known.get(&node.uid).map(|it| &**it)) => continue,
            ShellReply::Unreachable(why) if why == NEEDS_UPGRADE => why,
            ShellReply::Status(_) => "its latest report has not arrived yet",
            ShellReply::Failed(why) => why,
            ShellReply::Unreachable(_) => "it is not connected",
            _ => "its agent does not answer",
        };
        unconfirmed.entry(why).or_insert_with(Vec::new).push(node.key.name.as_str());
    }
    let fold = |(why, names): (&str, Vec<&str>)| (why.to_owned(), nodeset::fold(names));
    json(&ProbeView { unconfirmed: unconfirmed.into_iter().map(fold).collect() })
}

/// Whether a node should answer. One that is powered off converges without its agent.
fn needs_agent(dsc: &Dsc) -> bool {
    let is_off = dsc.value("/physState").is_some_and(|it| it.as_str() == Some("POWER_OFF"));
    up_link(dsc).is_some() || dsc.value(LINK_PATH).is_some() && !is_off
}

async fn ask(
    shell: &Shell,
    nodes: Vec<Arc<Object>>,
    request: &ShellRequest,
) -> Vec<(Arc<Object>, ShellReply)> {
    let deadline = Instant::now() + PROBE_TIMEOUT;
    let ask = |node: Arc<Object>| {
        let (shell, request) = (shell.clone(), request.clone());
        async move {
            let deadline = deadline.min(Instant::now() + NODE_PROBE_TIMEOUT);
            let reply = timeout_at(deadline, shell.ask(&node.key.name, request)).await;
            (node, reply.unwrap_or(ShellReply::Lost))
        }
    };
    stream::iter(nodes).map(ask).buffer_unordered(PROBED_AT_ONCE).collect().await
}
