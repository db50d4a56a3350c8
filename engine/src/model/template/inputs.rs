//! The inputs of a node's templates. The sources are scanned once for all nodes that inherit them.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use xxhash_rust::xxh3::xxh3_64;

use super::{
    CONTEXT, READS, after_word, ansible, has_markup, mentions, of_resources, secrets, secrets_of,
};
use crate::model::{
    expression,
    id::Name,
    inherit,
    object::Labels,
    path::Path,
    resource::{self, ResourceType},
    schema::Schema,
    security::Pin,
    state::State,
    value::Value,
};

/// What the templates of one resource may read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Reads {
    /// The prefix of the paths of Cfg.
    scope: Option<&'static str>,
    /// The rest of the line after each use of `node`, as far as it can name a label.
    uses: Vec<String>,
    has_nodes: bool,
}

/// What the templates of a state may read.
#[derive(Debug)]
pub(crate) struct Inputs {
    /// The types that said which settings are templates.
    types: Vec<Arc<ResourceType>>,
    /// With the paths of the contexts of the resources that read this.
    reads: BTreeMap<Reads, Vec<Path>>,
    /// The paths that name their secrets.
    secrets: Vec<(String, Name)>,
    /// The marks of prototypes, and what the resources in Ansible's dialect read.
    derived: State,
}

/// Whether the use of `node` that is followed by `rest` may read a label.
fn may_read_label(rest: &str, label: &Name) -> bool {
    match rest.strip_prefix(".labels.") {
        Some(key) => {
            key.starts_with(label.as_str())
                || key.trim_start_matches(super::is_word).starts_with('(')
        }
        None => !rest.starts_with(".name") && !rest.starts_with(".cfg"),
    }
}

fn digest_below(cfg: &State, prefix: &str) -> Value {
    let values = cfg.section(prefix).filtered(|path| !inherit::is_recorded(path));
    // Plain data always encodes.
    format!("{:016x}", xxh3_64(&rmp_serde::to_vec(&values.hashed()).unwrap_or_default())).into()
}

/// What to scan for each resource that has a template or an expression. `derived` gets its marks.
fn sources<'a>(
    schema: &Schema,
    cfg: &'a State,
    derived: &mut State,
) -> BTreeMap<&'a str, Vec<Cow<'a, str>>> {
    let mut all = BTreeMap::<_, Vec<Cow<'a, str>>>::new();
    for (prefix, _, source) in of_resources(schema, cfg) {
        all.entry(prefix).or_default().push(source.into());
    }
    let dynamic = cfg.iter().filter_map(|(path, value)| {
        let (prefix, key) = resource::split(path.as_str())?;
        (expression::is_dynamic(key, value) && schema.resource_type(prefix).is_some())
            .then_some(prefix)
    });
    for prefix in dynamic.collect::<BTreeSet<_>>() {
        derived.put(&[prefix, expression::PROTOTYPE].concat(), Some(true.into()));
        all.entry(prefix).or_default().push(expression::source(cfg, prefix).into());
    }
    for (prefix, sources) in all.iter_mut().filter(|it| expression::is_ansible(cfg, it.0)) {
        let Some(of) = schema.resource_type(prefix) else { continue };
        let reads = ansible::reads(cfg, prefix, |key| of.is_template(key));
        derived.put(&[prefix, READS].concat(), Some(reads.as_str().into()));
        *sources = vec![reads.into()];
    }
    all
}

impl Inputs {
    /// Scans the templates of a state.
    pub(crate) fn of(schema: &Schema, cfg: &State) -> Self {
        let (mut reads, mut named) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        let mut derived = State::new();
        for (prefix, sources) in sources(schema, cfg, &mut derived) {
            let sources = || sources.iter().map(|it| &**it);
            let has = |word| sources().any(|it| mentions(it, word));
            let scope = [("cfg", "/"), ("vars", "/vars/")].into_iter().find(|it| has(it.0));
            let uses = sources().flat_map(|it| after_word(it, "node"));
            // No label has a space in its name.
            let uses = uses.filter_map(|it| it.split([' ', '\n']).next()).map(str::to_owned);
            let read = Reads {
                scope: scope.map(|it| it.1),
                uses: uses.collect(),
                has_nodes: has("nodes"),
            };
            reads.entry(read).or_default().extend(Path::new(format!("{prefix}{CONTEXT}")));
            let all = sources().flat_map(secrets);
            named.extend(all.map(|name| (format!("{prefix}secrets/{name}"), name)));
        }
        Self { types: schema.resource_types().cloned().collect(), reads, secrets: named, derived }
    }

