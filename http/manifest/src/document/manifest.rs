//! Reads one manifest, and gathers all that is wrong with it.

use std::collections::BTreeMap;

use kraken_engine::model::{
    data,
    id::{Name, Revision},
    inherit::PROFILE_KIND,
    manifest::NODE_KIND,
    nearest::nearest,
    nodeset,
    object::{LABEL_BYTES_MAX, Labels, ObjectRef, OnDelete},
    path::{InvalidPath, Path},
    state::{STATE_PATHS_MAX, ShapeError, State},
    value::Value,
};
use kraken_types::problem::{FAULTS_MAX, Fault};

use super::{
    Defaults, Document, PARTIAL_KEY, READ_ONLY_KEYS, Typed, Version, is_old_list, parse_reference,
    variables::Reading,
};
use crate::{
    declaration,
    parse::{
        Place, syntax,
        tree::{Node, Tree},
    },
};

/// Keys of a manifest that say what is to be.
const KEYS: [&str; 7] = ["kind", "namespace", "name", "labels", "owner", "onDelete", "cfg"];
/// A longer mapping is read in order of key, because a state grows cheaply only at its end.
const SORTED_FROM: usize = 256;

/// Reads the manifest at a place among others; nothing where something is wrong with it.
pub(super) fn read(
    index: usize,
    tree: Tree,
    defaults: &Defaults,
    faults: &mut Vec<Fault>,
) -> Option<Document> {
    let before = faults.len();
    let document = Reader { index, faults }.document(tree, defaults);
    document.filter(|_| faults.len() == before)
}

struct Reader<'a> {
    index: usize,
    faults: &'a mut Vec<Fault>,
}

/// What is asked of objects, as it was typed.
#[derive(Default)]
struct TypedSpec {
    cfg: State,
    typed: BTreeMap<Path, Typed>,
    empty: BTreeMap<Path, Place>,
    null: BTreeMap<Path, Place>,
    implied: BTreeMap<Path, Value>,
    /// Where the paths of a node begin, and how its variables are read.
    variables: Option<(&'static str, Reading)>,
}

impl TypedSpec {
    /// A path as that of a node, and how its variables are read.
    fn of_node<'a>(&self, path: &'a Path) -> Option<(&'a str, Reading)> {
        let (top, reading) = self.variables?;
        Some((path.as_str().strip_prefix(top)?, reading))
    }

    /// The path of a key. That of a variable can have any characters.
    fn join(&self, at: Option<&Path>, key: &str) -> Result<Path, InvalidPath> {
        let Some(path) = at else { return Path::from_typed(key) };
        let inner = self.of_node(path).unwrap_or_default().0;
        let is_variable = inner == "/vars" || inner.starts_with("/vars/");
        path.join(&if is_variable { data::escape(key) } else { key.into() })
    }

    /// What to do about an invalid key below a path, if that key names a resource.
    fn naming_advice(&self, at: Option<&Path>) -> &'static str {
        match at.and_then(|path| self.of_node(path)).unwrap_or_default().0 {
            "/files" | "/mounts" => "; choose a short name, and set this as its `path`",
            "/packages" | "/units" | "/users" | "/userGroups" | "/sysctl" => {
                "; choose a short name, and set this as its `name`"
            }
            _ => "",
        }
    }

    /// Takes a node as one value, if its path holds tagged data.
    fn take_data(&mut self, path: &Path, tree: &Tree) -> Option<Result<(), String>> {
        let (inner, reading) = self.of_node(path)?;
        let Some(value) = reading.data(inner, &tree.node) else {
            self.implied.extend(reading.implied(inner, &tree.node).map(|it| (path.clone(), it)));
            return None;
        };
        self.typed.insert(path.clone(), Typed { place: tree.place, text: None });
        Some(value.and_then(|it| self.cfg.set(path.clone(), it).map_err(|it| it.to_string())))
    }
}

