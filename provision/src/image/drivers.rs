//! The kernel's drivers that an image has, and which of them a machine needs: as modinfo(8) and
//! modprobe(8) know them, from what each driver says of itself.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Error, Result};
use walkdir::WalkDir;
use wildmatch::WildMatch;

use super::{
    Cards,
    kernel::{Kernel, locate},
};
use crate::hint::Hint as _;

/// The list of an image's drivers, in the image.
pub(crate) const TABLE: &str = "lib/drivers/table";
/// The options of these drivers, in the format of modprobe.d(5).
pub(crate) const MODPROBE_CONFIG: &str = "lib/drivers/modprobe.conf";
/// The directories whose modules replace those of the kernel, as for depmod(8). The last one wins.
const OVERRIDES: [&str; 3] = ["weak-updates", "extra", "updates"];
/// What an image has besides network cards: how virtual machines reach theirs, the source of chance
/// that they are given, the button by which a machine is asked to end, and what a root file system
/// takes.
const ALWAYS: [&str; 8] =
    ["virtio_pci", "virtio_net", "virtio-rng", "button", "evdev", "loop", "squashfs", "overlay"];
/// What a server needs for its disks, its BMC, its heat and the keyboard of its console.
const OF_SERVERS: [&str; 15] = [
    "ahci",
    "nvme",
    "sd_mod",
    "virtio_blk",
    "megaraid_sas",
    "mpt3sas",
    "smartpqi",
    "ipmi_si",
    "ipmi_devintf",
    "coretemp",
    "k10temp",
    "acpi-cpufreq",
    "xhci-pci",
    "usbhid",
    "hid-generic",
];
/// What the kernel would ask modprobe for, and no device names: loaded on every server.
const UNASKED: [&str; 2] = ["mlx4_en", "cpufreq_powersave"];
/// Where the drivers of network cards are, below the kernel's own folder.
const CARDS: &str = "kernel/drivers/net/ethernet";
/// How compressed drivers end, and what unpacks them.
const PACKED: [(&str, &str); 3] = [("ko.xz", "xz"), ("ko.zst", "zstd"), ("ko.gz", "gzip")];

/// One driver.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Driver {
    /// Its name.
    pub(crate) name: String,
    /// Where it is on this host; empty in a machine.
    pub(super) from: PathBuf,
    /// The drivers that must be there before it.
    pub(crate) needs: Vec<String>,
    /// The devices that it drives, as patterns.
    drives: Vec<WildMatch>,
    /// The firmware files that it may load; empty in a machine.
    pub(super) firmware: Vec<String>,
}

impl Driver {
    /// Where it is in an image.
    pub(crate) fn file(&self) -> String {
        format!("lib/drivers/{}.ko", self.name)
    }

    /// Whether it drives a device, by the device's `modalias`.
    pub(crate) fn drives(&self, device: &str) -> bool {
        self.drives.iter().any(|pattern| pattern.matches(device))
    }

    /// The list of drivers as an image has it: a line each, words between spaces.
    pub(super) fn table(drivers: &[Self]) -> String {
        let line = |driver: &Self| {
            let needs = driver.needs.join(",");
            let drives: Vec<String> = driver.drives.iter().map(WildMatch::pattern).collect();
            format!("{} {needs} {}\n", driver.name, drives.join(" "))
        };
        drivers.iter().map(line).collect()
    }

    /// Reads such a list.
    pub(crate) fn read_table(text: &str) -> Vec<Self> {
        let driver = |line: &str| {
            let mut words = line.split(' ').map(str::to_owned);
            let (name, needs) = (words.next()?, words.next()?);
            let needs = needs.split(',').filter(|need| !need.is_empty()).map(str::to_owned);
            Some(Self {
                name,
                from: PathBuf::new(),
                needs: needs.collect(),
                drives: words.map(|it| WildMatch::new(&it)).collect(),
                firmware: Vec::new(),
            })
        };
        text.lines().filter_map(driver).collect()
    }

    /// What a driver says of itself: texts that end with a zero byte.
    fn of(name: String, from: PathBuf, content: &[u8]) -> Self {
        let mut driver = Self { name, from, ..Self::default() };
        for said in
            content.split(|byte| *byte == 0).filter_map(|text| std::str::from_utf8(text).ok())
        {
            if let Some(needs) = said.strip_prefix("depends=") {
                let needs = needs.split(',').filter(|need| !need.is_empty());
                driver.needs.extend(needs.map(plain));
            } else if let Some(needs) = said.strip_prefix("softdep=pre: ") {
                let needs = needs.split(' ').take_while(|need| *need != "post:");
                // An algorithm is named, whose driver for any processor is called so.
                driver
                    .needs
                    .extend(needs.map(plain).flat_map(|need| [format!("{need}_generic"), need]));
            } else if let Some(file) = said.strip_prefix("firmware=") {
                driver.firmware.push(file.to_owned());
            } else if let Some(pattern) = said.strip_prefix("alias=") {
                driver.drives.push(WildMatch::new(&pattern.replace(' ', "?")));
            }
        }
        driver
    }
}

/// The name of a driver: hyphens in its file's name are the same as underscores.
pub(crate) fn plain(name: &str) -> String {
    name.replace('-', "_")
}

/// The content of a driver's file, unpacked.
pub(super) fn read(path: &Path) -> Result<Vec<u8>> {
    let text = path.to_string_lossy();
    let Some((_, program)) = PACKED.iter().find(|(end, _)| text.ends_with(end)) else {
        return fs::read(path).with_context(|| format!("cannot read {text}"));
    };
    let unpacked = Command::new(program).arg("-dc").arg(path).output();
    let unpacked = unpacked.with_context(|| format!("cannot run {program}, to unpack {text}"))?;
    if unpacked.status.success() {
        return Ok(unpacked.stdout);
    }
    Err(Error::msg(format!("{program} cannot unpack {text}")))
}

