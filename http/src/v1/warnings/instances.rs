//! Warns of the instances that a write stops or removes, as by a mistyped variable or label. The
//! store has no tombstones for them, so their prototypes are evaluated before and after the write.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use kraken_engine::{
    model::{
        data::Tag,
        dsc::Dsc,
        expression::{self, Unknown},
        id::Uid,
        inherit,
        manifest::NODE_KIND,
        object::Object,
        resource::{self, OnLeave, ResourceType},
        schema::Schema,
        state::State,
        template::CONTEXT,
    },
    store::Store,
};
use kraken_template::Expressions;

use super::{Report, report::list};
use crate::v1::evaluation::{Expander, Instances, reported_instances};

/// How long one write evaluates. For later nodes, the warning says what may happen.
const LOSSES_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether the own Cfg of a node has a condition, a list or an expression.
pub(super) fn has_own_prototypes(cfg: &State) -> bool {
    cfg.iter().any(|(path, value)| {
        resource::split(path.as_str()).is_some_and(|it| expression::is_dynamic(it.1, value))
    })
}

/// The effective Cfg of one node before and after a write.
struct Versions<'a> {
    schema: &'a Schema,
    old: &'a State,
    new: &'a State,
}

/// What a node loses, as `TYPE/NAME`.
#[derive(Default)]
struct Losses {
    instances: Vec<String>,
    /// The prototypes that could not be evaluated.
    unknown: Vec<String>,
}

impl<'a> Versions<'a> {
    /// The prototypes whose declarations or inputs differ.
    fn changed(&self, [old, new]: &[Expressions; 2]) -> BTreeSet<&'a str> {
        let all = expression::prototypes(self.old).chain(expression::prototypes(self.new));
        // The context has a digest of all variables.
        let keys = |cfg: &'a State, prefix: &'a str| cfg.below(prefix).filter(|it| it.0 != CONTEXT);
        all.filter(|it| !old.is_same(new, it) || !keys(self.old, it).eq(keys(self.new, it)))
            .collect()
    }

    /// Whether instances are cleaned up when they leave.
    fn is_cleaned(&self, prototype: &str) -> bool {
        let of = self.schema.resource_type(prototype);
        let cleans = match self.old.text(&format!("{prototype}onLeave")) {
            Some(action) => action != "KEEP",
            None => of.is_some_and(|it| it.on_leave != OnLeave::Keep),
        };
        cleans
            && resource::exists(self.old, prototype)
            && [self.old, self.new].iter().all(|it| !resource::is_observed(it, prototype))
    }

    /// The things of a type that resources without expressions declare after the write.
    fn declared(&self, of: &ResourceType) -> BTreeSet<String> {
        let cfg = self.new.section(&format!("/{}/", of.name));
        let is_plain =
            |it: &&str| !expression::is_prototype(&cfg, it) && !resource::is_leaving(&cfg, it);
        resource::prefixes(&cfg)
            .into_iter()
            .filter(is_plain)
            .map(|it| of.identity(&cfg, it))
            .collect()
    }

    /// The things of a type that instances declare after the write, and whether each is to be
    /// absent by an expression.
    fn remaining(&self, of: &ResourceType, new: &Instances) -> BTreeMap<String, bool> {
        let (mut all, top) = (BTreeMap::new(), format!("/{}/", of.name));
        for (own, instances) in new.iter().filter(|it| it.0.starts_with(&top)) {
            let Ok(instances) = instances else { continue };
            let state = self.new.get(&format!("{own}state"));
            let is_computed = state.is_some_and(|it| Tag::of(it) == Some(Tag::Expression));
            for prefix in resource::prefixes(instances) {
                let is_absent = is_computed && of.is_absent(instances, prefix);
                all.insert(of.identity(instances, prefix), is_absent);
            }
        }
        all
    }

    /// Whether a node reports instances of a prototype that it no longer has, as after a rename.
    /// They leave only once the failed prototypes of their type are mended.
    fn has_strays(&self, of: &ResourceType, dsc: &Dsc) -> bool {
        let top = format!("/{}/", of.name);
        let reported = dsc.section(&top).filter(|it| it.1.value.is_some());
        let mut prefixes = reported.filter_map(|it| Some(resource::split(it.0.as_str())?.0));
        prefixes.any(|it| {
            it.contains(resource::TREE_SEPARATOR)
                && !resource::exists(self.old, it)
                && expression::prototype_of(self.old, it.trim_matches('/')).is_none()
        })
    }

    /// Adds what a node loses of one prototype.
    fn lose(&self, prototype: &str, [old, new]: &[Instances; 2], dsc: &Dsc, losses: &mut Losses) {
        let Some(of) = self.schema.resource_type(prototype) else { return };
        let name = |prefix: &str| prefix.trim_matches('/').to_owned();
        // A resource that becomes a prototype was its only instance.
        let plain = Ok(self.old.section(prototype));
        match (old.get(prototype).unwrap_or(&plain), new.get(prototype)) {
            (_, Some(Err(Unknown::Failed(_)))) => {}
            (Err(Unknown::Pending), _) | (_, Some(Err(Unknown::Pending))) => {
                losses.unknown.extend(self.is_cleaned(prototype).then(|| name(prototype)));
            }
            (Err(Unknown::Failed(_)), new) => {
                let new = new.and_then(|it| it.as_ref().ok());
                let had = reported_instances(dsc, prototype.trim_end_matches('/'));
                let lost = had.filter(|it| !resource::exists(new.unwrap_or(self.new), it));
                losses.instances.extend(lost.filter(|_| self.is_cleaned(prototype)).map(name));
                losses.unknown.extend(self.has_strays(of, dsc).then(|| name(prototype)));
            }
            (Ok(had), _) => {
                let (remaining, declared) =
                    (self.remaining(of, new), LazyCell::new(|| self.declared(of)));
                let is_observed = resource::is_observed(self.new, prototype);
                let is_lost = |prefix: &&str| {
                    let thing = of.identity(had, prefix);
                    match remaining.get(&thing) {
                        Some(is_absent) => *is_absent && !is_observed,
                        None if had.text(&format!("{prefix}onLeave")) == Some("KEEP") => false,
                        None => self.is_cleaned(prototype) && !declared.contains(&thing),
                    }
                };
                let present = resource::prefixes(had)
                    .into_iter()
                    .filter(|it| resource::is_enforced(had, it) && !of.is_absent(had, it));
                losses.instances.extend(present.filter(is_lost).map(name));
            }
        }
    }
}

