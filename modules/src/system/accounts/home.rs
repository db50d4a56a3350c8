//! Reads and writes a user's key files.
//!
//! It acts as the user, who cannot lead it to other files by a link, and who can write to a home
//! directory on NFS that squashes root. It acts as root only on files that are not the user's, and
//! then follows no link and keeps their owner.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions},
    io::{self, ErrorKind, Read as _, Write as _},
    os::{
        fd::AsRawFd as _,
        unix::fs::{
            DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown,
            lchown,
        },
    },
    path::{Path, PathBuf},
    time::Duration,
};

use kraken_os::atomic_file::{self, Temporary};
use nix::{
    fcntl::OFlag,
    unistd::{getegid, geteuid, setfsgid, setfsuid},
};

use super::{
    authorized_keys::{KeyFile, KeyFiles, UNSAFE},
    key_list::without_revoked,
    sshd::{DEFAULT_FILES, Settings},
    table,
};
use crate::runtime::{
    location::{Location, Route},
    mounts::{Mounts, Touched},
};

const FILE_BYTES_MAX: u64 = 1 << 20;
const HOME_TIMEOUT: Duration = Duration::from_secs(5);

/// The home directory of a user, and the paths of its key files.
#[derive(Clone)]
pub(super) struct Home {
    path: PathBuf,
    uid: u32,
    gid: u32,
    pub(super) sshd: Settings,
    /// At least one.
    files: Vec<PathBuf>,
}

/// The way to a key file.
struct Access {
    path: PathBuf,
    /// The open directory that `path` goes through, if the thread acts as root.
    directory: Option<File>,
}

fn open(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    options.custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits()).open(path)
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn named(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| {
        let is_denied = error.kind() == ErrorKind::PermissionDenied;
        let remedy = if is_denied { "; the user must own its home and .ssh" } else { "" };
        format!("{}: {error}{remedy}", path.display())
    }
}

/// Resolves links, but not the route to a hidden file, which would become the path of another.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    if path.starts_with("/proc/self") {
        Err(ErrorKind::NotFound.into())
    } else {
        path.canonicalize()
    }
}

fn become_root() {
    setfsuid(geteuid());
    setfsgid(getegid());
}

impl Home {
    /// `row` is the user's row of `/etc/passwd`.
    pub(super) fn of(row: &[String], sshd: Settings) -> Result<Self, String> {
        let ids = row[2].parse().ok().zip(row[3].parse().ok());
        let (uid, gid) = ids.ok_or("its row in /etc/passwd is invalid")?;
        let (path, mut files) = (PathBuf::from(&row[5]), sshd.files.clone());
        if files.is_empty() {
            files.extend(DEFAULT_FILES.map(|it| path.join(it)));
        }
        Ok(Self { path, uid, gid, sshd, files })
    }

    /// Whether the declared keys are in the home directory.
    pub(super) fn has_key_file(&self) -> bool {
        self.files[0].starts_with(&self.path)
    }

    /// The same with the paths that now lead to earlier key files, if there are any. They are valid
    /// until the routes are dropped.
    pub(super) async fn at(
        &self,
        earlier: &KeyFiles,
    ) -> Result<Option<(Self, Vec<Route>)>, String> {
        let files = earlier.files.clone();
        let home = Self { files: files.iter().map(|it| it.path.clone()).collect(), ..self.clone() };
        home.run(move |home| {
            let routes =
                files.iter().map(|it| Location::from_key(&it.location, &it.path).route(&it.path));
            Ok(routes.collect::<Option<Vec<_>>>().map(|routes| {
                (
                    Self {
                        files: routes.iter().map(|it| it.path.clone()).collect(),
                        ..home.clone()
                    },
                    routes,
                )
            }))
        })
        .await
    }

    /// The same for the key files that a mount hides.
    pub(super) async fn beneath(
        &self,
        visible: KeyFiles,
    ) -> Result<Option<(Self, Vec<Route>)>, String> {
        match self.run(move |_| Ok(visible.beneath())).await? {
            Some(hidden) => self.at(&hidden).await,
            None => Ok(None),
        }
    }

