//! The paths by which a node reports its state in a batch scheduler such as Slurm, and what they
//! allow.

pub(crate) mod slurm;

use std::{collections::BTreeMap, sync::Arc};

use super::{
    boot,
    dsc::Dsc,
    id::Name,
    inherit,
    link::{LINK_PATH, Link, up_link},
    object::{Labels, Object},
    program,
    schema::Schema,
    state::State,
    status::{PhaseName, Status},
    value::Value,
};

/// The module that reports these paths.
pub const MODULE: &str = "scheduler";
/// Which scheduler the node belongs to.
pub const DRIVER: &str = "/scheduler/driver";
/// One of [`ACTIVE`], [`DRAINED`], [`HELD`] and [`DOWN`].
pub const STATE: &str = "/scheduler/state";
/// Whether the controller answers: `OK`, `LOST`, or `NEVER` since the node booted.
pub const CONTACT: &str = "/scheduler/contact";
/// Why the controller does not answer.
pub const ERROR: &str = "/scheduler/error";
/// Why the node is out of service.
pub const REASON: &str = "/scheduler/reason";
/// Whether jobs may be running: `BUSY` or `FREE`.
pub const BUSY: &str = "/busy";
/// Set to have the agent poll less often while the node has jobs.
pub const QUIET: &str = "/scheduler/quiet";
/// Set to [`DRAINED`] to keep the node out of service.
pub const DRAIN_STATE: &str = "/drainState";

/// How long it may take until a node reports a change of its state, in milliseconds.
pub const REPORT_MS: u64 = 35_000;

/// The node accepts jobs.
pub const ACTIVE: &str = "ACTIVE";
/// Kraken has drained the node.
pub const DRAINED: &str = "DRAINED";
/// Somebody else has taken the node out of service.
pub const HELD: &str = "HELD";
/// The scheduler has marked the node down because it was unreachable or rebooted.
pub const DOWN: &str = "DOWN";

/// The reason of a node that is held for power saving.
pub const POWERING_DOWN: &str = "Slurm is powering it down";

/// Begins the [`ERROR`] of a node that the controller does not know.
pub const UNKNOWN_NODE: &str = "the controller has no node";

/// Whether a Cfg names a scheduler.
pub fn has_driver(cfg: &State) -> bool {
    matches!(cfg.text(DRIVER), Some("slurm" | "command"))
}

/// Whether it does, and the path belongs to the built-in module.
pub fn is_enabled(schema: &Schema, cfg: &State) -> bool {
    has_driver(cfg) && schema.is_built_in(MODULE)
}

/// Whether a write has taken from a node these settings, something that Slurm needs there, or its
/// place in Slurm's configuration. Its jobs stay guarded.
pub fn is_leaving(cfg: &State) -> bool {
    cfg.is_true(inherit::LEAVES_SCHEDULER)
}

/// Whether the scheduler answers, and says that a node has jobs or may get one.
pub fn is_scheduled(dsc: &Dsc) -> bool {
    text(dsc, CONTACT) == Some("OK") && Risk::of(dsc).is_some()
}

/// The inherited settings that a node keeps after a write that takes them away: until it has
/// converged on that write, and is no longer [scheduled](is_scheduled).
/// `after` gives what it inherits from then on.
pub(crate) fn departures(before: &State, after: impl FnOnce() -> Arc<State>) -> State {
    if !has_driver(before) || after().get(DRIVER).is_some() {
        return State::new();
    }
    let mut kept = before.section("/scheduler/");
    kept.put(inherit::LEAVES_SCHEDULER, Some(true.into()));
    kept
}

/// The earlier value of each label that differs, as `NAME=VALUE`, or as `NAME` if it had none.
pub(crate) fn earlier_labels(before: &Labels, after: &Labels) -> Vec<String> {
    let changed = before.iter().filter(|(name, value)| after.get(*name) != Some(value));
    let added = after.keys().filter(|name| !before.contains_key(*name));
    changed
        .map(|(name, value)| format!("{name}={value}"))
        .chain(added.map(Name::to_string))
        .collect()
}

/// The value of [`inherit::LISTED_LABELS`] after a write that changes labels. The oldest value of
/// each label stays.
pub(crate) fn listed_labels(pending: &State, earlier: &[String]) -> Option<Value> {
    let all = earlier.iter().map(String::as_str).chain(pending.texts(inherit::LISTED_LABELS));
    let by_name: BTreeMap<_, _> = all.map(|it| (it.split('=').next(), it)).collect();
    (!by_name.is_empty()).then(|| by_name.into_values().map(Value::from).collect())
}

