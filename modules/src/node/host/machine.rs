//! The machine: where its facts stand in `/proc` and `/sys`. Reads block; texts are understood in
//! [`parse`](super::parse).

mod temperatures;

use std::{
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
};

use kraken_engine::model::{
    boot::{BOOT_ID_FILE, CMDLINE_FILE, IMAGE, SPEC},
    value::{Finite, Value},
};

use super::{
    DISTRIBUTION,
    facts::{Facts, Shown, shown_int},
    parse,
    room::{MOUNTS_MAX, Room},
};
use crate::runtime::steps::{load_step, settle};

/// How much of one file is read, in bytes.
const FILE_BYTES_MAX: u64 = 8 << 20;
/// Most disks that are told.
const DISKS_MAX: usize = 256;
/// Most interfaces that are told; those with a device come first.
const INTERFACES_MAX: usize = 128;
/// Most graphics processors that are told.
const GPUS_MAX: usize = 64;
/// The step of a percentage.
const PERCENT_STEP: i64 = 5;
/// The step of the time of boot in milliseconds: the kernel computes it anew as clocks are set.
const BOOT_STEP: i64 = 60_000;
/// Block devices that are no disks, or have a medium only at times: these letters and a number.
const NO_DISKS: [&str; 5] = ["fd", "loop", "ram", "sr", "zram"];

/// The machine under one root.
#[derive(Debug, Clone)]
pub(super) struct Machine {
    pub(super) root: PathBuf,
}

impl Machine {
    /// The machine whose `proc`, `sys` and `etc` are below `root`.
    pub(super) fn new(root: PathBuf) -> Self {
        Self { root }
    }

    /// Looks at everything but the mounts, whose room is given. `shown` is what was told before,
    /// within whose steps values stay.
    pub(super) fn read(&self, shown: &Shown, rooms: Vec<Room>) -> Facts {
        let mut facts = Facts::default();
        self.system(shown, &mut facts);
        self.load_and_memory(shown, &mut facts);
        self.hardware(&mut facts);
        self.disks(&mut facts);
        mounts(rooms, shown, &mut facts);
        self.interfaces(&mut facts);
        self.temperatures(shown, &mut facts);
        facts
    }

    fn system(&self, shown: &Shown, facts: &mut Facts) {
        facts.put("name", self.name());
        facts.put("addresses", self.is_ours().then(addresses).flatten());
        for path in ["arch", "/arch"] {
            facts.put(path, Some(std::env::consts::ARCH));
        }
        facts.put("kernel", self.line("proc/sys/kernel/osrelease"));
        let release = self.text("etc/os-release").or_else(|| self.text("usr/lib/os-release"));
        facts.put("/platform", release.as_deref().and_then(parse::platform));
        facts.put("os", release.as_deref().and_then(parse::os_name));
        let point_release = self.line("etc/debian_version");
        for (key, value) in parse::distribution(&release.unwrap_or_default(), point_release) {
            facts.put(&format!("{DISTRIBUTION}{key}"), value);
        }
        let booted_with = self.text(&CMDLINE_FILE[1..]).or_else(|| self.text("proc/cmdline"));
        for (path, name) in [(IMAGE, "kraken.image="), (SPEC, "kraken.spec=")] {
            facts.put(path, booted_with.as_deref().and_then(|all| parse::argument(all, name)));
        }
        facts.put(
            "bootId",
            self.line(&BOOT_ID_FILE[1..]).or_else(|| self.line("proc/sys/kernel/random/boot_id")),
        );
        let booted = self.text("proc/stat").and_then(|text| parse::booted_ms(&text));
        // Told as it was read, not as a multiple: only its wandering is hidden.
        let before = shown_int(shown, "bootedMs");
        let kept = |ms: i64| before.filter(|shown| shown.abs_diff(ms) < BOOT_STEP.unsigned_abs());
        facts.put("bootedMs", booted.map(|ms| kept(ms).unwrap_or(ms)));
        let online = self.text("sys/devices/system/cpu/online");
        facts.put("cpu/count", online.and_then(|text| parse::cpu_list(&text)));
        let cpuinfo = self.text("proc/cpuinfo");
        facts.put("cpu/model", cpuinfo.and_then(|text| parse::cpu_model(&text)));
    }

    /// The machine's own name. The kernel tells each reader the name that its container has, if it
    /// is in one; see uts_namespaces(7).
    fn name(&self) -> Option<String> {
        let theirs = fs::read_link(self.path("proc/1/ns/uts")).ok();
        let is_ours = theirs.is_some() && theirs == fs::read_link("/proc/self/ns/uts").ok();
        if self.is_ours() || is_ours {
            return self.line("proc/sys/kernel/hostname");
        }
        parse::host_name(&self.text("etc/hostname")?)
    }

    /// Whether the machine is seen as this process sees it, and not from within a container.
    pub(super) fn is_ours(&self) -> bool {
        self.root == Path::new("/")
    }

