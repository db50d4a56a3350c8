//! The driver `qemu`: virtual machines on this host, each a detached process of QEMU that outlives
//! whoever started it. Its QMP socket lies in the machine's folder, by which any member of the host
//! finds it again. A machine that is off is no process.
//!
//! Machines boot from the network alone. What QEMU's own network gives them needs no rights: it
//! answers DHCP, and leads what they send to 10.0.2.2 to the host's loopback. On a bridge, for
//! which QEMU makes an interface that is gone with the machine, members answer DHCP.
//!
//! QMP: one JSON object a line; a greeting, a handshake, then commands with answers, and events
//! between them (docs/interop/qmp-spec of QEMU).

mod tagged;

use std::{
    collections::BTreeMap,
    env,
    fs::{self, File},
    io::{self, Write as _},
    os::{fd::AsRawFd, unix::fs::OpenOptionsExt as _},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use futures_util::future::{BoxFuture, FutureExt};
use kraken_engine::model::id::Name;
use serde::Deserialize;
use serde_json::{Value as Json, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::UnixStream,
    time::{Instant, sleep, timeout},
};

use super::driver::{Driver, Failure, Machine, Order, Reading};
use crate::{
    node::service::OnShutdown,
    runtime::{command, shim::call::Call},
};

/// The emulator.
pub const PROGRAM: &str = "qemu-system-x86_64";
/// The socket in a machine's folder.
const SOCKET: &str = "qmp";
/// What a machine's first serial port says, in its folder; of the present run.
const CONSOLE: &str = "console";
/// The program in a machine's folder that puts its interface on the bridge.
const PLUG_IN: &str = "plug-in";
const PLUG: &str = "#!/bin/sh
PATH=$PATH:/usr/sbin:/sbin
exec ip link set dev \"$1\" master \"$BRIDGE\" up
";
/// The folder there that QEMU serves by TFTP, and the script in it that leads to the members.
const TFTP: &str = "tftp";
const SCRIPT: &str = "boot.ipxe";
/// The longest name of an interface.
const INTERFACE_BYTES_MAX: usize = 15;
/// How long QEMU may take to start, to answer and to end.
const START_MAX: Duration = Duration::from_secs(15);
const ANSWER_MAX: Duration = Duration::from_secs(5);
const END_MAX: Duration = Duration::from_secs(5);
/// How often is looked whether it has ended.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// Most bytes of what QEMU says before it answers.
const SAID_BYTES_MAX: u64 = 1 << 20;

/// The table `[modules.power.qemu]`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Qemu {
    /// The folder that has a folder for each machine.
    folder: PathBuf,
    /// Where machines find their scripts in QEMU's network: the `/boot` of each member.
    #[serde(default)]
    boot: Vec<String>,
    /// The bridge that machines are on instead; needs root.
    bridge: Option<String>,
    /// What they start with instead of a BIOS, such as OVMF for UEFI.
    firmware: Option<PathBuf>,
    /// Memory of each, in MiB.
    #[serde(default = "memory_mib")]
    memory_mib: u32,
    /// What becomes of the machines when the member is shut down in order; default `leave`.
    #[serde(default)]
    on_shutdown: OnShutdown,
}

impl Qemu {
    /// Switches on a machine that is no node, as a person does who presses its button.
    pub async fn start(&self, name: Name, mac: String) -> io::Result<()> {
        let machine = Machine {
            plug: name.to_string(),
            node: name,
            address: mac,
            secret: None,
            timeout: None,
        };
        let guest =
            Guest { qemu: self, folder: self.folder.join(&machine.plug), machine: &machine };
        guest.start().await.map_err(io::Error::other)
    }

    /// The folder of machines that end with the member.
    pub(crate) fn ends(&self) -> Option<PathBuf> {
        self.on_shutdown.stops().then(|| self.folder.clone())
    }
}

fn memory_mib() -> u32 {
    512
}

/// The driver; without a table it says that there is none.
pub(super) struct Hypervisor(pub(super) Option<Qemu>);

/// One machine, by its folder.
struct Guest<'a> {
    qemu: &'a Qemu,
    folder: PathBuf,
    machine: &'a Machine,
}

impl Hypervisor {
    fn guest<'a>(&'a self, machine: &'a Machine) -> Result<Guest<'a>, Failure> {
        let none = "there is no [modules.power.qemu] on this member";
        let qemu = self.0.as_ref().ok_or_else(|| Failure::Failed(none.to_owned()))?;
        // A name leads out of no folder.
        let plug = Name::new(&machine.plug).map_err(|error| Failure::Failed(error.to_string()))?;
        Ok(Guest { qemu, folder: qemu.folder.join(plug.as_str()), machine })
    }
}

