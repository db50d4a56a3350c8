//! Images: what a machine without a disk boots. A kernel, and one initrd with a shell, this very
//! program and what both need; the machine's own agent is its first process (`init.rs`).
//!
//! Everything is taken from this host, or from a folder in which a kernel's package was unpacked:
//! nothing is downloaded and nothing needs root.

mod architecture;
mod archive;
pub mod blobs;
pub mod cpio;
pub(crate) mod drivers;
mod folder;
mod inode;
mod layers;
pub mod losses;
pub mod object;
pub(crate) mod program;
pub mod root;
mod tree;

use std::{
    collections::BTreeSet,
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, Error, Result};
use flate2::{Compression, write::GzEncoder};
use kraken_engine::model::natural::natural;

use self::{cpio::Archive, drivers::Driver};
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
    kernel: PathBuf,
    modules: PathBuf,
    busybox: PathBuf,
    /// Drivers that every machine loads.
    pub drivers: Vec<String>,
}

/// The names of packages that are missing, as one command that installs them.
pub fn missing_here(packages: &[&str]) -> Error {
    let words = format!("this host lacks what machines boot: {}", packages.join(", "));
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
        let kernels = fs::read_dir(root.join("boot")).into_iter().flatten().flatten();
        let mut kernels: Vec<(String, PathBuf, PathBuf)> = kernels
            .filter_map(|entry| {
                let release = entry.file_name().to_str()?.strip_prefix("vmlinuz-")?.to_owned();
                let modules =
                    ["lib/modules", "usr/lib/modules"].map(|at| root.join(at).join(&release));
                let modules = modules.into_iter().find(|folder| folder.is_dir())?;
                // Some distributions let only root read it.
                let is_readable = fs::File::open(entry.path()).is_ok();
                is_readable.then(|| (release, entry.path(), modules))
            })
            .collect();
        kernels.sort_by(|one, other| natural(&one.0, &other.0));
        let (_, kernel, modules) = kernels.pop().ok_or("linux-image-amd64")?;
        Ok(Self { kernel, modules, busybox, drivers: Vec::new() })
    }

    /// Makes the image in a folder: `kernel` and `initrd`.
    pub fn make(&self, cards: Cards, folder: &Path) -> Result<()> {
        let named = || format!("cannot write the image {}", folder.display());
        fs::create_dir_all(folder).with_context(named)?;
        let archive = self.archive(cards)?;
        // The fastest level: a better one takes longer than it saves the machines of a rack.
        let initrd = fs::File::create(folder.join("initrd")).with_context(named)?;
        let mut packed = GzEncoder::new(initrd, Compression::fast());
        packed.write_all(&archive).and_then(|()| packed.try_finish()).with_context(named)?;
        fs::copy(&self.kernel, folder.join("kernel")).with_context(named)?;
        Ok(())
    }

    fn archive(&self, cards: Cards) -> Result<Vec<u8>> {
        let mut archive = Archive::default();
        for folder in FOLDERS {
            archive.folder(folder);
        }
        archive.file("init", 0o755, INIT.as_bytes());
        archive.file("etc/passwd", 0o644, b"root:x:0:0:root:/root:/bin/sh\n");
        archive.file("etc/group", 0o644, b"root:x:0:\n");
        let release = format!(
            "ID=kraken\nNAME=Kraken\nVERSION_ID={0}\nPRETTY_NAME=\"Kraken {0}\"\n",
            env!("CARGO_PKG_VERSION")
        );
        archive.file("etc/os-release", 0o644, release.as_bytes());
        self.programs(cards, &mut archive)?;
        let drivers = drivers::chosen(&self.modules, cards, &self.drivers)?;
        archive.file(drivers::TABLE, 0o644, Driver::table(&drivers).as_bytes());
        for driver in &drivers {
            let content = drivers::read(&driver.from)?;
            archive.file(&driver.file(), 0o644, &content);
        }
        Ok(archive.finish())
    }

    /// This program, the shell with all its names, and the libraries of both.
    fn programs(&self, cards: Cards, archive: &mut Archive) -> Result<()> {
        let read =
            |path: &Path| fs::read(path).with_context(|| format!("cannot read {}", path.display()));
        archive.file(BUSYBOX, 0o755, &read(&self.busybox)?);
        let names = Command::new(&self.busybox).arg("--list").stdin(Stdio::null()).output();
        let names = names.with_context(|| format!("cannot run {}", self.busybox.display()))?;
        let names = String::from_utf8_lossy(&names.stdout).into_owned();
        for name in names.lines().filter(|name| *name != "busybox" && !name.contains('/')) {
            archive.link(&format!("bin/{name}"), "/bin/busybox");
        }
        let this = std::env::current_exe().context("cannot find this program")?;
        let program = read(&this)?;
        archive.file(KRAKEN, 0o755, program::loaded(&program));
        let mut libraries: BTreeSet<PathBuf> = program::libraries(&this, &program)?;
        if let (Cards::All, Ok(tool)) = (cards, fs::read(IPMITOOL)) {
            archive.file(IPMITOOL.trim_start_matches('/'), 0o755, &tool);
            libraries.extend(program::libraries(Path::new(IPMITOOL), &tool)?);
        }
        for library in libraries {
            let name = library.display().to_string();
            archive.file(name.trim_start_matches('/'), 0o755, &read(&library)?);
        }
        Ok(())
    }
}
