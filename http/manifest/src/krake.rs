//! Translates between the resources of Krake 1.0.1 and Kraken's objects.
//!
//! What Krake's clients expect to read back, and has no path here, is kept in one annotation.

mod application;
mod cluster;
pub mod infrastructure;
mod metrics;
pub mod status;

use kraken_engine::model::{
    id::Name,
    object::{Labels, Object, ObjectRef},
    path::Path,
    state::State,
    time::Millis,
    value::Value,
    workload::{APPLICATION, CLUSTER, METRIC, METRICS_PROVIDER, SYSTEM, resource::text},
};
use kraken_types::{json::from_json, time};
use serde_json::{Value as Json, json};

pub use self::{
    application::{keep_deletable, take_over},
    cluster::kubeconfig,
};

const ANNOTATION: &str = "/annotations/krake";

/// A kind of Krake's API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kind {
    /// The first segment of its paths.
    pub api: &'static str,
    /// Its name in Krake.
    pub name: &'static str,
    /// The kind that it becomes.
    pub ours: &'static str,
}

/// The kinds that are translated. Each refers only to those before it.
pub const KINDS: [Kind; 6] = [
    Kind { api: "core", name: "GlobalMetricsProvider", ours: METRICS_PROVIDER },
    Kind { api: "core", name: "MetricsProvider", ours: METRICS_PROVIDER },
    Kind { api: "core", name: "GlobalMetric", ours: METRIC },
    Kind { api: "core", name: "Metric", ours: METRIC },
    Kind { api: "kubernetes", name: "Cluster", ours: CLUSTER },
    Kind { api: "kubernetes", name: "Application", ours: APPLICATION },
];

impl Kind {
    /// The name of its collection.
    pub fn plural(self) -> String {
        format!("{}s", self.name.to_lowercase())
    }

    /// Whether it has no namespace in Krake. Here it is in `system`.
    pub fn is_global(self) -> bool {
        self.name.starts_with("Global")
    }

    /// The object that a resource becomes.
    pub fn key(self, namespace: &str, resource: &str) -> Result<ObjectRef, String> {
        let namespace = Some(name(if self.is_global() { SYSTEM } else { namespace })?);
        Ok(ObjectRef { kind: Name::constant(self.ours), namespace, name: name(resource)? })
    }
}

/// Krake's names may contain colons, which become dots.
pub fn name(theirs: &str) -> Result<Name, String> {
    Name::new(theirs.replace(':', ".")).map_err(|why| why.to_string())
}

/// What a resource is translated for.
pub struct Context<'a> {
    /// Its namespace, as Krake spells it.
    pub namespace: &'a str,
    /// The object that it replaces, whose other paths are kept.
    pub before: Option<&'a Object>,
    /// The base URL for hooks.
    pub hook_url: Option<&'a str>,
    /// Whether the hooks of a new application get client certificates.
    pub has_certificates: bool,
    /// The time of this change.
    pub now: Millis,
}

/// An object to be written.
pub struct Translated {
    /// Its kind and name.
    pub key: ObjectRef,
    /// Its labels.
    pub labels: Labels,
    /// Its desired state.
    pub cfg: State,
    /// The value for the secret at `/secret`.
    pub kubeconfig: Option<String>,
    annotation: Json,
}

impl Translated {
    /// Sets a path, or unsets it for null and for an empty list.
    fn set(&mut self, path: &str, value: &Json) -> Result<(), String> {
        let at = Path::new(path).map_err(|why| why.to_string())?;
        self.cfg.unset(&at);
        if is_empty(value) {
            return Ok(());
        }
        let value = from_json(value).map_err(|why| format!("{path}: {why}"))?;
        self.cfg.set(at, value).map_err(|why| why.to_string())
    }

    /// Keeps fields of the spec in the annotation.
    fn remember(&mut self, spec: &Json, fields: &[&str]) {
        for &field in fields.iter().filter(|it| !spec[it].is_null()) {
            self.annotation["spec"][field] = spec[field].clone();
        }
    }

    fn set_constraints(&mut self, constraints: &Json) -> Result<(), String> {
        self.set("/constraints/labels", &constraints["labels"])?;
        self.set("/constraints/metrics", &constraints["metrics"])
    }
}

