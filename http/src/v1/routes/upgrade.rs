//! Passes the steps of `kraken upgrade` on to a node. None of them writes to Raft.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::Path,
    time::Duration,
};

use bytes::Bytes;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        blob::PIECE_BYTES,
        id::Name,
        shell::{ShellReply, ShellRequest},
        upgrade::{TRIAL_MS_MAX, UpgradeRequest, UpgradeState},
    },
    store::Store,
};
use kraken_manifest::parse;
use kraken_types::{
    blob::{Blob, Digest},
    problem::Fault,
    view::upgrade::{SendBody, UpgradeStep, UpgradeView},
};
use tokio::time::Instant;
use warp::reply::Response;

use super::{Handlers, shell};
use crate::{
    problem::Problem,
    request::call::Call,
    wire::{offload::offload, reply::json},
};

/// How long one request sends pieces.
const SEND_FOR: Duration = Duration::from_secs(2);
const OWNER_BYTES: usize = 200;

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("upgrade.show", show);
    handlers.write("upgrade.send", send);
    handlers.write("upgrade.step", step);
}

/// The node of a request, and whether it is frozen. A trial must be able to end without a leader,
/// so the read may be stale.
async fn target(call: &mut Call) -> Result<(Name, bool), Problem> {
    std::mem::take(&mut call.query).done()?;
    let find = |store: &Store| {
        shell::node(store, &call.name()).map(|it| (it.key.name.clone(), it.frozen.is_some()))
    };
    call.read_as_caller(Consistency::Stale, find).await?
}

fn refusal(node: &Name, why: &str) -> Problem {
    Problem::Invalid(vec![Fault::new(format!("{node}: {why}"))])
}

fn digest(sha256: &str) -> Result<Digest, Problem> {
    Digest::new(sha256).ok_or_else(|| Problem::body("sha256 has 64 lowercase hexadecimal digits"))
}

async fn ask(call: &Call, node: &Name, request: UpgradeRequest) -> Result<UpgradeState, Problem> {
    let nodes = call.shared.api.shell.as_ref().ok_or_else(|| refusal(node, "not connected"))?;
    match nodes.ask(node, ShellRequest::Upgrade(request)).await {
        ShellReply::Upgrade(state) => Ok(*state),
        other => Err(refusal(node, &shell::failure(other))),
    }
}

fn answer(state: UpgradeState) -> Result<Response, Problem> {
    let UpgradeState { role, arch, version, sha256, on_trial, restarting, failure, held } = state;
    json(&UpgradeView { role, arch, version, sha256, on_trial, restarting, failure, held })
}

async fn show(mut call: Call) -> Result<Response, Problem> {
    let (node, _) = target(&mut call).await?;
    answer(ask(&call, &node, UpgradeRequest::Show).await?)
}

async fn send(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let (node, _) = target(&mut call).await?;
    let SendBody { sha256, bytes } = parse::json(&body)?;
    let blob = Blob { digest: digest(&sha256)?, bytes };
    let piece = |at, data: Vec<u8>| UpgradeRequest::Piece {
        sha256: sha256.clone(),
        bytes,
        at,
        data: data.into(),
    };
    let (mut state, began) = (ask(&call, &node, piece(0, Vec::new())).await?, Instant::now());
    while state.held < bytes && began.elapsed() < SEND_FOR {
        let (path, at) = (call.shared.api.images.blobs.path(&blob.digest), state.held);
        let data = offload(move || read_piece(&path, at)).await?.ok().filter(|it| !it.is_empty());
        let data = data.ok_or_else(|| Problem::NoSuchThing(format!("blob {sha256}")))?;
        state = ask(&call, &node, piece(at, data)).await?;
    }
    answer(state)
}

fn read_piece(path: &Path, at: u64) -> io::Result<Vec<u8>> {
    let (mut file, mut piece) = (File::open(path)?, Vec::new());
    file.seek(SeekFrom::Start(at))?;
    file.take(PIECE_BYTES).read_to_end(&mut piece).map(|_| piece)
}

async fn step(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let (node, is_frozen) = target(&mut call).await?;
    let (api, caller) = (&call.shared.api, &call.caller);
    let (action, request) = match parse::json(&body)? {
        UpgradeStep::Try { .. } if is_frozen => {
            return Err(refusal(&node, "it is frozen; thaw it first"));
        }
        UpgradeStep::Try { timeout_ms, .. } if !(1..=TRIAL_MS_MAX).contains(&timeout_ms) => {
            return Err(Problem::body("the timeout is 1 ms to an hour"));
        }
        UpgradeStep::Try { sha256, timeout_ms } => {
            let levels = api.quorum.status().members.into_iter().map(|it| it.level);
            let members_level = levels.min().unwrap_or_default();
            let action = format!("try the binary {}", digest(&sha256)?);
            (action, UpgradeRequest::Try { sha256, timeout_ms, members_level })
        }
        UpgradeStep::Confirm { sha256 } => {
            (format!("confirm the binary {}", digest(&sha256)?), UpgradeRequest::Confirm(sha256))
        }
        UpgradeStep::Abort { sha256 } => {
            (format!("abort the trial of {}", digest(&sha256)?), UpgradeRequest::Abort(sha256))
        }
        UpgradeStep::Lock { owner } | UpgradeStep::Unlock { owner }
            if owner.len() > OWNER_BYTES =>
        {
            return Err(Problem::body(format!("an owner has at most {OWNER_BYTES} bytes")));
        }
        // Locks are renewed all the time, and change no binary.
        UpgradeStep::Lock { owner } => {
            return answer(ask(&call, &node, UpgradeRequest::Lock(owner)).await?);
        }
        UpgradeStep::Unlock { owner } => {
            return answer(ask(&call, &node, UpgradeRequest::Unlock(owner)).await?);
        }
        UpgradeStep::Finish {} => ("finish the upgrade".to_owned(), UpgradeRequest::Finish),
    };
    let action = format!("{action} on {node}");
    api.registrar.audit().note(&caller.by.subject, caller.from, &action, None).await;
    answer(ask(&call, &node, request).await?)
}
