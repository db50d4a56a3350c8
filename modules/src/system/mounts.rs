//! The module `mounts`. A file system is mounted before its line is written to `/etc/fstab`, so
//! that a wrong line cannot stop the next boot. Nothing is unmounted by force.

mod bound_units;
mod fstab;
mod options;
mod origin;
mod preview;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    time::Duration,
};

use futures_util::future::join_all;
use kraken_actors::module::{
    Resource,
    resource::{
        Actual, Instance, OnLeave, Place, ResourceType, Result, Saved, Setting, Values, roster,
    },
};
use kraken_engine::model::resource;
use kraken_os::private::is_private_at;
use rustix::fs::{major, minor};

use self::{fstab::Entry, origin::is_hidden};
use super::{config_file, units::boot_id, validate, values};
use crate::runtime::{
    mounts::{
        self, Mounts, Touched,
        table::{Mount, unescaped},
        touch,
    },
    tool,
};

const FSTAB: &str = "/etc/fstab";
/// How long a file system may take to answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct MountPoints {
    /// The module's directory, and the id of this boot.
    data: PathBuf,
    boot: String,
    /// For each mount point: a mount, and the label or UUID that it is known to have.
    confirmed: RefCell<BTreeMap<PathBuf, (Mount, String)>>,
    /// The mount points that stayed busy with their bound units stopped, until a step succeeds.
    busy: RefCell<BTreeSet<String>>,
}

fn table() -> Result<Vec<u8>> {
    Ok(config_file::read(FSTAB)?.unwrap_or_default())
}

/// The desired line. A setting that is not declared stays as it is listed or mounted.
fn entry(point: &Instance, listed: Option<&Entry>, mount: Option<&Mount>) -> Result<Entry> {
    let device = point.required("device")?;
    let fs_type =
        point.text("type").or(listed.filter(|it| it.device == device).map(|it| &*it.fs_type));
    let mounted = mount.map(options::reported);
    let options = point.text("options").or(listed.map(|it| &*it.options)).or(mounted.as_deref());
    let [device, fs_type, options] =
        [device, fs_type.unwrap_or("auto"), options.unwrap_or("defaults")].map(str::to_owned);
    Ok(Entry { device, fs_type, options })
}

async fn probe<T: Send + 'static>(
    path: &str,
    work: impl FnOnce(&Path) -> T + Send + 'static,
) -> Result<T> {
    let own = PathBuf::from(path);
    Ok(Mounts::of_process()
        .run(&[Touched::Target(Path::new(path))], PROBE_TIMEOUT, move || work(&own))
        .await?)
}

/// What is mounted at a path. A mount point itself is not touched, because it may hang.
async fn mounted(path: &str) -> Result<Option<Mount>> {
    let all = mounts::current()?;
    let at = |path: &Path| all.iter().rfind(|it| it.point == path && !is_hidden(it, &all)).cloned();
    match at(Path::new(path)) {
        None => Ok(probe(path, Path::canonicalize).await?.ok().and_then(|path| at(&path))),
        found => Ok(found),
    }
}

/// The declared path, or where it leads if only that is in the table.
async fn mount_point(point: &Instance) -> Result<String> {
    let (path, table) = (point.required("path")?, table()?);
    if fstab::find(&table, path).is_some() {
        return Ok(path.to_owned());
    }
    let real = mounted(path).await?.map(|it| it.point.display().to_string());
    Ok(real.filter(|it| fstab::find(&table, it).is_some()).unwrap_or_else(|| path.to_owned()))
}

/// What mounting or unmounting would do to files.
async fn consequence(point: &Instance, path: &str, mount: Option<&Mount>) -> Option<String> {
    let text = match mount {
        None if point.is_present => "mounting hides the files in",
        Some(it) if !point.is_present && it.fs_type == "tmpfs" && it.root == "/" => {
            "unmounting destroys the files in"
        }
        _ => return None,
    };
    let has_files = probe(path, |path| path.read_dir().is_ok_and(|mut it| it.next().is_some()));
    has_files.await.ok()?.then(|| format!("{text} {path}"))
}

