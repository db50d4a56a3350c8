//! Translates an Ansible inventory and playbook into a site folder in observe mode.
//!
//! Conditions, loops and variables stay expressions, which the nodes evaluate. The import evaluates
//! them too, for its hosts on each known distribution, but only to find files and to choose between
//! a native type and Ansible's own module. What it cannot translate becomes a leftover.

mod emitter;
mod handlers;
mod inventory;
mod loader;
mod native;
mod play;
mod resource;
mod samples;
mod site;
mod task;
#[cfg(test)]
mod tests;
mod variables;
mod walk;
mod yaml;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::{Path, PathBuf},
};

use kraken_engine::plan::catalog::Catalog;

use self::{inventory::Inventory, loader::Loader, play::Play, walk::Walk, yaml::Yaml};
use crate::validation::{Meaning, Sense};

/// The deepest nesting of playbooks, roles, blocks and included tasks.
const INCLUDE_DEPTH_MAX: usize = 32;

/// What is imported.
#[derive(Debug)]
pub struct Input {
    /// The playbook.
    pub playbook: PathBuf,
    /// The files or folders of the inventory.
    pub inventories: Vec<PathBuf>,
    /// Where roles and collections are, besides the playbook's folder.
    pub search_paths: Vec<PathBuf>,
    /// Whether the files that are encrypted as a whole have only variables named `vault_*`.
    pub has_vault_names: bool,
}

/// A line of the input, and what the import says about it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Remark {
    /// The file.
    pub file: PathBuf,
    /// The line.
    pub line: u64,
    /// The cause, or what to do.
    pub text: String,
}

/// A site folder, and what it lacks.
#[derive(Debug, Default)]
pub struct Imported {
    /// The content of each file, by its path in the folder.
    pub files: BTreeMap<PathBuf, Vec<u8>>,
    /// What was not translated.
    pub leftovers: BTreeSet<Remark>,
    /// What was translated, and needs attention.
    pub warnings: BTreeSet<Remark>,
    /// The secrets that stand for vault values, by name.
    pub secrets: BTreeMap<String, Remark>,
    /// The tasks that change a machine, by file and line.
    pub tasks: BTreeMap<(PathBuf, u64), Translation>,
}

/// What has become of a task. The later variants count if it was met several times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Translation {
    /// It is a resource of a native type, or needs none.
    Native,
    /// It is a resource that runs Ansible's module.
    Module,
    /// It was not translated.
    Leftover,
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.file.display(), self.line, self.text)
    }
}

impl Remark {
    fn new(file: &Path, line: u64, text: impl Into<String>) -> Self {
        Self { file: file.to_owned(), line, text: text.into() }
    }
}

/// The plays of a playbook and of those that it imports, each with its file.
fn plays(loader: &mut Loader, file: &Path, depth: usize) -> Result<Vec<(PathBuf, Yaml)>, String> {
    let (playbook, mut all) = (loader.load(file)?, Vec::new());
    if playbook.items().is_empty() || depth > INCLUDE_DEPTH_MAX {
        return Err(format!("{} is no playbook: it needs a list of plays", file.display()));
    }
    for play in playbook.items() {
        let imported = play.get("import_playbook").or(play.get("ansible.builtin.import_playbook"));
        match imported.map(Yaml::literal) {
            None if play.get("hosts").is_none() => {
                return Err(Remark::new(
                    file,
                    play.line,
                    "a play needs hosts; is this a playbook?",
                )
                .to_string());
            }
            None => all.push((file.to_owned(), play.clone())),
            Some(Some(name)) if play.get("when").or(play.get("vars")).is_none() => {
                all.extend(plays(loader, &file.with_file_name(name), depth + 1)?);
            }
            Some(_) => {
                let why = "import_playbook with a computed name, a condition or variables";
                loader.out.leftovers.insert(Remark::new(file, play.line, why));
            }
        }
    }
    Ok(all)
}

/// What each play gets from Ansible itself and from `ansible.cfg`.
struct Given {
    variables: Yaml,
    keywords: Yaml,
}

/// Reads `ansible.cfg`. Fails for a setting that changes what tasks mean.
fn configured(files: &[PathBuf], out: &mut Imported) -> Result<Given, String> {
    let variables = Yaml::map([("ansible_check_mode", false.into())]);
    let mut given = Given { variables, keywords: Yaml::default() };
    let Some(file) = files.iter().find(|it| it.is_file()) else { return Ok(given) };
    let mut is_escalation = false;
    for (line, text) in (1..).zip(loader::read_text(file)?.lines()) {
        if text.starts_with('[') {
            is_escalation = text.starts_with("[privilege_escalation]");
        }
        let Some((key, value)) = text.split_once(['=', ':']) else { continue };
        let (key, value) = (key.trim(), value.split(" ;").next().unwrap_or_default().trim());
        let flag = Yaml::from(value).flag();
        match key {
            "ansible_managed" if !value.contains(['{', '%', '"', '\'']) => {
                given.variables.set(key, value.into());
            }
            "become" | "become_user" if is_escalation => given.keywords.set(key, value.into()),
            "remote_user" => given.keywords.set(key, value.into()),
            "any_errors_fatal" if flag != Some(false) => {
                out.warnings.insert(Remark::new(file, line, walk::dropped_pace(key)));
            }
            "hash_behaviour" if value == "replace" => {}
            "private_role_vars" if flag == Some(false) => {}
            "error_on_undefined_vars" if flag == Some(true) => {}
            "ansible_managed"
            | "hash_behaviour"
            | "private_role_vars"
            | "precedence"
            | "error_on_undefined_vars" => {
                let why = format!(
                    "the import cannot follow this {key}; make the playbook work without it"
                );
                return Err(Remark::new(file, line, why).to_string());
            }
            _ => {}
        }
    }
    Ok(given)
}

/// Translates a playbook for an inventory. Native resources are checked against the catalog.
pub fn import(input: &Input, catalog: &Catalog, meaning: Meaning) -> Result<Imported, String> {
    let config = [PathBuf::from("ansible.cfg"), input.playbook.with_file_name("ansible.cfg")];
    let mut loader = Loader::default();
    let given = configured(&config, &mut loader.out)?;
    let inventory =
        Inventory::read(&mut loader, &input.inventories, &input.playbook.with_file_name(""))?;
    let (sense, mut done) = (Sense { catalog, meaning, store: None }, Vec::<Play>::new());
    for (file, written) in plays(&mut loader, &input.playbook, 0)? {
        let play = match Play::new(&inventory, (&file, &written), &done) {
            Ok(play) => play,
            Err(why) => {
                loader.out.leftovers.insert(Remark::new(
                    &file,
                    written.line,
                    format!("the play: {why}"),
                ));
                continue;
            }
        };
        let (search_paths, earlier) = (&input.search_paths, &done);
        let walk =
            Walk { loader: &mut loader, inventory: &inventory, sense, search_paths, earlier, play };
        done.push(walk.run(&file, &written, &given));
    }
    if let Some(file) = loader.encrypted.first().filter(|_| !input.has_vault_names) {
        let why = "the file is encrypted, and may override any variable. If such files have only \
                   variables named vault_*, add --vault-names; otherwise encrypt single values with \
                   `ansible-vault encrypt_string`";
        return Err(Remark::new(file, 1, why).to_string());
    }
    let playbook = input.playbook.file_name().unwrap_or_default().to_string_lossy();
    site::write(&playbook, &inventory, &done, &mut loader.out);
    Ok(loader.out)
}
