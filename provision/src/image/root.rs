//! The root file system of an image, as a squashfs: made by mksquashfs(1) and sqfstar(1) of
//! whatever holds one.

use std::{
    ffi::OsString,
    fs::{self, File, Permissions},
    io::{self, BufRead as _, BufReader, BufWriter, Read},
    os::unix::fs::{PermissionsExt as _, chown},
    path::Path,
    process::{Child, Command, Output, Stdio},
    thread,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Context as _, Error, Result, ensure};
use kraken_os::archive::Inode;

use super::{
    architecture, cpio, folder,
    layers::{Layers, Source, decompressed, is_compressed},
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
    make_squashfs(from, to, overrides).map(|()| discarded)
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
    match spawn_reader(packing.env_remove(TIME_VARIABLE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            pack_through_folder(&layers, root, to, meter)?;
        }
        packing => drop(feed(("sqfstar", started(PACKAGE, packing)?), &layers, meter)?),
    }
    Ok(discarded)
}

/// Starts a program that reads an archive from its standard input.
fn spawn_reader(command: &mut Command) -> io::Result<Child> {
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()
}

/// Writes the layers to such a program as one archive, and waits for its end.
fn feed(
    (name, mut program): (&str, Child),
    layers: &Layers<'_>,
    meter: Meter<'_>,
) -> Result<Output> {
    let input = program.stdin.take().with_context(|| format!("{name} has no input"))?;
    let input =
        Metered { inner: input, phase: "packed", done: 0, total: layers.tree.bytes(), meter };
    // Its messages are read meanwhile, as it would block on a full pipe.
    let output = thread::spawn(|| program.wait_with_output());
    let written = layers.write(BufWriter::new(input)).context("cannot write the file system");
    let output = output.join().ok().and_then(Result::ok).context(name.to_owned())?;
    match (written, ended(name, &output)) {
        // If it has ended early, that is why the write failed.
        (Err(written), Err(ended)) => Err(written.hint(format!("{ended:#}"))),
        (written, ended) => written.and(ended).map(|()| output),
    }
}

/// Unpacks the layers and packs that folder, for a squashfs-tools before 4.5, which has no sqfstar.
fn pack_through_folder(
    layers: &Layers<'_>,
    root: &Inode,
    to: &Path,
    meter: Meter<'_>,
) -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        let why = "without sqfstar, only root can keep the owners of an archive's files";
        return Err(Error::msg(why).hint("run it as root, or install squashfs-tools 4.5 or later"));
    }
    // Other users must not reach the setuid programs and the devices in it.
    let private = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(to.parent().unwrap_or(to))
        .context("cannot create a temporary folder")?;
    let folder = private.path().join("root");
    fs::create_dir(&folder).context("cannot create a temporary folder")?;
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--file=-", "--same-permissions", "--numeric-owner", "--xattrs"]);
    tar.args(["--xattrs-include=*", "--delay-directory-restore", "--warning=no-timestamp"]);
    let tar = started("tar", spawn_reader(tar.arg("--directory").arg(&folder)))?;
    // tar only warns of an attribute that the file system does not take.
    let warnings = feed(("tar", tar), layers, meter)?.stderr;
    ensure!(warnings.is_empty(), "{}", String::from_utf8_lossy(&warnings).trim());
    let time = UNIX_EPOCH + Duration::from_secs(root.mtime.try_into().unwrap_or_default());
    chown(&folder, Some(root.uid), Some(root.gid))
        .and_then(|()| fs::set_permissions(&folder, Permissions::from_mode(root.mode)))
        .and_then(|()| File::open(&folder)?.set_modified(time))
        .with_context(|| format!("cannot change {}", folder.display()))?;
    make_squashfs(&folder, to, Vec::new())
}

fn make_squashfs(from: &Path, to: &Path, overrides: Vec<OsString>) -> Result<()> {
    let mut packing = Command::new("mksquashfs");
    packing.arg(from).arg(to).arg("-noappend").args(OPTIONS).args(LEVEL).args(overrides);
    tool::run(PACKAGE, packing.env_remove(TIME_VARIABLE))
}
