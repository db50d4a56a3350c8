//! `kraken init`: the first process of a machine that a member has booted. It makes a bare kernel
//! into a machine on which an agent can work: mounts, drivers, the network card's address. Then it
//! keeps the agent running, waits for whatever loses its parent, and switches the machine off in
//! good order when its button is pressed, which is how a BMC asks for that.
//!
//! Where its image has a root file system, it goes on in that (`init/root.rs`). On a machine that
//! is no node it only reports what that is made of (`init/scout.rs`).
//!
//! What it must know stands in the kernel's arguments, as `http/src/boot/script.rs` writes them.

mod drivers;
mod lldp;
mod members;
mod root;
mod scout;

use std::{
    collections::BTreeMap,
    convert::Infallible,
    fs,
    io::Read,
    os::unix::fs::{PermissionsExt as _, symlink},
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, AtomicI32, Ordering},
    thread,
    time::Duration,
};

use anyhow::Context as _;
use kraken_engine::model::id::Name;
use kraken_http::boot::protocol::Progress;
use nix::{
    sys::{
        signal::{Signal, kill},
        wait::waitpid,
    },
    unistd::Pid,
};

use self::{drivers::Drivers, members::Members};
use crate::{
    config::{self, Config},
    console::Console,
    exit::Failure,
    on_tokio,
};

/// What is mounted, in order: the type, the mount point and the options.
const MOUNTS: [(&str, &str, &str); 8] = [
    ("proc", "/proc", "nosuid,nodev,noexec"),
    ("sysfs", "/sys", "nosuid,nodev,noexec"),
    ("devtmpfs", "/dev", "nosuid,mode=755"),
    ("devpts", "/dev/pts", "nosuid,noexec"),
    ("tmpfs", "/dev/shm", "nosuid,nodev,mode=1777"),
    ("tmpfs", "/run", "nosuid,nodev,mode=755"),
    ("tmpfs", "/tmp", "nosuid,nodev,mode=1777"),
    ("cgroup2", "/sys/fs/cgroup", "nosuid,nodev,noexec"),
];
/// What programs expect in `/dev`, each with its place below `/proc/self`.
const LINKS: [(&str, &str); 4] =
    [("fd", "fd"), ("stdin", "fd/0"), ("stdout", "fd/1"), ("stderr", "fd/2")];
/// The shell that has all tools.
const BUSYBOX: &str = "/bin/busybox";
/// The agent's configuration, as it is written here.
const CONFIG: &str = "/run/kraken.toml";
/// Where programs are found.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// How long after its end the agent is started again.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How long a failure can be read before the machine starts anew.
const READ_MAX: Duration = Duration::from_secs(20);
/// An event of a button, from linux/input.h: two times of 8 bytes, a type, a code and a value.
const EVENT_BYTES: usize = 24;
const KEY_PRESSED: [u8; 8] = [1, 0, 116, 0, 1, 0, 0, 0];

/// The agent, and whether it is the last one.
static AGENT: AtomicI32 = AtomicI32::new(0);
static ENDS: AtomicBool = AtomicBool::new(false);

/// Keeps the machine of which this is the first process for as long as it is on.
pub(crate) fn run(console: &Console) -> Result<(), Failure> {
    if std::process::id() != 1 {
        let words = "this is for the first process of a machine that a member has booted";
        return Err(Failure::usage(words));
    }
    let Err(failure) = keep();
    let problem = failure.words();
    console.note(format!("kraken: {}", problem.as_deref().unwrap_or_default()));
    // Without a network the console alone has it.
    drop(report(&Progress { problem, ..Progress::default() }));
    thread::sleep(READ_MAX);
    busybox(&["reboot", "-f"])
}

fn report(progress: &Progress) -> Result<(), Failure> {
    let members = Members::of(&Arguments::of_kernel()?)?;
    on_tokio(async {
        members.report(progress).await;
        Ok(())
    })
}

/// What the kernel's arguments say to us, by name.
struct Arguments(BTreeMap<String, String>);

impl Arguments {
    fn of_kernel() -> Result<Self, Failure> {
        Ok(Self::read(&fs::read_to_string("/proc/cmdline").context("/proc/cmdline")?))
    }

    fn read(arguments: &str) -> Self {
        let ours = arguments.split_whitespace().filter_map(|word| {
            let (name, value) = word.strip_prefix("kraken.")?.split_once('=')?;
            (!value.is_empty()).then(|| (name.to_owned(), value.to_owned()))
        });
        Self(ours.collect())
    }

    fn get(&self, name: &str) -> Result<&str, Failure> {
        let value = self.0.get(name).map(String::as_str);
        value.ok_or_else(|| Failure::failed(format!("the kernel has no argument kraken.{name}")))
    }

    /// The configuration of the agent. What it starts ends with the machine.
    fn config(&self) -> Result<Config, Failure> {
        let parents = self.get("parents")?.split(',').map(str::parse);
        let parents = parents.collect::<Result<_, _>>().context("kraken.parents")?;
        let name = Name::new(self.get("node")?).context("kraken.node")?;
        let service = Name::new("service").context("a module's name")?;
        let table = toml::Table::from_iter([("on_shutdown".to_owned(), "stop".into())]);
        let halt =
            toml::Table::from_iter([("halt".to_owned(), vec![shell(), "poweroff", "-f"].into())]);
        Ok(Config {
            node: config::Node { name: Some(name), ..config::Node::default() },
            agent: config::Agent { parents, relay: false, token_file: members::token_file() },
            modules: [
                (Name::constant("tasks"), table.clone()),
                (service, table),
                (Name::constant("thermal"), halt),
            ]
            .into(),
            ..Config::default()
        })
    }
}

