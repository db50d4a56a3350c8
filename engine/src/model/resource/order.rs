//! Which resources wait for which, and which are restarted after a change of another.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use petgraph::{algo::kosaraju_scc, graph::DiGraph};

use super::{
    FILE_CONTENTS, LEAVING, NOTIFY_KEYS, Place, Refresh, TURN, WATCH_KEYS,
    declaration::normal_path, edits, is_leaving, prefixes, resolve, split, undo_mark,
};
use crate::model::{expression::is_ansible, schema::Schema, state::State, value::Value};

/// Why one resource comes after another, from the weakest reason to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// Its path lies below the other's.
    Place,
    /// A setting names the other.
    Name,
    Watch,
    After,
}

/// One resource waits for another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wait {
    /// The prefix of the other.
    pub on: String,
    /// Whether the wait also ends when the other has failed.
    pub is_soft: bool,
    cause: Cause,
}

/// What each resource waits for. Those that wait for nothing are left out.
pub type Order = BTreeMap<String, Vec<Wait>>;
/// For each resource, those that its change restarts or reloads.
pub type Followers = BTreeMap<String, Vec<(String, Refresh)>>;
/// A resource, the one that it comes after, and why.
type Edge = (String, String, Cause);

fn references(schema: &Schema, cfg: &State) -> Vec<Edge> {
    let mut edges = Vec::new();
    for (path, value) in cfg.iter() {
        let Some((prefix, key)) = split(path.as_str()) else { continue };
        let mut add = |reference: &str, cause| {
            edges.extend(
                resolve(cfg, reference).into_iter().map(|it| (prefix.to_owned(), it, cause)),
            );
        };
        if key == "after" {
            value.texts().for_each(|it| add(it, Cause::After));
        }
        let Some(of) = schema.resource_type(prefix) else { continue };
        if of.refresh && WATCH_KEYS.iter().any(|it| it.0 == key) {
            value.texts().for_each(|it| add(it, Cause::Watch));
        }
        let mut named = Vec::new();
        if let Some(types) = of.settings.get(key).map(|it| &it.refers_to) {
            let texts = value.texts().chain(value.as_str());
            named.extend(texts.flat_map(|it| types.iter().zip(it.split(':'))));
        }
        if key == "state" {
            let name = prefix.split('/').nth(2).unwrap_or_default();
            named.extend(of.after_namesakes.iter().map(|top| (top, name)));
        }
        for (top, name) in named {
            if schema.resource_type(&format!("/{top}/")).is_some() {
                add(&format!("{top}/{name}"), Cause::Name);
            }
        }
        if NOTIFY_KEYS.iter().any(|it| it.0 == key) {
            let notified = value.texts().flat_map(|it| resolve(cfg, it));
            edges.extend(notified.map(|it| (it, prefix.to_owned(), Cause::Watch)));
        }
    }
    edges
}

/// Each resource with a path comes after those at the nearest path above it.
fn nesting(schema: &Schema, cfg: &State) -> Vec<Edge> {
    let (mut places, mut guesses) = (BTreeMap::<String, Vec<_>>::new(), Vec::new());
    let mut sources = Vec::new();
    for (path, value) in cfg.iter() {
        let Some((prefix, key)) = split(path.as_str()) else { continue };
        let Some(of) = schema.resource_type(prefix) else { continue };
        let name = prefix.split('/').nth(2).unwrap_or_default();
        let found = if key == "state" {
            let is_unset = |key: &str| cfg.get(&[prefix, key].concat()).is_none();
            let parents = of
                .settings
                .iter()
                .filter_map(|(key, it)| it.usual_parent.as_ref().filter(|_| is_unset(key)));
            guesses.extend(parents.map(|it| (prefix, format!("{it}/{name}/"))));
            // The resource's key stands in for an identity that is not set.
            let mut unset = of.settings.iter().filter(|it| it.1.identity && is_unset(it.0));
            unset.find_map(|it| it.1.place).zip(Some(name))
        } else {
            of.settings.get(key).and_then(|it| it.place).zip(value.as_str())
        };
        match found {
            Some((Place::Source, at)) => sources.push((prefix, normal_path(at, name) + "/")),
            Some((place, at)) => {
                places.entry(normal_path(at, name)).or_default().push((prefix, place));
            }
            None => {}
        }
    }
    let mut edges = Vec::new();
    for (prefix, at) in guesses {
        let above = at.rmatch_indices('/').filter_map(|(end, _)| places.get(&at[..end])).flatten();
        let mounts = above.filter(|it| it.1 == Place::Mount);
        edges.extend(mounts.map(|it| (prefix.to_owned(), it.0.to_owned(), Cause::Place)));
    }
    for (prefix, at) in sources {
        let above = at.rmatch_indices('/').find_map(|(end, _)| places.get(&at[..end]));
        let others = above.into_iter().flatten().filter(|it| it.0 != prefix);
        edges.extend(others.map(|it| (prefix.to_owned(), it.0.to_owned(), Cause::Place)));
    }
    for (at, here) in &places {
        let above = at.rmatch_indices('/').find_map(|(end, _)| places.get(&at[..end]));
        for (prefix, place) in here {
            let mounts = here.iter().filter(|it| it.1 == Place::Mount && *place != Place::Mount);
            let parents = above.into_iter().flatten().chain(mounts);
            edges.extend(parents.map(|it| ((*prefix).to_owned(), it.0.to_owned(), Cause::Place)));
        }
    }
    edges
}

