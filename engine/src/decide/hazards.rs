//! Finds the writes that would end work or lose machines in a way that no step's guard can hold.

mod adoption;

use std::{collections::BTreeMap, sync::Arc};

use super::{spared_by_operator, staging::Facts};
use crate::{
    model::{
        batch::{self, slurm},
        command::{Op, Target, Txn},
        id::Revision,
        manifest::NODE_KIND,
        object::{Object, ObjectRef},
        template::NodeQueries,
        workload::{
            ADOPTS, APPLICATION, CHECK, CLUSTER, GROUP, MACHINE, PASS, PRESENCE, PROVIDER,
            REPLACES_LABEL, RETAINED, TEMPLATE_LABEL, called,
        },
    },
    store::{
        Change, Store,
        workload::{spec::size_at, template::is_undrainable},
    },
};

/// The settings that say which machine a node's power driver switches.
const OUTLET: [&str; 3] = ["/power/driver", "/power/address", "/power/plug"];
/// The options that say where a provider's API is.
const ENDPOINTS: [&str; 2] = ["/options/endpoint", "/options/url"];

fn sets_address(op: &Op) -> bool {
    let (Op::Put { cfg, .. } | Op::Merge { set: cfg, .. }) = op else { return false };
    OUTLET.iter().chain(&ENDPOINTS).any(|it| cfg.get(it).is_some())
        || cfg.starting_with("/node/power/").next().is_some()
}

fn edits_retained(op: &Op) -> bool {
    let Op::Merge { set, unset, .. } = op else { return false };
    set.get(RETAINED).is_some() || unset.iter().any(|it| it.as_str() == RETAINED)
}

fn adopts(op: &Op) -> bool {
    match op {
        Op::Put { object, owner: Some(_), .. } | Op::Own { object, owner: Some(_), .. } => {
            object.kind.as_str() == MACHINE
        }
        _ => false,
    }
}

fn sets_adopts(op: &Op) -> bool {
    matches!(op, Op::Put { cfg, .. } | Op::Merge { set: cfg, .. } if cfg.get(ADOPTS).is_some())
}

fn sets_absent(op: &Op) -> bool {
    let (Op::Put { cfg, .. } | Op::Merge { set: cfg, .. }) = op else { return false };
    cfg.text(PRESENCE) == Some("ABSENT")
}

/// Whether only the result of an operation shows its hazards.
fn shows_in_result(op: &Op) -> bool {
    sets_address(op) || edits_retained(op) || adopts(op) || sets_adopts(op) || sets_absent(op)
}

/// The object whose labels an operation replaces or removes, if they can protect machines.
fn relabelled(op: &Op) -> Option<&ObjectRef> {
    let key = match op {
        Op::Put { object, labels: Some(_), .. } => object,
        Op::Label { target: Target::One(object), unset, .. } if !unset.is_empty() => object,
        _ => return None,
    };
    [GROUP, MACHINE, CLUSTER].contains(&key.kind.as_str()).then_some(key)
}

/// The revision to which a rollback returns.
fn rollback_target(txn: &Txn) -> Option<Revision> {
    txn.ops.iter().find_map(|op| if let Op::Undo { to, .. } = op { *to } else { None })
}

/// The templates with `nodes()` that a transaction writes: object, resource and source.
fn templates(txn: &Txn) -> impl Iterator<Item = (&ObjectRef, &str, &str)> {
    let written = txn.ops.iter().filter_map(|op| match op {
        Op::Put { object, cfg, .. } | Op::Merge { target: Target::One(object), set: cfg, .. } => {
            Some((object, cfg))
        }
        _ => None,
    });
    written.flat_map(|(object, cfg)| {
        cfg.iter().filter_map(move |(path, value)| {
            let prefix = path.as_str().strip_suffix("/template")?;
            Some((object, prefix, value.as_str().filter(|it| it.contains("nodes"))?))
        })
    })
}

