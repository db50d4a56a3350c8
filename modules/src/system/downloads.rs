//! The module `downloads`: a file or an unpacked archive from a URL, known by its checksum.

mod access;
mod archive;
mod overlap;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs::{self, File, Metadata},
    io::{self, Read},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use kraken_actors::module::{
    Kit, Resource,
    resource::{Actual, Instance, Place, ResourceType, Result, Setting, Values, would_fail},
};
use kraken_engine::model::{manifest::Type, value::Value};
use kraken_os::atomic_file::Fresh;
use kraken_outbound::download::download;
use serde::{Deserialize, Serialize};

use self::{
    access::Access,
    archive::{Item, Items, Tree},
    overlap::Others,
};
use super::{
    config_file,
    target::{self, Target, aside, check_path, copy_attributes, digest, found},
    values,
};
use crate::{
    runtime::{SPLITS_HARD_LINKS, obstacles, tool},
    sha256::checksum,
};

/// How long hashing, copying or unpacking may take.
const WORK_TIMEOUT: Duration = Duration::from_mins(10);
/// How long a file system may take to describe the files.
const STAT_TIMEOUT: Duration = Duration::from_secs(30);
/// The first bytes, the file extension and the program of each compression besides gzip.
const COMPRESSIONS: [(&[u8], &str, &str); 3] =
    [(b"\xFD7zXZ", "xz", "xz"), (b"BZh", "bz2", "bzip2"), (b"\x28\xB5\x2F\xFD", "zst", "zstd")];

/// What changes with the content of a file: its inode, its length and its change time.
type Stamp = (u64, u64, i64, i64);

pub(super) struct Downloads {
    data: PathBuf,
    /// By path, so that a poll reads no file.
    checksums: RefCell<BTreeMap<PathBuf, (Stamp, String)>>,
}

/// What was last unpacked into a directory.
#[derive(Default, Serialize, Deserialize)]
struct Record {
    /// Empty if unpacking has failed.
    sha256: String,
    strip: usize,
    access: Access,
    has_created: bool,
    items: Items,
}

fn path(download: &Instance) -> Result<&Path> {
    Ok(check_path(download.text("path").unwrap_or(&download.name))?)
}

fn strip(download: &Instance) -> usize {
    let count = download.value("stripComponents").and_then(Value::as_int);
    count.and_then(|it| it.try_into().ok()).unwrap_or(0)
}

async fn access(download: &Instance) -> Result<Access> {
    let mode = download.text("mode").map(|it| u32::from_str_radix(it, 8)).transpose()?;
    let owner = download.text("owner").unwrap_or_default().to_owned();
    Ok(aside(path(download)?, STAT_TIMEOUT, move |_| Access::new(mode, &owner)).await?)
}

fn open_file(path: &Path) -> io::Result<Option<File>> {
    found(Target::find(path, false))?.map_or(Ok(None), |it| it.file())
}

fn open_tree(path: &Path) -> io::Result<Option<Tree>> {
    let folder = found(Target::find(path, false).and_then(|it| target::pin(&it.path())))?;
    match folder {
        Some(it) if !it.metadata()?.is_dir() => Err(io::ErrorKind::NotADirectory.into()),
        folder => Ok(folder.map(Tree)),
    }
}

/// Copies a verified download into its place.
fn place(source: &Path, path: &Path, access: Access) -> io::Result<()> {
    let target = Target::find(path, true)?;
    let new = Fresh::tagged(&target.path(), "download", b"")?;
    io::copy(&mut File::open(source)?, &mut new.file())?;
    match target.file()? {
        Some(old) => copy_attributes(&old, new.file())?,
        None => Access { mode: Some(0o644), ..Access::default() }.give(new.file())?,
    }
    access.give(new.file())?;
    new.place(&target.path())
}

/// Turns an archive into one that [`archive`] reads, in the same place.
async fn convert(file: &Path) -> Result {
    let mut start = Vec::new();
    File::open(file)?.take(8).read_to_end(&mut start)?;
    if let Some((_, extension, program)) = COMPRESSIONS.iter().find(|it| start.starts_with(it.0)) {
        let packed = file.with_extension(extension);
        fs::rename(file, &packed)?;
        tool::run_within(&[program, "-d", &*packed.to_string_lossy()], WORK_TIMEOUT).await?;
    } else if start.starts_with(b"PK\x03\x04") {
        let folder = file.with_extension("unzipped");
        let [from, to] = [file, &folder].map(Path::to_string_lossy);
        tool::run_within(&["unzip", "-q", "-o", &from, "-d", &to], WORK_TIMEOUT).await?;
        let pack = move |file: &Path| {
            let mut builder = tar::Builder::new(File::create(file)?);
            builder.follow_symlinks(false);
            builder.append_dir_all("", folder).and_then(|()| builder.finish())
        };
        aside(file, WORK_TIMEOUT, pack).await?;
    }
    Ok(())
}

