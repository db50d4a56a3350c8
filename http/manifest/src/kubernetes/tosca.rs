//! TOSCA templates. Imports are not fetched.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use crate::parse::{
    self,
    foreign::{self, Words},
    tree::Tree,
};

const NODE_TYPE: &str = "tosca.nodes.indigo.KubernetesObject";
/// Functions within functions, which also ends a circle of properties.
const DEPTH_MAX: usize = 32;
/// The bytes that all functions of a template may produce; each call counts as at least 16.
const OUTPUT_BYTES_MAX: usize = 16 << 20;

/// Values that take the place of the defaults of inputs.
#[derive(Default)]
pub struct Inputs {
    /// By name.
    pub values: BTreeMap<String, String>,
    used: BTreeSet<String>,
}

impl Inputs {
    pub(super) fn check_used(&self) -> Result<(), String> {
        let unused = self.values.keys().find(|it| !self.used.contains(*it));
        unused.map_or(Ok(()), |name| Err(format!("no TOSCA template uses the input {name}")))
    }
}

pub(super) fn is_template(document: &Tree) -> bool {
    document.get("tosca_definitions_version").is_some()
}

/// Checks the template of a cluster, and returns its text.
pub fn cluster_template(bytes: &[u8]) -> Result<String, String> {
    let template = foreign::document(bytes)?;
    template.require("tosca_definitions_version")?;
    template.require("topology_template")?.require("outputs")?.require("kubeconfig")?;
    parse::text(bytes).map_err(|why| why.to_string())
}

/// The number of servers in each pool of a cluster's template, as Infrastructure Manager reads it.
/// A pool whose size a function other than `get_input` computes is left out.
pub fn pool_sizes(template: &str) -> BTreeMap<String, u64> {
    let Ok(template) = foreign::document(template.as_bytes()) else { return BTreeMap::new() };
    let topology = &template.to_json(Words::Booleans)["topology_template"];
    let size = |node: &Json| {
        let scalable = &node["capabilities"]["scalable"]["properties"];
        let sizes = ["count", "default_instances", "min_instances"].map(|key| {
            let input = scalable[key]["get_input"].as_str();
            input.map_or(&scalable[key], |name| &topology["inputs"][name]["default"])
        });
        let size = sizes.into_iter().find(|it| !it.is_null());
        size.map_or(Some(1), |it| it.as_u64().or_else(|| it.as_str()?.parse().ok()))
    };
    let nodes = topology["node_templates"].as_object().into_iter().flatten();
    nodes.filter_map(|(name, node)| Some((name.clone(), size(node)?))).collect()
}

/// Each node of an application's template, with the manifest in its `spec`.
pub(super) fn manifests<'a>(
    template: &'a Tree,
    inputs: &mut Inputs,
) -> Result<Vec<(&'a Tree, String)>, String> {
    let topology = template.require("topology_template")?;
    let mut evaluator = Evaluator { topology, inputs, output: String::new(), cost: 0 };
    let nodes = topology.require("node_templates")?.entries().iter();
    nodes
        .map(|(_, node)| {
            if node.require_text("type")? != NODE_TYPE {
                return Err(node.error(format_args!(
                    "an application has only nodes of type {NODE_TYPE}; for a \
                 cluster, use kraken kube create"
                )));
            }
            evaluator.evaluate(node, node.require("properties")?.require("spec")?, 0)?;
            Ok((node, std::mem::take(&mut evaluator.output)))
        })
        .collect()
}

struct Evaluator<'a> {
    topology: &'a Tree,
    inputs: &'a mut Inputs,
    output: String,
    cost: usize,
}

impl Evaluator<'_> {
    /// Templates for Krake leave out the blank between a key and the value that is appended.
    fn append(&mut self, text: &str) {
        if self.output.ends_with([':', '-']) && !text.starts_with(char::is_whitespace) {
            let line = self.output.rsplit('\n').next().unwrap_or_default();
            self.cost += line.len();
            let key = line.trim_start_matches([' ', '-']);
            if key.is_empty() || key.ends_with(':') && !key.contains(' ') {
                self.output.push(' ');
            }
        }
        self.cost += text.len();
        self.output.push_str(text);
    }

    fn evaluate(&mut self, node: &Tree, value: &Tree, depth: usize) -> Result<(), String> {
        self.cost += 16;
        if depth > DEPTH_MAX || self.cost > OUTPUT_BYTES_MAX {
            return Err(value.error("its functions form a cycle, or produce more than 16 MiB"));
        }
        let (function, argument) = match value.entries() {
            [(key, argument)]
                if key.text.starts_with("get_")
                    || ["concat", "join", "token"].contains(&key.text.as_str()) =>
            {
                (key.text.as_str(), argument)
            }
            _ => {
                self.append(
                    &value
                        .text()
                        .map_or_else(|| value.to_json(Words::Booleans).to_string(), str::to_owned),
                );
                return Ok(());
            }
        };
        let topology = self.topology;
        match (function, argument.text(), argument.items()) {
            ("concat", None, parts) => {
                parts.iter().try_for_each(|part| self.evaluate(node, part, depth + 1))
            }
            ("get_input", Some(name), _) => {
                if let Some(given) = self.inputs.values.get(name).cloned() {
                    self.inputs.used.insert(name.to_owned());
                    self.append(&given);
                    return Ok(());
                }
                let default = topology.get("inputs").and_then(|it| it.get(name)?.get("default"));
                let missing = || {
                    value.error(format_args!(
                        "the input {name} has no default; pass --input {name}=VALUE"
                    ))
                };
                self.evaluate(node, default.ok_or_else(missing)?, depth + 1)
            }
            ("get_property", None, [owner, path @ ..]) => {
                let owner = match owner.text().unwrap_or_default() {
                    "SELF" => node,
                    name => topology.require("node_templates")?.require(name)?,
                };
                let property = path.iter().try_fold(owner.require("properties")?, |it, key| {
                    it.require(key.text().unwrap_or_default())
                })?;
                self.evaluate(owner, property, depth + 1)
            }
            _ => Err(value.error(
                "the supported functions are concat: [..], get_input: NAME \
                 and get_property: [NODE, NAME]",
            )),
        }
    }
}
