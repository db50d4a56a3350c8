//! The module `downloads`: a file or an unpacked archive from a URL, known by its checksum.

mod access;
mod archive;
mod formats;
mod overlap;
mod record;
mod single;
mod versions;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs::{self, File, Metadata},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use kraken_actors::module::{
    Kit, Resource,
    resource::{
        Actual, Instance, OnLeave, Place, ResourceType, Result, Saved, Setting, Values,
        ledger::{Ledger, STATE},
        would_fail,
    },
};
use kraken_engine::model::{manifest::Type, resource::is_leaving, value::Value};
use kraken_outbound::download::download;

use self::{
    access::Access,
    archive::{Copies, Tree},
    overlap::Others,
    record::{Record, Unpacking},
    single::{open_file, place, put_back},
    versions::{Source, Versions},
};
use super::{
    config_file,
    target::{Target, aside, check_path, digest, found},
    values,
};
use crate::{
    runtime::{SPLITS_HARD_LINKS, obstacles},
    sha256::checksum,
};

/// How long hashing, copying or unpacking may take.
const WORK_TIMEOUT: Duration = Duration::from_mins(10);
/// How long a file system may take to describe the files.
const STAT_TIMEOUT: Duration = Duration::from_secs(30);
const NO_COPY: &str = "no copy of its earlier content was saved";

/// What changes with the content of a file: its inode, its length and its change time.
type Stamp = (u64, u64, i64, i64);

pub(super) struct Downloads {
    data: PathBuf,
    /// By path, so that a poll reads no file.
    checksums: RefCell<BTreeMap<PathBuf, (Stamp, String)>>,
}

fn path(download: &Instance) -> Result<&Path> {
    Ok(check_path(download.text("path").unwrap_or(&download.name))?)
}

fn strip(download: &Instance) -> Option<usize> {
    download.value("stripComponents")?.as_int()?.try_into().ok()
}

fn saves(download: &Instance) -> bool {
    download.flag("save") != Some(false)
}

async fn access(download: &Instance) -> Result<Access> {
    let mode = download.text("mode").map(|it| u32::from_str_radix(it, 8)).transpose()?;
    let owner = download.text("owner").unwrap_or_default().to_owned();
    Ok(aside(path(download)?, STAT_TIMEOUT, move |_| Access::new(mode, &owner)).await?)
}

impl Downloads {
    pub(super) fn new(kit: &Kit) -> Self {
        let data = std::path::absolute(&kit.data).unwrap_or_else(|_| kit.data.clone());
        // What a killed agent has fetched is in folders that are named by a digest alone.
        for entry in fs::read_dir(&data).into_iter().flatten().flatten() {
            let name = entry.file_name();
            if name.len() == digest("").len() && entry.path().extension().is_none() {
                fs::remove_dir_all(entry.path()).ok();
            }
        }
        Self { data, checksums: RefCell::default() }
    }

    pub(super) fn declaration() -> ResourceType {
        let path = Setting::text("The file, or with unpack the directory.");
        let url = Setting::text("Where it is fetched, with HTTP or HTTPS.").pattern("https?://.+");
        let sha256 = Setting::text("The checksum of what is fetched.").pattern("[0-9a-fA-F]{64}");
        let mode = Setting::text("The permissions, such as 0755.").pattern("[0-7]{3,4}");
        let owner = Setting::text("USER, USER:GROUP or :GROUP, by name or number.");
        let strip = "How many leading components are removed from each name in the archive.";
        let save = "Whether the files that it replaces are saved; true by default.";
        ResourceType::new("downloads")
            .on_leave(OnLeave::Keep)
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
            .setting("save", Setting::new(Type::Bool, save).parameter().irreversible())
    }

    fn own_path(&self, download: &Instance, extension: &str) -> PathBuf {
        self.data.join(digest(&download.identity)).with_extension(extension)
    }

    fn record(&self, download: &Instance) -> Result<Record> {
        Ok(Record::read(&self.own_path(download, "json"))?.unwrap_or_default())
    }

    fn versions(&self, download: &Instance) -> Versions {
        Versions(self.own_path(download, "saved"))
    }

    fn copies(&self, download: &Instance) -> Copies {
        Copies::beside(&self.own_path(download, "json"))
    }

    /// One that is absent need not say so, and one that has left or is restored cannot.
    async fn is_archive(&self, download: &Instance) -> Result<bool> {
        let is_declared = download.is_present && download.value("url").is_some();
        if let Some(unpacks) = download.flag("unpack").or(is_declared.then_some(false)) {
            return Ok(unpacks);
        }
        // It may go before anything was unpacked.
        let goes = download.is_undone || is_leaving(&download.node.cfg, download.prefix());
        Ok(self.own_path(download, "json").try_exists()?
            || goes && aside(path(download)?, STAT_TIMEOUT, |it| Ok(it.is_dir())).await?)
    }