impl Downloads {
    pub(super) fn new(kit: &Kit) -> Self {
        let data = std::path::absolute(&kit.data).unwrap_or_else(|_| kit.data.clone());
        Self { data, checksums: RefCell::default() }
    }

    pub(super) fn declaration() -> ResourceType {
        let path = Setting::text("The file, or with unpack the directory.");
        let url = Setting::text("Where it is fetched, with HTTP or HTTPS.").pattern("https?://.+");
        let sha256 = Setting::text("The checksum of what is fetched.").pattern("[0-9a-fA-F]{64}");
        let mode = Setting::text("The permissions, such as 0755.").pattern("[0-7]{3,4}");
        let owner = Setting::text("USER, USER:GROUP or :GROUP, by name or number.");
        let strip = "How many leading components are removed from each name in the archive.";
        ResourceType::new("downloads")
            .irreversible()
            .parallel(4)
            .timeout(Duration::from_hours(1))
            .poll(Duration::from_secs(30))
            .setting("path", path.identity().required().place(Place::Entry))
            .setting("url", url.required().parameter())
            .setting("sha256", sha256.required())
            .setting("mode", mode)
            .setting("owner", owner.refers_to("users").refers_to("userGroups"))
            .setting("unpack", Setting::new(Type::Bool, "Whether it is an archive.").parameter())
            .setting("stripComponents", Setting::new(Type::Int { min: 0, max: 64 }, strip))
    }

    fn own_path(&self, download: &Instance, extension: &str) -> PathBuf {
        self.data.join(digest(&download.identity)).with_extension(extension)
    }

    fn record(&self, download: &Instance) -> Result<Option<Record>> {
        let bytes = config_file::read(self.own_path(download, "json"))?;
        Ok(bytes.and_then(|it| serde_json::from_slice(&it).ok()))
    }

    fn is_archive(&self, download: &Instance) -> bool {
        let is_known = || !download.is_present && self.own_path(download, "json").exists();
        download.flag("unpack").unwrap_or_else(is_known)
    }

    /// The checksum and the metadata of the file at a path.
    async fn inspect(&self, path: &Path) -> Result<Option<(String, Metadata)>> {
        let open = |it: &Path| open_file(it)?.map(|it| Ok((it.metadata()?, it))).transpose();
        let Some((has, file)) = aside(path, STAT_TIMEOUT, open).await? else {
            self.checksums.borrow_mut().remove(path);
            return Ok(None);
        };
        let stamp = (has.ino(), has.len(), has.ctime(), has.ctime_nsec());
        if let Some((_, known)) = self.checksums.borrow().get(path).filter(|it| it.0 == stamp) {
            return Ok(Some((known.clone(), has)));
        }
        let sum = aside(path, WORK_TIMEOUT, |_| checksum(file)).await?;
        self.checksums.borrow_mut().insert(path.to_owned(), (stamp, sum.clone()));
        Ok(Some((sum, has)))
    }

    async fn observe_file(&self, download: &Instance) -> Result<Actual> {
        let Some((sum, has)) = self.inspect(path(download)?).await? else {
            return Ok(Actual::absent());
        };
        // Its owner may be a user that is yet to be created.
        let access = access(download).await.ok();
        let shown = |key, is_equal: bool, actual: String| {
            (key, download.value(key).filter(|_| is_equal).cloned().or(Some(actual.into())))
        };
        let mode = format!("{:04o}", has.mode() & 0o7777);
        let owner = format!("{}:{}", has.uid(), has.gid());
        let is_same = download.text("sha256").is_some_and(|it| it.eq_ignore_ascii_case(&sum));
        Ok(Actual::present(values([
            shown("sha256", is_same, sum),
            shown("mode", access.is_some_and(|it| it.has_mode(&has)), mode),
            shown("owner", access.is_some_and(|it| it.has_owner(&has)), owner),
        ])))
    }

