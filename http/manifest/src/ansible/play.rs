//! What has become of one play so far, and which variables its resources read.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use kraken_engine::model::template::{has_markup, tags};
use kraken_template::jinja;

use super::{
    inventory::Inventory,
    resource::{Resource, slug},
    task::{Context, Task},
    variables::{Definition, Level, Variables, Version, braces, expression, owner},
    yaml::Yaml,
};

/// Ansible runs handlers in this order, after those of the listed roles.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HandlerSource {
    Play,
    ImportedRole,
    IncludedRole,
}

#[derive(Default)]
pub(super) struct Play {
    /// The name of its profile.
    pub(super) name: String,
    pub(super) hosts: BTreeSet<String>,
    /// The label that its hosts have.
    pub(super) label: String,
    pub(super) variables: Variables,
    /// The version of each variable that its resources read. A node can have only one.
    pub(super) read: BTreeMap<String, Version>,
    pub(super) resources: Vec<Resource>,
    pub(super) handlers: Vec<(Task, Context)>,
    /// The indexes of those that do not come from a listed role, each with where it comes from.
    pub(super) handler_sources: BTreeMap<usize, HandlerSource>,
    /// How many resources it had each time that Ansible runs the notified handlers.
    pub(super) flushes: Vec<usize>,
    /// The roles that have run, each with its entry in the play.
    pub(super) roles: Vec<(PathBuf, Yaml)>,
    /// The variables that fail on a node where an `assert` or a `fail` so far ends the play.
    pub(super) guards: Vec<String>,
    /// The file and line of each leftover so far that would run.
    pub(super) missing: Vec<(PathBuf, u64)>,
    /// Why no further task can be translated.
    pub(super) end: Option<String>,
    /// Whether a warning has said that its tasks now run as root.
    pub(super) has_warned_of_user: bool,
    /// How many scopes and helper variables it has.
    pub(super) counter: usize,
}

/// What some templates read, also through variables.
#[derive(Default)]
pub(super) struct Reads {
    pub(super) versions: BTreeMap<String, Version>,
    /// The files that they include or look up.
    pub(super) files: BTreeSet<String>,
    /// What Kraken would refuse in them.
    pub(super) unsupported: BTreeSet<String>,
}

impl Reads {
    pub(super) fn has_facts(&self) -> bool {
        self.versions.keys().any(|it| it.starts_with("ansible_"))
    }

    pub(super) fn has_secrets(&self) -> bool {
        self.versions.contains_key("secret")
    }

    /// Whether they read nothing but facts.
    pub(super) fn has_only_facts(&self) -> bool {
        self.versions.iter().all(|it| it.0.starts_with("ansible_") && it.1.is_empty())
    }
}

impl Play {
    pub(super) fn new(
        inventory: &Inventory,
        (file, written): (&Path, &Yaml),
        earlier: &[Self],
    ) -> Result<Self, String> {
        let pattern = written.get("hosts").map_or_default(Yaml::strings).join(",");
        let hosts = inventory.select(&pattern)?;
        let stem = file.file_stem().unwrap_or_default().to_string_lossy();
        let mut name = format!("{:.24}-{:.24}", slug(&stem), slug(&pattern));
        if earlier.iter().any(|it| it.name == name) {
            name = format!("{name}-{}", earlier.len() + 1);
        }
        let is_group = inventory.members.contains_key(&pattern);
        let label = if is_group { format!("group.{pattern}") } else { format!("play.{name}") };
        let mut this = Self { name, hosts, label, ..Self::default() };
        // Helper variables are numbered through all plays, which may share nodes.
        this.counter = earlier.last().map_or(0, |it| it.counter);
        for other in earlier.iter().filter(|it| !it.hosts.is_disjoint(&this.hosts)) {
            for (name, all) in &other.variables.0 {
                for mut it in all.iter().filter(|it| it.is_lasting()).cloned() {
                    if !other.hosts.is_superset(&this.hosts) {
                        it.value =
                            Err("an earlier play sets for only some of these hosts".to_owned());
                    }
                    this.variables.define(name, it);
                }
            }
        }
        Ok(this)
    }

    pub(super) fn flush(&mut self) {
        self.flushes.push(self.resources.len());
    }

    /// A value as an expression. One that is no simple expression gets a variable of its own.
    pub(super) fn expression(&mut self, value: &Yaml) -> String {
        expression(value).unwrap_or_else(|| self.helper("value", value.clone()))
    }

