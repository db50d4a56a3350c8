//! Resolves `source` and `templateFile` into the content that the server stores.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kraken_engine::model::{
    blob::{BLOB, BlobRef, CONTENT_BYTES_MAX},
    command::PROPOSAL_BYTES_MAX,
    expression::{self, DIALECT, INCLUDES},
    footprint::EXPANDED_BYTES_MAX,
    id::Name,
    inherit::PROFILE_KIND,
    manifest::NODE_KIND,
    nodeset,
    resource::{FILE_CONTENTS, TREE_SEPARATOR},
    template::has_markup,
    value::STRING_BYTES_MAX,
};
use kraken_types::{
    blob::{Blob, Digest},
    json::to_json,
};
use serde_json::{Value as Json, json};
use walkdir::{WalkDir, os::unix::MetadataExt as _};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    ignored::{IGNORE_FILE, Ignored},
    read_text, unreadable,
};
use crate::{
    document::{self, Document},
    parse,
};

/// The largest local file whose content goes into Cfg, in bytes.
pub(super) const INLINE_BYTES_MAX: u64 = 4 << 20;
/// Most bytes of manifests and sources that are kept in memory.
pub(super) const BUNDLE_BYTES_MAX: usize = PROPOSAL_BYTES_MAX * 4;
/// Most entries of one directory tree.
const TREE_ENTRIES_MAX: usize = 10_000;
/// The bit of a mode that lets every user read.
const OTHERS_READ: u32 = 0o004;
/// The settings of a tree that each of its entries gets.
const ENTRY_KEYS: [&str; 10] = [
    "state",
    "owner",
    "onDrift",
    "after",
    "notify",
    "notifyReload",
    "onLeave",
    "save",
    "when",
    "dialect",
];

/// Decides which local files go into Cfg, and collects the others.
#[derive(Debug)]
pub(super) struct Contents {
    /// A larger file becomes a blob.
    pub(super) inline_max: u64,
    /// The bytes of all smaller ones. Those past [`BUNDLE_BYTES_MAX`] are left out.
    pub(super) inlined: u64,
    pub(super) blobs: BTreeMap<PathBuf, Blob>,
}

impl Default for Contents {
    fn default() -> Self {
        Self { inline_max: INLINE_BYTES_MAX, inlined: 0, blobs: BTreeMap::new() }
    }
}

impl Contents {
    /// The key that gives a file resource the content of a local file.
    fn of(&mut self, path: &Path, has_expressions: bool) -> Result<Json, String> {
        let bytes = check_size(path, CONTENT_BYTES_MAX)?;
        if bytes <= self.inline_max {
            self.inlined += bytes;
            return if self.inlined > BUNDLE_BYTES_MAX as u64 {
                Ok(json!({}))
            } else {
                inline(path, has_expressions)
            };
        }
        let blob = if let Some(known) = self.blobs.get(path) {
            known.clone()
        } else {
            let digest = fs::File::open(path).and_then(Digest::of);
            Blob { digest: digest.map_err(|error| unreadable(path, error))?, bytes }
        };
        let named = BlobRef { sha256: blob.digest.to_string(), bytes: blob.bytes };
        self.blobs.insert(path.to_owned(), blob);
        Ok(json!({ BLOB: named.to_string() }))
    }
}

/// A file resource that names a local file or directory.
pub(super) struct Reference {
    document: Arc<Document>,
    /// The prefix of the resource's paths in the document.
    prefix: String,
    name: String,
    is_template: bool,
    /// The file that names it.
    manifest: PathBuf,
    pub(super) local: PathBuf,
    pub(super) line: u64,
}

