//! The variables of a template in Ansible's dialect. What Ansible would have and Kraken does not
//! know is refused, because it must not count as undefined.

mod facts;

use std::{collections::BTreeMap, net::Ipv4Addr, rc::Rc, sync::Arc};

use kraken_engine::model::{
    data::{self, ORDER, Tag},
    object::Labels,
    state::State,
    template::{NodeEntry, mentions},
    value::Value,
};
use kraken_jinja::{Data, Scope};
use serde_json::Value as Json;

use crate::Job;

/// The start of the labels that put a node into a group. Their values give the order.
const GROUP_LABEL: &str = "group.";
/// The variables that describe a run of Ansible.
const OF_A_RUN: [&str; 7] = [
    "environment",
    "inventory_dir",
    "inventory_file",
    "play_hosts",
    "playbook_dir",
    "role_",
    "template_",
];

/// The node that renders.
#[derive(Clone)]
pub(crate) struct Own {
    pub(crate) job: Rc<Job>,
    pub(crate) nodes: Arc<[NodeEntry]>,
    pub(crate) item: Option<Json>,
}

/// Another node, as `hostvars` shows it.
struct Other(NodeEntry);

fn text(text: &str) -> Data {
    Data::Text(text.to_owned())
}

fn groups_of(labels: &Labels) -> impl Iterator<Item = (&str, &str)> {
    labels.iter().filter_map(|(name, it)| Some((name.as_str().strip_prefix(GROUP_LABEL)?, &**it)))
}

/// The variables that follow from the name and the labels of a node.
fn of_inventory(name: &str, node: &str, labels: &Labels) -> Option<Data> {
    Some(match name {
        "inventory_hostname" => text(node),
        "inventory_hostname_short" if node.parse::<Ipv4Addr>().is_ok() => text(node),
        "inventory_hostname_short" => text(node.split('.').next()?),
        "group_names" => {
            let names = groups_of(labels).filter(|it| it.0 != "all").map(|it| text(it.0));
            let names: Vec<Data> = names.collect();
            Data::List(if names.is_empty() { vec![text("ungrouped")] } else { names })
        }
        _ => return None,
    })
}

fn groups(nodes: &[NodeEntry]) -> Data {
    let mut all = BTreeMap::from([("all", Vec::new()), ("ungrouped", Vec::new())]);
    for node in nodes {
        let mut own: BTreeMap<&str, &str> = groups_of(&node.labels).collect();
        if own.keys().eq(&["all"]) {
            own.insert("ungrouped", "");
        } else if !own.is_empty() {
            own.entry("all").or_default();
        }
        for (group, place) in own {
            let place = place.parse().unwrap_or(u64::MAX);
            all.entry(group).or_default().push((place, node.name.as_str()));
        }
    }
    let group = |(name, mut hosts): (&str, Vec<(u64, &str)>)| {
        hosts.sort_by_key(|it| it.0);
        (text(name), Data::List(hosts.into_iter().map(|it| text(it.1)).collect()))
    };
    let why = "the order of the groups is not recorded; sort them".to_owned();
    Data::Unordered(all.into_iter().map(group).collect(), why)
}

/// How the data of a variable was read.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// As Ansible reads it.
    Ansible,
    /// As a manifest without that dialect is read. This has the name of the variable.
    Kraken(&'a str),
    /// It is the result of an expression, so nothing in it is evaluated again.
    Result,
}

/// Whether Ansible reads this string as a boolean or a number, unless it has quotes.
fn is_ambiguous(typed: &str) -> bool {
    let is_word = ["yes", "no", "on", "off"].iter().any(|it| typed.eq_ignore_ascii_case(it));
    // A number that is printed as it was typed is stored as one.
    let is_number = typed.starts_with(|c: char| c.is_ascii_digit())
        && (typed.replace('_', "").parse::<f64>().is_ok() || typed.starts_with("0x"))
        && Value::from_text(typed).to_string() != typed
        || typed.starts_with("0x");
    is_word || is_number
}

fn remedy(name: &str, cause: &str) -> String {
    format!("{name} {cause}; declare it in a profile or node with `dialect: ansible`")
}

fn map(entries: Vec<(Data, Data)>, origin: Origin<'_>) -> Data {
    match origin {
        Origin::Kraken(name) => {
            Data::Unordered(entries, remedy(name, "has a map whose order was not recorded"))
        }
        Origin::Ansible | Origin::Result => Data::Map(entries),
    }
}

fn key_text(key: &Json) -> String {
    key.as_str().map_or_else(|| key.to_string(), str::to_owned)
}

