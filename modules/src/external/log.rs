//! What a program prints, at a bounded rate and without its secrets.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    io,
    time::Duration,
};

use kraken_actors::module::Reporter;
use kraken_engine::model::value::Value;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader},
    time::{Instant, sleep},
};

use crate::runtime::secrets::redact;

/// Lines in one second; more are counted and dropped.
const LINES_PER_S_MAX: u64 = 100;
/// Characters of a line, an error or an event.
pub(super) const TEXT_CHARS_MAX: usize = 2_048;
/// After so many dropped lines the program waits a moment, so that it cannot keep the agent busy.
const DROPPED_AT_ONCE: u64 = 256;

/// The log of one run.
pub(super) struct Log {
    reporter: Reporter,
    /// The secrets that it has opened, by themselves.
    secrets: RefCell<BTreeMap<String, String>>,
    /// A second, and the lines of it.
    rate: Cell<(Instant, u64)>,
    last: RefCell<String>,
}

impl Log {
    pub(super) fn new(reporter: Reporter) -> Self {
        Self {
            reporter,
            secrets: RefCell::default(),
            rate: Cell::new((Instant::now(), 0)),
            last: RefCell::default(),
        }
    }

    pub(super) fn hide(&self, secret: &str) {
        self.secrets.borrow_mut().insert(secret.to_owned(), secret.to_owned());
    }

    /// Whether a text holds a secret.
    pub(super) fn betrays(&self, text: &str) -> bool {
        self.secrets.borrow().keys().any(|secret| !secret.is_empty() && text.contains(secret))
    }

    pub(super) fn is_betrayed_by(&self, value: &Value) -> bool {
        let items = value.as_list().unwrap_or(std::slice::from_ref(value));
        items.iter().filter_map(Value::as_str).any(|text| self.betrays(text))
    }

    /// A text of the program as others may read it.
    pub(super) fn clean(&self, text: &str) -> String {
        let mut text: String = text.trim_end().chars().take(TEXT_CHARS_MAX).collect();
        redact(&mut text, &self.secrets.borrow());
        text
    }

    /// The last line, also if it was dropped.
    pub(super) fn last(&self) -> String {
        self.clean(&self.last.borrow())
    }

    pub(super) async fn line(&self, text: &str) {
        self.flush();
        let (since, count) = self.rate.get();
        self.rate.set((since, count + 1));
        if !text.trim().is_empty() {
            self.last.replace(text.chars().take(TEXT_CHARS_MAX).collect());
            if count < LINES_PER_S_MAX {
                self.reporter.log(&self.last());
            }
        }
        if count % DROPPED_AT_ONCE == DROPPED_AT_ONCE - 1 {
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Tells how many lines were dropped in a second that is over.
    pub(super) fn flush(&self) {
        let (since, count) = self.rate.get();
        if since.elapsed() >= Duration::from_secs(1) {
            self.rate.set((Instant::now(), 0));
            if count > LINES_PER_S_MAX {
                self.reporter.log(&format!("{} lines were dropped", count - LINES_PER_S_MAX));
            }
        }
    }

    /// Logs a stream until it ends.
    pub(super) async fn follow(&self, stream: impl AsyncRead + Unpin) -> io::Result<()> {
        let (mut stream, mut line) = (BufReader::with_capacity(1_024, stream), Vec::new());
        while (&mut stream).take(TEXT_CHARS_MAX as u64).read_until(b'\n', &mut line).await? > 0 {
            self.line(&String::from_utf8_lossy(&line)).await;
            line.clear();
        }
        Ok(())
    }
}