fn shell() -> &'static str {
    if root::is_switched() { root::BUSYBOX } else { BUSYBOX }
}

/// Runs one of the shell's tools to its end.
fn busybox(words: &[&str]) -> Result<(), Failure> {
    // Before there are devices there is no null to read from, either.
    let shell = shell();
    let ended = Command::new(shell).args(words).stdin(Stdio::inherit()).output();
    let ended = ended.with_context(|| format!("cannot run {shell}"))?;
    if ended.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&ended.stderr).trim().to_owned();
    Err(Failure::failed(format!("{}: {said}", words.join(" "))))
}

/// Makes a bare kernel into a machine with a network, and goes on in the image's root file system,
/// where it has one.
fn prepare() -> Result<Arguments, Failure> {
    // The kernel unpacks the initrd into a tmpfs, whose default mode is 1777.
    fs::set_permissions("/", fs::Permissions::from_mode(0o755)).context("the mode of /")?;
    for (kind, place, options) in MOUNTS {
        fs::create_dir_all(place).with_context(|| format!("cannot make {place}"))?;
        match busybox(&["mount", "-t", kind, "-o", options, kind, place]) {
            // The kernel may have mounted it by itself.
            Err(_) if kind == "devtmpfs" => {}
            mounted => mounted?,
        }
    }
    for (name, target) in LINKS {
        symlink(format!("/proc/self/{target}"), format!("/dev/{name}")).context("/dev")?;
    }
    let arguments = Arguments::of_kernel()?;
    let mut drivers = Drivers::read()?;
    let card = drivers.card(arguments.get("mac")?)?;
    let address = format!("{}/{}", arguments.get("ip")?, arguments.get("netmask")?);
    busybox(&["ip", "link", "set", "lo", "up"])?;
    busybox(&["ip", "link", "set", &card, "up"])?;
    busybox(&["ip", "address", "add", &address, "dev", &card])?;
    if let Ok(gateway) = arguments.get("gateway") {
        busybox(&["ip", "route", "add", "default", "via", gateway])?;
    }
    if arguments.get("node").is_err() {
        match on_tokio(scout::run(&arguments, &card, &mut drivers))? {}
    }
    fs::write("/proc/sys/kernel/hostname", arguments.get("node")?).context("the host's name")?;
    on_tokio(Members::of(&arguments)?.claim(&arguments))?;
    if arguments.get("root").is_ok() {
        match root::enter(&arguments, &mut drivers)? {}
    }
    Ok(arguments)
}

fn keep() -> Result<Infallible, Failure> {
    let arguments = if root::is_switched() { Arguments::of_kernel()? } else { prepare()? };
    let config = arguments.config()?;
    members::lay_files(&config)?;
    fs::write(CONFIG, config.to_string()).context(CONFIG)?;
    report(&Progress { is_ready: true, ..Progress::default() })?;
    watch_buttons();
    loop {
        let agent = Command::new("/proc/self/exe")
            .args(["agent", "--config", CONFIG])
            .env("PATH", PATH)
            .env("HOME", "/root")
            .spawn()
            .context("cannot start the agent")?;
        wait_for(i32::try_from(agent.id()).unwrap_or_default());
        if ENDS.load(Ordering::Acquire) {
            busybox(&["poweroff", "-f"])?;
        }
        thread::sleep(AGAIN_AFTER);
    }
}

/// Waits for all that ends, until the agent has.
fn wait_for(agent: i32) {
    AGENT.store(agent, Ordering::Release);
    loop {
        match waitpid(Pid::from_raw(-1), None) {
            Ok(ended) if ended.pid().is_none_or(|pid| pid.as_raw() != agent) => {}
            // Without children there is no agent, either.
            Ok(_) | Err(_) => return AGENT.store(0, Ordering::Release),
        }
    }
}

/// Ends the agent, and the machine with it, when a button for that is pressed.
fn watch_buttons() {
    for entry in fs::read_dir("/dev/input").into_iter().flatten().flatten() {
        thread::spawn(move || {
            let Ok(mut buttons) = fs::File::open(entry.path()) else { return };
            let mut event = [0; EVENT_BYTES];
            while buttons.read_exact(&mut event).is_ok() {
                if event.ends_with(&KEY_PRESSED) {
                    ENDS.store(true, Ordering::Release);
                    let agent = AGENT.load(Ordering::Acquire);
                    // Between two agents the next one is ended when the button is pressed again.
                    if agent > 0 {
                        kill(Pid::from_raw(agent), Signal::SIGTERM).ok();
                    }
                }
            }
        });
    }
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
        let config = arguments.config().unwrap();
        assert_eq!(config.name().unwrap().as_str(), "q1");
        let parents: Vec<String> = config.agent.parents.iter().map(ToString::to_string).collect();
        assert_eq!(parents, ["10.0.2.2:4001", "m2:3144"]);
        let missing = arguments.get("gateway").unwrap_err().words().unwrap();
        assert_eq!(missing, "the kernel has no argument kraken.gateway");
    }
}