impl Guest<'_> {
    /// Starts the machine, unless it runs.
    async fn start(&self) -> Result<(), Failure> {
        if read(&self.folder, self.machine.timeout).await? == Reading::On {
            return Ok(());
        }
        let failed = |error: io::Error| {
            Failure::Failed(format!("cannot use {}: {error}", self.folder.display()))
        };
        self.write_script().and_then(|()| self.write_plug()).map_err(failed)?;
        let mut call = Call::new(&self.words()?);
        call.env = BTreeMap::from([("PATH".to_owned(), env::var("PATH").unwrap_or_default())]);
        call.env.extend(self.qemu.bridge.clone().map(|bridge| ("BRIDGE".to_owned(), bridge)));
        call.folder.clone_from(&self.folder);
        let limit = self.machine.timeout.unwrap_or(START_MAX);
        let finished = command::run_with(&call, Stdio::null(), limit).await;
        let finished = finished.map_err(|error| Failure::Failed(error.to_string()))?;
        if finished.status.success() {
            return Ok(());
        }
        Err(Failure::Permanent(format!("QEMU does not start: {}", finished.output)))
    }

    /// The command line of the machine.
    fn words(&self) -> Result<Vec<String>, Failure> {
        let mac = &self.machine.address;
        let is_mac = mac.len() == 17
            && mac.split(':').all(|part| u8::from_str_radix(part, 16).is_ok() && part.len() == 2);
        if !is_mac {
            let text = format!("power/address {mac:?} is not the MAC of its card");
            return Err(Failure::Permanent(text));
        }
        let (accelerator, cpu) =
            if has_kvm() { ("kvm", "host") } else { ("tcg", "qemu64,+rdrand") };
        let node = &self.machine.node;
        let words = [
            PROGRAM,
            "-daemonize",
            "-no-user-config",
            "-nodefaults",
            "-display",
            "none",
            "-name",
            node.as_str(),
            "-machine",
            // Without graphics the loader speaks to the console, too.
            &format!("pc,graphics=off,accel={accelerator}"),
            "-cpu",
            cpu,
            "-m",
            &self.qemu.memory_mib.to_string(),
            "-boot",
            "order=n,reboot-timeout=3000",
            "-smbios",
            &format!("type=1,serial={node}"),
            "-serial",
            &format!("file:{CONSOLE}"),
            "-qmp",
            &format!("unix:{SOCKET},server=on,wait=off"),
            // Locked while it runs, so that two members never start it twice.
            "-pidfile",
            "pid",
        ];
        let mut words = words.map(str::to_owned).to_vec();
        words.extend(self.network()?);
        if let Some(firmware) = &self.qemu.firmware {
            words.extend(["-bios".to_owned(), firmware.display().to_string()]);
        }
        Ok(words)
    }

    /// The network card, and what it is plugged into.
    fn network(&self) -> Result<Vec<String>, Failure> {
        let (Qemu { boot, bridge, firmware, .. }, mac) = (self.qemu, &self.machine.address);
        let network = match (bridge, boot.first()) {
            (Some(_), _) => {
                let interface = format!("kraken-{}", self.machine.plug);
                // The system names it where that is too long.
                let name = if interface.len() <= INTERFACE_BYTES_MAX {
                    format!(",ifname={interface}")
                } else {
                    String::new()
                };
                format!("tap{name},script=./{PLUG_IN},downscript=no")
            }
            (None, Some(_)) => {
                let folder = std::path::absolute(self.folder.join(TFTP)).unwrap_or_default();
                let folder = folder.display().to_string().replace(',', ",,");
                format!("user,tftp={folder},bootfile={SCRIPT}")
            }
            (None, None) => {
                let text = "[modules.power.qemu] has neither boot nor bridge";
                return Err(Failure::Permanent(text.to_owned()));
            }
        };
        // UEFI has a loader of its own for the card; what the card brings is for a BIOS.
        let loader = if firmware.is_some() { ",romfile=" } else { "" };
        let card = format!("virtio-net-pci,netdev=net,mac={mac}{loader}");
        let words = ["-netdev", &format!("{network},id=net"), "-device", &card];
        Ok(words.map(str::to_owned).to_vec())
    }

    /// Writes the script by which the machine asks one member after the other.
    fn write_script(&self) -> io::Result<()> {
        let (folder, mac) = (self.folder.join(TFTP), &self.machine.address);
        let chain = |url| format!("chain --replace --autofree --timeout 15000 {url}/{mac}");
        let chains: Vec<String> = self.qemu.boot.iter().map(chain).collect();
        fs::create_dir_all(&folder)?;
        fs::write(folder.join(SCRIPT), format!("#!ipxe\n{}\n", chains.join(" || ")))
    }

    /// Writes the program by which QEMU puts the machine's interface on the bridge.
    fn write_plug(&self) -> io::Result<()> {
        let mut options = File::options();
        let file = options.write(true).create(true).truncate(true).mode(0o700);
        file.open(self.folder.join(PLUG_IN))?.write_all(PLUG.as_bytes())
    }
}

