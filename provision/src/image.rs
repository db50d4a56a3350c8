//! Images: what a machine without a disk boots. A kernel, and one initrd with a shell, this very
//! program and what both need; the machine's own agent is its first process (`init.rs`).
//!
//! Everything is taken from this host, or from a folder in which a kernel's package was unpacked:
//! nothing is downloaded and nothing needs root.

mod architecture;
pub mod blobs;
pub mod chroot;
pub mod cpio;
pub(crate) mod drivers;
mod folder;
mod kernel;
mod layers;
pub mod losses;
pub mod object;
pub(crate) mod program;
pub mod root;
mod tool;
mod tree;

use std::{
    collections::BTreeSet,
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, Error, Result};
use flate2::{Compression, write::GzEncoder};

pub use self::tool::Meter;
use self::{cpio::Writer, drivers::Driver, kernel::Kernel};
use crate::hint::Hint as _;

/// The programs of the initrd.
const KRAKEN: &str = "bin/kraken";
const BUSYBOX: &str = "bin/busybox";
/// What a scout asks its BMC with, where this host has it.
pub const IPMITOOL: &str = "/usr/bin/ipmitool";
/// Folders that are there from the start.
const FOLDERS: [&str; 8] = ["dev", "etc", "proc", "root", "run", "sys", "tmp", "var/lib/kraken"];
/// What the kernel starts.
const INIT: &str = "#!/bin/sh\nexec /bin/kraken init\n";

/// The first file in the initrd of an image with systemd: the digest of its kernel, modules and
/// firmware.
pub(crate) const KERNEL_ID: &str = "/kraken.kernel";
/// Where a root file system may have systemd.
pub(crate) const SYSTEMD: [&str; 2] = ["usr/lib/systemd/systemd", "lib/systemd/systemd"];
const UDEV: [&str; 2] = ["usr/bin/udevadm", "bin/udevadm"];

/// For which network cards an image has drivers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cards {
    /// All that the kernel has.
    All,
    /// Those of virtual machines.
    Virtual,
}

/// What an image is made of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parts {
    kernel: Kernel,
    /// Whether the kernel is that of the root file system, whose systemd is started.
    has_systemd: bool,
    busybox: PathBuf,
    /// Drivers that every machine loads.
    pub drivers: Vec<String>,
}

/// The names of packages that are missing, as one command that installs them.
pub fn missing_here(packages: &[&str]) -> Error {
    let words = format!("this host lacks the files that machines boot: {}", packages.join(", "));
    Error::msg(words).hint(format!("apt-get install {}", packages.join(" ")))
}

