//! Which objects of a kind a verb means: nodes as everywhere, and those of kinds with namespaces as
//! `NAMESPACE/NAME`; and what is said where they are not there, or where there is no such kind.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::Path,
};

use kraken_client::{Client, Error, ListQuery, encode};
use kraken_engine::model::{
    id::Name,
    manifest::NODE_KIND,
    nearest::nearest,
    nodeset,
    resource::{BASIC_TYPES, SYSTEM_TYPES},
    selector::Selector,
};
use kraken_types::view::{List, ObjectView};

use super::{
    fleet::{called, typed},
    kinds::Kinds,
    nodes::Nodes,
};
use crate::exit::Failure;

/// Most names that one hint offers.
const NAMES_SHOWN_MAX: usize = 3;

/// Objects of one kind, by name or by label.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Objects {
    /// Without one, names of no namespace are meant, and labels in any.
    namespace: Option<Name>,
    /// Without it, all objects of the namespace are meant.
    which: Option<Nodes>,
}

impl fmt::Display for Objects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(namespace) = &self.namespace {
            write!(f, "{namespace}/")?;
        }
        match &self.which {
            Some(which) => which.fmt(f),
            None => f.write_str("*"),
        }
    }
}

impl Objects {
    /// Nothing if neither part narrows the kind down.
    pub(crate) fn new(namespace: Option<Name>, which: Option<Nodes>) -> Option<Self> {
        (namespace.is_some() || which.is_some()).then_some(Self { namespace, which })
    }

    /// Their names or their selector.
    pub(crate) fn which(&self) -> Option<&Nodes> {
        self.which.as_ref()
    }

    /// The `NAME` or `NAMESPACE/NAME` of the only one. Labels must match exactly one object.
    pub(crate) async fn only(&self, client: &Client, kind: &str) -> Result<String, Failure> {
        let count = match self.names() {
            Some([_]) => return Ok(self.to_string()),
            Some(names) => names.len(),
            None => {
                let found = Self::find_fields(client, kind, Some(self), Some("name")).await?.items;
                self.require_any(kind, &found)?;
                match found.as_slice() {
                    [object] => return Ok(called(object)),
                    _ => found.len(),
                }
            }
        };
        let words = format!("this command takes one {kind}, but {self} names {count}");
        let hint =
            format!("name one of them; `kraken get {}` shows the state of each", typed(kind));
        Err(Failure::usage(words).hint(hint))
    }

    /// As what to list.
    pub(crate) fn listed(objects: Option<&Self>) -> ListQuery {
        ListQuery {
            namespace: objects.and_then(|of| of.namespace.as_ref()).map(ToString::to_string),
            ..Nodes::listed(objects.and_then(Self::which))
        }
    }

    /// Lists them; fails where there is no such kind.
    pub(crate) async fn find(
        client: &Client,
        kind: &str,
        objects: Option<&Self>,
    ) -> Result<List<ObjectView>, Failure> {
        Self::find_fields(client, kind, objects, None).await
    }

    /// The same with only some fields.
    pub(crate) async fn find_fields(
        client: &Client,
        kind: &str,
        objects: Option<&Self>,
        fields: Option<&str>,
    ) -> Result<List<ObjectView>, Failure> {
        let list = client.get_fields(kind, &Self::listed(objects), fields).await?;
        if list.items.is_empty() {
            declared(client, kind).await.map_err(|failure| match objects {
                _ if own_command(kind).is_some() || resource_advice(kind).is_some() => failure,
                None => failure.also_hint(format!("a node is shown by `kraken get nodes {kind}`")),
                Some(objects) => failure
                    .also_hint(format!("nodes are shown by `kraken get nodes {kind} {objects}`")),
            })?;
        }
        Ok(list)
    }

    /// The names that were asked for; none where labels were.
    pub(crate) fn names(&self) -> Option<&[Name]> {
        match &self.which {
            Some(Nodes::Names(names)) => Some(names),
            Some(Nodes::Selector(_)) | None => None,
        }
    }

    /// Confines them to `default`, unless they have a namespace.
    pub(crate) fn default_namespace(&mut self) {
        self.namespace.get_or_insert_with(|| Name::constant("default"));
    }

    /// The namespace that was named.
    pub(crate) fn namespace(&self) -> Option<&Name> {
        self.namespace.as_ref()
    }

    /// Fails where they are chosen by labels and none was found.
    pub(crate) fn require_any(&self, kind: &str, found: &[ObjectView]) -> Result<(), Failure> {
        match &self.which {
            Some(Nodes::Selector(selector)) if found.is_empty() => Err(nobody(kind, selector)),
            Some(Nodes::Selector(_) | Nodes::Names(_)) | None => Ok(()),
        }
    }

    /// Whether an object whose name or labels fit lies where these do.
    pub(crate) fn holds(&self, object: &ObjectView) -> bool {
        match &self.namespace {
            Some(namespace) => object.namespace.as_deref() == Some(namespace.as_str()),
            None => object.namespace.is_none() || self.names().is_none(),
        }
    }

