//! `kraken agent`: a leaf. Runs the modules that act on this machine, and attaches to whichever
//! member or relay answers; goes on healing while none does. May be a relay itself.

mod control;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use kraken_actors::{
    module::Factory,
    node::{Node, NodeOptions, Role},
    spans::Spans,
};
use kraken_engine::{
    fleet::sync::parents::Parent,
    model::{manifest::Manifest, security::Class},
};
use kraken_modules::{Plugins, external::installer};
use kraken_outbound::download::download;
use kraken_tls::Tls;
use sd_notify::NotifyState;
use serde_json::Value as Json;
use tokio::net::TcpListener;

use self::control::Control;
use super::{boot, identity, local, reload, server, traces::Traces};
use crate::{
    config::{Config, VERSION, words},
    daemon::{self, Daemon, keep_watchdog, tell_systemd},
    exit::Failure,
    runtime::on_tokio,
    terminal::console::Console,
};

/// The module that keeps processes, and the folder of a node's modules.
const SERVICE: &str = "service";
pub(crate) const MODULES_FOLDER: &str = "modules";

/// Run an agent, which manages this machine; or show, pause or resume it
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    control: Option<Control>,
    #[command(flatten)]
    daemon: daemon::Args,
}

impl Args {
    /// Serves until told to end.
    pub(crate) fn run(self, plugins: Plugins, console: &Console) -> Result<(), Failure> {
        if let Some(control) = self.control {
            return on_tokio(control.run(console));
        }
        if self.daemon.upgrade.check {
            return self.daemon.check(plugins);
        }
        let Some(daemon) = Daemon::prepare(self.daemon, console)? else { return Ok(()) };
        if daemon.config.agent.parents.is_empty() {
            return Err(Failure::usage("agent.parents is empty: a leaf attaches to a member")
                .hint("name sync addresses of members: agent.parents = [\"m1:3144\"]"));
        }
        // A leaf has one connection, however many cores its machine has.
        let workers = (!daemon.config.agent.relay).then_some(2);
        daemon::run(workers, serve(&daemon, plugins))?;
        daemon.upgrade.restart_if_asked()
    }
}

async fn serve(daemon: &Daemon, plugins: Plugins) -> Result<(), Failure> {
    let mut endings = daemon.endings()?;
    let parents = daemon.config.agent.parents.clone();
    let role = if daemon.config.agent.relay {
        Role::Relay { parents, sync: listen(daemon)? }
    } else {
        Role::Leaf { parents }
    };
    let images = boot::open_relay(&daemon.config)?;
    let traces = Traces::start(&daemon.config.traces, &daemon.name)?;
    let tls =
        identity::open(daemon, if daemon.config.agent.relay { Class::Relay } else { Class::Leaf })?;
    let node = start_node(daemon, plugins, role, &traces.spans(), tls).await?;
    if let Some(port) = images {
        boot::relay(&daemon.config, node.state(), port)?;
    }
    local::serve(&daemon.config.node.data, &node);
    keep_watchdog(&node);
    reload::on_hangup(daemon, &node)?;
    tell_systemd(NotifyState::Ready);
    let (sync, parents) = (node.sync_addr(), daemon.config.agent.parents.iter());
    let parents: Vec<String> = parents.map(Parent::to_string).collect();
    tracing::info!(node = %daemon.name, ?parents, relay = ?sync, "serving");
    let why = endings.next().await;
    tracing::info!(why, "ending");
    daemon.announce_end();
    let stop = async {
        node.stop().await;
        traces.stop().await;
    };
    endings.within(stop).await
}

/// Where leaves attach to a relay.
fn listen(daemon: &Daemon) -> Result<TcpListener, Failure> {
    let listener = server::bind(&daemon.config.sync, "sync")?;
    Ok(TcpListener::from_std(listener).context("sync.listen")?)
}

/// The modules of a node, with their checked configurations.
pub(super) struct Modules {
    factories: Vec<Factory>,
    base: Vec<Manifest>,
    module_configs: BTreeMap<String, Json>,
}

