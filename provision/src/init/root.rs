//! Into the root file system of an image: fetched from a member, verified, and never written to, as
//! what is changed lies in memory. This program goes on there from a folder of its own,
//! `/run/kraken`, so that nothing of the image is in its way.

use std::{
    convert::Infallible,
    fs::{self, File},
    io::Write as _,
    os::unix::process::CommandExt as _,
    path::Path,
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Error, Result};
use kraken_types::blob::Digest;
use tokio::time::{Instant, sleep};

use super::{Arguments, Drivers, Members, block_on, busybox};
use crate::{
    image::program,
    protocol::{Fetched, Mirrors, Progress},
};

/// What is laid into memory: this program, the shell, the file system and what is changed of it.
const HOME: &str = "/run/kraken";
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

/// Whether this is the program that goes on there.
pub(super) fn is_switched() -> bool {
    std::env::current_exe().is_ok_and(|program| program.starts_with(HOME))
}

/// Puts the file system that the kernel's arguments name in the place of the present one, and this
/// program into it.
pub(super) fn enter(arguments: &Arguments, drivers: &mut Drivers) -> Result<Infallible> {
    let home = Path::new(HOME);
    fs::create_dir_all(home).context(HOME)?;
    // Of the memory it takes what it needs, as there is nothing else to run yet.
    busybox(&["mount", "-t", "tmpfs", "-o", "size=90%,mode=755", "tmpfs", HOME])?;
    let file = home.join("root");
    block_on(fetch(arguments, &file))?;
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
    let libraries = copy_programs(home)?;
    for place in MOVED {
        let new = format!("{NEW}{place}");
        fs::create_dir_all(&new).with_context(|| format!("cannot make {new}"))?;
        busybox(&["mount", "-o", "move", place, &new])?;
    }
    for (library, copy) in &libraries {
        busybox(&["chroot", NEW, BUSYBOX, "sh", "-c", LAY, "sh", library, copy])?;
    }
    let program = format!("{HOME}/kraken");
    busybox(&["chroot", NEW, &program, "--version"]).map_err(|failure| {
        failure.context("this program does not run in the image's file system")
    })?;
    let failed = Command::new(super::BUSYBOX).args(["switch_root", NEW, &program, "init"]).exec();
    Err(Error::msg(format!("cannot switch to the image's file system: {failed}")))
}

/// Fetches the file system chunk by chunk, each from whoever has it right.
async fn fetch(arguments: &Arguments, to: &Path) -> Result<()> {
    let root = Digest::new(arguments.get("root")?).context("kraken.root is no SHA-256")?;
    let mirrors = Mirrors::new(
        arguments.get("relay").into_iter().chain(arguments.get("servers")?.split(',')),
    )?;
    let members = Members::of(arguments)?;
    let (mut progress, mut mirror) = (Progress::default(), 0);
    let chunks = patiently(&members, &progress, async || mirrors.chunks(&root).await).await?;
    let mut file = File::create(to).context("the root file system")?;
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

/// Copies this program, the shell and the libraries of both to where they stay; tells for each
/// library where programs look for it, and where its copy is.
fn copy_programs(home: &Path) -> Result<Vec<(String, String)>> {
    let this = std::env::current_exe().context("cannot find this program")?;
    let copy = |from: &Path, name: &str| {
        let to = home.join(name);
        fs::copy(from, &to).with_context(|| format!("cannot copy {}", from.display()))?;
        anyhow::Ok(to.display().to_string())
    };
    copy(&this, "kraken")?;
    copy(Path::new(super::BUSYBOX), "busybox")?;
    let program = fs::read(&this).context("cannot read this program")?;
    let libraries = program::libraries(&this, &program)?.into_iter();
    let copied = libraries.map(|library| {
        let name = library.file_name().unwrap_or_default().display().to_string();
        Ok((library.display().to_string(), copy(&library, &name)?))
    });
    copied.collect()
}
