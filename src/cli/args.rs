//! The command line: one subcommand a verb, each with its arguments in its own file.

#[cfg(test)]
mod page;

use std::ffi::OsString;

use clap::{
    Command, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueHint,
    builder::{PathBufValueParser, TypedValueParser as _},
    error::{ContextKind, ContextValue},
};
use kraken_engine::model::nearest::nearest;

use super::{
    commands::{self, image},
    help,
};
use crate::{
    config::VERSION,
    daemon::{agent, server},
    dev::{bench, up},
    paths,
    remote::fleet,
};

/// Keep a fleet of machines in the state that you declare
#[derive(Debug, Parser)]
#[command(name = "kraken", version = VERSION, arg_required_else_help = true, max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) servers: fleet::Servers,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    Up(up::Args),
    Setup(commands::setup::Args),
    Doctor(commands::doctor::Args),
    Server(server::Args),
    Agent(agent::Args),
    /// Is the first process of a machine that a member has booted
    #[command(hide = true)]
    Init(crate::daemon::init::Args),
    Image(image::Args),
    Import(super::commands::import::Args),
    Bench(bench::Args),
    Sim(commands::sim::Args),
    #[command(flatten)]
    Client(commands::Verb),
    Context(commands::context::Args),
    Completions(commands::completions::Args),
    Man(commands::man::Args),
}

impl Cli {
    /// The commands with their groups and examples.
    pub(crate) fn described() -> Command {
        help::decorate(Self::command())
    }

    /// Reads the command line of this process.
    pub(crate) fn read(
        words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    ) -> Result<Self, clap::Error> {
        let mut command = with_paths(Self::described());
        let matches = command.try_get_matches_from_mut(words)?;
        Self::from_arg_matches(&matches).map_err(|error| error.format(&mut command))
    }
}

/// A command whose paths are taken as they are meant, also where no shell has read them: behind the
/// `=` of an option.
fn with_paths(command: Command) -> Command {
    let command = command.mut_args(|arg| match arg.get_value_hint() {
        ValueHint::AnyPath => arg.value_parser(PathBufValueParser::new().try_map(paths::written)),
        _ => arg,
    });
    command.mut_subcommands(with_paths)
}

/// What the standard library says of a value that it cannot read, and what would be right.
const OWN_WORDS: [(&str, &str); 5] = [
    ("invalid digit found in string", "write a whole number"),
    ("cannot parse integer from empty string", "write a whole number"),
    ("number too large to fit in target type", "it is too large"),
    ("invalid socket address syntax", "write ip:port, such as 127.0.0.1:3141"),
    ("invalid float literal", "write a number"),
];

/// What is told of a mistake on the command line, in words of this program.
pub(crate) fn in_own_words(told: &str) -> String {
    OWN_WORDS.iter().fold(told.to_owned(), |told, (theirs, own)| told.replace(theirs, own))
}

/// Adds to a verb that there is not the one that may have been meant.
pub(crate) fn suggesting(
    mut error: clap::Error,
    typed: impl Iterator<Item = String>,
) -> clap::Error {
    let Some(ContextValue::String(wrong)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let (command, wrong) = (Cli::command(), wrong.clone());
    let mut group = &command;
    for word in typed.take_while(|word| *word != wrong) {
        group = group.find_subcommand(&word).unwrap_or(group);
    }
    let known = group.get_subcommands().map(clap::Command::get_name);
    // What clap takes for similar may have little in common with it.
    error.remove(ContextKind::SuggestedSubcommand);
    if let Some(near) = nearest(&wrong, known) {
        let near = ContextValue::Strings(vec![near.to_owned()]);
        error.insert(ContextKind::SuggestedSubcommand, near);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verb_that_was_mistyped_is_told_in_its_group() {
        for (typed, expected) in [
            ("gte nodes", Some("'get'")),
            ("cluster stauts", Some("'status'")),
            ("stauts", None),
            ("frobnicate", None),
        ] {
            let words = || typed.split(' ').map(str::to_owned);
            let error = Cli::try_parse_from(std::iter::once("kraken".to_owned()).chain(words()));
            let told = suggesting(error.unwrap_err(), words()).to_string();
            let is_told = expected.map_or(!told.contains("similar"), |near| told.contains(near));
            assert!(is_told, "{typed}: {told}");
        }
    }

    #[test]
    fn what_is_no_value_is_told_with_what_would_be_right() {
        for (typed, expected) in [
            ("diff x", "write a whole number"),
            ("set n1 a=1 --expect 99999999999999999999", "it is too large"),
            ("up --http localhost:1", "write ip:port, such as 127.0.0.1:3141"),
            ("up --leaves many", "write a whole number"),
        ] {
            let line = format!("kraken {typed}");
            let error = Cli::read(line.split(' ').map(str::to_owned)).unwrap_err();
            let told = in_own_words(&error.render().to_string());
            assert!(told.contains(expected), "{typed}: {told}");
        }
    }

    #[test]
    fn a_path_is_taken_as_it_is_meant_in_every_option() {
        for typed in ["up --data=", "up --state=", "server --config=", "apply --file=", "man "] {
            let read = |path: &str| {
                let line = format!("kraken {typed}{path}");
                Cli::read(line.split(' ').map(str::to_owned)).map(|cli| format!("{:?}", cli.verb))
            };
            let home = paths::written("~/some/where").unwrap().display().to_string();
            assert!(read("~/some/where").unwrap().contains(&home), "{typed}");
            let refused = read("$HOME/some").unwrap_err().to_string();
            assert!(refused.contains("$HOME is not expanded here"), "{refused}");
        }
    }

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
        let twice = || Cli::command().args(["a", "b"].map(|id| clap::Arg::new(id).long("same")));
        let is_checked = std::panic::catch_unwind(|| twice().debug_assert()).is_err();
        assert!(is_checked, "clap checks nothing unless its debug assertions are on");
    }

    #[test]
    fn usage_lines_have_what_is_typed_in_its_order() {
        fn walk(command: &mut clap::Command) {
            let usage = command.render_usage().to_string();
            let word = |arg: &clap::Arg| arg.get_value_names().map(|names| names[0].to_string());
            let names = command.get_positionals().filter_map(word);
            let places: Vec<usize> = names.filter_map(|name| usage.find(&name)).collect();
            assert!(places.is_sorted(), "{usage}");
            command.get_subcommands_mut().for_each(walk);
        }
        let mut command = Cli::command();
        command.build();
        walk(&mut command);
    }

    #[test]
    fn every_verb_says_what_it_does() {
        for verb in Cli::command().get_subcommands() {
            let about = verb.get_about().map_or_default(ToString::to_string);
            assert!(!about.is_empty() && !about.ends_with('.'), "{}: {about:?}", verb.get_name());
        }
    }
}
