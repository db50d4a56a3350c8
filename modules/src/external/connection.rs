//! Lines to and from a program, and the answers that are waited for.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::pending,
    pin::Pin,
    rc::Rc,
    time::Duration,
};

use futures_util::future::LocalBoxFuture;
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::value::RawValue;
use tokio::{
    io::{
        AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _,
        BufReader,
    },
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};

use super::{
    session::Session,
    wire::{Incoming, LINE_BYTES_MAX, Outgoing},
};

/// Characters of a wrong line that are quoted.
const QUOTED_CHARS: usize = 80;
/// How long a program that has closed its output has to end, which tells more.
const END_GRACE: Duration = Duration::from_secs(1);

type Answer = Result<Option<Box<RawValue>>, String>;
pub(super) type Lines = mpsc::Receiver<Vec<u8>>;

/// What is at the other end.
pub(super) struct Peer {
    pub(super) input: Pin<Box<dyn AsyncWrite>>,
    pub(super) output: Pin<Box<dyn AsyncRead>>,
    /// Ends when it has, and says how. Dropping this ends it.
    pub(super) ended: LocalBoxFuture<'static, String>,
}

/// The agent's end.
pub(super) struct Connection {
    lines: mpsc::Sender<Vec<u8>>,
    waiting: RefCell<BTreeMap<u64, oneshot::Sender<Answer>>>,
    count: Cell<u64>,
}

impl Connection {
    /// One line waits while one is written; who has another waits with it.
    pub(super) fn new() -> (Self, Lines) {
        let (lines, queue) = mpsc::channel(1);
        (Self { lines, waiting: RefCell::default(), count: Cell::new(1) }, queue)
    }

    pub(super) async fn send(&self, message: impl Serialize) {
        let Ok(place) = self.lines.reserve().await else { return };
        let mut line = serde_json::to_vec(&message).unwrap_or_default();
        line.push(b'\n');
        place.send(line);
    }

    pub(super) async fn notify(&self, method: &str, params: impl Serialize) {
        self.send(Outgoing { jsonrpc: "2.0", id: None, method, params }).await;
    }
}

impl Session {
    /// Moves lines until the program cannot go on, and tells why.
    pub(super) async fn live(self: Rc<Self>, peer: Peer, mut lines: Lines) -> String {
        let (Peer { mut input, output, ended }, reader) = (peer, self.clone());
        self.spawn(async move {
            while let Some(line) = lines.recv().await {
                // The end of the program says why.
                drop(input.write_all(&line).await);
            }
        });
        self.spawn(async move { reader.give_up::<()>(reader.read(output).await).await });
        tokio::select! {
            why = ended => why,
            why = self.given_up() => why,
        }
    }

    /// Asks the program. One that does not answer in time, or with something else, is given up.
    pub(super) async fn ask<R: DeserializeOwned>(
        &self,
        method: &str,
        params: impl Serialize,
        within: Duration,
    ) -> Result<R, String> {
        let (Connection { waiting, count, .. }, (answer, answered)) =
            (&self.connection, oneshot::channel());
        let id = count.replace(count.get() + 1);
        waiting.borrow_mut().insert(id, answer);
        let exchange = async {
            self.connection.send(Outgoing { jsonrpc: "2.0", id: Some(id), method, params }).await;
            answered.await
        };
        let result = match timeout(within, exchange).await {
            Ok(Ok(answer)) => answer?,
            Ok(Err(_)) => pending().await,
            Err(_) => self.give_up(format!("it has not answered {method} in time")).await,
        };
        let text = result.as_deref().map_or("null", RawValue::get);
        match serde_json::from_str(text) {
            Ok(result) => Ok(result),
            Err(why) => {
                self.give_up(self.quote(
                    &format!("its response to {method} is invalid ({why})"),
                    text.as_bytes(),
                ))
                .await
            }
        }
    }

    fn quote(&self, why: &str, line: &[u8]) -> String {
        let start = String::from_utf8_lossy(&line[..line.len().min(8 * QUOTED_CHARS)]);
        format!("{}: {:.QUOTED_CHARS$}", self.log.clean(why), self.log.clean(&start))
    }

    async fn read(self: &Rc<Self>, output: impl AsyncRead + Unpin) -> String {
        let mut output = BufReader::new(output);
        loop {
            let mut line = Vec::new();
            let read = (&mut output).take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line).await;
            if line.last() != Some(&b'\n') {
                if read.is_ok_and(|count| count == LINE_BYTES_MAX) {
                    return self.quote(
                        &format!("it wrote a line of more than {LINE_BYTES_MAX} bytes"),
                        &line,
                    );
                }
                sleep(END_GRACE).await;
                return "it has closed its standard output".to_owned();
            }
            if let Err(why) = self.take(&line).await {
                return self.quote(
                    &format!("it wrote JSON that is not a protocol message ({why})"),
                    &line,
                );
            }
        }
    }

    async fn take(self: &Rc<Self>, line: &[u8]) -> Result<(), String> {
        let is_object = line.trim_ascii_start().starts_with(b"{");
        let is_meant = || {
            line.windows(9).any(|word| word == b"\"jsonrpc\"")
                || serde_json::from_slice::<IgnoredAny>(line).is_ok()
        };
        let message: Incoming<'_> = match serde_json::from_slice(line) {
            Ok(message) if is_object => message,
            Err(why) if is_object && is_meant() => return Err(why.to_string()),
            _ => {
                self.log.line(&String::from_utf8_lossy(&line[..line.len().min(8 << 10)])).await;
                return Ok(());
            }
        };
        let params = message.params.map_or("{}", RawValue::get);
        match (message.id, message.method) {
            _ if message.jsonrpc != "2.0" => return Err("jsonrpc is not 2.0".to_owned()),
            (Some(id), Some(method)) => self.request(id, &method, params).await,
            (None, Some(method)) => {
                self.notice(&method, params).await.map_err(|why| why.to_string())?;
            }
            (id, None) => {
                let waits =
                    id.and_then(|id| self.connection.waiting.borrow_mut().remove(&id.as_u64()?));
                let answer =
                    message.error.map_or(Ok(message.result), |it| Err(self.log.clean(&it.message)));
                drop(waits.ok_or("no request has its id")?.send(answer));
            }
        }
        Ok(())
    }
}