/// Says so if unmounting would uncover another file system, which the next attempt would take too.
fn stacked(point: &Instance, mount: Option<&Mount>) -> Option<String> {
    let top = mount.filter(|_| !point.is_present && !point.is_undone)?;
    let all = mounts::current().ok()?;
    let lower = all
        .iter()
        .find(|it| it.id == top.parent && it.point == top.point && it.fs_type != "autofs")?;
    Some(format!("{} is mounted below it at the same path; unmount them by hand", lower.source))
}

/// For some types, only the table shows that the device has changed.
fn is_renamed(mount: &Mount, listed: &Entry, wanted: &Entry) -> bool {
    !mount.source.starts_with('/') && listed.device != wanted.device
}

fn is_tag(device: &str) -> bool {
    ["LABEL=", "UUID=", "PARTLABEL=", "PARTUUID="].iter().any(|it| device.starts_with(it))
}

/// Says so if a link leads from a device to a declared mount point that is not mounted yet. The
/// order of resources knows only the paths as they are written.
async fn hidden_source(point: &Instance) -> Result<Option<String>> {
    let Some(device) = point.text("device").filter(|it| it.starts_with('/')) else {
        return Ok(None);
    };
    let real = probe(device, Path::canonicalize).await.ok().and_then(std::io::Result::ok);
    let Some(real) = real.filter(|it| it != Path::new(device)) else { return Ok(None) };
    for name in roster::names(&point.node, "mounts").into_iter().filter(|it| *it != point.name) {
        let (cfg, prefix) = (&point.node.cfg, format!("/mounts/{name}/"));
        let is_wanted = resource::is_enforced(cfg, &prefix)
            && cfg.text(&format!("{prefix}state")) == Some("PRESENT");
        if let Some(path) =
            cfg.text(&format!("{prefix}path")).filter(|it| is_wanted && real.starts_with(it))
            && mounted(path).await?.is_none()
        {
            return Ok(Some(format!(
                "{device} leads into {path}, which is not mounted yet; add `after: [mounts/{name}]`"
            )));
        }
    }
    Ok(None)
}

/// Whether a block device or an image file is what is mounted. Blocks.
fn is_device(path: &Path, mount: &Mount) -> bool {
    let number = |path: &Path| {
        Some(fs::metadata(path).ok().filter(|it| it.file_type().is_block_device())?.rdev())
    };
    match number(path) {
        // Btrfs reports a number of its own.
        Some(id) => {
            format!("{}:{}", major(id), minor(id)) == mount.device
                || number(mount.source.as_ref()) == Some(id)
        }
        None => fs::read_to_string(format!("/sys/dev/block/{}/loop/backing_file", mount.device))
            .is_ok_and(|file| path.canonicalize().is_ok_and(|it| it == Path::new(file.trim_end()))),
    }
}

async fn mount(path: &str, entry: &Entry) -> Result {
    let made =
        probe(path, |path| if path.exists() { Ok(()) } else { fs::create_dir_all(path) }).await?;
    made.map_err(|error| format!("cannot create {path}: {error}"))?;
    let Entry { device, fs_type, options } = entry;
    tool::run(&["mount", "-t", fs_type, "-o", options, "--source", device, "--target", path])
        .await?;
    // With `nofail`, mount succeeds although the device is missing.
    Ok(mounted(path).await?.map(drop).ok_or_else(|| format!("{device} does not exist"))?)
}

async fn unmount(path: &str) -> Result {
    if ["/", "/proc", "/sys", "/dev", "/run", "/usr"]
        .iter()
        .any(|it| Path::new(it) == Path::new(path))
    {
        return Err(format!("{path} is never unmounted").into());
    }
    if fstab::find(&table()?, path).is_some_and(|it| it.options.split(',').any(|it| it == "rbind"))
    {
        // Otherwise the mounts below its source would go too.
        tool::run(&["mount", "--make-rslave", "--", path]).await?;
        return Ok(tool::run(&["umount", "--recursive", "--", path]).await?);
    }
    Ok(tool::run(&["umount", "--", path]).await?)
}

