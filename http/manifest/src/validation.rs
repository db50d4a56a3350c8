//! What can be meant, of all that the types of paths let through. The store takes more: it has to
//! decide alike in every release, and this may grow.

pub(crate) mod names;
mod shapes;
pub mod values;

use kraken_engine::{
    model::{
        command::{Op, Target, Txn},
        data::{self, Tag},
        expression,
        id::Name,
        inherit,
        manifest::NODE_KIND,
        object::{Labels, Object, ObjectRef},
        path::Path,
        resource,
        schema::Schema,
        state::State,
        template::has_markup,
        value::Value,
        workload::APPLICATION,
    },
    plan::catalog::Catalog,
    store::{
        Store,
        policy::{self, POLICY_KIND},
    },
};
use kraken_types::problem::{FAULTS_MAX, Fault};

/// What is asked beside the types of paths.
#[derive(Clone, Copy)]
pub struct Sense<'a> {
    /// The declared kinds and paths.
    pub catalog: &'a Catalog,
    /// The checks of the built-in modules.
    pub meaning: Meaning,
    /// Values that are stored here may be written back, so that their objects stay editable.
    pub store: Option<&'a Store>,
}

impl Sense<'_> {
    /// Checks a value that its type takes.
    pub(crate) fn check(&self, kind: &Name, path: &Path, value: &Value) -> Result<(), String> {
        if let (POLICY_KIND, "/kind", Some(named)) = (kind.as_str(), path.as_str(), value.as_str())
        {
            policy::check_kind(named, self.catalog)?;
        }
        if self.catalog.is_profile(kind)
            && let Some(inner) = inherit::node_path(path)
        {
            return self.check(&Name::constant(NODE_KIND), &inner, value);
        }
        let of = self.catalog.kind(kind).and_then(|it| it.schema.resource_type(path.as_str()));
        if let Some(setting) = of.and_then(|it| it.setting_at(resource::split(path.as_str())?.1)) {
            values::check_setting(setting, value)?;
        }
        let top = resource::type_name(path.as_str());
        let is_users = |schema: &Schema| !schema.is_built_in(top);
        if resource::SYSTEM_TYPES.contains(&top) && self.catalog.node_schema().is_some_and(is_users)
        {
            return Ok(());
        }
        let is_boot = |schema: &Schema| {
            schema.is_built_in("boot")
                || schema.rule_at(path).is_none_or(|rule| rule.module.as_str() == NODE_KIND)
        };
        if matches!(path.segments().next(), Some("boot" | "ipv4"))
            && !self.catalog.node_schema().is_none_or(is_boot)
        {
            return Ok(());
        }
        let is_workload = self.catalog.kind(kind).is_some_and(|it| it.schema.is_workload());
        // A user's kind of that name means something else.
        if kind.as_str() == APPLICATION && !is_workload {
            return Ok(());
        }
        (self.meaning)(kind, path, value)?;
        values::check(self.catalog, kind, path, value)
    }

    /// Checks an expression, which has no type yet. `None` for other values. `has_expressions` says
    /// whether the object has them if it is a profile.
    pub(crate) fn check_data(
        &self,
        (kind, has_expressions): (&Name, bool),
        path: &Path,
        value: &Value,
    ) -> Option<Result<(), String>> {
        let (schema, is_profile) = (self.catalog.node_schema()?, self.catalog.is_profile(kind));
        let inner = if is_profile { inherit::node_path(path)? } else { path.clone() };
        (is_profile || kind.as_str() == NODE_KIND).then_some(())?;
        let key = resource::split(inner.as_str()).unwrap_or_default().1;
        let is_bare = schema.resource_type(inner.as_str()).is_some()
            && [expression::WHEN, expression::FOR_EACH].contains(&key);
        let sources = match value.source() {
            Some(text) if is_bare && Tag::of(value).is_none() && !has_markup(text) => {
                vec![format!("{{{{ {text} }}}}")]
            }
            Some(_) if is_bare => data::strings(value),
            _ if is_profile
                && has_expressions
                && expression::is_expression(schema, &inner, value) =>
            {
                data::strings(value)
            }
            _ => return None,
        };
        let mut sources = sources.iter().filter(|it| has_markup(it));
        Some(
            sources
                .try_for_each(|it| kraken_template::check(it))
                .map_err(|why| format!("expression, {why}")),
        )
    }

    /// Whether an object already has a value.
    pub(crate) fn has_value(&self, key: &ObjectRef, path: &Path, value: &Value) -> bool {
        self.stored(key).is_some_and(|object| object.cfg.get(path.as_str()) == Some(value))
    }

    fn stored(&self, key: &ObjectRef) -> Option<&Object> {
        self.store?.find(key).map(AsRef::as_ref)
    }

    /// The first invalid label that the object does not already have.
    pub(crate) fn label_fault(&self, key: Option<&ObjectRef>, labels: &Labels) -> Option<Fault> {
        labels.iter().find_map(|(name, value)| {
            let why = values::check_label(value).err()?;
            let stored = key.and_then(|key| self.stored(key)?.labels.get(name));
            let (object, fault) =
                (key.map(ToString::to_string), Fault::at(format!("labels.{name}"), why));
            (stored != Some(value)).then_some(Fault { object, ..fault })
        })
    }

    /// What cannot be meant of all that a transaction sets.
    pub fn faults(&self, txn: &Txn) -> Vec<Fault> {
        txn.ops.iter().flat_map(|op| self.faults_of(op)).take(FAULTS_MAX).collect()
    }

    /// Explains a value of a node or a profile that the store would refuse for its shape.
    pub(crate) fn wrong_shape(&self, kind: &Name, path: &Path, value: &Value) -> Option<String> {
        let inner = inherit::node_path(path).filter(|_| self.catalog.is_profile(kind));
        match inner {
            Some(inner) => shapes::explain(self.catalog.node_schema()?, &inner, value),
            None => shapes::explain(&self.catalog.kind(kind)?.schema, path, value),
        }
    }

    /// Refuses the name of a local file, which only `kraken apply` reads.
    fn local_source(&self, kind: &Name, path: &Path) -> Option<String> {
        let inner = if self.catalog.is_profile(kind) {
            inherit::node_path(path)?
        } else {
            (kind.as_str() == NODE_KIND).then(|| path.clone())?
        };
        let schema = self.catalog.node_schema()?;
        let (prefix, key) = resource::split(inner.as_str())?;
        (matches!(key, "source" | "templateFile") && schema.resource_type(prefix)?.name == "files")
            .then(|| "a local file is read only from a manifest; use `kraken apply -f`".to_owned())
    }

    fn faults_of(&self, op: &Op) -> Vec<Fault> {
        let (target, set, labels) = match op {
            Op::Put { object, cfg, labels, .. } => {
                (&Target::One(object.clone()), Some(cfg), labels.as_ref())
            }
            Op::Merge { target, set, .. } => (target, Some(set), None),
            Op::Label { target, set, .. } => (target, None, Some(set)),
            Op::Delete { .. }
            | Op::Remove { .. }
            | Op::Release { .. }
            | Op::Own { .. }
            | Op::Now
            | Op::Undo { .. } => {
                return Vec::new();
            }
        };
        let (kind, key) = match target {
            Target::One(key) => (&key.kind, Some(key)),
            Target::Matching { kind, selector } => match selector.check_separators() {
                Ok(()) => (kind, None),
                Err(why) => return vec![Fault::at("selector", why)],
            },
        };
        let is_merge = matches!(op, Op::Merge { .. });
        let stored = key.and_then(|it| self.stored(it)).filter(|_| is_merge).map(|it| &it.cfg);
        let has_expressions = set.into_iter().chain(stored).any(expression::is_enabled);
        let values = set.into_iter().flat_map(State::iter).filter_map(|(path, value)| {
            let checked = || {
                self.wrong_shape(kind, path, value)
                    .map_or_else(|| self.check(kind, path, value), Err)
            };
            let why = self
                .check_data((kind, has_expressions), path, value)
                .unwrap_or_else(checked)
                .err()
                .or_else(|| self.local_source(kind, path).filter(|_| is_merge))?;
            let is_new = key.is_none_or(|key| !self.has_value(key, path, value));
            is_new.then(|| Fault { object: key.map(ToString::to_string), ..Fault::at(path, why) })
        });
        values.chain(labels.and_then(|labels| self.label_fault(key, labels))).collect()
    }
}