    fn load_and_memory(&self, shown: &Shown, facts: &mut Facts) {
        let meminfo = self.text("proc/meminfo").unwrap_or_default();
        let total = parse::memory(&meminfo, "MemTotal");
        facts.put("memory/totalBytes", total);
        let available = parse::memory(&meminfo, "MemAvailable").zip(total);
        let available = available.map(|(bytes, total)| {
            let key = "memory/availableBytes";
            settle(bytes, total / 20, shown_int(shown, key)).min(total)
        });
        facts.put("memory/availableBytes", available);
        let load = self.text("proc/loadavg").and_then(|text| parse::load(&text));
        let load = load.map(|load| settle(load, load_step(load), shown_load(shown)));
        facts.put("load/1m", load.and_then(hundredths));
    }

    fn hardware(&self, facts: &mut Facts) {
        for (key, file) in
            [("serial", "product_serial"), ("vendor", "sys_vendor"), ("model", "product_name")]
        {
            facts.put(key, self.line(&format!("sys/class/dmi/id/{file}")));
        }
        let pci = "sys/bus/pci/devices";
        let gpu = |address: String| {
            let hex =
                |key: &str| Some(self.line(&format!("{pci}/{address}/{key}"))?.replace("0x", ""));
            // The classes of display controllers and of processing accelerators.
            hex("class").filter(|class| class.starts_with("03") || class.starts_with("12"))?;
            let id = format!("{}:{}", hex("vendor")?, hex("device")?);
            Some((address, id))
        };
        let gpus = self.list(pci, facts).into_iter().filter_map(gpu).collect();
        for (address, id) in within(gpus, GPUS_MAX, facts) {
            facts.put_all("gpus", &address, vec![("id", Some(id.into()))]);
        }
    }

    fn disks(&self, facts: &mut Facts) {
        let disks = self.list("sys/block", facts).into_iter().filter(|name| is_disk(name));
        let disks: Vec<(String, i64)> = disks
            .filter_map(|name| {
                // In sectors of 512 bytes whatever the disk's own are.
                let sectors = self.number(&format!("sys/block/{name}/size"))?;
                Some((name, sectors.checked_mul(512).filter(|bytes| *bytes > 0)?))
            })
            .collect();
        for (name, bytes) in within(disks, DISKS_MAX, facts) {
            let at = |key: &str| format!("sys/block/{name}/{key}");
            let rotational = self.number(&at("queue/rotational")).map(|number| number != 0);
            let values = vec![
                ("sizeBytes", Some(bytes.into())),
                ("model", self.line(&at("device/model")).map(Value::from)),
                ("rotational", rotational.map(Value::from)),
            ];
            facts.put_all("disks", &name, values);
        }
    }

    fn interfaces(&self, facts: &mut Facts) {
        let net = "sys/class/net";
        let mut names = self.list(net, facts);
        // The driver of bonds keeps a file of its own among the interfaces.
        names.retain(|name| self.path(&format!("{net}/{name}")).is_dir());
        names.sort_by_key(|name| !self.path(&format!("{net}/{name}/device")).exists());
        for name in within(names, INTERFACES_MAX, facts) {
            let at = |key: &str| format!("{net}/{name}/{key}");
            let operstate = self.text(&at("operstate")).unwrap_or_default();
            let state = parse::link_state(&operstate, self.number(&at("carrier")));
            let mac = self.text(&at("address")).and_then(|text| parse::mac(&text));
            let speed = self.number(&at("speed")).filter(|mbps| *mbps > 0);
            let values = vec![
                ("state", state.map(Value::from)),
                ("mac", mac.map(Value::from)),
                ("mtu", self.number(&at("mtu")).map(Value::from)),
                ("speedMbps", speed.map(Value::from)),
            ];
            facts.put_all("interfaces", &name, values);
        }
    }

    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.root.join(path)
    }

    /// The names in a folder, with numbers in their order: `hwmon2` before `hwmon10`. One that is
    /// no text fits no path of ours, and is counted.
    fn list(&self, path: &str, facts: &mut Facts) -> Vec<String> {
        let entries = fs::read_dir(self.path(path)).into_iter().flatten().flatten();
        let names: Vec<_> = entries.map(|entry| entry.file_name().into_string()).collect();
        facts.skip(names.iter().filter(|name| name.is_err()).count());
        let mut names: Vec<String> = names.into_iter().flatten().collect();
        names.sort_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
        names
    }

    /// A file's text; `None` where there is none, or the kernel has nothing to say.
    fn text(&self, path: &str) -> Option<String> {
        read_text(&self.path(path))
    }

    fn line(&self, path: &str) -> Option<String> {
        parse::line(&self.text(path)?)
    }

    fn number(&self, path: &str) -> Option<i64> {
        parse::number(&self.text(path)?)
    }
}

