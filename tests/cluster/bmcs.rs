//! Sixty machines behind simulated BMCs, switched on by one write: the same commands over IPMI,
//! Redfish and powerman, whatever one BMC among them does.

#![expect(clippy::format_push_string, reason = "configurations are short, and read so")]

mod faults;
mod heat;
mod mock;

use std::{
    env, fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use kraken::IpmiSim;
use kraken_testkit::{
    cluster::{Shape, TestCluster, text},
    job::Job,
    measured, needs, ports, wait_until,
};
use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::KRAKEN;

const MACHINES: usize = 60;
/// How many may be given power in a second.
const PACE: u32 = 20;
const PASSWORD: &str = IpmiSim::PASSWORD;
/// How long all may take until they are seen, and until they are on. The Redfish simulator takes up
/// to 11 seconds for each.
const SEEN_MAX: Duration = Duration::from_mins(2);
const ON_MAX: Duration = Duration::from_mins(3);

/// Simulators, and how the machines behind them are reached.
struct Lab {
    jobs: Vec<Job>,
    folder: TempDir,
    /// The Cfg below `/power` of each machine, from b1 on, but for its secret.
    power: Vec<String>,
}

/// Where a program is: on the path, where tools of administration are, or below the build.
fn program(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let below_build = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/sushy/bin");
    let more = ["/usr/sbin".into(), below_build];
    let mut folders = env::split_paths(&path).chain(more);
    folders.find_map(|folder| Some(folder.join(name)).filter(|file| file.is_file()))
}

impl Lab {
    fn new() -> Result<Self> {
        Ok(Self { jobs: Vec::new(), folder: tempfile::tempdir()?, power: Vec::new() })
    }

    fn write(&self, name: &str, text: &str) -> Result<PathBuf> {
        let file = self.folder.path().join(name);
        fs::write(&file, text)?;
        Ok(file)
    }

    fn start(&mut self, name: &str, program: &Path, args: &[&str]) -> Result<()> {
        let mut job = Job::new(name, program, self.folder.path()).args(args);
        job.start()?;
        self.jobs.push(job);
        Ok(())
    }

    /// An `ipmi_sim` with the next machines.
    fn ipmi(&mut self, program: &Path, machines: usize) -> Result<()> {
        let first = self.power.len() + 1;
        let simulator = IpmiSim::write(self.folder.path(), first..first + machines)?;
        let power = |address| format!("driver: ipmi, address: \"{address}\"");
        self.power.extend(simulator.addresses.iter().map(power));
        let args: Vec<&str> = simulator.args.iter().map(String::as_str).collect();
        self.start(&format!("ipmi_sim{first}"), program, &args)
    }

    /// A `sushy-emulator` with the next machines.
    fn redfish(&mut self, program: &Path, machines: usize) -> Result<()> {
        let (number, port) = (self.jobs.len(), ports::free()?.port());
        // The hash of the password by bcrypt.
        let hash = "$2b$04$wkWmXgam0l1mi8Y/H/7z1eUgMnD0AzoX7ucUQ6IC1QO8bp4ItGWiW";
        let users = shown(&self.write("users", &format!("admin:{hash}\n"))?);
        let state = self.folder.path().join(format!("state{number}"));
        fs::create_dir(&state)?;
        let mut systems = String::new();
        for name in self.power.len() + 1..=self.power.len() + machines {
            systems.push_str(&format!(
                "{{'uuid': 'b{name}', 'name': 'b{name}', 'power_state': 'Off', 'nics': []}}, "
            ));
            self.power.push(format!("driver: redfish, address: \"http://127.0.0.1:{port}\""));
        }
        let config = format!(
            "SUSHY_EMULATOR_LISTEN_IP = '127.0.0.1'\nSUSHY_EMULATOR_LISTEN_PORT = \
             {port}\nSUSHY_EMULATOR_FAKE_DRIVER = True\nSUSHY_EMULATOR_STATE_DIR = \
             '{}'\nSUSHY_EMULATOR_AUTH_FILE = '{users}'\nSUSHY_EMULATOR_FAKE_SYSTEMS = [{systems}]\n",
            state.display()
        );
        let config = shown(&self.write(&format!("sushy{number}.py"), &config)?);
        self.start(&format!("sushy{number}"), program, &["--config", &config])
    }

    /// A `powermand` with all machines, behind power switches of 16 plugs.
    fn powerman(&mut self, program: &Path, switch: &Path) -> Result<()> {
        let at = ports::free()?;
        let mut config = format!("listen \"{at}\"\ninclude \"/etc/powerman/vpc.dev\"\n");
        for first in (1..=MACHINES).step_by(16) {
            let last = (first + 15).min(MACHINES);
            config.push_str(&format!(
                "device \"v{first}\" \"vpc\" \"{} |&\"\nnode \"b[{first}-{last}]\" \"v{first}\"\n",
                switch.display()
            ));
        }
        let config = shown(&self.write("powerman.conf", &config)?);
        let power = format!("driver: powerman, address: \"{at}\"");
        self.power = vec![power; MACHINES];
        self.start("powermand", program, &["-f", "-c", &config])
    }

    /// A cluster that knows the machines, and has seen that all are off.
    async fn cluster(&self) -> Result<TestCluster> {
        let [right, wrong] = [("right", PASSWORD), ("wrong", "hunter3")]
            .map(|(name, password)| self.write(name, password));
        let secrets = format!(
            "[modules.power.secrets.lab]\nuser = \"admin\"\npassword_file = \
             \"{}\"\n[modules.power.secrets.stale]\nuser = \"admin\"\npassword_file = \"{}\"\n",
            right?.display(),
            wrong?.display()
        );
        let cluster =
            TestCluster::start(KRAKEN, &Shape { more: secrets, ..Shape::of(1, 0) }).await?;
        let nodes = self.power.iter().zip(1..).map(|(power, name)| {
            format!(
                "---\nkind: node\nname: b{name}\ncfg:\n  physState: POWER_OFF\n  power: {{ {power}, \
                 secret: lab }}\n"
            )
        });
        let pace = format!("kind: policy\nname: inrush\ncfg: {{ startsPerSecond: {PACE} }}\n");
        cluster.edge()?.apply(&(pace + &nodes.collect::<String>())).await?;
        cluster.converged(&names(1..=MACHINES), SEEN_MAX).await?;
        Ok(cluster)
    }
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}

fn names(machines: impl Iterator<Item = usize>) -> Vec<&'static str> {
    // A test ends soon, and its names with it.
    machines.map(|machine| &*format!("b{machine}").leak()).collect()
}

