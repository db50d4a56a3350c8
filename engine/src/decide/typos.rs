//! Finds the writes that take a profile from its nodes, or power them off, as a typo would.
//!
//! No canary notices these, because a node is healthy without its resources. So such a write must
//! name the number of its nodes.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    model::{
        command::{Op, Target, Txn},
        id::{Name, Uid},
        inherit::{MODE, OBSERVE, PROFILE_KIND},
        manifest::NODE_KIND,
        nodeset,
        object::Object,
        selector::Selector,
        state::State,
    },
    store::Store,
};

/// A profile may lose so many nodes, or a tenth of its nodes if that is more.
const FEW: usize = 3;

const SELECTOR: &str = "/selector";
const POWER: &str = "/physState";
const INHERITED_POWER: &str = "/node/physState";

/// A node before and after the write.
type Pair<'a> = [&'a Arc<Object>; 2];

/// Nodes that a write harms, with the reason to doubt that it is meant.
struct Doubt<'a> {
    why: String,
    nodes: Vec<&'a Arc<Object>>,
}

struct Profile<'a> {
    object: &'a Object,
    selector: Option<Selector>,
}

impl<'a> Profile<'a> {
    fn all(store: &'a Store) -> BTreeMap<Uid, Self> {
        let all = store.of_kind(PROFILE_KIND);
        let all = all.filter(|it| !it.deleting && store.catalog().is_profile(&it.key.kind));
        all.map(|object| (object.uid, Self { object, selector: selector(&object.cfg) })).collect()
    }

    fn selects(&self, node: &Object) -> bool {
        self.selector.as_ref().is_none_or(|it| it.matches(&node.labels))
    }

    /// Whether it sets a path that none of the others does. A renamed profile takes nothing away.
    fn gives_more_than(&self, others: &[Uid], profiles: &BTreeMap<Uid, Self>) -> bool {
        let is_given = |path| others.iter().any(|it| profiles[it].object.cfg.get(path).is_some());
        self.object.cfg.starting_with("/node/").any(|(path, _)| !is_given(path.as_str()))
    }
}

fn selector(profile: &State) -> Option<Selector> {
    profile.text(SELECTOR)?.parse().ok()
}

fn is_off(cfg: &State, path: &str) -> bool {
    cfg.text(path) == Some("POWER_OFF")
}

/// Whether it is worth asking [`find`] about a transaction.
pub(super) fn may_have(store: &Store, txn: &Txn) -> bool {
    let has_profiles = || store.of_kind(PROFILE_KIND).next().is_some();
    let mut relabelled = 0;
    let mut relabels = |count: usize| {
        relabelled += count;
        relabelled > FEW && has_profiles()
    };
    txn.ops.iter().any(|op| match (op.kind().map_or_default(Name::as_str), op) {
        (PROFILE_KIND, Op::Delete { .. }) => txn.is_prune,
        (PROFILE_KIND, Op::Put { object, cfg, .. }) => {
            is_off(cfg, INHERITED_POWER)
                || store.find(object).is_some_and(|it| it.cfg.get(SELECTOR) != cfg.get(SELECTOR))
        }
        (PROFILE_KIND, Op::Merge { set, .. }) => {
            is_off(set, INHERITED_POWER) || set.get(SELECTOR).is_some()
        }
        (NODE_KIND, Op::Merge { target: Target::Matching { .. }, set, .. }) => is_off(set, POWER),
        (NODE_KIND, Op::Label { target: Target::Matching { .. }, .. }) => has_profiles(),
        (NODE_KIND, Op::Label { .. }) => relabels(1),
        (NODE_KIND, Op::Put { object, labels: Some(labels), .. }) => {
            relabels(store.find(object).is_some_and(|it| it.labels != *labels).into())
        }
        _ => false,
    })
}

/// Why a transaction with this result must not be written, with the remedy. An undo is meant.
pub(super) fn find(txn: &Txn, before: &Store, after: &Store) -> Option<String> {
    if !may_have(before, txn) || matches!(txn.ops.last(), Some(Op::Undo { .. })) {
        return None;
    }
    let nodes = before.of_kind(NODE_KIND).filter_map(|old| Some([old, after.object(old.uid)?]));
    let nodes: Vec<Pair<'_>> = nodes.filter(|it| !it[1].deleting).collect();
    let mut doubts = removals(txn, [before, after], &nodes);
    doubts.extend(power_offs(txn, [before, after], &nodes));
    let names: BTreeMap<Uid, &str> =
        doubts.iter().flat_map(|it| &it.nodes).map(|it| (it.uid, it.key.name.as_str())).collect();
    let (first, count) = (doubts.first()?, names.len());
    let more = match doubts.len() - 1 {
        0 => String::new(),
        more => format!(" (and {more} more like that)"),
    };
    (txn.removes.and_then(|it| usize::try_from(it).ok()) != Some(count)).then(|| {
        format!(
            "{}{more}; if you mean that for {}, add --remove {count} (over HTTP, remove={count})",
            first.why,
            nodeset::fold(names.into_values()),
        )
    })
}