impl Reference {
    /// Those of one file. It has none if it is invalid, which the server then reports.
    pub(super) fn all(file: &Path, text: &str) -> Vec<Self> {
        let trees = (text.contains("source") || text.contains("templateFile"))
            .then(|| parse::trees(text.as_bytes()).ok());
        // One at a time, so that documents about the same node are not expanded and joined.
        let trees = parse::manifests(trees.flatten().unwrap_or_default()).into_iter();
        let documents = trees
            .flat_map(|it| document::read_all(vec![it], EXPANDED_BYTES_MAX))
            .flat_map(|it| it.documents);
        let mut all = Vec::new();
        for document in documents.map(Arc::new) {
            let top = match document.kind.as_str() {
                NODE_KIND => "/files/",
                PROFILE_KIND => "/node/files/",
                _ => continue,
            };
            for (path, value) in document.cfg.starting_with(top) {
                if let Some((name, key @ ("source" | "templateFile"))) =
                    path.as_str()[top.len()..].split_once('/')
                    && let Some(local) = value.as_str()
                {
                    all.push(Self {
                        document: document.clone(),
                        prefix: format!("{top}{name}/"),
                        name: name.to_owned(),
                        is_template: key == "templateFile",
                        manifest: file.to_owned(),
                        local: file.with_file_name("").join(local),
                        line: document.typed.get(path).map_or(0, |it| it.place.line),
                    });
                }
            }
        }
        all
    }

    fn value(&self, key: &str) -> Option<Json> {
        self.document.cfg.get(&format!("{}{key}", self.prefix)).map(to_json)
    }

    fn has_expressions(&self) -> bool {
        expression::is_enabled(&self.document.cfg)
    }

    fn is_ansible(&self) -> bool {
        let cfg = &self.document.cfg;
        self.value(DIALECT).map_or(expression::is_ansible(cfg, "/"), |it| it == expression::ANSIBLE)
    }

    /// A document that adds the content to the same objects.
    pub(super) fn resolve(
        &self,
        contents: &mut Contents,
        warnings: &mut Vec<String>,
    ) -> Result<String, String> {
        // The output of `kraken get` has both the name of the source and its content.
        let is_resolved = FILE_CONTENTS.iter().any(|key| self.value(key).is_some());
        let files = if is_resolved && !self.local.exists() {
            json!({})
        } else if self.is_template {
            let source = template(&self.local)?;
            self.check_readers(&self.local)?;
            let mut file = json!({ "template": source });
            if self.is_ansible() && self.value(INCLUDES).is_none() {
                let includes = includes(&self.local, &source, |it| self.check_readers(it))?;
                if !includes.is_empty() {
                    file[INCLUDES] = includes.into();
                }
            }
            json!({ &self.name: file })
        } else if self.local.is_dir() {
            self.check_readers(&self.local)?;
            self.tree(contents, warnings)?
        } else {
            let file = contents.of(&self.local, self.has_expressions())?;
            self.check_readers(&self.local)?;
            json!({ &self.name: file })
        };
        let (kind, files) = (&self.document.kind, json!({ "files": files }));
        let cfg = if kind.as_str() == NODE_KIND { files } else { json!({ "node": files }) };
        let name = nodeset::fold(self.document.names.iter().map(Name::as_str));
        Ok(escape(&json!({ "kind": kind, "name": name, "cfg": cfg }).to_string()))
    }

    /// Refuses a private source unless the resource says who may read the copy. No mode is chosen
    /// for it: a checkout under a strict umask would make every file of a site private.
    fn check_readers(&self, local: &Path) -> Result<(), String> {
        let is_decided =
            self.value("mode").is_some() || self.value("state").is_some_and(|it| it == "ABSENT");
        let own = private_mode(local).map(|mode| (local.to_owned(), mode));
        match own.or_else(|| closed_folder(local, &self.manifest)).filter(|_| !is_decided) {
            Some((local, mode)) => Err(format!(
                "{} is private (mode {mode:04o}), and files/{} has no mode; set one, or run \
                 `chmod -R o+rX` on the source if every user may read it",
                local.display(),
                self.name
            )),
            None => Ok(()),
        }
    }

