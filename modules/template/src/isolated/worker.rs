//! One rendering process, which is started on demand, serves many requests and ends when idle.

use std::{
    collections::BTreeMap,
    io::{self, BufReader, Write as _},
    os::{
        fd::OwnedFd,
        unix::{net::UnixStream, process::CommandExt as _},
    },
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant},
};

use kraken_engine::model::{mutex::lock, template::NodeEntry};
use serde::de::DeserializeOwned;

use super::{ARGUMENT, loader_arguments, server::Request};

/// How long an unused process is kept. It is longer than the time between two polls of files.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an answer may take, for a process that gets no processor time.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a template that has ended a process fails without being tried again.
const RETRY_DELAY: Duration = Duration::from_mins(5);
const TOO_COSTLY: &str = "stopped: it needs too much memory or time, or is nested too deeply";

type Nodes = Arc<[NodeEntry]>;

pub(super) struct Worker {
    process: Mutex<Option<Process>>,
    /// When templates ended a process, by their digest.
    failures: Mutex<BTreeMap<u64, Instant>>,
}

struct Process {
    child: Child,
    socket: BufReader<UnixStream>,
    /// The list that it has.
    nodes: Nodes,
    used_at: Instant,
}

impl Worker {
    pub(super) const fn new() -> Self {
        Self { process: Mutex::new(None), failures: Mutex::new(BTreeMap::new()) }
    }

    /// Sends a request about the template with this digest, and waits for the answer.
    pub(super) fn ask<T: DeserializeOwned>(
        &'static self,
        digest: u64,
        request: &Request,
        nodes: Option<&Nodes>,
    ) -> Result<T, String> {
        let (mut slot, mut failures) = (lock(&self.process), lock(&self.failures));
        failures.retain(|_, at| at.elapsed() < RETRY_DELAY);
        if failures.contains_key(&digest) {
            return Err(TOO_COSTLY.to_owned());
        }
        // If somebody has killed an idle process, the next template is not to blame.
        slot.take_if(|it| !matches!(it.child.try_wait(), Ok(None)));
        let process = slot.take().map_or_else(|| self.start(), Ok);
        let mut process = process
            .map_err(|error| format!("cannot start the process that renders it: {error}"))?;
        let Ok(answer) = process.ask(request, nodes) else {
            failures.insert(digest, Instant::now());
            return Err(TOO_COSTLY.to_owned());
        };
        process.used_at = Instant::now();
        *slot = Some(process);
        Ok(answer)
    }

    fn start(&'static self) -> io::Result<Process> {
        let process = Process::start()?;
        let pid = process.child.id();
        thread::Builder::new()
            .name("templates".to_owned())
            .spawn(move || self.end_when_idle(pid))?;
        Ok(process)
    }

    fn end_when_idle(&self, pid: u32) {
        loop {
            thread::sleep(IDLE_TIMEOUT);
            let mut slot = lock(&self.process);
            slot.take_if(|it| it.used_at.elapsed() >= IDLE_TIMEOUT);
            if slot.as_ref().is_none_or(|it| it.child.id() != pid) {
                return;
            }
        }
    }
}

impl Process {
    fn start() -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        ours.set_write_timeout(Some(ANSWER_TIMEOUT))?;
        let child = Command::new("/proc/self/exe")
            .args(loader_arguments())
            .arg(ARGUMENT)
            // A signal from the terminal is for the daemon.
            .process_group(0)
            .stdin(OwnedFd::from(theirs.try_clone()?))
            .stdout(OwnedFd::from(theirs))
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self {
            child,
            socket: BufReader::new(ours),
            nodes: Arc::default(),
            used_at: Instant::now(),
        })
    }

    fn ask<T: DeserializeOwned>(
        &mut self,
        request: &Request,
        nodes: Option<&Nodes>,
    ) -> io::Result<T> {
        if let Some(nodes) = nodes.filter(|it| !Arc::ptr_eq(it, &self.nodes)) {
            self.send(&Request::Nodes(nodes.clone()))?;
            self.nodes = nodes.clone();
        }
        self.send(request)?;
        rmp_serde::from_read(&mut self.socket).map_err(io::Error::other)
    }

    fn send(&mut self, request: &Request) -> io::Result<()> {
        self.socket.get_mut().write_all(&rmp_serde::to_vec(request).map_err(io::Error::other)?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            drop(self.child.kill());
            drop(self.child.wait());
        }
    }
}