/// The profiles that lose many nodes, or lose all by a new selector or a prune.
fn removals<'a>(txn: &Txn, stores: [&Store; 2], nodes: &[Pair<'a>]) -> Vec<Doubt<'a>> {
    let [before, after] = stores.map(Profile::all);
    let relabelled: Vec<Pair<'a>> =
        nodes.iter().filter(|[old, new]| old.labels != new.labels).copied().collect();
    let doubt = |(uid, old): (&Uid, &Profile<'_>)| {
        let new = after.get(uid);
        // Whoever deletes a profile by its name means it.
        if new.is_none() && !txn.is_prune || old.object.cfg.text(MODE) == Some(OBSERVE) {
            return None;
        }
        let is_reselected = new.is_none_or(|it| it.selector != old.selector);
        let keeps = |node: &Object| new.is_some_and(|it| it.selects(node));
        let mut known = BTreeMap::new();
        let mut loses = |node: &Object| {
            let others = after.iter().filter(|it| it.1.selects(node)).map(|it| *it.0);
            *known
                .entry(others.collect::<Vec<_>>())
                .or_insert_with_key(|others| old.gives_more_than(others, &after))
        };
        let lost: Vec<_> = (if is_reselected { nodes } else { &relabelled[..] })
            .iter()
            .filter(|[was, is]| old.selects(was) && !keeps(is) && loses(is))
            .map(|it| it[1])
            .collect();
        lost.first()?;
        let had = nodes.iter().filter(|it| old.selects(it[0])).count();
        let is_emptied = is_reselected && !nodes.iter().any(|it| keeps(it[1]));
        let why = match new {
            None => format!("{} would be pruned from its nodes", old.object.key),
            Some(_) if is_emptied => format!("{} would no longer select any node", old.object.key),
            Some(_) => format!("{} would leave {} of its {had} nodes", old.object.key, lost.len()),
        };
        (is_emptied || lost.len() > FEW.max(had / 10)).then_some(Doubt { why, nodes: lost })
    };
    before.iter().filter_map(doubt).collect()
}

/// The selectors that power off nodes, although they name a label or a value that no node has. With
/// `!=` or `!`, such a typo selects every node.
fn power_offs<'a>(txn: &Txn, [before, after]: [&Store; 2], nodes: &[Pair<'a>]) -> Vec<Doubt<'a>> {
    let selectors = txn.ops.iter().filter_map(|op| match op {
        Op::Merge { target: Target::Matching { kind, selector }, set, .. }
            if kind.as_str() == NODE_KIND =>
        {
            is_off(set, POWER).then(|| selector.clone())
        }
        Op::Put { object, .. } | Op::Merge { target: Target::One(object), .. } => {
            let profile = after.find(object).filter(|it| it.key.kind.as_str() == PROFILE_KIND)?;
            selector(&profile.cfg).filter(|_| is_off(&profile.cfg, INHERITED_POWER))
        }
        _ => None,
    });
    let goes_off = |[old, new]: &Pair<'_>| {
        is_off(&after.effective(new).cfg, POWER) && !is_off(&before.effective(old).cfg, POWER)
    };
    let doubt = |selector: Selector| {
        let (name, value) = selector.terms().find(|(name, value)| {
            let mut values = nodes.iter().flatten().filter_map(|it| it.labels.get(*name));
            !values.any(|it| value.is_none_or(|value| it == value))
        })?;
        let label = value.map_or_else(|| name.to_string(), |it| format!("{name}={it}"));
        let why = format!("{selector} would power off nodes, and no node has the label {label}");
        let off = nodes.iter().filter(|it| selector.matches(&it[1].labels) && goes_off(it));
        Some(Doubt { why, nodes: off.map(|it| it[1]).collect() }).filter(|it| !it.nodes.is_empty())
    };
    selectors.filter_map(doubt).collect()
}
