//! Finds the values of `adopts` with which a machine would later destroy the wrong resource.

use std::{cell::LazyCell, collections::BTreeMap};

use crate::{
    decide::staging::Facts,
    model::{
        command::{Op, Txn},
        dsc::Dsc,
        object::Object,
        value::Value,
        workload::{ADOPTS, CHECK, MACHINE, PASS, PRESENCE, RESOURCE_ID, called, site_of},
    },
    store::{Change, Store},
};

/// Machines by the id of the resource that they have or adopt, and by their tag. Those without a
/// known id are under the empty text.
type Holders<'a> = BTreeMap<&'a str, Vec<&'a Object>>;

/// Why one of the adoptions among `changes` must not be written, with the remedy. `is_urgent`
/// overrides a doubt.
pub(super) fn mistake(
    facts: Facts<'_>,
    txn: &Txn,
    (after, changes): (&Store, &[&Change]),
    is_urgent: bool,
) -> Option<String> {
    // A rollback may bring back a mistyped id, and is not expected to exchange the resource.
    let is_undo = txn.ops.iter().any(|op| matches!(op, Op::Undo { .. }));
    let holders = LazyCell::new(|| holders(facts, after));
    changes.iter().find_map(|change| {
        let (machine, before) = (change.object(), change.before());
        let id = machine.cfg.text(ADOPTS).filter(|id| {
            after.workload_kind(&machine.key) == Some(MACHINE)
                && before.is_none_or(|it| it.cfg.text(ADOPTS) != Some(id))
        })?;
        taken(facts, after, &holders, (machine, id), is_urgent)
            .or_else(|| kept_resource(facts, before.filter(|_| !is_undo)?, id))
    })
}

fn reported<'a>(facts: Facts<'a>, object: &Object, path: &str) -> Option<&'a str> {
    facts.seen.get(&object.uid)?.value(path)?.as_str()
}

fn holders<'a>(facts: Facts<'a>, store: &'a Store) -> Holders<'a> {
    let mut holders = Holders::new();
    for machine in store.of_kind(MACHINE) {
        let (id, adopted) = (reported(facts, machine, RESOURCE_ID), machine.cfg.text(ADOPTS));
        let keys = [id.or(adopted).or(Some("")), adopted, machine.cfg.text("/tag")];
        for key in keys.into_iter().flatten() {
            holders.entry(key).or_default().push(machine);
        }
    }
    holders
}

/// A machine that has a resource keeps it whatever `adopts` says, and destroys that one.
fn kept_resource(facts: Facts<'_>, machine: &Object, id: &str) -> Option<String> {
    let (key, name) = (&machine.key, called(&machine.key));
    match reported(facts, machine, RESOURCE_ID) {
        Some(held) => (held != id).then(|| {
            format!(
                "{key} already has the resource {held}; to release it, check that no group \
                 deletes it as an orphan, run `kraken delete machine/{name} --force`, and remove \
                 its tag at the provider"
            )
        }),
        None => reported(facts, machine, PRESENCE).is_none().then(|| {
            format!(
                "{key} may already have a resource, as its provider has not reported it; try \
                 again when it has: `kraken why machine/{name}`"
            )
        }),
    }
}

/// The tag with which a provider lists a resource.
fn listed_tag<'a>(provider: &'a Dsc, id: &str) -> Option<&'a str> {
    let lists = provider.section("/resources/").filter_map(|(_, it)| it.value.as_ref());
    lists.flat_map(Value::texts).find_map(|line| line.strip_suffix(id)?.strip_suffix(' '))
}

/// A machine that adopts the resource of another destroys it when it is deleted. Two providers may
/// share an account, or use the same id in two accounts, so an equal id there is only a doubt.
fn taken(
    facts: Facts<'_>,
    after: &Store,
    holders: &Holders<'_>,
    (machine, id): (&Object, &str),
    is_urgent: bool,
) -> Option<String> {
    let others = |key| holders.get(key).into_iter().flatten().filter(|it| it.uid != machine.uid);
    let shares = |other: &Object, path| other.cfg.get(path) == machine.cfg.get(path);
    let provider = after.find(&site_of(MACHINE, &machine.cfg)?)?;
    let tag = facts.seen.get(&provider.uid).and_then(|it| listed_tag(it, id));
    let holder = others(id).find(|it| shares(it, "/provider")).or_else(|| others(tag?).next());
    let name = |it: &Object| if after.shows(it) { it.key.to_string() } else { "in use".to_owned() };
    if let Some(holder) = holder {
        return Some(format!("{id} is already {}; check the id", name(holder)));
    }
    if is_urgent {
        return None;
    }
    // A node refuses by itself a resource that has the tag of one of its machines.
    let is_unguarded = |it: &Object| {
        let is_tagged = reported(facts, it, PRESENCE) == Some("PRESENT");
        shares(it, "/access/module") && !(shares(it, "/via") && is_tagged)
    };
    if let Some(holder) = others(id).find(|it| is_unguarded(it)) {
        return Some(format!(
            "{id} is already {} at another provider; check the id, or apply with --now if the two \
             providers have different accounts",
            name(holder)
        ));
    }
    let is_unknown = reported(facts, provider, CHECK) != Some(PASS)
        && others("").any(|it| shares(it, "/access/module") && !shares(it, "/via"));
    is_unknown.then(|| {
        format!(
            "{id} may belong to a machine of another provider, and {} has not listed its \
             resources; apply the provider first, then run `kraken wait provider/{}`",
            provider.key,
            called(&provider.key)
        )
    })
}