/// Brings back the options that were in effect, where they differed from those in the table.
async fn restore_options(path: &str, live: &str) -> Result {
    let Some(now) = mounted(path).await? else { return Ok(()) };
    let flags = |options: &str| {
        options.split(',').filter(|it| !it.contains('=')).map(str::to_owned).collect::<Vec<_>>()
    };
    let reported = options::reported(&now);
    if options::missing(&now, live).is_none() && flags(&reported) == flags(live) {
        return Ok(());
    }
    let all = options::remount(&now, &reported, live)
        .map_err(|it| format!("a remount cannot drop {it}"))?;
    Ok(tool::run(&["mount", "-o", &all, "--source", &now.source, "--target", path]).await?)
}

/// Mounts a file system where nothing else sees it. A typo must not take the present one away, at
/// each attempt anew. The daemon of a FUSE file system would stay, so that is not tried.
async fn rehearse(path: &str, Entry { device, fs_type, options }: &Entry) -> Result {
    if fs_type.contains("fuse") || fs_type == "glusterfs" {
        return Ok(());
    }
    let options: Vec<&str> = options.split(',').filter(|it| *it != "nofail").collect();
    // The source may be on the present file system, or hidden by it.
    let script = r#"umount -cinl -- "$0" && exec mount --no-mtab --target "$0" "$@""#;
    let shell = ["unshare", "--mount", "--", "sh", "-c", script, path];
    let mount = ["-t", fs_type, "-o", &options.join(","), "--source", device];
    Ok(tool::run(&[&shell[..], &mount].concat()).await?)
}

impl MountPoints {
    pub(super) fn new(data: PathBuf) -> Self {
        Self { data, boot: boot_id(), confirmed: RefCell::default(), busy: RefCell::default() }
    }

    pub(super) fn declaration() -> ResourceType {
        let path = Setting::text("The mount point. It is created if it is missing.");
        let device = Setting::text("What is mounted, such as server:/home or LABEL=scratch.");
        ResourceType::new("mounts")
            .on_leave(OnLeave::Keep)
            .setting("path", path.identity().required().place(Place::Mount))
            .setting("device", device.required().place(Place::Source))
            .setting("type", Setting::text("The type of the file system; auto by default."))
            .setting("options", Setting::text("The mount options, separated by commas."))
    }

    /// Whether a mount is the file system of an entry.
    async fn is_same(&self, path: &str, mount: &Mount, entry: &Entry) -> Result<bool> {
        let (device, own) = (PathBuf::from(&entry.device), mount.clone());
        if options::is_bind(&entry.options) {
            let id = |path: &Path| {
                touch(Touched::Target(path)).ok()?;
                fs::metadata(path).ok().map(|it| (it.dev(), it.ino()))
            };
            return probe(path, move |path| id(path) == id(&device)).await;
        }
        if mount.fs_type == "autofs"
            || mount.fs_type.starts_with("fuse") && mount.fs_type != "fuseblk"
        {
            return Ok(true);
        }
        let family = |it: &str| it.trim_end_matches(char::is_numeric).to_owned();
        let is_typed = entry.fs_type != "auto" && mount.fs_type != "fuseblk";
        let source = PathBuf::from(&*String::from_utf8_lossy(&unescaped(mount.source.as_bytes())));
        let known = (mount.clone(), entry.device.clone());
        Ok(match () {
            () if is_typed && family(&entry.fs_type) != family(&mount.fs_type) => false,
            () if source == device || self.confirmed.borrow().get(&mount.point) == Some(&known) => {
                true
            }
            () if is_tag(&entry.device) => {
                let found = tool::query(&["findfs", &entry.device]).await;
                let is_same = found.is_ok_and(|it| is_device(it.trim().as_ref(), mount));
                self.confirmed.borrow_mut().extend(is_same.then(|| (mount.point.clone(), known)));
                is_same
            }
            () if device.is_absolute() => {
                probe(&entry.device, move |it| is_device(it, &own)).await?
            }
            // File systems in memory take any name, and clustered ones report other forms.
            () => {
                is_typed
                    && !source.is_absolute()
                    && !["nfs", "zfs"].contains(&&*family(&mount.fs_type))
            }
        })
    }