/// Whether the processor can run machines, and we may have it do so. Where only the device is there
/// a kernel hangs.
fn has_kvm() -> bool {
    let cpus = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let can = cpus.split_whitespace().any(|word| word == "vmx" || word == "svm");
    can && File::options().read(true).write(true).open("/dev/kvm").is_ok()
}

/// A connection to QEMU; `None`: nobody listens, as the machine is off.
async fn connect(folder: &Path) -> Result<Option<BufReader<UnixStream>>, Failure> {
    let Ok(opened) = File::open(folder) else { return Ok(None) };
    // By way of the folder's descriptor: the path itself may be longer than sockets take.
    let path = format!("/proc/self/fd/{}/{SOCKET}", opened.as_raw_fd());
    let deadline = Instant::now() + ANSWER_MAX;
    loop {
        match UnixStream::connect(&path).await {
            Ok(stream) => return Ok(Some(BufReader::new(stream))),
            Err(error) => match error.kind() {
                io::ErrorKind::NotFound
                | io::ErrorKind::ConnectionRefused
                | io::ErrorKind::ConnectionReset => return Ok(None),
                // It speaks to another member, and one more waits already.
                io::ErrorKind::WouldBlock if Instant::now() < deadline => {
                    sleep(LOOK_INTERVAL).await;
                }
                _ => return Err(Failure::Failed(format!("cannot reach QEMU: {error}"))),
            },
        }
    }
}

/// The next thing that QEMU says and that is no event.
async fn hear(stream: &mut BufReader<UnixStream>) -> io::Result<Json> {
    let mut stream = stream.take(SAID_BYTES_MAX);
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let said: Json = serde_json::from_str(&line)?;
        if said.get("event").is_none() {
            return Ok(said);
        }
    }
}

/// Has QEMU execute a command; `None`: the machine is off.
async fn execute(
    folder: &Path,
    command: &str,
    limit: Option<Duration>,
) -> Result<Option<Json>, Failure> {
    let Some(mut stream) = connect(folder).await? else { return Ok(None) };
    let talk = async {
        hear(&mut stream).await?;
        let mut answer = Json::Null;
        for command in ["qmp_capabilities", command] {
            let line = format!("{}\n", json!({ "execute": command }));
            stream.get_mut().write_all(line.as_bytes()).await?;
            answer = hear(&mut stream).await?;
        }
        io::Result::Ok(answer)
    };
    let silent = |why: String| Failure::Silent(format!("QEMU does not answer: {why}"));
    let limit = limit.unwrap_or(ANSWER_MAX);
    let answer = timeout(limit, talk).await;
    let answer = answer.map_err(|_| silent(format!("waited {limit:?}")))?;
    let answer = answer.map_err(|error| silent(error.to_string()))?;
    match answer.get("error") {
        Some(error) => Err(Failure::Failed(format!("QEMU cannot {command}: {}", error["desc"]))),
        None => Ok(Some(answer["return"].clone())),
    }
}

async fn read(folder: &Path, limit: Option<Duration>) -> Result<Reading, Failure> {
    let status = execute(folder, "query-status", limit).await?;
    Ok(if status.is_some() { Reading::On } else { Reading::Off })
}

/// Takes the power away, and waits until the process has ended.
async fn end(folder: &Path) -> Result<(), Failure> {
    let deadline = Instant::now() + END_MAX;
    match execute(folder, "quit", None).await {
        // It may be gone before it has answered.
        Ok(_) | Err(Failure::Silent(_)) => {}
        Err(failure) => return Err(failure),
    }
    while connect(folder).await?.is_some() {
        if Instant::now() > deadline {
            return Err(Failure::Silent(format!("QEMU has not exited within {END_MAX:?}")));
        }
        sleep(LOOK_INTERVAL).await;
    }
    Ok(())
}

/// Switches all machines of a folder off; tells how many were on.
pub async fn end_all(folder: &Path) -> io::Result<usize> {
    let folders = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        folders => folders?,
    };
    let mut ended = 0;
    for machine in folders {
        let machine = machine?.path();
        let was_on = connect(&machine).await.map_err(io::Error::other)?.is_some();
        end(&machine).await.map_err(io::Error::other)?;
        ended += usize::from(was_on);
    }
    Ok(ended)
}

impl Driver for Hypervisor {
    fn read<'a>(&'a self, machine: &'a Machine) -> BoxFuture<'a, Result<Reading, Failure>> {
        async { read(&self.guest(machine)?.folder, machine.timeout).await }.boxed()
    }

