//! The messages of the protocol, and how much of an object they show.

use std::{collections::BTreeMap, sync::Arc};

use kraken_actors::module::{Mutate, ObjectView};
use kraken_engine::model::{
    id::{Name, Revision, Uid},
    manifest::{Manifest, To},
    object::{Labels, Object},
    path::{Path, Pattern},
    predicate::{On, Predicate},
    schema::digest_of,
    value::Value,
};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value as Json, value::RawValue};

/// The version of the protocol.
pub(super) const PROTOCOL: u32 = 1;
/// Longest line of a program, in bytes.
pub(super) const LINE_BYTES_MAX: usize = 8 << 20;

/// What a look has shown of one object.
pub(super) type Seen = BTreeMap<Path, Option<Value>>;

/// A line of the program.
#[derive(Deserialize)]
pub(super) struct Incoming<'a> {
    pub(super) jsonrpc: &'a str,
    pub(super) id: Option<Json>,
    pub(super) method: Option<String>,
    #[serde(borrow)]
    pub(super) params: Option<&'a RawValue>,
    pub(super) result: Option<Box<RawValue>>,
    pub(super) error: Option<Failure>,
}

/// A request or a notification of the agent.
#[derive(Serialize)]
pub(super) struct Outgoing<'a, P> {
    pub(super) jsonrpc: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<u64>,
    pub(super) method: &'a str,
    pub(super) params: P,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Failure {
    pub(super) code: i64,
    pub(super) message: String,
}

/// How an attempt has ended.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Ended {
    pub(super) attempt: String,
    pub(super) error: Option<String>,
    pub(super) permanent: bool,
}

/// An object as a program is shown it.
#[derive(Serialize)]
pub(super) struct Shown<'a> {
    uid: Uid,
    kind: &'a Name,
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<&'a Name>,
    name: &'a Name,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    labels: &'a Labels,
    #[serde(serialize_with = "map")]
    cfg: Vec<(&'a Path, &'a Value)>,
    #[serde(serialize_with = "map")]
    dsc: Vec<(&'a Path, &'a Value)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<Revision>,
}

fn map<S: Serializer>(pairs: &[(&Path, &Value)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().copied())
}

impl<'a> Shown<'a> {
    pub(super) fn watched(object: &'a Arc<Object>) -> Self {
        let Object { uid, key, labels, cfg, revision, .. } = &**object;
        let (kind, namespace, name) = (&key.kind, key.namespace.as_ref(), &key.name);
        Self {
            uid: *uid,
            kind,
            namespace,
            name,
            labels,
            cfg: cfg.iter().collect(),
            dsc: Vec::new(),
            revision: Some(*revision),
        }
    }
}

/// The paths that a manifest names.
pub(super) struct Named(Vec<Pattern>);

impl Named {
    pub(super) fn of(manifest: &Manifest) -> Self {
        let declared = manifest.extensions.iter().flat_map(|it| &it.paths).map(|spec| &spec.path);
        let changed = manifest.mutations.iter().flat_map(|it| it.changes.keys());
        let guards =
            manifest.mutations.iter().flat_map(|it| it.requires.iter().chain(&it.excludes));
        let guards = guards.flat_map(|it| it.parse::<Predicate>()).filter(|it| it.on == On::Itself);
        let texts = declared
            .chain(changed)
            .chain(&manifest.discovers)
            .filter(|it| !it.starts_with("/modules/"));
        let mut patterns: Vec<Pattern> =
            texts.flat_map(Pattern::new).chain(guards.map(|it| it.path)).collect();
        patterns.sort();
        patterns.dedup();
        Self(patterns)
    }

    pub(super) fn show<'a>(&self, object: &'a ObjectView) -> Shown<'a> {
        let ObjectView { uid, key, labels, cfg, dsc, .. } = object;
        let is_named =
            |(path, _): &(&Path, &Value)| self.0.iter().any(|it| it.matches(path).is_some());
        let (kind, namespace, name) = (&key.kind, key.namespace.as_ref(), &key.name);
        let (cfg, dsc) =
            (cfg.iter().filter(is_named).collect(), dsc.iter().filter(is_named).collect());
        Shown { uid: *uid, kind, namespace, name, labels, cfg, dsc, revision: None }
    }
}

/// The values to which an attempt leads; `None` if there is no such mutation.
pub(super) fn targets(manifest: &Manifest, mutate: &Mutate) -> Option<BTreeMap<Path, Value>> {
    let spec = manifest.mutations.iter().find(|it| it.name == mutate.mutation.as_str())?;
    let digest = |pattern: &String| {
        let mut paths = manifest.extensions.iter().flat_map(|it| &it.paths);
        let inputs = &paths.find(|it| it.path == *pattern && !it.digest_of.is_empty())?.digest_of;
        let inputs: Vec<Pattern> = inputs.iter().flat_map(Pattern::new).collect();
        Some(digest_of(&mutate.object.cfg, &inputs, &mutate.bindings))
    };
    let targets = spec.changes.iter().filter_map(|(pattern, change)| {
        let path = Pattern::new(pattern).ok()?.bind(&mutate.bindings)?;
        let value = match &change.to {
            To::Value(value) => value.clone(),
            To::Cfg => mutate.object.cfg(path.as_str()).cloned().or_else(|| digest(pattern))?,
        };
        Some((path, value))
    });
    Some(targets.collect())
}
