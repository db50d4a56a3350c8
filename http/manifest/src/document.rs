//! Manifests of operators: YAML or JSON, many documents, each declares objects. What is wrong is
//! said with document, line and key, all of it at once, and before anything is proposed.

mod implied;
mod join;
mod manifest;
pub mod nested;
#[cfg(test)]
mod tests;
mod variables;

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::{
    model::{
        command::Op,
        expression,
        footprint::{EXPANDED_BYTES_MAX, Footprint, OBJECT_BYTES},
        id::{Name, Revision},
        manifest::NODE_KIND,
        object::{Labels, ObjectRef, OnDelete},
        path::Path,
        state::State,
        value::Value,
        workload::FLAVOUR,
    },
    plan::{catalog::Catalog, check::Source},
};
use kraken_types::problem::{FAULTS_MAX, Fault};

use crate::{
    declaration,
    error::ReadError,
    parse::{
        Place, manifests,
        tree::{Node, Tree},
        trees,
    },
    validation::{Sense, check_key, check_stray_digits, names::unknown_kind},
};

/// Most documents of one body.
pub(crate) const DOCUMENTS_MAX: usize = 200_000;

/// Keys that only a server writes: what was read may be put back as it is.
pub(crate) const READ_ONLY_KEYS: [&str; 13] = [
    "uid",
    "revision",
    "generation",
    "created",
    "deleting",
    "frozen",
    "formerHost",
    "dsc",
    "state",
    "stale",
    "status",
    "dscAgeMs",
    "data",
];

/// The key that marks a response from which desired state was left out.
pub const PARTIAL_KEY: &str = "partial";

/// The version of an object from which a manifest was made, as far as the manifest says.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Version {
    /// Its `revision`.
    pub revision: Option<Revision>,
    /// Its `uid`.
    pub uid: Option<String>,
}

/// What a manifest leaves out and its route says.
#[derive(Debug, Clone, Default)]
pub struct Defaults {
    /// The kind; a manifest of another kind is a fault.
    pub kind: Option<Name>,
    /// The namespace; a manifest of another one is a fault.
    pub namespace: Option<Name>,
    /// The name; a manifest of another name is a fault.
    pub name: Option<Name>,
}

/// One manifest: objects that are to be alike.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Document {
    /// Its place in the body, from 1.
    pub index: usize,
    /// Where it begins.
    pub place: Place,
    /// The kind of the objects.
    pub kind: Name,
    /// Their namespace.
    pub namespace: Option<Name>,
    /// Their names.
    pub names: Vec<Name>,
    /// Their labels; absent: as they are.
    pub labels: Option<Labels>,
    /// Their owner; absent: as it is.
    pub owner: Option<ObjectRef>,
    /// What becomes of them when their owner is deleted; absent: as it is.
    pub on_delete: Option<OnDelete>,
    /// What is asked of them.
    pub cfg: State,
    /// Whether it has the key `cfg`.
    pub has_cfg: bool,
    /// The version that it was made from, if it names one.
    pub version: Option<Version>,
    /// How each path of `cfg` was typed.
    pub typed: BTreeMap<Path, Typed>,
    /// Paths at which nothing stands: fine above others, and a mistake where a value belongs.
    pub empty: BTreeMap<Path, Place>,
    /// Paths that hold `null` or `{}`: nothing is set there, but the key must be known.
    pub null: BTreeMap<Path, Place>,
    /// What [`add_implied`](Self::add_implied) may add.
    pub implied: BTreeMap<Path, Value>,
}

/// A value as somebody typed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Typed {
    /// Where.
    pub place: Place,
    /// The letters of a truth or a number.
    pub text: Option<Arc<str>>,
}

impl Document {
    /// Groups, applications and their like are in the namespace `default` unless they name another.
    pub fn default_namespace(&mut self, catalog: &Catalog) {
        if catalog.kind(&self.kind).is_some_and(|kind| kind.namespaced && kind.schema.is_workload())
        {
            self.namespace.get_or_insert_with(|| Name::constant("default"));
        }
    }

