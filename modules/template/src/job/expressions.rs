//! Evaluates `when`, `forEach` and the expressions in the settings of prototypes.

use std::{collections::BTreeMap, rc::Rc, sync::Arc};

use kraken_engine::model::{
    data::{self, Tag},
    dsc::Dsc,
    expression::{self, FOR_EACH, FOR_EACH_ITEMS_MAX, Outcome, Results, Unknown, WHEN},
    id::Name,
    object::Object,
    schema::Schema,
    state::State,
    template::{self, has_markup, mentions},
};
use minijinja::Environment;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{
    Job,
    ansible::{self, Origin, Own},
    context, strict,
};
use crate::pattern;

/// The facts that change all the time. Expressions that do not name them are not evaluated again.
const MEASUREMENTS: [&str; 5] = ["load", "availableBytes", "mounts", "temperatures", "thermal"];

/// The expressions of one prototype, with all that they may read.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Prototype {
    pub(crate) job: Job,
    /// By key.
    values: State,
}

/// The prototypes of a node. Equal ones have the same results.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Expressions {
    all: BTreeMap<String, Prototype>,
    /// The patterns of their settings, by path.
    patterns: BTreeMap<String, String>,
}

impl Expressions {
    /// Those of a node with its effective Cfg.
    pub fn of(schema: &Schema, node: &Object, dsc: &Dsc) -> Self {
        let mut this = Self::default();
        for prefix in expression::prototypes(&node.cfg) {
            let source = expression::source(&node.cfg, prefix);
            let is_read = |it: &str| !MEASUREMENTS.contains(&it) || mentions(&source, it);
            let facts = dsc.section("/host/").filter(|it| it.0.segments().all(is_read));
            let facts = facts.filter_map(|(path, it)| Some((path, it.value.as_ref()?)));
            let job = Job::reading(&node.key.name, (&node.cfg, prefix), &source, facts);
            let mut values = State::new();
            for (key, value) in
                node.cfg.below(prefix).filter(|it| expression::is_dynamic(it.0, it.1))
            {
                values.put(&format!("/{key}"), Some(value.clone()));
                let setting = schema.resource_type(prefix).and_then(|it| it.setting_at(key));
                let pattern = setting.and_then(|it| it.pattern.clone());
                this.patterns.extend(pattern.map(|it| ([prefix, key].concat(), it)));
            }
            this.all.insert(prefix.to_owned(), Prototype { job, values });
        }
        this
    }

    /// Drops the inputs that their sources cannot read, so that more of them are equal across nodes
    /// and writes. `cfg` is that of their node, which itself evaluates with all inputs.
    #[must_use]
    pub fn narrowed(mut self, cfg: &State) -> Self {
        for (prefix, prototype) in &mut self.all {
            narrow(&mut prototype.job, cfg, expression::source(cfg, prefix));
        }
        self
    }

    /// Whether a prototype has the same expressions and inputs in both.
    pub fn is_same(&self, other: &Self, prefix: &str) -> bool {
        self.all.get(prefix) == other.all.get(prefix)
    }

    /// Only the prototypes with some prefixes.
    #[must_use]
    pub fn only(mut self, is_wanted: impl Fn(&str) -> bool) -> Self {
        self.all.retain(|prefix, _| is_wanted(prefix));
        self
    }

    /// Evaluates them. Those that are the same in `known` keep their results. Blocks.
    pub fn evaluate(&self, known: (&Self, &Results)) -> Results {
        let result = |(prefix, prototype): (&String, &Prototype)| {
            let earlier =
                known.1.get(prefix).filter(|_| known.0.all.get(prefix) == Some(prototype));
            let result = match earlier {
                Some(Ok(outcomes)) => Ok(outcomes.clone()),
                _ if prototype.job.lacks_facts() => Err(Unknown::Pending),
                _ => prototype
                    .evaluate()
                    .and_then(|it| self.check(prefix, it))
                    .map_err(Unknown::Failed),
            };
            (prefix.clone(), result)
        };
        self.all.iter().map(result).collect()
    }

    /// Holds the results against the patterns of their settings.
    fn check(&self, prefix: &str, outcomes: Vec<Outcome>) -> Result<Vec<Outcome>, String> {
        for (path, expected) in &self.patterns {
            let Some(key) = path.strip_prefix(prefix) else { continue };
            let values = outcomes.iter().filter_map(|it| it.values.get(key));
            let values =
                values.flat_map(|it| it.as_array().map_or(std::slice::from_ref(it), |it| it));
            pattern::check(expected, values.filter_map(Json::as_str))
                .map_err(|why| format!("{key}: {why}"))?;
        }
        Ok(outcomes)
    }
}

