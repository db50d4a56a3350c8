//! A family: the objects of one kind and namespace, which is what a path of routes speaks of.

use std::sync::Arc;

use kraken_engine::{
    model::{
        id::{Name, Uid},
        manifest::NODE_KIND,
        object::{Object, ObjectRef},
    },
    store::Store,
};

use crate::{problem::Problem, request::call::Call, wire::query::Which};

/// The objects of one kind and namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Family {
    pub(super) kind: Name,
    pub(super) namespace: Option<Name>,
}

impl Family {
    fn new(kind: &str, namespace: Option<&str>) -> Result<Self, Problem> {
        let name = |text: &str| {
            Name::new(text).map_err(|_| Problem::NoSuchThing(format!("kind or namespace {text:?}")))
        };
        Ok(Self { kind: name(kind)?, namespace: namespace.map(name).transpose()? })
    }

    /// The family that a path names: of `/v1/nodes` it names nothing, else a kind, after its
    /// namespace where there is one.
    fn named(names: &[String]) -> Result<Self, Problem> {
        match names {
            [] => Self::new(NODE_KIND, None),
            [kind] => Self::new(kind, None),
            [namespace, kind, ..] => Self::new(kind, Some(namespace)),
        }
    }

    /// The family that a request speaks of.
    pub(super) fn of(call: &Call) -> Result<Self, Problem> {
        Self::named(&call.names)
    }

    /// The same, and the object of it that the request names last.
    pub(super) fn with_object(call: &Call) -> Result<(Self, String), Problem> {
        let mut family = call.names.clone();
        let name = family.pop().unwrap_or_default();
        Ok((Self::named(&family)?, name))
    }

    /// The warning about a selector that is probably mistyped.
    pub(super) fn warning(&self, store: &Store, which: &Which) -> Option<String> {
        let Which::Selector(selector) = which else { return None };
        crate::v1::warnings::of_selector(store, Some(self.kind.as_str()), selector)
    }

    /// The key of one of the family.
    pub(super) fn key(&self, name: Name) -> ObjectRef {
        ObjectRef { kind: self.kind.clone(), namespace: self.namespace.clone(), name }
    }

    /// An object by name, else by uid.
    pub(super) fn find<'a>(&self, store: &'a Store, text: &str) -> Option<&'a Arc<Object>> {
        let named = Name::new(text).ok().and_then(|name| store.find(&self.key(name)));
        named.or_else(|| {
            let object = store.object(text.parse::<Uid>().ok()?)?;
            (object.key.kind == self.kind).then_some(object)
        })
    }

    /// The same, where it must be there.
    pub(super) fn get<'a>(&self, store: &'a Store, text: &str) -> Result<&'a Arc<Object>, Problem> {
        self.find(store, text).ok_or_else(|| self.missing(text))
    }

    /// An object by name or uid that is not there.
    pub(super) fn missing(&self, text: &str) -> Problem {
        let shown: String = text.chars().take(128).collect();
        Problem::NoSuchObject(match &self.namespace {
            Some(namespace) => format!("{} {namespace}/{shown}", self.kind),
            None => format!("{} {shown}", self.kind),
        })
    }

    /// Whether an object, present or past, is one of the family and is chosen.
    pub(super) fn chooses(&self, which: &Which, object: &Object) -> bool {
        let is_of = object.key.kind == self.kind
            && (self.namespace.is_none() || object.key.namespace == self.namespace);
        is_of
            && match which {
                Which::All => true,
                Which::Selector(selector) => selector.matches(&object.labels),
                Which::Names(names) => names.contains(&object.key.name),
            }
    }

    /// Whether an object, present or past, is the one of the family that has this name or uid.
    pub(super) fn is_called(&self, object: &Object, text: &str) -> bool {
        let named = Name::new(text).is_ok_and(|name| object.key == self.key(name));
        named || (object.key.kind == self.kind && text.parse() == Ok(object.uid))
    }

    /// The chosen objects of the family that are there and follow a key, in order of name.
    pub(super) fn choose<'a>(
        &'a self,
        store: &'a Store,
        which: &'a Which,
        after: Option<&'a ObjectRef>,
    ) -> Box<dyn Iterator<Item = &'a Arc<Object>> + 'a> {
        let Which::Names(names) = which else {
            let all = store.of_kind_after(self.kind.as_str(), self.namespace.as_ref(), after);
            return Box::new(all.filter(|object| self.chooses(which, object)));
        };
        let keys = names.iter().map(|name| self.key(name.clone()));
        let mut keys: Vec<ObjectRef> = keys.filter(|key| Some(key) > after).collect();
        keys.sort_unstable();
        Box::new(keys.into_iter().filter_map(|key| store.find(&key)))
    }
}