impl Modules {
    pub(super) fn of(config: &Config, plugins: Plugins) -> Result<Self, Failure> {
        let is_configured = |module: &str| config.modules.keys().any(|it| it.as_str() == module);
        let (factories, mut base) = plugins.assemble(is_configured).map_err(Failure::failed)?;
        base.extend([kraken_engine::store::policy::manifest(), kraken_http::old::manifest()]);
        let mut module_configs = config.modules().context("modules")?;
        for factory in &factories {
            if let Some(config) = module_configs.get_mut(&factory.manifest().module) {
                *config = fitting(factory, config)?;
            }
        }
        Ok(Self { factories, base, module_configs })
    }
}

/// Starts the node of a process, with the built-in modules and these of an author.
pub(crate) async fn start_node(
    daemon: &Daemon,
    plugins: Plugins,
    role: Role,
    spans: &Spans,
    tls: Tls,
) -> Result<Node, Failure> {
    kraken_modules::node::host::set_version(VERSION);
    let Modules { factories, base, module_configs } = Modules::of(&daemon.config, plugins)?;
    let modules = factories.iter().map(|it| it.manifest().module.clone()).collect();
    let upgrader = daemon.upgrade.upgrader(&role, modules);
    let options = NodeOptions {
        installer: Some(|node| installer::factory(node, |url, file| Box::pin(download(url, file)))),
        name: daemon.name.clone(),
        role,
        data: daemon.config.node.data.clone(),
        labels: daemon.config.node.labels.clone(),
        factories,
        module_configs,
        base,
        clock: daemon.clock,
        spans: spans.clone(),
        tls,
    };
    let node = Node::start(options).await.context("cannot start the node")?;
    node.shell().accept_upgrades(upgrader);
    daemon.upgrade.follow_work(node.shell().clone());
    Ok(node)
}

/// The configuration of a module as that reads it. Only the module knows the types of its keys:
/// what a flag gives as a text may be a number.
fn fitting(factory: &Factory, config: &Json) -> Result<Json, Failure> {
    let Err(error) = factory.check(config) else { return Ok(config.clone()) };
    let narrow = narrowed(config);
    if factory.check(&narrow).is_ok() {
        return Ok(narrow);
    }
    let (module, why) = (&factory.manifest().module, words::meaning(&error.to_string()));
    Err(Failure::usage(format!("modules.{module}: {why}")))
}

/// A table with numbers and truths in the place of texts that write them.
pub(crate) fn narrowed(value: &Json) -> Json {
    match value {
        Json::Object(table) => {
            table.iter().map(|(key, value)| (key.clone(), narrowed(value))).collect()
        }
        Json::String(text) => match serde_json::from_str(text) {
            Ok(read @ (Json::Number(_) | Json::Bool(_))) => read,
            Ok(_) | Err(_) => value.clone(),
        },
        value => value.clone(),
    }
}

/// Where the module `service` of a node keeps its records, below the node's data folder.
pub(crate) fn service_folder(data: &Path) -> PathBuf {
    data.join(MODULES_FOLDER).join(SERVICE)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_module_gets_its_configuration_in_its_types_or_says_what_is_wrong() {
        let all = kraken_modules::builtin().into_iter().chain(kraken_modules::on_request());
        let sim = all.into_iter().find(|factory| factory.manifest().module == "sim").unwrap();
        let right = json!({ "seed": 7, "in_memory": true, "every": { "fail": 0.5 } });
        let typed = json!({ "seed": "7", "in_memory": "true", "every": { "fail": "0.5" } });
        assert_eq!(fitting(&sim, &typed).unwrap(), right);
        let world = json!({ "world": "7" });
        assert_eq!(fitting(&sim, &world).unwrap(), world);
        for (wrong, expected) in [
            (json!({ "seed": "x" }), "modules.sim: \"x\" is not a whole number from 0"),
            (json!({ "sed": 7 }), "modules.sim: there is no key sed (did you mean seed?)"),
        ] {
            let words = fitting(&sim, &wrong).unwrap_err().words().unwrap();
            assert!(words.starts_with(expected), "{words}");
        }
    }
}
