//! The JSON Schema of manifests, made of what is declared: with it editors complete kinds, paths
//! and values, and tell what would be refused.

use std::collections::BTreeMap;

use kraken_engine::{
    model::{
        boot,
        expression::{FOR_EACH, INCLUDES, WHEN},
        id::Name,
        manifest::{SetBy, Type},
        path::Path,
        resource,
        schema::{PathRule, Schema},
        workload::nests_below,
    },
    plan::catalog::Catalog,
};
use serde_json::{Map, Value as Json, json};

use crate::document::READ_ONLY_KEYS;

/// The dialect in which it is written.
const DIALECT: &str = "https://json-schema.org/draft/2020-12/schema";
/// The segment that stands for any other.
const STAR: &str = "*";

/// The schema of manifests as far as anything is declared.
pub fn of(catalog: &Catalog) -> Json {
    let kinds = catalog.kinds();
    let by_kind = kinds.map(|(kind, declared)| {
        let namespace = declared.namespaced.then_some(!declared.schema.is_workload());
        (kind, namespace, cfg(catalog, kind, &declared.schema))
    });
    let by_kind: Vec<(&Name, Option<bool>, Json)> = by_kind.collect();
    let mut known: Vec<&str> = by_kind.iter().map(|(kind, ..)| kind.as_str()).collect();
    known.extend(["extension", "module"]);
    let cases: Vec<Json> = by_kind
        .iter()
        .map(|(kind, namespace, _)| {
            let fields = json!({ "kind": { "const": kind } });
            let of_kind = json!({ "type": "object", "properties": fields, "required": ["kind"] });
            json!({ "if": of_kind, "then": manifest(kind, *namespace) })
        })
        .collect();
    let definitions: Map<String, Json> =
        by_kind.into_iter().map(|(kind, _, cfg)| (kind.to_string(), cfg)).collect();
    json!({
        "$schema": DIALECT,
        "title": "A manifest of Kraken",
        "type": ["object", "array"],
        "items": { "$ref": "#" },
        "properties": { "kind": {
            "description": "The kind of objects; `module` and `extension` declare.",
            "enum": known,
        } },
        "required": ["kind"],
        "allOf": cases,
        "$defs": definitions,
    })
}

/// The `cfg` of one kind.
fn cfg(catalog: &Catalog, kind: &Name, schema: &Schema) -> Json {
    let mut tree = Tree::of(schema, false);
    if let Some(node) = catalog.node_schema().filter(|_| catalog.is_profile(kind)) {
        tree.below.insert("node", Tree::of(node, true));
    }
    if let Some(prefix) = nests_below(kind.as_str()).filter(|_| schema.is_workload()) {
        // Its paths depend on other values, such as the kind of a group's template.
        tree.at(prefix.trim_end_matches('/')).is_open = true;
    }
    tree.json()
}

/// A manifest of one kind. `namespace` says whether its namespace is required, if it has one.
fn manifest(kind: &Name, namespace: Option<bool>) -> Json {
    let mut keys = json!({
        "kind": {},
        "name": {
            "description": "The name, or a node set such as n[1-8], which creates one object per \
                name.",
            "type": ["string", "integer"],
        },
        "labels": {
            "description": "Labels for selectors; unchanged if omitted.",
            "type": "object",
            "additionalProperties": { "type": ["string", "number", "boolean"] },
        },
        "owner": {
            "description": "The owner, kind/name or kind/namespace/name; a bare name is a node's.",
            "type": ["string", "null"],
        },
        "onDelete": {
            "description": "What happens to it when its owner is deleted.",
            "enum": ["cascade", "orphan"],
        },
        "cfg": { "$ref": format!("#/$defs/{kind}") },
    });
    let mut required = vec!["name"];
    if let Some(is_required) = namespace {
        keys["namespace"] = json!({ "type": "string", "description": "The namespace." });
        required.extend(is_required.then_some("namespace"));
    }
    for key in READ_ONLY_KEYS {
        let text = match key {
            "revision" | "uid" => "Written by the server. The object must still have this value.",
            _ => "Written by the server, and ignored here.",
        };
        keys[key] = json!({ "description": text });
    }
    json!({ "properties": keys, "required": required, "additionalProperties": false })
}