/// The labels by which `nodes()` lists a node. One that leaves its scheduler keeps the earlier
/// ones, because a node that is dropped from the scheduler's configuration loses its jobs.
pub(crate) fn labels_in_lists(node: &Object) -> Labels {
    let earlier = node.cfg.texts(inherit::LISTED_LABELS).filter(|_| has_driver(&node.cfg));
    with_earlier(node.labels.clone(), earlier)
}

/// Puts [earlier values](earlier_labels) back into labels.
pub(crate) fn with_earlier<'a>(
    mut labels: Labels,
    earlier: impl Iterator<Item = &'a str>,
) -> Labels {
    for entry in earlier {
        let (name, value) = entry.split_once('=').map_or((entry, None), |it| (it.0, Some(it.1)));
        let Ok(name) = Name::new(name) else { continue };
        labels.remove(&name);
        labels.extend(value.map(|it| (name, it.to_owned())));
    }
    labels
}

/// Whether a node that leaves its scheduler may have jobs or get one, by its own last report.
pub fn is_leaving_in_service(schema: &Schema, cfg: &State, dsc: &Dsc) -> bool {
    let is_free =
        matches!(text(dsc, STATE), Some(DRAINED | HELD)) && text(dsc, BUSY) == Some("FREE");
    is_leaving(cfg) && is_enabled(schema, cfg) && !is_free && text(dsc, CONTACT) != Some("NEVER")
}

/// The paths by which the desired state can keep a node out of service.
pub(crate) const PARKING: [&str; 2] = [DRAIN_STATE, "/physState"];

/// Whether the desired state keeps the node out of service.
pub fn is_parked(cfg: &State) -> bool {
    cfg.text(DRAIN_STATE) == Some(DRAINED) || cfg.text("/physState") == Some("POWER_OFF")
}

/// Whether a node is to be switched off for its scheduler's power saving.
pub(crate) fn is_suspending(cfg: &State, dsc: &Dsc) -> bool {
    has_driver(cfg)
        && cfg.text("/physState") == Some("POWER_OFF")
        && text(dsc, REASON) == Some(POWERING_DOWN)
}

fn text<'a>(dsc: &'a Dsc, path: &str) -> Option<&'a str> {
    dsc.value(path)?.as_str()
}

/// Whether a path names the boot that the agent reported last.
fn names_last_boot(dsc: &Dsc, path: &str) -> bool {
    dsc.value(path).is_some_and(|ended| Some(ended) == dsc.value(boot::BOOT_ID))
}

/// Whether a node was drained or has left its image for a disruption, and is not back in service.
pub fn is_out_of_service(node: &Object, dsc: &Dsc) -> bool {
    let is_drained = has_driver(&node.cfg) && text(dsc, STATE) == Some(DRAINED);
    (is_drained || names_last_boot(dsc, boot::ENDED))
        && node.frozen.is_none()
        && !is_parked(&node.cfg)
}

/// Whether the scheduler answers, and says that a node has jobs.
pub(crate) fn has_jobs(dsc: &Dsc) -> bool {
    text(dsc, CONTACT) == Some("OK") && text(dsc, BUSY) == Some("BUSY")
}

/// Whether a node that has reached its scheduler may have jobs. Its last report may be half a
/// minute old, so that holds for any node that is not drained.
pub(crate) fn may_have_jobs(dsc: &Dsc) -> bool {
    matches!(text(dsc, CONTACT), Some("OK" | "LOST")) && Risk::of(dsc).is_some()
}

/// Whether the last report of a node says that its scheduler cannot use it.
pub fn is_unusable(dsc: &Dsc) -> bool {
    text(dsc, CONTACT)
        .is_some_and(|it| it != "OK" || text(dsc, STATE).is_some_and(|it| it != ACTIVE))
}

/// Why the scheduler cannot use a node that is to be in service, if it cannot.
pub fn obstacle(cfg: &State, dsc: &Dsc) -> Option<String> {
    if !is_unusable(dsc) || !has_driver(cfg) || is_parked(cfg) || is_leaving(cfg) {
        return None;
    }
    let detail = |path| text(dsc, path).map_or_default(|it| format!(": {it}"));
    Some(match text(dsc, STATE).filter(|_| text(dsc, CONTACT) == Some("OK")) {
        Some(state) => format!("its scheduler reports it as {state}{}", detail(REASON)),
        None => format!("its scheduler does not answer{}", detail(ERROR)),
    })
}

