//! Chooses the binary that serves, when a member or an agent starts.

use std::{
    env, ffi::OsString, io, ops::ControlFlow, os::unix::process::CommandExt as _, path::Path,
    process::Command,
};

use kraken_engine::store::LEVEL;
use kraken_types::blob::Digest;
use nix::sys::{prctl, signal::Signal};

use super::{
    folder::{Folder, own_digest},
    trial::Trial,
};
use crate::terminal::console::Console;

/// Starts each of the options of [`Args`].
const PREFIX: &str = "--upgrade-";

/// The options by which one binary hands over to the next. Earlier releases pass them, so they may
/// not change.
#[derive(Debug, Clone, Default, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// This is that binary of the data folder, not the installed one
    #[arg(long = "upgrade-program", hide = true, value_parser = super::parse)]
    pub(super) upgraded: Option<Digest>,
    /// This binary is on trial, and its parent is the supervisor
    #[arg(long = "upgrade-trial", hide = true)]
    pub(super) on_trial: bool,
    /// Only check the configuration
    #[arg(long = "upgrade-check", hide = true)]
    pub(crate) check: bool,
    /// Supervise this trial first
    #[arg(long = "upgrade-supervise", hide = true, value_parser = Trial::parse)]
    pub(super) supervise: Option<Trial>,
}

impl Args {
    /// A binary with the arguments of this process, and these options in the place of its own.
    pub(super) fn command(&self, program: &Path) -> Command {
        let (mut words, mut command) = (env::args_os(), Command::new(program));
        let is_kept = |word: &OsString| !word.as_encoded_bytes().starts_with(PREFIX.as_bytes());
        command.arg0(words.next().unwrap_or_default()).args(words.filter(is_kept));
        command.args(self.upgraded.iter().map(|it| format!("{PREFIX}program={it}")));
        command.args(self.on_trial.then(|| format!("{PREFIX}trial")));
        command.args(self.check.then(|| format!("{PREFIX}check")));
        command.args(self.supervise.iter().map(|it| format!("{PREFIX}supervise={it}")));
        command
    }

    /// Replaces this process. Returns only if that fails.
    pub(super) fn exec(&self, program: &Path) -> io::Error {
        self.command(program).exec()
    }
}

/// Becomes the binary that should serve. Returns `Continue` if that is this one, and `Break` if
/// the process was told to end during a trial.
pub(crate) fn launch(data: &Path, args: &Args, console: &Console) -> ControlFlow<()> {
    let folder = Folder::of(data);
    if args.upgraded.is_some() || args.supervise.is_some() {
        // The kernel has named the process after its file.
        prctl::set_name(c"kraken").ok();
    }
    if args.on_trial {
        // If the supervisor is killed, its successor needs the data folder.
        prctl::set_pdeathsig(Signal::SIGKILL).ok();
    } else if let Some(trial) = &args.supervise {
        return trial.supervise(&folder, console);
    } else if args.upgraded.is_none()
        && let Err(error) = start_replacement(&folder, console)
    {
        console.note(format!(
            "warning: cannot start the binary of the last upgrade, so the installed one runs: \
             {error}"
        ));
    }
    ControlFlow::Continue(())
}

/// Returns only if the installed binary is to serve.
fn start_replacement(folder: &Folder, console: &Console) -> io::Result<()> {
    let record = folder.exists().then(|| folder.read()).transpose()?;
    if record.as_ref().is_some_and(|it| it.fallback.is_some()) {
        console
            .note("warning: the binary of the last upgrade has failed, so the previous one runs");
    }
    let record = record.map(|mut it| it.fallback.take().map_or(it, |fallback| *fallback));
    let Some(record) = record.filter(|it| it.current.is_some()) else { return Ok(()) };
    let Some(program) = record.replacement(&own_digest()?, LEVEL) else {
        console.note("this binary was installed after the last `kraken upgrade`, and takes over");
        return Ok(());
    };
    let args = Args { upgraded: Some(program.clone()), ..Args::default() };
    Err(args.exec(&folder.verified(program)?))
}