    /// Mounts, remounts or unmounts. Returns the line for the table.
    async fn change(&self, point: &Instance) -> Result<Option<Entry>> {
        let path = &*mount_point(point).await?;
        let (current, listed) = (mounted(path).await?, fstab::find(&table()?, path));
        let wanted = point
            .is_present
            .then(|| entry(point, listed.as_ref(), current.as_ref()))
            .transpose()?;
        if let Some(Entry { device, options, .. }) = &wanted
            && point.text("options").is_none()
            && options::is_bind(options)
            && !device.starts_with('/')
        {
            let why = format!("{FSTAB} has a bind mount there, which {device} cannot be");
            return Err(format!("{why}; set options").into());
        }
        match (current, &wanted) {
            (None, None) => {}
            (None, Some(wanted)) => {
                hidden_source(point).await?.map_or(Ok(()), Err)?;
                mount(path, wanted).await?;
            }
            (Some(current), None) => {
                stacked(point, Some(&current)).map_or(Ok(()), Err)?;
                self.remove(path).await?;
            }
            (Some(current), Some(wanted)) => {
                self.remount(point, &current, listed.as_ref(), wanted).await?;
            }
        }
        self.busy.borrow_mut().remove(path);
        Ok(wanted)
    }

    /// Changes a mounted file system. It is only unmounted if `listed` can bring it back.
    async fn remount(
        &self,
        point: &Instance,
        current: &Mount,
        listed: Option<&Entry>,
        wanted: &Entry,
    ) -> Result {
        let path = &*mount_point(point).await?;
        let is_in_memory = matches!(&*current.fs_type, "tmpfs" | "ramfs")
            && !listed.is_some_and(|it| options::is_bind(&it.options))
            // In an undo, a file system in memory is Kraken's own.
            && !point.is_undone;
        let old = match listed {
            Some(old) if !is_in_memory && self.is_same(path, current, old).await? => Some(old),
            _ => None,
        };
        let is_renamed = old.is_some_and(|it| is_renamed(current, it, wanted));
        if is_renamed || !self.is_same(path, current, wanted).await? {
            let (source, device) = (&current.source, &wanted.device);
            let other = || {
                format!(
                    "{source} is mounted at {path}, and not {device}; \
                     correct device or type, or unmount it"
                )
            };
            let old = old.ok_or_else(other)?;
            rehearse(path, wanted).await?;
            return self.replace(path, old, wanted).await;
        }
        if point.text("options").is_none() {
            return Ok(());
        }
        if let Some(option) = options::needs_new_mount(current, &wanted.options) {
            let why = || format!("a remount cannot set {option}; unmount {path}");
            let old = old.filter(|it| *it != wanted).ok_or_else(why)?;
            return self.replace(path, old, wanted).await;
        }
        let before = listed.map_or("defaults", |it| &it.options);
        if (before == wanted.options
            || options::reported(current) == wanted.options && listed.is_none())
            && options::missing(current, &wanted.options).is_none()
        {
            return Ok(());
        }
        match options::remount(current, before, &wanted.options) {
            Ok(all) => {
                Ok(tool::run(&["mount", "-o", &all, "--source", &wanted.device, "--target", path])
                    .await?)
            }
            Err(option) => {
                Err(format!("a remount cannot drop {option}; keep that option, or unmount {path}")
                    .into())
            }
        }
    }
}

impl Resource for MountPoints {
    type Settings = Values;

    fn check(&self, point: &Instance) -> Result {
        validate(point)
    }

