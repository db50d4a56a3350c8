//! `kraken init`: runs the first process of a booted machine, with this program's agent.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result};
use kraken_actors::registrar::IDENTITY_FOLDER;
use kraken_engine::model::{
    boot::HOST_KEY_SECRET, id::Name, path::Path, security::Class, value::Value,
};
use kraken_modules::{
    boot::{self, Sources},
    node::host,
};
use kraken_os::private;
use kraken_provision::{
    init::{
        self, Agent, Arguments, Prepared, shell,
        switch::{self, Prefetched},
        token_file,
    },
    protocol::Setup,
};
use kraken_tls::{EnrolError, Options, Tls, TokenSource};
use tokio::time::{Instant, sleep};

use super::agent::MODULES_FOLDER;
use crate::{
    config::{self, Config},
    exit::Failure,
    runtime::on_tokio,
    terminal::console::Console,
};

/// How long a boot waits for its key and its secrets.
const SECRETS_TIMEOUT: Duration = Duration::from_mins(5);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    task: Option<Task>,
}

/// What the units and the agent of a booted machine run.
#[derive(Debug, clap::Subcommand)]
enum Task {
    /// Configures interfaces and disks
    Devices,
    /// Fetches the next image, or prints why it needs a power cycle
    Prefetch {
        /// The image
        image: Name,
        /// Use kexec even if the kernel is the same
        #[arg(long)]
        kexec: bool,
    },
    /// Frees the memory of the prefetched image
    Discard,
    /// Makes the next shutdown lead into it, and prints the kind of shutdown
    Arm,
}

impl Args {
    pub(crate) fn run(self, console: &Console) -> Result<(), Failure> {
        match self.task {
            None => return run(console),
            Some(Task::Devices) => on_tokio(async {
                for difference in
                    boot::configure_devices(shell()).await.context("cannot configure devices")?
                {
                    console.note(difference);
                }
                boot::after_disks().await.context("cannot write the files on the disks")?;
                Ok(())
            })?,
            Some(Task::Prefetch { image, kexec }) => {
                if let Prefetched::Unsupported(why) = switch::prefetch(image.as_str(), kexec)? {
                    console.print(why)?;
                }
            }
            Some(Task::Discard) => switch::discard(),
            Some(Task::Arm) => console.print(switch::arm()?)?,
        }
        Ok(())
    }
}

fn run(console: &Console) -> Result<(), Failure> {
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

    fn prepare(&self, arguments: &Arguments, Setup { cfg, nodes }: Setup) -> Result<Prepared> {
        let config = agent_config(arguments)?;
        let (name, data) =
            (config.name().context("kraken.node")?, config.node.data.join(MODULES_FOLDER));
        [&config.node.data, &data]
            .into_iter()
            .try_for_each(|it| private::create_folder_with(it, private::TRAVERSABLE))
            .context("the agent's folder")?;
        let host_key = init::has_systemd().then_some(Name::constant(HOST_KEY_SECRET));
        let names: Vec<Name> =
            boot::secret_names(&cfg).into_iter().chain(host_key.clone()).collect();
        init::block_on(async {
            let secrets = open_secrets(&config, &name, &names).await?;
            if let Some(seed) = host_key.and_then(|name| secrets.get(&name)) {
                init::install_host_key(seed)?;
            }
            let sources = Sources { secrets, nodes: nodes.into() };
            boot::before_init(&name, cfg.clone(), &sources, &data)
                .await
                .context("the files of the node")
        })?;
        boot::Machine { kraken: init::command(), systemd: init::has_systemd() }.save()?;
        Ok(Prepared { config: config.to_string(), has_devices: boot::save_devices(&cfg)? })
    }

    fn print_error(&self, message: &str) {
        self.0.note(format!("kraken: {message}"));
    }
}

/// Enrols in the agent's place, and opens secrets over TLS. Those that are refused are left out.
async fn open_secrets(
    config: &Config,
    node: &Name,
    names: &[Name],
) -> Result<BTreeMap<Name, Vec<u8>>> {
    let mut secrets = BTreeMap::new();
    let Some(token) = token_file() else { return Ok(secrets) };
    let (folder, token) = (Some(config.node.data.join(IDENTITY_FOLDER)), TokenSource::File(token));
    let tls = Tls::open(Options { folder, token, ..Options::new(node.as_str(), Class::Leaf) })?;
    let (begun, mut parents) = (Instant::now(), config.agent.parents.iter().cycle().peekable());
    for name in names {
        while let Some(parent) = parents.peek().map(ToString::to_string) {
            match Box::pin(tls.secret_from(&parent, name)).await {
                Ok(secret) => secrets.extend([(name.clone(), secret)]),
                Err(EnrolError::Refused(_)) => {}
                Err(error) if begun.elapsed() > SECRETS_TIMEOUT => {
                    return Err(error).context("cannot open secrets");
                }
                Err(_) => {
                    parents.next();
                    sleep(Duration::from_millis(200)).await;
                    continue;
                }
            }
            break;
        }
    }
    Ok(secrets)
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