/// Whether a resource leaves, or is a file whose content an undo restores while it stays declared.
fn is_taken_back(cfg: &State, prefix: &str) -> bool {
    let has_lost_content = |mark: &Value| {
        prefix.starts_with("/files/")
            && mark.texts().any(|it| FILE_CONTENTS.contains(&it))
            && FILE_CONTENTS.iter().all(|key| cfg.get(&[prefix, key].concat()).is_none())
    };
    is_leaving(cfg, prefix) || undo_mark(cfg, prefix).is_some_and(has_lost_content)
}

/// The groups of resources of one file that [`handovers`] has to order.
fn sharers<'a>(schema: &Schema, cfg: &'a State) -> Vec<Vec<&'a str>> {
    let mut all = BTreeMap::<String, Vec<&str>>::new();
    for (prefix, path) in edits(cfg) {
        all.entry(normal_path(path, "")).or_default().push(prefix);
    }
    let Some(of) = schema.resource_type("/files/").filter(|_| !all.is_empty()) else {
        return Vec::new();
    };
    for file in prefixes(cfg).into_iter().filter(|it| it.starts_with("/files/")) {
        all.entry(of.identity(cfg, file)).and_modify(|it| it.push(file));
    }
    for same in all.values_mut() {
        // Only the restore of the whole file undoes the work of an edit that stays.
        let is_whole = |it: &&str| it.starts_with("/files/") && undo_mark(cfg, it).is_some();
        if !same.iter().any(is_whole) {
            same.retain(|it| it.starts_with("/files/") || is_leaving(cfg, it));
        }
    }
    all.into_values().filter(|same| same.iter().any(|it| !it.starts_with("/files/"))).collect()
}

/// The resources of one file, each with one that is taken back and has to go first. Each saves the
/// file as it finds it, so they are taken back from the latest to the earliest, and before another
/// writes.
pub fn handovers(schema: &Schema, cfg: &State) -> Vec<(String, String)> {
    let mark = |prefix: &str| undo_mark(cfg, prefix).into_iter().flat_map(Value::texts);
    let number =
        |it: &str| mark(it).filter_map(|it| it.strip_prefix(TURN)?.parse::<u64>().ok()).min();
    let mut pairs = Vec::new();
    for same in sharers(schema, cfg) {
        let (mut back, staying): (Vec<&str>, Vec<&str>) =
            same.into_iter().partition(|it| is_taken_back(cfg, it));
        // Without numbers, one that has left earlier is taken to have come earlier.
        let has_numbers = back.iter().all(|it| number(it).is_some());
        let turn = |it: &str| {
            let has_left = !has_numbers && mark(it).any(|it| it == LEAVING);
            (Reverse(number(it).filter(|_| has_numbers)), has_left, !it.starts_with("/files/"))
        };
        back.sort_by_cached_key(|it| turn(it));
        // Each waits for all earlier ones, as one in between may have nothing to do.
        let mut earlier: Vec<&str> = Vec::new();
        for later in back.chunk_by(|a, b| turn(a) == turn(b)).chain([&staying[..]]) {
            for prefix in later {
                pairs.extend(earlier.iter().map(|on| ((*prefix).to_owned(), (*on).to_owned())));
            }
            earlier.extend(later);
        }
    }
    pairs
}

fn is_absent(schema: &Schema, cfg: &State, prefix: &str) -> bool {
    schema.resource_type(prefix).is_some_and(|it| it.is_absent(cfg, prefix))
}

/// Whether an edge leads from a directory, or a file without content, to an owner that has a home.
/// The owner may fail until that has its mode, as sshd ignores the keys in a writable home.
fn may_repair_home(schema: &Schema, cfg: &State, (later, earlier, cause): &Edge) -> bool {
    let has_content =
        |key: &&str| *key != "directory" && cfg.get(&[later, *key].concat()).is_some();
    *cause == Cause::Name
        && later.starts_with("/files/")
        && !FILE_CONTENTS.iter().any(has_content)
        && (schema.resource_type(earlier))
            .is_some_and(|it| it.settings.values().any(|it| it.usual_parent.is_some()))
}

