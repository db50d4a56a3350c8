//! Into the root file system of an image: fetched from a member, verified, and never written to, as
//! what is changed lies in memory. This program goes on there from a folder of its own,
//! `/run/kraken`, so that nothing of the image is in its way.

use std::{
    convert::Infallible,
    fs::{self, File},
    io::Write as _,
    os::unix::{fs::OpenOptionsExt as _, process::CommandExt as _},
    path::Path,
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Error, Result};
use kraken_types::blob::Digest;
use tokio::time::{Instant, sleep};

use super::{Arguments, Drivers, Members, block_on, busybox, launcher, switch};
use crate::{
    image::KERNEL_ID,
    protocol::{Fetched, Mirrors, Progress},
};

/// What is laid into memory: this program, the shell, the file system and what is changed of it.
pub(super) const HOME: &str = "/run/kraken";
/// Where that is while it is filled.
const NEW_HOME: &str = "/kraken.home";
pub(super) const BUSYBOX: &str = "/run/kraken/busybox";
/// Where the file system is until it is the root.
const NEW: &str = "/new";
/// What of the machine goes along.
const MOVED: [&str; 5] = ["/dev", "/proc", "/sys", "/tmp", "/run"];
/// What the file system takes, as drivers.
const DRIVERS: [&str; 3] = ["loop", "squashfs", "overlay"];
/// How long is waited for a member that does not answer.
const FETCH_MAX: Duration = Duration::from_mins(10);
/// How long after all have failed they are asked again.
const AGAIN_AFTER: Duration = Duration::from_secs(3);
/// Lays a library into the new root, where that has none of its name.
const LAY: &str = "test -e \"$1\" || { mkdir -p \"${1%/*}\" && cp \"$2\" \"$1\"; }";

/// Makes the current directory the root, and runs a command there.
const PIVOT: &str = "/bin/busybox mkdir run/old; /bin/busybox pivot_root . run/old
/run/kraken/busybox umount -l /run/old; /run/kraken/busybox rmdir /run/old; exec \"$@\"";

/// Whether this is the program that goes on there.
pub(super) fn is_switched() -> bool {
    std::env::current_exe().is_ok_and(|program| program.starts_with(HOME))
}

/// Puts the file system that the kernel's arguments name in the place of the present one, and this
/// program into it.
pub(super) fn enter(arguments: &Arguments, drivers: &mut Drivers) -> Result<Infallible> {
    let (home, has_systemd) = (Path::new(HOME), super::has_systemd());
    let libraries = make_home()?;
    let file = home.join("root");
    if !file.exists() {
        block_on(fetch(arguments, &file))?;
    }
    for driver in DRIVERS {
        drivers.load(driver);
    }
    for folder in ["lower", "upper", "work"] {
        fs::create_dir_all(home.join(folder)).context(HOME)?;
    }
    fs::create_dir_all(NEW).context(NEW)?;
    let (file, lower) = (file.display().to_string(), format!("{HOME}/lower"));
    busybox(&["mount", "-t", "squashfs", "-o", "loop,ro", &file, &lower])?;
    let layers = format!("lowerdir={lower},upperdir={HOME}/upper,workdir={HOME}/work");
    busybox(&["mount", "-t", "overlay", "-o", &layers, "overlay", NEW])?;
    for place in MOVED.into_iter().filter(|place| !has_systemd || *place != "/tmp") {
        let new = format!("{NEW}{place}");
        fs::create_dir_all(&new).with_context(|| format!("cannot create {new}"))?;
        busybox(&["mount", "-o", "move", place, &new])?;
    }
    for (library, copy) in libraries.iter().filter(|_| !has_systemd) {
        busybox(&["chroot", NEW, BUSYBOX, "sh", "-c", LAY, "sh", library, copy])?;
    }
    let program = launcher::probe(NEW)?;
    let mut next = Command::new(super::BUSYBOX);
    if switch::has_kept_kernel() {
        // `switch_root` would empty the file system that `HOME` is part of.
        next.args(["sh", "-ec", PIVOT, "sh"]).current_dir(NEW);
    } else {
        next.args(["switch_root", NEW]);
    }
    let failed = next.args(program).arg("init").exec();
    Err(Error::msg(format!("cannot switch to the image's file system: {failed}")))
}

