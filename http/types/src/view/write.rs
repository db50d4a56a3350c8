//! The response to a write.

use schemars::{JsonSchema, Schema};
use serde::Serialize;

/// The answer to a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, serde::Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = document_warnings)]
pub struct Written {
    /// The revision of the write.
    pub revision: u64,
    /// How many objects it changed.
    pub changed: usize,
    /// The modules that it declared, new or other than they were.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub declared: Vec<String>,
}

/// A reply with its warnings, which are one more field of its JSON object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, serde::Deserialize)]
pub struct Warned<T> {
    /// The reply.
    #[serde(flatten)]
    pub reply: T,
    /// Settings without effect, and consequences that the caller may not intend.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Adds the field of [`Warned`] to the schema of a reply.
pub(crate) fn document_warnings(schema: &mut Schema) {
    if let Some(properties) = schema.get_mut("properties") {
        properties["warnings"] = serde_json::json!({
            "description": "Settings without effect, and consequences that may not be intended.",
            "type": "array",
            "items": { "type": "string" },
        });
    }
}
