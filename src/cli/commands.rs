//! The verbs that speak to a fleet, one file each. They are thin: a request, and its answer in
//! words.

mod accept;
mod adopt;
mod app;
mod apply;
mod cluster;
pub(crate) mod completions;
mod console;
pub(crate) mod context;
mod debug;
mod delete;
mod describe;
mod diff;
mod discoveries;
pub(crate) mod doctor;
mod drift;
mod edit;
mod events;
mod extension;
mod freeze;
mod generate;
mod get;
mod graph;
mod history;
pub(crate) mod image;
pub(crate) mod import;
mod kube;
mod label;
mod logs;
pub(crate) mod man;
mod module;
mod operands;
mod plan;
mod reboot;
mod render;
mod resource;
mod restart;
mod retry;
mod rollback;
mod rollout;
mod run;
mod schema;
mod security;
mod set;
pub(crate) mod setup;
mod side_effects;
pub(crate) mod sim;
mod thaw;
mod top;
mod upgrade;
mod validate;
mod wait;
mod why;

use clap::Subcommand;
use kraken_client::Client;
use kraken_modules::Plugins;

use crate::{exit::Failure, terminal::console::Console};

/// What to ask of a fleet.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    Get(get::Args),
    Describe(describe::Args),
    Apply(apply::Args),
    Validate(validate::Args),
    Schema(schema::Args),
    Render(render::Args),
    Drift(drift::Args),
    Resource(resource::Args),
    Rollout(rollout::Args),
    Run(run::Args),
    Logs(logs::Args),
    Set(set::Args),
    Edit(edit::Args),
    Label(label::Args),
    Delete(delete::Args),
    Plan(plan::Args),
    Why(why::Args),
    Wait(wait::Args),
    Top(top::Args),
    Events(events::Args),
    Freeze(freeze::Args),
    Thaw(thaw::Args),
    Retry(retry::Args),
    Restart(restart::Args),
    Reboot(reboot::Args),
    Console(console::Args),
    Discoveries(discoveries::Args),
    Accept(accept::Args),
    Adopt(adopt::Args),
    App(app::Args),
    Kube(kube::Args),
    History(history::Args),
    Diff(diff::Args),
    Rollback(rollback::Args),
    Graph(graph::Args),
    Module(module::Args),
    Extension(extension::Args),
    Cluster(cluster::Args),
    Upgrade(upgrade::Args),
    Debug(debug::Args),
    #[command(flatten)]
    Security(security::Verb),
}

impl Verb {
    /// Whether a login asks for the members after this command, and whether it does so every time.
    /// Some commands use no server, and those about access also work for a user who may not ask.
    pub(crate) fn learns_members(&self) -> (bool, bool) {
        let is_exempt = matches!(
            self,
            Self::Security(_)
                | Self::Validate(_)
                | Self::Schema(_)
                | Self::Extension(_)
                | Self::Module(_)
        );
        (!is_exempt, matches!(self, Self::Cluster(_)))
    }

    /// Runs the command and prints its result.
    pub(crate) async fn run(
        self,
        plugins: Plugins,
        client: &Client,
        console: &Console,
    ) -> Result<(), Failure> {
        match self {
            Self::Get(args) => args.run(client, console).await,
            Self::Describe(args) => args.run(client, console).await,
            Self::Apply(args) => args.run(client, console).await,
            Self::Validate(args) => args.run(plugins, console),
            Self::Schema(args) => args.run(plugins, console),
            Self::Render(args) => args.run(client, console).await,
            Self::Drift(args) => args.run(client, console).await,
            Self::Resource(args) => args.run(client, console).await,
            Self::Rollout(args) => args.run(client, console).await,
            Self::Run(args) => args.run(client, console).await,
            Self::Logs(args) => args.run(client, console).await,
            Self::Set(args) => args.run(client, console).await,
            Self::Edit(args) => args.run(client, console).await,
            Self::Label(args) => args.run(client, console).await,
            Self::Delete(args) => args.run(client, console).await,
            Self::Plan(args) => args.run(client, console).await,
            Self::Why(args) => args.run(client, console).await,
            Self::Top(args) => args.run(client, console).await,
            Self::Wait(args) => args.run(client, console).await,
            Self::Events(args) => args.run(client, console).await,
            Self::Freeze(args) => args.run(client, console).await,
            Self::Thaw(args) => args.run(client, console).await,
            Self::Retry(args) => args.run(client, console).await,
            Self::Restart(args) => args.run(client, console).await,
            Self::Reboot(args) => args.run(client, console).await,
            Self::Console(args) => args.run(client, console).await,
            Self::Discoveries(args) => args.run(client, console).await,
            Self::Accept(args) => args.run(client, console).await,
            Self::App(args) => Box::pin(args.run(client, console)).await,
            Self::Kube(args) => Box::pin(args.run(client, console)).await,
            Self::Adopt(args) => args.run(client, console).await,
            Self::History(args) => args.run(client, console).await,
            Self::Diff(args) => args.run(client, console).await,
            Self::Rollback(args) => args.run(client, console).await,
            Self::Graph(args) => args.run(client, console).await,
            Self::Module(args) => Box::pin(args.run(plugins, client, console)).await,
            Self::Extension(args) => args.run(console),
            Self::Cluster(args) => args.run(client, console).await,
            Self::Upgrade(args) => Box::pin(args.run(client, console)).await,
            Self::Security(verb) => Box::pin(verb.run(client, console)).await,
            Self::Debug(args) => args.run(client, console).await,
        }
    }
}
