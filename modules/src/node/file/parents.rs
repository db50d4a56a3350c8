//! Creates the missing parent folders of a file. Everything here blocks.

use std::{
    fs::{DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, fchown},
    path::Path,
};

use nix::unistd::{Uid, User};
use rustix::{
    fs::{Mode, OFlags, fchmod, mkdirat, open, openat},
    io::Errno,
};

use crate::runtime::mounts::ask_names;

const MODE: u32 = 0o755;

/// Creates `folder` and its ancestors. The file's `owner` gets its home directory and the new
/// folders inside a folder that it owns. It gets no others: owning `/home` or `/etc/cron.d` would
/// let it replace the files of other users.
pub(super) fn create(folder: &Path, owner: Option<u32>) -> io::Result<()> {
    let Some(uid) = owner.filter(|_| Uid::effective().is_root() && !folder.exists()) else {
        return DirBuilder::new().recursive(true).mode(MODE).create(folder);
    };
    let user = ask_names(|| User::from_uid(uid.into())).map_err(io::Error::other)?.ok().flatten();
    let missing: Vec<&Path> = folder.ancestors().take_while(|path| !path.exists()).collect();
    let existing = folder.ancestors().nth(missing.len()).ok_or(io::ErrorKind::NotFound)?;
    // By descriptor, because the user could swap a new folder for a symbolic link.
    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    let mut parent = File::from(open(existing, flags | OFlags::PATH, Mode::empty())?);
    for path in missing.into_iter().rev() {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        let is_new = match mkdirat(&parent, name, MODE.into()) {
            Err(Errno::EXIST) => false,
            made => made.map(|()| true)?,
        };
        let child = File::from(openat(&parent, name, flags | OFlags::NOFOLLOW, Mode::empty())?);
        if is_new {
            // The agent's umask must not lock the owner out. An inherited setgid bit stays.
            fchmod(&child, (child.metadata()?.mode() | MODE).into())?;
            let above = parent.metadata()?;
            let home = user.as_ref().filter(|user| user.dir == path).map(|user| user.gid.as_raw());
            if let Some(gid) = home.or((above.uid() == uid && uid != 0).then_some(above.gid())) {
                fchown(&child, Some(uid), Some(gid))?;
            }
        }
        parent = child;
    }
    Ok(())
}
