//! What a process begins with, whatever its agent was given by who has started it: files, signals,
//! limits, protection, user.

use std::{ffi::CString, fs, io};

use nix::{
    fcntl::OFlag,
    sys::signal::{SigSet, Signal},
    unistd::{Gid, Uid, initgroups, setgid, setuid},
};
use rustix::process::{Resource, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

use crate::runtime::processes;

/// How many files a process may open at most, if it asks for it: what systemd grants. An agent that
/// was granted less hands on as many where it may.
const FILES_MAX: u64 = 524_288;

/// A user of the machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Owner {
    /// The login name.
    pub(crate) name: String,
    /// The user id.
    pub(crate) uid: u32,
    /// The id of the first group.
    pub(crate) gid: u32,
}

/// Something could not be made ready.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The user.
    #[error("cannot become user {user:?}: {source}")]
    User {
        /// Its name.
        user: String,
        /// Why.
        source: io::Error,
    },
    /// The signals.
    #[error("cannot reset signals: {0}")]
    Signals(#[source] io::Error),
}

/// Makes this process as fresh as one can be, and one of `user`.
pub(crate) fn become_fresh(user: Option<&Owner>) -> Result<(), Error> {
    reset_signals().map_err(Error::Signals)?;
    protect_nobody();
    raise_files_max();
    if let Some(user) = user {
        become_user(user).map_err(|source| Error::User { user: user.name.clone(), source })?;
    }
    Ok(())
}

/// Closes what the agent itself was started with and would hand on: whatever is neither a standard
/// stream nor, as everything of ours, closed by the exec.
pub(crate) fn close_inherited() {
    let entries = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let open: Vec<i32> = entries.filter_map(|e| e.file_name().to_str()?.parse().ok()).collect();
    for fd in open.into_iter().filter(|fd| *fd > 2) {
        let info = processes::text(format!("/proc/self/fdinfo/{fd}")).unwrap_or_default();
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
        let flags = flags.and_then(|flags| i32::from_str_radix(flags.trim(), 8).ok());
        if flags.is_some_and(|flags| flags & OFlag::O_CLOEXEC.bits() == 0)
            && let Err(error) = nix::unistd::close(fd)
        {
            tracing::debug!(fd, %error, "cannot close an inherited descriptor");
        }
    }
}

/// A signal that the agent's starter had ignored or blocked would stay so across the exec; one that
/// is caught becomes the default one. SIGPIPE is reset by the standard library.
fn reset_signals() -> io::Result<()> {
    SigSet::empty().thread_set_mask()?;
    let status = processes::text("/proc/self/status")?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    let sigpipe = Signal::SIGPIPE as i32;
    let ignored: Vec<i32> =
        (1..64).filter(|number| mask >> (number - 1) & 1 == 1 && *number != sigpipe).collect();
    if ignored.is_empty() {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let _entered = runtime.enter();
    // The handlers stay when the streams are dropped; that is what is wanted of them here.
    // What the C library keeps for itself (32 and 33) cannot be caught and does not matter.
    for number in ignored {
        drop(signal(SignalKind::from_raw(number)));
    }
    Ok(())
}

/// An agent may be protected from the kernel's out-of-memory killer; what it starts is not.
fn protect_nobody() {
    let path = "/proc/self/oom_score_adj";
    let score = processes::text(path).ok().and_then(|text| text.trim().parse::<i32>().ok());
    if score.is_some_and(|score| score < 0) {
        // Raising one's own score needs no privilege; where it fails the process still runs.
        drop(fs::write(path, "0"));
    }
}

/// Only root may raise what a process can ask for. What it has without asking stays.
fn raise_files_max() {
    let mut limit = getrlimit(Resource::Nofile);
    let possible = processes::text("/proc/sys/fs/nr_open").ok().and_then(|t| t.trim().parse().ok());
    let most = possible.unwrap_or(FILES_MAX).min(FILES_MAX);
    if limit.maximum.is_some_and(|maximum| maximum < most) && Uid::effective().is_root() {
        limit.maximum = Some(most);
        setrlimit(Resource::Nofile, limit).ok();
    }
}

fn become_user(user: &Owner) -> io::Result<()> {
    let name = CString::new(user.name.as_str())?;
    let gid = Gid::from_raw(user.gid);
    initgroups(&name, gid)?;
    setgid(gid)?;
    setuid(Uid::from_raw(user.uid))?;
    Ok(())
}