/// Waits until a node reports a value; an empty one stands for none.
async fn shows(cluster: &TestCluster, node: &str, path: &str, value: &str) -> Result<()> {
    let edge = cluster.edge()?;
    wait_until(&format!("{node} shows {path}={value}"), SEEN_MAX, async || {
        let view = edge.node(node).await?;
        ensure!(text(&view, path) == value, "{:?}, {:?}", text(&view, path), view.status);
        Ok(())
    })
    .await
}

/// Waits until the output of a command contains a string.
async fn prints(cluster: &TestCluster, command: &[&str], expected: &str) -> Result<()> {
    wait_until(&format!("{command:?} prints {expected}"), SEEN_MAX, async || {
        let output = cluster.cli().run(command).await?;
        ensure!(output.contains(expected), "{output}");
        Ok(())
    })
    .await
}

/// What a person does whatever is behind the machines; tells how long it took.
async fn switch_on(cluster: &TestCluster, driver: &str) -> Result<()> {
    let (cli, since) = (cluster.cli(), Instant::now());
    cli.run(&["set", "b[1-60]", "physState=POWER_ON"]).await?;
    let seen = cluster.converged(&names(1..=MACHINES), ON_MAX).await?;
    let took = since.elapsed();
    for name in names(1..=MACHINES) {
        let power = seen[name].dsc.as_ref().and_then(|dsc| dsc.pointer("/physState").cloned());
        ensure!(power == Some("POWER_ON".into()), "{name}: {power:?}");
    }
    let least = Duration::from_secs(1) * u32::try_from(MACHINES - 1)? / PACE;
    ensure!(took >= least, "{MACHINES} within {took:?} are more than {PACE} a second");
    measured(format!("{MACHINES} machines on by {driver}, {PACE} a second"), took);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sixty_machines_are_switched_on_by_ipmi_whatever_one_of_them_does() -> Result<()> {
    let found = program("ipmi_sim");
    if !needs("ipmi_sim (openipmi)", found.is_some())? {
        return Ok(());
    }
    let (mut lab, found) = (Lab::new()?, found.context("it is there")?);
    // One answers one at a time.
    for _ in 0..4 {
        lab.ipmi(&found, MACHINES / 4)?;
    }
    lab.ipmi(&found, 1)?;
    let cluster = lab.cluster().await?;
    switch_on(&cluster, "ipmi").await?;
    let power = fs::read_to_string(lab.folder.path().join("power60"))?;
    assert_eq!(power.trim(), "1", "the machine itself says so");
    let edge = cluster.edge()?;
    wait_until("the BMC of b1 tells how hot that is", SEEN_MAX, async || {
        let celsius = text(&edge.node("b1").await?, "/bmc/temperatures/CPU");
        ensure!(celsius == IpmiSim::CELSIUS.to_string(), "{celsius}");
        Ok(())
    })
    .await?;

    let cli = cluster.cli();
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/thermal.yaml");
    wait_until("a hot machine would be throttled, then cooled", SEEN_MAX, async || {
        let plan = cli.run(&["plan", "-f", example]).await?;
        ensure!(
            plan.contains("1. thermal/Throttle") && plan.contains("2. thermal/CoolDown"),
            "{plan}"
        );
        Ok(())
    })
    .await?;

    cli.run(&["set", "b1", "power/secret=stale", "physState=POWER_OFF"]).await?;
    lab.jobs[4].signal(Signal::SIGSTOP)?;
    cli.run(&["set", "b61", "physState=POWER_ON"]).await?;
    cli.run(&["set", "b[2-60]", "physState=POWER_OFF"]).await?;
    cluster.converged(&names(2..=MACHINES), ON_MAX).await?;
    for (name, words) in [("b1", "refuses secret stale"), ("b61", "does not answer")] {
        wait_until(&format!("{name} says what is wrong"), SEEN_MAX, async || {
            let why = cli.run(&["why", name]).await?;
            ensure!(why.contains(words) && !why.contains("hunter"), "{why}");
            Ok(())
        })
        .await?;
    }
    lab.jobs[4].signal(Signal::SIGCONT)?;
    cli.run(&["set", "b1", "power/secret=lab"]).await?;
    cluster.converged(&["b1", "b61"], ON_MAX).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn sixty_machines_are_switched_on_by_redfish() -> Result<()> {
    let found = program("sushy-emulator");
    if !needs("sushy-emulator (sushy-tools)", found.is_some())? {
        return Ok(());
    }
    let (mut lab, found) = (Lab::new()?, found.context("it is there")?);
    for _ in 0..3 {
        lab.redfish(&found, MACHINES / 3)?;
    }
    let cluster = lab.cluster().await?;
    switch_on(&cluster, "redfish").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn sixty_machines_are_switched_on_by_powerman() -> Result<()> {
    let found = program("powermand").zip(program("vpcd"));
    if !needs("powermand and vpcd (powerman)", found.is_some())? {
        return Ok(());
    }
    let (mut lab, (daemon, switch)) = (Lab::new()?, found.context("they are there")?);
    lab.powerman(&daemon, &switch)?;
    let cluster = lab.cluster().await?;
    switch_on(&cluster, "powerman").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn sixty_machines_are_switched_on_and_off_by_powerapi() -> Result<()> {
    let Some(python) = program("python3") else { return needs("python3", false).map(drop) };
    let (mut lab, at) = (Lab::new()?, ports::free()?);
    let server = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/predecessors/powerapi.py");
    lab.power = vec![format!("driver: powerapi, address: \"{at}\""); MACHINES];
    lab.start("powerapi", &python, &[server, &at.port().to_string()])?;
    let cluster = lab.cluster().await?;
    switch_on(&cluster, "powerapi").await?;
    let shell = cluster.shell()?;
    shell.run("kraken set b1 physState=POWER_OFF && kraken wait b1 --timeout 40s").await?;
    let cfg = format!("{{power: {{{}}}, physState: POWER_ON}}", lab.power[0]);
    shell
        .run(&format!("echo '{{kind: node, name: typo, cfg: {cfg}}}' | kraken apply -f -"))
        .await?;
    shell.soon("kraken why typo", "has no system typo").await?;
    cluster.pass()
}
