//! Files and folders that other users cannot read. The modes are set on each of them, and not by
//! the umask, which the programs that Kraken starts would inherit.

use std::{
    fs::{self, DirBuilder, File, OpenOptions, Permissions},
    io::{self, Write as _},
    os::unix::fs::{
        DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
    },
    path::{Path, PathBuf},
};

use nix::{fcntl::OFlag, unistd::geteuid};

/// The mode of a folder for its owner alone.
pub const CLOSED: u32 = 0o700;
/// The mode of a folder in which other users can reach an entry by its name, but list none.
pub const TRAVERSABLE: u32 = 0o711;

/// Whether a mode keeps users who are neither the owner nor in the group from reading.
pub const fn is_private(mode: u32) -> bool {
    mode & 0o004 == 0
}

/// Whether a path leads to something with a [private](is_private) mode.
pub fn is_private_at(path: impl AsRef<Path>) -> bool {
    fs::metadata(path).is_ok_and(|it| is_private(it.mode()))
}

/// The folders above a file that not every user can enter, without symbolic links.
pub fn closed_above(file: &Path) -> Vec<PathBuf> {
    let folder = file.ancestors().skip(1).find_map(|it| it.canonicalize().ok());
    let is_closed = |it: &&Path| it.metadata().is_ok_and(|it| it.mode() & 0o001 == 0);
    folder.iter().flat_map(|it| it.ancestors()).filter(is_closed).map(Path::to_owned).collect()
}

/// Whether a file is in a [closed](closed_above) folder that does not hold the folder `own` too.
pub fn is_enclosed(file: &Path, own: &Path) -> bool {
    let holds_own = |folder: &PathBuf| own.canonicalize().is_ok_and(|it| it.starts_with(folder));
    !closed_above(file).iter().all(holds_own)
}

/// Options that create a file for its owner alone.
pub fn options() -> OpenOptions {
    let mut options = File::options();
    options.mode(0o600);
    options
}

/// Like [`fs::write`], for the owner alone, also if the file exists.
pub fn write(path: impl AsRef<Path>, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    let mut file = options().write(true).create(true).truncate(true).open(path)?;
    narrow(&file, CLOSED)?;
    file.write_all(bytes.as_ref())
}

/// Creates a [`CLOSED`] folder, unless it exists.
pub fn create_folder(path: impl AsRef<Path>) -> io::Result<()> {
    create_folder_with(path.as_ref(), CLOSED)
}

/// Creates a folder of exactly this mode, unless it exists. Missing parents get 0755.
pub fn create_folder_with(path: &Path, mode: u32) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent().filter(|it| !it.exists()) {
        create_folder_with(parent, 0o755)?;
    }
    match DirBuilder::new().mode(mode).create(path) {
        Err(_) if path.is_dir() => return Ok(()),
        created => created?,
    }
    // The umask may have taken away what other users need.
    let folder = open(path)?;
    match folder.metadata()?.mode() {
        has if has & mode == mode => Ok(()),
        has => folder.set_permissions(Permissions::from_mode(has | mode)),
    }
}

/// Takes away the permissions of a file or a folder that `allowed` does not have. A symbolic link
/// is left alone, and so is a file with another name, which may be a user's.
pub fn restrict(path: &Path, allowed: u32) -> io::Result<()> {
    let found = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => found?,
    };
    let is_plain = found.is_dir() || found.is_file() && found.nlink() == 1;
    if is_plain && found.mode() & 0o777 & !allowed != 0 {
        narrow(&open(path)?, allowed)?;
    }
    Ok(())
}

/// Closes a file, or a folder and all below it, to other users. It does not enter the folder of
/// another user, who could replace an entry meanwhile.
pub fn restrict_all(path: &Path) -> io::Result<()> {
    restrict(path, CLOSED)?;
    if fs::symlink_metadata(path).is_ok_and(|it| it.is_dir() && it.uid() == geteuid().as_raw()) {
        fs::read_dir(path)?.try_for_each(|entry| restrict_all(&entry?.path()))?;
    }
    Ok(())
}

fn open(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits())
        .open(path)
}

fn narrow(file: &File, allowed: u32) -> io::Result<()> {
    let mode = file.metadata()?.mode();
    match mode & 0o777 & !allowed {
        0 => Ok(()),
        surplus => file.set_permissions(Permissions::from_mode(mode & !surplus)),
    }
}
