//! Whether a node that says Hello is let in, and as which object.
//!
//! | who is asked | what it knows of the node | what becomes of it |
//! |---|---|---|
//! | a member | another cluster, a later epoch, another role | refused |
//! | a member | the object that the node was, or else one of its name | let in as that |
//! | a member | the object is committed and has not arrived here | refused for now |
//! | a member | the object was removed in this epoch, and none has its name | refused for good |
//! | a member | nothing | registered |
//! | a relay that is attached | | its parent is asked |
//! | a relay that is attached to nobody | a leaf of this cluster whose Cfg it holds | let in |
//! | a relay that is attached to nobody | anything else | refused for now |

use super::{
    below::{check_name, check_session},
    frame::{Admission, Admitted, Below, Hello, Left, Refused, RefusedReason, Role, Welcome},
    namesake::check_namesake,
};
use crate::{
    fleet::Fleet,
    model::{
        id::{ClusterId, Epoch, Name, SessionEpoch, Uid},
        time::Millis,
    },
    store::LEVEL,
};

/// What became of a node that wants to be let in: as which object, or why not.
pub type Decided = Result<(Uid, Welcome), Refused>;

/// Refused for now: the node comes again by itself.
pub fn not_ready(text: impl ToString) -> Refused {
    Refused { reason: RefusedReason::NotReady, text: text.to_string() }
}

/// The Cfg that somebody holds: of which cluster, and since which recovery of it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Origin {
    /// The cluster.
    pub cluster: ClusterId,
    /// How often it was begun anew from a backup.
    pub epoch: Epoch,
}

/// What a member does about a node that it does not refuse.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Lets it in as this object.
    Admit(Uid),
    /// Finds out whether the committed state has this object, and decides again.
    Confirm(Uid),
    /// Registers it, and lets it in once its object is here.
    Register,
}

/// Decides as a member of a cluster. `is_member`: whether one of the members has the name.
/// `committed`: whether the committed state has the object that the node says to be, if that was
/// asked.
pub fn by_member(
    fleet: &Fleet,
    hello: &Hello,
    here: Origin,
    is_member: bool,
    committed: Option<bool>,
) -> Result<Step, Refused> {
    let Hello { node, cluster, cfg_epoch, .. } = hello;
    if here.cluster == ClusterId::default() {
        return Err(not_ready("this member has not joined a cluster yet"));
    }
    let elsewhere = |text| Err(Refused { reason: RefusedReason::Cluster, text });
    if *cluster != ClusterId::default() && *cluster != here.cluster {
        return elsewhere(format!("{node} holds Cfg of another cluster, {cluster}"));
    }
    if *cfg_epoch > here.epoch {
        return elsewhere(format!("{node} holds Cfg of epoch {cfg_epoch}, this is {}", here.epoch));
    }
    if (hello.role == Role::Member) != is_member {
        return Err(not_ready(format!("{node} is registered with another role")));
    }
    let named = fleet.node(node).map(|object| Step::Admit(object.uid));
    let Some(uid) = hello.uid else { return Ok(named.unwrap_or(Step::Register)) };
    // Its name is proved, the uid only claimed: that of another object gets it nothing.
    if fleet.object(uid).is_some() {
        return Ok(named.unwrap_or(Step::Register));
    }
    match committed {
        None => Ok(Step::Confirm(uid)),
        Some(true) => Err(not_ready("this member has not caught up yet")),
        // Somebody removed it: it is not made anew by itself.
        Some(false) if *cfg_epoch == here.epoch => named.ok_or_else(|| Refused {
            reason: RefusedReason::Gone,
            text: format!("the object {uid} was removed"),
        }),
        // What was made after the backup that this epoch began with is not there, and was not
        // removed by anybody.
        Some(false) => Ok(named.unwrap_or(Step::Register)),
    }
}

