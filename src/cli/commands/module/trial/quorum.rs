//! A store in memory, which answers the requests of a module as members would.

use std::sync::{Mutex, PoisonError};

use kraken_actors::{
    module::{ObjectView, fake},
    upstream::Upstream,
};
use kraken_engine::{
    model::{
        command::{Command, Op, Outcome, Proposal, Txn},
        id::{Name, Revision, Term},
        manifest::{Manifest, NODE_KIND},
        object::ObjectRef,
        reach::{Reach, ReachError, Response},
        time::Millis,
    },
    store::{Served, Store},
};

use super::steps::Script;

const NODE: &str = "n1";

fn apply(store: &mut Store, command: Command) -> Result<Response, String> {
    let proposal =
        Proposal { request: None, author: String::new(), at: Millis::ZERO, command, by: None };
    match store.admit(Revision::new(store.revision().get() + 1), Term::default(), &proposal).outcome
    {
        Outcome::Applied { revision, .. } => Ok(Response::Written(revision)),
        Outcome::Refused(why) => Err(why.to_string()),
    }
}

/// A quorum that holds the object of a test, and that object.
pub(super) fn holding(
    script: &Script,
    manifests: Vec<Manifest>,
    reach: Reach,
) -> Result<(Upstream, ObjectView), String> {
    let (mut store, name) = (Store::new(), Name::constant(NODE));
    apply(&mut store, Command::Declare { manifests })?;
    let kind = script.kind.clone().unwrap_or(Name::constant(NODE_KIND));
    let namespace =
        store.catalog().kind(&kind).filter(|it| it.namespaced).map(|_| Name::constant("default"));
    let (key, cfg, labels) = (
        ObjectRef { kind, namespace, name: name.clone() },
        script.cfg.clone(),
        script.labels.clone(),
    );
    let put = Op::Put {
        object: key.clone(),
        labels: Some(labels.clone()),
        owner: None,
        cfg: cfg.clone(),
    };
    apply(&mut store, Command::Txn(Txn { ops: vec![put], ..Txn::default() }))?;
    let (uid, store) =
        (store.find(&key).ok_or("the object does not exist")?.uid, Mutex::new(store));
    let serve = move |call| {
        let mut store = store.lock().unwrap_or_else(PoisonError::into_inner);
        let answer =
            store.serve(&call, Some(&reach), Term::default()).and_then(|served| match served {
                Served::Answer(response) => Ok(response),
                Served::Propose(command) => apply(&mut store, command),
            });
        std::future::ready(answer.map_err(ReachError::Refused))
    };
    Ok((
        Upstream::to(name, serve),
        ObjectView { uid, key, labels, cfg, ..(*fake::node(NODE)).clone() },
    ))
}