    /// Fails where some of what was asked for by name was not found.
    pub(crate) async fn require(
        &self,
        client: &Client,
        kind: &str,
        found: &List<ObjectView>,
    ) -> Result<(), Failure> {
        let there = found.items.iter().map(|object| object.name.as_str());
        let missing = self.which.as_ref().map_or_default(|which| which.missing(there));
        let missing: Vec<&str> = missing.into_iter().map(Name::as_str).collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(absent(client, kind, self.namespace.as_ref().map(Name::as_str), missing).await)
    }
}

/// Fails where nodes are chosen by labels that none of them has.
pub(crate) async fn somebody(client: &Client, nodes: &Nodes) -> Result<(), Failure> {
    match nodes {
        Nodes::Selector(selector) if !is_any(client, NODE_KIND, nodes).await? => {
            Err(nobody(NODE_KIND, selector))
        }
        Nodes::Selector(_) | Nodes::Names(_) => Ok(()),
    }
}

/// The name of the only node that is named or selected.
pub(crate) async fn only_node(client: &Client, nodes: Nodes) -> Result<Name, Failure> {
    let name = Objects { namespace: None, which: Some(nodes) }.only(client, NODE_KIND).await?;
    Name::new(&name).map_err(Failure::usage)
}

/// The names of the nodes, if they are chosen with `label in (a,b)`, which a write cannot hold.
pub(crate) async fn without_sets(client: &Client, nodes: Nodes) -> Result<Nodes, Failure> {
    let Nodes::Selector(selector) = &nodes else { return Ok(nodes) };
    if !selector.has_sets() {
        return Ok(nodes);
    }
    let found = client.get_fields(NODE_KIND, &Nodes::listed(Some(&nodes)), Some("name")).await?;
    let names: Vec<Name> = found.items.iter().flat_map(|it| Name::new(&it.name)).collect();
    if names.is_empty() { Err(nobody(NODE_KIND, selector)) } else { Ok(Nodes::Names(names)) }
}

/// Whether one of these is there.
pub(crate) async fn is_any(client: &Client, kind: &str, nodes: &Nodes) -> Result<bool, Failure> {
    let query = ListQuery { view: Some("cfg".to_owned()), ..Nodes::listed(Some(nodes)) };
    Ok(client.get_first(kind, &query).await?.is_some())
}

/// What is said where no object has the labels that were asked for.
pub(crate) fn nobody(kind: &str, selector: &Selector) -> Failure {
    Failure::failed(format!("no {kind} has {selector}"))
        .hint(format!("list the labels: kraken get {} -o wide", typed(kind)))
}

/// Asks about one object, `name` or `namespace/name`; of one that is not there it is told what the
/// fleet knows of its kind and of its name.
pub(crate) async fn about<T>(
    client: &Client,
    (kind, name): (&str, &str),
    asked: impl Future<Output = Result<T, Error>>,
) -> Result<T, Failure> {
    match asked.await {
        Err(error) if error.code() == Some("no_such_object") => {
            let (namespace, own) =
                name.split_once('/').map_or((None, name), |(of, name)| (Some(of), name));
            let failure = absent(client, kind, namespace, vec![own]).await;
            if Path::new(name).is_file() {
                let hint = format!("{name} is a file; pass files with -f: kraken plan -f {name}");
                return Err(failure.hint(hint));
            }
            Err(failure)
        }
        answered => Ok(answered?),
    }
}

/// What is said of objects that are not there.
async fn absent(client: &Client, kind: &str, namespace: Option<&str>, names: Vec<&str>) -> Failure {
    let hint = format!("list them: kraken get {}", typed(kind));
    let within = namespace.map_or_default(|namespace| format!("{namespace}/"));
    let folded = nodeset::fold(names.iter().copied());
    let failure = Failure::failed(format!("there is no {kind} {within}{folded}"));
    if kind == NODE_KIND {
        return failure.hint(hint);
    }
    if let Err(failure) = declared(client, kind).await {
        return failure;
    }
    let failure = match elsewhere(client, kind, &names).await {
        Some(there) => failure.hint(format!("in other namespaces there is {there}")),
        None => failure,
    };
    failure.also_hint(hint)
}

/// Objects that have one of these names in whatever namespace.
async fn elsewhere(client: &Client, kind: &str, names: &[&str]) -> Option<String> {
    let query = ListQuery { view: Some("cfg".to_owned()), ..ListQuery::default() };
    // What is missing is told also where this is not answered.
    let objects = client.get_objects(kind, &query).await.ok()?.items;
    let is_called =
        |object: &&ObjectView| object.namespace.is_some() && names.contains(&object.name.as_str());
    let there: Vec<String> =
        objects.iter().filter(is_called).take(NAMES_SHOWN_MAX).map(called).collect();
    (!there.is_empty()).then(|| there.join(", "))
}

