//! All that came of a service's process: what a stop has to end, and what must have ended before
//! the service is started again.
//!
//! It is found in several ways, as each has its gaps. The control group holds all that began in it,
//! but there may be none, and a login may move itself out of it. A session is left by who opens
//! another, a mark in the environment is lost where that is cleared, and a parent is forgotten when
//! it ends. So what was found once is kept in mind, with the sessions that it has opened.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use nix::{
    errno::Errno,
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::time::{Instant, sleep};

use super::{
    process::Identity,
    record::{Folder, Record},
};
use crate::runtime::{
    cgroup::Group,
    processes::{self, Stat},
};

/// How long the kernel may take to end what was killed.
pub(crate) const KILL_MAX: Duration = Duration::from_secs(5);
/// How often is looked whether all have ended.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// The processes of one run of a service.
#[derive(Debug)]
pub(crate) struct Members {
    main: Identity,
    marker: String,
    group: Option<Group>,
    known: Mutex<LastFound>,
}

/// What was found last. A pid alone may be another's by now; with its start time it is not.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct LastFound {
    processes: BTreeMap<i32, u64>,
    /// By the process that has opened them, which may have ended.
    sessions: BTreeMap<i32, u64>,
}

impl Members {
    /// Those of a run that is on record; `main` is its process.
    pub(super) fn of(folder: &Folder, record: &Record, main: Identity) -> Self {
        Self::marked(main, folder.marker(), record.cgroup.clone().and_then(Group::at))
    }

    /// Those of a process that has a variable beginning with `marker`, and perhaps a control group.
    pub(crate) fn marked(main: Identity, marker: String, group: Option<Group>) -> Self {
        let mut known = LastFound::default();
        // Of a session whose leader has long ended the number may be another's.
        if main.is_there() {
            known.sessions.insert(main.pid, main.start_time);
        }
        Self { main, marker, group, known: Mutex::new(known) }
    }

    /// The control group that they are in, if they are in one.
    pub(crate) fn group(&self) -> Option<&Group> {
        self.group.as_ref().filter(|_| self.main.is_of_this_boot())
    }

    /// Keeps in mind what came of those that are known, of all that runs on the machine.
    pub(crate) fn remember(&self, running: &[Stat]) {
        self.find(running, |_| false);
    }

    /// Looks for all of them.
    pub(crate) fn look(&self) -> BTreeSet<i32> {
        if !self.main.is_of_this_boot() {
            return BTreeSet::new();
        }
        let running: Vec<Stat> = processes::running().collect();
        let grouped = self.group().map_or_default(Group::pids);
        let marker = self.marker.as_bytes();
        self.find(&running, |stat| {
            grouped.contains(&stat.pid)
                || processes::has_variable(stat.pid, |variable| variable.starts_with(marker))
        })
    }

    fn find(&self, running: &[Stat], is_marked: impl Fn(&Stat) -> bool) -> BTreeSet<i32> {
        let own = i32::try_from(std::process::id()).unwrap_or_default();
        let came_later = |stat: &&Stat| stat.start_time >= self.main.start_time && stat.pid != own;
        let running = running.iter().filter(came_later).collect();
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.processes.insert(self.main.pid, self.main.start_time);
        *known = known.grown(running, is_marked);
        known.processes.keys().copied().collect()
    }

    /// Whether none of them runs any more.
    pub(crate) fn are_gone(&self) -> bool {
        self.look().is_empty() && !self.group().is_some_and(Group::is_populated)
    }

    /// Kills those that are left and waits until none runs; tells how many there were, or of an
    /// error how many there still are.
    pub(crate) async fn end(&self) -> Result<usize, usize> {
        let deadline = Instant::now() + KILL_MAX;
        let found = self.signal(Signal::SIGKILL);
        while !self.are_gone() {
            if Instant::now() >= deadline {
                return Err(self.look().len());
            }
            sleep(LOOK_INTERVAL).await;
            self.signal(Signal::SIGKILL);
        }
        if let Some(group) = self.group() {
            group.remove();
        }
        Ok(found)
    }