/// Says so if a node has batch jobs, or may have got one since its last report.
fn jobs(facts: Facts<'_>, node: &Arc<Object>) -> Option<&'static str> {
    let dsc = facts.seen.get(&node.uid).filter(|it| batch::may_have_jobs(it))?;
    let text = if batch::has_jobs(dsc) { "runs batch jobs" } else { "may run batch jobs" };
    batch::has_driver(&facts.store.enforced(node).cfg).then_some(text)
}

/// The objects whose deletion stops or destroys something. Force spares only the object itself, and
/// not what a group or an application owns.
fn deleted(txn: &Txn) -> impl Iterator<Item = &ObjectRef> {
    txn.ops.iter().filter_map(|op| match op {
        Op::Delete { object, force }
            if !force || [GROUP, APPLICATION].contains(&object.kind.as_str()) =>
        {
            Some(object)
        }
        _ => None,
    })
}

/// Whether it is worth asking [`find`] about a transaction.
pub(super) fn may_have(txn: &Txn) -> bool {
    let deletes = |op: &Op| {
        let kinds = [NODE_KIND, MACHINE, GROUP, APPLICATION];
        matches!(op, Op::Delete { object, .. } if kinds.contains(&object.kind.as_str()))
    };
    txn.ops.iter().any(|op| shows_in_result(op) || deletes(op) || relabelled(op).is_some())
        || rollback_target(txn).is_some()
        || templates(txn).next().is_some()
}

/// Why a transaction with this result must not be written, with the remedy.
pub(super) fn find(
    facts: Facts<'_>,
    txn: &Txn,
    after: &Store,
    changes: &[Change],
) -> Option<String> {
    let (store, is_urgent) = (facts.store, txn.is_urgent());
    let objects = deleted(txn).filter_map(|it| store.find(it));
    let kept = objects.filter(|it| store.shows(it) && !it.deleting).find_map(|it| keeps(facts, it));
    let kept = kept.or_else(|| undone_adoption(store, txn, after));
    let kept = kept.or_else(|| lost_protection(store, txn, after).filter(|_| !is_urgent));
    let kept = kept.or_else(|| txn.ops.iter().find_map(|op| abandoned_jobs(facts, op)));
    let edits: Vec<_> = templates(txn).filter_map(|it| slurm_edit(store, it)).collect();
    if kept.is_some() || edits.is_empty() && !txn.ops.iter().any(shows_in_result) {
        return kept;
    }
    let is_shown = |it: &&Change| matches!(it, Change::Put { .. }) && store.shows(it.object());
    let changes: Vec<_> = changes.iter().filter(is_shown).collect();
    let moved = changes.iter().find_map(|it| moved_provider(facts, it.before()?, it.object()));
    let doubt = moved.or_else(|| edits.iter().find_map(|it| unlisted(facts, after, it)));
    let surplus = || changes.iter().find_map(|it| returned(after, it.before()?, it.object()));
    doubt
        .filter(|_| !is_urgent)
        .or_else(surplus)
        .or_else(|| changes.iter().find_map(|it| destroyed(store, it.before()?, it.object())))
        .or_else(|| adoption::mistake(facts, txn, (after, &changes), is_urgent))
        .or_else(|| changes.iter().find_map(|it| crowding_adoption(facts, after, it)))
        .or_else(|| shared_outlet([store, after], &changes))
}

/// Why an object must not be deleted. A node leaves the results of `nodes()` at once.
fn keeps(facts: Facts<'_>, object: &Arc<Object>) -> Option<String> {
    let key = &object.key;
    if key.is_node() {
        return keeps_node(facts, object);
    }
    let thaw = |it: &Object| Some(format!("{} is frozen; run `kraken thaw` first", it.key));
    // The replicas of a frozen group would go at once.
    if object.frozen.is_some() && facts.store.owned_by(object.uid).any(|it| it.frozen.is_none()) {
        return thaw(object);
    }
    let kind =
        facts.store.workload_kind(key).filter(|it| [MACHINE, GROUP, APPLICATION].contains(it))?;
    let owner = object.owner.and_then(|it| facts.store.object(it)).filter(|_| kind == MACHINE);
    if let Some(owner) = owner.filter(|it| it.frozen.is_some() && object.frozen.is_none()) {
        return thaw(owner);
    }
    [object].into_iter().chain(owner).find_map(|it| protection(it))
}

fn protection(object: &Object) -> Option<String> {
    let text = || format!("{} has the label protect=true; remove that label first", object.key);
    object.is_protected().then(text)
}

/// `presence=ABSENT` destroys a machine as its deletion does.
fn destroyed(store: &Store, old: &Object, new: &Object) -> Option<String> {
    let is_absent = |it: &Object| it.cfg.text(PRESENCE) == Some("ABSENT");
    (store.workload_kind(&old.key) == Some(MACHINE) && !is_absent(old) && is_absent(new))
        .then_some(())?;
    let group = old.owner.and_then(|it| store.object(it));
    let nodes = store.owned_by(old.uid).filter(|it| it.key.is_node());
    protection(old).or_else(|| group.into_iter().chain(nodes).find_map(|it| protection(it)))
}

/// Whether a node belongs to a machine that stays, which then gets a blank node in its place.
fn has_machine(store: &Store, node: &Object) -> bool {
    let owner = node.owner.and_then(|it| store.object(it));
    owner.is_some_and(|it| !it.deleting && store.workload_kind(&it.key) == Some(MACHINE))
}

fn keeps_node(facts: Facts<'_>, node: &Arc<Object>) -> Option<String> {
    let key = &node.key;
    if node.is_protected() && has_machine(facts.store, node) {
        return protection(node);
    }
    let jobs = jobs(facts, node)?;
    let otherwise = if has_machine(facts.store, node) {
        "set scheduler/driver=none on it, so that its machine can be destroyed without a drain"
    } else {
        "delete it with --force"
    };
    let drain = format!("kraken set {} drainState=DRAINED", key.name);
    Some(format!("{key} {jobs}; run `{drain}` and wait for it, or {otherwise}"))
}

/// A write cannot remove its own guard: it may not take the label `protect=true` from an object
/// and also change that object or its group, as a rollback or an outdated manifest would.
fn lost_protection(store: &Store, txn: &Txn, after: &Store) -> Option<String> {
    let written = txn.ops.iter().filter_map(relabelled).filter_map(|it| store.find(it));
    let is_changed = |old: &Object| after.object(old.uid).is_some_and(|it| it.cfg != old.cfg);
    let lost = written.filter(|it| it.is_protected() && store.shows(it)).find(|old| {
        let owner = old.owner.and_then(|it| store.object(it));
        after.object(old.uid).is_some_and(|it| !it.is_protected())
            && [*old].into_iter().chain(owner).any(|it| is_changed(it))
    })?;
    Some(format!(
        "{} would lose the label protect=true in a write that could also destroy machines; keep \
         that label, or first run `kraken label {}/{} protect-`",
        lost.key,
        lost.key.kind,
        called(&lost.key)
    ))
}

/// A machine that is deleted by force becomes an orphan, which its group may destroy undrained.
/// So may a machine whose node is deleted by force.
fn abandoned_jobs(facts: Facts<'_>, op: &Op) -> Option<String> {
    let (store, Op::Delete { object: key, force: true }) = (facts.store, op) else { return None };
    if key.is_node() {
        let node = store.find(key).filter(|it| store.shows(it) && has_machine(store, it))?;
        return keeps_node(facts, node);
    }
    let machine =
        store.find(key).filter(|it| it.key.kind.as_str() == MACHINE && store.shows(it))?;
    let group =
        store.object(machine.owner?).filter(|it| it.cfg.text("/orphans") == Some("DELETE"))?;
    let jobs = store.owned_by(machine.uid).find_map(|it| jobs(facts, it))?;
    Some(format!(
        "{key} {jobs}, and {} would destroy it as an orphan; unset orphans first",
        group.key
    ))
}

fn is_retained(group: &Object, machine: &Object) -> bool {
    group.cfg.texts(RETAINED).any(|name| name == machine.key.name.as_str())
}

/// A machine that is no longer retained exceeds the size of its group, which destroys the
/// unhealthy and outdated ones first.
fn returned(after: &Store, old: &Object, new: &Object) -> Option<String> {
    let machine = after.owned_by(new.uid).find(|it| {
        is_retained(old, it) && !is_retained(new, it) && !it.deleting && !it.is_protected()
    })?;
    let name = called(&machine.key);
    Some(format!(
        "{} could destroy the retained machine {name} as surplus; to keep it, first run \
         `kraken label machine/{name} protect=true`, and otherwise `kraken delete -k machine {name}`",
        new.key
    ))
}

/// Whether a group may destroy one of its machines.
pub fn may_destroy(store: &Store, group: &Object, machine: &Object) -> bool {
    let node = store.owned_by(machine.uid).find(|it| it.key.is_node());
    !group.is_protected()
        && spared_by_operator(machine, node.map(Arc::as_ref)).is_none()
        && !is_undrainable(machine)
}

/// A group that gets a machine beyond its size destroys that one or another.
fn crowding_adoption(facts: Facts<'_>, after: &Store, change: &Change) -> Option<String> {
    let machine = change.object();
    let is_replica = |group: &Object, it: &Object| {
        it.label(TEMPLATE_LABEL).is_some() && !it.deleting && !is_retained(group, it)
    };
    let is_adopted = after.workload_kind(&machine.key) == Some(MACHINE)
        && change
            .before()
            .map_or(machine.cfg.get(ADOPTS).is_some(), |it| it.owner != machine.owner);
    let group = after
        .object(machine.owner.filter(|_| is_adopted)?)
        .filter(|it| it.key.kind.as_str() == GROUP && is_replica(it, machine))?;
    let replicas = || after.owned_by(group.uid).filter(|it| is_replica(group, it));
    replicas().find(|it| may_destroy(after, group, it))?;
    let replaced = |it: &Object| after.object(it.label(REPLACES_LABEL)?.parse().ok()?);
    // A replica and its successor count as one.
    let count =
        replicas().filter(|it| replaced(it).is_none_or(|it| !is_replica(group, it))).count();
    let size = size_at(group, facts.now).filter(|size| *size < count)?;
    let is_scaled = ["/schedule/", "/track/"].iter().any(|it| group.cfg.below(it).next().is_some());
    let name = called(&group.key);
    let remedy = if group.cfg.count("/sizeMax").is_some_and(|most| most < count as u64) {
        format!("first raise its limit: `kraken set group/{name} sizeMax={count}`")
    } else if is_scaled {
        format!(
            "first remove its schedule and metric: \
             `kraken set group/{name} size={} schedule- track-`",
            count - 1
        )
    } else {
        format!(
            "set its size to {count} in the same write, or leave {} out if the group has \
             replaced it",
            machine.key
        )
    };
    Some(format!(
        "{} has the size {size}, so it would destroy a machine to make room; {remedy}",
        group.key
    ))
}

/// A rollback restores the size of a group but does not release an adopted machine, so the group
/// would destroy an older one.
fn undone_adoption(store: &Store, txn: &Txn, after: &Store) -> Option<String> {
    let to = rollback_target(txn)?;
    let is_adopted =
        |it: &&Arc<Object>| it.uid.is_after(to) && !it.deleting && it.cfg.get(ADOPTS).is_some();
    store.of_kind(MACHINE).filter(is_adopted).find_map(|machine| {
        let (old, new) = (store.object(machine.owner?)?, after.object(machine.owner?)?);
        let size = new.cfg.count("/size").unwrap_or_default();
        let is_exposed =
            |it: &Arc<Object>| !it.uid.is_after(to) && !it.deleting && !it.is_protected();
        let older = after.owned_by(new.uid).find(|it| is_exposed(it))?;
        (store.shows(old) && size < old.cfg.count("/size")?).then(|| {
            format!(
                "{} would keep the adopted machine {} and could destroy {} instead; first label \
                 the older machines with protect=true, or set the size yourself",
                new.key, machine.key.name, older.key.name
            )
        })
    })
}

/// The path of one of Slurm's files, and its queries before and after a write.
type SlurmEdit<'a> = (&'a str, NodeQueries, NodeQueries);

