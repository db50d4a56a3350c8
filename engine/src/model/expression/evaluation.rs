//! Replaces the prototypes of a node's Cfg with their instances, and cleans up after those that
//! have gone.
//!
//! | a prototype | its instances |
//! |---|---|
//! | has outcomes | are those; earlier ones leave as resources of a profile do |
//! | has failed, or waits for facts | stay as they were, and their followers wait |
//! | is only observed | are only observed, and none leaves |
//! | is gone | leave |

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    EVALUATION, FAILED, PENDING, Results, UNDO, Unknown, WITHHELD, instances, is_prototype,
    prototypes, undo,
};
use crate::model::{
    dsc::Dsc,
    footprint::Footprint as _,
    id::Revision,
    resource::{self, NOTIFY_KEYS, Transition},
    schema::Schema,
    state::{STATE_PATHS_MAX, State},
    value::Value,
};

/// The size of all instances of a node, in bytes.
const INSTANCES_BYTES_MAX: usize = 32 << 20;

/// What a node remembers of its last evaluation, also across restarts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evaluation {
    /// By the prefix of their prototype.
    instances: BTreeMap<String, State>,
    /// The tombstones and marks on which the node has yet to converge.
    departures: State,
    /// The mark of the last undo that it has followed.
    undo: Option<Value>,
}

/// The prototypes without outcomes.
type Unknowns<'a> = BTreeMap<&'a str, Unknown>;

impl Evaluation {
    /// Whether there is nothing to remember.
    pub fn is_empty(&self) -> bool {
        self.instances.is_empty() && self.departures.is_empty()
    }

    /// Whether the node has yet to clean up or restore anything.
    pub fn has_departures(&self) -> bool {
        !self.departures.is_empty()
    }

    /// Forgets the departures if the node has reached them all, and returns its Cfg without them.
    pub fn settle(&mut self, schema: &Schema, evaluated: &State, dsc: &Dsc) -> Option<State> {
        let is_reached = |prefix: &str| {
            let goal = schema.goal(&evaluated.section(prefix), false);
            goal.iter().all(|(path, it)| dsc.value(path.as_str()) == Some(it))
        };
        let open = resource::prefixes(&self.departures);
        (!open.is_empty() && open.into_iter().all(is_reached)).then(|| {
            let done = std::mem::take(&mut self.departures);
            evaluated.filtered(|it| done.get(it.as_str()).is_none())
        })
    }

    /// The Cfg that a node acts on, given its effective Cfg, and the one that it has acted on so
    /// far if that is known.
    pub fn advance(
        &mut self,
        schema: &Schema,
        (earlier, cfg): (Option<&State>, &State),
        results: &Results,
    ) -> State {
        let mut old = std::mem::take(&mut self.instances);
        for prefix in prototypes(cfg) {
            // A resource that has become a prototype was its only instance.
            if let Some(own) = earlier.filter(|it| resource::is_enforced(it, prefix)) {
                old.entry(prefix.to_owned()).or_insert_with(|| own.section(prefix));
            }
        }
        let unknowns = self.instantiate(schema, cfg, results, &old);
        let mut after = assemble(cfg, &self.instances);
        self.drop_replaced_tombstones(schema, &mut after);
        let mut before = earlier.cloned().unwrap_or_else(|| assemble(cfg, &old));
        before = with_departures(&before, &self.departures);
        self.departures = self.departures(schema, (&before, &after), (cfg, &old));
        if unknowns.is_empty() {
            self.undo = cfg.get(UNDO).cloned();
        }
        let mut evaluated = with_departures(&after, &self.departures);
        self.withhold(cfg, &unknowns, &mut evaluated);
        evaluated
    }

    /// Numbers an evaluated Cfg. The number grows if it differs from the `earlier` one.
    pub fn number(earlier: Option<&State>, evaluated: &mut State) {
        let last = earlier.and_then(|it| it.get(EVALUATION)?.as_int()).unwrap_or_default();
        evaluated.put(EVALUATION, Some(last.into()));
        let differs = earlier != Some(evaluated);
        evaluated.put(EVALUATION, Some((last + i64::from(differs)).into()));
    }

