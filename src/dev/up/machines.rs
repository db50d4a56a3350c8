//! The virtual machines of `up`: what this host must have for them, the image that they boot, what
//! members are told to switch them with, and their end.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use kraken_actors::task;
use kraken_client::{Client, WriteQuery};
use kraken_engine::model::id::Name;
use kraken_modules::power::qemu::{self, Qemu};
use kraken_os::private;
use kraken_provision::{
    image::{Cards, Parts, missing_here},
    net::pool::Pool,
};
use serde_json::json;

use super::{
    bridge::{self, BRIDGE, MASK},
    layout::{Layout, MEMBERS},
    stage::State,
};
use crate::{config, exit::Failure, remote::images::publish, terminal::console::Console};

/// Most machines of one host.
pub(super) const MACHINES_MAX: u64 = 200;
/// Most machines besides that no node describes; on a bridge the last addresses are theirs.
pub(super) const UNKNOWN_MAX: u64 = 50;
/// What is asked of one of them, and what of it differs between them.
const MACHINE: &str = include_str!("../../../examples/machine.yaml");
const FIRST: (&str, &str) = ("name: q1\n", ":4b:00:01\"");
/// What is said of its network card begins so.
const IFACE: &str = "      eth0:\n";
/// The image that they boot.
const IMAGE: &str = "demo";
/// Their folders, and the one in which the image is made, below the folder of everything.
const MACHINES_FOLDER: &str = "qemu";
const IMAGE_FOLDER: &str = "image";
/// Where QEMU and its loaders are found, with the package that each is of.
const PROGRAMS: [&str; 4] = ["/usr/local/bin", "/usr/bin", "/bin", "/usr/sbin"];
const LOADERS: [&str; 4] =
    ["/usr/lib/ipxe/qemu", "/usr/share/ipxe/qemu", "/usr/share/qemu", "/usr/share/qemu-kvm"];
/// Loaders of network cards that have none, and the firmware of UEFI.
const IPXE: [&str; 1] = ["/usr/lib/ipxe"];
const OVMF: &str = "/usr/share/ovmf";
const FIRMWARE: &str = "OVMF.fd";
const BIOSES: [&str; 3] = ["/usr/share/seabios", "/usr/share/qemu", "/usr/share/qemu-kvm"];

/// The machines of one run.
pub(super) struct Machines {
    parts: Parts,
    folder: PathBuf,
    /// What is asked of those that are new.
    new: Option<State>,
    /// How many are switched on that no node describes, and by what.
    unknown: (u64, Qemu),
}

impl Machines {
    /// Those of a layout that had `before` when it ran last; fails where this host lacks something.
    pub(super) fn plan(
        home: &Path,
        layout: &Layout,
        before: usize,
        args: &super::Args,
    ) -> Result<Self, Failure> {
        let qemu = qemu_table(home, layout)?.try_into().context("[modules.power.qemu]")?;
        let machines = folder(home);
        private::create_folder(&machines)
            .and_then(|()| private::restrict(&machines, private::CLOSED))
            .with_context(|| format!("cannot use the folder {}", machines.display()))?;
        Ok(Self {
            parts: parts(&args.kernel, layout.uefi)?,
            folder: home.join(IMAGE_FOLDER),
            new: state(before, layout),
            unknown: (args.unknown.unwrap_or_default(), qemu),
        })
    }

    /// Gives the fleet an image and the machines that boot it.
    pub(super) async fn start(&self, client: &Client, console: &Console) -> Result<(), Failure> {
        if let Some(State { file, text }) = &self.new {
            console.note("building the image that machines boot");
            let (parts, folder) = (self.parts.clone(), self.folder.clone());
            let made = task::spawn_blocking(move || parts.make(Cards::Virtual, &folder));
            made.await.context("cannot build the image")??;
            let image =
                publish(client, &Name::constant(IMAGE), (&self.folder, json!({})), console).await?;
            std::fs::remove_dir_all(&self.folder)
                .context("cannot remove the temporary files of the image")?;
            let text = text.replace(&format!("{IMAGE}-1"), &image);
            let applied = client.apply(text, &WriteQuery::default()).await;
            applied.map_err(|error| Failure::from(error).within(file))?;
        }
        let (count, qemu) = &self.unknown;
        for number in 1..=*count {
            let (name, mac) =
                (Name::constant(&format!("u{number}")), format!("52:54:00:4b:01:{number:02x}"));
            qemu.start(name, mac).await.context("cannot start an unknown machine")?;
        }
        Ok(())
    }
}

/// The name of a machine, from 1.
fn name(machine: usize) -> String {
    format!("q{machine}")
}

/// The names of so many machines.
pub(super) fn names(machines: usize) -> Vec<String> {
    (1..=machines).map(name).collect()
}

/// What is asked of the machines that came since there were `before`.
fn state(before: usize, layout: &Layout) -> Option<State> {
    let one = |machine: usize| {
        let address = format!(":4b:00:{machine:02x}\"");
        let one = MACHINE.replace(FIRST.0, &format!("name: {}\n", name(machine)));
        let one = one.replace(FIRST.1, &address);
        if !layout.bridge {
            return one;
        }
        let ip = bridge::address(MEMBERS + machine);
        one.replace(IFACE, &format!("{IFACE}        ip: {{ ip: {ip}, subnet: {MASK} }}\n"))
    };
    let text: Vec<String> = (before + 1..=layout.machines).map(one).collect();
    let file = "the built-in machine".to_owned();
    (!text.is_empty()).then(|| State { file, text: text.join("---\n") })
}