/// The keys of a map, in the order in which they were written.
fn ordered_keys(map: &serde_json::Map<String, Json>) -> Vec<Json> {
    let listed = map.get(ORDER).and_then(Json::as_array).into_iter().flatten();
    let mut keys: Vec<Json> = listed.cloned().collect();
    let known: Vec<String> = keys.iter().map(key_text).collect();
    let rest = map.keys().filter(|it| *it != ORDER && !known.contains(it));
    keys.extend(rest.map(|it| Json::from(&**it)));
    keys
}

/// JSON text whose maps have that order.
pub(crate) fn ordered_text(json: &Json) -> String {
    match json {
        Json::Array(items) => {
            format!("[{}]", items.iter().map(ordered_text).collect::<Vec<_>>().join(","))
        }
        Json::Object(map) => {
            let entry = |key: &Json| {
                let key = key_text(key);
                Some(format!("{}:{}", Json::from(&*key), ordered_text(map.get(&key)?)))
            };
            let entries: Vec<String> = ordered_keys(map).iter().filter_map(entry).collect();
            format!("{{{}}}", entries.join(","))
        }
        plain => plain.to_string(),
    }
}

pub(crate) fn from_json(json: &Json, origin: Origin<'_>) -> Data {
    match (json, origin) {
        (Json::Null, _) => Data::Null,
        (Json::Bool(it), _) => Data::Bool(*it),
        (Json::Number(it), _) if it.is_u64() && !it.is_i64() => {
            Data::Refused(format!("{it} is too large; write it in quotes"))
        }
        (Json::Number(it), _) => {
            it.as_i64().map_or_else(|| Data::Float(it.as_f64().unwrap_or_default()), Data::Int)
        }
        (Json::String(it), Origin::Result) => text(it),
        (Json::String(it), Origin::Kraken(name)) if is_ambiguous(it) => {
            let cause = format!("has the string {it:?}, which Ansible may read as another type");
            Data::Refused(remedy(name, &cause))
        }
        (Json::String(it), _) => Data::Template(it.clone()),
        (Json::Array(items), _) => {
            Data::List(items.iter().map(|it| from_json(it, origin)).collect())
        }
        (Json::Object(all), _) => {
            let entry = |key: &Json| {
                Some((from_json(key, Origin::Result), from_json(all.get(&key_text(key))?, origin)))
            };
            map(ordered_keys(all).iter().filter_map(entry).collect(), origin)
        }
    }
}

/// The result of an expression. With `keeps_order`, its maps come back from [`from_json`] as they
/// are.
pub(crate) fn to_json(data: &Data, keeps_order: bool) -> Json {
    match data {
        Data::Bool(it) => (*it).into(),
        Data::Int(it) => (*it).into(),
        Data::Float(it) => (*it).into(),
        Data::Text(it) => (&**it).into(),
        Data::List(items) => items.iter().map(|it| to_json(it, keeps_order)).collect(),
        Data::Map(entries) => {
            let keys: Vec<Json> = entries.iter().map(|it| to_json(&it.0, false)).collect();
            let values = entries.iter().map(|it| to_json(&it.1, keeps_order));
            let mut map: serde_json::Map<_, _> = keys.iter().map(key_text).zip(values).collect();
            if keeps_order && !keys.iter().map(Json::as_str).eq(map.keys().map(|it| Some(&**it))) {
                map.insert(ORDER.to_owned(), keys.into());
            }
            map.into()
        }
        _ => Json::Null,
    }
}

/// The variable whose values have these relative paths.
fn nest(name: &str, values: Vec<(&str, &Value)>) -> Data {
    if let [("", value)] = values[..] {
        let is_ansible = Tag::of(value) == Some(Tag::Ansible);
        let origin = if is_ansible { Origin::Ansible } else { Origin::Kraken(name) };
        return from_json(&data::to_json(value), origin);
    }
    let mut children = BTreeMap::<_, Vec<_>>::new();
    for (path, value) in values {
        let (key, rest) = path.split_once('/').unwrap_or((path, ""));
        children.entry(key).or_default().push((rest, value));
    }
    let entries =
        children.into_iter().map(|(key, it)| (text(&data::unescape(key)), nest(name, it)));
    map(entries.collect(), Origin::Kraken(name))
}

impl Own {
    pub(crate) fn scope(self) -> Rc<dyn Scope> {
        Rc::new(self)
    }

    fn declared(&self, name: &str) -> Option<Data> {
        let (cfg, path) = (&self.job.cfg, format!("/vars/{}", data::escape(name)));
        let below = format!("{path}/");
        let values: Vec<_> =
            cfg.get(&path).map(|it| ("", it)).into_iter().chain(cfg.below(&below)).collect();
        (!values.is_empty()).then(|| nest(name, values))
    }