/// Decides as a relay that cannot ask its parent, by the Cfg that it holds. A relay is not let in:
/// it might be the one that this one is attached to next.
pub fn by_memory(
    fleet: &Fleet,
    hello: &Hello,
    here: Origin,
    is_attached: bool,
) -> Result<Uid, Refused> {
    let is_of_ours = hello.cluster == here.cluster && hello.cfg_epoch == here.epoch;
    let is_known = hello.role == Role::Leaf && here.cluster != ClusterId::default() && is_of_ours;
    let held = fleet.node(&hello.node).filter(|_| is_known && fleet.is_synced(&hello.node));
    let held = held.filter(|_| !is_attached).map(|object| object.uid);
    held.ok_or_else(|| not_ready("this relay is not attached to a parent"))
}

/// What the parent that lets a node in knows by itself.
#[derive(Debug, Clone, Copy)]
pub struct AdmissionContext {
    /// The Cfg that it holds.
    pub here: Origin,
    /// Its steady clock.
    pub now: Millis,
    /// When it began to know who has which name, by the same clock.
    pub begun: Millis,
    /// The latest time that it has heard of, in milliseconds since the Unix epoch.
    pub hybrid_ms: u64,
}

/// Lets a node in as an object, unless another machine has its name or it has a newer session.
pub fn welcome(
    fleet: &Fleet,
    below: &Below,
    uid: Uid,
    context: &AdmissionContext,
) -> Result<Welcome, Refused> {
    let AdmissionContext { here, now, begun, hybrid_ms } = *context;
    let hello = &below.hello;
    check_namesake(below, fleet.holder(uid, begun, now).as_ref())?;
    check_session(below, fleet.link_epoch(uid), fleet.is_up(uid))?;
    Ok(Welcome {
        cluster: here.cluster,
        uid: hello.role.is_below().then_some(uid),
        hybrid_ms,
        spoken_ms: fleet.spoken_ms(&hello.node),
        cfg_epoch: here.epoch,
        level: LEVEL,
    })
}

/// What a relay may find out about a node without asking anybody.
pub fn by_relay(below: &Below, me: &Name) -> Result<(), Refused> {
    check_name(below, me)?;
    if below.hello.role == Role::Member {
        return Err(not_ready("a member can attach only to members"));
    }
    Ok(())
}

/// What a relay makes of its parent's answer.
pub fn by_parent(answer: Admission) -> Decided {
    match answer {
        Admission::Welcome(welcome) => {
            Ok((welcome.uid.ok_or_else(|| not_ready("its object is not known upstream"))?, welcome))
        }
        Admission::Refused(refused) => Err(refused),
    }
}

/// What an answer from above means for which nobody waits.
#[derive(Debug, PartialEq, Eq)]
pub enum Unawaited {
    /// The node was let in, and has left meanwhile.
    Gone(Left),
    /// The node was let in before, and has this newer session elsewhere: the one here is over.
    Outdated(Left, SessionEpoch),
}

/// Says what such an answer means. `was_asked`: in this session of the relay, by somebody who has
/// given up since.
pub fn unawaited(Admitted { node, epoch, answer }: Admitted, was_asked: bool) -> Option<Unawaited> {
    let left = Left { node, epoch };
    match answer {
        Admission::Welcome(_) if was_asked => Some(Unawaited::Gone(left)),
        Admission::Refused(Refused { reason: RefusedReason::Epoch(newest), .. }) if !was_asked => {
            Some(Unawaited::Outdated(left, newest))
        }
        Admission::Welcome(_) | Admission::Refused(_) => None,
    }
}

/// Whether a relay gives up on a child that its parent has refused, or else asks again.
pub fn is_final(refused: &Refused) -> bool {
    match refused.reason {
        RefusedReason::NotReady | RefusedReason::Busy(_) => false,
        RefusedReason::Version
        | RefusedReason::Cluster
        | RefusedReason::Epoch(_)
        | RefusedReason::Taken
        | RefusedReason::Gone => true,
    }
}
