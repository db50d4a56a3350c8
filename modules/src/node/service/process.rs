//! One process of the machine: who it is for certain, when it has ended, and how.
//!
//! A pid alone is not an identity: it is given out again. Pid, start time and boot id together are.

use std::{fmt, os::fd::OwnedFd, sync::OnceLock, time::Duration};

use nix::{
    sys::{
        signal::Signal,
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};
use rustix::process::{PidfdFlags, pidfd_open};
use serde::{Deserialize, Serialize};
use tokio::io::{Interest, unix::AsyncFd};

use crate::runtime::processes::{self, Stat};

/// How often a process is looked at where the kernel has no pidfd.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// One process for all time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Identity {
    /// The process id.
    pub(crate) pid: i32,
    /// When it started, in clock ticks since boot: field 22 of `/proc/<pid>/stat`.
    pub(crate) start_time: u64,
    /// The boot during which it started.
    pub(crate) boot_id: String,
}

/// How a process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exit {
    /// By itself, with this code.
    Code(i32),
    /// By this signal.
    Killed(Signal),
    /// Not known: it was not a child of this agent.
    Unknown,
}

impl Identity {
    /// The identity of the process that has this pid now; `None` if there is none.
    pub(crate) fn of(pid: i32) -> Option<Self> {
        let stat = processes::stat(pid)?;
        Some(Self { pid, start_time: stat.start_time, boot_id: boot_id().to_owned() })
    }

    /// Whether the process still runs. One that only waits to be reaped does not.
    pub(crate) fn is_alive(&self) -> bool {
        self.stat().is_some_and(|stat| stat.runs)
    }

    /// Whether it runs or waits to be reaped.
    pub(crate) fn is_there(&self) -> bool {
        self.stat().is_some()
    }

    /// Whether it is of the boot that the machine is in.
    pub(crate) fn is_of_this_boot(&self) -> bool {
        self.boot_id == boot_id()
    }

    /// Waits until the process has ended, and tells how. Cancel-safe.
    pub(crate) async fn ended(&self) -> Exit {
        match self.pidfd() {
            Some(fd) if self.is_alive() => {
                // An error of the wait means that the runtime ends; what is seen then is as good.
                drop(fd.readable().await);
            }
            Some(_) => {}
            None => {
                while self.is_alive() {
                    tokio::time::sleep(LOOK_INTERVAL).await;
                }
            }
        }
        self.reap()
    }

    /// Takes the exit status of an ended child from the kernel; `Unknown` for what is no child.
    pub(crate) fn reap(&self) -> Exit {
        if self.stat().is_none() {
            return Exit::Unknown;
        }
        match waitpid(Pid::from_raw(self.pid), Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(_, code)) => Exit::Code(code),
            Ok(WaitStatus::Signaled(_, signal, _)) => Exit::Killed(signal),
            Ok(_) | Err(_) => Exit::Unknown,
        }
    }

    fn stat(&self) -> Option<Stat> {
        processes::stat(self.pid)
            .filter(|s| s.start_time == self.start_time && self.is_of_this_boot())
    }

    #[expect(
        deprecated,
        reason = "its successor is unsafe, for descriptors that are not owned; this one is"
    )]
    fn pidfd(&self) -> Option<AsyncFd<OwnedFd>> {
        let pid = rustix::process::Pid::from_raw(self.pid)?;
        let fd = pidfd_open(pid, PidfdFlags::NONBLOCK).ok()?;
        AsyncFd::with_interest(fd, Interest::READABLE).ok()
    }
}

impl Exit {
    /// Whether the process failed by itself, and was not ended from outside.
    pub(crate) fn is_crash(self) -> bool {
        !matches!(
            self,
            Self::Code(0)
                | Self::Unknown
                | Self::Killed(Signal::SIGKILL | Signal::SIGTERM | Signal::SIGINT)
        )
    }

    /// Whether the process said that all was well.
    pub(crate) fn is_success(self) -> bool {
        self == Self::Code(0)
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(f, "exited with code {code}"),
            Self::Killed(signal) => write!(f, "killed by signal {} ({signal})", *signal as i32),
            Self::Unknown => f.write_str("exited with an unknown status"),
        }
    }
}

/// The live process that carries `marker` and leads its session, where a record of it was lost.
pub(crate) fn find_marked(marker: &str) -> Option<Identity> {
    let leads = |stat: &Stat| stat.session == stat.pid;
    let is_marked = |stat: &Stat| {
        processes::has_variable(stat.pid, |variable| variable.starts_with(marker.as_bytes()))
    };
    let found = processes::running().filter(leads).find(is_marked)?;
    Identity::of(found.pid)
}

/// Tells one boot of the machine from another; empty where the kernel does not say.
fn boot_id() -> &'static str {
    static BOOT_ID: OnceLock<String> = OnceLock::new();
    BOOT_ID.get_or_init(|| {
        let text = processes::text("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        text.trim().to_owned()
    })
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    fn sh(script: &str) -> std::process::Child {
        Command::new("sh").args(["-c", script]).stdin(Stdio::null()).spawn().unwrap()
    }

    fn identity(child: &std::process::Child) -> Identity {
        Identity::of(i32::try_from(child.id()).unwrap()).unwrap()
    }

    #[tokio::test]
    #[expect(clippy::zombie_processes, reason = "it is reaped by its identity")]
    async fn the_end_of_a_child_is_seen_with_its_status() {
        for (script, expected) in [
            ("exit 0", Exit::Code(0)),
            ("exit 3", Exit::Code(3)),
            ("kill -9 $$", Exit::Killed(Signal::SIGKILL)),
        ] {
            let child = sh(script);
            assert_eq!(identity(&child).ended().await, expected, "{script}");
        }
    }

    #[tokio::test]
    async fn a_pid_that_was_given_out_again_is_not_the_process() {
        let mut child = sh("exec sleep 600");
        let real = identity(&child);
        assert!(real.is_alive());
        let reused = Identity { start_time: real.start_time + 1, ..real.clone() };
        let rebooted = Identity { boot_id: "another".to_owned(), ..real.clone() };
        for other in [reused, rebooted] {
            assert!(!other.is_alive());
            assert_eq!(other.ended().await, Exit::Unknown);
        }
        assert!(real.is_alive());
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(!real.is_alive());
    }

    #[test]
    #[expect(clippy::zombie_processes, reason = "it is reaped by its identity")]
    fn a_zombie_is_not_alive_and_is_reaped() {
        let child = sh("exit 0");
        let identity = identity(&child);
        while identity.is_alive() {
            std::thread::yield_now();
        }
        assert_eq!(identity.reap(), Exit::Code(0));
        assert_eq!(identity.reap(), Exit::Unknown);
    }

    #[test]
    fn endings_are_told_in_words() {
        for (exit, words) in [
            (Exit::Code(1), "exited with code 1"),
            (Exit::Killed(Signal::SIGKILL), "killed by signal 9 (SIGKILL)"),
            (Exit::Unknown, "exited with an unknown status"),
        ] {
            assert_eq!(exit.to_string(), words);
        }
    }
}
