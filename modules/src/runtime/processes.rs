//! Processes as `/proc` shows them. Names of programs, paths and variables may hold any byte, so
//! that all is read as bytes; see proc_pid_stat(5).

use std::{
    collections::HashMap,
    ffi::OsStr,
    fs, io,
    os::unix::{ffi::OsStrExt, fs::DirEntryExt as _},
    path::{Path, PathBuf},
};

/// What `/proc/<pid>/stat` says, as far as it matters here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stat {
    /// The process id.
    pub(crate) pid: i32,
    /// The process that made it, or has taken it in.
    pub(crate) parent: i32,
    /// Its session, by the process that has opened it.
    pub(crate) session: i32,
    /// When it started, in clock ticks since boot.
    pub(crate) start_time: u64,
    /// Whether anything of it runs. Of a process whose main thread has ended the kernel says that
    /// it is a zombie, though its other threads go on.
    pub(crate) runs: bool,
}

/// The process that has this pid now, also if it only waits to be reaped.
pub(crate) fn stat(pid: i32) -> Option<Stat> {
    parse_stat(&fs::read(format!("/proc/{pid}/stat")).ok()?)
}

/// All that runs on the machine, as far as it can be seen from here.
pub(crate) fn running() -> impl Iterator<Item = Stat> {
    pids().filter_map(stat).filter(|stat| stat.runs)
}

/// The start times of processes, by pid and by the inode of their folder, which differs when a pid
/// is used again. A large machine has thousands of kernel threads that need no second reading.
#[derive(Debug, Default)]
pub(crate) struct StartTimes(HashMap<(i32, u64), u64>);

impl StartTimes {
    /// Those of [`running`] that started at `start_time` or later.
    pub(crate) fn running_since(&mut self, start_time: u64) -> Vec<Stat> {
        let (known, mut running) = (std::mem::take(&mut self.0), Vec::new());
        for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
            let Some(pid) = number(&entry.file_name()) else { continue };
            let key = (pid, entry.ino());
            // The kernel lists inode 1 for a folder that it could not create.
            if let Some(older) = known.get(&key).filter(|it| **it < start_time && key.1 != 1) {
                self.0.insert(key, *older);
            } else if let Some(stat) = stat(pid) {
                self.0.insert(key, stat.start_time);
                running.extend(Some(stat).filter(|it| it.runs && it.start_time >= start_time));
            }
        }
        running
    }
}

/// Whether an entry of the environment that a process was started with passes a test.
pub(crate) fn has_variable(pid: i32, test: impl Fn(&[u8]) -> bool) -> bool {
    let passes = |environ: Vec<u8>| environ.split(|byte| *byte == 0).any(&test);
    let folder = PathBuf::from(format!("/proc/{pid}"));
    match fs::read(folder.join("environ")) {
        Ok(environ) if !environ.is_empty() => passes(environ),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => false,
        // Where the main thread has ended, the other threads still show it.
        Ok(_) | Err(_) => numbers(&folder.join("task")).any(|thread| {
            fs::read(folder.join(format!("task/{thread}/environ"))).is_ok_and(passes)
        }),
    }
}

/// A text of the kernel's. What is not UTF-8 in it is replaced.
pub(crate) fn text(path: impl AsRef<Path>) -> io::Result<String> {
    fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

fn pids() -> impl Iterator<Item = i32> {
    numbers(Path::new("/proc"))
}

fn numbers(folder: &Path) -> impl Iterator<Item = i32> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| number(&entry.file_name()))
}

fn number(name: &OsStr) -> Option<i32> {
    std::str::from_utf8(name.as_bytes()).ok()?.parse().ok()
}

/// What stands after the command's name, which is in parentheses and may hold anything, also
/// parentheses, line ends and half a character.
fn fields(bytes: &[u8]) -> Option<&str> {
    let end = bytes.iter().rposition(|byte| *byte == b')')?;
    std::str::from_utf8(&bytes[end + 1..]).ok().map(str::trim_start)
}

fn parse_stat(bytes: &[u8]) -> Option<Stat> {
    let pid = std::str::from_utf8(bytes.split(|byte| *byte == b' ').next()?).ok()?.parse().ok()?;
    let fields: Vec<&str> = fields(bytes)?.split_ascii_whitespace().collect();
    // The first one here is the third of the file.
    let field = |number: usize| fields.get(number - 3).copied();
    let threads: u32 = field(20)?.parse().ok()?;
    let runs = match field(3)? {
        "Z" => threads > 1,
        "X" | "x" => false,
        _ => true,
    };
    Some(Stat {
        pid,
        parent: field(4)?.parse().ok()?,
        session: field(6)?.parse().ok()?,
        start_time: field(22)?.parse().ok()?,
        runs,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn known_start_times_hide_no_process_that_is_asked_for() {
        let own = stat(std::process::id().try_into().unwrap()).unwrap();
        let mut starts = StartTimes::default();
        for (later, is_listed) in [(1, false), (1, false), (0, true), (0, true)] {
            let running = starts.running_since(own.start_time + later);
            assert_eq!(running.iter().any(|it| it.pid == own.pid), is_listed);
        }
    }

    #[test]
    fn a_command_name_may_hold_any_byte_and_cannot_forge_the_fields_after_it() {
        let tail = b"S 1 7 42 0 -1 4194560 0 0 0 0 0 0 0 0 20 0 1 0 12345 0 0\n";
        let names: [&[u8]; 8] = [
            b"sh",
            b"a b",
            b"x) Z 9 9 9 (y",
            b"(((",
            "\u{e4}\u{f6}".as_bytes(),
            b"nachrichten-pr\xc3",
            b"two\nlines) R",
            b"",
        ];
        for name in names {
            let line = [b"7 (", name, b") ", &tail[..]].concat();
            let expected = Stat { pid: 7, parent: 1, session: 42, start_time: 12345, runs: true };
            assert_eq!(parse_stat(&line), Some(expected), "{}", name.escape_ascii());
        }
        for broken in ["", "7", "7 (sh)", "7 (sh) S 1", "7 (sh) S 1 7 x"] {
            assert_eq!(parse_stat(broken.as_bytes()), None, "{broken}");
        }
    }

    #[test]
    fn what_has_threads_left_runs_whatever_became_of_its_main_thread() {
        for (state, threads, runs) in
            [("S", 1, true), ("Z", 1, false), ("Z", 2, true), ("X", 1, false), ("D", 1, true)]
        {
            let line = format!("7 (sh) {state} 1 7 42 0 -1 0 0 0 0 0 0 0 0 0 20 0 {threads} 0 5 0");
            let stat = parse_stat(line.as_bytes()).unwrap();
            assert_eq!((stat.runs, stat.start_time), (runs, 5), "{state} {threads}");
        }
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_parser_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            parse_stat(&bytes);
        }
    }
}