/// Paths as they are nested.
#[derive(Default)]
struct Tree<'a> {
    /// The schema of the value at this path.
    value: Option<Json>,
    /// Whether it takes any keys beside those below it.
    is_open: bool,
    below: BTreeMap<&'a str, Tree<'a>>,
}

impl<'a> Tree<'a> {
    /// The paths that users may set. In a profile, settings of resources may be expressions.
    fn of(schema: &'a Schema, has_expressions: bool) -> Self {
        let mut tree = Self::default();
        for rule in schema.rules().filter(|rule| rule.set_by == SetBy::User) {
            tree.at(rule.pattern.as_str()).value = Some(value(schema, rule, has_expressions));
        }
        if schema.is_variable(&Path::constant("/vars")) {
            tree.at("/vars").is_open = true;
        }
        if schema.is_built_in("boot") {
            tree.at(boot::ARGS).value = Some(form(&Type::Texts));
        }
        tree
    }

    fn at(&mut self, path: &'a str) -> &mut Self {
        path.split('/').skip(1).fold(self, |tree, segment| tree.below.entry(segment).or_default())
    }

    fn json(&self) -> Json {
        if let Some(value) = self.value.as_ref().filter(|_| self.below.is_empty() && !self.is_open)
        {
            return value.clone();
        }
        let named = self.below.iter().filter(|(segment, _)| **segment != STAR);
        let named: Map<String, Json> =
            named.map(|(segment, tree)| ((*segment).to_owned(), tree.json())).collect();
        let other = self.below.get(STAR).filter(|_| !self.is_open);
        let other = other.map_or(Json::Bool(self.is_open), Tree::json);
        // A key without a value is an empty mapping.
        let nested = json!({
            "type": ["object", "null"], "properties": named, "additionalProperties": other,
        });
        match &self.value {
            Some(value) => json!({ "anyOf": [value, nested] }),
            None => nested,
        }
    }
}

/// What a manifest may have in place of a value of the path's type.
fn other_form(schema: &Schema, pattern: &str) -> Option<Json> {
    let key = resource::split(pattern).filter(|_| schema.resource_type(pattern).is_some());
    match (pattern, key.map(|it| it.1)) {
        (_, Some(WHEN)) => Some(json!({ "type": ["boolean", "array"] })),
        (_, Some(FOR_EACH)) | ("/ansible/*/args", _) => {
            Some(json!({ "type": ["array", "object"] }))
        }
        (_, Some(INCLUDES)) => Some(json!({ "type": "object" })),
        ("/sysctl/*/value" | "/packages/*/version", _) => Some(json!({ "type": "number" })),
        ("/manifest", _) if schema.is_workload() => Some(json!({ "type": "array" })),
        _ => None,
    }
}

/// What a path may hold, with what there is to know of it.
fn value(schema: &Schema, rule: &PathRule, has_expressions: bool) -> Json {
    let pattern = rule.pattern.as_str();
    let is_setting = has_expressions && schema.resource_type(pattern).is_some();
    let expression = (is_setting && rule.value_type != Type::Text)
        .then(|| json!({ "type": "string", "pattern": r"\{[{%]" }));
    let mut forms: Vec<Json> = other_form(schema, pattern).into_iter().chain(expression).collect();
    let mut json = form(&rule.value_type);
    if !forms.is_empty() {
        forms.insert(0, json);
        json = json!({ "anyOf": forms });
    }
    let mut words = vec![rule.doc.clone()];
    words.extend(rule.unit.as_ref().map(|unit| format!("In {unit}.")));
    words.push(format!("Declared by module {}.", rule.module));
    words.retain(|word| !word.is_empty());
    json["description"] = words.join(" ").into();
    json
}

fn form(value_type: &Type) -> Json {
    match value_type {
        Type::Bool => json!({ "type": "boolean" }),
        Type::Int { min, max } => json!({ "type": "integer", "minimum": min, "maximum": max }),
        Type::Float => json!({ "type": "number" }),
        Type::Text => json!({ "type": "string" }),
        Type::Enum(values) => json!({ "enum": values }),
        Type::Texts => json!({ "type": "array", "items": { "type": "string" } }),
        Type::Share => json!({ "anyOf": [
            { "type": "integer", "minimum": 0 },
            { "type": "string", "pattern": "^[0-9]+%?$" },
        ] }),
    }
}
