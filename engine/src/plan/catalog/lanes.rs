//! Which paths each lane has to do with. The quorum's lane: those that it changes, those that
//! nobody changes, for which the leader answers, as it sees all, and those that a node changes only
//! once the quorum's lane has brought another path to where it must be. A node's own: those that it
//! changes, and those on which they rest, whoever changes them.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    KindCatalog,
    compile::{overlap, overlapping},
};
use crate::model::{
    batch,
    mutation::{Lane, Mutation},
    path::{Path, Pattern},
    predicate::On,
    schema::PathRule,
};

/// Marks the paths of a kind that concern the lanes, and finds what the host of an object must know
/// of other objects.
pub(super) fn mark(kind: &mut KindCatalog) {
    let conditional: Vec<_> = kind.schema.rules().filter(|it| !it.known_while.is_empty()).collect();
    let quorum = closure(kind, Lane::Quorum, |rule| dependants(kind, &conditional, rule));
    let host = closure(kind, Lane::Itself, |rule| prerequisites(kind, rule));
    let has_scheduler = kind.schema.is_built_in(batch::MODULE);
    for rule in kind.schema.rules_mut() {
        rule.concerns_quorum = quorum.contains(&rule.pattern)
            || has_scheduler && rule.pattern.as_str() == batch::DRIVER;
        rule.concerns_host = host.contains(&rule.pattern);
    }
    let hosts = kind.mutations.iter().filter(|it| host.iter().any(|path| has(changed(it), path)));
    kind.elsewhere_of_host = elsewhere(hosts.map(AsRef::as_ref));
    kind.elsewhere = elsewhere(kind.mutations.iter().map(AsRef::as_ref));
}

/// What predicates name of other objects. Those whose paths hold stars are of the object itself.
fn elsewhere<'a>(mutations: impl Iterator<Item = &'a Mutation>) -> Arc<[(On, Path)]> {
    let guards = mutations.flat_map(|m| m.requires.iter().chain(&m.excludes));
    let elsewhere = guards.filter(|guard| guard.on != On::Itself);
    let named = elsewhere.filter_map(|guard| Some((guard.on.clone(), guard.path.bind(&[])?)));
    named.collect::<BTreeSet<_>>().into_iter().collect()
}

/// The paths for which a lane answers, and all that follow from them.
fn closure<'a>(
    kind: &'a KindCatalog,
    lane: Lane,
    following: impl Fn(&'a PathRule) -> Vec<&'a Pattern>,
) -> BTreeSet<Pattern> {
    let answers = |rule: &&PathRule| {
        rule.changed_from == Some(lane) || lane == Lane::Quorum && rule.is_left_alone()
    };
    let (mut marked, mut open) =
        (BTreeSet::new(), Vec::from_iter(kind.schema.rules().filter(answers)));
    while let Some(rule) = open.pop() {
        if marked.insert(rule.pattern.clone()) {
            open.extend(following(rule).into_iter().flat_map(|it| overlapping(&kind.schema, it)));
        }
    }
    marked
}

/// The paths that are reached, known or asked for only by way of this one.
fn dependants<'a>(
    kind: &'a KindCatalog,
    conditional: &[&'a PathRule],
    rule: &'a PathRule,
) -> Vec<&'a Pattern> {
    let known = conditional.iter().filter(|it| has(conditions(it), &rule.pattern));
    let needing = kind.mutations.iter().filter(|it| has(needed(it), &rule.pattern));
    let reached = needing.flat_map(|it| changed(it));
    known.map(|it| &it.pattern).chain(reached).chain(&rule.digest_of).collect()
}

/// The paths by way of which this one is changed or known, and those that change together with it.
fn prerequisites<'a>(kind: &'a KindCatalog, rule: &'a PathRule) -> Vec<&'a Pattern> {
    let changing = kind.mutations.iter().filter(|it| has(changed(it), &rule.pattern));
    changing.flat_map(|it| needed(it).chain(changed(it))).chain(conditions(rule)).collect()
}

fn has<'a>(mut all: impl Iterator<Item = &'a Pattern>, pattern: &Pattern) -> bool {
    all.any(|it| overlap(it, pattern))
}

fn conditions(rule: &PathRule) -> impl Iterator<Item = &Pattern> {
    rule.known_while.iter().map(|it| &it.pattern)
}

fn changed(mutation: &Mutation) -> impl Iterator<Item = &Pattern> {
    mutation.changes.iter().map(|it| &it.path)
}

/// The paths of the object itself of which a mutation asks something.
fn needed(mutation: &Mutation) -> impl Iterator<Item = &Pattern> {
    let guards = mutation.requires.iter().chain(&mutation.excludes);
    guards.filter(|it| it.on == On::Itself).map(|it| &it.path)
}