/// Drops the variables and the name of the node from a job if `source` cannot read them.
fn narrow(job: &mut Job, cfg: &State, source: String) {
    let variables = |is_read: &dyn Fn(&str) -> bool| {
        job.cfg.filtered(|it| it.segments().nth(1).is_none_or(|it| is_read(&data::unescape(it))))
    };
    let (kept, reads_name) = if job.is_ansible {
        let Some(names) = template::ansible::names(cfg, source) else { return };
        let reads_name = names.iter().any(|it| it.starts_with("inventory_hostname"));
        (variables(&|it| names.contains(it)), reads_name)
    } else if mentions(&source, "cfg") {
        return;
    } else {
        let is_read = |it: &str| template::may_read_variable(&source, it);
        (variables(&is_read), template::may_read_name(&source))
    };
    job.cfg = kept;
    if !reads_name {
        job.node = Name::constant("any");
    }
}

impl Prototype {
    /// Evaluates it in this process. An error names the key.
    pub(crate) fn evaluate_here(&self) -> Result<Vec<Outcome>, String> {
        let evaluator = Evaluator::new(&self.job);
        let holds = |item: Option<&Json>| match self.values.text(&format!("/{WHEN}")) {
            Some(source) => {
                evaluator.condition(source, item).map_err(|why| format!("{WHEN}: {why}"))
            }
            None => Ok(true),
        };
        let items = match self.items(&evaluator) {
            Ok(items) => items,
            // A condition can guard the list, as in `users is defined`.
            Err(_) if self.ignores_item() && holds(None) == Ok(false) => Vec::new(),
            Err(why) => return Err(format!("{FOR_EACH}: {why}")),
        };
        let mut outcomes = Vec::new();
        for item in items {
            if !holds(item.as_ref())? {
                continue;
            }
            let mut values = BTreeMap::new();
            for (key, value) in self.values.below("/") {
                if Tag::of(value) == Some(Tag::Expression) {
                    let result = evaluator.value(&data::to_json(value), item.as_ref(), false);
                    values.insert(key.to_owned(), result.map_err(|why| format!("{key}: {why}"))?);
                }
            }
            outcomes.push(Outcome { item: Vec::from_iter(item), values });
        }
        Ok(outcomes)
    }

    /// Whether the condition is the same for all items.
    fn ignores_item(&self) -> bool {
        self.values.text(&format!("/{WHEN}")).is_some_and(|it| !mentions(it, "item"))
    }

    /// The items of `forEach`; without it, one that is `None`.
    fn items(&self, evaluator: &Evaluator<'_>) -> Result<Vec<Option<Json>>, String> {
        let Some(list) = self.values.get(&format!("/{FOR_EACH}")) else { return Ok(vec![None]) };
        let items = match data::to_json(list) {
            Json::String(source) if !has_markup(&source) => evaluator.expression(&source, None)?,
            list => evaluator.value(&list, None, true)?,
        };
        let items = match items {
            Json::Array(items) => items,
            Json::Object(map) if !self.job.is_ansible => {
                let entries = map.into_iter().filter(|it| it.0 != data::ORDER);
                entries.map(|(key, value)| json!({ "key": key, "value": value })).collect()
            }
            other => {
                return Err(format!(
                    "the result is {:.80}, and should be a list",
                    other.to_string()
                ));
            }
        };
        if items.len() > FOR_EACH_ITEMS_MAX {
            return Err(format!(
                "it has {} items, and is limited to {FOR_EACH_ITEMS_MAX}",
                items.len()
            ));
        }
        Ok(items.into_iter().map(Some).collect())
    }
}

/// Evaluates expressions to data, in the dialect of a job.
pub(crate) struct Evaluator<'a> {
    job: Rc<Job>,
    environment: Environment<'a>,
}

