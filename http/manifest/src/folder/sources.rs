//! Resolves `source` and `templateFile` into the content that the server stores.

use std::{
    fmt::Write as _,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kraken_engine::model::{
    command::PROPOSAL_BYTES_MAX,
    expression::{self, DIALECT, INCLUDES},
    footprint::EXPANDED_BYTES_MAX,
    id::Name,
    inherit::PROFILE_KIND,
    manifest::NODE_KIND,
    nodeset,
    resource::{FILE_CONTENTS, TREE_SEPARATOR},
    value::STRING_BYTES_MAX,
};
use kraken_types::json::to_json;
use serde_json::{Value as Json, json};
use walkdir::WalkDir;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    ignored::{IGNORE_FILE, Ignored},
    read_text, unreadable,
};
use crate::{
    document::{self, Document},
    parse,
};

/// The largest local file, in bytes.
const SOURCE_BYTES_MAX: u64 = 4 << 20;
/// Most entries of one directory tree.
const TREE_ENTRIES_MAX: usize = 10_000;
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

/// A file resource that names a local file or directory.
pub(super) struct Reference {
    document: Arc<Document>,
    /// The prefix of the resource's paths in the document.
    prefix: String,
    name: String,
    is_template: bool,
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

    fn is_ansible(&self) -> bool {
        let cfg = &self.document.cfg;
        self.value(DIALECT).map_or(expression::is_ansible(cfg, "/"), |it| it == expression::ANSIBLE)
    }

    /// A document that adds the content to the same objects.
    pub(super) fn resolve(&self, warnings: &mut Vec<String>) -> Result<String, String> {
        // The output of `kraken get` has both the name of the source and its content.
        let is_resolved = FILE_CONTENTS.iter().any(|key| self.value(key).is_some());
        let files = if is_resolved && !self.local.exists() {
            json!({})
        } else if self.is_template {
            let source = template(&self.local)?;
            let mut file = json!({ "template": source });
            if self.is_ansible() && self.value(INCLUDES).is_none() {
                let includes = includes(&self.local, &source)?;
                if !includes.is_empty() {
                    file[INCLUDES] = includes.into();
                }
            }
            json!({ &self.name: file })
        } else if self.local.is_dir() {
            self.tree(warnings)?
        } else {
            json!({ &self.name: content(&self.local)? })
        };
        let (kind, files) = (&self.document.kind, json!({ "files": files }));
        let cfg = if kind.as_str() == NODE_KIND { files } else { json!({ "node": files }) };
        let name = nodeset::fold(self.document.names.iter().map(Name::as_str));
        Ok(escape(&json!({ "kind": kind, "name": name, "cfg": cfg }).to_string()))
    }

    /// A directory, and a resource for each entry below it.
    fn tree(&self, warnings: &mut Vec<String>) -> Result<Json, String> {
        if self.value(expression::FOR_EACH).is_some() {
            return Err("a directory as source cannot have forEach".to_owned());
        }
        let root = self.document.cfg.text(&format!("{}path", self.prefix)).unwrap_or(&self.name);
        let (mut files, mut bytes) = (json!({ &self.name: { "directory": true } }), 0);
        let mut ignored = Ignored::default();
        let walk = WalkDir::new(&self.local).min_depth(1).into_iter().filter_entry(|it| {
            let is_own = [".git", IGNORE_FILE].iter().any(|name| it.file_name() == *name);
            !is_own && !ignored.contains(it.path())
        });
        for (count, entry) in (1..).zip(walk) {
            let entry = entry.map_err(|error| error.to_string())?;
            let (path, metadata) =
                (entry.path(), entry.metadata().map_err(|error| error.to_string())?);
            bytes += if metadata.is_file() { metadata.len() } else { 0 };
            if count > TREE_ENTRIES_MAX || bytes > PROPOSAL_BYTES_MAX as u64 {
                let why = format!(
                    "a tree is limited to {TREE_ENTRIES_MAX} entries and {PROPOSAL_BYTES_MAX} bytes"
                );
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
                content(path)?
            };
            file["path"] = format!("{}/{relative}", root.trim_end_matches('/')).into();
            let keys = ENTRY_KEYS.into_iter().chain(metadata.is_file().then_some("check"));
            for (key, value) in keys.filter_map(|it| Some((it, self.value(it)?))) {
                file[key] = value;
            }
            if metadata.is_file() {
                // Git keeps no more of a mode than this.
                file["mode"] = if metadata.mode() & 0o100 == 0 { "0644" } else { "0755" }.into();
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

/// A warning if Vim or Emacs gives such a name to a swap, backup or lock file.
fn editor_file(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_string_lossy();
    let forms = [(".", ".swp"), (".", ".swo"), ("", "~"), ("#", "#"), (".#", "")];
    forms.iter().any(|(start, end)| name.starts_with(start) && name.ends_with(end)).then(|| {
        let path = path.display();
        format!("{path} looks like an editor's swap or backup file; delete it, or it is deployed")
    })
}

fn check_size(path: &Path, limit: u64) -> Result<(), String> {
    match fs::metadata(path).map_err(|error| unreadable(path, error))? {
        it if !it.is_file() => Err(unreadable(path, "it is not a regular file")),
        it if it.len() > limit => Err(unreadable(
            path,
            format!("it has over {limit} bytes; ship it in a package or an image"),
        )),
        _ => Ok(()),
    }
}

fn template(path: &Path) -> Result<String, String> {
    check_size(path, STRING_BYTES_MAX as u64)?;
    let text = read_text(path)?;
    kraken_template::check(&text).map_err(|why| format!("{}, {why}", path.display()))?;
    Ok(text)
}

/// The files that a template names literally, and those that they name. They are searched beside
/// it, and in the folders `templates` and `files` of its role. One that is missing fails on the node,
/// if the template gets to it.
fn includes(path: &Path, source: &str) -> Result<serde_json::Map<String, Json>, String> {
    let templates = path.ancestors().find(|it| it.ends_with("templates"));
    let of_role = templates
        .into_iter()
        .flat_map(|it| [it.to_owned(), it.with_file_name("files"), it.with_file_name("")]);
    let folders: Vec<PathBuf> = [path.with_file_name("")].into_iter().chain(of_role).collect();
    let (mut found, mut open) = (serde_json::Map::new(), kraken_template::jinja::files(source));
    while let Some(name) = open.pop() {
        let local = folders.iter().map(|it| it.join(&name)).find(|it| it.is_file());
        let Some(local) = local.filter(|_| !found.contains_key(&name)) else { continue };
        check_size(&local, STRING_BYTES_MAX as u64)?;
        let text = read_text(&local)?;
        open.extend(kraken_template::jinja::files(&text));
        found.insert(name, text.into());
    }
    Ok(found)
}

/// The bytes of a file, unchanged.
fn content(path: &Path) -> Result<Json, String> {
    check_size(path, SOURCE_BYTES_MAX)?;
    let bytes = fs::read(path).map_err(|error| unreadable(path, error))?;
    Ok(match str::from_utf8(&bytes) {
        Ok(text) if text.len() <= STRING_BYTES_MAX && !text.contains('\0') => {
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
