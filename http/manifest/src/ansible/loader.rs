//! Reads Ansible's YAML files. Unlike a manifest, they may repeat a key and have Ansible's tags.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use kraken_os::text;
use serde_json::Value as Json;

use super::{
    Imported, Remark,
    resource::slug,
    yaml::{Kind, Yaml},
};
use crate::parse::{
    tree::{Node, Tree},
    yaml::{Dialect, read_as},
    yaml11,
};

const VAULT_HEADER: &str = "$ANSIBLE_VAULT;";

#[derive(Default)]
pub(super) struct Loader {
    pub(super) out: Imported,
    /// The files that are encrypted as a whole.
    pub(super) encrypted: BTreeSet<PathBuf>,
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

fn scalar(text: &str, is_typed: bool, line: u64) -> Result<Yaml, (u64, String)> {
    let kind =
        if is_typed { plain(text).map_err(|why| (line, why))? } else { Kind::Text(text.into()) };
    Ok(Yaml { kind, line, comment: None })
}

/// Of the values of a repeated key, the last wins.
fn convert(tree: &Tree) -> Result<Yaml, (u64, String)> {
    let line = tree.place.line;
    let value = match &tree.node {
        Node::Empty | Node::Null => Yaml::default(),
        Node::Scalar(it) => scalar(it.as_typed(), it.typed.is_some(), line)?,
        Node::List(items) => items.iter().map(convert).collect::<Result<_, _>>()?,
        Node::Map(entries) => {
            let mut map = Yaml::from(Kind::Map(Vec::new()));
            for (key, value) in entries {
                map.set(scalar(&key.text, key.is_typed, key.place.line)?, convert(value)?);
            }
            map
        }
    };
    Ok(Yaml { line, ..value })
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
        let mut vault = |key: &str, line| self.secret(key, file, line);
        let trees = read_as(text, Dialect::Ansible(&mut vault)).map_err(|faults| {
            faults.into_iter().next().map_or_default(|it| (it.line.unwrap_or_default(), it.why))
        })?;
        let mut documents = trees.iter().map(convert).collect::<Result<Vec<_>, _>>()?.into_iter();
        let first = documents.next().unwrap_or_default();
        match documents.find(|it| it.kind != Kind::Null) {
            Some(second) => Err((second.line, "a second document is not supported".to_owned())),
            None => Ok(first),
        }
    }
}
