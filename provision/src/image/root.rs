//! The root file system of an image, as a squashfs: made by mksquashfs(1) and sqfstar(1) of
//! whatever holds one.

use std::{
    fs::{self, File},
    io::{self, BufWriter, ErrorKind, Read},
    path::Path,
    process::{Command, Output, Stdio},
    thread,
};

use anyhow::{Context as _, Error, Result};
use flate2::read::MultiGzDecoder;

use super::{
    architecture, folder,
    layers::{GZIP, Source},
    losses::Loss,
    missing_here,
    tree::resolve,
};
use crate::hint::Hint as _;

/// How a squashfs begins.
const MAGIC: [u8; 4] = *b"hsqs";
/// The package that packs file systems.
const PACKAGE: &str = "squashfs-tools";
const OPTIONS: [&str; 3] = ["-no-progress", "-quiet", "-exit-on-error"];
/// The variable with which that package would change the times of files.
const TIME_VARIABLE: &str = "SOURCE_DATE_EPOCH";

/// Packs what a folder, an image of containers, an archive or a squashfs holds. Returns
/// descriptions of the metadata that was discarded.
pub fn pack(from: &Path, to: &Path, discard: &[Loss]) -> Result<Vec<String>> {
    let named = || format!("cannot read {}", from.display());
    let from = from.canonicalize().with_context(named)?;
    if from.is_dir() {
        let source = Source::Folder(from.clone());
        if source.is_layout() {
            return pack_layers(&source, to, discard);
        }
        return pack_folder(&from, to, discard);
    }
    let (mut file, mut magic) = (File::open(&from).with_context(named)?, [0; MAGIC.len()]);
    file.read_exact(&mut magic).with_context(named)?;
    if magic == MAGIC {
        fs::copy(&from, to).with_context(named)?;
        return Ok(Vec::new());
    }
    if !magic.starts_with(&GZIP) {
        return pack_layers(&Source::tar(&from).with_context(named)?, to, discard);
    }
    // The layers inside an archive are found by their offsets.
    let mut plain = tempfile::NamedTempFile::new().context("cannot create a temporary file")?;
    io::copy(&mut MultiGzDecoder::new(magic.chain(file)), &mut plain).with_context(named)?;
    pack_layers(&Source::tar(plain.path()).with_context(named)?, to, discard)
}

fn pack_folder(from: &Path, to: &Path, discard: &[Loss]) -> Result<Vec<String>> {
    if from.join("proc/self").exists() {
        let words = format!("{} is the root of a system that runs", from.display());
        return Err(Error::msg(words).hint("name a folder in which none runs"));
    }
    architecture::check_programs(|path| {
        let path = from.join(resolve(path, |link| fs::read_link(from.join(link)).ok()).ok()?);
        path.is_file().then(|| File::open(&path).and_then(architecture::of_file).ok())??
    })?;
    let (losses, overrides) = folder::inspect(from)?;
    let discarded = losses.accept(discard)?;
    let mut packing = Command::new("mksquashfs");
    packing.arg(from).arg(to).arg("-noappend").args(OPTIONS).args(overrides);
    ended("mksquashfs", started(packing.env_remove(TIME_VARIABLE).stdin(Stdio::null()).output())?)?;
    Ok(discarded)
}

fn pack_layers(from: &Source, to: &Path, discard: &[Loss]) -> Result<Vec<String>> {
    let mut layers = from.read()?;
    architecture::check_programs(|path| layers.tree.architecture(path))?;
    let discarded = layers.tree.strip().accept(discard)?;
    let root = layers.tree.root().context("the source contains no files")?;
    let mut packing = Command::new("sqfstar");
    packing.args(OPTIONS).args(folder::overrides(Path::new(""), root, true)).arg(to);
    packing.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut packing = started(packing.env_remove(TIME_VARIABLE).spawn())?;
    let input = packing.stdin.take().context("sqfstar has no input")?;
    // Its messages are read meanwhile, as it would block on a full pipe.
    let output = thread::spawn(|| packing.wait_with_output());
    let written = layers.write(BufWriter::new(input)).context("cannot write the file system");
    let output = output.join().ok().context("sqfstar")?.context("sqfstar")?;
    match (written, ended("sqfstar", output)) {
        // Where it ended early, that is why it could not be written to.
        (Err(written), Err(ended)) => Err(written.hint(format!("{ended:#}"))),
        (written, ended) => written.and(ended).map(|()| discarded),
    }
}

fn started<T>(outcome: std::io::Result<T>) -> Result<T> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Err(missing_here(&[PACKAGE])),
        outcome => Ok(outcome.context("cannot pack the root file system")?),
    }
}

fn ended(program: &str, output: Output) -> Result<()> {
    if output.status.success() {
        return Ok(());
    }
    let words = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(Error::msg(words).context(program.to_owned()))
}
