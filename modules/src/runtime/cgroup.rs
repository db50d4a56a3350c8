//! The control group of a service, where the agent may make one: what has begun in it stays in it,
//! whatever session, user or environment it takes on. See cgroups(7) and the kernel's guide to
//! version 2.
//!
//! Groups are made below the agent's own. Limits need controllers there, which the kernel gives
//! only to a group without processes of its own. So the agent has to be in a group beside its
//! services: systemd puts it there by `DelegateSubgroup=kraken-daemon`; in a container, where the
//! agent's group is the topmost one, it moves there what runs.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, Write},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::{
    limits::{Limit, Limits},
    mounts::table::unescaped,
    processes,
};

/// The group beside those of the services, for the agent itself.
const DAEMON: &str = "kraken-daemon";
/// What the groups of services begin with. A record that names another is not believed.
const PREFIX: &str = "kraken-";
/// How often processes are moved out of a group that must have none, as new ones may come.
const MOVES_MAX: usize = 10;

/// Where the agent makes groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Place {
    base: PathBuf,
    /// Nothing is above it that could have a say: its processes may be moved.
    is_topmost: bool,
}

/// The control group of one run of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Group(PathBuf);

/// A limit cannot be held.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The kernel's controller is not given to the group.
    #[error("{key} is not enforced: {}", why_not(controller, source))]
    NoController {
        /// The path below the service.
        key: &'static str,
        /// The controller.
        controller: &'static str,
        /// Why.
        source: io::Error,
    },
    /// The value was not taken.
    #[error("{key} is not enforced: the kernel rejected it: {source}")]
    Refused {
        /// The path below the service.
        key: &'static str,
        /// Why.
        source: io::Error,
    },
}

/// Why a controller is not handed on, and what to do about it.
fn why_not(controller: &str, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => format!(
            "this machine has no controller {controller} for control groups of version 2; it may \
             be in use by version 1"
        ),
        io::ErrorKind::ResourceBusy => format!(
            "the agent itself is in the group that must delegate the controller {controller}; \
             under systemd, set Delegate=yes and DelegateSubgroup={DAEMON} in its unit"
        ),
        _ => format!("the agent may not delegate the controller {controller}: {error}"),
    }
}

impl Place {
    /// The place beside or below this process; `None` where there is no version 2, or this process
    /// is in none of its groups that can be seen.
    pub(crate) fn find() -> Option<Self> {
        let read = |name: &str| fs::read(Path::new("/proc/self").join(name)).ok();
        Self::of(&read("cgroup")?, &read("mountinfo")?)
    }

    fn of(cgroup: &[u8], mountinfo: &[u8]) -> Option<Self> {
        let own = cgroup.split(|b| *b == b'\n').find_map(|line| line.strip_prefix(b"0::"))?;
        let own = Path::new(OsStr::from_bytes(own));
        let own_folder = mountinfo.split(|byte| *byte == b'\n').find_map(|line| {
            let (root, point) = hierarchy(line)?;
            Some(point.join(own.strip_prefix(root).ok()?))
        })?;
        // `..` stands for what is outside of the namespace.
        if own.components().any(|part| part == std::path::Component::ParentDir) {
            return None;
        }
        if own.file_name() == Some(OsStr::new(DAEMON)) {
            let is_topmost = own.parent() == Some(Path::new("/"));
            return Some(Self { base: own_folder.parent()?.to_owned(), is_topmost });
        }
        Some(Self { base: own_folder, is_topmost: own == Path::new("/") })
    }

    /// Makes the group for one run of a service; `None` where that is not allowed.
    pub(crate) fn make(&self, service: &str, nonce: &str) -> Option<Group> {
        let path = self.base.join(format!("{PREFIX}{service}-{nonce}"));
        if let Err(error) = fs::create_dir(&path) {
            tracing::debug!(?path, %error, "cannot create a control group");
            return None;
        }
        Some(Group(path))
    }

    /// The same, or the group of that name that an earlier agent has left.
    pub(crate) fn keep(&self, name: &str, nonce: &str) -> Option<Group> {
        let left = self.base.join(format!("{PREFIX}{name}-{nonce}"));
        if left.is_dir() { Some(Group(left)) } else { self.make(name, nonce) }
    }

