//! One template with all that it may read.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use kraken_engine::model::{
    id::Name,
    inherit,
    object::Labels,
    path::Path,
    selector::Selector,
    state::State,
    template::{self, Hardware, NodeEntry},
    value::Value,
};
use minijinja::{Error, Value as Jinja, value::Rest};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    environment::{describe, environment},
    filters::invalid,
};

/// The largest result of a template, in bytes.
pub const RENDERED_BYTES_MAX: usize = 4 << 20;
/// How long facts are waited for. A node without the module `host` never has any.
const FACTS_TIMEOUT: Duration = Duration::from_secs(30);

/// A template and its context.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// What errors call it.
    name: String,
    pub(crate) source: String,
    node: Name,
    labels: Labels,
    /// The variables, or the whole effective Cfg if the template may read that.
    cfg: State,
    facts: State,
    /// The values of secrets. Without them, each is rendered as `(secret NAME)`.
    pub secrets: Option<BTreeMap<String, String>>,
}

impl Job {
    /// The job for a file in a node's effective Cfg; `None` if it has no template. `facts` has the
    /// node's actual state, of which the paths below `/host` are used.
    pub fn new<'a>(
        node: &Name,
        cfg: &State,
        file: &str,
        facts: impl Iterator<Item = (&'a Path, &'a Value)>,
    ) -> Option<Self> {
        Self::of_setting(node, cfg, &format!("/files/{file}/"), "template", facts)
    }

    /// The same for a setting of any resource, which is given by its prefix.
    pub fn of_setting<'a>(
        node: &Name,
        cfg: &State,
        prefix: &str,
        key: &str,
        facts: impl Iterator<Item = (&'a Path, &'a Value)>,
    ) -> Option<Self> {
        let source = cfg.text(&[prefix, key].concat())?;
        let name = cfg.text(&format!("{prefix}{key}File")).unwrap_or(key);
        let uses_facts = template::mentions(source, "facts");
        let mut host = State::new();
        for (path, value) in facts.take_while(|_| uses_facts) {
            if let Some(fact) = path.as_str().strip_prefix("/host") {
                host.put(fact, Some(value.clone()));
            }
        }
        let scope = [("cfg", "/"), ("vars", "/vars/")]
            .into_iter()
            .find(|it| template::mentions(source, it.0));
        Some(Self {
            name: name.to_owned(),
            source: source.to_owned(),
            node: node.clone(),
            labels: template::labels_of(cfg, prefix),
            cfg: scope
                .map(|it| cfg.section(it.1).filtered(|path| !inherit::is_recorded(path)))
                .unwrap_or_default(),
            facts: host,
            secrets: None,
        })
    }

    /// Refuses a template that reads the addresses or the hardware of one of these nodes.
    pub fn check_reports(&self, unknown: &[NodeEntry]) -> Result<(), String> {
        template::missing_reports(&self.source, unknown).map_or(Ok(()), Err)
    }

    /// Refuses a template that reads facts while an agent that has just started has none.
    pub fn check_facts(&self) -> Result<(), String> {
        static FIRST_MISSED: LazyLock<Instant> = LazyLock::new(Instant::now);
        let are_missing = self.facts.is_empty() && template::mentions(&self.source, "facts");
        if are_missing && FIRST_MISSED.elapsed() < FACTS_TIMEOUT {
            return Err(self.error("the facts of this machine are not known yet"));
        }
        Ok(())
    }

    /// The secrets that the template names.
    pub fn secret_names(&self) -> Vec<Name> {
        template::secrets(&self.source).collect()
    }

    /// Puts the name of the template before an error.
    pub(crate) fn error(&self, why: &str) -> String {
        format!("{}, {why}", self.name)
    }

    /// A digest of the template and its variables.
    pub fn digest(&self) -> u64 {
        // Plain data always encodes.
        xxh3_64(&rmp_serde::to_vec(&(&self.source, self.cfg.section("/vars/"))).unwrap_or_default())
    }

    /// Renders the template in this process. An error names the template and the line.
    pub(crate) fn render_here(&self, nodes: &Arc<[NodeEntry]>) -> Result<String, String> {
        let (mut environment, nodes, secrets) =
            (environment(), nodes.clone(), self.secrets.clone());
        let has_hardware = template::reads_hardware(&self.source);
        environment.add_function("nodes", move |selector: Rest<String>| {
            select(&nodes, &selector, has_hardware)
        });
        let named = self.secret_names();
        environment.add_function("secret", move |name: &str| {
            if !named.iter().any(|it| it.as_str() == name) {
                return Err(invalid("write the name of a secret literally, as secret(\"name\")"));
            }
            let value = secrets.as_ref().and_then(|secrets| secrets.get(name).cloned());
            Ok(value.unwrap_or_else(|| format!("(secret {name})")))
        });
        let mut output = Bounded::default();
        let template = environment.template_from_str(&self.source);
        let why = match template
            .and_then(|it| it.render_captured_to(self.context(), &mut output).map(drop))
        {
            Ok(()) => return String::from_utf8(output.bytes).map_err(|error| error.to_string()),
            Err(_) if output.is_full => {
                format!("the result is limited to {RENDERED_BYTES_MAX} bytes")
            }
            // Details can quote values.
            Err(error) if self.secrets.as_ref().is_some_and(|it| !it.is_empty()) => {
                format!(
                    "line {}: {}; `kraken render` shows more",
                    error.line().unwrap_or(1),
                    error.kind()
                )
            }
            Err(error) => describe(&error, &self.source),
        };
        Err(self.error(&why))
    }

    fn context(&self) -> Jinja {
        let tree = |state: &State, prefix| nest(state.below(prefix).collect());
        let mut node = vec![("name", self.node.as_str().into()), ("labels", labels(&self.labels))];
        node.extend(template::mentions(&self.source, "cfg").then(|| ("cfg", tree(&self.cfg, "/"))));
        Jinja::from_pairs([
            ("node", Jinja::from_pairs(node)),
            ("vars", tree(&self.cfg, "/vars/")),
            ("facts", tree(&self.facts, "/")),
        ])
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
            None => fields.push((path, convert(value))),
        }
    }
    Jinja::from_pairs(
        fields.into_iter().chain(children.into_iter().map(|(key, it)| (key, nest(it)))),
    )
}

fn convert(value: &Value) -> Jinja {
    match value {
        Value::Bool(it) => (*it).into(),
        Value::Int(it) => (*it).into(),
        Value::Float(it) => it.get().into(),
        Value::Str(it) => it.clone().into(),
        Value::List(items) => items.iter().map(convert).collect(),
    }
}

#[derive(Default)]
struct Bounded {
    bytes: Vec<u8>,
    is_full: bool,
}

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.is_full = self.bytes.len() + bytes.len() > RENDERED_BYTES_MAX;
        if self.is_full { Err(io::ErrorKind::FileTooLarge.into()) } else { self.bytes.write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
