//! A short command by way of the shim: what is to be run goes to it in a file in memory that is its
//! standard input, and what went wrong before it became the command comes back in the same.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read, Seek, Write},
    os::{
        fd::AsFd,
        unix::{fs::FileExt, process::CommandExt},
    },
    path::PathBuf,
    process::{Command, ExitCode, Stdio},
};

use nix::sys::stat::{Mode, umask};
use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use super::{
    SHIM_FAILED,
    fresh::{self, Owner},
    runnable,
};

/// The variable that tells the shim to run a command.
pub(crate) const VARIABLE: &str = "KRAKEN_CALL";
/// Longest text of an error in bytes.
const ERROR_BYTES_MAX: usize = 4_096;

/// What is to be run, and as what.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Call {
    /// The program: a file, or a name on the PATH of `env`.
    pub(crate) program: String,
    /// Its arguments.
    pub(crate) args: Vec<String>,
    /// The whole environment.
    pub(crate) env: BTreeMap<String, String>,
    /// Where it runs.
    pub(crate) folder: PathBuf,
    /// What it shares with a service; absent: nothing.
    pub(crate) beside: Option<Beside>,
}

/// What a command has that is run for a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Beside {
    /// Whom to become; absent: the agent's own user.
    pub(crate) user: Option<Owner>,
    /// The file that puts a process into the service's control group.
    pub(crate) group: Option<PathBuf>,
    /// If not empty, the shim only checks that these programs could be executed.
    #[serde(default)]
    pub(crate) check: Vec<String>,
}

/// The file between the agent and the shim.
#[derive(Debug)]
pub(crate) struct Letter(File);

impl Call {
    /// A command of these words; what is not said is empty.
    pub(crate) fn new(words: &[String]) -> Self {
        let (program, args) = words.split_first().map_or(("", &[][..]), |(p, args)| (p, args));
        Self { program: program.to_owned(), args: args.to_vec(), ..Self::default() }
    }

    /// The command as it is started without the shim.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.args).env_clear().envs(&self.env).current_dir(&self.folder);
        command
    }

    /// The command that has the shim become this one, and where it tells that it could not.
    pub(crate) fn through(&self, shim: &[String]) -> io::Result<(Command, Letter)> {
        let (program, args) = shim.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let mut letter = File::from(memfd_create("kraken-call", MemfdFlags::CLOEXEC)?);
        letter.write_all(&serde_json::to_vec(self)?)?;
        letter.rewind()?;
        let mut command = Command::new(program);
        // What it is known by stands on it from its first moment.
        let marks = self.env.iter().filter(|(name, _)| name.starts_with("KRAKEN_"));
        command.args(args).env_clear().envs(marks).env(VARIABLE, "1").current_dir("/");
        command.stdin(letter.try_clone()?);
        Ok((command, Letter(letter)))
    }
}

impl Letter {
    /// Why the command was never begun; `None` if it was.
    pub(crate) fn failure(&self) -> Option<io::Error> {
        let mut bytes = [0; ERROR_BYTES_MAX];
        let length = self.0.read_at(&mut bytes, 0).ok()?;
        let text = String::from_utf8_lossy(&bytes[..length]).into_owned();
        let (number, words) = text.split_once(' ')?;
        Some(match number.parse().ok()? {
            0 => io::Error::other(words.to_owned()),
            number => io::Error::from_raw_os_error(number),
        })
    }
}

/// Becomes the command that standard input holds. Returns if that fails, or after a check.
pub(crate) fn answer() -> ExitCode {
    let letter = io::stdin().as_fd().try_clone_to_owned().map(File::from);
    if let Ok(mut letter) = letter {
        let Err(error) = become_command(&mut letter) else { return ExitCode::SUCCESS };
        let text = format!("{} {error}", error.raw_os_error().unwrap_or(0));
        let told = letter.set_len(0).and_then(|()| letter.write_all_at(text.as_bytes(), 0));
        // With nobody left to read it, there is nobody to tell.
        drop(told);
    }
    ExitCode::from(SHIM_FAILED)
}

fn become_command(letter: &mut File) -> io::Result<()> {
    let mut bytes = Vec::new();
    letter.read_to_end(&mut bytes)?;
    let call: Call = serde_json::from_slice(&bytes)?;
    let mut user = None;
    if let Some(beside) = &call.beside {
        if let Some(group) = &beside.group {
            // Where it cannot, the service is not in it either.
            drop(File::options().write(true).open(group).and_then(|mut f| f.write_all(b"0")));
        }
        umask(Mode::S_IWGRP | Mode::S_IWOTH);
        user = beside.user.as_ref();
    }
    fresh::become_fresh(user).map_err(io::Error::other)?;
    if let Some(beside) = call.beside.as_ref().filter(|beside| !beside.check.is_empty()) {
        let search = call.env.get("PATH").map_or("", String::as_str);
        return runnable::check(&beside.check, &call.folder, search).map_err(io::Error::other);
    }
    Err(call.command().stdin(Stdio::null()).exec())
}
