//! Only an admin may set the temperature at which a member of the quorum shuts itself down.
//!
//! The machine acts on that limit without asking the leader, so the quorum guard cannot hold it
//! back. Apply does not check this: earlier releases accepted such writes.

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        command::{Op, Target, Txn},
        object::Object,
        value::Value,
    },
    store::Store,
};

use crate::{problem::Problem, request::call::Call};

pub(crate) const HALT_PATH: &str = "/thermal/haltCelsius";

fn limit(op: &Op) -> Option<&Value> {
    match op {
        Op::Put { cfg, .. } | Op::Merge { set: cfg, .. } => cfg.get(HALT_PATH),
        _ => None,
    }
}

fn sets_limit(txn: &Txn, node: &Object) -> bool {
    let may_relabel = txn.ops.iter().any(|op| matches!(op, Op::Put { .. } | Op::Label { .. }));
    let is_new = |op: &&Op| limit(op).is_some() && limit(op) != node.cfg.get(HALT_PATH);
    txn.ops.iter().filter(is_new).any(|op| match op {
        Op::Put { object, .. } | Op::Merge { target: Target::One(object), .. } => {
            *object == node.key
        }
        Op::Merge { target: Target::Matching { kind, selector }, .. } => {
            *kind == node.key.kind && (may_relabel || selector.matches(&node.labels))
        }
        _ => false,
    })
}

/// Refuses a transaction that sets the limit on a member, unless the caller is an admin.
pub(crate) async fn check(call: &Call, txn: &Txn) -> Result<(), Problem> {
    if txn.ops.iter().all(|op| limit(op).is_none()) {
        return Ok(());
    }
    let (security, by) = (call.security().await?, &call.caller.by);
    if security.exempts(by) || call.rights(&security)?.is_admin() {
        return Ok(());
    }
    let members = call.shared.api.quorum.status().members;
    let find = |store: &Store| {
        let mut nodes = members.iter().filter_map(|member| store.node(&member.name));
        nodes.find(|node| sets_limit(txn, node)).map(|node| node.key.clone())
    };
    let Some(key) = call.read(Consistency::Stale, find).await? else { return Ok(()) };
    Err(Problem::Forbidden(format!(
        "{} may not write {HALT_PATH} of {key}: on a member only an admin may",
        by.subject
    )))
}