    /// Where a version comes from. One that is restored has only the settings in the ledger.
    async fn source(&self, download: &Instance) -> Result<Source> {
        let (access, strip) = (access(download).await?, strip(download));
        if let Some(url) = download.text("url") {
            return Ok(Source { url: url.to_owned(), strip: strip.unwrap_or(0), access });
        }
        let known = self.versions(download).source(download.required("sha256")?)?.ok_or(NO_COPY)?;
        let access = Access {
            mode: access.mode.or(known.access.mode),
            uid: access.uid.or(known.access.uid),
            gid: access.gid.or(known.access.gid),
        };
        Ok(Source { url: known.url, strip: strip.unwrap_or(known.strip), access })
    }

    /// Forgets the versions that the ledger no longer has.
    fn trim(&self, download: &Instance) -> Result {
        let all = Ledger::open(&self.data)?.list(&Self::declaration(), &download.identity);
        let sums = all.iter().filter_map(|it| it.settings.get("sha256").map(String::as_str));
        let sums = sums.chain(download.text("sha256")).map(str::to_ascii_lowercase).collect();
        if !all.is_empty() {
            self.versions(download).retain(&sums)?;
        }
        Ok(())
    }

    /// Saves the single file that is about to be replaced or removed.
    async fn save_file(&self, download: &Instance) -> Result {
        self.trim(download)?;
        let versions = saves(download).then(|| self.versions(download));
        let Some(versions) = versions else { return Ok(()) };
        let save = move |it: &Path| open_file(it)?.map_or(Ok(()), |it| versions.save(&it));
        Ok(aside(path(download)?, WORK_TIMEOUT, save).await?)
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
        let record = self.record(download)?;
        if record.is_empty() {
            return Ok(Actual::absent());
        }
        let is_lost = !download.is_present && !download.is_enforced && record.lacks_copies();
        let Record { sha256, strip, access: given, items, .. } = record;
        let others = Others::of(download);
        let changed = move |path: &Path| {
            let Some(tree) = Tree::open(path)? else { return Ok(None) };
            let shared = others.below(path);
            let is_shared = |path: &Path| path.ancestors().any(|it| shared.contents.contains(it));
            for (path, item) in items.into_iter().filter(|it| !is_shared(&it.0)) {
                let is_intact = tree.metadata(&path)?.is_some_and(|it| {
                    let has_access = given.has_mode(&it) && given.has_owner(&it);
                    item.is_intact(&it)
                        && (has_access || !it.is_file() || shared.attributes.contains(&path))
                });
                if !is_intact {
                    return Ok(Some(Some(path)));
                }
            }
            Ok(Some(None))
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
        let changed = changed.map(|it| format!("{} is changed or missing", it.display()));
        Ok(Actual::present(settings).drift(changed).unsaved(is_lost.then(|| NO_COPY.to_owned())))
    }

    /// Downloads and verifies it. The file is removed together with the returned directory.
    async fn fetch(&self, of: &Instance, source: &Source) -> Result<(tempfile::TempDir, PathBuf)> {
        let name = digest(&of.identity);
        // A crash may have left it.
        found(fs::remove_dir_all(self.data.join(&name)))?;
        let folder = tempfile::Builder::new().prefix(&name).rand_bytes(0).tempdir_in(&self.data)?;
        let (file, url) = (folder.path().join("download"), source.url.clone());
        let fetched = async { Ok(Box::pin(download(url, File::create(&file)?)).await?) };
        of.unless_outdated(fetched).await?;
        let sum = aside(&file, WORK_TIMEOUT, |it| checksum(File::open(it)?)).await?;
        if !sum.eq_ignore_ascii_case(of.required("sha256")?) {
            return Err(format!("the download has the SHA-256 {sum}, so it is not used").into());
        }
        self.versions(of).note(&sum, source)?;
        Ok((folder, file))
    }

    async fn unpack(&self, download: &Instance) -> Result {
        let source = self.source(download).await?;
        self.trim(download)?;
        let (_folder, file) = self.fetch(download, &source).await?;
        formats::convert(&file).await?;
        let (sha256, saves) = (download.required("sha256")?.to_owned(), saves(download));
        let (at, others) = (self.own_path(download, "json"), Others::of(download));
        let unpack = move |path: &Path| {
            let (Source { strip, access, .. }, kept) = (source, others.below(path).contents);
            Record::unpack(&at, path, &Unpacking { file, sha256, strip, access, kept, saves })
        };
        Ok(aside(path(download)?, WORK_TIMEOUT, unpack).await?)
    }

    async fn apply_file(&self, download: &Instance) -> Result {
        let (path, access) = (path(download)?, access(download).await?);
        let sha256 = download.required("sha256")?.to_owned();
        let found = self.inspect(path).await?;
        // No directory is there, so no archive is.
        config_file::write(self.own_path(download, "json"), None::<&str>)?;
        if found.is_some_and(|it| it.0.eq_ignore_ascii_case(&sha256)) {
            let give = move |it: &Path| open_file(it)?.map_or(Ok(()), |it| access.give(&it));
            return Ok(aside(path, STAT_TIMEOUT, give).await?);
        }
        self.refusal(download).await?.map_or(Ok(()), Err)?;
        let versions = self.versions(download);
        if (download.is_undone || download.value("url").is_none())
            && let Some(copy) = aside(path, WORK_TIMEOUT, move |_| versions.copy(&sha256)).await?
        {
            self.save_file(download).await?;
            return Ok(aside(path, WORK_TIMEOUT, move |it| put_back(&copy, it, access)).await?);
        }
        let (_folder, file) = self.fetch(download, &self.source(download).await?).await?;
        self.save_file(download).await?;
        Ok(aside(path, WORK_TIMEOUT, move |it| place(&file, it, access)).await?)
    }

    /// Why a single file is neither replaced nor removed.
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
        let is_archive = self.is_archive(download).await?;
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
                Tree::open(path)?;
            }
            Ok(obstacle)
        };
        Ok(aside(path(download)?, STAT_TIMEOUT, inspect).await?.map_or(Ok(()), Err)?)
    }

    /// What a change would do to files that are not its own.
    async fn remark(&self, download: &Instance) -> Result<Option<String>> {
        if !self.is_archive(download).await? {
            let found = self.inspect(path(download)?).await?.filter(|it| it.1.nlink() > 1);
            let is_other =
                |sum: &str| download.text("sha256").is_some_and(|it| !it.eq_ignore_ascii_case(sum));
            let splits = download.is_present && found.is_some_and(|it| is_other(&it.0));
            return Ok(splits.then(|| SPLITS_HARD_LINKS.to_owned()));
        }
        let is_first = download.is_present && self.record(download)?.is_empty();
        let has_files = |it: &Path| Ok(fs::read_dir(it)?.next().is_some());
        Ok((is_first && aside(path(download)?, STAT_TIMEOUT, has_files).await?).then(|| {
            if !saves(download) {
                return "the directory is not empty; files that the archive replaces are lost"
                    .into();
            }
            format!(
                "the directory is not empty; files that the archive replaces are copied to {}, \
                 and their other hard links keep the old content",
                self.copies(download).replaced.display()
            )
        }))
    }

    /// With `gives_back`, the files that an archive has replaced return.
    async fn remove(&self, download: &Instance, gives_back: bool) -> Result {
        if self.is_archive(download).await? {
            let (at, others) = (self.own_path(download, "json"), Others::of(download));
            let remove = move |path: &Path| {
                Record::remove(&at, path, gives_back.then(|| others.below(path).contents).as_ref())
            };
            return Ok(aside(path(download)?, WORK_TIMEOUT, remove).await?);
        }
        self.refusal(download).await?.map_or(Ok(()), Err)?;
        self.save_file(download).await?;
        let remove = |path: &Path| {
            found(Target::find(path, false).and_then(|it| fs::remove_file(it.path()))).map(drop)
        };
        Ok(aside(path(download)?, WORK_TIMEOUT, remove).await?)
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
        let actual = if self.is_archive(download).await? {
            self.observe_tree(download).await?
        } else {
            self.observe_file(download).await?
        };
        let has = actual.settings.as_ref().and_then(|it| it.get("sha256")?.as_str());
        let is_restored = download.is_present && download.value("url").is_none();
        match download.text("sha256").filter(|it| is_restored && Some(*it) != has) {
            Some(sha256) if !self.versions(download).has(sha256)? => {
                Ok(actual.unsaved(Some(NO_COPY.to_owned())))
            }
            _ => Ok(actual),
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
            self.remove(download, false).await
        } else if self.is_archive(download).await? {
            self.unpack(download).await
        } else {
            self.apply_file(download).await
        }
    }

    /// An archive that is absent again may still owe the files that it has replaced.
    async fn save(&self, download: &Instance) -> Result<Saved> {
        if !self.is_archive(download).await? || !self.record(download)?.is_empty() {
            return Ok(Saved::new());
        }
        let count = self.copies(download).originals()?.len();
        Ok([(STATE.to_owned(), format!("{count} files are replaced"))].into())
    }

    async fn restore(&self, download: &Instance, _: &Saved) -> Result {
        if download.is_present || download.is_enforced {
            self.apply(download).await
        } else if self.record(download)?.lacks_copies() {
            Err(NO_COPY.into())
        } else {
            self.remove(download, true).await
        }
    }

    /// An archive that has replaced files without a copy stays.
    async fn leave(&self, download: &Instance, was_created: bool) -> Result {
        if was_created && !self.record(download)?.lacks_copies() {
            self.remove(download, true).await?;
        }
        Ok(())
    }
}