    /// Sets the instances of each prototype; those in `old` if it has no outcomes.
    fn instantiate<'a>(
        &mut self,
        schema: &Schema,
        cfg: &'a State,
        results: &Results,
        old: &BTreeMap<String, State>,
    ) -> Unknowns<'a> {
        let (mut unknowns, mut paths, mut bytes) = (Unknowns::new(), cfg.len(), 0);
        for prefix in prototypes(cfg) {
            let result = results.get(prefix).unwrap_or(&Err(Unknown::Pending)).clone();
            let result = result.and_then(|outcomes| {
                let all = instances(schema, cfg, prefix, &outcomes).map_err(Unknown::Failed)?;
                // Half is left for tombstones.
                if paths + all.len() > STATE_PATHS_MAX / 2
                    || bytes + all.footprint() > INSTANCES_BYTES_MAX
                {
                    return Err(Unknown::Failed(format!(
                        "the instances of a node are limited to {INSTANCES_BYTES_MAX} bytes and {} \
                         settings",
                        STATE_PATHS_MAX / 2
                    )));
                }
                Ok(all)
            });
            let all = result.unwrap_or_else(|why| {
                unknowns.insert(prefix, why);
                old.get(prefix).cloned().unwrap_or_default()
            });
            (paths, bytes) = (paths + all.len(), bytes + all.footprint());
            self.instances.insert(prefix.to_owned(), all);
        }
        unknowns
    }

    /// Drops the store's tombstones of things that an instance now manages.
    fn drop_replaced_tombstones(&self, schema: &Schema, cfg: &mut State) {
        let thing = |cfg: &State, prefix: &str| {
            let of = schema.resource_type(prefix)?;
            Some((&of.name, of.identity(cfg, prefix)))
        };
        let mut leaving = resource::prefixes(cfg);
        leaving.retain(|it| resource::is_leaving(cfg, it));
        let instances = self.instances.values().take_while(|_| !leaving.is_empty());
        let managed: BTreeSet<_> = instances
            .flat_map(|all| resource::prefixes(all).into_iter().filter_map(|it| thing(all, it)))
            .collect();
        leaving.retain(|it| thing(cfg, it).is_some_and(|it| managed.contains(&it)));
        if !leaving.is_empty() {
            *cfg = resource::without(cfg, |it| leaving.contains(&it));
        }
    }

    /// What becomes of the `old` instances, and of the earlier tombstones.
    fn departures(
        &self,
        schema: &Schema,
        (before, after): (&State, &State),
        (cfg, old): (&State, &BTreeMap<String, State>),
    ) -> State {
        let undo = cfg.get(UNDO).filter(|it| !self.undo.iter().any(|old| undo::is_same(old, it)));
        let mut all = self.transition(schema, (before, after), undo);
        let is_undone = |it: &str| undo.is_some_and(|mark| !undo::excludes(mark, it));
        let excluded = old.iter().filter(|it| undo.is_some() && !is_undone(it.0));
        let excluded: BTreeSet<&str> = excluded.flat_map(|it| resource::prefixes(it.1)).collect();
        if !excluded.is_empty() {
            let plain = self.transition(schema, (before, after), None);
            all = resource::without(&all, |it| excluded.contains(it));
            all.put_all(&resource::without(&plain, |it| !excluded.contains(it)));
        }
        let is_observed = |it: &str| is_prototype(cfg, it) && resource::is_observed(cfg, it);
        let old = old.iter().filter(|it| is_undone(it.0) || !is_observed(it.0)).map(|it| it.1);
        let mut ours: BTreeSet<&str> =
            old.chain([&self.departures]).flat_map(resource::prefixes).collect();
        // A new resource has a mark only if it takes over the thing of one that an undo removes.
        ours.extend(
            resource::prefixes(&all).into_iter().filter(|it| !resource::exists(before, it)),
        );
        all.filtered(|path| resource::split(path.as_str()).is_some_and(|it| ours.contains(it.0)))
    }

    /// The departures of all resources. `undo` is the mark of the undo that causes them.
    fn transition(
        &self,
        schema: &Schema,
        (before, after): (&State, &State),
        undo: Option<&Value>,
    ) -> State {
        let back_to = undo.into_iter().flat_map(Value::texts);
        let mut back_to = back_to.filter_map(|it| it.strip_prefix(resource::BACK_TO)?.parse().ok());
        Transition {
            schema,
            before,
            inherited: before,
            after,
            pending: &self.departures,
            revision: undo.and_then(resource::written_at).unwrap_or_default(),
            is_undo: undo.is_some(),
            back_to: back_to.next().map(Revision::new),
            former: &State::new(),
        }
        .departures()
    }

    /// Lists the prototypes without outcomes, and all that must wait for them: their instances,
    /// what comes after or notifies them, and the tombstones whose things they may take over.
    fn withhold(&self, cfg: &State, unknowns: &Unknowns<'_>, evaluated: &mut State) {
        let (mut failed, mut pending, mut withheld) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (prefix, unknown) in unknowns {
            let name = prefix.trim_matches('/');
            let own = self.instances.get(*prefix).map_or_default(resource::prefixes);
            if resource::is_observed(cfg, prefix) {
                for it in own {
                    evaluated.put(&[it, resource::OBSERVED].concat(), Some(true.into()));
                }
                continue;
            }
            match unknown {
                Unknown::Pending => pending.push(name.to_owned()),
                Unknown::Failed(why) => failed.push(format!("{name}: {why}")),
            }
            let leaves = |it: &&str| {
                let (theirs, own) = (resource::type_name(it), resource::type_name(prefix));
                (theirs == own || theirs == "files" && resource::EDIT_TYPES.contains(&own))
                    && resource::is_leaving(evaluated, it)
            };
            let tombstones = resource::prefixes(evaluated).into_iter().filter(leaves);
            // Without an instance, nothing would remember that it is due.
            let sources = if own.is_empty() { sources(cfg, prefix) } else { Vec::new() };
            withheld.extend(own.into_iter().chain(tombstones).map(str::to_owned));
            for follower in followers(cfg, prefix).into_iter().chain(sources) {
                let all = self.instances.get(&follower).map(resource::prefixes);
                withheld.extend(all.into_iter().flatten().map(str::to_owned));
                withheld.insert(follower);
            }
        }
        let withheld = Vec::from_iter(withheld);
        for (path, list) in [(FAILED, failed), (PENDING, pending), (WITHHELD, withheld)] {
            let list = (!list.is_empty()).then(|| list.into_iter().map(Value::from).collect());
            evaluated.put(path, list);
        }
    }
}

