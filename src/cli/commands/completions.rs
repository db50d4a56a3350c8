//! `kraken completions`: what a shell is told, so that TAB offers verbs, options, and what the
//! fleet has.

use std::path::PathBuf;

use crate::{
    cli::complete::{Shell, script},
    exit::Failure,
    terminal::console::Console,
};

/// Print a script for shell completion
///
/// It completes commands and options, and also names, kinds, paths and labels if a server answers.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The shell, with the line to add to its start-up file
    shell: Shell,
}

impl Args {
    /// Prints.
    pub(crate) fn run(self, console: &Console) -> Result<(), Failure> {
        console.print(script(self.shell, &program()))
    }
}

/// How the shell finds this program: by its name where it was typed so, else by its place.
fn program() -> PathBuf {
    let typed = std::env::args_os().next().map_or_default(PathBuf::from);
    if typed.components().count() > 1 {
        return std::env::current_exe().unwrap_or(typed);
    }
    typed
}
