//! The root file system of an image, as a squashfs: made by mksquashfs(1) and sqfstar(1) of
//! whatever holds one.

use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader, BufWriter, Read},
    path::Path,
    process::{Command, Stdio},
    thread,
};

use anyhow::{Context as _, Error, Result};

use super::{
    architecture, cpio, folder,
    layers::{Source, decompressed, is_compressed},
    losses::Loss,
    tool::{self, Meter, Metered, ended, started},
    tree::resolve,
};
use crate::hint::Hint as _;

/// How a squashfs begins.
const MAGIC: [u8; 4] = *b"hsqs";
/// The package that packs file systems.
const PACKAGE: &str = "squashfs-tools";
/// Without `-mem`, the caches grow to a quarter of the host's memory.
const OPTIONS: [&str; 4] = ["-quiet", "-exit-on-error", "-mem", "128M"];
/// The default level of gzip takes several times as long, for a file that is hardly smaller.
/// sqfstar 4.5 cannot parse this option.
const LEVEL: [&str; 2] = ["-Xcompression-level", "5"];
/// The variable with which that package would change the times of files.
const TIME_VARIABLE: &str = "SOURCE_DATE_EPOCH";

/// Packs what a folder, an image of containers, an archive or a squashfs holds. Returns
/// descriptions of the metadata that was discarded.
pub fn pack(from: &Path, to: &Path, discard: &[Loss], meter: Meter<'_>) -> Result<Vec<String>> {
    let named = || format!("cannot read {}", from.display());
    let from = from.canonicalize().with_context(named)?;
    if from.is_dir() {
        let source = Source::Folder(from.clone());
        if source.is_layout() {
            return pack_layers(&source, to, discard, meter);
        }
        return pack_folder(&from, to, discard);
    }
    let mut file = BufReader::new(File::open(&from).with_context(named)?);
    let head = file.fill_buf().with_context(named)?;
    if head.starts_with(&MAGIC) {
        fs::copy(&from, to).with_context(named)?;
        return Ok(Vec::new());
    }
    if !is_compressed(head) && !cpio::is_cpio(head) {
        return pack_layers(&Source::tar(&from).with_context(named)?, to, discard, meter);
    }
    // The layers inside an archive are found by their offsets.
    let plain = tempfile::NamedTempFile::new_in(to.parent().unwrap_or(to))
        .context("cannot create a temporary file")?;
    let total = file.get_ref().metadata().with_context(named)?.len();
    let file = Metered { inner: file, phase: "read", done: 0, total, meter };
    to_plain_tar(file, plain.as_file()).with_context(named)?;
    pack_layers(&Source::tar(plain.path()).with_context(named)?, to, discard, meter)
}

fn to_plain_tar(from: impl Read, mut to: &File) -> Result<()> {
    let mut from = BufReader::new(decompressed(from)?);
    if cpio::is_cpio(from.fill_buf()?) {
        return cpio::to_tar(from, BufWriter::new(to));
    }
    Ok(io::copy(&mut from, &mut to).map(drop)?)
}

/// Unpacks a squashfs into a new directory: all of it, or only some paths and without their
/// attributes, which needs no root.
pub fn unpack(from: &Path, to: &Path, only: &[&str]) -> Result<()> {
    let mut command = Command::new("unsquashfs");
    command.args(["-quiet", "-data-queue", "32", "-frag-queue", "32"]);
    command.args(only.first().map(|_| "-no-xattrs"));
    tool::run(PACKAGE, command.arg("-dest").arg(to).arg(from).args(only))
}

/// Copies a `docker://` image into an OCI layout, with the logins and the registry settings that
/// Podman or Docker has on this host.
pub fn pull(reference: &str, to: &Path) -> Result<()> {
    let mut command = Command::new("skopeo");
    command.args(["copy", "--retry-times=3", "--remove-signatures", reference]);
    tool::run("skopeo", command.arg(format!("oci:{}:image", to.display()))).map_err(|error| {
        let text = format!("{error:#}");
        if ["unauthorized", "denied", "authentication"].iter().any(|word| text.contains(word)) {
            return error.hint("check the name, or log in first: skopeo login REGISTRY");
        }
        error
    })
}

fn pack_folder(from: &Path, to: &Path, discard: &[Loss]) -> Result<Vec<String>> {
    if from.join("proc/self").exists() {
        let words = format!("{} is the root of a running system", from.display());
        return Err(Error::msg(words).hint("name a folder in which no system is running"));
    }
    architecture::check_programs(|path| {
        let path = from.join(resolve(path, |link| fs::read_link(from.join(link)).ok()).ok()?);
        path.is_file().then(|| File::open(&path).and_then(architecture::of_file).ok())??
    })?;
    let (losses, overrides) = folder::inspect(from)?;
    let discarded = losses.accept(discard)?;
    let mut packing = Command::new("mksquashfs");
    packing.arg(from).arg(to).arg("-noappend").args(OPTIONS).args(LEVEL).args(overrides);
    tool::run(PACKAGE, packing.env_remove(TIME_VARIABLE))?;
    Ok(discarded)
}

fn pack_layers(
    from: &Source,
    to: &Path,
    discard: &[Loss],
    meter: Meter<'_>,
) -> Result<Vec<String>> {
    let mut layers = from.read()?;
    architecture::check_programs(|path| layers.tree.architecture(path))?;
    let discarded = layers.tree.strip().accept(discard)?;
    let root = layers.tree.root().context("the source contains no files")?;
    let mut packing = Command::new("sqfstar");
    packing.args(OPTIONS).args(folder::overrides(Path::new(""), root, true)).arg(to);
    packing.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut packing = started(PACKAGE, packing.env_remove(TIME_VARIABLE).spawn())?;
    let input = packing.stdin.take().context("sqfstar has no input")?;
    let input =
        Metered { inner: input, phase: "packed", done: 0, total: layers.tree.bytes(), meter };
    // Its messages are read meanwhile, as it would block on a full pipe.
    let output = thread::spawn(|| packing.wait_with_output());
    let written = layers.write(BufWriter::new(input)).context("cannot write the file system");
    let output = output.join().ok().context("sqfstar")?.context("sqfstar")?;
    match (written, ended("sqfstar", &output)) {
        // Where it ended early, that is why it could not be written to.
        (Err(written), Err(ended)) => Err(written.hint(format!("{ended:#}"))),
        (written, ended) => written.and(ended).map(|()| discarded),
    }
}