    async fn observe_tree(&self, download: &Instance) -> Result<Actual> {
        let record = self.record(download)?.filter(|it| !it.items.is_empty());
        let Some(record) = record else { return Ok(Actual::absent()) };
        let Record { sha256, strip, access: given, items, .. } = record;
        let others = Others::of(download);
        let changed = move |path: &Path| {
            let Some(tree) = open_tree(path)? else { return Ok(None) };
            let shared = others.below(path);
            let is_intact = |path: &Path, item: Item| {
                tree.metadata(path).is_some_and(|it| {
                    let has_access = given.has_mode(&it) && given.has_owner(&it);
                    item.is_intact(&it)
                        && (has_access || !it.is_file() || shared.attributes.contains(path))
                })
            };
            let is_shared = |path: &Path| path.ancestors().any(|it| shared.contents.contains(it));
            Ok(Some(items.into_iter().find(|it| !is_shared(&it.0) && !is_intact(&it.0, it.1))))
        };
        let Some(changed) = aside(path(download)?, STAT_TIMEOUT, changed).await? else {
            return Ok(Actual::absent());
        };
        let access = access(download).await.ok();
        let declared = |key, is_equal: bool| download.value(key).filter(|_| is_equal).cloned();
        let is_same = download.text("sha256").is_some_and(|it| it.eq_ignore_ascii_case(&sha256));
        let has_owner = access.is_some_and(|it| (it.uid, it.gid) == (given.uid, given.gid));
        let settings = values([
            ("sha256", declared("sha256", is_same).or(Some(sha256.into()))),
            ("mode", declared("mode", access.is_some_and(|it| it.mode == given.mode))),
            ("owner", declared("owner", has_owner)),
            ("stripComponents", strip.try_into().ok().map(Value::Int)),
        ]);
        let changed = changed.map(|it| format!("{} is changed or missing", it.0.display()));
        Ok(Actual::present(settings).drift(changed))
    }

    /// Downloads and verifies it. The file is removed together with the returned directory.
    async fn fetch(&self, of: &Instance) -> Result<(tempfile::TempDir, PathBuf)> {
        let name = digest(&of.identity);
        // A crash may have left it.
        found(fs::remove_dir_all(self.data.join(&name)))?;
        let folder = tempfile::Builder::new().prefix(&name).rand_bytes(0).tempdir_in(&self.data)?;
        let (file, url) = (folder.path().join("download"), of.required("url")?.to_owned());
        let fetched = async { Ok(Box::pin(download(url, File::create(&file)?)).await?) };
        of.unless_outdated(fetched).await?;
        let sum = aside(&file, WORK_TIMEOUT, |it| checksum(File::open(it)?)).await?;
        if !sum.eq_ignore_ascii_case(of.required("sha256")?) {
            return Err(format!("the download has the SHA-256 {sum}, so it is not used").into());
        }
        Ok((folder, file))
    }

    async fn unpack(&self, download: &Instance) -> Result {
        let (access, strip) = (access(download).await?, strip(download));
        let (_folder, file) = self.fetch(download).await?;
        convert(&file).await?;
        let mut record = Record { strip, access, ..self.record(download)?.unwrap_or_default() };
        let sha256 = download.required("sha256")?.to_owned();
        let [at, copies] = ["json", "replaced"].map(|it| self.own_path(download, it));
        let others = Others::of(download);
        let unpack = move |path: &Path| {
            let layout = archive::layout(&file, strip)?;
            if open_tree(path)?.is_none() {
                let target = Target::find(path, true)?;
                target::create_folder(&target.path())?;
                Access { mode: None, ..access }.give(&target::open(&target.path(), false)?)?;
                record.has_created = true;
            }
            let tree = open_tree(path)?.ok_or(io::ErrorKind::NotFound)?;
            tree.prepare((&file, strip), &layout, &mut record.items, &copies)?;
            let kept = others.below(path).contents;
            let result = tree.unpack(&file, (strip, access), &kept, &mut record.items);
            record.sha256 = if result.is_ok() { sha256 } else { String::new() };
            // A name that is not UTF-8 cannot be recorded, so it is never removed.
            record.items.retain(|path, _| path.to_str().is_some());
            config_file::write(at, Some(serde_json::to_vec(&record)?)).map_err(io::Error::other)?;
            result
        };
        Ok(aside(path(download)?, WORK_TIMEOUT, unpack).await?)
    }

    /// Why a single file is neither replaced nor removed, as that could not be undone.
    async fn refusal(&self, download: &Instance) -> Result<Option<String>> {
        let path = path(download)?;
        let Some((sum, _)) = self.inspect(path).await? else { return Ok(None) };
        let differs = download.text("sha256").is_some_and(|it| !it.eq_ignore_ascii_case(&sum));
        let is_link = aside(path, STAT_TIMEOUT, |it| Ok(it.is_symlink())).await?;
        let why = match (download.is_present, differs) {
            (true, true) | (false, _) if is_link => {
                "it is a symbolic link; remove that, or name its target as the path"
            }
            (false, true) => "it has another checksum, so it is kept; to remove it, drop sha256",
            _ => return Ok(None),
        };
        Ok(Some(why.to_owned()))
    }