fn read_text(path: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn mounts(rooms: Vec<Room>, shown: &Shown, facts: &mut Facts) {
    for Room { point, room } in within(rooms, MOUNTS_MAX, facts) {
        let Some(name) = point.to_str().and_then(parse::mount_segment) else {
            facts.skip(1);
            continue;
        };
        let (room, error) = match room {
            Ok(room) => (room, None),
            Err(error) => (None, Some(error)),
        };
        let used = room.and_then(|room| percent(room.used, room.used.saturating_add(room.free)));
        let used = used.map(|percent| {
            let key = format!("mounts/{name}/usedPercent");
            settle(percent, PERCENT_STEP, shown_int(shown, &key)).clamp(0, 100)
        });
        let values = vec![
            ("sizeBytes", room.and_then(|room| room.bytes).map(Value::from)),
            ("usedPercent", used.map(Value::from)),
            ("error", error.map(Value::from)),
        ];
        facts.put_all("mounts", &name, values);
    }
}

/// As many as are told; the others are counted.
fn within<T>(mut all: Vec<T>, max: usize, facts: &mut Facts) -> Vec<T> {
    facts.skip(all.len().saturating_sub(max));
    all.truncate(max);
    all
}

fn is_disk(name: &str) -> bool {
    let letters = name.trim_end_matches(|c: char| c.is_ascii_digit());
    letters == name || !NO_DISKS.contains(&letters)
}

/// How much of a whole a part is, in percent, rounded up as `df` does.
fn percent(part: u64, whole: u64) -> Option<i64> {
    let percent = (u128::from(part) * 100).div_ceil(u128::from(whole).max(1));
    (whole > 0).then(|| i64::try_from(percent).unwrap_or(100))
}

fn hundredths(load: i64) -> Option<Value> {
    let (whole, part) = (i32::try_from(load / 100).ok()?, i32::try_from(load % 100).ok()?);
    Finite::new(f64::from(whole) + f64::from(part) / 100.0).map(Value::Float)
}

fn shown_load(shown: &Shown) -> Option<i64> {
    let load = shown.get("/host/load/1m")?.as_number()?;
    // As it is shown: two digits after the point and never negative.
    let text = format!("{load:.2}");
    parse::load(&text)
}

/// The IPv4 addresses by which others can reach this machine, in the order of its interfaces.
fn addresses() -> Option<Value> {
    let all =
        nix::ifaddrs::getifaddrs().ok()?.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
    let routable = all.filter(|ip| !ip.is_loopback() && !ip.is_link_local());
    crate::runtime::tracker::list(routable.take(16).map(|ip| ip.to_string()).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn disks_are_told_from_what_only_looks_like_one() {
        for (name, disk) in [
            ("sda", true),
            ("nvme0n1", true),
            ("vda", true),
            ("md127", true),
            ("dm-0", true),
            ("loop0", false),
            ("ram15", false),
            ("zram0", false),
            ("sr0", false),
            ("fd0", false),
            ("loop", true),
        ] {
            assert_eq!(is_disk(name), disk, "{name}");
        }
    }

    #[test]
    fn the_serial_number_and_graphics_processors_are_found() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("sys/class/dmi/id/product_serial", "CZ007\n"),
            ("sys/bus/pci/devices/0000:07:00.0/class", "0x030200\n"),
            ("sys/bus/pci/devices/0000:07:00.0/vendor", "0x10de\n"),
            ("sys/bus/pci/devices/0000:07:00.0/device", "0x20b0\n"),
            ("sys/bus/pci/devices/0000:08:00.0/class", "0x020000\n"),
        ] {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }
        let mut facts = Facts::default();
        Machine::new(root.path().to_owned()).hardware(&mut facts);
        let (shown, _) = super::super::facts::compare(&Shown::new(), facts);
        let texts: Vec<_> = shown
            .iter()
            .filter_map(|(path, value)| Some((path.as_str(), value.as_str()?)))
            .collect();
        assert_eq!(texts, [("/host/gpus/0000:07:00.0/id", "10de:20b0"), ("/host/serial", "CZ007")]);
    }

    #[test]
    fn percent_counts_as_df_does() {
        for (part, whole, expected) in [
            (0, 100, Some(0)),
            (1, 1_000, Some(1)),
            (50, 100, Some(50)),
            (u64::MAX, u64::MAX, Some(100)),
            (0, 0, None),
        ] {
            assert_eq!(percent(part, whole), expected, "{part} of {whole}");
        }
    }

    proptest! {
        #[test]
        fn a_load_that_is_shown_is_read_again_as_it_was(load in 0_i64..10_000_000) {
            let path = kraken_engine::model::path::Path::new("/host/load/1m").unwrap();
            let shown = Shown::from([(path, hundredths(load).unwrap())]);
            prop_assert_eq!(shown_load(&shown), Some(load));
        }
    }
}
