//! Runs commands on nodes and reads their logs. Both are audited, and neither writes to Raft.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::StreamExt as _;
use kraken_actors::{quorum::Consistency, shell::Shell};
use kraken_engine::{
    model::{
        id::Name,
        manifest::NODE_KIND,
        nodeset,
        object::Object,
        resource,
        shell::{LOG_CHUNK_BYTES_MAX, LogSource, RUN_LEASE_MS, ShellReply, ShellRequest},
        state::State,
    },
    store::Store,
};
use kraken_manifest::parse;
use kraken_types::view::site::{ContentView, FANOUT_MAX, LOG_LINES_MAX, RunBody, RunLine};
use tokio::{
    task,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use warp::reply::Response;

use super::Handlers;
use crate::{
    problem::Problem,
    request::{
        call::Call,
        stream::{self, Gone, Lines},
    },
    wire::{offload::offload, query::Which},
};

/// The longest command with its arguments, in bytes.
const COMMAND_BYTES_MAX: usize = 16 << 10;
const AUDITED_CHARS: usize = 500;
const TIMEOUT_MS_MAX: u64 = 86_400_000;
/// The time between two lines of progress, two reads of a log, and two tries to reach a node.
const INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.write("run", run);
    handlers.read("logs", logs);
}

pub(super) fn node<'a>(store: &'a Store, name: &str) -> Result<&'a Arc<Object>, Problem> {
    let found = Name::new(name).ok().and_then(|name| store.node(&name));
    found.ok_or_else(|| Problem::NoSuchObject(format!("node {name:.128}")))
}

/// Whether the caller of an open stream still has permission for a node. A change of the node's
/// labels or secrets can end it, although the caller's roles stay the same.
pub(super) async fn still_permitted(call: &Call, name: &Name) -> Result<(), String> {
    let permit = |store: &Store| Ok::<_, Problem>(store.permit_shell(node(store, name.as_str())?)?);
    match call.read_as_caller(Consistency::Stale, permit).await.flatten() {
        // A store that does not answer has refused nothing. The next check decides.
        Ok(()) | Err(Problem::Unavailable(_)) => Ok(()),
        Err(why) => Err(format!("the permission has ended: {why}")),
    }
}

/// Sends a request to a node. A member that has just started tries until the node is connected,
/// and checks the caller's permission before each try.
async fn ask_when_connected(
    call: &Call,
    shell: &Shell,
    node: &Name,
    request: &ShellRequest,
) -> ShellReply {
    loop {
        if let Err(why) = still_permitted(call, node).await {
            return ShellReply::Failed(why);
        }
        let reply = shell.ask(node, request.clone()).await;
        if !shell.may_connect_soon(&reply) {
            return reply;
        }
        sleep(INTERVAL).await;
    }
}

/// Opens the response, and records the action before it begins.
pub(super) async fn begin(call: &Call, action: &str) -> Result<(Shell, Lines, Response), Problem> {
    let api = &call.shared.api;
    let shell =
        api.shell.clone().ok_or_else(|| Problem::NoSuchThing("connection to nodes".to_owned()))?;
    let (lines, response) = stream::open(call, None).await?;
    // An entry is short, and no part of a command may be left out.
    for (index, part) in action.chars().collect::<Vec<_>>().chunks(AUDITED_CHARS).enumerate() {
        let part = format!("{}{}", if index == 0 { "" } else { ".. " }, String::from_iter(part));
        api.registrar.audit().note(&call.caller.by.subject, call.caller.from, &part, None).await;
    }
    Ok((shell, lines, response))
}

/// The nodes that a request names or selects. There must be one.
pub(super) fn chosen<'a>(
    store: &'a Store,
    which: &'a Which,
) -> Result<Vec<&'a Arc<Object>>, Problem> {
    let nodes: Vec<_> = match which {
        Which::All => store.of_kind(NODE_KIND).collect(),
        Which::Selector(selector) => store.matching(NODE_KIND, selector).collect(),
        Which::Names(names) => {
            names.iter().map(|it| node(store, it.as_str())).collect::<Result<_, _>>()?
        }
    };
    if nodes.is_empty() {
        return Err(Problem::NoSuchThing("node that the selector matches".to_owned()));
    }
    Ok(nodes)
}

