//! The command line: parses arguments, runs a command and reports its result.

pub(crate) mod args;
mod checkout;
mod commands;
mod complete;
mod help;
mod manifests;
mod selection;
mod tips;

use std::process::ExitCode;

use kraken_actors::module::Factory;
use kraken_modules::{
    Plugins,
    node::service::{SHIM_ARGUMENT, exec_shim, offer_shim},
};

use self::args::{Cli, Verb};
use crate::{
    daemon::{reaper, upgrade},
    exit::{Exit, Failure},
    remote::members,
    runtime::on_tokio,
    terminal::{console::Console, printable::message},
};

/// Runs the `kraken` command line with the built-in modules and `extra`. Call it first in `main`.
pub fn run(extra: impl IntoIterator<Item = Factory>) -> ExitCode {
    run_with(extra.into_iter().fold(Plugins::default(), Plugins::module))
}

/// Like [`run`], for a binary that also adds power drivers or providers.
pub fn run_with(plugins: Plugins) -> ExitCode {
    // Before anything else: the process is about to become a service.
    if std::env::args_os().nth(1).is_some_and(|first| first == SHIM_ARGUMENT) {
        return exec_shim();
    }
    if let Some(status) = kraken_template::isolated::serve_if_asked() {
        return status;
    }
    offer_shim();
    let arguments = || std::env::args_os().skip(1).filter_map(|word| word.into_string().ok());
    if arguments().next().is_some_and(|first| first == complete::ARGUMENT) {
        return complete::answer(arguments().skip(1));
    }
    let console = Console::of_process();
    if arguments().next().is_some_and(|first| first == upgrade::IDENTIFY) {
        return upgrade::identify(plugins, &console)
            .map_or_else(|it| it.exit(), |()| Exit::Done)
            .into();
    }
    let cli = match Cli::read(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => {
            let typed: Vec<String> = arguments().collect();
            return answer_usage(tips::add(args::suggesting(error, arguments()), &typed), &console);
        }
    };
    if matches!(cli.verb, Verb::Up(_) | Verb::Server(_) | Verb::Agent(_))
        && let Some(code) = reaper::run_below()
    {
        return code;
    }
    match dispatch(cli, plugins, &console) {
        Ok(()) => Exit::Done.into(),
        Err(failure) => {
            if let Some(words) = failure.words() {
                console.note(format!("kraken: {words}"));
            }
            failure.exit().into()
        }
    }
}

/// Shows help or a mistake on the command line, whichever it is.
fn answer_usage(error: clap::Error, console: &Console) -> ExitCode {
    if !error.use_stderr() {
        // Nobody to show it to is no mistake.
        drop(error.print());
        return Exit::Done.into();
    }
    let plain = error.render().to_string();
    let told = args::in_own_words(&plain);
    if message(&told) == plain {
        drop(error.print());
    } else {
        console.note(told.trim_end());
    }
    Exit::Usage.into()
}

fn dispatch(cli: Cli, plugins: Plugins, console: &Console) -> Result<(), Failure> {
    match cli.verb {
        Verb::Up(args) => on_tokio(args.run(console)),
        Verb::Setup(args) => on_tokio(args.run(console)),
        Verb::Doctor(args) => on_tokio(args.run(&cli.servers, console)),
        Verb::Server(args) => args.run(plugins, console),
        Verb::Agent(args) => args.run(plugins, console),
        Verb::Init(args) => args.run(console),
        Verb::Image(args) => args.run(&cli.servers, console),
        Verb::Bench(args) => on_tokio(args.run(console)),
        Verb::Import(args) => args.run(&cli.servers, console),
        Verb::Sim(args) => args.run(console),
        Verb::Context(args) => args.run(console),
        Verb::Completions(args) => args.run(console),
        Verb::Man(args) => args.run(console),
        Verb::Client(verb) => on_tokio(async {
            let client = cli.servers.connect()?.on_warning(console.warning_printer());
            let (learns, at_once) = verb.learns_members();
            verb.run(plugins, &client, console).await?;
            if learns {
                members::learn(&client, at_once).await;
            }
            Ok(())
        }),
    }
}