impl Parts {
    /// What there is on this host, with a kernel below `root`; else the package that is missing.
    pub fn find(root: &Path) -> Result<Self, &'static str> {
        let busybox = ["/bin/busybox", "/usr/bin/busybox"].map(PathBuf::from);
        let is_static = |path: &PathBuf| {
            fs::read(path).is_ok_and(|program| program::interpreter(&program).is_none())
        };
        let busybox = busybox.into_iter().find(is_static).ok_or("busybox-static")?;
        let kernel = Kernel::all(root).pop().ok_or("linux-image-amd64")?;
        Ok(Self { kernel, has_systemd: false, busybox, drivers: Vec::new() })
    }

    /// The parts for a squashfs that boots its own kernel and systemd. They are unpacked into the
    /// new directory `scratch`.
    pub fn of_distribution(squashfs: &Path, scratch: &Path) -> Result<Self> {
        root::unpack(squashfs, scratch, &[&kernel::paths()[..], &SYSTEMD, &UDEV].concat())?;
        let has =
            |paths: [&str; 2]| paths.iter().any(|path| kernel::locate(scratch, path).is_some());
        let needs = [
            ("systemd", has(SYSTEMD)),
            ("udev", has(UDEV)),
            ("a kernel", !Kernel::all(scratch).is_empty()),
        ];
        let missing: Vec<&str> =
            needs.iter().filter(|(_, is_there)| !is_there).map(|(what, _)| *what).collect();
        if !missing.is_empty() {
            let error = Error::msg(format!(
                "--init systemd needs {} in the root file system",
                missing.join(" and ")
            ));
            return Err(error.hint(
                "install systemd-sysv, udev and linux-image-amd64, or systemd-udev and kernel",
            ));
        }
        Ok(Self {
            has_systemd: true,
            ..Self::find(scratch).map_err(|missing| missing_here(&[missing]))?
        })
    }

    /// The release of the kernel, as `uname -r` prints it.
    pub fn release(&self) -> &str {
        &self.kernel.release
    }

    /// Selects a kernel other than the newest.
    pub fn select(&mut self, release: &str) -> Result<()> {
        let all = Kernel::all(&self.kernel.root);
        let releases: Vec<&str> = all.iter().map(|kernel| kernel.release.as_str()).collect();
        let missing =
            || format!("there is no kernel {release}; choose from {}", releases.join(", "));
        self.kernel =
            all.iter().find(|kernel| kernel.release == release).with_context(missing)?.clone();
        Ok(())
    }

    /// Refuses a kernel that could not mount a root file system.
    pub fn check_root_drivers(&self) -> Result<()> {
        let missing = drivers::missing_for_root(&self.kernel);
        if missing.is_empty() {
            return Ok(());
        }
        let words = format!("the kernel {} has no driver {}", self.release(), missing.join(" or "));
        Err(Error::msg(words)
            .hint("install all of its modules, such as the package kernel-modules"))
    }

    /// Makes the image in a folder: `kernel` and `initrd`.
    pub fn make(&self, cards: Cards, folder: &Path) -> Result<()> {
        let named = || format!("cannot write the image {}", folder.display());
        fs::create_dir_all(folder).with_context(named)?;
        let drivers = drivers::chosen(&self.kernel, cards, &self.drivers)?;
        // The fastest level: a better one takes longer than it saves the machines of a rack.
        let initrd = fs::File::create(folder.join("initrd")).with_context(named)?;
        let mut archive = Writer::new(GzEncoder::new(initrd, Compression::fast()));
        self.base(&mut archive).with_context(named)?;
        self.programs(cards, &mut archive)?;
        self.modules(&drivers, &mut archive)?;
        archive.finish().and_then(GzEncoder::finish).with_context(named)?;
        fs::copy(&self.kernel.file, folder.join("kernel")).with_context(named)?;
        Ok(())
    }

    fn base(&self, archive: &mut Writer<impl Write>) -> Result<()> {
        if self.has_systemd {
            archive.file(KERNEL_ID, 0o644, self.kernel.id(&self.drivers)?.as_str().as_bytes())?;
            archive.file(drivers::MODPROBE_CONFIG, 0o644, &self.kernel.module_options())?;
        }
        for folder in FOLDERS {
            archive.folder(folder)?;
        }
        archive.file("init", 0o755, INIT.as_bytes())?;
        archive.file("etc/passwd", 0o644, b"root:x:0:0:root:/root:/bin/sh\n")?;
        archive.file("etc/group", 0o644, b"root:x:0:\n")?;
        let release = format!(
            "ID=kraken\nNAME=Kraken\nVERSION_ID={0}\nPRETTY_NAME=\"Kraken {0}\"\n",
            env!("CARGO_PKG_VERSION")
        );
        archive.file("etc/os-release", 0o644, release.as_bytes())?;
        Ok(())
    }

    /// Kernel modules, and the firmware that they name.
    fn modules(&self, drivers: &[Driver], archive: &mut Writer<impl Write>) -> Result<()> {
        archive.file(drivers::TABLE, 0o644, Driver::table(drivers).as_bytes())?;
        let names = drivers.iter().flat_map(|driver| &driver.firmware).filter(|_| self.has_systemd);
        for (path, file) in
            names.filter_map(|name| self.kernel.firmware(name)).collect::<BTreeSet<_>>()
        {
            archive.copy(&path, 0o644, &file)?;
        }
        for driver in drivers {
            let content = drivers::read(&driver.from)?;
            archive.file(&driver.file(), 0o644, &content)?;
        }
        Ok(())
    }

    /// This program, the shell with all its names, and the libraries of both.
    fn programs(&self, cards: Cards, archive: &mut Writer<impl Write>) -> Result<()> {
        let read =
            |path: &Path| fs::read(path).with_context(|| format!("cannot read {}", path.display()));
        archive.file(BUSYBOX, 0o755, &read(&self.busybox)?)?;
        let names = Command::new(&self.busybox).arg("--list").stdin(Stdio::null()).output();
        let names = names.with_context(|| format!("cannot run {}", self.busybox.display()))?;
        let names = String::from_utf8_lossy(&names.stdout).into_owned();
        for name in names.lines().filter(|name| *name != "busybox" && !name.contains('/')) {
            archive.link(&format!("bin/{name}"), "/bin/busybox")?;
        }
        let this = std::env::current_exe().context("cannot find this program")?;
        let program = read(&this)?;
        archive.file(KRAKEN, 0o755, program::loaded(&program))?;
        let mut libraries: BTreeSet<PathBuf> = program::libraries(&this, &program)?;
        if let (Cards::All, Ok(tool)) = (cards, fs::read(IPMITOOL)) {
            archive.file(IPMITOOL.trim_start_matches('/'), 0o755, &tool)?;
            libraries.extend(program::libraries(Path::new(IPMITOOL), &tool)?);
        }
        for library in libraries {
            let name = library.display().to_string();
            archive.file(name.trim_start_matches('/'), 0o755, &read(&library)?)?;
        }
        Ok(())
    }
}
