//! Connects this terminal to a serial console.

use std::io::{self, Read as _, Write as _};

use kraken_client::Client;
use kraken_engine::model::id::Name;
use kraken_types::view::machines::SerialData;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};
use serde_json::json;
use tokio::sync::mpsc;

use crate::{exit::Failure, terminal::console::Console};

/// Ctrl-], as in telnet.
const ESCAPE: u8 = 0x1d;

/// Has the terminal pass every key on, until this is dropped.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> Option<Self> {
        let before = tcgetattr(io::stdin()).ok()?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(io::stdin(), OptionalActions::Now, &raw).ok().map(|()| Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        tcsetattr(io::stdin(), OptionalActions::Now, &self.0).ok();
    }
}

fn read_keys() -> mpsc::Receiver<Vec<u8>> {
    let (keys, typed) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut buffer = [0; 256];
        while let Ok(count @ 1..) = io::stdin().read(&mut buffer)
            && keys.blocking_send(buffer[..count].to_vec()).is_ok()
        {}
    });
    typed
}

fn output(part: Option<SerialData>) -> Result<SerialData, Failure> {
    let mut part = part.ok_or_else(|| Failure::failed("the member has closed the connection"))?;
    part.error.take().map_or(Ok(part), |error| Err(Failure::failed(error)))
}

pub(super) async fn attach(
    client: &Client,
    node: &Name,
    force: bool,
    console: &Console,
) -> Result<(), Failure> {
    let (mut parts, member) = client.console(node.as_str(), force).await?;
    let session = output(parts.next().await?)?.session;
    console.note(format!("connected to {node}; press Ctrl-] to leave"));
    let (_raw, mut keys) = (RawMode::enter(), read_keys());
    let printing = async {
        loop {
            // Unfiltered, as the menus of firmware need their control sequences.
            let (bytes, mut out) = (output(parts.next().await?)?.bytes, io::stdout());
            out.write_all(&bytes).and_then(|()| out.flush()).map_err(|_| Failure::reader_gone())?;
        }
    };
    let typing = async {
        while let Some(bytes) = keys.recv().await {
            if bytes.contains(&ESCAPE) {
                return Ok(());
            }
            let input = SerialData { session: session.clone(), bytes, error: None };
            member.raw_post(&format!("/v1/consoles/{node}/input"), &json!(input)).await?;
        }
        std::future::pending().await
    };
    tokio::select! {
        outcome = printing => outcome,
        outcome = typing => outcome,
    }
}
