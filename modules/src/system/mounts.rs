//! The module `mounts`. A file system is mounted before its line is written to `/etc/fstab`, so
//! that a wrong line cannot stop the next boot. Nothing is unmounted by force.

mod fstab;

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use futures_util::future::join_all;
use kraken_engine::model::manifest::Type;

use self::fstab::Entry;
use super::{Actual, Desired, Manager, Observation, config_file};
use crate::runtime::{
    mounts::{
        Mounts, Touched,
        table::{Mount, mounts},
        touch,
    },
    tool,
};

const FSTAB: &str = "/etc/fstab";
/// How long a file system may take to answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The options that are read back from the kernel, each with its opposite.
const FLAGS: [(&str, &str); 4] =
    [("ro", "rw"), ("nosuid", "suid"), ("nodev", "dev"), ("noexec", "exec")];

pub(super) struct MountPoints;

fn entry(desired: &Desired) -> Result<Entry, String> {
    let options = desired.text("options").unwrap_or("defaults").to_owned();
    let fs_type = desired.text("type").unwrap_or("auto").to_owned();
    Ok(Entry { device: desired.required("device")?.to_owned(), fs_type, options })
}

fn has_option(options: &str, option: &str) -> bool {
    options.split(',').any(|it| it == option)
}

fn is_bind(entry: &Entry) -> bool {
    has_option(&entry.options, "bind") || has_option(&entry.options, "rbind")
}

async fn probe<T: Send + 'static>(
    path: &str,
    work: impl FnOnce(&Path) -> T + Send + 'static,
) -> Result<T, String> {
    let own = PathBuf::from(path);
    let done = Mounts::of_process()
        .run(&[Touched::Target(Path::new(path))], PROBE_TIMEOUT, move || work(&own))
        .await;
    done.map_err(|error| error.to_string())
}

/// What is mounted at a path. A mount point itself is not touched, because it may hang.
async fn mounted(path: &str) -> Result<Option<Mount>, String> {
    let all = mounts(&config_file::read("/proc/self/mountinfo")?.unwrap_or_default());
    let at = |path: &Path| all.iter().rfind(|it| it.point == path).cloned();
    match at(Path::new(path)) {
        None => Ok(probe(path, Path::canonicalize).await?.ok().and_then(|path| at(&path))),
        found => Ok(found),
    }
}

/// Whether a mount is known to be another file system than the entry's.
async fn is_other(path: &str, mount: &Mount, entry: &Entry) -> Result<bool, String> {
    let device = PathBuf::from(&entry.device);
    if is_bind(entry) {
        let id = |path: &Path| {
            touch(Touched::Target(path))
                .ok()
                .and_then(|()| fs::metadata(path).ok())
                .map(|it| (it.dev(), it.ino()))
        };
        return probe(path, move |path| id(path).zip(id(&device)).is_some_and(|(a, b)| a != b))
            .await;
    }
    let family =
        |it: &str| it.split('.').next().unwrap_or(it).trim_end_matches(char::is_numeric).to_owned();
    let is_typed =
        entry.fs_type != "auto" && mount.fs_type != "autofs" && !mount.fs_type.starts_with("fuse");
    let is_other_export = family(&mount.fs_type) == "nfs" && Path::new(&mount.source) != device;
    Ok(is_typed && family(&entry.fs_type) != family(&mount.fs_type) || is_other_export)
}

fn missing_flag(mount: &Mount, entry: &Entry) -> Option<&'static str> {
    FLAGS
        .into_iter()
        .map(|it| it.0)
        .find(|it| has_option(&entry.options, it) && !has_option(&mount.options, it))
}

async fn observe(desired: &Desired, table: &[u8]) -> Observation {
    let path = desired.required("path")?;
    let (mount, listed) = (mounted(path).await?, fstab::find(table, path));
    let wanted = desired.is_wanted().then(|| entry(desired)).transpose()?;
    let mut drift = (listed != wanted).then(|| format!("its line in {FSTAB} differs"));
    if let Some((mount, wanted)) = mount.as_ref().zip(wanted).filter(|_| drift.is_none()) {
        probe(path, |path| rustix::fs::statvfs(path).map(drop))
            .await?
            .map_err(|error| format!("{path}: {error}"))?;
        drift = missing_flag(mount, &wanted).map(|flag| format!("it is mounted without {flag}"));
        if is_other(path, mount, &wanted).await? {
            drift = Some(format!("{} is mounted there", mount.source));
        }
    }
    Ok(Actual { exists: mount.is_some(), drift })
}