    /// Has the kernel hand a controller on to the groups that are made here.
    fn enable(&self, controller: &str) -> io::Result<()> {
        let word = format!("+{controller}");
        let ask = || write_to(&self.base.join("cgroup.subtree_control"), &word);
        let mut asked = ask();
        for _ in 0..MOVES_MAX {
            match &asked {
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy && self.is_topmost => {}
                Ok(()) | Err(_) => break,
            }
            self.make_room()?;
            asked = ask();
        }
        asked
    }

    /// Moves what is in the group itself into the one beside those of the services.
    fn make_room(&self) -> io::Result<()> {
        let daemon = self.base.join(DAEMON);
        match fs::create_dir(&daemon) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            Ok(()) | Err(_) => {}
        }
        for pid in members(&self.base).into_iter().filter(|pid| *pid > 0) {
            // It may have ended.
            drop(write_to(&daemon.join("cgroup.procs"), &pid.to_string()));
        }
        Ok(())
    }
}

impl Group {
    /// The group at a path that was on record.
    pub(crate) fn at(path: PathBuf) -> Option<Self> {
        let name = path.file_name()?.as_bytes();
        (path.is_absolute() && name.starts_with(PREFIX.as_bytes()) && name != DAEMON.as_bytes())
            .then_some(Self(path))
    }

    /// Where it is.
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// The file by which processes enter.
    pub(crate) fn entry(&self) -> PathBuf {
        self.0.join("cgroup.procs")
    }

    /// Puts this very process into it, and so all that comes of it.
    pub(crate) fn enter(&self) -> io::Result<()> {
        write_to(&self.entry(), "0")
    }

    /// The processes in it and in groups below. Those of other namespaces cannot be named.
    pub(crate) fn pids(&self) -> Vec<i32> {
        let mut pids = Vec::new();
        for folder in self.folders() {
            pids.extend(members(&folder).into_iter().filter(|pid| *pid > 0));
        }
        pids
    }

    /// Whether anything runs in it or below.
    pub(crate) fn is_populated(&self) -> bool {
        let events = fs::read(self.0.join("cgroup.events")).unwrap_or_default();
        events.split(|byte| *byte == b'\n').any(|line| line == b"populated 1")
    }

    /// Kills all that is in it and below, at one stroke: what forks meanwhile does not escape.
    pub(crate) fn kill(&self) {
        if !self.is_populated() || write_to(&self.0.join("cgroup.kill"), "1").is_ok() {
            return;
        }
        // Before Linux 5.14. What is frozen makes no others, and dies all the same.
        let freeze = |word| drop(write_to(&self.0.join("cgroup.freeze"), word));
        freeze("1");
        for pid in self.pids() {
            kill(Pid::from_raw(pid), Signal::SIGKILL).ok();
        }
        freeze("0");
    }

    /// Removes it with the groups below, if nothing runs there.
    pub(crate) fn remove(&self) {
        for folder in self.folders().iter().rev() {
            if let Err(error) = fs::remove_dir(folder) {
                tracing::debug!(?folder, %error, "cannot remove a control group");
            }
        }
    }

    /// Holds what is in it to these limits from now on, and to none where none is asked for.
    pub(crate) fn hold(&self, limits: &Limits, place: Option<&Place>) -> Result<(), Error> {
        self.hold_each(limits.each(), place)
    }