fn slurm_edit<'a>(
    store: &'a Store,
    (key, prefix, new): (&ObjectRef, &str, &str),
) -> Option<SlurmEdit<'a>> {
    let cfg = &store.find(key).filter(|it| store.shows(it))?.cfg;
    let path = cfg.text(&format!("{prefix}/path")).filter(|it| slurm::is_configuration(it))?;
    let old = cfg.text(&format!("{prefix}/template")).filter(|it| *it != new)?;
    Some((path, NodeQueries::of(old)?, NodeQueries::of(new)?))
}

/// Slurm ends the jobs of a node that its configuration loses. That is likely if no selector has
/// the node any more, or if one of them gives way to one that has no node at all.
fn unlisted(facts: Facts<'_>, after: &Store, (path, old, new): &SlurmEdit<'_>) -> Option<String> {
    let mut added = new.selectors().filter(|it| old.selectors().all(|known| known != *it));
    let has_typo = added.any(|it| after.of_kind(NODE_KIND).all(|node| !it.matches(&node.labels)));
    let count = |of: &NodeQueries, node: &Object| {
        of.selectors().filter(|it| it.matches(&node.labels)).count()
    };
    let is_lost = |was: &Object, is: &Object| {
        old.lists(&was.labels) && !new.lists(&is.labels)
            || has_typo && count(new, is) < count(old, was)
    };
    let mut nodes = facts.store.of_kind(NODE_KIND).filter(|it| facts.store.shows(it));
    let (node, jobs) = nodes.find_map(|it| {
        after.object(it.uid).filter(|now| is_lost(it, now))?;
        Some((it, jobs(facts, it)?))
    })?;
    Some(format!(
        "nodes() in {path} would no longer list {}, which {jobs}; correct the selector, \
         drain that node, or add --now",
        node.key.name
    ))
}

