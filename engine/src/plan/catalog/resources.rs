//! Collects the resource types, and finds the resources that can be planned and changed apart from
//! the rest of their node.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    model::{
        id::Name,
        path::{Path, Pattern},
        predicate::On,
        resource::ResourceType,
        schema::Schema,
        state::State,
    },
    plan::catalog::KindCatalog,
};

/// Paths of resources that another module reads or changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Coupling {
    pattern: Pattern,
    /// That module has steps only on nodes whose Cfg has a path below one of these. `None` if it
    /// may have steps anywhere.
    used_below: Option<BTreeSet<Path>>,
}

/// Adds the type that a module declares.
pub(super) fn add_type(schema: &mut Schema, module: &str, of: &ResourceType) -> Result<(), String> {
    let earlier = schema.types.insert(of.name.clone(), Arc::new(of.of_module(module)?));
    earlier.map_or(Ok(()), |it| Err(format!("module {} declares this type too", it.module())))
}

/// Each module with a path that its mutations or its conditions mention.
fn mentions(kind: &KindCatalog) -> impl Iterator<Item = (&Name, &Pattern)> {
    let of_mutations = kind.mutations.iter().flat_map(|mutation| {
        let guards = mutation.requires.iter().chain(&mutation.excludes);
        let read = guards.filter(|guard| guard.on == On::Itself).map(|guard| &guard.path);
        let changed = mutation.changes.iter().map(|change| &change.path);
        read.chain(changed).map(|pattern| (&mutation.id.module, pattern))
    });
    let of_rules = kind.schema.rules().flat_map(|rule| {
        let conditions = rule.known_while.iter().flat_map(|it| [&it.pattern, &rule.pattern]);
        conditions.map(|pattern| (&rule.module, pattern))
    });
    of_mutations.chain(of_rules)
}

/// The paths of resources that other modules read or change.
pub(super) fn coupled(kind: &KindCatalog) -> Vec<Coupling> {
    let top = |it: &Pattern| Path::new(format!("/{}", it.segments().next()?)).ok();
    let coupling = |(module, pattern): (&Name, &Pattern)| {
        kind.schema.resource_type(pattern.as_str()).filter(|it| it.module() != module.as_str())?;
        let own = kind.mutations.iter().filter(|it| it.id.module == *module);
        let changed = own.flat_map(|it| &it.changes).map(|it| &it.path);
        let conditional =
            kind.schema.rules().filter(|it| it.module == *module && !it.known_while.is_empty());
        let tops: BTreeSet<Path> =
            changed.chain(conditional.map(|it| &it.pattern)).filter_map(top).collect();
        let is_needed = |(other, it): (&Name, &Pattern)| {
            other != module && top(it).is_some_and(|it| tops.contains(&it))
        };
        let used_below = (!mentions(kind).any(is_needed)).then_some(tops);
        Some(Coupling { pattern: pattern.clone(), used_below })
    };
    mentions(kind).filter_map(coupling).collect()
}

impl KindCatalog {
    /// The type of a resource that no plan for the other paths of this Cfg can involve.
    pub fn independent(&self, cfg: &State, prefix: &str) -> Option<&Arc<ResourceType>> {
        let covers = |Coupling { pattern, used_below }: &Coupling| {
            let mut segments = pattern.as_str().split('/').zip(prefix.split('/')).take(3);
            let is_used =
                |tops: &BTreeSet<Path>| tops.iter().any(|it| cfg.under(it).next().is_some());
            segments.all(|(expected, found)| expected == "*" || expected == found)
                && used_below.as_ref().is_none_or(is_used)
        };
        self.schema.resource_type(prefix).filter(|_| !self.coupled.iter().any(covers))
    }
}
