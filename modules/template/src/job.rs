//! One template with all that it may read.

pub(crate) mod ansible;
mod context;
pub(crate) mod expressions;
mod strict;

use std::{
    collections::BTreeMap,
    io,
    rc::Rc,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use kraken_engine::model::{
    data, expression,
    id::Name,
    inherit,
    object::Labels,
    path::Path,
    state::State,
    template::{self, NodeEntry},
    value::Value,
};
use minijinja::Error;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use xxhash_rust::xxh3::xxh3_64;

use self::{ansible::Own, expressions::Evaluator};
use crate::environment::describe;

/// The largest result of a template, in bytes.
pub const RENDERED_BYTES_MAX: usize = 4 << 20;
/// How long facts are waited for. A node without the module `host` never has any.
const FACTS_TIMEOUT: Duration = Duration::from_secs(30);

/// A template and its context.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// What errors call it.
    pub(crate) name: String,
    /// Empty for the expressions of a prototype.
    pub(crate) source: String,
    /// Whether the source is the JSON of data, whose strings are the templates.
    is_data: bool,
    /// What is scanned for its inputs; see [`template::scanned`].
    pub(crate) reads: String,
    pub(crate) is_ansible: bool,
    /// Whether it may read the list of nodes.
    pub(crate) has_nodes: bool,
    pub(crate) node: Name,
    pub(crate) labels: Labels,
    /// The variables, or the whole effective Cfg if the template may read that.
    pub(crate) cfg: State,
    pub(crate) facts: State,
    /// The item of an instance.
    pub(crate) item: Option<Value>,
    /// The files that it can include, by name.
    pub(crate) includes: Option<Value>,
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
        let value = cfg.get(&[prefix, key].concat())?;
        let source = value.source()?;
        let name = cfg.text(&format!("{prefix}{key}File")).unwrap_or(key);
        Some(Self {
            name: name.to_owned(),
            source: source.to_owned(),
            is_data: matches!(value, Value::Data(_)),
            has_nodes: prefix.starts_with("/files/"),
            item: cfg.get(&[prefix, expression::ITEM].concat()).cloned(),
            includes: cfg.get(&[prefix, expression::INCLUDES].concat()).cloned(),
            ..Self::reading(node, (cfg, prefix), source, facts)
        })
    }

    /// A job without a template, which has all that `source` may read for a resource.
    pub(crate) fn reading<'a>(
        node: &Name,
        (cfg, prefix): (&State, &str),
        source: &str,
        facts: impl Iterator<Item = (&'a Path, &'a Value)>,
    ) -> Self {
        let reads = template::scanned(cfg, prefix, source);
        let uses_facts = template::mentions(reads, "facts");
        let mut host = State::new();
        for (path, value) in facts.take_while(|_| uses_facts) {
            if let Some(fact) = path.as_str().strip_prefix("/host") {
                host.put(fact, Some(value.clone()));
            }
        }
        let scope = [("cfg", "/"), ("vars", "/vars/")]
            .into_iter()
            .find(|it| template::mentions(reads, it.0));
        Self {
            name: String::new(),
            source: String::new(),
            is_data: false,
            reads: reads.to_owned(),
            is_ansible: expression::is_ansible(cfg, prefix),
            has_nodes: false,
            node: node.clone(),
            labels: template::labels_of(cfg, prefix),
            cfg: scope.map_or_default(|it| {
                cfg.section(it.1).filtered(|path| !inherit::is_recorded(path))
            }),
            facts: host,
            item: None,
            includes: None,
            secrets: None,
        }
    }

    /// Whether it reads facts, and has none.
    pub(crate) fn lacks_facts(&self) -> bool {
        self.facts.is_empty() && template::mentions(&self.reads, "facts")
    }

    /// Refuses a template that reads the addresses or the hardware of one of these nodes.
    pub fn check_reports(&self, unknown: &[NodeEntry]) -> Result<(), String> {
        template::missing_reports(&self.reads, unknown).map_or(Ok(()), Err)
    }

    /// Refuses a template that reads facts while an agent that has just started has none.
    pub fn check_facts(&self) -> Result<(), String> {
        static FIRST_MISSED: LazyLock<Instant> = LazyLock::new(Instant::now);
        if self.lacks_facts() && FIRST_MISSED.elapsed() < FACTS_TIMEOUT {
            return Err(self.error("the facts of this machine are not known yet"));
        }
        Ok(())
    }

    /// The secrets that the template names.
    pub fn secret_names(&self) -> Vec<Name> {
        template::secrets(&self.reads).collect()
    }

    /// Puts the name of the template before an error.
    pub(crate) fn error(&self, why: &str) -> String {
        format!("{}, {why}", self.name)
    }

    /// A digest of the template and its variables.
    pub fn digest(&self) -> u64 {
        // Plain data always encodes.
        let mut bytes =
            rmp_serde::to_vec(&(&self.source, self.cfg.section("/vars/"))).unwrap_or_default();
        if self.is_ansible {
            bytes.extend(rmp_serde::to_vec(&self.includes).unwrap_or_default());
        }
        xxh3_64(&bytes)
    }

    /// The value of a secret that the template names.
    pub(crate) fn secret(&self, name: &str) -> Result<String, String> {
        if self.source.is_empty() {
            return Err("only a setting that is a template can use a secret".to_owned());
        }
        if !self.secret_names().iter().any(|it| it.as_str() == name) {
            return Err("write the name of a secret literally, as secret(\"name\")".to_owned());
        }
        let value = self.secrets.as_ref().and_then(|secrets| secrets.get(name).cloned());
        Ok(value.unwrap_or_else(|| format!("(secret {name})")))
    }

    fn has_secrets(&self) -> bool {
        self.secrets.as_ref().is_some_and(|it| !it.is_empty())
    }

    /// Formats an error of the default dialect. Its details can quote secrets.
    pub(crate) fn describe(&self, error: &Error, source: &str) -> String {
        if !self.has_secrets() {
            return describe(error, source);
        }
        format!("line {}: {}; `kraken render` shows more", error.line().unwrap_or(1), error.kind())
    }

    /// The same for Ansible's dialect.
    pub(crate) fn describe_ansible(&self, error: &kraken_jinja::Error) -> String {
        if self.has_secrets() {
            format!("{}; `kraken render` shows more", error.summary())
        } else {
            error.to_string()
        }
    }

    /// Renders the template in this process. An error names the template and the line. A mapping
    /// gives JSON, with its strings evaluated.
    pub(crate) fn render_here(&self, nodes: &Arc<[NodeEntry]>) -> Result<String, String> {
        let item = self.item.as_ref().map(data::to_json);
        let result = if self.is_data {
            let json = self.source.parse::<Json>().map_err(|it| self.error(&it.to_string()))?;
            let value = Evaluator::new(self).value(&json, item.as_ref(), true);
            value.map(|it| ansible::ordered_text(&it))
        } else if self.is_ansible {
            let scope = Own { job: Rc::new(self.clone()), nodes: nodes.clone(), item }.scope();
            let render = if self.has_nodes { kraken_jinja::render } else { kraken_jinja::argument };
            render(&self.source, &scope).map_err(|it| self.describe_ansible(&it))
        } else {
            self.render_default(nodes, item.as_ref())
        };
        result.map_err(|why| self.error(&why))
    }

    fn render_default(
        &self,
        nodes: &Arc<[NodeEntry]>,
        item: Option<&Json>,
    ) -> Result<String, String> {
        let (environment, mut output) = (self.environment(nodes), Bounded::default());
        let template = environment.template_from_str(&self.source);
        match template
            .and_then(|it| it.render_captured_to(self.context(item), &mut output).map(drop))
        {
            Ok(()) => String::from_utf8(output.bytes).map_err(|error| error.to_string()),
            Err(_) if output.is_full => {
                Err(format!("the result is limited to {RENDERED_BYTES_MAX} bytes"))
            }
            Err(error) => Err(self.describe(&error, &self.source)),
        }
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