/// Fails where no kind is called so.
pub(crate) async fn declared(client: &Client, kind: &str) -> Result<(), Failure> {
    if kind == NODE_KIND {
        return Ok(());
    }
    let kinds = Kinds::declared_by(&client.get_manifests().await?);
    let kinds: BTreeSet<&str> = kinds.names().collect();
    if kinds.contains(kind) { Ok(()) } else { Err(undeclared(kind, &kinds)) }
}

/// The command that lists what users may take for a kind of object.
fn own_command(kind: &str) -> Option<&'static str> {
    match kind.strip_suffix('s').unwrap_or(kind) {
        "module" | "extension" => Some("module list"),
        "event" => Some("events"),
        "secret" => Some("secret list"),
        _ => None,
    }
}

/// Where to find what is part of a node, and no kind of its own.
fn resource_advice(kind: &str) -> Option<String> {
    if kind == "all" {
        return Some("get lists one kind at a time; begin with `kraken get nodes`".to_owned());
    }
    let mut names = [kind.to_owned(), format!("{kind}s")].into_iter();
    let name = names.find(|it| BASIC_TYPES.iter().chain(&SYSTEM_TYPES).any(|name| name == it))?;
    Some(format!("{name} belong to nodes; show those of one with `kraken describe NODE`"))
}

fn undeclared(kind: &str, kinds: &BTreeSet<&str>) -> Failure {
    let words = format!("no kind is called {kind}");
    if let Some(command) = own_command(kind) {
        return Failure::failed(words).hint(format!("list them with `kraken {command}`"));
    }
    if let Some(advice) = resource_advice(kind) {
        return Failure::failed(words).hint(advice);
    }
    let others = kinds.iter().copied().filter(|kind| *kind != NODE_KIND);
    let typed: Vec<&str> = std::iter::once("nodes").chain(others).collect();
    let known = format!("kinds: {}", typed.join(", "));
    Failure::failed(match nearest(kind, typed) {
        Some(near) => format!("{words} (did you mean {near}?)"),
        None => words,
    })
    .hint(known)
}

/// Nodes whose `cfg` includes what they inherit. Of that, only `paths` are fetched.
pub(crate) async fn effective_nodes<'a>(
    client: &Client,
    nodes: impl Into<Option<&'a Nodes>>,
    paths: &[&str],
) -> Result<List<ObjectView>, Failure> {
    let wanted = ListQuery { view: Some("cfg".to_owned()), ..Nodes::listed(nodes.into()) };
    let mut found = client.get_nodes(&wanted).await?;
    let fields: Vec<String> = paths.iter().map(|path| format!("state/{path}")).collect();
    let filter = match (&wanted.selector, &wanted.names) {
        (Some(selector), _) => format!("&selector={}", encode(selector)),
        (_, Some(names)) => format!("&names={}", encode(names)),
        (None, None) => String::new(),
    };
    let (mut states, mut next) = (BTreeMap::new(), Some(String::new()));
    while let Some(from) = next {
        let url = format!("/v1/nodes?view=effective&fields={}{filter}{from}", fields.join(","));
        let page: List<ObjectView> = client.raw_get(&url).await?.json()?;
        next = page.r#continue.map(|it| format!("&continue={}", encode(&it)));
        states.extend(page.items.into_iter().map(|it| (it.uid, it.state)));
    }
    for node in &mut found.items {
        node.cfg = states.remove(&node.uid).flatten();
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_changes_elsewhere_is_not_meant() {
        let object = |namespace: Option<&str>| -> ObjectView {
            serde_json::from_value(json!({
                "kind": "rack", "namespace": namespace, "name": "r1", "uid": "u", "revision": 1,
            }))
            .unwrap()
        };
        for (text, of, is_meant) in [
            ("default/r1", Some("default"), true),
            ("default/r1", Some("shop"), false),
            ("default/r1", None, false),
            ("r1", Some("default"), false),
            ("r1", None, true),
            ("@row=a", Some("default"), true),
        ] {
            let (namespace, which) =
                text.split_once('/').map_or((None, text), |(of, which)| (of.parse().ok(), which));
            let objects = Objects::new(namespace, which.parse().ok()).unwrap();
            assert_eq!(objects.holds(&object(of)), is_meant, "{text}");
        }
    }

    #[test]
    fn a_kind_that_there_is_not_is_told_with_those_that_there_are() {
        let kinds = BTreeSet::from(["node", "policy", "rack"]);
        let told = |kind| undeclared(kind, &kinds).words().unwrap();
        let known = "\n  kinds: nodes, policy, rack";
        assert_eq!(told("racks"), format!("no kind is called racks (did you mean rack?){known}"));
        assert_eq!(told("n1"), format!("no kind is called n1{known}"));
        let shown = "no kind is called module\n  list them with `kraken module list`";
        assert_eq!(told("module"), shown);
        assert!(told("events").ends_with("`kraken events`"));
    }
}
