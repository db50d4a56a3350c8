//! What a template depends on, found by scanning its source. Members of different releases must
//! agree on this, so it does not use the template library.

pub mod ansible;
mod inputs;
mod queries;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::{ansible::READS, queries::tags};
pub(crate) use self::{inputs::Inputs, queries::NodeQueries};
use crate::model::{
    batch,
    data::Tag,
    dsc::Dsc,
    expression,
    id::Name,
    nodeset,
    object::{Labels, Object},
    resource,
    schema::Schema,
    state::State,
    status::{PhaseName, Status},
};

/// The key of a file that holds a digest of its template's inputs, then the labels that it may
/// read and the versions of the node list and of its secrets. It is part of the file's spec, so
/// the file is outdated when an input changes.
pub const CONTEXT: &str = "context";

/// What `nodes()` exposes of a node.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeEntry {
    /// Its name.
    pub name: Name,
    /// Its labels.
    pub labels: Labels,
    /// Its declared IPv4 addresses, first those that it can boot from; if it has none, the reported
    /// ones.
    pub addresses: Vec<String>,
    /// The declared ones by interface.
    #[serde(default)]
    pub interfaces: BTreeMap<String, String>,
    /// Its hardware, once it has reported that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hardware: Option<Hardware>,
}

/// What a batch scheduler has to know of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Hardware {
    /// The processors that are online.
    pub cpus: u64,
    /// The memory that its kernel manages.
    pub memory_mib: u64,
    /// Vendor and device of each graphics processor, as `10de:20b0`.
    pub gpus: Vec<String>,
}

impl Hardware {
    fn of(dsc: &Dsc) -> Option<Self> {
        let count = |path| u64::try_from(dsc.value(path)?.as_int()?).ok();
        let ids = dsc.section("/host/gpus/").filter_map(|it| it.1.value.as_ref()?.as_str());
        // A node must not get arbitrary text into the files of other nodes.
        let is_id =
            |it: &&str| it.len() == 9 && it.chars().all(|c| c.is_ascii_hexdigit() || c == ':');
        Some(Self {
            cpus: count("/host/cpu/count")?,
            memory_mib: count("/host/memory/totalBytes")? >> 20,
            gpus: ids.filter(is_id).map(str::to_owned).collect(),
        })
    }
}

/// Whether a machine can boot from an interface: it, or a member of its bond, is an Ethernet card
/// with a declared MAC address.
fn may_boot(cfg: &State, interface: &str) -> bool {
    let members = format!("/ipv4/ifaces/{interface}/bond/members");
    let has_mac = |it: &str| cfg.get(&format!("/ipv4/ifaces/{it}/eth/mac")).is_some();
    cfg.texts(&members).chain([interface]).any(|it| has_mac(it) && !it.starts_with("ib"))
}

impl NodeEntry {
    /// Reads the entry of a node.
    pub fn of(node: &Object, dsc: Option<&Dsc>) -> Self {
        let declared = node.cfg.below("/ipv4/ifaces/").filter_map(|(path, ip)| {
            Some((path.strip_suffix("/ip/ip")?.to_owned(), on_one_line(ip.as_str()?)))
        });
        let mut declared: Vec<_> = declared.collect();
        declared.sort_by_key(|it| !may_boot(&node.cfg, &it.0));
        let addresses = declared.iter().map(|it| it.1.clone()).collect();
        let labels = batch::labels_in_lists(node).into_iter();
        let labels = labels.map(|(name, value)| (name, on_one_line(&value)));
        let (name, interfaces) = (node.key.name.clone(), declared.into_iter().collect());
        Self { name, labels: labels.collect(), addresses, interfaces, hardware: None }
            .or_reported(dsc)
    }

    /// The same with its hardware, and with the reported addresses unless it has declared ones.
    #[must_use]
    pub fn or_reported(mut self, dsc: Option<&Dsc>) -> Self {
        self.hardware = dsc.and_then(Hardware::of);
        if self.addresses.is_empty() {
            // A node must not get arbitrary text into the files of other nodes.
            let reported = dsc.into_iter().flat_map(|dsc| dsc.texts("/host/addresses"));
            let valid = reported.filter(|it| it.parse::<core::net::Ipv4Addr>().is_ok());
            self.addresses.extend(valid.take(16).map(str::to_owned));
        }
        self
    }