/// Mounts [`HOME`] with all that outlives the initrd. Returns the copied libraries.
fn make_home() -> Result<Vec<(String, String)>> {
    let home = Path::new(NEW_HOME);
    fs::create_dir_all(home).and_then(|()| fs::create_dir_all(HOME)).context(HOME)?;
    if switch::has_kept_kernel() {
        fs::remove_dir_all("/lib/drivers").context("/lib/drivers")?;
        let id = fs::read("/proc/sys/kernel/random/uuid").context("a boot id")?;
        fs::write(home.join("boot_id"), id).context(HOME)?;
    } else {
        // Of the memory it takes what it needs, as there is nothing else to run yet.
        busybox(&["mount", "-t", "tmpfs", "-o", "size=90%,mode=755", "tmpfs", NEW_HOME])?;
    }
    for (file, name) in
        [(switch::ROOT, "root"), (switch::CMDLINE, "cmdline"), (KERNEL_ID, "kernel_id")]
    {
        if Path::new(file).exists() {
            launcher::carry(file, &home.join(name))?;
        }
    }
    let libraries = launcher::install(home)?;
    let how = if switch::has_kept_kernel() { "bind" } else { "move" };
    busybox(&["mount", "-o", how, NEW_HOME, HOME])?;
    Ok(libraries)
}

/// Fetches the file system chunk by chunk, each from whoever has it right.
async fn fetch(arguments: &Arguments, to: &Path) -> Result<()> {
    let root =
        Digest::new(arguments.get("root")?).context("kraken.root is not a SHA-256 digest")?;
    let mirrors = mirrors(arguments)?;
    let members = Members::of(arguments)?;
    let (mut progress, mut mirror) = (Progress::default(), 0);
    let chunks = patiently(&members, &progress, async || mirrors.chunks(&root).await).await?;
    let mut file = create_private(to)?;
    for (number, chunk) in chunks.iter().enumerate() {
        let next = async || mirrors.chunk(&root, (number, chunk), &mut mirror).await;
        let Fetched { bytes, detour } = patiently(&members, &progress, next).await?;
        file.write_all(&bytes).context("the root file system does not fit into memory")?;
        // In tenths: each report travels through the fleet.
        let fetched = u8::try_from((number + 1) * 10 / chunks.len() * 10).ok();
        if fetched != progress.fetched || detour.is_some() {
            progress = Progress { fetched, problem: detour.or(progress.problem), is_ready: false };
            members.report(&progress).await;
        }
    }
    Ok(())
}

/// Tries until it works, and says meanwhile why it does not.
async fn patiently<T>(
    members: &Members,
    progress: &Progress,
    mut attempt: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T> {
    let begun = Instant::now();
    loop {
        match attempt().await {
            Ok(done) => return Ok(done),
            Err(why) if begun.elapsed() > FETCH_MAX => return Err(Error::msg(why)),
            Err(why) => members.report(&Progress { problem: Some(why), ..progress.clone() }).await,
        }
        sleep(AGAIN_AFTER).await;
    }
}

/// The relay and the members that serve the files of images. Each node begins with another member,
/// so that they share the load.
pub(super) fn mirrors(arguments: &Arguments) -> Result<Mirrors> {
    let mut members: Vec<&str> = arguments.get("servers")?.split(',').collect();
    let node = arguments.get("node")?;
    members.sort_by_cached_key(|it| Digest::of_bytes(format!("{node} {it}").as_bytes()));
    Ok(Mirrors::new(arguments.get("relay").into_iter().chain(members))?)
}

/// Creates a file for root alone. A packed file system would give users all files in it.
pub(super) fn create_private(path: &Path) -> Result<File> {
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    file.with_context(|| format!("cannot create {}", path.display()))
}