/// The order of a node's resources, which has no cycle. A leaving resource that `is_adopted` is
/// restored and not removed.
pub fn order(schema: &Schema, cfg: &State, is_adopted: impl Fn(&str) -> bool) -> Order {
    let goes = |it: &str| is_absent(schema, cfg, it) && !(is_leaving(cfg, it) && is_adopted(it));
    // `after` may already be written in the order of removal: a group after its user, or tasks.
    let is_removed_first = |one: &str, other: &str| {
        let types = schema.resource_type(one).zip(schema.resource_type(other));
        types.is_some_and(|(one, other)| {
            one.process && !other.process
                || one.settings.values().any(|it| it.refers_to.contains(&other.name))
        })
    };
    let (mut all, references) = (Order::new(), references(schema, cfg));
    let repairs: BTreeSet<(String, String)> = (references.iter())
        .filter(|it| may_repair_home(schema, cfg, it))
        .map(|it| (it.0.clone(), it.1.clone()))
        .collect();
    for (later, earlier, cause) in references.into_iter().chain(nesting(schema, cfg)) {
        let is_repair = cause <= Cause::Name
            && !repairs.is_empty()
            && repairs.contains(&(later.clone(), earlier.clone()));
        let leaves = is_leaving(cfg, &later);
        let is_written = cause == Cause::After && !leaves;
        let (resource, on, is_soft) = match (goes(&later), goes(&earlier)) {
            (true, true)
                if is_written
                    && (is_ansible(cfg, &later) || is_removed_first(&earlier, &later)) =>
            {
                (later, earlier, false)
            }
            (true, true) => (earlier, later, true),
            (true, false) if leaves || matches!(cause, Cause::Name | Cause::Watch) => continue,
            (false, true) if cause <= Cause::Name => continue,
            _ => (later, earlier, leaves || is_repair),
        };
        all.entry(resource).or_default().push(Wait { on, is_soft, cause });
    }
    for (later, on) in handovers(schema, cfg) {
        all.entry(later).or_default().push(Wait { on, is_soft: true, cause: Cause::After });
    }
    break_cycles(&mut all);
    all
}

/// For each resource, those that come after it because Cfg says so.
pub fn successors(order: &Order) -> BTreeMap<String, Vec<String>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (later, waits) in order {
        for wait in waits.iter().filter(|it| it.cause == Cause::After) {
            all.entry(wait.on.clone()).or_default().push(later.clone());
        }
    }
    all
}

/// Drops the weakest waits of each cycle.
fn break_cycles(order: &mut Order) {
    let weakest: [fn(&Wait) -> bool; 3] =
        [|it| it.cause == Cause::Place, |it| it.is_soft, |_| true];
    for is_weak in weakest {
        let found = cycles(order);
        if found.is_empty() {
            return;
        }
        for cycle in &found {
            for resource in cycle {
                let stays = |it: &Wait| !is_weak(it) || cycle.binary_search(&it.on).is_err();
                order.entry(resource.clone()).or_default().retain(stays);
            }
        }
    }
}

/// The sorted members of each cycle.
fn cycles(order: &Order) -> Vec<Vec<String>> {
    let mut graph = DiGraph::<&str, ()>::new();
    let nodes: BTreeMap<_, _> = order.keys().map(|it| (it, graph.add_node(it))).collect();
    for (resource, waits) in order {
        for other in waits.iter().filter_map(|wait| nodes.get(&wait.on)) {
            graph.add_edge(nodes[resource], *other, ());
        }
    }
    let components = kosaraju_scc(&graph).into_iter();
    let cycles = components.filter(|it| it.len() > 1 || graph.contains_edge(it[0], it[0]));
    let names = |mut cycle: Vec<_>| {
        cycle.sort_unstable();
        cycle.into_iter().map(|node| String::from(graph[node])).collect()
    };
    cycles.map(names).collect()
}

/// A cycle among the references as they are written.
pub(super) fn find_cycle(schema: &Schema, cfg: &State) -> Option<Vec<String>> {
    let mut all = Order::new();
    for (later, on, cause) in references(schema, cfg) {
        // A group that is to be removed may come after its user.
        if cause != Cause::Name || !is_absent(schema, cfg, &on) {
            all.entry(later).or_default().push(Wait { on, is_soft: false, cause });
        }
    }
    cycles(&all).into_iter().next()
}

/// The followers of each resource. `can_refresh` gets the prefix of a resource.
pub fn followers(cfg: &State, can_refresh: impl Fn(&str) -> bool) -> Followers {
    let mut all = Followers::new();
    for (path, value) in cfg.iter().filter(|it| it.1.as_list().is_some()) {
        let Some((prefix, key)) = split(path.as_str()) else { continue };
        let find = |keys: [(&str, Refresh); 2]| Some(keys.iter().find(|it| it.0 == key)?.1);
        let (watch, notify) = (find(WATCH_KEYS), find(NOTIFY_KEYS));
        let Some(refresh) = watch.or(notify) else { continue };
        for other in value.texts().flat_map(|it| resolve(cfg, it)) {
            let own = prefix.to_owned();
            let (source, follower) = if watch.is_some() { (other, own) } else { (own, other) };
            if can_refresh(&follower) {
                all.entry(source).or_default().push((follower, refresh));
            }
        }
    }
    all
}