/// Evaluates the nodes of one write.
struct Search<'a> {
    schema: &'a Schema,
    deadline: Instant,
    expanders: [Expander; 2],
}

impl Search<'_> {
    /// `None` if the write changes nothing that the node's prototypes read.
    fn losses(&mut self, nodes: [&Object; 2], dsc: &Dsc) -> Option<Losses> {
        let versions = Versions { schema: self.schema, old: &nodes[0].cfg, new: &nodes[1].cfg };
        let expressions = nodes.map(|it| Expressions::of(self.schema, it, dsc).narrowed(&it.cfg));
        let mut losses = Losses::default();
        let changed = Some(versions.changed(&expressions)).filter(|it| !it.is_empty())?;
        if !changed.iter().any(|it| resource::exists(versions.old, it)) {
            return Some(losses);
        }
        if Instant::now() >= self.deadline {
            let cleaned = changed.into_iter().filter(|it| versions.is_cleaned(it));
            losses.unknown.extend(cleaned.map(|it| it.trim_matches('/').to_owned()));
            return Some(losses);
        }
        let [old, new] = expressions.map(|all| all.only(|it| changed.contains(it)));
        let instances = [
            self.expanders[0].expand(self.schema, versions.old, old),
            self.expanders[1].expand(self.schema, versions.new, new),
        ];
        for prototype in changed {
            versions.lose(prototype, &instances, dsc, &mut losses);
        }
        Some(losses)
    }
}

/// Whether a write has changed a node only through its profiles, and none of its own values could
/// hide a change of those.
fn only_inherits([old, new]: [&Object; 2]) -> bool {
    let own = |node: &Object| {
        node.cfg.filtered(|it| ![inherit::PROFILES, inherit::DEPARTURES].contains(&it.as_str()))
    };
    old.labels == new.labels
        && old.cfg.starting_with("/vars/").next().is_none()
        && !has_own_prototypes(&old.cfg)
        && own(old) == own(new)
}

/// `seen` is called only if a changed node has prototypes. Blocks.
pub(crate) fn leaving(
    (before, after): (&Store, &Store),
    seen: impl FnOnce() -> BTreeMap<Uid, Arc<Dsc>>,
) -> Vec<String> {
    let Some(schema) = after.catalog().node_schema() else { return Vec::new() };
    let (seen, unseen) = (LazyCell::new(seen), Dsc::new());
    let are_inherited =
        LazyCell::new(|| [before, after].iter().any(|it| it.has_inherited_prototypes()));
    let deadline = Instant::now() + LOSSES_TIMEOUT;
    let mut search = Search { schema, deadline, expanders: <_>::default() };
    let (mut unaffected, mut lines) = (BTreeSet::new(), Vec::new());
    for new in after.of_kind(NODE_KIND).filter(|it| !it.deleting) {
        let Some(old) = before.object(new.uid).filter(|it| it.revision != new.revision) else {
            continue;
        };
        if !*are_inherited && [old, new].iter().all(|it| !has_own_prototypes(&it.cfg)) {
            continue;
        }
        let profiles = [old, new].map(|it| it.cfg.get(inherit::PROFILES));
        let key = only_inherits([old, new]).then_some((profiles, &new.labels));
        if key.is_some_and(|it| unaffected.contains(&it)) {
            continue;
        }
        let dsc = seen.get(&new.uid).map_or(&unseen, |it| it);
        match search.losses([&before.effective(old), &after.effective(new)], dsc) {
            Some(losses) => lines.push((&new.key, losses)),
            None => unaffected.extend(key),
        }
    }
    Report::collect(|report| {
        for (node, Losses { instances, unknown }) in lines {
            let fate = "what Kraken started or created is stopped or removed";
            if !instances.is_empty() {
                report.object(node, format!("this takes away {}; {fate}", list(instances)));
            }
            if !unknown.is_empty() {
                let names = list(unknown);
                let text = format!(
                    "this may take away instances of {names}, which could not be evaluated; {fate}"
                );
                report.object(node, text);
            }
        }
    })
}