/// At another endpoint, the machines of a provider would count as gone. One that no longer answers
/// may have moved.
fn moved_provider(facts: Facts<'_>, old: &Object, new: &Object) -> Option<String> {
    let option = ENDPOINTS.into_iter().find(|it| old.cfg.get(it) != new.cfg.get(it))?;
    let seen = |of: &Object, path| facts.seen.get(&of.uid)?.value(path)?.as_str();
    let is_there = |machine: &Arc<Object>| {
        machine.cfg.text("/provider") == Some(old.key.name.as_str())
            && seen(machine, PRESENCE) == Some("PRESENT")
    };
    let is_in_use = facts.store.workload_kind(&old.key) == Some(PROVIDER)
        && seen(old, CHECK) == Some(PASS)
        && facts.store.of_kind(MACHINE).any(is_there);
    is_in_use.then(|| {
        format!(
            "{} lists machines at its present {option}, and they would run on unseen; create a \
             second provider, or add --now if both addresses lead to the same machines",
            old.key
        )
    })
}

/// The machine that the effective Cfg of a node switches. A site's own program may need more than
/// these settings to tell machines apart.
fn outlet(node: &Object) -> Option<[String; 3]> {
    let [driver, address, plug] = OUTLET.map(|it| node.cfg.text(it));
    let plug = match driver? {
        "ipmi" => "",
        "redfish" => plug.unwrap_or_default(),
        "powerman" | "powerapi" => plug.unwrap_or(node.key.name.as_str()),
        _ => return None,
    };
    Some([driver?, address?, plug].map(str::to_owned))
}

/// A node that gets the outlet of another would switch that one off without a drain.
fn shared_outlet([before, after]: [&Store; 2], changes: &[&Change]) -> Option<String> {
    let of = |store: &Store, node: &Object| outlet(&store.effective(store.object(node.uid)?));
    let nodes = changes.iter().map(|it| it.object()).filter(|it| it.key.is_node());
    let new: BTreeMap<_, _> = nodes
        .filter_map(|it| {
            Some((of(after, it).filter(|new| Some(new) != of(before, it).as_ref())?, it))
        })
        .collect();
    let others = after.of_kind(NODE_KIND).take_while(|_| !new.is_empty());
    others.filter(|it| !it.deleting).map(|it| after.effective(it)).find_map(|other| {
        let node = new.get(&outlet(&other)?).filter(|it| it.uid != other.uid)?;
        let name = if before.shows(&other) { other.key.name.as_str() } else { "another node" };
        batch::has_driver(&other.cfg).then(|| {
            format!(
                "{} would have the power/address and power/plug of {name}, and so could switch \
                 that off with its jobs; correct them, or unset them there first",
                node.key
            )
        })
    })
}
