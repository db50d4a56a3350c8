//! The uids of objects by kind, namespace and name.

use imbl::OrdMap;

use crate::model::{
    dense::DenseMap,
    id::{Name, Uid},
    object::ObjectRef,
};

/// A kind and a namespace.
type Scope = (Name, Option<Name>);

fn scope(key: &ObjectRef) -> Scope {
    (key.kind.clone(), key.namespace.clone())
}

/// Copies share what neither has changed.
#[derive(Debug, Clone, Default)]
pub(super) struct Keys(OrdMap<Scope, DenseMap<Name, Uid>>);

impl Keys {
    pub(super) fn get(&self, key: &ObjectRef) -> Option<&Uid> {
        self.0.get(&scope(key))?.get(&key.name)
    }

    pub(super) fn insert(&mut self, key: &ObjectRef, uid: Uid) {
        self.0.entry(scope(key)).or_default().insert(key.name.clone(), uid);
    }

    pub(super) fn remove(&mut self, key: &ObjectRef) {
        let scope = scope(key);
        let Some(names) = self.0.get_mut(&scope) else { return };
        names.remove(&key.name);
        if names.len() == 0 {
            self.0.remove(&scope);
        }
    }

    /// Those of a kind in order of namespace and name: of one namespace, or of all.
    pub(super) fn of_kind<'a>(
        &'a self,
        kind: &'a str,
        namespace: Option<&'a Name>,
    ) -> impl Iterator<Item = Uid> + 'a {
        self.of_kind_after(kind, namespace, None)
    }

    /// Those of them that follow a key.
    pub(super) fn of_kind_after<'a>(
        &'a self,
        kind: &'a str,
        namespace: Option<&'a Name>,
        after: Option<&'a ObjectRef>,
    ) -> impl Iterator<Item = Uid> + 'a {
        let first = Name::new(kind).ok().map(|kind| (kind, namespace.cloned()));
        let first = first.max(after.map(scope));
        let last_in = move |of: &Scope| after.filter(|key| scope(key) == *of).map(|key| &key.name);
        let is_meant = move |scope: &Scope| {
            scope.0.as_str() == kind && (namespace.is_none() || scope.1.as_ref() == namespace)
        };
        first
            .into_iter()
            .flat_map(|first| self.0.range(first..))
            .take_while(move |(scope, _)| is_meant(scope))
            .flat_map(move |(scope, names)| names.after(last_in(scope)))
            .map(|(_, uid)| *uid)
    }
}

impl<'a> FromIterator<(&'a ObjectRef, Uid)> for Keys {
    fn from_iter<I: IntoIterator<Item = (&'a ObjectRef, Uid)>>(all: I) -> Self {
        let mut keys = Self::default();
        for (key, uid) in all {
            keys.insert(key, uid);
        }
        keys
    }
}