    fn order<'a>(
        &'a self,
        machine: &'a Machine,
        order: Order,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        async move {
            let (guest, limit) = (self.guest(machine)?, machine.timeout);
            match order {
                Order::On => guest.start().await,
                Order::Off => end(&guest.folder).await,
                Order::Cycle => {
                    end(&guest.folder).await?;
                    guest.start().await
                }
                Order::Shutdown => {
                    execute(&guest.folder, "system_powerdown", limit).await.map(drop)
                }
                Order::Reset => execute(&guest.folder, "system_reset", limit).await.map(drop),
                Order::BootFromNetwork => Ok(()),
                Order::Light(_) => Err(Failure::Permanent("QEMU has no identify LED".to_owned())),
            }
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixListener;

    use super::*;

    /// Answers like QEMU until it is told to quit.
    async fn emulate(listener: UnixListener) -> Vec<String> {
        let mut told = Vec::new();
        loop {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            // Who only looks whether it is there is gone by now.
            stream.get_mut().write_all(b"{\"QMP\": {}}\n").await.ok();
            let mut line = String::new();
            while stream.read_line(&mut line).await.unwrap_or(0) > 0 {
                let asked: Json = serde_json::from_str(&line).unwrap();
                told.push(asked["execute"].as_str().unwrap().to_owned());
                let answer = "{\"event\": \"RESUME\"}\n{\"return\": {\"running\": true}}\n";
                stream.get_mut().write_all(answer.as_bytes()).await.unwrap();
                line.clear();
            }
            if told.last().is_some_and(|told| told == "quit") {
                return told;
            }
        }
    }

    #[tokio::test]
    async fn a_machine_is_found_by_its_socket_and_is_off_without_one() {
        let folder = tempfile::tempdir().unwrap();
        let machine = folder.path().join("q1");
        assert_eq!(read(&machine, None).await, Ok(Reading::Off));
        fs::create_dir(&machine).unwrap();
        let listener = UnixListener::bind(machine.join(SOCKET)).unwrap();
        let told = tokio::spawn(emulate(listener));
        assert_eq!(read(&machine, None).await, Ok(Reading::On));
        assert_eq!(end_all(folder.path()).await.unwrap(), 1);
        let told = told.await.unwrap();
        let commands = told.iter().filter(|told| *told != "qmp_capabilities");
        assert_eq!(commands.collect::<Vec<_>>(), ["query-status", "quit"]);
        assert_eq!(
            read(&machine, None).await,
            Ok(Reading::Off),
            "the socket that is left says nothing"
        );
    }

    fn machine(address: &str, plug: &str) -> Machine {
        Machine {
            node: Name::new("q1").unwrap(),
            address: address.to_owned(),
            plug: plug.to_owned(),
            secret: None,
            timeout: None,
        }
    }

    /// The command line with these keys of the table, as one text.
    fn words(keys: &Json, machine: &Machine) -> Result<String, Failure> {
        let mut table = json!({ "folder": "/m" });
        table.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
        let hypervisor = Hypervisor(Some(serde_json::from_value(table).unwrap()));
        Ok(hypervisor.guest(machine)?.words()?.join(" "))
    }

    #[test]
    fn what_is_no_mac_adds_nothing_to_the_command_line() {
        let boot = json!({ "boot": ["http://10.0.2.2:1/boot"] });
        let right = words(&boot, &machine("52:54:00:00:00:01", "q1")).unwrap();
        assert!(right.contains("tftp=/m/q1/tftp,bootfile=boot.ipxe,"), "{right}");
        for (address, plug) in
            [("", "q1"), ("52:54:00:00:00:0,", "q1"), ("52:54:00:00:00:01", "../x")]
        {
            assert!(words(&boot, &machine(address, plug)).is_err(), "{address} {plug}");
        }
    }

    #[test]
    fn a_machine_on_a_bridge_has_an_interface_that_is_named_for_it() {
        let mac = "52:54:00:00:00:01";
        let bridge = json!({ "bridge": "br0" });
        let uefi = json!({ "bridge": "br0", "firmware": "/ovmf" });
        for (keys, plug, expected) in [
            (&bridge, "q1", "-netdev tap,ifname=kraken-q1,script=./plug-in,downscript=no,id=net"),
            (&bridge, "machine-17", "-netdev tap,script=./plug-in,downscript=no,id=net"),
            (&uefi, "q1", "mac=52:54:00:00:00:01,romfile= -bios /ovmf"),
        ] {
            let words = words(keys, &machine(mac, plug)).unwrap();
            assert!(words.contains(expected), "{words}");
        }
        assert!(words(&json!({}), &machine(mac, "q1")).is_err(), "it is plugged into nothing");
    }
}