    /// Whether they were scanned with the resource types of this schema.
    pub(crate) fn is_of(&self, schema: &Schema) -> bool {
        schema.resource_types().map(Arc::as_ptr).eq(self.types.iter().map(Arc::as_ptr))
    }

    /// Whether a state has a value that can change the result of a scan.
    pub(crate) fn may_have(schema: &Schema, cfg: &State) -> bool {
        cfg.iter().any(|(path, value)| {
            if path.as_str().starts_with("/vars/") {
                return value.sources().any(has_markup);
            }
            let found = schema.resource_type(path.as_str()).zip(resource::split(path.as_str()));
            found.is_some_and(|(of, (_, key))| {
                of.is_template(key)
                    || expression::is_dynamic(key, value)
                    || [expression::DIALECT, expression::INCLUDES].contains(&key)
            })
        })
    }

    /// The context of a resource, with a digest of its dialect and includes if that is Ansible's.
    fn with_dialect(&self, cfg: &State, path: &Path, context: &Value) -> Value {
        let prefix = &path.as_str()[..path.as_str().len() - CONTEXT.len()];
        if self.derived.is_empty() || !expression::is_ansible(cfg, prefix) {
            return context.clone();
        }
        let includes = match cfg.get(&[prefix, expression::INCLUDES].concat()) {
            Some(Value::Data(data)) => data.hashed(),
            other => other.map_or_default(Value::to_string),
        };
        let dialect = format!("ansible {:016x}", xxh3_64(includes.as_bytes()));
        context.texts().chain([&*dialect]).map(Value::from).collect()
    }

    /// The context and the secrets of each template, to be added to a node's effective Cfg.
    pub(crate) fn values(&self, schema: &Schema, cfg: &State, labels: &Labels) -> State {
        let (mut digests, mut contexts) = (BTreeMap::<&str, Value>::new(), Vec::new());
        for (Reads { scope, uses, has_nodes }, paths) in &self.reads {
            let digest = scope.map_or_else(
                || "".into(),
                |top| digests.entry(top).or_insert_with(|| digest_below(cfg, top)).clone(),
            );
            let labels =
                labels.iter().filter(|(label, _)| uses.iter().any(|it| may_read_label(it, label)));
            let labels = labels.map(|(label, value)| format!("{label}={value}").into());
            let list = cfg.texts(inherit::NODES).last().filter(|_| *has_nodes);
            let list = list.map(|it| format!("nodes {it}").into());
            let context: Value = [digest].into_iter().chain(labels).chain(list).collect();
            contexts
                .extend(paths.iter().map(|path| (path, self.with_dialect(cfg, path, &context))));
        }
        contexts.sort_by_key(|it| it.0);
        let mut added = State::new();
        for (path, context) in contexts {
            drop(added.set(path.clone(), context));
        }
        for (path, name) in &self.secrets {
            added.put(path, Some(name.as_str().into()));
        }
        added.put_all(&self.derived);
        let mut users = Pin::all(cfg).next().map_or_default(|_| secrets_of(schema, cfg));
        // Those that only a variable names are not in `cfg` yet.
        let named = self.secrets.iter().take_while(|_| Pin::all(cfg).next().is_some());
        users.extend(named.filter_map(|it| Some((resource::split(&it.0)?.0, it.1.clone()))));
        let pins = users.iter().filter_map(|it| Some((it.0, Pin::of(cfg, it.1.as_str())?)));
        for (prefix, pin) in pins {
            let path = format!("{prefix}{CONTEXT}");
            let context = added.texts(&path).map(Value::from).chain([pin.to_string().into()]);
            let context = context.collect();
            added.put(&path, Some(context));
        }
        added
    }
}
