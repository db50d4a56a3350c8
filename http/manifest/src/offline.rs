//! Checks manifests without a server, by applying them to an empty store.

use kraken_engine::{
    model::{
        command::{Command, OPS_MAX, Op, Outcome, Proposal, Txn},
        footprint::EXPANDED_BYTES_MAX,
        id::{Revision, Term},
        manifest::Manifest,
        time::Millis,
    },
    store::{LEVEL, Store},
};
use kraken_types::problem::Fault;

use crate::{
    document::{self, Document, Whole},
    error::ReadError,
    parse,
    validation::{Meaning, Sense},
};

/// Returns the number of objects, or what a new fleet with these modules would refuse.
pub fn validate(text: &str, modules: Vec<Manifest>, meaning: Meaning) -> Result<usize, Vec<Fault>> {
    let read =
        parse::trees(text.as_bytes()).and_then(|it| document::read_all(it, EXPANDED_BYTES_MAX));
    let Whole { sources, mut documents } = read.map_err(|error| match error {
        ReadError::BadBody(faults) => faults,
        other => vec![Fault::new(other)],
    })?;
    let mut store = Store::new();
    apply(&mut store, Command::Raise { level: LEVEL })?;
    apply(&mut store, Command::Declare { manifests: modules })?;
    apply(
        &mut store,
        Command::Add { manifests: sources.into_iter().map(|it| it.manifest).collect() },
    )?;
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
    Ok(documents.iter().map(|it| it.names.len()).sum())
}

fn apply(store: &mut Store, command: Command) -> Result<(), Vec<Fault>> {
    let proposal =
        Proposal { request: None, author: String::new(), at: Millis::ZERO, command, by: None };
    match store.apply(Revision::new(store.revision().get() + 1), Term::default(), &proposal).outcome
    {
        Outcome::Applied { .. } => Ok(()),
        Outcome::Refused(refusal) => Err(vec![Fault::new(refusal)]),
    }
}