    /// An input that the store must know of, so that it can plan and stage its changes.
    fn tracked(&self, name: &str, input: &str, value: impl FnOnce() -> Data) -> Data {
        if self.job.reads.contains(input) {
            return value();
        }
        Data::Refused(format!("write the name of {name} literally"))
    }

    fn hostvars(&self) -> Data {
        let host = |it: &NodeEntry| {
            let scope: Rc<dyn Scope> = Rc::new(Other(it.clone()));
            (text(it.name.as_str()), Data::Host(scope))
        };
        let others = self.nodes.iter().filter(|it| it.name != self.job.node);
        let others = others.filter(|it| groups_of(&it.labels).next().is_some()).map(host);
        let own = Data::Host(Self { item: None, ..self.clone() }.scope());
        let all = others.chain([(text(self.job.node.as_str()), own)]).collect();
        if self.job.has_nodes {
            Data::Unordered(all, "the order of hostvars is not recorded; use groups".to_owned())
        } else {
            Data::Partial(all, NEEDS_FILE.to_owned())
        }
    }
}

const NEEDS_FILE: &str = "only the template of a file can read other hosts; try group_names";

impl Scope for Own {
    fn variable(&self, name: &str) -> Option<Data> {
        let job = &*self.job;
        if let Some(item) = self.item.as_ref().filter(|_| name == "item") {
            return Some(from_json(item, Origin::Result));
        }
        if let Some(known) = of_inventory(name, job.node.as_str(), &job.labels) {
            let input = if name == "group_names" { "{{ node }}" } else { "{{ node" };
            return Some(self.tracked(name, input, || known));
        }
        self.declared(name).or_else(|| match name {
            "groups" if !job.has_nodes => Some(Data::Refused(NEEDS_FILE.to_owned())),
            "groups" => Some(self.tracked(name, "nodes()", || groups(&self.nodes))),
            "hostvars" => Some(self.tracked(name, "nodes()", || self.hostvars())),
            _ => of_ansible(name, mentions(&job.reads, "facts").then_some(&job.facts)),
        })
    }

    fn file(&self, name: &str) -> Option<String> {
        Some(data::to_json(self.job.includes.as_ref()?).get(name)?.as_str()?.to_owned())
    }

    fn secret(&self, name: &str) -> Result<String, String> {
        self.job.secret(name)
    }
}

/// A variable that Ansible itself defines.
fn of_ansible(name: &str, facts: Option<&State>) -> Option<Data> {
    match (name, facts) {
        ("ansible_managed", _) => Some(text("Ansible managed")),
        ("ansible_port" | "ansible_ssh_port", _) => None,
        (_, Some(facts)) if name.starts_with("ansible_") => Some(facts::variable(name, facts)),
        _ if name.starts_with("ansible_") || OF_A_RUN.iter().any(|it| is_of_run(name, it)) => {
            Some(facts::unknown(name))
        }
        _ => None,
    }
}

/// Such a variable on a typical machine, given the id, version and code name of its distribution.
pub fn sample_variable(name: &str, [id, version, codename]: [&str; 3]) -> Option<Data> {
    let mut facts = State::new();
    for (path, value) in [
        ("/distribution/id", Value::from(id)),
        ("/distribution/version", version.into()),
        ("/distribution/codename", codename.into()),
        ("/arch", "x86_64".into()),
        ("/name", "host".into()),
        ("/kernel", "6.1.0".into()),
        ("/cpu/count", Value::Int(2)),
        ("/memory/totalBytes", Value::Int(4 << 30)),
        ("/addresses", Value::from_iter([Value::from("192.0.2.1")])),
    ] {
        facts.put(path, Some(value));
    }
    of_ansible(name, Some(&facts))
}

fn is_of_run(name: &str, known: &str) -> bool {
    const ENDINGS: &str = "name names path uuid destpath fullpath host mtime run_date uid";
    name.strip_prefix(known).is_some_and(|rest| {
        if known.ends_with('_') { ENDINGS.split(' ').any(|it| it == rest) } else { rest.is_empty() }
    })
}

impl Scope for Other {
    fn variable(&self, name: &str) -> Option<Data> {
        let NodeEntry { name: node, labels, addresses, .. } = &self.0;
        let why = || format!("Kraken does not share {name} of {node} with other hosts");
        let address = || facts::default_ipv4(addresses.iter().map(String::as_str).collect());
        of_inventory(name, node.as_str(), labels).or_else(|| {
            Some(match name {
                "ansible_default_ipv4" => address(),
                "ansible_facts" => Data::Partial(vec![(text("default_ipv4"), address())], why()),
                _ => Data::Refused(why()),
            })
        })
    }
}