/// The drivers of an image, with all that they need, from a kernel's folder of modules. `more`:
/// those that every machine is to load.
pub(super) fn chosen(kernel: &Kernel, cards: Cards, more: &[String]) -> Result<Vec<Driver>> {
    let modules = &kernel.modules;
    let files: BTreeMap<_, _> =
        [""].iter().chain(&OVERRIDES).flat_map(|folder| find(kernel, folder)).collect();
    let mut wanted: Vec<String> = ALWAYS.iter().copied().map(plain).collect();
    let mut everywhere: Vec<String> = more.iter().map(|name| plain(name)).collect();
    if let Some(missing) = everywhere.iter().find(|name| !files.contains_key(*name)) {
        let words = format!("there is no driver {missing} in {}", modules.display());
        return Err(Error::msg(words).hint("one that is built into the kernel needs no --driver"));
    }
    if cards == Cards::All {
        everywhere.extend(UNASKED.map(plain));
        wanted.extend(OF_SERVERS.map(plain));
        wanted.extend(find(kernel, CARDS).map(|(name, _)| name));
    }
    wanted.extend(everywhere.iter().cloned());
    let (mut drivers, mut met) = (Vec::new(), BTreeSet::new());
    while let Some(name) = wanted.pop() {
        // One that is no file is part of the kernel.
        let Some(file) = files.get(&name).filter(|_| met.insert(name.clone())) else { continue };
        let mut driver = Driver::of(name, file.clone(), &read(file)?);
        if everywhere.contains(&driver.name) {
            driver.drives = vec![WildMatch::new("*")];
        }
        wanted.extend(driver.needs.iter().cloned());
        drivers.push(driver);
    }
    Ok(drivers)
}

/// The drivers for a root file system that are neither modules nor part of the kernel.
pub(super) fn missing_for_root(kernel: &Kernel) -> Vec<&'static str> {
    let modules: BTreeSet<String> = find(kernel, "").map(|it| it.0).collect();
    let is_missing = |it: &&str| !modules.contains(*it) && kernel.has_built_in(it) == Some(false);
    ["loop", "squashfs", "overlay"].into_iter().filter(is_missing).collect()
}

/// All drivers below a folder, by name.
fn find<'a>(kernel: &'a Kernel, folder: &str) -> impl Iterator<Item = (String, PathBuf)> + use<'a> {
    let entries =
        WalkDir::new(kernel.modules.join(folder)).sort_by_file_name().into_iter().flatten();
    entries.filter_map(|entry| {
        let (name, end) = entry.file_name().to_str()?.split_once('.')?;
        if end != "ko" && PACKED.iter().all(|(packed, _)| end != *packed) {
            return None;
        }
        Some((plain(name), locate(&kernel.root, entry.path().strip_prefix(&kernel.root).ok()?)?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_driver_is_known_by_what_it_says_of_itself() {
        let said = b"\x7fELF\0license=GPL\0alias=virtio:d00000001v*\0depends=virtio-ring,virtio\0";
        let driver = Driver::of("virtio_net".to_owned(), PathBuf::new(), said);
        assert_eq!(driver.needs, ["virtio_ring", "virtio"]);
        let other = Driver { name: "evdev".to_owned(), ..Driver::default() };
        let drivers = [driver, other];
        assert_eq!(Driver::read_table(&Driver::table(&drivers))[0], drivers[0]);
        assert!(drivers[0].drives("virtio:d00000001v00001AF4"));
        assert!(!drivers[0].drives("virtio:d00000002v00001AF4"));
        assert!(!drivers[1].drives("virtio:d00000001v00001AF4"));
    }

    #[test]
    fn patterns_match_as_the_kernel_means_them() {
        for (pattern, text, expected) in [
            ("pci:v00008086d*sv*sd*bc*sc*i*", "pci:v00008086d00001000sv0sd0bc02sc00i00", true),
            ("pci:v00008086d*sv*sd*bc*sc*i*", "pci:v00001AF4d00001000sv0sd0bc02sc00i00", false),
            ("acpi*:PNP0C0C:*", "acpi:PNP0C0C:", true),
            ("a?c", "abc", true),
            ("a?c", "ac", false),
            ("", "", true),
        ] {
            assert_eq!(drives(pattern, text), expected, "{pattern} {text}");
        }
    }

    fn drives(pattern: &str, device: &str) -> bool {
        Driver::read_table(&format!("name  {pattern}"))[0].drives(device)
    }

    mod properties {
        use proptest::prelude::*;

        fn reference(pattern: &[u8], text: &[u8]) -> bool {
            match (pattern, text) {
                ([b'*', rest @ ..], _) => (0..=text.len()).any(|at| reference(rest, &text[at..])),
                ([one, rest @ ..], [other, after @ ..]) => {
                    (*one == b'?' || one == other) && reference(rest, after)
                }
                _ => pattern.is_empty() && text.is_empty(),
            }
        }

        proptest! {
            #[test]
            fn only_star_and_question_mark_are_special(
                pattern in r"([aA*?]|[\[\]{},!\\/.-]){0,8}",
                fillers in proptest::collection::vec("[aA/.*]{0,2}", 8),
            ) {
                // Texts made from the pattern match often, and otherwise miss narrowly.
                let parts = pattern.split(['*', '?']).zip(&fillers);
                let text: String = parts.flat_map(|(part, filler)| [part, filler]).collect();
                for end in 0..=text.len() {
                    let expected = reference(pattern.as_bytes(), &text.as_bytes()[..end]);
                    prop_assert_eq!(super::drives(&pattern, &text[..end]), expected);
                }
            }
        }
    }
}
