//! Says who has to do what for an object to converge.

use super::{
    PlanView, seen_of_host,
    status::{failed_module, is_steered},
};
use crate::{
    fleet::handover::Held,
    model::{
        command::is_by_engine,
        id::Name,
        link::{LINK_PATH, Link},
        mutation::Lane,
        namesake::namesake_of,
        object::BY_RESTORE,
        reason::{REPORTED_DRIFT, ReasonCode},
        status::{AGENT_OUTDATED, HOST_DELETED, HOST_DOWN, HOST_OUTDATED, PhaseName, Status},
        time::Millis,
        value::Value,
    },
    plan::view::Subject,
};

/// The advice after a failed step. Its error may quote any program, so its words decide nothing.
const ON_ERROR: &str = "an operator, if the error lasts: fix its cause or correct Cfg";

/// Who must act for an object to move on.
pub fn who_must_act(
    subject: Subject<'_>,
    status: Option<&Status>,
    plan: &PlanView,
    differs: bool,
) -> String {
    if let Some(frozen) = &subject.object.frozen {
        let (by, scope) = (&frozen.by, &frozen.scope);
        if by == BY_RESTORE {
            return "an admin: the cluster was restored; run `kraken cluster confirm`".to_owned();
        }
        let why = if is_by_engine(by) {
            " because a policy's maxFailed was exceeded (see `kraken events --type rollout`)"
        } else {
            ""
        };
        return format!("an operator: run `kraken thaw`; {by} froze it ({scope}){why}");
    }
    if status.is_some_and(Status::is_paused) {
        return "root on the node: run `kraken agent resume` there".to_owned();
    }
    if let Some(host) = subject.object.host().filter(|_| status.is_some_and(Status::is_deferred)) {
        return format!(
            "an operator: correct the clock of {host}, which is ahead, or that of its parent; if \
             both are right, restart Kraken on both"
        );
    }
    let reason = status.and_then(|it| it.reason.as_deref()).unwrap_or_default();
    let is_outdated = [AGENT_OUTDATED, HOST_OUTDATED].iter().any(|it| reason.starts_with(it));
    if let Some(host) = subject.object.host().filter(|_| is_outdated) {
        return format!(
            "an operator: upgrade the agent of {host} with `kraken upgrade`, or boot it into a new \
             image; until then it keeps its cached Cfg and gets no changes"
        );
    }
    if let Some(moving) = moving(subject, status) {
        return moving;
    }
    if let Some(steered) = steered(subject, status) {
        return steered;
    }
    let is_there = !differs && plan.is_done();
    // A node may well be asked to be off, which the quorum sees to.
    let led = Status::of_lane(subject.dsc, Lane::Quorum);
    let is_off = led.is_some_and(|status| status.phase == PhaseName::Converged);
    let is_expected =
        is_there && is_off && !subject.dsc.is_orphaned() || Status::starting(subject.dsc).is_some();
    if let Some(away) = away(subject).filter(|_| !is_expected) {
        return away;
    }
    let of_expression = status.filter(|it| it.reason_code == Some(ReasonCode::Expression));
    if of_expression.is_some_and(|it| it.phase == PhaseName::Stuck && it.last_error.is_some()) {
        return "an operator: correct the expression or its variables".to_owned();
    }
    if let Some(module) =
        failed_module(subject.object, subject.dsc, subject.catalog).filter(|_| is_there)
    {
        return format!("an operator: repair the module {module}; the agent's log has the cause");
    }
    if is_there && of_expression.is_none() {
        return "nobody: the actual state matches the desired state".to_owned();
    }
    match status {
        None => "nobody yet: the desired state is being sent to it".to_owned(),
        Some(status) if status.revision < subject.object.revision => format!(
            "nobody yet: revision {} is being sent to it; its status is for revision {}",
            subject.object.revision, status.revision
        ),
        Some(status) => of_phase(subject, status),
    }
}

/// The same where another machine asks for the name of a node.
pub(super) fn with_namesake(acts: String, subject: Subject<'_>, now: Millis) -> String {
    if namesake_of(subject.dsc, now).is_none() {
        return acts;
    }
    let name = &subject.object.key.name;
    let them =
        format!("an operator: another machine also uses the name {name}; change its node.name");
    if acts.starts_with("nobody") { them } else { format!("{acts}; also {them}") }
}

fn of_phase(subject: Subject<'_>, status: &Status) -> String {
    let step = status.step.as_deref().unwrap_or("the next step");
    let module = step.split('/').next().unwrap_or_default();
    match status.phase {
        PhaseName::Converged => {
            "nobody yet: the engine is about to handle the difference".to_owned()
        }
        PhaseName::InFlight => match &status.reason {
            Some(place) => format!("module {module}: it is running {step} {place}"),
            None => format!("module {module}: it is running {step}"),
        },
        PhaseName::BackingOff => {
            let kind = subject.catalog.kind(&subject.object.key.kind);
            let mutation = kind.and_then(|kind| kind.mutation_of(step));
            match mutation.filter(|mutation| mutation.disruptive) {
                None => format!("{ON_ERROR}; {step} is retried"),
                Some(mutation) => format!(
                    "{ON_ERROR}; {step} is retried, and quarantined after {} failures",
                    mutation.retry.attempts_max
                ),
            }
        }
        PhaseName::Waiting => match &status.waits_for {
            // What a policy asks for stands in its reason, with who may give it.
            Some(what) if status.reason_code == Some(ReasonCode::Held) => {
                format!(
                    "{what}: {}",
                    status.reason.as_deref().unwrap_or("no reason is reported yet")
                )
            }
            Some(what) => format!("nobody yet: it is waiting for {what}"),
            None => "nobody yet: the engine is about to evaluate it".to_owned(),
        },
        PhaseName::Quarantined => format!(
            "an operator: {step} is no longer retried; fix the cause and run `kraken retry`, or \
             change the desired state"
        ),
        PhaseName::Stuck
            if status.reason.as_ref().is_some_and(|it| it.contains(REPORTED_DRIFT)) =>
        {
            "an operator: `kraken drift` shows the difference; correct the file or its desired \
             state, or set onDrift to REPAIR"
                .to_owned()
        }
        PhaseName::Stuck => {
            "an operator: no mutation leads to the desired state; change it, or add a module"
                .to_owned()
        }
        PhaseName::Frozen => "nobody yet: it was thawed a moment ago".to_owned(),
    }
}

