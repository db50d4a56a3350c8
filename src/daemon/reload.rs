//! SIGHUP: the configuration is read again, and modules take what it says of them while they run.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, IsTerminal as _},
};

use anyhow::Context as _;
use kraken_actors::{host::HostHandle, module::ConfigureError, node::Node, task};
use kraken_engine::model::id::Name;
use serde_json::Value as Json;
use tokio::signal::unix::{SignalKind, signal};

use super::agent::narrowed;
use crate::{
    config::{Config, ConfigError, load},
    daemon::{Args, Daemon},
    exit::Failure,
};

/// What the modules of a node were told last.
struct Reload {
    args: Args,
    host: HostHandle,
    modules: BTreeMap<String, Json>,
    /// All other settings, which are taken at the start only.
    others: String,
}

/// Has the modules of a node take their tables of the file whenever the process gets SIGHUP, until
/// the node ends. In a terminal that signal ends the process, as it always has: it says that the
/// terminal is closed.
pub(crate) fn on_hangup(daemon: &Daemon, node: &Node) -> Result<(), Failure> {
    if io::stderr().is_terminal() {
        return Ok(());
    }
    let mut hangups = signal(SignalKind::hangup()).context("cannot handle SIGHUP")?;
    let mut reload = Reload {
        args: daemon.args.clone(),
        host: node.host().clone(),
        modules: daemon.config.modules().context("modules")?,
        others: others(daemon.config.clone()),
    };
    task::spawn_local(async move {
        while hangups.recv().await.is_some() {
            if let Err(error) = reload.again().await {
                tracing::error!("keeps its configuration: {error:#}");
            }
        }
    });
    Ok(())
}

impl Reload {
    async fn again(&mut self) -> anyhow::Result<()> {
        let config = read(&self.args)?;
        let modules = config.modules().context("modules")?;
        for module in changed(&self.modules, &modules) {
            let table = modules.get(&module).cloned().unwrap_or_default();
            match self.configure(&module, &table).await {
                Ok(()) => {
                    tracing::info!(module, "the module has applied its new configuration");
                    self.modules.insert(module, table);
                }
                Err(error) => {
                    tracing::error!(module, "the module keeps its configuration: {error}");
                }
            }
        }
        if others(config) != self.others {
            tracing::warn!("settings outside of [modules] take effect when the process restarts");
        }
        Ok(())
    }

    /// Only the module knows the types of its keys: what a flag gives as a text may be a number.
    async fn configure(&self, module: &str, table: &Json) -> Result<(), ConfigureError> {
        let name = Name::new(module).map_err(|error| ConfigureError::Invalid(error.to_string()))?;
        match self.host.configure(name.clone(), table.clone()).await {
            Err(ConfigureError::Invalid(why)) => {
                let narrow = self.host.configure(name, narrowed(table)).await;
                narrow.map_err(|_| ConfigureError::Invalid(why))
            }
            taken => taken,
        }
    }
}

fn read(args: &Args) -> Result<Config, ConfigError> {
    let (overrides, _) = args.overrides()?;
    load(args.config.as_deref(), overrides)
}

/// The modules of which the configuration has changed, one that is gone or new among them.
fn changed(before: &BTreeMap<String, Json>, now: &BTreeMap<String, Json>) -> BTreeSet<String> {
    let all = before.keys().chain(now.keys());
    all.filter(|module| before.get(*module) != now.get(*module)).cloned().collect()
}

fn others(config: Config) -> String {
    Config { modules: BTreeMap::new(), ..config }.to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_modules_that_are_configured_otherwise_are_told() {
        let of = |tables: &[(&str, Json)]| {
            let tables = tables.iter().map(|(module, table)| ((*module).to_owned(), table.clone()));
            tables.collect::<BTreeMap<String, Json>>()
        };
        let before = of(&[("exec", json!({"a": 1})), ("file", json!({})), ("host", json!({}))]);
        let now = of(&[("exec", json!({"a": 2})), ("file", json!({})), ("service", json!({}))]);
        let told: Vec<String> = changed(&before, &now).into_iter().collect();
        assert_eq!(told, ["exec", "host", "service"]);
    }
}