    /// Sends a signal to all of them; tells how many there were.
    pub(crate) fn signal(&self, signal: Signal) -> usize {
        let pids = self.look();
        if let Some(group) = self.group().filter(|_| signal == Signal::SIGKILL) {
            group.kill();
        }
        for pid in &pids {
            if let Err(error) = kill(Pid::from_raw(*pid), signal)
                && error != Errno::ESRCH
            {
                tracing::warn!(pid, %signal, %error, "cannot signal a process of a service");
            }
        }
        pids.len()
    }
}

impl LastFound {
    /// Those that still run, with all who are marked or came of them.
    fn grown(&self, mut others: Vec<&Stat>, is_marked: impl Fn(&Stat) -> bool) -> Self {
        let mut found = Self::default();
        // While a session has members its number is not given out as a pid: where another process
        // has it, the session is gone.
        let mut sessions = self.sessions.clone();
        sessions.retain(|pid, start_time| {
            others.iter().all(|stat| stat.pid != *pid || stat.start_time == *start_time)
        });
        let mut is_first = true;
        loop {
            let before = others.len();
            others.retain(|stat| {
                let is_member = found.processes.contains_key(&stat.parent)
                    || sessions.contains_key(&stat.session)
                    || is_first
                        && (self.processes.get(&stat.pid) == Some(&stat.start_time)
                            || is_marked(stat));
                if is_member {
                    found.processes.insert(stat.pid, stat.start_time);
                    if stat.session == stat.pid {
                        sessions.insert(stat.pid, stat.start_time);
                    }
                    // One that it has not opened is somebody else's.
                    let session = sessions.get_key_value(&stat.session);
                    found.sessions.extend(session.map(|(pid, start_time)| (*pid, *start_time)));
                }
                !is_member
            });
            is_first = false;
            if others.len() == before {
                return found;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(pid: i32, parent: i32, session: i32) -> Stat {
        Stat { pid, parent, session, start_time: 5, runs: true }
    }

    /// Who is found among `running`, which are pids with parents and sessions.
    fn grow(known: &mut LastFound, running: &[(i32, i32, i32)], marked: i32) -> Vec<i32> {
        let running: Vec<Stat> = running.iter().map(|(p, q, s)| stat(*p, *q, *s)).collect();
        *known = known.grown(running.iter().collect(), |stat| stat.pid == marked);
        known.processes.keys().copied().collect()
    }

    #[test]
    fn what_came_of_a_member_stays_one_when_its_parents_have_ended() {
        let mut known = LastFound::default();
        // A login opens a session, and its shell starts something there.
        let running = [(9, 8, 8), (8, 7, 8), (7, 3, 7), (20, 3, 3), (21, 20, 21)];
        assert_eq!(grow(&mut known, &running, 7), [7, 8, 9]);
        // All but the last have ended, and it has made another that clears its environment.
        assert_eq!(grow(&mut known, &[(9, 1, 8), (10, 1, 8), (20, 3, 3)], 0), [9, 10]);
        assert_eq!(grow(&mut known, &[(10, 1, 8), (21, 1, 21)], 0), [10]);
        assert_eq!(grow(&mut known, &[(21, 1, 21)], 0), [0; 0]);
        // Nobody was left in the session, so that its number may be another's.
        assert_eq!(grow(&mut known, &[(8, 1, 8), (11, 1, 8)], 0), [0; 0]);
    }

    #[test]
    fn a_session_that_a_member_has_not_opened_is_somebody_elses() {
        let mut known = LastFound::default();
        assert_eq!(grow(&mut known, &[(20, 3, 3), (21, 3, 3), (3, 1, 3)], 20), [20]);
        assert_eq!(known.sessions, BTreeMap::new());
    }

    #[test]
    fn a_pid_that_was_given_out_again_is_no_member() {
        let mut known = LastFound::default();
        grow(&mut known, &[(7, 3, 7), (8, 7, 7)], 7);
        let reused = Stat { start_time: 9, ..stat(7, 3, 7) };
        let child = Stat { start_time: 9, ..stat(30, 7, 7) };
        let found = known.grown(vec![&reused, &child], |_| false);
        assert_eq!(found, LastFound::default());
    }
}
