//! Finds the resources that can be planned and changed apart from the rest of their node.

use crate::{
    model::{id::Name, path::Pattern, predicate::On, resource::ResourceType},
    plan::catalog::KindCatalog,
};

/// The paths of built-in resources that other modules read or change.
pub(super) fn coupled(kind: &KindCatalog) -> Vec<Pattern> {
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
    let is_foreign = |(module, pattern): &(&Name, &Pattern)| {
        kind.schema.resource_type(pattern.as_str()).is_some_and(|it| it.module != module.as_str())
    };
    of_mutations.chain(of_rules).filter(is_foreign).map(|(_, pattern)| pattern.clone()).collect()
}

impl KindCatalog {
    /// The type of a resource that no plan for other paths can involve.
    pub fn independent(&self, prefix: &str) -> Option<&'static ResourceType> {
        let covers = |pattern: &Pattern| {
            let mut segments = pattern.as_str().split('/').zip(prefix.split('/')).take(3);
            segments.all(|(expected, found)| expected == "*" || expected == found)
        };
        self.schema.resource_type(prefix).filter(|_| !self.coupled.iter().any(covers))
    }
}