    /// The same of single limits.
    pub(crate) fn hold_each(
        &self,
        limits: impl IntoIterator<Item = Limit>,
        place: Option<&Place>,
    ) -> Result<(), Error> {
        for limit in limits {
            let file = self.0.join(limit.file);
            let value = limit.value.map(|value| value.to_string());
            if value.is_some() && !file.exists() {
                let enabled = place.map_or(Err(io::ErrorKind::NotFound.into()), |place| {
                    place.enable(limit.controller)
                });
                enabled.map_err(|source| {
                    let (key, controller) = (limit.key, limit.controller);
                    Error::NoController { key, controller, source }
                })?;
            }
            match write_to(&file, value.as_deref().unwrap_or(limit.none)) {
                Err(source) if value.is_some() || file.exists() => {
                    return Err(Error::Refused { key: limit.key, source });
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Itself and all groups below, from the top.
    fn folders(&self) -> Vec<PathBuf> {
        let mut folders = vec![self.0.clone()];
        let mut next = 0;
        while let Some(folder) = folders.get(next) {
            let entries = fs::read_dir(folder).into_iter().flatten().flatten();
            let below = entries.filter(|e| e.file_type().is_ok_and(|found| found.is_dir()));
            let below: Vec<PathBuf> = below.map(|entry| entry.path()).collect();
            folders.extend(below);
            next += 1;
        }
        folders
    }
}

/// The root and the mount point of a hierarchy of version 2, if the line of `mountinfo` is of one.
fn hierarchy(line: &[u8]) -> Option<(PathBuf, PathBuf)> {
    let mut fields = line.split(|byte| *byte == b' ');
    let mut path = |skipped| {
        let path = unescaped(fields.nth(skipped)?);
        Some(PathBuf::from(OsStr::from_bytes(&path)))
    };
    let (root, point) = (path(3)?, path(0)?);
    let mut fields = fields.skip_while(|field| *field != b"-");
    (fields.nth(1)? == b"cgroup2").then_some((root, point))
}

fn members(folder: &Path) -> Vec<i32> {
    let text = processes::text(folder.join("cgroup.procs")).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

/// Writes into a file of the kernel's, which is there or is not.
fn write_to(path: &Path, word: &str) -> io::Result<()> {
    File::options().write(true).open(path)?.write_all(word.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_place_is_found_by_what_the_kernel_says_of_this_process() {
        let plain = "30 23 0:26 / /sys/fs/cgroup rw shared:9 - cgroup2 cgroup2 rw\n";
        let hybrid = "31 30 0:27 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
                      32 30 0:28 / /sys/fs/cgroup/unified rw shared:9 - cgroup2 cgroup2 rw\n";
        let bound = "30 23 0:26 /pod/1 /a\\040b rw - cgroup2 cgroup2 rw\n";
        let (top, below) = (true, false);
        for (cgroup, mountinfo, expected) in [
            ("0::/\n", plain, Some(("/sys/fs/cgroup", top))),
            ("0::/kraken-daemon\n", plain, Some(("/sys/fs/cgroup", top))),
            ("0::/s/k.service\n", plain, Some(("/sys/fs/cgroup/s/k.service", below))),
            ("0::/s/k.service/kraken-daemon", plain, Some(("/sys/fs/cgroup/s/k.service", below))),
            ("4:memory:/x\n0::/y\n", hybrid, Some(("/sys/fs/cgroup/unified/y", below))),
            ("0::/pod/1/x\n", bound, Some(("/a b/x", below))),
            ("0::/pod/2\n", bound, None),
            ("0::/../other\n", plain, None),
            ("4:memory:/x\n", hybrid, None),
            ("0::/\n", "31 30 0:27 / /sys/fs/cgroup/memory rw - cgroup cgroup rw\n", None),
        ] {
            let found = Place::of(cgroup.as_bytes(), mountinfo.as_bytes());
            let expected =
                expected.map(|(base, is_topmost)| Place { base: base.into(), is_topmost });
            assert_eq!(found, expected, "{cgroup} {mountinfo}");
        }
    }

    #[test]
    fn only_groups_of_services_are_believed() {
        for (path, good) in [
            ("/sys/fs/cgroup/kraken-web-1-2", true),
            ("/sys/fs/cgroup/kraken-daemon", false),
            ("/sys/fs/cgroup/system.slice", false),
            ("/", false),
            ("kraken-web-1-2", false),
        ] {
            assert_eq!(Group::at(path.into()).is_some(), good, "{path}");
        }
    }

    #[test]
    fn limits_are_written_changed_and_lifted() {
        let base = tempfile::tempdir().unwrap();
        let place = Place { base: base.path().to_owned(), is_topmost: false };
        let group = place.make("web", "5f-1").unwrap();
        let text = |file: &str| fs::read_to_string(group.path().join(file)).unwrap();
        for file in ["memory.max", "pids.max"] {
            fs::write(group.path().join(file), "").unwrap();
        }
        // A file of the kernel's takes each write as a whole; this one keeps what is longer.
        let limits = Limits { memory_max: Some(1 << 30), ..Limits::default() };
        group.hold(&limits, Some(&place)).unwrap();
        assert_eq!((text("memory.max"), text("pids.max")), ("1073741824".into(), "max".into()));
        fs::write(group.path().join("memory.max"), "").unwrap();
        group.hold(&Limits::default(), Some(&place)).unwrap();
        assert_eq!(text("memory.max"), "max");
        let limits = Limits { cpu_weight: Some(50), ..Limits::default() };
        let error = group.hold(&limits, Some(&place)).unwrap_err().to_string();
        assert!(error.starts_with("cpuWeight is not enforced: this machine has no controller cpu"));
    }
}
