//! Gives each variant of a change a canary of its own. Nodes have different variants if the write
//! gives them different values, or if a template or an expression of the change may take
//! different branches on them.
//!
//! A node whose machine the change does not alter proves nothing, so the next one is tried. To get
//! through a large fleet, several are tried at a time once many have stayed unchanged.

mod names;

use std::collections::{BTreeMap, BTreeSet};

use self::names::Mentions;
use super::trial::Facts;
use crate::{
    model::{
        expression, id::Uid, inherit, object::Object, path::Path, resource, state::State, template,
        value::Value,
    },
    store::staging::StagedChange,
};

/// For each this many unchanged nodes of a variant, one more may try it at the same time.
const UNCHANGED_A_CANARY: usize = 16;

/// How far a variant is, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Proof {
    /// No node is trying it.
    Untried,
    /// All nodes that have it have failed.
    Failed,
    /// A node is trying it.
    Pending,
    /// A node has been healthy on it for the time of the first stage.
    Passed,
}

#[derive(Debug, Clone)]
struct Variant {
    proof: Proof,
    /// How many nodes the present decision releases to try it.
    released: usize,
    /// How many have got it, and have stayed as they were.
    unchanged: usize,
    /// Whether a committed verdict has proven it.
    is_proven: bool,
}

impl Variant {
    const UNTRIED: Self =
        Self { proof: Proof::Untried, released: 0, unchanged: 0, is_proven: false };

    /// How many nodes may try it at a time.
    fn canaries_max(&self) -> usize {
        (self.unchanged / UNCHANGED_A_CANARY).max(1)
    }
}

/// The variants of one change. It is empty if all nodes have the same, and no canary has stayed
/// unchanged.
#[derive(Debug, Default)]
pub(super) struct Variants {
    of_node: BTreeMap<Uid, usize>,
    all: Vec<Variant>,
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|it| !it.is_empty())
}

/// Those tags of a template that contain a condition or a loop.
fn condition_tags(template: &str) -> Vec<&str> {
    let mut all = Vec::new();
    for (open, close) in [("{%", "%}"), ("{{", "}}")] {
        for tag in template.split(open).skip(1).filter_map(|it| it.split(close).next()) {
            if words(tag).any(|it| matches!(it, "if" | "elif" | "for" | "set")) {
                all.push(tag);
            }
        }
    }
    all
}

/// Code in Ansible's dialect, with the words by which the default dialect would read its inputs.
fn in_our_words(cfg: &State, code: String) -> String {
    const INPUTS: [(&str, &str); 7] = [
        ("", "vars"),
        ("group", "labels group"),
        ("distribution", "facts distribution id version"),
        ("os_family", "facts distribution family"),
        ("_mgr", "facts distribution family"),
        ("architecture", "facts arch"),
        ("processor", "facts cpu count"),
    ];
    let code = template::ansible::with_variables(cfg, code);
    let ours = INPUTS.iter().filter(|it| !code.is_empty() && code.contains(it.0)).map(|it| it.1);
    ours.chain([&*code]).collect::<Vec<_>>().join(" ")
}

/// What makes up the variant of a node: labels, and values of its Cfg and Dsc.
type Key<'a> = (Vec<(&'a str, &'a str)>, Vec<(&'a Path, &'a Value)>);

fn key<'a>(
    facts: &Facts<'a>,
    node: &'a Object,
    (written, words): (&BTreeSet<&str>, &BTreeSet<&str>),
) -> Key<'a> {
    let is_named = |name: &str| name.split(['-', '.']).all(|it| words.contains(it));
    let labels = node.labels.iter().map(|it| (it.0.as_str(), it.1.as_str()));
    let labels = labels.filter(|it| words.contains("labels") && is_named(it.0));
    let own = node.cfg.iter().filter(|(path, _)| {
        written.contains(path.as_str())
            || path.as_str() == inherit::PROFILES && words.contains("vars")
            || path.as_str().starts_with("/vars/") && path.segments().take(2).all(is_named)
    });
    let dsc = facts.seen.get(&node.uid).filter(|_| words.contains("facts"));
    let host = dsc.into_iter().flat_map(|it| it.section("/host/"));
    let host = host.filter(|it| it.0.segments().skip(1).all(is_named));
    let host = host.filter_map(|(path, it)| Some((path, it.value.as_ref()?)));
    (labels.collect(), own.chain(host).collect())
}

/// Whether a node reports an instance of a prototype.
fn has_instance(facts: &Facts<'_>, node: Uid, prototype: &str) -> bool {
    let of_loop = [prototype.trim_end_matches('/'), resource::TREE_SEPARATOR].concat();
    facts.seen.get(&node).is_some_and(|dsc| {
        [prototype, &of_loop].iter().any(|start| dsc.section(start).any(|it| it.1.value.is_some()))
    })
}

