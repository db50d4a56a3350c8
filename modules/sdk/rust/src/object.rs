//! An object as a module is shown it, and what the module sees of it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A node, or an object of another kind. It has only the paths that `module.yaml` names.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Object {
    /// Its identity for all time.
    pub uid: String,
    /// Its kind.
    pub kind: String,
    /// Its namespace, if the kind has any.
    pub namespace: Option<String>,
    /// Its name.
    pub name: String,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// What is asked of it, by path.
    pub cfg: BTreeMap<String, Value>,
    /// What was last seen of it, by path. Empty in a watch.
    pub dsc: BTreeMap<String, Value>,
    /// In a watch: the revision of its last change.
    pub revision: u64,
}

impl Object {
    /// What is asked at a path; null if nothing is.
    pub fn asked(&self, path: &str) -> &Value {
        self.cfg.get(path).unwrap_or(&Value::Null)
    }

    /// What was last seen at a path; null if it is unknown.
    pub fn seen(&self, path: &str) -> &Value {
        self.dsc.get(path).unwrap_or(&Value::Null)
    }
}

/// What one look has shown, by path. Null says that a value is not known any more.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Seen(BTreeMap<String, Value>);

impl Seen {
    /// One value.
    pub fn at(path: impl Into<String>, value: impl Into<Value>) -> Self {
        Self::default().and(path, value)
    }

    /// One more.
    pub fn and(mut self, path: impl Into<String>, value: impl Into<Value>) -> Self {
        self.0.insert(path.into(), value.into());
        self
    }
}
