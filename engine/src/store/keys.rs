//! The uids of objects by kind, namespace and name.

use imbl::OrdMap;

use crate::model::{
    id::{Name, Uid},
    object::ObjectRef,
};

/// A name behind its first bytes, ordered as the name. A search compares those, which lie in the
/// tree: to follow the pointer of each name on the way misses the processor's cache every time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Prefixed(u128, Name);

impl Prefixed {
    fn new(name: &Name) -> Self {
        let mut prefix = [0; size_of::<u128>()];
        prefix.iter_mut().zip(name.as_str().bytes()).for_each(|(to, byte)| *to = byte);
        Self(u128::from_be_bytes(prefix), name.clone())
    }
}

/// A kind and a namespace.
type Scope = (Name, Option<Name>);

fn scope(key: &ObjectRef) -> Scope {
    (key.kind.clone(), key.namespace.clone())
}

/// Copies share what neither has changed.
#[derive(Debug, Clone, Default)]
pub(super) struct Keys(OrdMap<Scope, OrdMap<Prefixed, Uid>>);

impl Keys {
    pub(super) fn get(&self, key: &ObjectRef) -> Option<&Uid> {
        self.0.get(&scope(key))?.get(&Prefixed::new(&key.name))
    }

    pub(super) fn insert(&mut self, key: &ObjectRef, uid: Uid) {
        self.0.entry(scope(key)).or_default().insert(Prefixed::new(&key.name), uid);
    }

    pub(super) fn remove(&mut self, key: &ObjectRef) {
        let scope = scope(key);
        let Some(names) = self.0.get_mut(&scope) else { return };
        names.remove(&Prefixed::new(&key.name));
        if names.is_empty() {
            self.0.remove(&scope);
        }
    }

    /// Those of a kind in order of namespace and name: of one namespace, or of all.
    pub(super) fn of_kind<'a>(
        &'a self,
        kind: &'a str,
        namespace: Option<&'a Name>,
    ) -> impl Iterator<Item = Uid> + 'a {
        let first = Name::new(kind).ok().map(|kind| (kind, namespace.cloned()));
        let is_meant = move |scope: &Scope| {
            scope.0.as_str() == kind && (namespace.is_none() || scope.1.as_ref() == namespace)
        };
        first
            .into_iter()
            .flat_map(|first| self.0.range(first..))
            .take_while(move |(scope, _)| is_meant(scope))
            .flat_map(|(_, names)| names.values().copied())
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

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn prefixes_keep_the_order_of_names(
            common in "a{1,18}", one in "[0ab]{0,4}", other in "[0ab]{0,4}",
        ) {
            let [one, other] = [one, other].map(|end| Name::new(common.clone() + &end).unwrap());
            assert_eq!(Prefixed::new(&one).cmp(&Prefixed::new(&other)), one.cmp(&other));
        }
    }
}
