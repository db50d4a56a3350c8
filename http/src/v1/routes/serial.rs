//! The serial console of a machine with a BMC. It needs the same permissions as running a command.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{mutex::lock, object::Object},
    store::Store,
};
use kraken_manifest::parse;
use kraken_types::view::machines::{SerialData, SerialOpen};
use tokio::{sync::mpsc, task, time::timeout};
use warp::reply::Response;

use super::{Handlers, shell};
use crate::{
    api::serial::SerialConsoles,
    problem::Problem,
    request::{call::Call, stream::Gone},
    wire::reply::json,
};

/// Pieces of input or output that may wait.
const QUEUE_MAX: usize = 64;
const INPUT_BYTES_MAX: usize = 4_096;
/// How soon a reader that is gone is noticed, which frees the console for others.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.write("serial.open", open);
    handlers.write("serial.input", input);
}

async fn permitted(call: &mut Call) -> Result<(Arc<Object>, Arc<SerialConsoles>), Problem> {
    std::mem::take(&mut call.query).done()?;
    let find = |store: &Store| {
        let node = shell::node(store, &call.name())?;
        store.permit_shell(node)?;
        Ok::<_, Problem>(store.enforced(node))
    };
    let node = call.read_as_caller(Consistency::Linearizable, find).await??;
    Ok((node, call.shared.api.serial.clone().ok_or_else(closed)?))
}

fn closed() -> Problem {
    Problem::NoSuchThing("such console open at this member".to_owned())
}

async fn open(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let SerialOpen { force } = parse::json(&body)?;
    let (node, consoles) = permitted(&mut call).await?;
    let session =
        getrandom::u64().map_err(|error| Problem::Internal(error.to_string()))?.to_string();
    let (_, mut lines, response) =
        shell::begin(&call, &format!("open the console of {}", node.key.name)).await?;
    let ((typed, input), (output, mut printed)) =
        (mpsc::channel(QUEUE_MAX), mpsc::channel(QUEUE_MAX));
    let mut inputs = lock(&consoles.inputs);
    inputs.retain(|_, input| !input.is_closed());
    inputs.insert((node.key.name.clone(), session.clone()), typed);
    let name = node.key.name.clone();
    let relay = task::spawn((consoles.open)(node, force, (input, output)));
    task::spawn(async move {
        let mut next = printed.recv().await;
        while let Some(bytes) = next {
            if let Err(why) = shell::still_permitted(&call, &name).await {
                lines
                    .write(None, &SerialData { session, bytes: Vec::new(), error: Some(why) })
                    .await?;
                return lines.flush().await;
            }
            lines.write(None, &SerialData { session: session.clone(), bytes, error: None }).await?;
            lines.flush().await?;
            next = timeout(IDLE_INTERVAL, printed.recv()).await.unwrap_or(Some(Vec::new()));
        }
        let error = relay.await.ok().and_then(Result::err);
        lines.write(None, &SerialData { session, bytes: Vec::new(), error }).await?;
        lines.flush().await?;
        Ok::<_, Gone>(())
    });
    Ok(response)
}

async fn input(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let SerialData { session, bytes, .. } = parse::json(&body)?;
    if bytes.len() > INPUT_BYTES_MAX {
        return Err(Problem::body(format!("send at most {INPUT_BYTES_MAX} bytes at a time")));
    }
    let (node, consoles) = permitted(&mut call).await?;
    let input = lock(&consoles.inputs).get(&(node.key.name.clone(), session.clone())).cloned();
    input.ok_or_else(closed)?.send(bytes).await.map_err(|_| closed())?;
    json(&SerialData { session, ..SerialData::default() })
}