/// Says so where an object that must never run twice goes from one host to another, unless its
/// former host needs help.
fn moving(subject: Subject<'_>, status: Option<&Status>) -> Option<String> {
    let object = subject.object;
    let former = object.former()?;
    let heir = object.heir().map_or_else(|| "nobody".to_owned(), |heir| heir.to_string());
    let needs_help = status
        .is_some_and(|status| matches!(status.phase, PhaseName::Quarantined | PhaseName::Stuck));
    Some(match Held::of(subject) {
        Some(Held::Stopping) if needs_help => return None,
        Some(Held::Stopping) => {
            format!("{former}: it must stop the object before {heir} takes over")
        }
        Some(Held::Leased(singleton)) => format!(
            "nobody yet: {former} is disconnected, and stops the object after {} without the \
             quorum; {heir} takes over once {former} has been disconnected for {}",
            seconds(singleton.lease_ms),
            seconds(singleton.away_ms()),
        ),
        Some(Held::Frozen) => format!(
            "an operator: reconnect {former}, which may have missed the thaw and still run the \
             object; if you are sure that it is off, run `kraken delete --force`"
        ),
        None => format!("nobody yet: the leader is about to move it to {heir}"),
    })
}

/// Who acts for a group, an application, or a task that has no place yet.
fn steered(subject: Subject<'_>, status: Option<&Status>) -> Option<String> {
    let object = subject.object;
    subject.catalog.kind(&object.key.kind).filter(|kind| is_steered(kind, object))?;
    let who = match status.filter(|it| it.revision >= object.revision).map(|it| it.phase) {
        Some(PhaseName::Converged) => return None,
        Some(PhaseName::BackingOff) => {
            "the leader: it retries automatically, and at once if you change the desired state"
        }
        Some(PhaseName::Waiting) => for_waiting(status.and_then(|it| it.reason_code)),
        _ => "the leader: it is applying the change",
    };
    Some(who.to_owned())
}

/// Who ends the wait of a group or an application.
pub(super) fn for_waiting(code: Option<ReasonCode>) -> &'static str {
    match code {
        Some(ReasonCode::NoPlace) => {
            "an operator: add a node, provider or cluster that fits, or relax the constraints"
        }
        Some(ReasonCode::Suspended) => {
            "an operator: remove the activity from `suspend` to let the leader continue"
        }
        Some(ReasonCode::Scheduled) => "nobody: the leader continues automatically",
        Some(ReasonCode::Held | ReasonCode::Expression) | None => {
            "an operator, if the wait lasts: fix the cause shown as the reason; the leader then \
             continues automatically"
        }
    }
}

/// Replaces the advice for a disconnected node when a machine with another key claims its name.
pub(super) fn for_new_key(name: &Name) -> String {
    format!(
        "an admin: a machine with a new key claims the name {name}; if {name} was reinstalled, \
         find the key with `kraken node keys` and run `kraken node accept {name} --key KEY`"
    )
}

fn seconds(ms: u64) -> String {
    format!("{} s", ms.div_ceil(1_000))
}

/// What may become of an object whose host is away.
fn alone(subject: Subject<'_>) -> String {
    let object = subject.object;
    let kind = subject.catalog.kind(&object.key.kind);
    match kind.and_then(|kind| kind.singleton) {
        _ if object.key.is_node() => String::new(),
        Some(singleton) => {
            format!("; it stops there after {} without the quorum", seconds(singleton.lease_ms))
        }
        None => "; it may still run there, and would run twice if you moved it to another host"
            .to_owned(),
    }
}

/// Who must act while the host of an object is not attached, whatever it has last reported.
fn away(subject: Subject<'_>) -> Option<String> {
    let name = subject.object.host()?;
    let is_node = subject.object.key.is_node();
    let link = seen_of_host(subject, LINK_PATH);
    let reason = Status::of(subject.dsc).filter(|_| !is_node).and_then(|it| it.reason);
    // The caller may not be allowed to see the host, and so its link.
    let link = match reason.as_deref() {
        Some(HOST_DELETED) => {
            return Some(format!(
                "an operator: the node {name} no longer exists; make sure that this does not run \
                 on its machine, then change its host or delete it with --force"
            ));
        }
        Some(HOST_DOWN) => Some(Link::Down.as_str()),
        _ => link.as_ref().and_then(Value::as_str),
    };
    match link {
        Some(link) if link == Link::Down.as_str() => {
            let alone = alone(subject);
            Some(format!(
                "an operator: check the agent and network of {name}; it is disconnected, so its \
                 status may be outdated{alone}"
            ))
        }
        Some(_) if subject.dsc.is_orphaned() => Some(format!("nobody yet: {name} is reconnecting")),
        None if is_node && subject.dsc.is_empty() => {
            Some(format!("an operator: start `kraken agent` on {name}; it has never connected"))
        }
        None if is_node && Status::of(subject.dsc).is_none() => Some(format!(
            "an operator: check the agent and network of {name}; it has not attached since the \
             members started"
        )),
        _ => None,
    }
}