/// The status of a converged node, with regard to its scheduler. One that the controller does not
/// know cannot serve. An outage of the controller is only named, as it is no fault of the node.
pub(super) fn qualify(converged: Status, cfg: &State, dsc: &Dsc) -> Status {
    let Some(error) = text(dsc, ERROR) else { return converged };
    match obstacle(cfg, dsc) {
        Some(_) if error.starts_with(UNKNOWN_NODE) => Status {
            phase: PhaseName::Waiting,
            reason: Some(error.to_owned()),
            waits_for: Some("its scheduler".to_owned()),
            ..converged
        },
        Some(why) => Status { reason: Some(why), ..converged },
        None => converged,
    }
}

/// How its scheduler uses a node. It determines the node's place in a rollout.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Occupancy {
    /// A busy node goes after the idle ones, because it has to wait for its jobs.
    pub has_jobs: bool,
    /// Whether it stays out of service after a disruption, as when a person has drained it, or
    /// keeps the module stopped whose release changes. Such a node cannot show that the change
    /// works, so it is the last choice as a canary.
    pub stays_out: bool,
    /// Whether that is its desired state. It then does not go first as a former canary either.
    pub is_parked: bool,
}

impl Occupancy {
    /// That of a node, by its last report.
    pub fn of(cfg: &State, dsc: &Dsc) -> Self {
        let is_unavailable =
            is_unusable(dsc) && text(dsc, STATE) != Some(DRAINED) && up_link(dsc).is_some();
        let is_parked =
            has_driver(cfg) && is_parked(cfg) || program::awaits_unused_release(cfg, dsc);
        let stays_out = is_parked || has_driver(cfg) && is_unavailable;
        Self { has_jobs: has_jobs(dsc), stays_out, is_parked }
    }

    /// Its place in the order, from 0 to 3.
    pub(crate) fn rank(self, has_canary: bool) -> u64 {
        2 * u64::from(has_canary && self.stays_out) + u64::from(self.has_jobs)
    }
}

/// Why a disruption could kill a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Risk {
    /// The agent is disconnected, and its last report does not rule jobs out.
    Disconnected,
    /// The controller does not answer.
    Unreachable,
    /// The scheduler may start a job at any time.
    NotDrained,
    /// Jobs are running.
    Jobs,
}

impl Risk {
    /// The risk of disrupting a node now, if there is one.
    pub fn of(dsc: &Dsc) -> Option<Self> {
        let (contact, is_drained) =
            (text(dsc, CONTACT), matches!(text(dsc, STATE), Some(DRAINED | HELD)));
        // A node that booted while drained has no jobs, even if its image cannot ask the
        // controller.
        let was_free = is_drained && (text(dsc, BUSY) == Some("FREE") || contact == Some("NEVER"));
        if up_link(dsc).is_none() {
            // Whoever holds a node may resume it at any time. Without a link, the report is from
            // before the members restarted, and an operator may have resumed any node meanwhile.
            let is_still_free = was_free
                && text(dsc, STATE) == Some(DRAINED)
                && text(dsc, LINK_PATH) == Some(Link::Down.as_str());
            let has_no_system = text(dsc, "/physState") == Some("POWER_OFF")
                || dsc.value(boot::BOOT_ID).is_none()
                || [boot::ENDED, "/power/endedBoot"].iter().any(|path| names_last_boot(dsc, path));
            return (!is_still_free && !has_no_system).then_some(Self::Disconnected);
        }
        (!was_free).then_some(match contact {
            Some("OK") if is_drained => Self::Jobs,
            Some("OK") => Self::NotDrained,
            _ => Self::Unreachable,
        })
    }

    /// The reason that a waiting node shows.
    pub fn describe(self, dsc: &Dsc) -> String {
        let force = "to go on regardless, set scheduler/driver=none";
        match self {
            Self::Disconnected => {
                format!("jobs may be running, and the agent is disconnected; {force}")
            }
            Self::Unreachable => format!(
                "the node counts as busy until its scheduler answers ({}); {force}",
                text(dsc, ERROR).unwrap_or("no report yet")
            ),
            Self::NotDrained => "the node is not drained yet".to_owned(),
            Self::Jobs => "the node is drained, and its jobs are still running".to_owned(),
        }
    }
}
