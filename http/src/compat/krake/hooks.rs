//! The callbacks of applications. A hook's token is their only credential.

use kraken_actors::quorum::{Consistency, read};
use kraken_engine::{
    model::{
        command::{Command, Op, Outcome, Proposal, Txn},
        object::ObjectRef,
        path::Path,
        security::By,
        workload::{Steer, hooks},
    },
    store::Store,
};
use kraken_identity::fingerprint;
use serde::Deserialize;
use serde_json::json;
use warp::reply::Response;

use crate::{
    problem::{Noted, Problem},
    request::call::Call,
    wire::reply,
};

#[derive(Deserialize)]
struct Callback {
    token: String,
}

pub(super) async fn receive(
    call: &Call,
    key: ObjectRef,
    hook: &str,
    body: &[u8],
) -> Result<Response, Problem> {
    let Callback { token } =
        serde_json::from_slice(body).map_err(|_| Problem::body(r#"send {"token": ".."}"#))?;
    let api = &call.shared.api;
    let store = Box::new(read(&*api.quorum, Consistency::Linearizable, Store::clone).await?);
    let root = api.registrar.root(store.security())?;
    // Hashes are compared, so that the time taken says nothing about the token.
    let placement = store.find(&key).into_iter().flat_map(|it| store.owned_by(it.uid)).find(|it| {
        hooks::enabled(&it.cfg).any(|it| it == hook)
            && fingerprint(root.hook_token(it.uid, hook).as_bytes())
                == fingerprint(token.as_bytes())
    });
    let placement =
        placement.ok_or_else(|| Problem::unauthenticated("that is not the token of this hook"))?;
    let command = match (hook, placement.deleting) {
        ("complete", false) => Command::Txn(Txn {
            ops: vec![Op::Delete { object: key.clone(), force: false }],
            ..Txn::default()
        }),
        // A copy that is stopped for a move must not take its successor along.
        ("complete", true) => return reply::json(&json!({})),
        (_, false) => {
            return Err(Problem::PreconditionFailed("no shutdown was requested".to_owned()));
        }
        (_, true) => Command::Steer(Box::new(Steer {
            term: api.quorum.leadership().borrow().term,
            uid: placement.uid,
            revision: placement.revision,
            decisions: vec![(Path::constant(hooks::CONFIRMED), Some(true.into()))],
            moves: Vec::new(),
        })),
    };
    let (author, by) = (format!("{hook} hook"), Some(By::engine(&api.node)));
    let proposal = Proposal { request: None, author, at: api.clock.wall(), command, by };
    if let Outcome::Refused(refusal) = api.quorum.propose(proposal).await? {
        return Err(refusal.into());
    }
    let mut response = reply::json(&json!({}))?;
    response.extensions_mut().insert(Noted(format!("call the {hook} hook of {key}")));
    Ok(response)
}
