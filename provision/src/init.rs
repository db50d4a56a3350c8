//! `kraken init`: the first process of a machine that a member has booted. It makes a bare kernel
//! into a machine on which an agent can work: mounts, drivers, the network card's address. Then it
//! keeps the agent running, waits for whatever loses its parent, and switches the machine off in
//! good order when its button is pressed, which is how a BMC asks for that.
//!
//! Where its image has a root file system, it goes on in that (`init/root.rs`), and may hand
//! over to the image's systemd (`init/systemd.rs`). On a machine that
//! is no node it only reports what that is made of (`init/scout.rs`).
//!
//! What it must know stands in the kernel's arguments, as `net/script.rs` writes them.

mod drivers;
mod launcher;
mod lldp;
mod members;
mod module_options;
mod root;
mod scout;
pub mod switch;
mod systemd;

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

use anyhow::{Context as _, Error, Result, ensure};
use kraken_engine::model::{boot::CMDLINE_FILE, path::Path, value::Value};
use nix::{
    sys::{
        signal::{Signal, kill},
        wait::waitpid,
    },
    unistd::Pid,
};

use self::{drivers::Drivers, members::Members};
pub use self::{
    launcher::command,
    members::token_file,
    systemd::{install_host_key, is_init as has_systemd},
};
use crate::protocol::{Progress, Setup};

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

/// What the first process needs from the program that contains the agent.
pub trait Agent {
    /// The hardware facts of this machine, as the module `host` reports them.
    fn inventory(&self) -> BTreeMap<Path, Value>;

    /// Writes the node's files before anything can read them.
    fn prepare(&self, arguments: &Arguments, setup: Setup) -> Result<Prepared>;

    /// Prints a fatal error on the console.
    fn print_error(&self, message: &str);
}

/// The result of [`Agent::prepare`].
pub struct Prepared {
    /// The agent's configuration.
    pub config: String,
    /// Whether `kraken init devices` has interfaces or disks to configure.
    pub has_devices: bool,
}

/// Runs as the first process for as long as the machine is on. A failure reboots the machine.
pub fn run(agent: &dyn Agent) -> Result<()> {
    ensure!(std::process::id() == 1, "only the first process of a machine may set it up");
    let Err(error) = keep(agent);
    let problem = format!("{error:#}");
    agent.print_error(&problem);
    // Without a network the console alone has it.
    drop(report(&Progress { problem: Some(problem), ..Progress::default() }));
    thread::sleep(READ_MAX);
    busybox(&["reboot", "-f"])
}

/// Runs a future on a runtime that ends with it.
pub fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(work);
    // A name lookup that still waits must not delay the boot.
    runtime.shutdown_background();
    result
}

fn report(progress: &Progress) -> Result<()> {
    let members = Members::of(&Arguments::of_kernel()?)?;
    block_on(async {
        members.report(progress).await;
        Ok(())
    })
}

/// What the kernel's arguments say to us, by name.
pub struct Arguments(BTreeMap<String, String>);

impl Arguments {
    fn of_kernel() -> Result<Self> {
        Ok(Self::read(&cmdline()?))
    }

    /// Parses a kernel command line.
    pub fn read(arguments: &str) -> Self {
        let ours = arguments.split_whitespace().filter_map(|word| {
            let (name, value) = word.strip_prefix("kraken.")?.split_once('=')?;
            (!value.is_empty()).then(|| (name.to_owned(), value.to_owned()))
        });
        Self(ours.collect())
    }

    /// The value of `kraken.NAME`.
    pub fn get(&self, name: &str) -> Result<&str> {
        let value = self.0.get(name).map(String::as_str);
        value.ok_or_else(|| Error::msg(format!("the kernel has no argument kraken.{name}")))
    }
}

/// The kernel's command line, or the one that an image switch has put in its place.
fn cmdline() -> Result<String> {
    let files = [switch::CMDLINE, CMDLINE_FILE, "/proc/cmdline"];
    files.iter().find_map(|file| fs::read_to_string(file).ok()).context("cannot read /proc/cmdline")
}