    /// Whether a member lacks what a node may have reported to an earlier member.
    pub fn may_lack_reports(dsc: Option<&Dsc>) -> bool {
        let has_reported = |dsc: &Dsc| {
            dsc.section("/host/").next().is_some()
                || Status::of(dsc).is_some_and(|it| it.phase == PhaseName::Converged)
        };
        !dsc.is_some_and(has_reported)
    }
}

/// The entry of a node before and after a write; `None` where it is not listed.
pub(crate) type EntryChange = (Option<NodeEntry>, Option<NodeEntry>);

/// Whether one of these changes may give a template another result.
pub(crate) fn reads_changes(source: &str, changes: &[EntryChange]) -> bool {
    NodeQueries::of(source).is_some_and(|queries| {
        changes.iter().any(|change| match change {
            (Some(old), Some(new))
                if (&old.addresses, &old.interfaces) == (&new.addresses, &new.interfaces)
                    || !queries.reads_addresses() =>
            {
                queries.depends_on(&old.labels, &new.labels)
            }
            (old, new) => old.iter().chain(new).any(|it| queries.lists(&it.labels)),
        })
    })
}

/// Why a template cannot be rendered yet, if it reads the addresses or the hardware of one of
/// these nodes.
pub fn missing_reports(source: &str, unknown: &[NodeEntry]) -> Option<String> {
    let queries = NodeQueries::of(source)?;
    let reads_hardware = reads_hardware(source);
    let is_missed = |it: &&NodeEntry| {
        queries.lists(&it.labels)
            && (reads_hardware || it.addresses.is_empty() && queries.reads_addresses())
    };
    let nodes = nodeset::fold(unknown.iter().filter(is_missed).map(|it| it.name.as_str()));
    let (what, remedy) = if reads_hardware {
        ("hardware", "start it or delete it")
    } else {
        ("addresses", "start it, declare an address in /ipv4, or delete it")
    };
    (!nodes.is_empty()).then(|| {
        format!(
            "the file stays as it is until {nodes:.200} has reported its {what} again; {remedy}"
        )
    })
}

/// Whether a template gets the hardware of nodes. One that prints whole nodes does not, so that
/// its result does not change with each kernel.
pub fn reads_hardware(source: &str) -> bool {
    queries::names_field(source, "hardware")
}