/// The caller must be allowed on all nodes, or the command runs on none.
fn targets(store: &Store, which: &Which) -> Result<BTreeSet<Name>, Problem> {
    let nodes = chosen(store, which)?;
    nodes.iter().try_for_each(|node| store.permit_shell(node))?;
    Ok(nodes.into_iter().map(|node| node.key.name.clone()).collect())
}

async fn run(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let which = call.query.which()?;
    if call.query.flag("all")? != matches!(which, Which::All) {
        return Err(Problem::query("names", "give one of names, selector and all=true"));
    }
    std::mem::take(&mut call.query).done()?;
    let RunBody { command, timeout_ms, fanout } = parse::json(&body)?;
    let (timeout_ms, fanout) = (timeout_ms.unwrap_or(60_000), fanout.unwrap_or(64));
    if !(1..=COMMAND_BYTES_MAX).contains(&command.join(" ").len()) {
        return Err(Problem::body(format!("a command has 1 to {COMMAND_BYTES_MAX} bytes")));
    }
    if !(1..=TIMEOUT_MS_MAX).contains(&timeout_ms) || !(1..=FANOUT_MAX).contains(&fanout) {
        return Err(Problem::body(format!(
            "the timeout is 1 ms to a day, and the fan-out 1 to {FANOUT_MAX}"
        )));
    }
    let store = call.read_as_caller(Consistency::Linearizable, Store::clone).await?;
    let nodes = offload(move || targets(&store, &which)).await??;
    let job = getrandom::u64().map_err(|error| Problem::Internal(error.to_string()))?;
    let action = format!("run {command:?} on {}", nodeset::fold(nodes.iter().map(Name::as_str)));
    let (shell, lines, response) = begin(&call, &action).await?;
    let start = ShellRequest::Start { job, command, timeout_ms };
    task::spawn(fan_out(
        Run { call: Arc::new(call), shell, job, start, cancel: CancellationToken::new() },
        nodes,
        fanout,
        lines,
    ));
    Ok(response)
}

/// One command.
#[derive(Clone)]
struct Run {
    call: Arc<Call>,
    shell: Shell,
    job: u64,
    start: ShellRequest,
    cancel: CancellationToken,
}

/// Each node has a task, so that a client that reads slowly does not let leases run out.
async fn fan_out(
    run: Run,
    nodes: BTreeSet<Name>,
    fanout: usize,
    mut lines: Lines,
) -> Result<(), Gone> {
    let (_cancel, of, mut done) = (run.cancel.clone().drop_guard(), nodes.len(), 0);
    let mut results = futures_util::stream::iter(nodes)
        .map(|node| task::spawn(run.clone().on(node)))
        .buffer_unordered(fanout);
    while done < of {
        lines.write(None, &RunLine::Progress { done, of }).await?;
        lines.flush().await?;
        let next = tokio::select! {
            biased;
            () = lines.closed() => return Err(Gone),
            next = timeout(INTERVAL, results.next()) => next,
        };
        if let Ok(result) = next {
            lines.write(None, &result.and_then(Result::ok).ok_or(Gone)?).await?;
            done += 1;
        }
    }
    lines.write(None, &RunLine::Progress { done, of }).await?;
    lines.flush().await
}

impl Run {
    async fn on(self, node: Name) -> RunLine {
        let reply = self.cancel.run_until_cancelled(self.result(&node)).await;
        let name = node.to_string();
        task::spawn(async move { self.shell.ask(&node, ShellRequest::Cancel(self.job)).await });
        let (status, output, truncated) = match reply.unwrap_or(ShellReply::Lost) {
            ShellReply::Ended { status, output, is_truncated } => (status, output, is_truncated),
            other => (Err(failure(other)), String::new(), false),
        };
        RunLine::Result {
            node: name,
            exit_code: status.clone().ok(),
            error: status.err(),
            output,
            truncated,
        }
    }