async fn mount(path: &str, entry: &Entry) -> Result<(), String> {
    let made =
        probe(path, |path| if path.exists() { Ok(()) } else { fs::create_dir_all(path) }).await?;
    made.map_err(|error| format!("cannot create {path}: {error}"))?;
    let Entry { device, fs_type, options } = entry;
    tool::run(&["mount", "-t", fs_type, "-o", options, "--source", device, "--target", path]).await
}

async fn unmount(path: &str) -> Result<(), String> {
    if ["/", "/proc", "/sys", "/dev", "/run", "/usr"]
        .iter()
        .any(|it| Path::new(it) == Path::new(path))
    {
        return Err(format!("{path} is never unmounted"));
    }
    tool::run(&["umount", "--", path]).await
}

/// Changes a mounted file system. `listed` is its line in the table.
async fn change(
    path: &str,
    current: &Mount,
    listed: Option<&Entry>,
    wanted: &Entry,
) -> Result<(), String> {
    let is_replaced = listed
        .filter(|it| it.device != wanted.device && [&it.fs_type, &wanted.fs_type] != ["tmpfs"; 2]);
    if let Some(old) = is_replaced {
        unmount(path).await?;
        let mounted = mount(path, wanted).await;
        if mounted.is_err() {
            mount(path, old).await?;
        }
        return mounted;
    }
    if is_other(path, current, wanted).await? {
        return Err(format!("{} is mounted at {path}; unmount it first", current.source));
    }
    let old = listed.map_or("defaults", |it| &it.options);
    if old == wanted.options && missing_flag(current, wanted).is_none() {
        return Ok(());
    }
    let cleared = FLAGS.into_iter().filter(|it| has_option(old, it.0)).map(|it| it.1);
    let options: Vec<&str> =
        ["remount"].into_iter().chain(cleared).chain([&*wanted.options]).collect();
    tool::run(&["mount", "-o", &options.join(","), "--source", &wanted.device, "--target", path])
        .await
}

impl Manager for MountPoints {
    const TOP: &str = "mounts";
    const DOC: &str = "Mounts file systems and keeps them in /etc/fstab.";
    const IS_BATCHED: bool = false;

    fn settings() -> Vec<(&'static str, Type, &'static str)> {
        vec![
            ("path", Type::Text, "The mount point. It is created if it is missing."),
            ("device", Type::Text, "What is mounted, such as server:/home or LABEL=scratch."),
            ("type", Type::Text, "The type of the file system; auto by default."),
            ("options", Type::Text, "The mount options, separated by commas."),
        ]
    }

    fn new(_: PathBuf) -> Self {
        Self
    }

    async fn observe(&self, resources: &[Desired]) -> Result<Vec<Observation>, String> {
        let table = config_file::read(FSTAB)?.unwrap_or_default();
        Ok(join_all(resources.iter().map(|desired| observe(desired, &table))).await)
    }

    async fn apply(&self, desired: &Desired) -> Result<(), String> {
        let (path, table) =
            (desired.required("path")?, || config_file::read(FSTAB).map(Option::unwrap_or_default));
        let wanted = desired.is_wanted().then(|| entry(desired)).transpose()?;
        match (mounted(path).await?, &wanted) {
            (None, None) => {}
            (None, Some(wanted)) => mount(path, wanted).await?,
            (Some(_), None) => unmount(path).await?,
            (Some(current), Some(wanted)) => {
                change(path, &current, fstab::find(&table()?, path).as_ref(), wanted).await?;
            }
        }
        // Nothing is awaited between reading and writing, so other mounts lose no line.
        config_file::write(FSTAB, Some(fstab::with(&table()?, path, wanted.as_ref())))
    }
}