/// Escapes line breaks and other control characters, except tabs, so that no value of one node
/// starts a line in a file of another.
fn on_one_line(value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    for c in value.chars() {
        if c.is_control() && c != '\t' || matches!(c, '\u{2028}' | '\u{2029}') {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The text after each occurrence of a whole word.
fn after_word<'a>(source: &'a str, word: &'a str) -> impl Iterator<Item = &'a str> {
    // `contains` is many times faster, and most words are absent.
    let all = source.contains(word).then(|| source.match_indices(word)).into_iter().flatten();
    let starts = all.filter(|(at, _)| !source[..*at].ends_with(is_word));
    starts.map(|(at, _)| &source[at + word.len()..]).filter(|rest| !rest.starts_with(is_word))
}

/// Whether a template contains a word, and so may use the variable of that name.
pub fn mentions(source: &str, word: &str) -> bool {
    after_word(source, word).next().is_some()
}

/// The secrets that a template names as `secret("name")`.
pub fn secrets(source: &str) -> impl Iterator<Item = Name> {
    after_word(source, "secret").filter_map(move |rest| {
        let argument = rest.trim_start().strip_prefix('(')?.trim_start();
        // In the JSON of data, double quotes are escaped.
        let quoted = argument.trim_start_matches('\\').strip_prefix(['"', '\''])?;
        Name::new(quoted.split(['"', '\'']).next()?.trim_end_matches('\\')).ok()
    })
}

/// The names and sources of the templates of files in a state; see [`scanned`].
pub fn templates(cfg: &State) -> impl Iterator<Item = (&str, &str)> {
    cfg.starting_with("/files/").filter_map(|(path, value)| {
        let (prefix, _) = resource::split(path.as_str()).filter(|it| it.1 == "template")?;
        Some((prefix.split('/').nth(2)?, scanned(cfg, prefix, value.as_str()?)))
    })
}

/// What is scanned in place of a resource's template: itself, unless it is in Ansible's dialect.
pub fn scanned<'a>(cfg: &'a State, prefix: &str, source: &'a str) -> &'a str {
    cfg.text(&[prefix, READS].concat()).unwrap_or(source)
}

/// The sources by which one profile, or a node's own Cfg, may call `nodes()`. Ansible's `groups`
/// and `hostvars` count as such a call, also in a variable.
pub(crate) fn of_layer(cfg: &State) -> impl Iterator<Item = &str> {
    let of_files = cfg.below("/files/").filter(|it| it.0.ends_with("/dialect")).map(|it| it.1);
    let has_ansible = of_files.into_iter().any(|it| it.as_str() == Some(expression::ANSIBLE));
    let files = cfg.below("/files/").take_while(|_| has_ansible);
    let variables = cfg.below("/vars/").filter(|it| has_ansible || Tag::of(it.1).is_some());
    let mut texts = files.chain(variables).filter_map(|it| it.1.source());
    let reads = texts.any(|it| has_markup(it) && ansible::reads_nodes(&tags(it)));
    templates(cfg).map(|it| it.1).chain(reads.then_some("{{ nodes() }}"))
}

/// Whether the value of a template setting has anything to render.
pub fn has_markup(source: &str) -> bool {
    ["{{", "{%", "{#"].iter().any(|it| source.contains(it))
}

/// The templates of all resources in a state, each with its prefix and key; see [`scanned`].
pub fn of_resources<'a>(schema: &Schema, cfg: &'a State) -> Vec<(&'a str, &'a str, &'a str)> {
    let mut found = Vec::new();
    for of in schema.resource_types() {
        let is_file = of.name == "files";
        if is_file || of.settings.values().any(|it| it.template) {
            let top = format!("/{}/", of.name);
            found.extend(cfg.starting_with(&top).filter_map(|(path, value)| {
                let ((prefix, key), source) = (resource::split(path.as_str())?, value.source()?);
                let is_template = if is_file {
                    key == "template"
                } else {
                    of.setting_at(key)?.template && has_markup(source)
                };
                is_template.then(|| (prefix, key, scanned(cfg, prefix, source)))
            }));
        }
    }
    found
}

/// The secrets that files and templates contain, each with the prefix of its resource.
pub fn secrets_of<'a>(schema: &Schema, cfg: &'a State) -> BTreeSet<(&'a str, Name)> {
    let of_files = cfg.starting_with("/files/").filter_map(|(path, value)| {
        let (prefix, _) = resource::split(path.as_str()).filter(|it| it.1 == "secret")?;
        Some((prefix, Name::new(value.as_str()?).ok()?))
    });
    let templates = of_resources(schema, cfg).into_iter();
    templates.flat_map(|it| secrets(it.2).map(move |name| (it.0, name))).chain(of_files).collect()
}

/// Whether a template may read a variable, given by the first segment of its name.
pub fn may_read_variable(source: &str, name: &str) -> bool {
    after_word(source, "vars").any(|rest| match rest.strip_prefix('.') {
        Some(key) => {
            let after = key.trim_start_matches(is_word);
            key.strip_suffix(after) == Some(name) || after.starts_with('(')
        }
        None => true,
    })
}

/// Whether a template may read the name of its node.
pub fn may_read_name(source: &str) -> bool {
    after_word(source, "node").any(|rest| !rest.starts_with(".labels"))
}

/// The labels with which the templates of a resource are rendered. They are the previous ones while
/// a rollout holds the node.
pub fn labels_of(cfg: &State, prefix: &str) -> Labels {
    let pairs = cfg.texts(&format!("{prefix}{CONTEXT}")).filter_map(|it| it.split_once('='));
    pairs.filter_map(|(name, value)| Some((Name::new(name).ok()?, value.to_owned()))).collect()
}