fn is_empty(value: &Json) -> bool {
    value.is_null() || *value == json!([]) || *value == json!({})
}

/// Krake's client sends some numbers as strings.
fn number(value: &Json) -> Json {
    value
        .as_str()
        .and_then(|it| it.parse::<serde_json::Number>().ok())
        .map_or_else(|| value.clone(), Json::Number)
}

fn texts(cfg: &State, path: &str) -> Json {
    cfg.texts(path).collect()
}

/// Anybody who may write an object can write its annotation, so its shape is checked.
fn annotation(object: &Object) -> Json {
    let stored = object.cfg.text(ANNOTATION).and_then(|it| serde_json::from_str::<Json>(it).ok());
    stored.filter(|it| it["spec"].is_object()).unwrap_or_else(|| json!({ "spec": {} }))
}

/// The namespace and name of an object, as Krake's clients spell them.
fn spelling(object: &Object) -> [String; 2] {
    let (stored, key) = (annotation(object), &object.key);
    [("namespace", key.namespace.as_ref()), ("name", Some(&key.name))].map(|(field, ours)| {
        let theirs = stored[field].as_str().filter(|it| name(it).ok().as_ref() == ours);
        theirs.or(ours.map(Name::as_str)).unwrap_or_default().to_owned()
    })
}

/// Translates a resource into an object.
pub fn read(kind: Kind, resource: &Json, context: &Context<'_>) -> Result<Translated, String> {
    let (metadata, spec) = (&resource["metadata"], &resource["spec"]);
    if !metadata["name"].is_string() || !spec.is_object() {
        return Err("a resource needs metadata.name and spec".to_owned());
    }
    let labels: Option<Labels> = serde_json::from_value(metadata["labels"].clone())
        .map_err(|why| format!("metadata.labels: {why}"))?;
    let mut object = Translated {
        key: kind.key(context.namespace, text(&metadata["name"]))?,
        labels: labels.unwrap_or_default(),
        cfg: context.before.map_or_default(|it| it.cfg.clone()),
        kubeconfig: None,
        annotation: context.before.map_or_else(|| json!({ "spec": {} }), annotation),
    };
    object.annotation["name"] = metadata["name"].clone();
    object.annotation["namespace"] = context.namespace.into();
    object.annotation["modified"] = time::format(context.now).into();
    object.remember(spec, &["backoff", "backoff_delay", "backoff_limit"]);
    let unsupported =
        [(spec, "auto_cluster_create"), (spec, "inherit_metrics"), (metadata, "inherit_labels")];
    if let Some((_, field)) = unsupported.iter().find(|(parent, field)| parent[field] == true) {
        return Err(format!("{field} is not supported"));
    }
    match kind.ours {
        APPLICATION => application::read(&mut object, spec, context),
        CLUSTER => cluster::read(&mut object, spec),
        METRIC => metrics::read_metric(&mut object, spec),
        _ => metrics::read_provider(&mut object, spec),
    }?;
    object.cfg.put(ANNOTATION, Some(Value::from(object.annotation.to_string())));
    Ok(object)
}

/// Translates an object into a resource. `status` comes from [`status::of`].
pub fn show(kind: Kind, object: &Object, status: Json) -> Json {
    let (stored, [namespace, name]) = (annotation(object), spelling(object));
    let mut spec = match kind.ours {
        APPLICATION => application::show(&object.cfg),
        CLUSTER => cluster::show(&object.cfg, &stored),
        METRIC => metrics::show_metric(&object.cfg),
        _ => metrics::show_provider(&object.cfg),
    };
    for (field, value) in stored["spec"].as_object().into_iter().flatten() {
        spec[field] = number(value);
    }
    let created = time::format(object.created);
    let modified =
        stored["modified"].as_str().and_then(time::parse).map_or(created.clone(), time::format);
    let metadata = json!({
        "name": name, "namespace": (!kind.is_global()).then_some(namespace),
        "uid": object.uid, "labels": object.labels, "inherit_labels": false,
        "created": created, "modified": modified, "deleted": object.deleting.then_some(&modified),
        "finalizers": [], "owners": [],
    });
    let mut resource =
        json!({ "api": kind.api, "kind": kind.name, "metadata": metadata, "spec": spec });
    if !status.is_null() {
        resource["status"] = status;
    }
    resource
}
