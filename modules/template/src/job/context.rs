//! What a template in the default dialect can read.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::model::{
    data,
    object::Labels,
    selector::Selector,
    state::State,
    template::{self, Hardware, NodeEntry},
    value::Value,
};
use minijinja::{
    Environment, Error, Value as Jinja,
    value::{Rest, ValueKind},
};
use serde_json::Value as Json;

use crate::{Job, environment::environment, filters::invalid};

impl Job {
    /// The default dialect with the functions `nodes` and `secret`.
    pub(crate) fn environment<'a>(&self, nodes: &Arc<[NodeEntry]>) -> Environment<'a> {
        let (mut environment, nodes) = (environment(), nodes.clone());
        let (has_nodes, has_hardware) = (self.has_nodes, template::reads_hardware(&self.source));
        environment.add_function("nodes", move |selector: Rest<String>| {
            if !has_nodes {
                return Err(invalid("only the template of a file can call nodes()"));
            }
            select(&nodes, &selector, has_hardware)
        });
        let job = Self { cfg: State::new(), ..self.clone() };
        environment.add_function("secret", move |name: &str| job.secret(name).map_err(invalid));
        environment
    }

    pub(crate) fn context(&self, item: Option<&Json>) -> Jinja {
        let tree = |state: &State, prefix| nest(state.below(prefix).collect());
        let mut node = vec![("name", self.node.as_str().into()), ("labels", labels(&self.labels))];
        node.extend(template::mentions(&self.reads, "cfg").then(|| ("cfg", tree(&self.cfg, "/"))));
        let all = [
            ("node", Jinja::from_pairs(node)),
            ("vars", tree(&self.cfg, "/vars/")),
            ("facts", tree(&self.facts, "/")),
        ];
        Jinja::from_pairs(all.into_iter().chain(item.map(|it| ("item", from_json(it)))))
    }
}

fn labels(labels: &Labels) -> Jinja {
    Jinja::from_pairs(labels.iter().map(|(name, value)| (name.as_str(), value.as_str())))
}

fn hardware(it: &Hardware) -> Jinja {
    let gpus: Jinja = it.gpus.iter().map(String::as_str).collect();
    Jinja::from_pairs([
        ("cpus", it.cpus.into()),
        ("memoryMiB", it.memory_mib.into()),
        ("gpus", gpus),
    ])
}

fn select(nodes: &[NodeEntry], selectors: &[String], has_hardware: bool) -> Result<Jinja, Error> {
    let selectors: Vec<Selector> =
        selectors.iter().map(|it| it.parse()).collect::<Result<_, _>>().map_err(invalid)?;
    let entry = |node: &NodeEntry| {
        let addresses = || node.addresses.iter().map(String::as_str);
        let fields = [
            ("name", node.name.as_str().into()),
            ("labels", labels(&node.labels)),
            ("addresses", addresses().collect()),
            ("interfaces", Jinja::from_pairs(node.interfaces.iter().map(|it| (&**it.0, &**it.1)))),
        ];
        let address = addresses().next().map(|it| ("address", it.into()));
        let reported = node.hardware.as_ref().filter(|_| has_hardware);
        let reported = reported.map(|it| ("hardware", hardware(it)));
        Jinja::from_pairs(fields.into_iter().chain(address).chain(reported))
    };
    Ok(nodes
        .iter()
        .filter(|node| selectors.iter().all(|it| it.matches(&node.labels)))
        .map(entry)
        .collect())
}

/// Turns relative paths into nested maps.
fn nest(values: Vec<(&str, &Value)>) -> Jinja {
    let (mut fields, mut children) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for (path, value) in values {
        match path.split_once('/') {
            Some((key, rest)) => children.entry(key).or_default().push((rest, value)),
            None => fields.push((data::unescape(path), from_json(&data::to_json(value)))),
        }
    }
    fields.extend(children.into_iter().map(|(key, it)| (data::unescape(key), nest(it))));
    Jinja::from_pairs(fields.into_iter().map(|(key, it)| (key.into_owned(), it)))
}

fn from_json(json: &Json) -> Jinja {
    match json {
        Json::Null => Jinja::from(()),
        Json::Bool(it) => (*it).into(),
        Json::Number(it) => it.as_i64().map_or_else(|| it.as_f64().into(), Jinja::from),
        Json::String(it) => it.as_str().into(),
        Json::Array(items) => items.iter().map(from_json).collect(),
        Json::Object(all) => {
            let entries = all.iter().filter(|it| it.0 != data::ORDER);
            Jinja::from_pairs(entries.map(|(key, it)| (key.as_str(), from_json(it))))
        }
    }
}

/// The result of an expression. Nothing in it may be undefined.
pub(crate) fn to_json(value: &Jinja) -> Result<Json, Error> {
    Ok(match value.kind() {
        ValueKind::Undefined => return Err(invalid("the result is undefined")),
        ValueKind::None => Json::Null,
        ValueKind::Bool => value.is_true().into(),
        ValueKind::Number if value.is_integer() => i64::try_from(value.clone())?.into(),
        ValueKind::Number => f64::try_from(value.clone())?.into(),
        ValueKind::String => value.to_string().into(),
        ValueKind::Seq | ValueKind::Iterable => {
            value.try_iter()?.map(|it| to_json(&it)).collect::<Result<_, _>>()?
        }
        ValueKind::Map => {
            let entry = |key: Jinja| Ok((key.to_string(), to_json(&value.get_item(&key)?)?));
            Json::Object(value.try_iter()?.map(entry).collect::<Result<_, Error>>()?)
        }
        other => return Err(invalid(format!("the result is a {other}"))),
    })
}