/// The keys by which the files of other tools are recognised, and what reads them.
const FOREIGN: [([&str; 2], &str); 3] = [
    (["apiVersion", "metadata"], "this is a Kubernetes object; use kraken app create NAME -f FILE"),
    (
        ["tosca_definitions_version", "topology_template"],
        "use kraken app create, or kraken kube create",
    ),
    (["groups", "version"], "this is a configuration of Kadende; use kraken import kadende FILE"),
];

/// Says of a key that is not known what may have been meant.
fn unknown(key: &str) -> String {
    match (nearest(key, KEYS), syntax::foreign(key)) {
        (_, Some(foreign)) => format!("this key is not known; {foreign}"),
        (Some(near), None) => format!("this key is not known (did you mean {near}?)"),
        (None, None) => format!("this key is not known; the keys are {}", KEYS.join(", ")),
    }
}

fn has_value(tree: &Tree) -> bool {
    !matches!(tree.node, Node::Empty | Node::Null)
}

impl Reader<'_> {
    fn fault(&mut self, place: Place, key: impl ToString, why: impl ToString) {
        if self.faults.len() < FAULTS_MAX {
            self.faults.push(Fault { document: Some(self.index), ..place.fault(key, why) });
        }
    }

    /// What stands at the keys of a manifest.
    fn keys(&mut self, tree: Tree) -> Option<BTreeMap<String, Tree>> {
        let (place, is_old) = (tree.place, is_old_list(&tree));
        let Node::Map(entries) = tree.node else {
            self.fault(place, "document", "a manifest is a mapping with kind, name and cfg");
            return None;
        };
        if is_old {
            let why = "a node list of hpc/kraken must be applied by itself, or sent to POST \
                /cfg/nodes; see docs/old.md";
            self.fault(place, "nodes", why);
            return None;
        }
        let has = |name: &str| entries.iter().any(|(key, _)| key.text == name);
        if let Some(([key, _], why)) =
            FOREIGN.iter().find(|(keys, _)| keys.iter().all(|it| has(it)))
        {
            self.fault(place, key, why);
            return None;
        }
        let mut found: BTreeMap<String, Tree> = BTreeMap::new();
        let before = self.faults.len();
        for (key, value) in entries {
            if KEYS.contains(&key.text.as_str()) || READ_ONLY_KEYS.contains(&key.text.as_str()) {
                found.insert(key.text, value);
            } else if key.text == PARTIAL_KEY {
                let why = "this is only a part of an object, and writing it would remove the \
                           rest; read the object without `fields`, or use PATCH or kraken label";
                self.fault(key.place, PARTIAL_KEY, why);
                return None;
            } else {
                self.fault(key.place, &key.text, unknown(&key.text));
            }
        }
        let kind = found.get("kind").filter(|_| self.faults.len() > before);
        let kind = kind.and_then(|kind| Some((kind.place, kind.text()?)));
        if let Some((place, kind)) = kind
            && let Some(near) = nearest(kind, declaration::KINDS)
        {
            // Its keys are those of a declaration.
            let why = format!("{kind} is not a kind (did you mean {near}?)");
            self.faults.truncate(before);
            self.fault(place, "kind", why);
            return None;
        }
        Some(found)
    }

    fn document(&mut self, tree: Tree, defaults: &Defaults) -> Option<Document> {
        let place = tree.place;
        let mut found = self.keys(tree)?;
        let kind = self.name(found.remove("kind"), "kind", defaults.kind.as_ref());
        let namespace =
            self.name(found.remove("namespace"), "namespace", defaults.namespace.as_ref());
        let names = self.names(found.remove("name"), place, defaults.name.as_ref());
        let labels = found.remove("labels").and_then(|tree| self.labels(tree));
        let owner = found.remove("owner").and_then(|tree| self.owner(&tree));
        let on_delete = found.remove("onDelete").and_then(|tree| self.on_delete(&tree));
        if let (Some(_), None) = (on_delete, &owner) {
            self.fault(place, "onDelete", "it needs an owner: set owner as well");
        }
        let has_cfg = found.get("cfg").is_some_and(has_value);
        if !has_cfg && let Some(key) = READ_ONLY_KEYS.iter().find(|it| found.contains_key(**it)) {
            let why = format!(
                "it is missing, and `{key}` shows that this is a response: writing it would remove \
                 all desired state; read the object with view=cfg, or write `cfg: {{}}`"
            );
            self.fault(place, "cfg", why);
        }
        let version = self.version(&found);
        let mut asked = TypedSpec::default();
        if let Some(tree) = found.remove("cfg") {
            asked.variables = match kind.as_ref().map(Name::as_str) {
                Some(NODE_KIND) => Some(("", Reading::of(&tree))),
                Some(PROFILE_KIND) => Some(("/node", Reading::of(&tree))),
                _ => None,
            };
            self.state(tree, None, &mut asked);
        }
        let Some(kind) = kind else {
            if !self.faults.iter().any(|fault| fault.document == Some(self.index)) {
                self.fault(place, "kind", "it is missing; write for example `kind: node`");
            }
            return None;
        };
        let TypedSpec { cfg, typed, empty, null, implied, .. } = asked;
        let (index, names) = (self.index, names?);
        Some(Document {
            index,
            place,
            kind,
            namespace,
            names,
            labels,
            owner,
            on_delete,
            cfg,
            has_cfg,
            version,
            typed,
            empty,
            null,
            implied,
        })
    }

    fn version(&mut self, found: &BTreeMap<String, Tree>) -> Option<Version> {
        let given = |key: &str| found.get(key).filter(|tree| has_value(tree));
        let mut version = Version::default();
        if let Some(tree) = given("revision") {
            version.revision = tree.text().and_then(|it| it.parse().ok()).map(Revision::new);
            if version.revision.is_none() {
                self.fault(tree.place, "revision", "it must be the number that a read returned");
            }
        }
        if let Some(tree) = given("uid") {
            version.uid = tree.text().map(str::to_owned);
            if version.uid.is_none() {
                self.fault(tree.place, "uid", "it must be the string that a read returned");
            }
        }
        (version != Version::default()).then_some(version)
    }

    /// A name that the route may say too.
    fn name(&mut self, tree: Option<Tree>, key: &str, default: Option<&Name>) -> Option<Name> {
        let Some(tree) = tree.filter(has_value) else {
            return default.cloned();
        };
        let place = tree.place;
        let Some(text) = tree.text() else {
            self.fault(place, key, "it must be a name");
            return None;
        };
        match (Name::new(text), default) {
            (Err(why), _) => self.fault(place, key, why),
            (Ok(name), Some(default)) if name != *default => {
                self.fault(place, key, format!("it is {name}, and the request says {default}"));
            }
            (Ok(name), _) => return Some(name),
        }
        None
    }

    fn names(
        &mut self,
        tree: Option<Tree>,
        document: Place,
        default: Option<&Name>,
    ) -> Option<Vec<Name>> {
        let Some(tree) = tree else {
            if default.is_none() {
                self.fault(document, "name", "it is missing; write for example `name: n[1-8]`");
            }
            return default.map(|name| vec![name.clone()]);
        };
        if default.is_some() {
            return self.name(Some(tree), "name", default).map(|name| vec![name]);
        }
        match tree.text().map(nodeset::expand) {
            Some(Ok(names)) => return Some(names),
            Some(Err(error)) => self.fault(tree.place, "name", error),
            None => {
                self.fault(tree.place, "name", "it must be a name or a node set such as n[1-8]");
            }
        }
        None
    }

    /// Labels are texts: what was typed is one, whatever it looks like.
    fn labels(&mut self, tree: Tree) -> Option<Labels> {
        let Node::Map(entries) = tree.node else {
            if !matches!(tree.node, Node::Empty | Node::Null) {
                self.fault(tree.place, "labels", "labels are a mapping from names to strings");
            }
            return None;
        };
        let mut labels = Labels::new();
        for (key, value) in entries {
            let shown = format!("labels.{}", key.text);
            match (Name::new(&key.text), value.text()) {
                (Ok(_), Some(text)) if text.len() > LABEL_BYTES_MAX => {
                    let why = format!("the value of a label is limited to {LABEL_BYTES_MAX} bytes");
                    self.fault(value.place, shown, why);
                }
                (Ok(name), Some(text)) => {
                    labels.insert(name, text.to_owned());
                }
                (Err(error), _) => self.fault(key.place, shown, error),
                (_, None) => {
                    self.fault(
                        value.place,
                        shown,
                        "a label's value must be a string, which may be empty: \"\"",
                    );
                }
            }
        }
        Some(labels)
    }

    fn owner(&mut self, tree: &Tree) -> Option<ObjectRef> {
        if matches!(tree.node, Node::Empty | Node::Null) {
            return None;
        }
        match tree.text().map(parse_reference) {
            Some(Ok(owner)) => return Some(owner),
            Some(Err(why)) => self.fault(tree.place, "owner", why),
            None => self.fault(tree.place, "owner", "it must be a name"),
        }
        None
    }

    fn on_delete(&mut self, tree: &Tree) -> Option<OnDelete> {
        match tree.text() {
            Some("cascade") => return Some(OnDelete::Cascade),
            Some("orphan") => return Some(OnDelete::Orphan),
            Some(_) | None => self.fault(tree.place, "onDelete", "write cascade or orphan"),
        }
        None
    }

    /// Reads the part of a state at and below a path.
    fn state(&mut self, tree: Tree, at: Option<&Path>, asked: &mut TypedSpec) {
        let shown = |at: Option<&Path>| match at {
            Some(path) => format!("cfg{}", path.as_str().replace('/', ".")),
            None => "cfg".to_owned(),
        };
        let place = tree.place;
        if let Some(taken) = at.and_then(|path| asked.take_data(path, &tree)) {
            return taken.unwrap_or_else(|why| self.fault(place, shown(at), why));
        }
        asked.implied.extend(at.and_then(|path| super::implied::of(path, &tree.node)));
        match (tree.node, at) {
            (Node::Map(entries), Some(path)) if entries.is_empty() => {
                asked.null.insert(path.clone(), place);
            }
            (Node::Map(mut entries), _) => {
                if entries.len() > SORTED_FROM {
                    entries.sort_by(|a, b| a.0.text.cmp(&b.0.text));
                }
                for (key, value) in entries {
                    match asked.join(at, &key.text) {
                        Ok(path) => self.state(value, Some(&path), asked),
                        Err(error) => {
                            let why = format!("{error}{}", asked.naming_advice(at));
                            self.fault(key.place, format!("{}.{}", shown(at), key.text), why);
                        }
                    }
                }
            }
            (Node::Empty, Some(_)) if asked.empty.len() >= STATE_PATHS_MAX => {
                self.fault(place, shown(at), ShapeError::Full);
            }
            (Node::Empty, Some(path)) => {
                asked.empty.insert(path.clone(), place);
            }
            // Null says nothing of a path: nothing is asked there.
            (Node::Null, Some(path)) => {
                asked.null.insert(path.clone(), place);
            }
            (Node::Empty | Node::Null, None) => {}
            (mut node, Some(path)) => {
                if path.as_str().ends_with("/manifest") {
                    super::nested::encode_mappings(&mut node);
                }
                let text = match &node {
                    Node::Scalar(scalar) => {
                        scalar.typed.clone().filter(|_| scalar.value.as_str().is_none())
                    }
                    Node::Empty | Node::Null | Node::List(_) | Node::Map(_) => None,
                };
                let set = node.value().and_then(|value| {
                    asked.cfg.set(path.clone(), value).map_err(|error| error.to_string())
                });
                match set {
                    Ok(()) => {
                        asked.typed.insert(path.clone(), Typed { place, text });
                    }
                    Err(why) => self.fault(place, shown(at), why),
                }
            }
            (_, None) => self.fault(place, "cfg", "it is a mapping of paths and values"),
        }
    }
}