    /// The mode of an entry of a tree. A directory that all can read has none.
    fn entry_mode(&self, entry: &walkdir::Metadata) -> Option<u32> {
        // Git keeps no more of a mode than this.
        let usual = if entry.is_dir() || entry.mode() & 0o100 != 0 { 0o755 } else { 0o644 };
        if entry.mode() & OTHERS_READ != 0 {
            return entry.is_file().then_some(usual);
        }
        // In a tree that is private as a whole, the mode of the tree says who may read it.
        let declared = || u32::from_str_radix(self.value("mode")?.as_str()?, 8).ok();
        let allowed =
            private_mode(&self.local).map_or(entry.mode(), |_| declared().unwrap_or_default());
        (!entry.is_symlink()).then_some(usual & (allowed | 0o700))
    }

    /// A directory, and a resource for each entry below it.
    fn tree(&self, contents: &mut Contents, warnings: &mut Vec<String>) -> Result<Json, String> {
        if self.value(expression::FOR_EACH).is_some() {
            return Err("a directory as source cannot have forEach".to_owned());
        }
        let root = self.document.cfg.text(&format!("{}path", self.prefix)).unwrap_or(&self.name);
        let mut files = json!({ &self.name: { "directory": true } });
        let mut ignored = Ignored::default();
        let walk = WalkDir::new(&self.local).min_depth(1).into_iter().filter_entry(|it| {
            let is_own = [".git", IGNORE_FILE].iter().any(|name| it.file_name() == *name);
            !is_own && !ignored.contains(it.path())
        });
        for (count, entry) in (1..).zip(walk) {
            let entry = entry.map_err(|error| error.to_string())?;
            let (path, metadata) =
                (entry.path(), entry.metadata().map_err(|error| error.to_string())?);
            if count > TREE_ENTRIES_MAX {
                let why = format!("a tree is limited to {TREE_ENTRIES_MAX} entries");
                return Err(unreadable(&self.local, why));
            }
            let utf8 = |it: &Path| {
                it.to_str()
                    .map(str::to_owned)
                    .ok_or_else(|| unreadable(path, "a name is not UTF-8"))
            };
            let relative = utf8(path.strip_prefix(&self.local).unwrap_or(path))?;
            let mut file = if metadata.is_dir() {
                json!({ "directory": true })
            } else if metadata.is_symlink() {
                json!({ "link": utf8(&fs::read_link(path).map_err(|it| unreadable(path, it))?)? })
            } else {
                contents.of(path, self.has_expressions())?
            };
            file["path"] = format!("{}/{relative}", root.trim_end_matches('/')).into();
            let keys = ENTRY_KEYS.into_iter().chain(metadata.is_file().then_some("check"));
            for (key, value) in keys.filter_map(|it| Some((it, self.value(it)?))) {
                file[key] = value;
            }
            if let Some(mode) = self.entry_mode(&metadata) {
                file["mode"] = format!("{mode:04o}").into();
            }
            warnings.extend(editor_file(path).filter(|_| !metadata.is_dir()));
            let slug = entry
                .file_name()
                .to_string_lossy()
                .replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "_");
            files[format!(
                "{}{TREE_SEPARATOR}{slug:.32}-{:012x}",
                self.name,
                xxh3_64(relative.as_bytes()) >> 16
            )] = file;
        }
        ignored.finish().map(|()| files)
    }
}

/// The mode of a file or a directory that not every user can read.
fn private_mode(path: &Path) -> Option<u32> {
    fs::metadata(path)
        .ok()
        .map(|it| it.permissions().mode() & 0o7777)
        .filter(|it| it & OTHERS_READ == 0)
}

/// A folder above a source that not every user can enter, with its mode. Those that are above the
/// manifest too, such as a home, say nothing about this source.
fn closed_folder(source: &Path, manifest: &Path) -> Option<(PathBuf, u32)> {
    let (source, manifest) = (source.canonicalize().ok()?, manifest.canonicalize().ok()?);
    source.ancestors().skip(1).take_while(|it| !manifest.starts_with(it)).find_map(|folder| {
        let mode = fs::metadata(folder).ok()?.permissions().mode() & 0o7777;
        (mode & 0o001 == 0).then(|| (folder.to_owned(), mode))
    })
}

