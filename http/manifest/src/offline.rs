//! Checks manifests without a server, by applying them to an empty store.

use std::{collections::BTreeSet, sync::Arc};

use kraken_engine::{
    model::{
        command::{Command, OPS_MAX, Op, Outcome, Proposal, Txn},
        expression,
        footprint::EXPANDED_BYTES_MAX,
        id::{Name, Revision, Term},
        inherit::{self, PROFILE_KIND},
        manifest::{Manifest, NODE_KIND},
        object::Object,
        state::State,
        template,
        time::Millis,
    },
    store::Store,
};
use kraken_template::Job;
use kraken_types::problem::{FAULTS_MAX, Fault};

use crate::{
    document::{self, Document, Whole},
    error::ReadError,
    parse,
    validation::{Meaning, Sense},
};

/// A new store with these modules and those that the manifests declare, and their other documents.
fn declare(text: &str, modules: Vec<Manifest>) -> Result<(Store, Vec<Document>), Vec<Fault>> {
    let read =
        parse::trees(text.as_bytes()).and_then(|it| document::read_all(it, EXPANDED_BYTES_MAX));
    let Whole { sources, documents } = read.map_err(|error| match error {
        ReadError::BadBody(faults) => faults,
        other => vec![Fault::new(other)],
    })?;
    let mut store = Store::new();
    apply(&mut store, Command::Declare { manifests: modules })?;
    apply(
        &mut store,
        Command::Add { manifests: sources.into_iter().map(|it| it.manifest).collect() },
    )?;
    Ok((store, documents))
}

/// The JSON Schema of manifests for these modules, and for those that `text` declares.
pub fn schema(text: Option<&str>, modules: Vec<Manifest>) -> Result<serde_json::Value, Vec<Fault>> {
    Ok(crate::schema::of(declare(text.unwrap_or("{kind: node, name: n1}"), modules)?.0.catalog()))
}

/// Returns the number of objects, or what a new fleet with these modules would refuse.
pub fn validate(text: &str, modules: Vec<Manifest>, meaning: Meaning) -> Result<usize, Vec<Fault>> {
    let (mut store, mut documents) = declare(text, modules)?;
    let (catalog, mut faults) = (store.catalog(), Vec::new());
    for document in &mut documents {
        document.default_namespace(catalog);
        document.add_implied(Some(catalog));
        faults.extend(document.misfits(Sense { catalog, meaning, store: None }));
    }
    if !faults.is_empty() {
        return Err(faults);
    }
    let ops: Vec<Op> = documents.iter().flat_map(Document::puts).collect();
    for part in ops.chunks(OPS_MAX) {
        apply(&mut store, Command::Txn(Txn { ops: part.to_vec(), ..Txn::default() }))?;
    }
    let faults = unrenderable(&store);
    if faults.is_empty() {
        Ok(documents.iter().map(|it| it.names.len()).sum())
    } else {
        Err(faults)
    }
}

/// The templates that fail although they get every variable of the manifests. Those that need a
/// real node or a fleet are left to `kraken plan`.
fn unrenderable(store: &Store) -> Vec<Fault> {
    let Some(schema) = store.catalog().node_schema() else { return Vec::new() };
    let of_node = |object: &Object| {
        let mut cfg = if object.key.is_node() { object.cfg.clone() } else { State::new() };
        for (path, value) in
            object.cfg.iter().filter_map(|(path, it)| Some((inherit::node_path(path)?, it)))
        {
            cfg.put(path.as_str(), Some(value.clone()));
        }
        cfg
    };
    let objects = || store.of_kind(PROFILE_KIND).chain(store.of_kind(NODE_KIND));
    let (mut variables, mut tried, mut faults) = (State::new(), BTreeSet::new(), Vec::new());
    objects().for_each(|it| variables.put_all(&of_node(it).section("/vars/")));
    for object in objects() {
        let mut cfg = of_node(object);
        cfg.put_all(&variables.filtered(|it| cfg.get(it.as_str()).is_none()));
        let name =
            if object.key.is_node() { object.key.name.clone() } else { Name::constant("n1") };
        for (prefix, key, source) in template::of_resources(schema, &cfg) {
            let plain = source.replace("{{ node.name }}", "").replace("{{node.name}}", "");
            let needs_fleet = ["facts.", "facts[", "nodes(", "node.", "node["]
                .iter()
                .any(|it| plain.contains(it));
            // Items and Ansible's variables are those of a real node too.
            let is_dynamic = expression::is_ansible(&object.cfg, "/")
                || expression::is_ansible(&cfg, prefix)
                || cfg.below(prefix).any(|it| expression::is_dynamic(it.0, it.1));
            let job = Job::of_setting(&name, &cfg, prefix, key, std::iter::empty());
            let job = job.filter(|it| {
                !needs_fleet
                    && !is_dynamic
                    && faults.len() < FAULTS_MAX
                    && tried.insert(it.digest())
            });
            if let Some(Err(why)) = job.map(|it| it.render(&Arc::default())) {
                let why =
                    format!("it cannot be rendered with the variables of these manifests: {why}");
                faults.push(Fault {
                    object: Some(object.key.to_string()),
                    ..Fault::at(prefix.trim_matches('/'), why)
                });
            }
        }
    }
    faults
}

fn apply(store: &mut Store, command: Command) -> Result<(), Vec<Fault>> {
    let proposal =
        Proposal { request: None, author: String::new(), at: Millis::ZERO, command, by: None };
    match store.admit(Revision::new(store.revision().get() + 1), Term::default(), &proposal).outcome
    {
        Outcome::Applied { .. } => Ok(()),
        Outcome::Refused(refusal) => Err(vec![Fault::new(refusal)]),
    }
}
