//! `kraken agent status`, `pause` and `resume`: what root on a node can do without the quorum.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};

use kraken_actors::pause::Pause;

use crate::{
    config::{Overrides, load},
    daemon::{holder, local::AgentStatus, misconfigured},
    exit::{Exit, Failure},
    terminal::{
        console::Console,
        output::{Format, Output, json, named, yaml},
    },
};

/// The configuration of an installed agent.
const CONFIG_FILE: &str = "/etc/kraken/agent.toml";

#[derive(Debug, clap::Subcommand)]
pub(super) enum Control {
    /// Show the state of this machine's agent; exit with status 1 unless it is attached
    Status {
        #[command(flatten)]
        agent: Agent,
        #[command(flatten)]
        output: Output,
    },
    /// Stop changing this machine until `kraken agent resume`, also after a restart
    Pause(Agent),
    /// End a pause
    Resume(Agent),
}

/// Which agent of this machine is meant.
#[derive(Debug, clap::Args)]
pub(super) struct Agent {
    /// The agent's configuration [default: /etc/kraken/agent.toml]
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The agent's data folder [default: that of its configuration]
    #[arg(long, value_name = "FOLDER", conflicts_with = "config")]
    data: Option<PathBuf>,
}

impl Agent {
    fn data(self) -> Result<PathBuf, Failure> {
        let installed = || Some(PathBuf::from(CONFIG_FILE)).filter(|it| it.exists());
        let data = if let Some(data) = self.data {
            data
        } else {
            let file = self.config.or_else(installed);
            load(file.as_deref(), Overrides::default()).map_err(misconfigured)?.node.data
        };
        // A pause in the wrong folder would be reported as done.
        match data.join(crate::daemon::LOCK_FILE).try_exists() {
            Ok(true) if !data.join(crate::daemon::server::RAFT_FOLDER).exists() => Ok(data),
            Ok(true) => Err(Failure::failed(format!("{} belongs to a member", data.display()))
                .hint("for a member, use `kraken why NAME` and `kraken freeze NAME`")),
            Ok(false) => Err(Failure::failed(format!("no agent has run in {}", data.display()))
                .hint("name its configuration with --config, or its data folder with --data")),
            Err(error) => Err(denied(&data, &error)),
        }
    }
}

impl Control {
    pub(super) async fn run(self, console: &Console) -> Result<(), Failure> {
        match self {
            Self::Status { agent, output } => show(&ask(&agent.data()?).await?, output, console),
            Self::Pause(agent) => set_pause(&agent.data()?, true, console).await,
            Self::Resume(agent) => set_pause(&agent.data()?, false, console).await,
        }
    }
}

fn denied(data: &Path, error: &std::io::Error) -> Failure {
    let failure = Failure::failed(format!("cannot use {}: {error}", data.display()));
    if error.kind() == ErrorKind::PermissionDenied {
        failure.hint("run it as root")
    } else {
        failure
    }
}

async fn ask(data: &Path) -> Result<AgentStatus, Failure> {
    AgentStatus::fetch(data).await.map_err(|error| match (error.kind(), holder(data)) {
        (ErrorKind::PermissionDenied, _) => denied(data, &error),
        (_, None) => {
            let paused = if Pause::of(data).is_set() { ", and starts paused" } else { "" };
            Failure::failed(format!("the agent is not running{paused}"))
                .hint("start it with `systemctl start kraken-agent`")
        }
        (_, Some(pid)) => {
            Failure::failed(format!("the agent (pid {pid}) does not answer: {error}"))
                .hint("it hangs, or runs an earlier release; run `systemctl restart kraken-agent`")
        }
    })
}

async fn set_pause(data: &Path, is_paused: bool, console: &Console) -> Result<(), Failure> {
    Pause::of(data).set(is_paused).map_err(|error| denied(data, &error))?;
    if holder(data).is_none() {
        let how = if is_paused { "paused" } else { "without a pause" };
        return console.print(format!("the agent is not running; it will start {how}"));
    }
    let status = ask(data).await.map_err(|it| it.within("it takes effect at the next start"))?;
    if !status.paused {
        return console.print(format!("{} is resumed", status.node));
    }
    if let Some(step) = status.step.filter(|_| status.phase.as_deref() == Some("InFlight")) {
        console.note(format!("steps that have started run to their end: {step}"));
    }
    console.print(format!("{} is paused. To continue: kraken agent resume", status.node))
}

fn show(status: &AgentStatus, output: Output, console: &Console) -> Result<(), Failure> {
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    console.print(match output.output {
        Format::Json => json(status)?,
        Format::Yaml => yaml(status)?,
        Format::Name => format!("node/{}", status.node),
        Format::Table | Format::Wide => named(vec![
            ("node", status.node.to_string()),
            ("version", status.version.clone()),
            ("parent", status.parent.clone().unwrap_or_else(|| "none".to_owned())),
            ("other members", status.learned.join(", ")),
            ("revision", status.revision.to_string()),
            ("paused", if status.paused { "yes" } else { "no" }.to_owned()),
            ("phase", text(&status.phase)),
            ("step", text(&status.step)),
            ("reason", text(&status.reason)),
        ]),
    })?;
    let failure = |(cause, remedy)| Err(Failure::new(Exit::Failed, cause).hint(remedy));
    status.detachment().map_or(Ok(()), failure)
}
