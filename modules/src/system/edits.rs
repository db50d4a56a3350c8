//! The modules `lines`, `blocks` and `iniKeys`, which manage a part of a file and leave the rest.

mod block;
mod claims;
mod document;
mod ini_key;
mod line;
mod original;
mod part;
mod rewrite;
mod secrecy;
#[cfg(test)]
mod tests;
mod vacancies;

use std::{
    collections::BTreeMap,
    marker::PhantomData,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use kraken_actors::module::{
    Kit, Resource,
    resource::{
        Actual, Instance, Place, ResourceType, Result, Saved, Setting, Values, roster::names,
        would_fail,
    },
};
use kraken_engine::model::{
    manifest::Type,
    resource::{self, FILE_CONTENTS},
};
use tokio::{sync::Mutex, time::sleep};

pub(super) use self::{block::Block, ini_key::IniKey, line::Line};
use self::{
    document::Document,
    original::{Changes, Original},
    part::Part,
    rewrite::Rewrite,
    secrecy::{Readers, declared_mode, may_have_secrets},
    vacancies::Vacancies,
};
use super::{
    config_file,
    target::{aside, check_path, digest},
    values,
};
use crate::runtime::{
    SPLITS_HARD_LINKS, file_check::Content, obstacles, secret_files::SecretFiles, tool,
};

/// How long a file system may take to read or write a file.
const FILE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long `check` may take.
const CHECK_TIMEOUT: Duration = Duration::from_mins(1);

/// How long a step waits for the first observation of the other resources of its file.
const CLAIMS_WITHIN: Duration = Duration::from_secs(2);

/// Stands for a section in the marker which says that an edit has put a blank line into an empty
/// file, as `ini_file` does.
const BLANK_LINE: &str = "\n";

/// Held from reading a file to writing it. Each module has a thread of its own.
static EDITING: Mutex<()> = Mutex::const_new(());

pub(super) struct Edits<P> {
    data: PathBuf,
    part: PhantomData<P>,
}

/// A resource with its file as it is now.
struct Edit<P> {
    part: P,
    changes: Changes,
    resolved: PathBuf,
    exists: bool,
    readers: Readers,
    file: Document,
}

fn path(instance: &Instance) -> Result<&Path> {
    Ok(check_path(instance.text("path").unwrap_or(&instance.name))?)
}

fn is_leaving(instance: &Instance) -> bool {
    resource::is_leaving(&instance.node.cfg, instance.prefix())
}

/// Refuses a file that a resource of the type `files` would change back.
fn check_owner(instance: &Instance, paths: [&Path; 2]) -> Result {
    let cfg = &instance.node.cfg;
    for name in names(&instance.node, "files") {
        let prefix = format!("/files/{name}/");
        let get = |key: &str| cfg.get(&[&prefix, key].concat());
        let declared = get("path").map(|it| it.to_string().replace("${file.name}", name));
        if !declared.is_some_and(|it| paths.contains(&Path::new(&it))) {
            continue;
        }
        let is_whole = if get("state") == Some(&"ABSENT".into()) {
            instance.is_present
        } else {
            FILE_CONTENTS.iter().any(|key| *key != "link" && get(key).is_some())
        };
        if is_whole && resource::is_enforced(cfg, &prefix) && !is_leaving(instance) {
            let path = paths[0].display();
            return Err(format!("files/{name} declares all of {path}; change it there").into());
        }
    }
    Ok(())
}

fn missing(path: &Path) -> String {
    format!("{} does not exist; to create it, set create: true", path.display())
}

fn present<P: Part>(content: &str) -> Actual {
    Actual::present(values([(P::CONTENT, Some(content.into()))]))
}

impl<P: Part> Edit<P> {
    /// Why the change would fail. Unlike an observation, this comes after the claims of all others.
    async fn obstacle(&self, instance: &Instance) -> Option<String> {
        let is_created = !self.exists && instance.is_present;
        if let Err(why) = claims::check(instance, &self.resolved, &self.file) {
            Some(why)
        } else if is_created && instance.flag("create") != Some(true) {
            Some(missing(&self.resolved))
        } else if let Err(why) = self.check_readers(instance)
            && declared_mode(instance, &self.resolved).is_none()
        {
            Some(why)
        } else {
            let find = if is_created { obstacles::of_creation } else { obstacles::of_change };
            let check = instance.list("check").and_then(|it| Some((*it.first()?).to_owned()));
            let find = move |it: &Path| Ok(find(it).or_else(|| obstacles::of_check(&check?)));
            aside(&self.resolved, FILE_TIMEOUT, find).await.ok()?
        }
    }

    fn check_readers(&self, instance: &Instance) -> std::result::Result<(), String> {
        if self.exists { secrecy::check(instance, &self.resolved, self.readers) } else { Ok(()) }
    }

    /// What is left of a resource that leaves. Matching lines that others have added do not count.
    fn remainder(&self, instance: &Instance) -> std::result::Result<Option<Vec<u8>>, String> {
        if !self.part.is_shared() {
            return self.part.get(&self.file);
        }
        let declared = instance.text(P::CONTENT).map(|it| it.trim_end_matches(['\r', '\n']));
        let is_own =
            |it: &[u8]| declared.map(str::as_bytes) == Some(it) || self.changes.has_written(it);
        Ok(self.file.find(is_own).pop().map(|it| self.file.line(it).to_vec()))
    }
}

impl<P: Part> Edits<P> {
    pub(super) fn new(kit: &Kit) -> Self {
        let data = std::path::absolute(&kit.data).unwrap_or_else(|_| kit.data.clone());
        Self { data, part: PhantomData }
    }

    pub(super) fn declaration() -> ResourceType {
        let create = Setting::new(Type::Bool, "Whether a missing file is created.");
        let check = "A command that must accept the new content, which is in ${file}.";
        P::declaration()
            .batch()
            .ordered()
            .setting("path", Setting::text("The file.").identity().required().place(Place::Source))
            .setting("create", create.parameter())
            .setting("check", Setting::new(Type::Texts, check).parameter())
    }

    fn vacancies_path(&self, edit: &Edit<P>) -> PathBuf {
        self.data
            .join(format!("{}.vacancies", digest(edit.resolved.as_os_str().as_encoded_bytes())))
    }

    fn vacancies(&self, edit: &Edit<P>) -> Vacancies {
        config_file::json(self.vacancies_path(edit)).ok().flatten().unwrap_or_default()
    }

    fn save_vacancies(&self, edit: &Edit<P>, all: &Vacancies) -> Result {
        let bytes = (!all.is_empty()).then(|| serde_json::to_vec(all)).transpose()?;
        Ok(config_file::write(self.vacancies_path(edit), bytes)?)
    }

    /// The file from which an edit starts: with the markers of a block that has left it earlier.
    /// For a block that is missing, also the vacancies that then remain.
    fn with_former_block(
        &self,
        instance: &Instance,
        edit: &Edit<P>,
    ) -> (Document, Option<Vacancies>) {
        let mut file = edit.file.clone();
        let has_place =
            ["insertAfter", "insertBefore"].iter().any(|it| instance.value(it).is_some());
        let is_missing = P::CONTENT == "block"
            && instance.is_present
            && !has_place
            && edit.part.get(&file) == Ok(None);
        let mut vacancies = is_missing.then(|| self.vacancies(edit));
        if let Some(all) = &mut vacancies {
            all.fill(&instance.identity, &mut file);
        }
        (file, vacancies)
    }

    fn changes_path(&self, instance: &Instance) -> PathBuf {
        self.data.join(format!("{}.json", digest(&instance.identity)))
    }

    /// A file that says that Kraken has created a file, or a section of it. The three modules
    /// share these, so that the last resource to go removes what the first has created.
    fn marker(&self, file: &Path, section: Option<&str>) -> PathBuf {
        let name = digest(format!("{}\n{section:?}", file.display()));
        self.data.with_file_name("lines").join(format!("{name}.created"))
    }

    /// A file that says that the last line of some content had no ending until an edit added lines.
    fn open_end_marker(&self, file: &Path, content: &Document) -> Option<PathBuf> {
        let last = digest(content.line(content.len().checked_sub(1)?));
        Some(self.marker(file, Some(&[BLANK_LINE, &last].concat())))
    }

    /// A file that says that this content was a secret, so that a later diff does not show it.
    fn secret_marker(&self, instance: &Instance, content: &[u8]) -> PathBuf {
        let lines = content.split(u8::is_ascii_whitespace).flatten();
        let bytes: Vec<u8> = instance.identity.bytes().chain(lines.copied()).collect();
        self.data.join(format!("{}.secret", digest(bytes)))
    }

    /// Marks the content of a resource and its file, if that has a secret.
    fn note_secret(&self, instance: &Instance, content: &str, file: &Path) -> Result {
        if instance.has_secrets() {
            let marker = self.secret_marker(instance, content.as_bytes());
            if !marker.exists() {
                config_file::write(marker, Some(""))?;
            }
            SecretFiles::beside(&self.data).add(file)?;
        }
        Ok(())
    }

    /// Whether a diff of a file could show a secret.
    fn has_had_secrets(&self, instance: &Instance, file: &Path) -> bool {
        may_have_secrets(instance) || SecretFiles::beside(&self.data).contains(file)
    }

    /// The state of a resource whose file has this content, or none, and differs from it.
    fn describe(&self, instance: &Instance, edit: &Edit<P>, found: Option<Vec<u8>>) -> Actual {
        // What it has found may be the line of another resource, with a secret in any encoding.
        let is_private =
            edit.readers.hides_from(instance) || self.has_had_secrets(instance, &edit.resolved);
        let Some(found) = found else { return Actual::absent().private(is_private) };
        if !instance.has_secrets() && self.secret_marker(instance, &found).exists() {
            return present::<P>("(secret)");
        }
        let found = String::from_utf8_lossy(&found);
        let is_hidden = instance.is_present && instance.text(P::CONTENT) == Some(&found);
        present::<P>(&found)
            .private(is_private)
            .drift(is_hidden.then(|| "it is repeated or written differently".into()))
    }

    async fn read(&self, instance: &Instance) -> Result<Edit<P>> {
        let (mut part, path) = (P::of(instance)?, path(instance)?);
        let data = self.data.clone();
        let read = move |it: &Path| {
            rewrite::read(it).map(|(at, bytes)| (Readers::of(&at, &data), at, bytes))
        };
        let (readers, resolved, bytes) = aside(path, FILE_TIMEOUT, read).await?;
        check_owner(instance, [path, &resolved])?;
        let changes = config_file::json(self.changes_path(instance))?.unwrap_or_default();
        part.remember(&changes);
        let file = Document::new(bytes.as_deref().unwrap_or_default());
        Ok(Edit { part, changes, resolved, exists: bytes.is_some(), readers, file })
    }

    async fn write(&self, instance: &Instance, edit: &Edit<P>, new: &Document) -> Result {
        if *new == edit.file {
            return Ok(());
        }
        let (path, spare) = (path(instance)?, self.data.clone());
        let contents = (edit.exists.then(|| edit.file.bytes()), new.bytes());
        let mode = if may_have_secrets(instance) { 0o600 } else { 0o644 };
        let stage = move |path: &Path| Rewrite::stage(path, contents, mode, &spare);
        let staged = aside(path, FILE_TIMEOUT, stage).await?;
        let file = staged.checked.to_string_lossy();
        let words = instance.list("check").unwrap_or_default();
        let words: Vec<String> = words.iter().map(|it| it.replace("${file}", &file)).collect();
        if !words.is_empty()
            && let Err(why) = tool::run_within(&words, CHECK_TIMEOUT).await
        {
            let has_secret = self.has_had_secrets(instance, &edit.resolved);
            let content =
                if has_secret { Content::Secret } else { Content::of(edit.readers.is_private()) };
            return Err(content.failure(&edit.resolved, &why).into());
        }
        let section = edit.part.section(&edit.file).filter(|it| !it.1).map(|it| Some(it.0));
        let is_padded = edit.file.len() == 0 && edit.part.pads_empty_file();
        let padding = is_padded.then_some(Some(BLANK_LINE));
        for created in section.into_iter().chain(padding).chain((!edit.exists).then_some(None)) {
            config_file::write(self.marker(&edit.resolved, created), Some(""))?;
        }
        if new.len() > edit.file.len()
            && let Some(marker) = self.open_end_marker(&edit.resolved, &edit.file)
        {
            config_file::write(marker, edit.file.is_open().then_some(""))?;
        }
        Ok(aside(path, FILE_TIMEOUT, |_| staged.commit()).await?)
    }

    /// Returns to an original, and removes the section and the file if Kraken has created them and
    /// they are now empty.
    async fn go_back(&self, instance: &Instance, original: &Original) -> Result {
        let _lock = EDITING.lock().await;
        let edit = self.read(instance).await?;
        // What was in a file that somebody has removed does not bring the file back.
        if !edit.exists {
            return Ok(());
        }
        let mut new = edit.file.clone();
        original.restore(&edit.part, &edit.changes, &mut new)?;
        if P::CONTENT == "block" && new != edit.file && edit.part.get(&new) == Ok(None) {
            let mut all: Vacancies =
                config_file::json(self.vacancies_path(&edit))?.unwrap_or_default();
            for lines in edit.part.pieces(&edit.file)? {
                all.add(&instance.identity, &edit.file, lines);
            }
            self.save_vacancies(&edit, &all)?;
        }
        let section = edit.part.section(&new).map(|it| self.marker(&edit.resolved, Some(it.0)));
        if section.as_ref().is_some_and(|it| it.exists()) {
            edit.part.remove_section(&mut new);
        }
        original.restore_end(&mut new);
        let open_end = self.open_end_marker(&edit.resolved, &new);
        if new != edit.file && open_end.is_some_and(|it| it.exists()) {
            new.open();
        }
        let padding = self.marker(&edit.resolved, Some(BLANK_LINE));
        let padding = (new.bytes() == b"\n" && padding.exists()).then_some(padding);
        if padding.is_some() {
            new = Document::default();
        }
        let marker = self.marker(&edit.resolved, None);
        let is_edited = || {
            resource::edited_paths(&instance.node.cfg)
                .into_iter()
                .any(|it| Some(it) == instance.text("path"))
        };
        if new.len() == 0 && marker.try_exists()? && !is_edited() {
            let old = edit.file.bytes();
            aside(path(instance)?, FILE_TIMEOUT, move |it| rewrite::remove(it, &old)).await?;
            config_file::write(marker, None::<&str>)?;
        } else {
            self.write(instance, &edit, &new).await?;
        }
        let gone = section.filter(|_| edit.part.section(&new).is_some_and(|it| !it.1));
        Ok(gone
            .into_iter()
            .chain(padding)
            .try_for_each(|it| config_file::write(it, None::<&str>))?)
    }
}

impl<P: Part> Resource for Edits<P> {
    type Settings = Values;

    fn check(&self, instance: &Instance) -> Result {
        check_owner(instance, [path(instance)?; 2])?;
        let words = instance.list("check").unwrap_or_default();
        if !words.is_empty() && !words.iter().any(|it| it.contains("${file}")) {
            return Err("check would not see the new content; pass it \"${file}\"".into());
        }
        let part = P::of(instance)?;
        if let Some(content) = instance.text(P::CONTENT).filter(|_| instance.is_present) {
            part.set(&mut Document::default(), content)?;
        }
        Ok(P::check(instance)?)
    }

    async fn observe(&self, instance: &Instance) -> Result<Actual> {
        let edit = self.read(instance).await?;
        let located = |why| format!("{}: {why}", edit.resolved.display());
        if !instance.is_present && is_leaving(instance) {
            return Ok(self.describe(instance, &edit, edit.remainder(instance).map_err(located)?));
        }
        claims::record::<P>(instance, &edit.resolved)?;
        let (mut new, declared) =
            (self.with_former_block(instance, &edit).0, instance.text(P::CONTENT));
        if declared.is_some() || !instance.is_present {
            edit.part.edit(&mut new, declared.filter(|_| instance.is_present)).map_err(located)?;
        }
        let deviation = edit.part.deviation(&edit.file, declared.filter(|_| instance.is_present));
        let remarks =
            Vec::from_iter(deviation.map(|it| format!("unlike Kraken, Ansible would {it}")));
        if let Some(content) = declared.filter(|_| instance.is_present && new == edit.file) {
            if instance.is_enforced {
                self.note_secret(instance, content, &edit.resolved)?;
            }
            return Ok(remarks.iter().fold(present::<P>(content), |all, it| all.remark(it)));
        }
        let found = edit.part.get(&edit.file).map_err(located)?;
        let is_secret = found.as_ref().is_some_and(|it| self.secret_marker(instance, it).exists());
        let mut actual = self.describe(instance, &edit, found);
        actual.remarks.extend(remarks);
        if new == edit.file {
            return Ok(actual);
        }
        claims::check(instance, &edit.resolved, &edit.file)?;
        if instance.is_polled || is_secret || actual.is_secret {
            return Ok(actual);
        }
        let [old, new] = [&edit.file, &new].map(Document::bytes);
        let [old, new] = [&old, &new].map(|it| String::from_utf8_lossy(it));
        Ok(actual.diff(&edit.resolved.to_string_lossy(), &old, &new))
    }

    async fn apply(&self, instance: &Instance) -> Result {
        if !instance.is_present && is_leaving(instance) {
            return self.go_back(instance, &Original::default()).await;
        }
        // A step may come before the first poll of a resource that would undo it.
        let (file, began) = (self.read(instance).await?.resolved, Instant::now());
        while !claims::are_complete(instance, &file) && began.elapsed() < CLAIMS_WITHIN {
            sleep(CLAIMS_WITHIN / 50).await;
        }
        let _lock = EDITING.lock().await;
        let edit = self.read(instance).await?;
        let content = instance.is_present.then(|| instance.required(P::CONTENT)).transpose()?;
        let (mut new, vacancies) = self.with_former_block(instance, &edit);
        edit.part.edit(&mut new, content)?;
        if new != edit.file {
            claims::record::<P>(instance, &edit.resolved)?;
            claims::check(instance, &edit.resolved, &edit.file)?;
            edit.check_readers(instance)?;
        }
        if new != edit.file && !edit.exists && instance.flag("create") != Some(true) {
            return Err(missing(path(instance)?).into());
        }
        if let Some(content) = content {
            self.note_secret(instance, content, &edit.resolved)?;
        }
        if new != edit.file && (edit.part.is_shared() || content.is_none()) {
            let mut changes = edit.changes.clone();
            changes.note(content, &edit.file, &new);
            config_file::write(self.changes_path(instance), Some(serde_json::to_vec(&changes)?))?;
        }
        self.write(instance, &edit, &new).await?;
        vacancies.map_or(Ok(()), |it| self.save_vacancies(&edit, &it))
    }

    async fn preview(&self, differing: &[Instance]) -> BTreeMap<String, String> {
        let mut remarks = BTreeMap::new();
        for it in differing {
            let Ok(edit) = self.read(it).await else { continue };
            let links = aside(&edit.resolved, FILE_TIMEOUT, |it| Ok(it.metadata()?.nlink())).await;
            if let Some(why) = edit.obstacle(it).await {
                remarks.insert(it.name.clone(), would_fail(why));
            } else if links.is_ok_and(|it| it > 1) {
                remarks.insert(it.name.clone(), SPLITS_HARD_LINKS.to_owned());
            }
        }
        remarks
    }

    async fn save(&self, instance: &Instance) -> Result<Saved> {
        let edit = self.read(instance).await?;
        let original = serde_json::to_string(&Original::of(&edit.part, &edit.file)?)?;
        Ok(["state", P::CONTENT].map(|key| (key.to_owned(), original.clone())).into())
    }

    async fn restore(&self, instance: &Instance, saved: &Saved) -> Result {
        match saved.get("state").or(saved.get(P::CONTENT)) {
            Some(original) => self.go_back(instance, &serde_json::from_str(original)?).await,
            None => self.apply(instance).await,
        }
    }
}