/// What this host has for machines to boot; names all that is missing at once.
fn parts(kernel: &Path, uefi: bool) -> Result<Parts, Failure> {
    let is_in = |folders: &[&str], file: &str| {
        folders.iter().any(|folder| Path::new(folder).join(file).exists())
    };
    let parts = Parts::find(kernel);
    let needs = [
        ("qemu-system-x86", is_in(&PROGRAMS, qemu::PROGRAM)),
        ("ipxe-qemu", is_in(&LOADERS, "pxe-virtio.rom")),
        ("seabios", is_in(&BIOSES, "bios-256k.bin")),
        ("ovmf", !uefi || is_in(&[OVMF], FIRMWARE)),
        ("ipxe", !uefi || is_in(&IPXE, "snponly.efi")),
    ];
    let missing = needs.iter().filter(|(_, is_there)| !is_there).map(|(package, _)| *package);
    let missing: Vec<&str> = missing.chain(parts.as_ref().err().copied()).collect();
    let parts = parts.ok().filter(|_| missing.is_empty());
    parts.ok_or_else(|| {
        Failure::from(missing_here(&missing))
            .also_hint("a kernel may be elsewhere: --kernel FOLDER")
    })
}

/// The folder with a folder for each machine.
pub(super) fn folder(home: &Path) -> PathBuf {
    home.join(MACHINES_FOLDER)
}

/// What a member serves to machines: on a bridge their addresses, too.
pub(super) fn boot(listen: SocketAddr, bridge: bool) -> config::Boot {
    let boot = config::Boot { listen: Some(listen), discover: true, ..config::Boot::default() };
    if !bridge {
        return boot;
    }
    let pool = Pool::try_from(format!("{}-{}/24", bridge::address(205), bridge::address(254))).ok();
    config::Boot { interface: Some(BRIDGE.to_owned()), dhcp: config::Dhcp::Serve, pool, ..boot }
}

/// What members are told of the machines that they may switch.
pub(super) fn power(home: &Path, layout: &Layout) -> Result<toml::Table, Failure> {
    Ok(toml::Table::from_iter([("qemu".to_owned(), qemu_table(home, layout)?.into())]))
}

/// Without a bridge, machines reach the loopback of this host at 10.0.2.2.
fn qemu_table(home: &Path, layout: &Layout) -> Result<toml::Table, Failure> {
    let folder = folder(home);
    let folder = folder.to_str().context("the folder's path is not valid UTF-8")?;
    let network = if layout.bridge {
        ("bridge", BRIDGE.into())
    } else {
        let urls = layout.boot_ports().map(|port| format!("http://10.0.2.2:{port}/boot"));
        ("boot", urls.collect::<Vec<_>>().into())
    };
    let firmware = layout.uefi.then(|| ("firmware", format!("{OVMF}/{FIRMWARE}").into()));
    // A machine holds this program twice while it boots, and a build without optimisation is large.
    let memory = ("memory_mib", 1_024.into());
    let qemu = [("folder", folder.into()), network, memory, ("on_shutdown", "stop".into())];
    Ok(qemu.into_iter().chain(firmware).map(|(key, value)| (key.to_owned(), value)).collect())
}

/// Switches all off.
pub(super) async fn end(home: &Path) -> Result<(), Failure> {
    let ended = qemu::end_all(&folder(home)).await;
    Ok(ended.map(drop).context("cannot switch the machines off")?)
}

#[cfg(test)]
mod tests {
    use kraken_manifest::state_file;

    use super::{super::layout::Wanted, *};

    fn layout(machines: usize, bridge: bool) -> Layout {
        let folder = tempfile::tempdir().unwrap();
        let http = Some(([127, 0, 0, 1], 0).into());
        let wanted = Wanted { machines: Some(machines), http, bridge, ..Wanted::default() };
        Layout::resolve(folder.path(), &wanted).unwrap()
    }

    #[test]
    fn each_machine_has_a_name_and_an_address_of_its_own() {
        let text = state(1, &layout(3, false)).unwrap().text;
        assert_eq!(state_file::read(&text).unwrap().objects.len(), 2);
        for (found, times) in [("name: q2\n", 1), ("name: q3\n", 1), ("name: q1\n", 0)] {
            assert_eq!(text.matches(found).count(), times, "{found}");
        }
        assert_eq!(text.matches("52:54:00:4b:00:03").count(), 2);
        assert!(state(3, &layout(3, false)).is_none());
        assert_eq!(names(2), ["q1", "q2"]);
    }

    #[test]
    fn machines_on_a_bridge_have_addresses_after_those_of_members() {
        let last = state(199, &layout(200, true)).unwrap().text;
        assert!(last.contains("ip: { ip: 198.18.75.203, subnet: 255.255.255.0 }"), "{last}");
        assert_eq!(state_file::read(&last).unwrap().objects.len(), 1);
    }
}
