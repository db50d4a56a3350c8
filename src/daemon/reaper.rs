//! The duties of the first process of a container: whatever loses its parent becomes its child, and
//! stays as a zombie until it is waited for. To wait for all would take the ends of those away that
//! an agent waits for itself. So the first process does nothing else, and what was asked for runs
//! below it.

use std::{
    env,
    io::{IsTerminal, stdin},
    os::unix::process::CommandExt,
    process::{Command, ExitCode},
};

use nix::{
    errno::Errno,
    sys::{
        prctl::get_child_subreaper,
        signal::{SigSet, Signal, kill},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};

/// What shells add to the number of the signal that ended a process.
const KILLED: i32 = 128;

/// Runs this program once more, below this process, where others become its children; tells how it
/// has ended. `None` where they do not, or where that is not possible.
pub(crate) fn run_below() -> Option<ExitCode> {
    if std::process::id() != 1 && !get_child_subreaper().unwrap_or(false) {
        // What whoever started this has blocked, as is done below, would never end it.
        SigSet::all().thread_unblock().ok();
        return None;
    }
    let signals: SigSet = Signal::iterator().collect();
    signals.thread_block().ok()?;
    let Some(child) = spawn() else {
        signals.thread_unblock().ok();
        return None;
    };
    let has_terminal = stdin().is_terminal();
    loop {
        match signals.wait() {
            // A terminal sends these to both.
            Ok(Signal::SIGINT | Signal::SIGQUIT | Signal::SIGWINCH) if has_terminal => {}
            Ok(Signal::SIGCHLD) | Err(_) => {
                if let Some(code) = reap(child) {
                    return Some(ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX)));
                }
            }
            // It may just have ended, which is told next.
            Ok(signal) => {
                kill(child, signal).ok();
            }
        }
    }
}

fn spawn() -> Option<Pid> {
    let mut words = env::args_os();
    let name = words.next()?;
    let child = Command::new("/proc/self/exe").arg0(name).args(words).spawn().ok()?;
    Some(Pid::from_raw(i32::try_from(child.id()).ok()?))
}

/// Waits for all that has ended; tells how the child has, if it is among them.
fn reap(child: Pid) -> Option<i32> {
    loop {
        match waitpid(Pid::from_raw(-1), Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) if pid == child => return Some(code),
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == child => {
                return Some(KILLED + signal as i32);
            }
            Ok(WaitStatus::StillAlive) => return None,
            // Nobody is left, which cannot be: the child is waited for here alone.
            Err(Errno::ECHILD) => return Some(i32::from(u8::MAX)),
            Ok(_) | Err(_) => {}
        }
    }
}