    /// The objects that the document declares.
    pub fn keys(&self) -> impl Iterator<Item = ObjectRef> {
        self.names.iter().map(|name| ObjectRef {
            kind: self.kind.clone(),
            namespace: self.namespace.clone(),
            name: name.clone(),
        })
    }

    /// Puts every object that the document declares.
    pub fn puts(&self) -> impl Iterator<Item = Op> {
        let put = |object| Op::Put {
            object,
            labels: self.labels.clone(),
            owner: self.owner.clone(),
            cfg: self.cfg.clone(),
        };
        let own = |object| {
            let (owner, on_delete) = (self.owner.clone()?, self.on_delete?);
            Some(Op::Own { object, owner: Some(owner), on_delete })
        };
        self.keys().flat_map(move |key| [Some(put(key.clone())), own(key)]).flatten()
    }

    /// What does not fit what is declared, each with its place.
    pub fn misfits(&self, sense: Sense<'_>) -> Vec<Fault> {
        let catalog = sense.catalog;
        let Some(object) = self.keys().next() else { return Vec::new() };
        let Some(kind) = catalog.kind(&self.kind) else {
            let fault = self.place.fault("kind", unknown_kind(catalog, &self.kind));
            return vec![Fault { document: Some(self.index), ..fault }];
        };
        let has_expressions = expression::is_enabled(&self.cfg);
        let wrong = self.cfg.iter().filter_map(|(path, value)| {
            let typed = self.typed.get(path);
            if let Some(checked) = sense.check_data((&self.kind, has_expressions), path, value) {
                return Some(self.fault(&object, path, typed.map(|it| it.place), checked.err()?));
            }
            let text = typed.and_then(|typed| typed.text.as_deref());
            let inner = (kind.schema.is_workload() || kind.schema.is_profile())
                .then(|| nested::resolve(catalog, &self.kind, &self.cfg, path))
                .flatten()
                .filter(|_| self.kind.as_str() != FLAVOUR);
            let fits = inner.map_or_else(
                || kind.schema.check_typed(path, value, text),
                |(schema, path)| schema.check_typed(&path, value, text),
            );
            let fits =
                fits.map_err(|why| sense.wrong_shape(&self.kind, path, value).unwrap_or(why));
            let is_new = |_: &String| !self.keys().all(|key| sense.has_value(&key, path, value));
            let why =
                fits.err().or_else(|| sense.check(&self.kind, path, value).err().filter(is_new))?;
            Some(self.fault(&object, path, typed.map(|typed| typed.place), why))
        });
        let empty = self.empty.iter().filter(|(path, _)| {
            nested::resolve(catalog, &self.kind, &self.cfg, path).is_some_and(|(schema, path)| {
                schema.rule_at(&path).is_some()
                    || schema.is_variable(&path) && path.parent().is_some()
            })
        });
        let empty = empty.map(|(path, place)| {
            let why = "a value is missing; write one, or leave the key out";
            self.fault(&object, path, Some(*place), why)
        });
        let unknown = self.empty.iter().chain(&self.null).filter_map(|(path, place)| {
            let checked = match nested::resolve(catalog, &self.kind, &self.cfg, path) {
                Some((schema, inner)) => check_key(schema, &inner),
                // A flavour does not say which kind it is for.
                None => check_stray_digits(path),
            };
            Some(self.fault(&object, path, Some(*place), checked.err()?))
        });
        let label = self.labels.iter().filter_map(|labels| {
            let fault = self.keys().find_map(|key| sense.label_fault(Some(&key), labels))?;
            Some(Fault { document: Some(self.index), ..fault })
        });
        wrong.chain(empty).chain(unknown).chain(label).take(FAULTS_MAX).collect()
    }