/// The path of BusyBox in the current root file system.
pub fn shell() -> &'static str {
    if root::is_switched() { root::BUSYBOX } else { BUSYBOX }
}

/// Runs one of the shell's tools to its end.
fn busybox(words: &[&str]) -> Result<()> {
    // Before there are devices there is no null to read from, either.
    let shell = shell();
    let ended = Command::new(shell).args(words).stdin(Stdio::inherit()).output();
    let ended = ended.with_context(|| format!("cannot run {shell}"))?;
    if ended.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&ended.stderr).trim().to_owned();
    Err(Error::msg(format!("{}: {said}", words.join(" "))))
}

fn mount_all() -> Result<()> {
    // The kernel unpacks the initrd into a tmpfs, whose default mode is 1777.
    fs::set_permissions("/", fs::Permissions::from_mode(0o755)).context("the mode of /")?;
    for (kind, place, options) in MOUNTS {
        // systemd chooses the version of control groups, the owner of terminals, and what `/tmp`
        // is.
        if has_systemd() && matches!(place, "/sys/fs/cgroup" | "/dev/pts" | "/tmp") {
            continue;
        }
        fs::create_dir_all(place).with_context(|| format!("cannot create {place}"))?;
        match busybox(&["mount", "-t", kind, "-o", options, kind, place]) {
            // The kernel may have mounted it by itself.
            Err(_) if kind == "devtmpfs" => {}
            mounted => mounted?,
        }
    }
    for (name, target) in LINKS {
        let link = format!("/dev/{name}");
        if fs::symlink_metadata(&link).is_err() {
            symlink(format!("/proc/self/{target}"), link).context("/dev")?;
        }
    }
    Ok(())
}

/// Gives the card that the machine booted from its address. Returns its name.
fn connect(arguments: &Arguments, drivers: &mut Drivers) -> Result<String> {
    let card = drivers.card(arguments.get("mac")?)?;
    let address = format!("{}/{}", arguments.get("ip")?, arguments.get("netmask")?);
    busybox(&["ip", "link", "set", "lo", "up"])?;
    busybox(&["ip", "link", "set", &card, "up"])?;
    busybox(&["ip", "address", "add", &address, "dev", &card])?;
    if let Ok(gateway) = arguments.get("gateway") {
        busybox(&["ip", "route", "add", "default", "via", gateway])?;
    }
    Ok(card)
}

/// Makes a bare kernel into a machine with a network, and goes on in the image's root file system,
/// where it has one.
fn prepare(agent: &dyn Agent) -> Result<Arguments> {
    if switch::has_kept_kernel() {
        switch::release_old_system()?;
    }
    mount_all()?;
    let arguments = Arguments::of_kernel()?;
    let mut drivers = Drivers::read(&cmdline()?)?;
    if !switch::has_kept_kernel() {
        let card = connect(&arguments, &mut drivers)?;
        if arguments.get("node").is_err() {
            match block_on(scout::run(&arguments, &card, &mut drivers, agent))? {}
        }
    }
    fs::write("/proc/sys/kernel/hostname", arguments.get("node")?).context("the host's name")?;
    block_on(Members::of(&arguments)?.claim(&arguments))?;
    if arguments.get("root").is_ok() {
        match root::enter(&arguments, &mut drivers)? {}
    }
    Ok(arguments)
}

fn keep(agent: &dyn Agent) -> Result<Infallible> {
    let arguments = if root::is_switched() { Arguments::of_kernel()? } else { prepare(agent)? };
    if has_systemd() {
        systemd::name_machine(&arguments)?;
    }
    let Prepared { config, has_devices } = agent.prepare(&arguments, members::take_setup()?)?;
    fs::write(CONFIG, config).context(CONFIG)?;
    report(&Progress { is_ready: true, ..Progress::default() })?;
    if has_systemd() {
        return systemd::exec(has_devices);
    }
    let kraken = command();
    if has_devices {
        // The agent reports what this could not do.
        launcher::process(&kraken).args(["init", "devices"]).status().context("init devices")?;
    }
    watch_buttons();
    loop {
        let agent = launcher::process(&kraken)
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
