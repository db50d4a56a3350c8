//! Warnings about policies that limit less than they appear to.

use std::collections::BTreeSet;

use kraken_engine::{
    model::{id::Name, manifest::NODE_KIND, mutation::Mutation, object::Object, schema::PathRule},
    plan::catalog::KindCatalog,
    store::{
        Store,
        policy::{Limits, Policy},
    },
};

use super::{Edit, Finding, Report, Write, report::list, settings::Section};

/// Reports the settings of a policy that have no effect.
pub(super) fn ignored(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    let Some(Ok(Policy { limits, .. })) = Policy::is(object).then(|| Policy::read(object)) else {
        return;
    };
    let kind = limits.kind.clone().unwrap_or_else(|| Name::constant(NODE_KIND));
    let mut section = Section { cfg: &object.cfg, prefix: "/".to_owned(), found };
    let counted = ["maxInFlight", "ratePerMinute", "startsPerSecond", "maxLost"];
    let counts = counted.into_iter().any(|key| section.has(key));
    if limits.canary.is_empty() && limits.staged.is_none() {
        section.ignores("resume", "the policy has no canary");
    }
    let is_known =
        |label: &Name| store.of_kind(kind.as_str()).any(|it| it.labels.contains_key(label));
    for label in limits.per.iter().filter(|label| store.shows_all() && !is_known(label)) {
        let text = format!("/per has no effect for {label}: no {kind} has that label");
        found.push(Finding::new("/per", text));
    }
    let is_undisturbed = store.catalog().kind(&kind).is_some_and(|it| {
        !it.schema.is_workload() && !it.mutations.iter().any(|step| step.disruptive)
    });
    if !counts && !limits_changes(&limits) && limits.cycle_unreachable.is_none() {
        found.push(Finding::new("/", "it has no effect: it sets no limit, such as maxInFlight"));
    } else if is_undisturbed && limits_changes(&limits) && limits.staged.is_none() {
        let text = format!("it has no effect: no step of the kind {kind} is disruptive");
        found.push(Finding::new("/", text));
    }
}

/// Whether a policy slows down or stops a change of desired state.
fn limits_changes(limits: &Limits) -> bool {
    limits.max_in_flight.or(limits.max_failed).or(limits.min_healthy).is_some()
        || limits.rate_per_minute.is_some()
        || !limits.canary.is_empty()
        || limits.staged.is_some()
        || !limits.windows.is_empty()
}

/// The names of the policies that select an object and that the caller may read.
fn selecting(store: &Store, object: &Object) -> Option<String> {
    if store.staging_policies().any(|policy| policy.covers(object)) {
        return None;
    }
    let policies = store.rules().policies().filter(|policy| {
        policy.covers(object)
            && limits_changes(&policy.limits)
            && store.object(policy.uid).is_some()
    });
    Some(list(policies.map(|policy| &policy.name))).filter(|names| !names.is_empty())
}

/// Whether steps act on a path and none of them is disruptive. For an input, such as the command
/// of a service, those are the steps of its module.
fn is_exempt(kind: &KindCatalog, rule: &PathRule) -> bool {
    let acts = |step: &&Mutation| match rule.changed_from {
        Some(_) => step.changes.iter().any(|change| change.path == rule.pattern),
        None => step.id.module == rule.module,
    };
    let mut steps = kind.mutations.iter().map(AsRef::as_ref).filter(acts).peekable();
    steps.peek().is_some() && steps.all(|step| !step.disruptive)
}

/// Reports changes that are applied at once although a policy selects the object.
pub(super) fn bypassed(write: &Write<'_>, report: &mut Report) {
    for edit in write.edits {
        let Edit { before: Some(before), after: Some(after), .. } = edit else { continue };
        let Some(policies) = selecting(write.after, after) else { continue };
        let kind = write.after.catalog().kind(&after.key.kind);
        let Some(kind) = kind.filter(|kind| !kind.schema.is_workload()) else { continue };
        let paths = before.cfg.iter().chain(after.cfg.iter()).map(|(path, _)| path);
        let exempt: BTreeSet<&str> = paths
            .filter(|path| before.cfg.get(path.as_str()) != after.cfg.get(path.as_str()))
            .filter(|path| kind.schema.rule_at(path).is_some_and(|rule| is_exempt(kind, rule)))
            .filter_map(|path| path.segments().next())
            .collect();
        if !exempt.is_empty() {
            report.object(&after.key, not_covered(&policies, exempt));
        }
    }
}

/// For `why`: the policies of a node do not protect its services, files and execs.
pub(super) fn unprotected(store: &Store, object: &Object) -> Option<String> {
    let mut exempt = BTreeSet::from(["execs", "files", "services"]);
    exempt.retain(|top| object.cfg.below(&format!("/{top}/")).next().is_some());
    let policies =
        selecting(store, object).filter(|_| object.key.is_node() && !exempt.is_empty())?;
    Some(not_covered(&policies, exempt))
}

fn not_covered(policies: &str, tops: BTreeSet<&str>) -> String {
    format!(
        "policy {policies} does not cover changes of {}: they apply at once, because policies \
         limit only disruptive steps such as reboots unless they have `scope: all`",
        list(tops.into_iter().map(|top| format!("/{top}")))
    )
}
