//! Reads Ansible's YAML files. Unlike a manifest, they may repeat a key and have Ansible's tags.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use granit_parser::{Event, Parser, Tag, options};
use kraken_engine::model::template::has_markup;
use kraken_os::text;
use serde_json::Value as Json;

use super::{
    Imported, Remark,
    resource::slug,
    yaml::{Kind, Yaml},
};
use crate::parse::{
    syntax,
    yaml::{DEPTH_MAX, NODES_MAX},
    yaml11,
};

const VAULT_HEADER: &str = "$ANSIBLE_VAULT;";

#[derive(Default)]
pub(super) struct Loader {
    pub(super) out: Imported,
    /// The files that are encrypted as a whole.
    pub(super) encrypted: BTreeSet<PathBuf>,
}

/// A list or a map that has begun. The keys and values of a map alternate.
struct Open {
    items: Vec<Yaml>,
    line: u64,
    anchor: usize,
    /// How many values the file had before it.
    before: usize,
    is_unsafe: bool,
}

pub(super) fn read_text(path: &Path) -> Result<String, String> {
    let bytes =
        fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    text::read(&bytes).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

pub(super) fn is_encrypted(bytes: &[u8]) -> bool {
    bytes.starts_with(VAULT_HEADER.as_bytes())
}

/// The entries of a folder, in order of name.
pub(super) fn list(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder.join(".")).into_iter().flatten().flatten();
    let names: BTreeSet<_> = entries.map(|it| it.file_name()).collect();
    let visible = names.into_iter().filter(|it| !it.as_encoded_bytes().starts_with(b"."));
    visible.map(|it| folder.join(it)).collect()
}

/// The files of variables that a name without an extension stands for: one, or those of a folder.
pub(super) fn variable_files(base: &Path) -> Vec<PathBuf> {
    const EXTENSIONS: [&str; 4] = ["", ".yml", ".yaml", ".json"];
    let named = EXTENSIONS.iter().map(|it| PathBuf::from(format!("{}{it}", base.display())));
    let Some(found) = named.into_iter().find(|it| it.exists()) else { return Vec::new() };
    let walk = walkdir::WalkDir::new(&found).follow_links(true).sort_by_file_name().into_iter();
    let walk = walk.filter_entry(|it| {
        let name = it.file_name().to_string_lossy();
        let extension = name.rfind('.').map_or("", |at| &name[at..]);
        it.depth() == 0
            || !name.starts_with('.') && !name.ends_with('~') && EXTENSIONS.contains(&extension)
    });
    walk.flatten().filter(|it| it.file_type().is_file()).map(walkdir::DirEntry::into_path).collect()
}

fn plain(typed: &str) -> Result<Kind, String> {
    if matches!(typed, "" | "~" | "null" | "Null" | "NULL") {
        return Ok(Kind::Null);
    }
    Ok(match yaml11::read(typed)? {
        Json::Bool(truth) => Kind::Bool(truth),
        Json::Number(it) => {
            it.as_i64().map_or(Kind::Float(it.as_f64().unwrap_or_default()), Kind::Int)
        }
        _ => Kind::Text(typed.to_owned()),
    })
}

/// A map from its keys and values. Merged keys come first, and a later value replaces an earlier.
fn to_map(items: Vec<Yaml>) -> Yaml {
    let (merges, own): (Vec<_>, Vec<_>) =
        items.as_chunks::<2>().0.iter().partition(|it| it[0].as_str() == Some("<<"));
    let mut map = Yaml::from(Kind::Map(Vec::new()));
    for source in merges.iter().flat_map(|it| it[1].listed().iter().rev()) {
        let Kind::Map(all) = &source.kind else { continue };
        for (key, value) in all {
            map.set(key.clone(), value.clone());
        }
    }
    for it in own {
        map.set(it[0].clone(), it[1].clone());
    }
    map
}

fn tag_name(tag: Option<&Tag>) -> String {
    tag.map_or_default(|it| it.original().clone())
}

impl Loader {
    /// A file with one document. One that is encrypted is recorded, and counts as empty.
    pub(super) fn load(&mut self, file: &Path) -> Result<Yaml, String> {
        let text = read_text(file)?;
        if is_encrypted(text.as_bytes()) {
            self.encrypted.insert(file.to_owned());
            return Ok(Yaml::default());
        }
        self.parse(file, &text).map_err(|(line, why)| Remark::new(file, line, why).to_string())
    }

