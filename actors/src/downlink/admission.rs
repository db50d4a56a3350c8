//! Lets children in: asks whoever knows, and carries out what `engine::fleet::sync::admission`
//! decides.

use std::time::Duration;

use kraken_engine::{
    fleet::{
        Fleet,
        node::uplink::Standing,
        sync::{
            admission::{
                AdmissionContext, Decided, Origin, Step, by_member, by_memory, by_parent, by_relay,
                not_ready, welcome,
            },
            below::check_name,
            frame::{Below, Hello, Refused, RefusedReason},
        },
    },
    model::{
        id::{Name, Uid},
        security::{Denial, Mode},
    },
    store::Store,
};
use tokio::time::timeout;

use super::{AdmissionPolicy, DownlinkOptions};
use crate::{
    above::Above,
    quorum::{Consistency, Quorum, read},
    registration::Registration,
};

/// How long a node that is new may take to be registered and known here.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(5);

/// Decides about a Hello that came `from` there, or has it decided above.
pub(super) async fn admit(below: &Below, from: &str, options: &DownlinkOptions) -> Decided {
    let quorum = match &options.admission {
        AdmissionPolicy::Quorum(quorum) => quorum,
        AdmissionPolicy::Above(above) => return ask_above(below, above, options).await,
    };
    check_name(below, &options.node)?;
    let decided = by_quorum(below, &**quorum, options).await;
    if decided.as_ref().is_err_and(|refused| refused.reason == RefusedReason::Taken) {
        let node = &below.hello.node;
        options.clashes.refused(node, from, false, &options.state).await;
    }
    decided
}

/// Asks the parent of this relay. While that is away a leaf that is known is let in all the same,
/// and asked about later.
async fn ask_above(below: &Below, above: &Above, options: &DownlinkOptions) -> Decided {
    by_relay(below, &options.node)?;
    if let Ok(Some(answer)) = timeout(REGISTER_TIMEOUT, above.admit(below.clone())).await {
        return by_parent(answer);
    }
    let (Standing { here, session }, hello) = (*above.standing().borrow(), below.hello.clone());
    let held = move |fleet: &Fleet| by_memory(fleet, &hello, here, session.is_some());
    let uid = options.state.read(held).await.map_err(not_ready)??;
    let_in(below, uid, here, options).await
}

/// Decides as a member; registers the node if it is new.
async fn by_quorum(below: &Below, quorum: &dyn Quorum, options: &DownlinkOptions) -> Decided {
    let status = quorum.status();
    let here = Origin { cluster: status.cluster.unwrap_or_default(), epoch: quorum.epoch() };
    let is_member = status.members.iter().any(|member| member.name == below.hello.node);
    let key = check_key(&below.hello, options);
    // Who has no key is first told that another machine has its name.
    if below.hello.key.is_some() {
        key.clone()?;
    }
    let mut committed = None;
    let uid = loop {
        let hello = below.hello.clone();
        let decide = move |fleet: &Fleet| by_member(fleet, &hello, here, is_member, committed);
        match options.state.read(decide).await.map_err(not_ready)?? {
            Step::Admit(uid) => break uid,
            Step::Confirm(uid) => {
                let there = |store: &Store| store.object(uid).is_some();
                let there = read(quorum, Consistency::Linearizable, there).await;
                committed = Some(there.map_err(not_ready)?);
            }
            Step::Register => {
                key.clone()?;
                break register(&below.hello, quorum, options).await?;
            }
        }
    };
    let admitted = let_in(below, uid, here, options).await?;
    key.map(|()| admitted)
}

/// Whether a member lets a node in with the key that it has proved, or without one.
pub(super) fn check_key(hello: &Hello, options: &DownlinkOptions) -> Result<(), Refused> {
    let registry = options.tls.registry();
    match options.admission {
        AdmissionPolicy::Above(_) => Ok(()),
        AdmissionPolicy::Quorum(_) if registry.anchors.version < options.tls.anchors().version => {
            Err(not_ready("this member has not caught up yet"))
        }
        AdmissionPolicy::Quorum(_) => {
            registry.admit(&hello.node, hello.role.class(), hello.key).map_err(denied)
        }
    }
}

/// Lets a child in as an object, unless somebody else has its name or it has a newer session.
async fn let_in(below: &Below, uid: Uid, here: Origin, options: &DownlinkOptions) -> Decided {
    let context = AdmissionContext {
        here,
        now: options.clock.steady(),
        begun: options.clashes.begun(),
        hybrid_ms: options.state.stamps().reading().get(),
    };
    let below = below.clone();
    let decide = move |fleet: &Fleet| welcome(fleet, &below, uid, &context);
    let welcome = options.state.read(decide).await.map_err(not_ready)??;
    Ok((uid, welcome))
}

/// Makes an object for a node that has none, and waits until it is known here.
async fn register(
    hello: &Hello,
    quorum: &dyn Quorum,
    options: &DownlinkOptions,
) -> Result<Uid, Refused> {
    let registry = options.tls.registry();
    if registry.mode() == Mode::Required
        && registry.nodes.get(&hello.node).is_some_and(|it| it.is_deleted)
    {
        return Err(not_ready(format!("{} was deleted; see kraken node reset", hello.node)));
    }
    let author = format!("sync@{}", options.node);
    // Roles select by labels, so a node that came with a token has those of the token.
    let given = registry.key_of(&hello.node).and_then(|(_, of)| of.labels.clone());
    let labels = given.as_ref().unwrap_or(&hello.labels);
    let asked = Registration { node: &hello.node, labels, author, member: &options.node };
    asked.propose(quorum, options.clock).await.map_err(not_ready)?;
    let changed = options.state.watch_objects().await;
    let appears = async {
        loop {
            if let Some(uid) = find(hello.node.clone(), options).await? {
                return Ok(uid);
            }
            changed.marked().await;
            changed.take();
        }
    };
    timeout(REGISTER_TIMEOUT, appears).await.map_err(|_| not_ready("not registered in time"))?
}

async fn find(node: Name, options: &DownlinkOptions) -> Result<Option<Uid>, Refused> {
    let find = move |fleet: &Fleet| fleet.node(&node).map(|object| object.uid);
    options.state.read(find).await.map_err(not_ready)
}

/// With a reason that has a relay end the session.
fn denied(denial: Denial) -> Refused {
    Refused { reason: RefusedReason::Cluster, text: denial.to_string() }
}