    /// Once the start has been sent, only the question for the result is repeated.
    async fn result(&self, node: &Name) -> ShellReply {
        let mut reply = ask_when_connected(&self.call, &self.shell, node, &self.start).await;
        let mut heard = Instant::now();
        loop {
            if let Err(why) = still_permitted(&self.call, node).await {
                return ShellReply::Failed(why);
            }
            match reply {
                ShellReply::Running => heard = Instant::now(),
                ShellReply::Lost if heard.elapsed() < Duration::from_millis(RUN_LEASE_MS) => {
                    sleep(INTERVAL).await;
                }
                reply => return reply,
            }
            reply = match self.shell.ask(node, ShellRequest::Wait(self.job)).await {
                ShellReply::Unreachable(_) => ShellReply::Lost,
                reply => reply,
            };
        }
    }
}

pub(super) fn failure(reply: ShellReply) -> String {
    match reply {
        ShellReply::Failed(why) => why,
        ShellReply::Unreachable(why) => format!("unreachable: {why}"),
        _ => "the connection was lost, and the result is unknown".to_owned(),
    }
}

async fn logs(mut call: Call) -> Result<Response, Problem> {
    let is_name = |it: &String| {
        (1..=256).contains(&it.len())
            && it.chars().all(|c| c.is_ascii_alphanumeric() || "_.:@\\-/".contains(c))
    };
    let service = call.query.take("service").filter(is_name);
    let service =
        service.ok_or_else(|| Problem::query("service", "name a service or a systemd unit"))?;
    let (count, follows) =
        (call.query.number::<usize>("lines")?.unwrap_or(100), call.query.flag("follow")?);
    if !(1..=LOG_LINES_MAX).contains(&count) {
        return Err(Problem::query("lines", format!("it must be from 1 to {LOG_LINES_MAX}")));
    }
    std::mem::take(&mut call.query).done()?;
    let find = |store: &Store| {
        let node = node(store, &call.name())?;
        store.permit_shell(node)?;
        Ok::<_, Problem>((node.key.name.clone(), source(&store.enforced(node).cfg, &service)))
    };
    let (node, source) = call.read_as_caller(Consistency::Linearizable, find).await??;
    let (shell, mut lines, response) =
        begin(&call, &format!("read the log of {service} on {node}")).await?;
    task::spawn(async move {
        let mut cursor = None;
        loop {
            let request =
                ShellRequest::Read { source: source.clone(), cursor: cursor.take(), lines: count };
            let mut part = ContentView::default();
            let reply = ask_when_connected(&call, &shell, &node, &request).await;
            match still_permitted(&call, &node).await.map_or_else(ShellReply::Failed, |()| reply) {
                ShellReply::Log(text, next) => (part.content, cursor) = (text, next),
                other => part.error = Some(failure(other)),
            }
            lines.write(None, &part).await?;
            lines.flush().await?;
            if part.error.is_some() || !follows && part.content.len() < LOG_CHUNK_BYTES_MAX {
                return Ok::<_, Gone>(());
            }
            sleep(INTERVAL).await;
        }
    });
    Ok(response)
}

/// A service of the node, or else a unit.
fn source(cfg: &State, name: &str) -> LogSource {
    let service = Name::new(name.strip_prefix("services/").unwrap_or(name)).ok();
    let is_service =
        |it: &Name| it.as_str() != name || resource::exists(cfg, &format!("/services/{it}/"));
    let unit = name.strip_prefix("units/").unwrap_or(name);
    let unit =
        || LogSource::Unit(cfg.text(&format!("/units/{unit}/name")).unwrap_or(unit).to_owned());
    service.filter(is_service).map_or_else(unit, LogSource::Service)
}