    async fn observe(&self, point: &Instance) -> Result<Actual> {
        let path = &*mount_point(point).await?;
        let (mount, listed) = (mounted(path).await?, fstab::find(&table()?, path));
        if point.is_present && point.text("device").is_none() {
            // The original was a bind mount that nothing leads to.
            let why = "its source is no longer mounted".to_owned();
            return Ok(Actual::new(mount.is_some(), Values::new()).needed(Some(why)));
        }
        let mut drift = Vec::from_iter(consequence(point, path, mount.as_ref()).await);
        drift.extend(stacked(point, mount.as_ref()));
        let mut remark = None;
        if listed.is_some() != point.is_present && mount.is_some() == point.is_present {
            drift.push(format!("it is {}in {FSTAB}", if listed.is_some() { "" } else { "not " }));
        }
        let mut found =
            listed.clone().or_else(|| origin::entry(mount.as_ref()?, &mounts::current().ok()?));
        if mount.is_some() && found.is_none() && !point.is_present {
            drift.push("its source is no longer mounted, so no undo brings it back".to_owned());
        }
        if let Some(mount) = mount.as_ref().filter(|_| point.is_present) {
            probe(path, |path| rustix::fs::statvfs(path).map(drop))
                .await?
                .map_err(|error| format!("{path}: {error}"))?;
            let wanted = entry(point, listed.as_ref(), Some(mount))?;
            drift.extend(
                point
                    .text("options")
                    .and_then(|it| options::missing(mount, it))
                    .map(|it| format!("it is mounted without {it}")),
            );
            drift.extend(self.stopped(path).drift(point).await?);
            if !self.is_same(path, mount, &wanted).await? {
                drift.push(format!("{} is mounted there", mount.source));
                let is_lost = point.is_undone && mount.fs_type == "tmpfs" && mount.root == "/";
                remark = is_lost.then(|| format!("unmounting destroys the files in {path}"));
            } else if listed.is_none() {
                let options = if options::is_bind(&wanted.options) {
                    format!("bind,{}", mount.options)
                } else {
                    options::reported(mount)
                };
                found = Some(Entry { options, ..wanted });
            }
        }
        let fields = found
            .into_iter()
            .flat_map(|it| [("device", it.device), ("type", it.fs_type), ("options", it.options)]);
        let actual =
            Actual::new(mount.is_some(), values(fields.map(|(key, it)| (key, Some(it.into())))));
        Ok(remark
            .as_deref()
            .into_iter()
            .fold(actual.drift(drift), Actual::remark)
            .private(is_private_at(FSTAB)))
    }

    /// A file system that hangs must not delay the others.
    async fn observe_all(&self, all: &[Instance]) -> Result<Vec<Result<Actual>>> {
        Ok(join_all(all.iter().map(|it| self.observe(it))).await)
    }

    async fn apply(&self, point: &Instance) -> Result {
        let (path, wanted) = (&*mount_point(point).await?, self.change(point).await?);
        // Nothing is awaited between reading and writing, so other mounts lose no line.
        let table = table()?;
        if fstab::find(&table, path) != wanted {
            config_file::write(FSTAB, Some(fstab::with(&table, path, wanted.as_ref())))?;
        }
        if point.is_present { self.stopped(path).start(point).await } else { Ok(()) }
    }

    async fn preview(&self, differing: &[Instance]) -> BTreeMap<String, String> {
        let warning = async |it| preview::missing_device(it).await.or(self.side_effects(it).await);
        join_all(differing.iter().map(warning)).await.into_iter().flatten().collect()
    }

    async fn save(&self, point: &Instance) -> Result<Saved> {
        let path = mount_point(point).await?;
        let lines = fstab::lines_of(&table()?, &path);
        let live =
            mounted(&path).await?.filter(|_| point.text("options").is_some() || !point.is_present);
        let live = live.map(|it| ("options".to_owned(), options::reported(&it)));
        Ok(live.into_iter().chain([("state".to_owned(), serde_json::to_string(&lines)?)]).collect())
    }

    async fn restore(&self, point: &Instance, saved: &Saved) -> Result {
        let path = &*mount_point(point).await?;
        if let Some(lines) = saved.get("state") {
            let lines: Vec<_> = serde_json::from_str(lines)?;
            // A declaration that never took effect has left nothing to take back.
            let is_unchanged = fstab::with_lines(&table()?, path, &lines) == table()?;
            if !is_unchanged || mounted(path).await?.is_some() != point.is_present {
                self.change(point).await?;
            }
            config_file::write(FSTAB, Some(fstab::with_lines(&table()?, path, &lines)))?;
        } else {
            self.apply(point).await?;
        }
        if !point.is_present {
            return Ok(());
        }
        if let Some(live) = saved.get("options") {
            restore_options(path, live).await?;
        }
        self.stopped(path).start(point).await
    }
}
