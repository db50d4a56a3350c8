//! `kraken bench machines`: how long it takes to switch machines on over IPMI, and how much of a
//! processor. Three real members with defaults; the BMCs are those of `ipmi_sim`. Beside them
//! `ipmitool` does the same to the same BMCs at the same pace: boot device, power, reading it back.

use std::{fs, net::SocketAddr, path::Path, process::Stdio, time::Duration};

use anyhow::Context as _;
use futures_util::future::try_join_all;
use kraken_client::{Client, TargetsQuery, WriteQuery};
use kraken_provision::image::IPMITOOL;
use nix::sys::{
    resource::{UsageWho, getrusage},
    time::TimeValLike as _,
};
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tokio::{
    process::{Child, Command},
    time::{Instant, sleep},
};

use super::{
    converge::converged,
    figure::{Figure, print},
    ipmi_sim::IpmiSim,
    members::Members,
};
use crate::{exit::Failure, terminal::console::Console};

/// BMCs of one process of the simulator.
const BMCS_OF_A_PROCESS: usize = 25;
/// How far apart machines are switched on where no policy says otherwise.
const APART: Duration = Duration::from_millis(20);
/// How long no machine may get further.
const STANDSTILL_MAX: Duration = Duration::from_mins(2);
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// What the peer does to a machine, in one session.
const ORDERS: &str = "chassis bootdev pxe\nchassis power on\nchassis power status\n";

/// Measure powering on through simulated BMCs, beside ipmitool if it is installed
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// How many BMCs
    #[arg(long, value_name = "N", default_value = "1000")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=10_000))]
    bmcs: u16,
    /// The number of runs, of which the median is reported
    #[arg(long, value_name = "N", default_value = "1")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=100))]
    runs: u64,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// What it took to switch all on.
struct Took {
    wall: Duration,
    /// Of each host: members have one each, the peer needs one.
    processors: Vec<Duration>,
}

impl Took {
    /// How much of a core each host took.
    fn percents(&self) -> impl Iterator<Item = f64> {
        self.processors.iter().map(|time| 100.0 * time.div_duration_f64(self.wall))
    }
}

impl Args {
    /// Measures.
    pub(crate) async fn run(self, console: &Console) -> Result<(), Failure> {
        let lab = Lab::start(self.bmcs.into())?;
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..self.runs {
            ours.push(lab.by_members(console).await?);
            lab.switch_off()?;
            if Path::new(IPMITOOL).exists() {
                theirs.push(lab.by_ipmitool().await?);
                lab.switch_off()?;
            }
        }
        let figure = |what: &str, unit, of: fn(&Took) -> f64| {
            Figure::of(format!("machines.{}.{what}", self.bmcs), unit, None, ours.iter().map(of))
                .beside("ipmitool", theirs.iter().map(of))
        };
        let figures = [
            figure("on", "s", |took| took.wall.as_secs_f64()),
            figure("cpu", "percent", |took| took.percents().sum()),
            figure("cpu_busiest", "percent", |took| took.percents().fold(0.0, f64::max)),
        ];
        print(&figures, self.json, console)
    }
}

/// The simulators, until dropped.
struct Lab {
    _processes: Vec<Child>,
    folder: TempDir,
    bmcs: Vec<SocketAddr>,
}

