//! Resources with `when`, `forEach` or expressions. Such a resource is a prototype: the store only
//! marks it, and its node replaces it with instances. See `docs/adr/0045-expressions.md`.

mod evaluation;
mod instances;
#[cfg(test)]
mod tests;
pub(crate) mod undo;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use self::{evaluation::Evaluation, instances::instances};
use crate::model::{
    data::{self, Tag},
    manifest::{SetBy, Type},
    path::Path,
    resource,
    schema::Schema,
    state::State,
    template::has_markup,
    value::Value,
};

/// The path of a profile that has its expressions evaluated.
pub const EXPRESSIONS: &str = "/expressions";
/// The path of a profile or a node, and the key of a resource, that names its dialect.
pub const DIALECT: &str = "dialect";
/// The dialect that follows Ansible.
pub const ANSIBLE: &str = "ansible";
/// The key of a resource's condition.
pub const WHEN: &str = "when";
/// The key of a resource's list of items.
pub const FOR_EACH: &str = "forEach";
/// The key of a file that has the files which its template includes.
pub const INCLUDES: &str = "includes";
/// Marks a prototype.
pub const PROTOTYPE: &str = "kraken.prototype";
/// The item of an instance.
pub const ITEM: &str = "kraken.item";
/// Most items of one `forEach`.
pub const FOR_EACH_ITEMS_MAX: usize = 1_000;

/// Among a node's departures: the mark of an undo, for the instances that it changes.
pub const UNDO: &str = "/effective/undo";
/// In an evaluated Cfg: the number of the evaluation, which changes without a revision.
pub const EVALUATION: &str = "/effective/evaluation";
/// In an evaluated Cfg: why prototypes have failed, each as `TYPE/NAME: CAUSE`.
pub const FAILED: &str = "/effective/failedExpressions";
/// In an evaluated Cfg: the prototypes that wait for facts, each as `TYPE/NAME`.
pub const PENDING: &str = "/effective/pendingExpressions";
/// In an evaluated Cfg: the prefixes of the resources that wait for those.
pub const WITHHELD: &str = "/effective/withheld";

/// The keys that are read as they are written.
const LITERAL_KEYS: [&str; 8] =
    [WHEN, FOR_EACH, DIALECT, INCLUDES, "blob", "secret", "source", "templateFile"];

/// What the expressions of a prototype give for one item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The item, in a list of one; empty without `forEach`.
    pub item: Vec<Json>,
    /// By key. Null leaves the setting out.
    pub values: BTreeMap<String, Json>,
}

/// Why a prototype has no outcomes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unknown {
    /// The node has not reported its facts yet.
    Pending,
    /// An expression has failed.
    Failed(String),
}

/// The outcomes of each prototype, by its prefix.
pub type Results = BTreeMap<String, Result<Vec<Outcome>, Unknown>>;

/// The type of the paths that name a dialect.
pub(crate) fn dialects() -> Type {
    Type::enum_of(["kraken", ANSIBLE])
}

/// Whether a resource is a prototype.
pub fn is_prototype(cfg: &State, prefix: &str) -> bool {
    cfg.is_true(&[prefix, PROTOTYPE].concat())
}

/// The prefixes of the prototypes of an effective Cfg.
pub fn prototypes(cfg: &State) -> impl Iterator<Item = &str> {
    let marks = cfg.iter().filter_map(|(path, _)| path.as_str().strip_suffix(PROTOTYPE));
    marks.filter(|it| resource::split(it).is_some_and(|it| it.1.is_empty() && is_resource(it.0)))
}

/// The prototypes of an evaluated Cfg that have no result, each as `TYPE/NAME` with the cause.
pub fn unknowns(cfg: &State) -> impl Iterator<Item = (&str, &str)> {
    let pending = cfg.texts(PENDING).map(|it| (it, "the node has not reported its facts"));
    cfg.texts(FAILED).filter_map(|it| it.split_once(": ")).chain(pending)
}

fn is_resource(prefix: &str) -> bool {
    !prefix.starts_with("/vars/")
}

/// The prototype of an instance, both given as `TYPE/NAME`, if it has another name.
pub fn prototype_of<'a>(cfg: &State, reference: &'a str) -> Option<&'a str> {
    let mut names = reference.match_indices(resource::TREE_SEPARATOR).map(|it| &reference[..it.0]);
    names.find(|it| cfg.get(&format!("/{it}/{FOR_EACH}")).is_some())
}

/// Whether a resource is in Ansible's dialect. With the prefix `/`, this asks for a whole object.
pub fn is_ansible(cfg: &State, prefix: &str) -> bool {
    cfg.text(&[prefix, DIALECT].concat()) == Some(ANSIBLE)
}

/// Whether the Cfg of a profile has the expressions in its resources evaluated.
pub fn is_enabled(profile: &State) -> bool {
    profile.get(EXPRESSIONS).and_then(Value::as_bool).unwrap_or(is_ansible(profile, "/"))
}

/// Whether a value at a path of a node is an expression, given that its profile has those.
pub fn is_expression(schema: &Schema, path: &Path, value: &Value) -> bool {
    let found = schema.resource_type(path.as_str()).zip(resource::split(path.as_str()));
    found.is_some_and(|(of, (_, key))| {
        value.sources().any(has_markup)
            && !LITERAL_KEYS.contains(&key)
            && !resource::is_derived(key)
            && !of.is_template(key)
            && schema.rule_at(path).is_some_and(|rule| rule.set_by == SetBy::User)
    })
}

/// Whether a value makes its resource a prototype.
pub fn is_dynamic(key: &str, value: &Value) -> bool {
    [WHEN, FOR_EACH].contains(&key) || Tag::of(value) == Some(Tag::Expression)
}

/// The condition, the list and the expressions of a resource, as one template.
pub fn source(cfg: &State, prefix: &str) -> String {
    let mut source = String::new();
    for (key, value) in cfg.below(prefix).filter(|it| is_dynamic(it.0, it.1)) {
        let is_bare = Tag::of(value).is_none() && [WHEN, FOR_EACH].contains(&key);
        for text in data::strings(value) {
            source.extend(if is_bare { ["{{ ", &text, " }}\n"] } else { ["", &text, "\n"] });
        }
    }
    source
}

/// The values that put those resources of a state into Ansible's dialect which have anything to
/// evaluate or to wait for, and no dialect of their own.
pub(crate) fn ansible_marks(schema: &Schema, cfg: &State) -> State {
    let mut marks = State::new();
    for (path, value) in cfg.iter() {
        let found = schema.resource_type(path.as_str()).zip(resource::split(path.as_str()));
        let Some((of, (prefix, key))) = found else { continue };
        let dialect = [prefix, DIALECT].concat();
        let is_affected = is_dynamic(key, value) || of.is_template(key) || key == "after";
        if is_affected && cfg.get(&dialect).is_none() {
            marks.put(&dialect, Some(ANSIBLE.into()));
        }
    }
    marks
}