/// The prefixes of the resources that name a prototype as coming first, or that it notifies.
fn followers(cfg: &State, prototype: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (path, value) in cfg.iter() {
        let split = resource::split(path.as_str()).filter(|it| resource::is_reference(it.1));
        let Some((prefix, key)) = split else { continue };
        let mut named = value.texts().map(|it| format!("/{}/", it.trim_matches('/')));
        if NOTIFY_KEYS.iter().any(|it| it.0 == key) {
            found.extend(named.filter(|_| prefix == prototype));
        } else if named.any(|it| it == prototype) {
            found.push(prefix.to_owned());
        }
    }
    found
}

/// The prefixes of the resources whose change restarts or reloads a prototype.
fn sources(cfg: &State, prototype: &str) -> Vec<String> {
    resource::followers(cfg, |it| it == prototype).into_keys().collect()
}

/// A Cfg with instances in place of its prototypes, also where other resources name those.
fn assemble(cfg: &State, instances: &BTreeMap<String, State>) -> State {
    let names: BTreeSet<&str> = instances.values().flat_map(resource::prefixes).collect();
    let mut all = resource::without(cfg, |it| is_prototype(cfg, it) || names.contains(it));
    for own in instances.values() {
        all.put_all(own);
    }
    let of = |name: &str| instances.get(&format!("/{}/", name.trim_matches('/')));
    let mut lists = State::new();
    for (path, value) in all.iter() {
        let key = resource::split(path.as_str()).unwrap_or_default().1;
        if !resource::is_reference(key) || value.texts().all(|it| of(it).is_none()) {
            continue;
        }
        let (mut names, mut skipped) = (value.texts().collect::<Vec<_>>(), BTreeSet::new());
        // What follows a prototype without instances follows what that would.
        while let Some(name) = names.iter().copied().find(|it| {
            key == "after" && of(it).is_some_and(State::is_empty) && !skipped.contains(it)
        }) {
            skipped.insert(name);
            let earlier = cfg.get(&format!("/{}/after", name.trim_matches('/')));
            let new: Vec<&str> = earlier
                .into_iter()
                .flat_map(Value::texts)
                .filter(|it| !names.contains(it))
                .collect();
            names.extend(new);
        }
        let names = names.into_iter().flat_map(|it| of(it).map_or(vec![it], resource::prefixes));
        lists.put(path.as_str(), Some(names.map(|it| it.trim_matches('/').into()).collect()));
    }
    all.put_all(&lists);
    all
}

fn with_departures(cfg: &State, departures: &State) -> State {
    let mut all = resource::without(cfg, |it| resource::is_leaving(departures, it));
    all.put_all(departures);
    all
}