    /// Runs `work` on a thread that ends afterwards.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let touched: Vec<_> = self.files.iter().map(|it| Touched::Target(it)).collect();
        let home = self.clone();
        let done = Mounts::of_process().run(&touched, HOME_TIMEOUT, move || work(&home)).await;
        done.map_err(|why| why.to_string())?
    }

    fn become_user(&self) {
        setfsgid(self.gid.into());
        setfsuid(self.uid.into());
    }

    /// Gives the thread the identity for a file. A link to a file of the user's is followed.
    fn access(&self, path: &Path) -> Access {
        self.become_user();
        let is_own = |path: &Path| path.metadata().is_ok_and(|it| it.uid() == self.uid);
        let real = resolve(path).ok().filter(|it| is_own(it));
        become_root();
        let is_followed = real.is_some() && path.is_symlink();
        self.access_as_root(path).filter(|_| !is_followed).unwrap_or_else(|| {
            self.become_user();
            Access { path: real.unwrap_or_else(|| path.to_owned()), directory: None }
        })
    }

    fn access_as_root(&self, path: &Path) -> Option<Access> {
        let flags = (OFlag::O_PATH | OFlag::O_DIRECTORY).bits();
        let directory = File::options().read(true).custom_flags(flags).open(parent(path)).ok()?;
        let handle = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
        let without_links = match parent(path).strip_prefix(&self.path) {
            Ok(rest) => self.path.canonicalize().ok()?.join(rest),
            Err(_) => parent(path).to_owned(),
        };
        let path = handle.join(path.file_name()?);
        let is_foreign = directory.metadata().ok()?.uid() == 0
            || path.symlink_metadata().is_ok_and(|it| it.is_file() && it.uid() == 0);
        (self.uid != 0 && is_foreign && handle.read_link().ok()? == without_links)
            .then_some(Access { path, directory: Some(directory) })
    }

    /// Also says why sshd would ignore the declared keys, where writing them does not change that.
    pub(super) async fn read(&self) -> Result<(KeyFiles, Option<String>), String> {
        self.run(|home| Ok((home.read_files()?, home.obstacle()))).await
    }

    /// When the first key file was last modified, in seconds and nanoseconds.
    pub(super) async fn modified(&self) -> Option<String> {
        let read = |home: &Self| {
            let access = home.access(&home.files[0]);
            let found = access.path.symlink_metadata().map_err(named(&home.files[0]))?;
            Ok(format!("{}.{:09}", found.mtime(), found.mtime_nsec()))
        };
        self.run(read).await.ok()
    }

    fn read_files(&self) -> Result<KeyFiles, String> {
        let (mut all, mut seen) = (KeyFiles::default(), BTreeSet::new());
        for path in &self.files {
            become_root();
            let location = Location::of(path).key();
            self.become_user();
            let mut file = KeyFile { path: path.clone(), location, ..KeyFile::default() };
            // The second file is often a link to the first.
            if resolve(path).ok().is_none_or(|real| seen.insert(real)) {
                self.read_file(&mut file).map_err(named(path))?;
            }
            all.files.push(file);
        }
        self.become_user();
        all.mode = parent(&self.files[0]).metadata().ok().map(|it| it.mode() & 0o7777);
        Ok(all)
    }

    fn read_file(&self, into: &mut KeyFile) -> io::Result<()> {
        let access = self.access(&into.path);
        into.link = access.path.read_link().ok();
        let path = if into.link.is_some() {
            self.become_user();
            resolve(&into.path)
        } else {
            Ok(access.path.clone())
        };
        let file = match path.and_then(|it| open(&it, File::options().read(true))) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            file => file?,
        };
        let mut bytes = Vec::new();
        if (&file).take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
            return Err(ErrorKind::FileTooLarge.into());
        }
        into.content = Some((bytes, file.metadata()?.mode() & 0o7777));
        Ok(())
    }

    fn obstacle(&self) -> Option<String> {
        let Some(file) = self.sshd.files.first() else {
            return Some("AuthorizedKeysFile of sshd names no file of this user's own".to_owned());
        };
        self.become_user();
        let opened = file.canonicalize().and_then(|it| open(&it, File::options().read(true)));
        if opened.is_err_and(|it| it.kind() == ErrorKind::PermissionDenied) {
            return Some(format!("it cannot read {}, so sshd ignores its keys", file.display()));
        }
        let real = file.ancestors().find_map(|it| it.canonicalize().ok())?;
        let home = self.path.canonicalize().unwrap_or_else(|_| self.path.clone());
        let is_checked = |it: &&Path| it.starts_with(&home) || !real.starts_with(&home);
        let mut checked = real.ancestors().take_while(is_checked).filter(|_| self.sshd.is_strict);
        let open = checked.find(|it| it.metadata().is_ok_and(|it| self.is_open(&it)))?;
        Some(format!("others may write to {}, so sshd ignores its keys", open.display()))
    }

    /// Whether sshd distrusts a file or directory. Debian's trusts a group of the user alone.
    fn is_open(&self, it: &Metadata) -> bool {
        let is_private = || {
            let (users, groups) = (table("/etc/passwd", 7).ok()?, table("/etc/group", 4).ok()?);
            let group = groups.values().find(|row| row[2].parse() == Ok(it.gid()))?;
            let primary = users.values().filter(|row| row[3] == group[2]).map(|row| &*row[0]);
            let members: BTreeSet<&str> = primary.chain(group[3].split_terminator(',')).collect();
            Some(members.len() == 1 && users.get(*members.first()?)?[2].parse() == Ok(self.uid))
        };
        let is_trusted = || Path::new("/etc/debian_version").exists() && is_private() == Some(true);
        ![0, self.uid].contains(&it.uid())
            || it.mode() & 0o002 != 0
            || it.mode() & 0o020 != 0 && !is_trusted()
    }

    pub(super) async fn write(&self, new: KeyFiles) -> Result<(), String> {
        self.run(move |home| {
            let (old, directory) = (home.read_files()?, parent(&home.files[0]));
            let prepared = match new.mode.filter(|_| new.mode != old.mode) {
                Some(mode) => home.prepare(directory, mode).map_err(named(directory)),
                None => Ok(()),
            };
            // The block in the first file says what to revoke in the others, so it is written last.
            let mut changed = old.files.iter().zip(&new.files).rev().filter(|it| it.0 != it.1);
            let written = changed.try_for_each(|(old, file)| {
                home.write_file(old, file, &new).map_err(named(&file.path))
            });
            if new.mode.is_none() {
                home.become_user();
                // It stays if the user has put something there.
                drop(fs::remove_dir(directory));
            }
            prepared.and(written)
        })
        .await
    }

    /// Creates the directory of the first file, or sets its mode. Root creates what the user
    /// cannot: a missing home directory, or a directory in one of root's.
    fn prepare(&self, directory: &Path, mode: u32) -> io::Result<()> {
        let create = |path: &Path, mode| DirBuilder::new().recursive(true).mode(mode).create(path);
        let create_own = |path: &Path, mode| {
            create(parent(path), 0o755)?;
            DirBuilder::new().mode(mode).create(path)?;
            lchown(path, Some(self.uid), Some(self.gid))
        };
        let is_roots = |it: &Metadata| it.is_dir() && it.uid() == 0 && it.mode() & UNSAFE == 0;
        become_root();
        let mut existing = directory.ancestors().flat_map(fs::symlink_metadata);
        match self.path.symlink_metadata() {
            _ if directory.exists() => {}
            _ if !directory.starts_with(&self.path) && existing.all(|it| is_roots(&it)) => {
                return create(directory, 0o755);
            }
            _ if self.path == Path::new("/nonexistent") => {
                return Err(io::Error::other("set home"));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => create_own(&self.path, 0o750)?,
            Ok(it) if is_roots(&it) && parent(directory) == self.path => {
                create_own(directory, 0o700)?;
            }
            _ => {}
        }
        self.become_user();
        create(directory, 0o700)?;
        fs::set_permissions(directory, Permissions::from_mode(mode))
    }

    fn write_file(&self, old: &KeyFile, new: &KeyFile, all: &KeyFiles) -> io::Result<()> {
        let access = self.access(&new.path);
        let (path, rest) = (&access.path, without_revoked(old.bytes(), &all.contents()));
        match (&old.link, &new.link) {
            (None, Some(target)) => {
                return Temporary::link(path, "keys", target)?.rename(path, true);
            }
            // A copy no longer follows the shared file, so only a revocation justifies it.
            (Some(target), _) if rest == old.bytes() => {
                return Err(io::Error::other(format!(
                    "it is a link to {}, which is not the user's; make it a file",
                    target.display()
                )));
            }
            _ => {}
        }
        let Some((bytes, mode)) = &new.content else { return fs::remove_file(path) };
        let (found, is_root) = (path.symlink_metadata().ok(), access.directory.is_some());
        // sshd reads the file as the user.
        let mode = if is_root && found.is_none() { 0o644 } else { *mode };
        let keep_owner = |file: &File| match &found {
            Some(it) if is_root => fchown(file, Some(it.uid()), Some(it.gid())),
            Some(it) => {
                // The user may not be in that group, and must not get a setgid program of it.
                if fchown(file, None, Some(it.gid())).is_err() && mode & 0o2000 == 0 {
                    become_root();
                    drop(fchown(file, None, Some(it.gid())));
                    self.become_user();
                }
                Ok(())
            }
            None => Ok(()),
        };
        atomic_file::replace(path, bytes, mode, keep_owner).inspect_err(|_| {
            if rest != old.bytes() {
                // The first error is the one to report.
                drop(shrink(path, &rest));
            }
        })
    }
}

/// Overwrites a file with fewer bytes. That needs neither free space nor a writable directory.
fn shrink(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = open(path, File::options().write(true))?;
    if file.metadata()?.nlink() > 1 {
        return Err(ErrorKind::TooManyLinks.into());
    }
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()
}
