//! Who must act for an object to move on, in words: the one question that everybody has who looks
//! at an object that stands still.

use super::{PlanView, seen_of_host, status::is_steered};
use crate::{
    fleet::handover::Held,
    model::{
        command::is_by_engine,
        link::{LINK_PATH, Link},
        mutation::Lane,
        namesake::namesake_of,
        status::{PhaseName, Status},
        time::Millis,
        value::Value,
    },
    plan::view::Subject,
};

/// After this many failures of a step, retries alone are unlikely to help.
const FAILURES_TRANSIENT_MAX: u32 = 5;
/// How errors say that a program, secret, user or folder is missing. Agents report only the text.
const MISSING: [&str; 6] = [
    "was not found",
    "does not exist",
    "there is no secret",
    "is not an executable",
    "is not a folder",
    "No such file",
];

/// Who must act for an object to move on.
pub fn who_must_act(
    subject: Subject<'_>,
    status: Option<&Status>,
    plan: &PlanView,
    differs: bool,
) -> String {
    if let Some(frozen) = &subject.object.frozen {
        let (by, scope) = (&frozen.by, &frozen.scope);
        let why = if is_by_engine(by) {
            ", for more have failed than a policy's maxFailed lets; `kraken events --type rollout` \
             names it"
        } else {
            ""
        };
        return format!("whoever thaws it: {by} froze it ({scope}){why}");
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
    let is_expected = is_there && is_off || Status::starting(subject.dsc).is_some();
    if let Some(away) = away(subject).filter(|_| !is_expected) {
        return away;
    }
    if is_there {
        return "nobody: what is seen is what is asked".to_owned();
    }
    match status {
        None => "nobody yet: what is asked is on its way to it".to_owned(),
        Some(status) if status.revision < subject.object.revision => format!(
            "nobody yet: revision {} is on its way to it; what it says is of revision {}",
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
    let them = format!(
        "whoever set up the other machine that goes by the name {name}: it needs one of its own"
    );
    if acts.starts_with("nobody") { them } else { format!("{acts}; and {them}") }
}

fn of_phase(subject: Subject<'_>, status: &Status) -> String {
    let step = status.step.as_deref().unwrap_or("the next step");
    let module = step.split('/').next().unwrap_or_default();
    let error = status.last_error.as_deref().unwrap_or_default();
    match status.phase {
        PhaseName::BackingOff if MISSING.iter().any(|phrase| error.contains(phrase)) => format!(
            "an operator: provide what the error names, or correct Cfg; {step} fails until then"
        ),
        PhaseName::BackingOff if status.attempts > FAILURES_TRANSIENT_MAX => {
            format!("an operator: {step} is retried but keeps failing; fix the cause of the error")
        }
        PhaseName::Converged => "nobody yet: the difference is about to be noticed".to_owned(),
        PhaseName::InFlight => match &status.reason {
            Some(place) => format!("module {module}: it carries out {step} {place}"),
            None => format!("module {module}: it carries out {step}"),
        },
        PhaseName::BackingOff => {
            let kind = subject.catalog.kind(&subject.object.key.kind);
            let mutation = kind.and_then(|kind| kind.mutation_of(step));
            match mutation.filter(|mutation| mutation.disruptive) {
                None => format!("nobody: {step} is tried again by itself for as long as it fails"),
                Some(mutation) => format!(
                    "nobody yet: {step} is tried again by itself, and left alone after {} failures",
                    mutation.retry.attempts_max
                ),
            }
        }
        PhaseName::Waiting => match &status.waits_for {
            // What a policy asks for stands in its reason, with who may give it.
            Some(what) if what.starts_with("policy ") || what.starts_with("a guard of") => {
                format!("{what}: {}", status.reason.as_deref().unwrap_or("it is about to say why"))
            }
            Some(what) => format!("what it waits for: {what}"),
            None => "nobody yet: it is about to be looked at".to_owned(),
        },
        PhaseName::Quarantined => format!(
            "an operator: {step} is not tried again by itself; mend what makes it fail, then ask \
             for a retry, or ask for something else"
        ),
        PhaseName::Stuck => {
            "an operator: nothing known leads to what is asked, as the reason says".to_owned()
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
        Some(Held::Stopping) => format!("{former}: it stops it first, then {heir} has it"),
        Some(Held::Leased(singleton)) => format!(
            "nobody yet: {former} is away, and stops it after {} without the quorum; {heir} has it \
             once {former} has been away for {}",
            seconds(singleton.lease_ms),
            seconds(singleton.away_ms()),
        ),
        Some(Held::Frozen) => format!(
            "whoever brings {former} back: it is away and may not know that the freeze is lifted, \
             and then stops nothing; once it is sure to be off, delete the object by force"
        ),
        None => format!("nobody yet: the leader is about to give it to {heir}"),
    })
}

/// Who acts for a group, an application, or a task that has no place yet.
fn steered(subject: Subject<'_>, status: Option<&Status>) -> Option<String> {
    let object = subject.object;
    subject.catalog.kind(&object.key.kind).filter(|kind| is_steered(kind, object))?;
    let who = match status.filter(|it| it.revision >= object.revision).map(|it| it.phase) {
        Some(PhaseName::Converged) => return None,
        Some(PhaseName::BackingOff) => {
            "the leader, at the next try; any change of its Cfg has it try at once"
        }
        Some(PhaseName::Waiting) => "the leader, when what the reason names is over",
        _ => "the leader: it is under way",
    };
    Some(who.to_owned())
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
        None => "; it may go on running there, and twice if it is given another host".to_owned(),
    }
}

/// Says so where a node is not attached: then it cannot act, whatever its last word was.
fn away(subject: Subject<'_>) -> Option<String> {
    let name = subject.object.host()?;
    let is_node = subject.object.key.is_node();
    let link = seen_of_host(subject, LINK_PATH);
    match link.as_ref().and_then(Value::as_str) {
        Some(link) if link == Link::Down.as_str() => {
            let alone = alone(subject);
            Some(format!(
                "whoever brings {name} back: it is not attached, and what it last said may be \
                 outdated{alone}"
            ))
        }
        None if is_node && subject.dsc.is_empty() => {
            Some(format!("whoever starts {name}: nothing was ever heard of it"))
        }
        _ => None,
    }
}
