//! Runs a new binary as a child of the previous one, until it is confirmed or has failed.
//!
//! The process keeps its pid throughout, and needs neither a service manager nor the quorum to go
//! back. A confirmed binary restarts once more, in the place of its supervisor.

use std::{
    fmt, io,
    ops::ControlFlow,
    thread::sleep,
    time::{Duration, Instant},
};

use kraken_types::blob::Digest;
use nix::{
    sys::{
        signal::{SigSet, Signal, kill},
        signalfd::{SfdFlags, SignalFd},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};
use sd_notify::NotifyState;

use super::{WORK_MAX, folder::Folder, launch::Args};
use crate::{
    daemon::tell_systemd,
    terminal::{age, console::Console},
};

const POLL_EVERY: Duration = Duration::from_millis(100);
/// How long a binary may take to exit after SIGTERM.
const EXIT_WITHIN: Duration = Duration::from_secs(20);

/// The trial of one binary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Trial {
    pub(super) program: Digest,
    /// Its feature level.
    pub(super) level: u32,
    pub(super) timeout_ms: u64,
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.program, self.level, self.timeout_ms)
    }
}

/// How the child has ended.
struct End {
    /// The cause of the failure, unless the binary was confirmed.
    why: String,
    /// Whether this process was told to end.
    is_stopped: bool,
}

impl Trial {
    /// Reads what `Display` writes.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let mut parts = text.split(':');
        let mut read = || {
            let program = Digest::new(parts.next()?)?;
            let (level, timeout_ms) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            Some(Self { program, level, timeout_ms })
        };
        read().ok_or("write SHA256:LEVEL:MILLISECONDS")
    }

    /// Runs the trial, and becomes the new binary if it is confirmed. Returns `Continue` if this
    /// binary has to serve again.
    pub(super) fn supervise(&self, folder: &Folder, console: &Console) -> ControlFlow<()> {
        let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP]);
        let End { mut why, is_stopped } = self.run(folder, &signals).unwrap_or_else(|error| End {
            why: format!("it cannot be started: {error}"),
            is_stopped: false,
        });
        signals.thread_unblock().ok();
        if folder.confirmation().exists() {
            match self.keep(folder, is_stopped) {
                Ok(()) => return ControlFlow::Break(()),
                Err(error) => why = format!("it cannot be installed: {error}"),
            }
        }
        console.note(format!("warning: rolling back from the binary {}: {why}", self.program));
        if let Err(error) = folder.update(|record| record.failure = Some(why)) {
            console.note(format!("warning: cannot record that: {error}"));
        }
        if is_stopped { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// Records the binary as the current one, and becomes it unless the process has to end.
    fn keep(&self, folder: &Folder, is_stopped: bool) -> io::Result<()> {
        let (path, before) = (folder.verified(&self.program)?, folder.read()?);
        folder.confirm(&self.program, self.level)?;
        if is_stopped {
            return folder.settle(&self.program);
        }
        let upgraded = Some(self.program.clone());
        tell_systemd(NotifyState::Watchdog);
        let error = Args { upgraded, ..Args::default() }.exec(&path);
        folder.update(|record| *record = before).and(Err(error))
    }

    fn run(&self, folder: &Folder, signals: &SigSet) -> io::Result<End> {
        let args = Args { upgraded: Some(self.program.clone()), on_trial: true, ..Args::default() };
        let mut command = args.command(&folder.verified(&self.program)?);
        signals.thread_block()?;
        let signals =
            SignalFd::with_flags(signals, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
        // Only the main process may notify systemd.
        let child = Pid::from_raw(command.env_remove("NOTIFY_SOCKET").spawn()?.id().cast_signed());
        let (began, limit) = (Instant::now(), Duration::from_millis(self.timeout_ms));
        let (mut terminated, mut is_stopped) = (None::<(Instant, String)>, false);
        loop {
            if let Some(why) = reap(child) {
                return Ok(End { why: terminated.map_or(why, |it| it.1), is_stopped });
            }
            match signals.read_signal().ok().flatten().map(|it| it.ssi_signo.cast_signed()) {
                Some(number) if number == Signal::SIGHUP as i32 => {
                    kill(child, Signal::SIGHUP).ok();
                }
                Some(_) => is_stopped = true,
                None => {}
            }
            let is_over = began.elapsed() > limit
                && (!folder.is_busy() || began.elapsed() > limit + WORK_MAX);
            match &terminated {
                None if is_stopped || is_over => {
                    let late = format!("it was not confirmed within {}", age::span(limit));
                    let why =
                        if is_stopped { "the node was stopped during the trial" } else { &late };
                    terminated = Some((Instant::now(), why.to_owned()));
                    kill(child, Signal::SIGTERM).ok();
                }
                Some((at, _)) if at.elapsed() > EXIT_WITHIN => {
                    kill(child, Signal::SIGKILL).ok();
                }
                Some(_) | None => {}
            }
            tell_systemd(NotifyState::Watchdog);
            sleep(POLL_EVERY);
        }
    }
}

/// Waits for all children that have ended, among them the helpers of the previous binary. Returns
/// how `child` has ended, if it has.
fn reap(child: Pid) -> Option<String> {
    loop {
        return Some(match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) => return None,
            Ok(status) if status.pid() != Some(child) => continue,
            Ok(WaitStatus::Exited(_, 0)) => "it was aborted, or exited".to_owned(),
            Ok(WaitStatus::Exited(_, status)) => format!("it exited with status {status}"),
            Ok(WaitStatus::Signaled(_, signal, _)) => format!("it was killed by {signal}"),
            Ok(_) => continue,
            Err(error) => format!("it cannot be waited for: {error}"),
        });
    }
}