    /// The variables of several files; later ones win.
    pub(super) fn variables(&mut self, files: &[PathBuf]) -> Result<Yaml, String> {
        let mut all = Yaml::default();
        for file in files {
            let own = self.load(file)?;
            if !own.is_map() && own.kind != Kind::Null {
                return Err(Remark::new(file, own.line, "variables must be a map").to_string());
            }
            own.entries().for_each(|(name, it)| all.set(name, it.clone()));
        }
        Ok(all)
    }

    /// The template that stands for a vault value.
    pub(super) fn secret(&mut self, variable: &str, file: &Path, line: u64) -> String {
        let (place, base) = (Remark::new(file, line, variable), slug(variable).replace('_', "-"));
        let names = (1..).map(|it| if it == 1 { base.clone() } else { format!("{base}-{it}") });
        let mut names = names.take(self.out.secrets.len() + 1);
        let name = names.find(|it| self.out.secrets.get(it).is_none_or(|it| *it == place));
        let name = name.unwrap_or_default();
        self.out.secrets.insert(name.clone(), place);
        format!("{{{{ secret('{name}') }}}}")
    }

    fn parse(&mut self, file: &Path, text: &str) -> Result<Yaml, (u64, String)> {
        let (mut open, mut anchors) = (Vec::<Open>::new(), BTreeMap::<usize, (Yaml, usize)>::new());
        let (mut document, mut count) = (None, 0);
        for next in Parser::new_from_str_with_options(text, options! { emit_comments: false }) {
            let (event, span) =
                next.map_err(|it| (it.marker().line() as u64, syntax::cause(it.kind())))?;
            let (line, is_unsafe) =
                (span.start.line() as u64, open.last().is_some_and(|it| it.is_unsafe));
            let (value, anchor, before) = match event {
                Event::Scalar { value: typed, style, anchor_id: anchor, tag, .. } => {
                    let typed = if span.is_empty() && style.is_plain() { "" } else { &*typed };
                    let kind = match &*tag_name(tag.as_deref()) {
                        "!vault" => {
                            let key = open.iter().rev().find_map(|it| it.items.last()?.as_str());
                            Kind::Text(self.secret(key.unwrap_or("vault"), file, line))
                        }
                        tag if (is_unsafe || tag == "!unsafe") && has_markup(typed) => {
                            Kind::Text(typed.replace('{', "{{ '{' }}"))
                        }
                        "" if style.is_plain() => plain(typed).map_err(|why| (line, why))?,
                        "!!int" | "!!bool" | "!!null" => plain(typed).map_err(|why| (line, why))?,
                        "" | "!unsafe" | "!!str" => Kind::Text(typed.to_owned()),
                        other => return Err((line, format!("the tag {other} is not supported"))),
                    };
                    (Yaml { kind, line, comment: None }, anchor, count)
                }
                Event::SequenceStart { anchor_id: anchor, tag, .. }
                | Event::MappingStart { anchor_id: anchor, tag, .. } => {
                    let is_unsafe = is_unsafe || tag_name(tag.as_deref()) == "!unsafe";
                    open.push(Open { items: Vec::new(), line, anchor, before: count, is_unsafe });
                    if open.len() > DEPTH_MAX {
                        return Err((line, format!("it is nested deeper than {DEPTH_MAX} levels")));
                    }
                    continue;
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                    let Some(Open { items, line, anchor, before, .. }) = open.pop() else {
                        continue;
                    };
                    let is_map = matches!(event, Event::MappingEnd { .. });
                    let value = if is_map { to_map(items) } else { Yaml::from_iter(items) };
                    (Yaml { line, ..value }, anchor, before)
                }
                Event::Alias { anchor_id: anchor, .. } => {
                    let (value, size) = anchors.get(&anchor).cloned().unwrap_or_default();
                    count += size;
                    (value, 0, count)
                }
                _ => continue,
            };
            count += 1;
            if count > NODES_MAX {
                return Err((line, format!("it is limited to {NODES_MAX} keys and values")));
            }
            anchors.extend((anchor != 0).then(|| (anchor, (value.clone(), count - before))));
            match open.last_mut() {
                Some(outer) => outer.items.push(value),
                None if document.is_none() => document = Some(value),
                None if value.kind == Kind::Null => {}
                None => return Err((line, "a second document is not supported".to_owned())),
            }
        }
        Ok(document.unwrap_or_default())
    }
}
