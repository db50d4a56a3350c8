//! `kraken init`: runs the first process of a booted machine, with this program's agent.

use std::{collections::BTreeMap, fs};

use anyhow::{Context as _, Result};
use kraken_engine::model::{id::Name, path::Path, state::State, value::Value};
use kraken_modules::node::{file, host};
use kraken_provision::init::{self, Agent, Arguments, shell, token_file};

use super::agent::MODULES_FOLDER;
use crate::{
    config::{self, Config},
    exit::Failure,
    terminal::console::Console,
};

pub(crate) fn run(console: &Console) -> Result<(), Failure> {
    if std::process::id() != 1 {
        let words = "this is for the first process of a machine that a member has booted";
        return Err(Failure::usage(words));
    }
    Ok(init::run(&BuiltInAgent(console))?)
}

struct BuiltInAgent<'a>(&'a Console);

impl Agent for BuiltInAgent<'_> {
    fn inventory(&self) -> BTreeMap<Path, Value> {
        host::inventory()
    }

    fn prepare(&self, arguments: &Arguments, files: &State) -> Result<String> {
        let config = agent_config(arguments)?;
        let data = config.node.data.join(MODULES_FOLDER).join("file");
        // Not by the module, whose folders are for root alone: services have theirs beside it.
        fs::create_dir_all(&data).context("the agent's folder")?;
        file::lay(&config.name().context("kraken.node")?, files, &data)
            .context("the files of the node")?;
        Ok(config.to_string())
    }

    fn print_error(&self, message: &str) {
        self.0.note(format!("kraken: {message}"));
    }
}

/// The configuration of the agent. What it starts ends with the machine.
fn agent_config(arguments: &Arguments) -> Result<Config> {
    let parents = arguments.get("parents")?.split(',').map(str::parse);
    let parents = parents.collect::<Result<_, _>>().context("kraken.parents")?;
    let name = Name::new(arguments.get("node")?).context("kraken.node")?;
    let service = Name::new("service").context("a module's name")?;
    let table = toml::Table::from_iter([("on_shutdown".to_owned(), "stop".into())]);
    let halt =
        toml::Table::from_iter([("halt".to_owned(), vec![shell(), "poweroff", "-f"].into())]);
    Ok(Config {
        node: config::Node { name: Some(name), ..config::Node::default() },
        agent: config::Agent { parents, relay: false, token_file: token_file() },
        modules: [
            (Name::constant("tasks"), table.clone()),
            (service, table),
            (Name::constant("thermal"), halt),
        ]
        .into(),
        ..Config::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_agent_is_configured_by_the_kernels_arguments() {
        let arguments = Arguments::read(
            "initrd=initrd kraken.node=q1 kraken.parents=10.0.2.2:4001,m2:3144 kraken.gateway= \
             console=ttyS0 quiet\n",
        );
        let config = agent_config(&arguments).unwrap();
        assert_eq!(config.name().unwrap().as_str(), "q1");
        let parents: Vec<String> = config.agent.parents.iter().map(ToString::to_string).collect();
        assert_eq!(parents, ["10.0.2.2:4001", "m2:3144"]);
        let missing = arguments.get("gateway").unwrap_err().to_string();
        assert_eq!(missing, "the kernel has no argument kraken.gateway");
    }
}