    /// The name of a new variable with this value.
    pub(super) fn helper(&mut self, what: &str, value: Yaml) -> String {
        self.counter += 1;
        let name = format!("imported_{what}_{}", self.counter);
        let definition =
            Definition { level: Level::Fact, condition: None, value: Ok(value), scope: None };
        self.variables.define(&name, definition);
        name
    }

    /// Several conditions as one that can stand within `{{ }}`.
    pub(super) fn condition(&mut self, all: &[String]) -> Option<String> {
        let all: Vec<String> = all.iter().map(|it| super::variables::grouped(it)).collect();
        let whole = (!all.is_empty()).then(|| all.join(" and "))?;
        let template = if whole.contains('\\') {
            format!("{{% set holds = {whole} %}}{{{{ holds }}}}")
        } else {
            braces(&whole)
        };
        let is_same =
            |it: &Definition| it.value.as_ref().ok().and_then(Yaml::as_str) == Some(&template);
        let mut known = self.variables.0.iter().filter(|it| it.0.starts_with("imported_if_"));
        let known = known.find(|it| it.1.iter().any(is_same)).map(|it| it.0.clone());
        Some(known.unwrap_or_else(|| self.helper("if", template.into())))
    }

    /// The variables that a template may read by a computed name, as in `vars['port_' ~ name]`:
    /// those that contain a word of its strings, or all if it has no such string.
    fn computed_names(&self, source: &str, names: &BTreeSet<String>) -> Vec<String> {
        let is_lookup = ["vars'", "vars\""].iter().any(|it| source.contains(it));
        if !is_lookup && !names.contains("vars") && !names.contains("hostvars") {
            return Vec::new();
        }
        let code = tags(source);
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
        let words: BTreeSet<&str> =
            words.filter(|it| it.len() > 2 && !names.contains(*it)).collect();
        let all = || self.variables.0.keys().filter(|it| !it.starts_with("imported_"));
        let is_part = |word: &str| word.starts_with('_') || word.ends_with('_');
        let is_named =
            |name: &&String| words.iter().any(|it| name == it || is_part(it) && name.contains(it));
        let is_open = (is_lookup || names.contains("vars")) && !all().any(|it| is_named(&it));
        all().filter(|it| is_open || is_named(it)).cloned().collect()
    }

    /// Follows some templates through the variables. Fails if one of those is unknown.
    pub(super) fn reads(
        &self,
        inventory: &Inventory,
        mut open: Vec<String>,
    ) -> Result<Reads, String> {
        let mut reads = Reads::default();
        while let Some(source) = open.pop() {
            if !has_markup(&source) && !source.starts_with("#jinja2:") {
                continue;
            }
            let mut uses = jinja::uses(&source)
                .map_err(|why| format!("a template of it is invalid: {why}"))?;
            uses.names.extend(self.computed_names(&source, &uses.names));
            reads.files.extend(uses.files);
            reads.unsupported.extend(uses.unsupported);
            for name in uses.names {
                let name =
                    owner(&name).filter(|it| self.variables.0.contains_key(*it)).unwrap_or(&name);
                if reads.versions.contains_key(name) {
                    continue;
                }
                let version = self.variables.version(name);
                for it in &version {
                    let value = it
                        .value
                        .as_ref()
                        .map_err(|why| format!("it depends on {name}, which {why}"))?;
                    open.extend(value.strings().into_iter().map(str::to_owned));
                    open.extend(it.condition.as_deref().map(braces));
                }
                open.extend(inventory.values(name).flat_map(Yaml::strings).map(str::to_owned));
                reads.versions.insert(name.to_owned(), version);
            }
        }
        Ok(reads)
    }

    /// Fails if a node would need another value of a variable than for the resources so far.
    pub(super) fn check(&self, reads: &Reads, earlier: &[Self]) -> Result<(), String> {
        let plays = earlier.iter().filter(|it| !it.hosts.is_disjoint(&self.hosts)).chain([self]);
        for play in plays {
            let differs =
                |it: &(&String, &Version)| play.read.get(it.0).is_some_and(|read| read != it.1);
            if let Some((name, _)) = reads.versions.iter().find(differs) {
                return Err(format!(
                    "{name} has another value here than for an earlier task; give it two names"
                ));
            }
        }
        Ok(())
    }
}