/// A warning if Vim or Emacs gives such a name to a swap, backup or lock file.
fn editor_file(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_string_lossy();
    let forms = [(".", ".swp"), (".", ".swo"), ("", "~"), ("#", "#"), (".#", "")];
    forms.iter().any(|(start, end)| name.starts_with(start) && name.ends_with(end)).then(|| {
        let path = path.display();
        format!("{path} looks like an editor's swap or backup file; delete it, or it is deployed")
    })
}

fn check_size(path: &Path, limit: u64) -> Result<u64, String> {
    match fs::metadata(path).map_err(|error| unreadable(path, error))? {
        it if !it.is_file() => Err(unreadable(path, "it is not a regular file")),
        it if it.len() > limit => Err(unreadable(
            path,
            format!("it has over {limit} bytes; ship it in a package or an image"),
        )),
        it => Ok(it.len()),
    }
}

fn template(path: &Path) -> Result<String, String> {
    check_size(path, STRING_BYTES_MAX as u64)?;
    let text = read_text(path)?;
    kraken_template::check(&text).map_err(|why| format!("{}, {why}", path.display()))?;
    Ok(text)
}

/// The files that a template names literally, and those that they name. They are searched beside
/// it, and in the folders `templates` and `files` of its role. One that is missing fails on
/// the node, if the template gets to it. `check` may refuse a file.
fn includes(
    path: &Path,
    source: &str,
    check: impl Fn(&Path) -> Result<(), String>,
) -> Result<serde_json::Map<String, Json>, String> {
    let templates = path.ancestors().find(|it| it.ends_with("templates"));
    let of_role = templates
        .into_iter()
        .flat_map(|it| [it.to_owned(), it.with_file_name("files"), it.with_file_name("")]);
    let folders: Vec<PathBuf> = [path.with_file_name("")].into_iter().chain(of_role).collect();
    let (mut found, mut open) = (serde_json::Map::new(), kraken_template::jinja::files(source));
    while let Some(name) = open.pop() {
        let mut all = folders.iter().map(|it| it.join(&name)).filter(|it| it.is_file());
        let Some(local) = all.next().filter(|_| !found.contains_key(&name)) else { continue };
        check_size(&local, STRING_BYTES_MAX as u64)?;
        check(&local)?;
        let text = read_text(&local)?;
        // Ansible's choice depends on the task and on the kind of lookup.
        if let Some(other) = all.find(|it| read_text(it).as_ref() != Ok(&text)) {
            let (local, other) = (local.display(), other.display());
            return Err(format!("{name} may mean {local} or {other}; rename one of them"));
        }
        open.extend(kraken_template::jinja::files(&text));
        found.insert(name, text.into());
    }
    Ok(found)
}

/// The bytes of a file, unchanged. In a profile with expressions, braces in `content` would be
/// evaluated.
fn inline(path: &Path, has_expressions: bool) -> Result<Json, String> {
    let is_literal = |text: &str| !(text.contains('\0') || has_expressions && has_markup(text));
    let bytes = fs::read(path).map_err(|error| unreadable(path, error))?;
    Ok(match str::from_utf8(&bytes) {
        Ok(text) if text.len() <= STRING_BYTES_MAX && is_literal(text) => {
            json!({ "content": text })
        }
        _ => {
            let chunks = bytes.chunks(STRING_BYTES_MAX / 4 * 3).map(|it| STANDARD.encode(it));
            json!({ "base64": chunks.collect::<Vec<_>>() })
        }
    })
}

/// Escapes the characters that JSON allows in a string and YAML does not.
fn escape(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        if c.is_control()
            || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
        {
            write!(escaped, "\\u{:04x}", u32::from(c)).unwrap_or_default();
        } else {
            escaped.push(c);
        }
    }
    escaped
}