/// Checks a key without a value: it must be a declared path, or lie above one.
pub fn check_key(schema: &Schema, path: &Path) -> Result<(), String> {
    let is_declared = schema.rules().any(|rule| {
        let mut pattern = rule.pattern.as_str().split('/').skip(1);
        path.segments().all(|segment| pattern.next().is_some_and(|it| it == "*" || it == segment))
    });
    // The paths of a template begin up to two levels further down.
    let is_template =
        || Path::new(format!("{path}/cfg/cfg")).is_ok_and(|it| schema.nested(&it).is_some());
    if is_declared || is_template() || schema.is_variable(path) {
        return Ok(());
    }
    check_stray_digits(path)?;
    schema.check_set(path, &Value::Bool(false))
}

/// Refuses the key that a thousands separator leaves behind.
pub(crate) fn check_stray_digits(path: &Path) -> Result<(), String> {
    if path.segments().last().is_some_and(|key| key.starts_with(|c: char| c.is_ascii_digit())) {
        let why = "unknown key without a value; within { } a comma starts a new key, so write \
                   numbers without commas and put strings in quotes";
        return Err(why.to_owned());
    }
    Ok(())
}

/// Checks a value of a kind's path that its type takes: a text may have to be more than a text, as
/// the mode of a file. The error says what would be right.
pub type Meaning = fn(&Name, &Path, &Value) -> Result<(), String>;