impl Evaluator<'_> {
    pub(crate) fn new(job: &Job) -> Self {
        let mut environment = job.environment(&Arc::default());
        environment.add_filter("bool", strict::to_bool);
        Self { job: Rc::new(job.clone()), environment }
    }

    fn scope(&self, item: Option<&Json>) -> Rc<dyn kraken_jinja::Scope> {
        Own { job: self.job.clone(), nodes: Arc::default(), item: item.cloned() }.scope()
    }

    /// An expression without braces.
    fn expression(&self, source: &str, item: Option<&Json>) -> Result<Json, String> {
        if self.job.is_ansible {
            let result = kraken_jinja::expression(source, &self.scope(item));
            return Ok(ansible::to_json(
                &result.map_err(|it| self.job.describe_ansible(&it))?,
                true,
            ));
        }
        let compiled = self.environment.compile_expression_owned(source.to_owned());
        let context = self.job.context(item);
        let result = compiled.and_then(|it| it.eval(context.clone()));
        if result.as_ref().is_ok_and(minijinja::Value::is_undefined) {
            return Err(format!("{:.200} is undefined", source.trim()));
        }
        let result = result.and_then(|it| context::to_json(&it));
        let result = result.map_err(|it| self.job.describe(&it, source))?;
        strict::check(kraken_jinja::expression, source, context).map(|()| result)
    }

    /// A template of the default dialect.
    fn text(&self, source: &str, item: Option<&Json>) -> Result<Json, String> {
        let context = self.job.context(item);
        let result = self.environment.render_str(source, context.clone());
        let result = result.map_err(|it| self.job.describe(&it, source))?;
        strict::check(kraken_jinja::render, source, context).map(|()| result.into())
    }

    /// Only true and false count: the string "false" is neither.
    fn condition(&self, source: &str, item: Option<&Json>) -> Result<bool, String> {
        if self.job.is_ansible {
            let result = kraken_jinja::condition(source, &self.scope(item));
            return result.map_err(|it| self.job.describe_ansible(&it));
        }
        let result = self.expression(sole_expression(source).unwrap_or(source), item)?;
        result.as_bool().ok_or_else(|| {
            format!(
                "the result is {:.80}, not true or false; compare it, or add `| bool`",
                result.to_string()
            )
        })
    }

    /// Data whose strings are templates. One that is a single expression keeps its type.
    pub(crate) fn value(
        &self,
        json: &Json,
        item: Option<&Json>,
        keeps_order: bool,
    ) -> Result<Json, String> {
        if self.job.is_ansible {
            let data = ansible::from_json(json, Origin::Ansible);
            let result = kraken_jinja::value(&data, &self.scope(item));
            let result = result.map_err(|it| self.job.describe_ansible(&it))?;
            return Ok(result.map_or(Json::Null, |it| ansible::to_json(&it, keeps_order)));
        }
        let inner = |json| self.value(json, item, keeps_order);
        match json {
            Json::String(source) if has_markup(source) => match sole_expression(source) {
                Some(expression) => self.expression(expression, item),
                None => self.text(source, item),
            },
            Json::Array(items) => items.iter().map(inner).collect(),
            Json::Object(map) => {
                let entries = map.iter().filter(|it| it.0 != data::ORDER);
                entries.map(|(key, it)| Ok((key.clone(), inner(it)?))).collect()
            }
            other => Ok(other.clone()),
        }
    }
}

/// The expression of a template that consists of one.
fn sole_expression(source: &str) -> Option<&str> {
    let inner = source.strip_prefix("{{")?.strip_suffix("}}")?;
    (!has_markup(inner) && !inner.starts_with('-') && !inner.ends_with('-')).then_some(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PREFIX: &str = "/files/f/";

    /// The job of a condition on a node, with a value of the variable `x`.
    fn narrowed((dialect, condition): (&str, &str), node: &str, x: &str) -> Job {
        let mut cfg = State::new();
        for (path, value) in [
            ("/files/f/when", condition),
            ("/files/f/dialect", dialect),
            ("/vars/alias", "{{ x }}"),
            ("/vars/host", "{{ inventory_hostname_short }}"),
            ("/vars/x", x),
            ("/vars/y", "1"),
        ] {
            cfg.put(path, Some(value.into()));
        }
        let source = expression::source(&cfg, PREFIX);
        let reads = if dialect == "ansible" { "{{ vars }}" } else { &source };
        let mut job = Job::reading(&Name::constant(node), (&cfg, PREFIX), reads, [].into_iter());
        narrow(&mut job, &cfg, source);
        job
    }

    #[test]
    fn narrowing_keeps_all_that_a_condition_can_read() {
        for (when, reads_x, reads_name) in [
            (("kraken", "vars.y == node.labels.x"), false, false),
            (("kraken", "vars.x == node.name"), true, true),
            (("kraken", "vars[vars.y] == node['name']"), true, true),
            (("kraken", "vars.items() | length > 1"), true, false),
            (("kraken", "node.cfg.vars.y == 1"), true, true),
            (("ansible", "y == 1"), false, false),
            (("ansible", "alias == 1"), true, false),
            (("ansible", "host == y"), false, true),
            (("ansible", "lookup('vars', y)"), true, true),
        ] {
            let job = narrowed(when, "n1", "a");
            assert_eq!(job != narrowed(when, "n1", "b"), reads_x, "{when:?}");
            assert_eq!(job != narrowed(when, "n2", "a"), reads_name, "{when:?}");
        }
    }
}