impl Lab {
    fn start(count: usize) -> Result<Self, Failure> {
        let folder = tempfile::Builder::new().prefix("kraken-bmcs-").tempdir();
        let folder = folder.context("cannot create a temporary folder")?;
        for (file, text) in [("password", IpmiSim::PASSWORD), ("orders", ORDERS)] {
            fs::write(folder.path().join(file), text).context(file)?;
        }
        let (mut processes, mut bmcs) = (Vec::new(), Vec::new());
        for first in (0..count).step_by(BMCS_OF_A_PROCESS) {
            let machines = first..count.min(first + BMCS_OF_A_PROCESS);
            let simulator =
                IpmiSim::write(folder.path(), machines).context("the simulator's files")?;
            let mut command = Command::new("ipmi_sim");
            command
                .args(simulator.args)
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null());
            processes.push(command.kill_on_drop(true).spawn().map_err(|error| {
                Failure::failed(format!("cannot run ipmi_sim: {error}"))
                    .hint("apt-get install openipmi ipmitool")
            })?);
            bmcs.extend(simulator.addresses);
        }
        Ok(Self { _processes: processes, folder, bmcs })
    }

    /// How many machines are on, as they say themselves.
    fn on(&self) -> usize {
        let power = |machine| fs::read(self.folder.path().join(format!("power{machine}")));
        (0..self.bmcs.len()).filter(|machine| power(*machine).is_ok_and(|is| is == b"1\n")).count()
    }

    /// Fails unless all were on.
    fn switch_off(&self) -> Result<(), Failure> {
        for machine in 0..self.bmcs.len() {
            let power = self.folder.path().join(format!("power{machine}"));
            fs::remove_file(power).with_context(|| format!("b{machine} was not switched on"))?;
        }
        Ok(())
    }

    async fn by_members(&self, console: &Console) -> Result<Took, Failure> {
        let file = toml::Value::from(self.folder.path().join("password").display().to_string());
        let secret =
            format!("[modules.power.secrets.lab]\nuser = \"admin\"\npassword_file = {file}\n");
        let members = Members::start(|_| secret.clone(), |_| Ok(())).await?;
        let (client, total) = (members.client(), self.bmcs.len());
        let node = |(number, address): (usize, &SocketAddr)| {
            let power = json!({ "driver": "ipmi", "address": address, "secret": "lab" });
            let cfg = json!({ "physState": "POWER_OFF", "power": power });
            json!({ "name": format!("b{number}"), "cfg": cfg })
        };
        client
            .raw_post("/v1/nodes", &self.bmcs.iter().enumerate().map(node).collect::<Json>())
            .await?;
        let settled =
            async |client: &Client| Ok(converged(client).await?.saturating_sub(members.count()));
        until(total, "machines are observed to be off", async || settled(client).await, console)
            .await?;

        let (begun, before) = (Instant::now(), members.processor_times()?);
        let all = TargetsQuery::Names(format!("b[0-{}]", total - 1));
        client
            .patch_nodes(&all, &json!({ "physState": "POWER_ON" }), &WriteQuery::default())
            .await?;
        until(total, "machines are on", async || Ok(self.on()), console).await?;
        until(total, "machines are observed to be on", async || settled(client).await, console)
            .await?;
        let took = Took {
            wall: begun.elapsed(),
            processors: members
                .processor_times()?
                .iter()
                .zip(before)
                .map(|(after, before)| after.saturating_sub(before))
                .collect(),
        };
        members.end().await?;
        Ok(took)
    }

    async fn by_ipmitool(&self) -> Result<Took, Failure> {
        let one = async |(bmc, place): (&SocketAddr, u32)| {
            sleep(APART * place).await;
            let mut command = Command::new(IPMITOOL);
            // The suite is named: it would take seconds to find.
            command.args(["-I", "lanplus", "-C", "3", "-U", "admin", "-f", "password"]);
            command.args([
                "-H",
                &bmc.ip().to_string(),
                "-p",
                &bmc.port().to_string(),
                "exec",
                "orders",
            ]);
            command
                .current_dir(self.folder.path())
                .kill_on_drop(true)
                .output()
                .await
                .context(IPMITOOL)
        };
        let (begun, before) = (Instant::now(), time_of_ended_children()?);
        try_join_all(self.bmcs.iter().zip(0..).map(one)).await?;
        Ok(Took {
            wall: begun.elapsed(),
            processors: vec![time_of_ended_children()?.saturating_sub(before)],
        })
    }
}

/// Looks until all are counted.
async fn until(
    total: usize,
    what: &str,
    count: impl AsyncFn() -> Result<usize, Failure>,
    console: &Console,
) -> Result<(), Failure> {
    let (mut bar, mut most, mut moved) = (console.bar(), 0, Instant::now());
    loop {
        let done = count().await?;
        if done >= total {
            return Ok(());
        }
        if done > most {
            (most, moved) = (done, Instant::now());
        } else if moved.elapsed() > STANDSTILL_MAX {
            return Err(Failure::failed(format!("only {done} of {total} {what}")));
        }
        if let Some(bar) = &mut bar {
            bar.set(what, done, total);
        }
        sleep(LOOK_INTERVAL).await;
    }
}

fn time_of_ended_children() -> Result<Duration, Failure> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).context("getrusage")?;
    Ok(Duration::from_micros(
        (usage.user_time() + usage.system_time()).num_microseconds().unsigned_abs(),
    ))
}
