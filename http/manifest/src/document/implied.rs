//! Values that a manifest means without spelling them out: the state of a resource written as
//! `chrony: {}`, and variables such as `0644` or `1.10`, which as numbers would lose digits.

use std::mem;

use kraken_engine::{
    model::{
        boot,
        expression::{FOR_EACH, WHEN},
        inherit::{self, PROFILE_KIND},
        manifest::NODE_KIND,
        path::Path,
        resource,
        schema::Schema,
        value::Value,
    },
    plan::catalog::Catalog,
};

use super::Document;
use crate::parse::tree::Node;

/// What a node of the tree implies, if its path turns out to be a variable or a resource.
pub(super) fn of(path: &Path, node: &Node) -> Option<(Path, Value)> {
    let inner = path.as_str().strip_prefix("/node").unwrap_or(path.as_str());
    match node {
        Node::Map(entries) if !entries.is_empty() => None,
        Node::Map(_) | Node::Empty => {
            // Only the catalog knows the default state.
            let is_named = resource::split(inner).is_none()
                && !matches!(resource::type_name(inner), "" | "vars");
            Some((path.join("state").ok().filter(|_| is_named)?, "".into()))
        }
        Node::Scalar(scalar) if is_string(inner) => Some((path.clone(), scalar.as_typed().into())),
        _ if inner.starts_with("/vars/") => Some((path.clone(), verbatim(node)?)),
        _ => None,
    }
}

/// Whether a path takes strings that often look like numbers.
fn is_string(path: &str) -> bool {
    path.starts_with("/sysctl/") && path.ends_with("/value")
        || path.starts_with("/packages/") && path.ends_with("/version")
}

fn verbatim(node: &Node) -> Option<Value> {
    match node {
        Node::Scalar(scalar) => Some(variable(scalar.value.clone(), scalar.as_typed())),
        Node::List(items) => items.iter().map(|item| verbatim(&item.node)).collect(),
        Node::Empty | Node::Null | Node::Map(_) => None,
    }
}

/// A number stays one only if a template would print it as it was typed.
pub(super) fn variable(value: Value, typed: &str) -> Value {
    match value {
        Value::Int(number) if number.to_string() != typed => typed.into(),
        Value::Float(number) if format!("{:?}", number.get()) != typed => typed.into(),
        value => value,
    }
}

impl Document {
    /// Reads a list at `boot.args` as `boot.cmdline`. A map would lose the order.
    fn order_arguments(&mut self) {
        let prefix = match self.kind.as_str() {
            NODE_KIND => "",
            PROFILE_KIND => "/node",
            _ => return,
        };
        let [args, cmdline] = [boot::ARGS, boot::CMDLINE].map(|path| format!("{prefix}{path}"));
        if let (Some(list @ Value::List(_)), None) =
            (self.cfg.get(&args).cloned(), self.cfg.get(&cmdline))
        {
            self.cfg.put(&args, None);
            self.cfg.put(&cmdline, Some(list));
        }
    }

    /// Whether [`add_implied`](Self::add_implied) may change anything.
    pub fn has_implied(&self) -> bool {
        let has_list = |prefix| self.cfg.get(&format!("{prefix}{}", boot::ARGS)).is_some();
        !self.implied.is_empty() || ["", "/node"].into_iter().any(has_list)
    }

    /// Adds the implied values. Without a catalog, the paths are taken to be the built-in ones.
    pub fn add_implied(&mut self, catalog: Option<&Catalog>) {
        if catalog.and_then(Catalog::node_schema).is_none_or(|it| it.is_built_in("boot")) {
            self.order_arguments();
        }
        for (path, value) in mem::take(&mut self.implied) {
            let inner = match self.kind.as_str() {
                NODE_KIND => Some(path.clone()),
                PROFILE_KIND if catalog.is_none_or(|it| it.is_profile(&self.kind)) => {
                    inherit::node_path(&path)
                }
                _ => None,
            };
            let Some(inner) = inner else { continue };
            let schema = catalog.and_then(Catalog::node_schema);
            let is_ours = |it: &Schema| {
                let key = resource::split(inner.as_str()).unwrap_or_default().1;
                it.is_variable(&inner)
                    || it.is_built_in(resource::type_name(inner.as_str()))
                    || it.resource_type(inner.as_str()).is_some() && [WHEN, FOR_EACH].contains(&key)
            };
            if inner.as_str().ends_with("/state") && !inner.as_str().starts_with("/vars/") {
                let top = resource::type_name(inner.as_str());
                let default = match schema.map(|it| it.resource_type(inner.as_str())) {
                    Some(of) => of.filter(|it| !it.explicit_state).map(|it| it.states[0].as_str()),
                    None if top == "units" => Some("RUN"),
                    None => resource::SYSTEM_TYPES.contains(&top).then_some("PRESENT"),
                };
                if let Some(state) = default.filter(|_| self.cfg.get(path.as_str()).is_none()) {
                    self.cfg.put(path.as_str(), Some(state.into()));
                }
            } else if schema.is_none_or(is_ours) {
                self.cfg.put(path.as_str(), None);
                self.cfg.put(path.as_str(), Some(value));
            }
        }
    }
}