    /// Fails if a change would fail whatever is fetched.
    async fn rehearse(&self, download: &Instance) -> Result {
        let is_archive = self.is_archive(download);
        if !is_archive {
            self.refusal(download).await?.map_or(Ok(()), Err)?;
            let inspect = |it: &Path| Ok(obstacles::of_change(it));
            aside(path(download)?, STAT_TIMEOUT, inspect).await?.map_or(Ok(()), Err)?;
        }
        if !download.is_present {
            return Ok(());
        }
        let mut owners = download.text("owner").unwrap_or_default().split(':');
        if !owners.any(|it| obstacles::declares_account(&download.node.cfg, it)) {
            access(download).await?;
        }
        let inspect = move |path: &Path| {
            let obstacle = obstacles::of_creation(path);
            if is_archive && obstacle.is_none() {
                open_tree(path)?;
            }
            Ok(obstacle)
        };
        Ok(aside(path(download)?, STAT_TIMEOUT, inspect).await?.map_or(Ok(()), Err)?)
    }

    /// What a change would do to files that are not its own.
    async fn remark(&self, download: &Instance) -> Result<Option<String>> {
        if !self.is_archive(download) {
            let found = self.inspect(path(download)?).await?.filter(|it| it.1.nlink() > 1);
            let is_other =
                |sum: &str| download.text("sha256").is_some_and(|it| !it.eq_ignore_ascii_case(sum));
            let splits = download.is_present && found.is_some_and(|it| is_other(&it.0));
            return Ok(splits.then(|| SPLITS_HARD_LINKS.to_owned()));
        }
        let is_first =
            download.is_present && self.record(download)?.is_none_or(|it| it.items.is_empty());
        let has_files = |it: &Path| Ok(fs::read_dir(it)?.next().is_some());
        Ok((is_first && aside(path(download)?, STAT_TIMEOUT, has_files).await?).then(|| {
            format!(
                "the directory is not empty; files that the archive replaces are copied to {}, \
                 and their other hard links keep the old content",
                self.own_path(download, "replaced").display()
            )
        }))
    }

    async fn remove(&self, download: &Instance) -> Result {
        let (is_archive, record) = (self.is_archive(download), self.record(download)?);
        if !is_archive && let Some(why) = self.refusal(download).await? {
            return Err(why.into());
        }
        let remove = move |path: &Path| {
            let Some(target) = found(Target::find(path, false))? else { return Ok(()) };
            if !is_archive {
                return found(fs::remove_file(target.path())).map(drop);
            }
            let Some((tree, record)) = open_tree(path)?.zip(record) else { return Ok(()) };
            tree.remove(&record.items)?;
            if record.has_created {
                // Others may have files in it.
                fs::remove_dir(target.path()).ok();
            }
            Ok(())
        };
        aside(path(download)?, WORK_TIMEOUT, remove).await?;
        // The directory may stay, and must not be taken for a file.
        let empty = is_archive.then(|| serde_json::to_vec(&Record::default())).transpose()?;
        Ok(config_file::write(self.own_path(download, "json"), empty)?)
    }
}

impl Resource for Downloads {
    type Settings = Values;

    fn check(&self, download: &Instance) -> Result {
        if download.value("stripComponents").is_some() && download.flag("unpack") != Some(true) {
            return Err("stripComponents needs unpack: true".into());
        }
        let is_shared = Others::of(download).has_content_of(path(download)?);
        if is_shared && download.is_enforced && download.flag("unpack") != Some(true) {
            return Err(
                "another resource manages the content of this file; keep one of them".into()
            );
        }
        Ok(())
    }

    async fn observe(&self, download: &Instance) -> Result<Actual> {
        if self.is_archive(download) {
            self.observe_tree(download).await
        } else {
            self.observe_file(download).await
        }
    }

    async fn preview(&self, differing: &[Instance]) -> BTreeMap<String, String> {
        let mut remarks = BTreeMap::new();
        for it in differing {
            if let Err(why) = self.rehearse(it).await {
                remarks.insert(it.name.clone(), would_fail(why));
            } else if let Ok(Some(remark)) = self.remark(it).await {
                remarks.insert(it.name.clone(), remark);
            }
        }
        remarks
    }

    async fn apply(&self, download: &Instance) -> Result {
        if !download.is_present {
            return self.remove(download).await;
        } else if self.is_archive(download) {
            return self.unpack(download).await;
        }
        let (path, access) = (path(download)?, access(download).await?);
        let sha256 = download.required("sha256")?;
        config_file::write(self.own_path(download, "json"), None::<&str>)?;
        if self.inspect(path).await?.is_some_and(|it| it.0.eq_ignore_ascii_case(sha256)) {
            let give = move |it: &Path| open_file(it)?.map_or(Ok(()), |it| access.give(&it));
            return Ok(aside(path, STAT_TIMEOUT, give).await?);
        }
        self.refusal(download).await?.map_or(Ok(()), Err)?;
        let (_folder, file) = self.fetch(download).await?;
        Ok(aside(path, WORK_TIMEOUT, move |it| place(&file, it, access)).await?)
    }
}