impl Variants {
    /// Sorts the nodes that have a change or wait for it. No variant has been tried.
    pub(super) fn of(facts: &Facts<'_>, change: &StagedChange) -> Self {
        let store = facts.store;
        let Some(first) = change.waiting.iter().find_map(|it| store.object(*it)) else {
            return Self::default();
        };
        let (cfg, schema) = (&store.effective(first).cfg, store.catalog().node_schema());
        let mut code = Vec::new();
        for prefix in change.resources() {
            let settings = schema.and_then(|it| it.resource_type(prefix)).map(|it| &it.settings);
            let keys =
                settings.into_iter().flatten().filter(|it| it.1.template || it.0 == "template");
            let sources = keys.filter_map(|it| cfg.get(&[prefix, it.0].concat())?.source());
            let mut own = sources.flat_map(condition_tags).collect::<Vec<_>>().join(" ");
            own += &expression::source(cfg, prefix);
            code.push(if expression::is_ansible(cfg, prefix) {
                in_our_words(cfg, own)
            } else {
                own
            });
        }
        let code = code.join(" ");
        let words: BTreeSet<&str> = words(&code).collect();
        let written = change.own_paths();
        let has_unchanged = change.trials.iter().any(|it| facts.is_unchanged(*it.0, it.1));
        if written.is_empty() && words.is_empty() && !has_unchanged {
            return Self::default();
        }
        let mentions = Mentions::of(cfg, &code, &words);
        // What is computed from a name shows only in its result. A node without an instance proves
        // nothing for those that wait with one, unless an earlier version has given them that.
        let untouched = || change.waiting.iter().filter(|it| !change.exposed.contains_key(*it));
        let telling = change.resources().into_iter().filter(|prefix| {
            mentions.reads_name
                && expression::is_prototype(cfg, prefix)
                && untouched().any(|it| has_instance(facts, *it, prefix))
        });
        let telling: Vec<&str> = telling.collect();
        let (mut indexes, mut of_node) = (BTreeMap::new(), BTreeMap::new());
        for node in
            change.waiting.iter().chain(change.trials.keys()).filter_map(|it| store.object(*it))
        {
            let next = indexes.len();
            let instances: Vec<bool> =
                telling.iter().map(|it| has_instance(facts, node.uid, it)).collect();
            let name = mentions.key(node.key.name.as_str());
            let key = (key(facts, node, (&written, &words)), name, instances);
            let index = indexes.entry(key).or_insert(next);
            of_node.insert(node.uid, *index);
        }
        if indexes.len() < 2 && !has_unchanged {
            return Self::default();
        }
        let mut all = vec![Variant::UNTRIED; indexes.len()];
        let passed = change.trials.iter().filter(|it| it.1.verdict.has_passed);
        for index in passed.filter_map(|it| of_node.get(it.0)) {
            all[*index].is_proven = true;
        }
        Self { of_node, all }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Notes how far a node is with its variant.
    pub(super) fn note(&mut self, node: Uid, proof: Proof) {
        if let Some(it) = self.get_mut(node) {
            it.proof = proof.max(it.proof);
        }
    }

    /// Notes a node that the present decision releases.
    pub(super) fn note_release(&mut self, node: Uid) {
        if let Some(it) = self.get_mut(node) {
            it.released += 1;
        }
    }

    /// Notes a node that has its variant, and has stayed as it was.
    pub(super) fn note_unchanged(&mut self, node: Uid) {
        if let Some(it) = self.get_mut(node) {
            it.unchanged += 1;
        }
    }

    fn get(&self, node: Uid) -> Option<&Variant> {
        self.all.get(*self.of_node.get(&node)?)
    }

    fn get_mut(&mut self, node: Uid) -> Option<&mut Variant> {
        self.all.get_mut(*self.of_node.get(&node)?)
    }

    /// Whether the variant of a node is proven, or needs it as a canary.
    pub(super) fn admits(&self, node: Uid) -> bool {
        self.get(node).is_none_or(|it| match it.proof {
            Proof::Passed => true,
            Proof::Untried => it.released < it.canaries_max(),
            Proof::Pending | Proof::Failed => false,
        })
    }

    /// Whether the variant of a node was proven before the present decision, or needs no proof.
    pub(super) fn is_proven(&self, node: Uid) -> bool {
        self.get(node).is_none_or(|it| it.is_proven)
    }

    /// Whether several nodes may try the variant of a node at a time.
    pub(super) fn tries_several(&self, node: Uid) -> bool {
        self.get(node).is_some_and(|it| it.proof != Proof::Passed && it.canaries_max() > 1)
    }

    /// Whether several of these nodes have a variant that no node is trying.
    pub(super) fn lacks_canary<'a>(&self, nodes: impl IntoIterator<Item = &'a Uid>) -> bool {
        let variants = nodes.into_iter().filter_map(|it| self.of_node.get(it));
        let mut met = BTreeSet::new();
        variants.filter(|it| self.all[**it].proof == Proof::Untried).any(|it| !met.insert(it))
    }

    /// How far the variant of a node is.
    pub(super) fn proof(&self, node: Uid) -> Proof {
        self.get(node).map_or(Proof::Passed, |it| it.proof)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_in_conditions_count() {
        let template = "{{ node.labels.rack }} {% if node.labels['gpu'] is defined %}if x{% endif %} \
                        {{ 'a' if vars.big else 'b' }} {% if";
        let words: BTreeSet<_> = condition_tags(template).into_iter().flat_map(words).collect();
        assert!(["gpu", "labels", "vars", "big"].iter().all(|it| words.contains(it)), "{words:?}");
        assert!(!words.contains("rack") && !words.contains("x"), "{words:?}");
    }
}