    fn fault(
        &self,
        object: &ObjectRef,
        path: &Path,
        place: Option<Place>,
        why: impl ToString,
    ) -> Fault {
        let key = format!("cfg{}", path.as_str().replace('/', "."));
        Fault {
            document: Some(self.index),
            object: Some(object.to_string()),
            ..place.unwrap_or_default().fault(key, why)
        }
    }
}

impl Footprint for Document {
    fn footprint(&self) -> usize {
        let empty: usize = self.empty.keys().map(Path::footprint).sum();
        self.names.len() * (OBJECT_BYTES + self.labels.footprint() + self.cfg.footprint() + empty)
    }
}

/// Reads manifests.
pub fn read(body: &[u8], defaults: &Defaults) -> Result<Vec<Document>, ReadError> {
    documents(manifests(trees(body)?), defaults, EXPANDED_BYTES_MAX)
}

/// Reads a body that may hold declarations of modules beside manifests of objects.
/// `limit`: the most bytes that its node sets may expand to.
pub fn read_all(trees: Vec<Tree>, limit: usize) -> Result<Whole, ReadError> {
    let (declared, objects): (Vec<Tree>, Vec<Tree>) =
        manifests(trees).into_iter().partition(declaration::is_declaration);
    let sources = declaration::sources(declared, None).map_err(ReadError::BadBody)?;
    if objects.is_empty() && !sources.is_empty() {
        return Ok(Whole { sources, documents: Vec::new() });
    }
    Ok(Whole { sources, documents: documents(objects, &Defaults::default(), limit)? })
}

/// What one body declares.
#[derive(Debug, Clone, Default)]
pub struct Whole {
    /// Declarations of modules.
    pub sources: Vec<Source>,
    /// Manifests of objects.
    pub documents: Vec<Document>,
}

fn documents(
    trees: Vec<Tree>,
    defaults: &Defaults,
    limit: usize,
) -> Result<Vec<Document>, ReadError> {
    if trees.len() > DOCUMENTS_MAX {
        let limit = DOCUMENTS_MAX as u64;
        return Err(ReadError::TooManyDocuments { limit });
    }
    let mut documents = Vec::new();
    let mut faults = Vec::new();
    let mut bytes = 0;
    for (index, tree) in (1..).zip(trees) {
        let document = manifest::read(index, tree, defaults, &mut faults);
        bytes += document.footprint();
        if bytes > limit {
            return Err(ReadError::BodyTooLarge { limit });
        }
        documents.extend(document);
        if faults.len() >= FAULTS_MAX {
            break;
        }
    }
    if !faults.is_empty() {
        return Err(ReadError::BadBody(faults));
    }
    if documents.is_empty() {
        return Err(ReadError::body("the body is empty; send at least one manifest"));
    }
    join::join(documents).map_err(ReadError::BadBody)
}

/// Whether a document is a list of nodes as the system that came before has it.
pub fn is_old_list(tree: &Tree) -> bool {
    let is_list = |nodes: &Tree| matches!(nodes.node, Node::List(_));
    tree.get("nodes").is_some_and(is_list) && tree.get("kind").is_none()
}

/// Reads `name`, `kind/name` or `kind/namespace/name`; a bare name is a node's.
pub fn parse_reference(text: &str) -> Result<ObjectRef, String> {
    let parts: Vec<&str> = text.split('/').collect();
    let (kind, namespace, name) = match parts.as_slice() {
        [name] => (NODE_KIND, None, *name),
        [kind, name] => (*kind, None, *name),
        [kind, namespace, name] => (*kind, Some(*namespace), *name),
        _ => return Err(format!("{text:?} is not name, kind/name or kind/namespace/name")),
    };
    let parse = |text: &str| Name::new(text).map_err(|error| error.to_string());
    Ok(ObjectRef {
        kind: parse(kind)?,
        namespace: namespace.map(parse).transpose()?,
        name: parse(name)?,
    })
}
