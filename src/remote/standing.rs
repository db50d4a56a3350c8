//! How far nodes are on their way to a condition, and what keeps the others.

use std::{cmp::Reverse, collections::BTreeMap, time::SystemTime};

use kraken_engine::model::{manifest::NODE_KIND, nodeset, object::BY_RESTORE, resource::RENDERED};
use kraken_types::view::ObjectView;

use super::fleet::{is_attached, reference};
use crate::terminal::{age, output::quoted};

/// Phases that end by an act of somebody, not by themselves.
const RESTING: [&str; 3] = ["Frozen", "Quarantined", "Stuck"];
/// After so many failures of a step its next try is hardly worth waiting for.
const FAILURES_MANY: u32 = 3;

/// How far nodes are.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Standing {
    /// How many are there.
    pub(crate) done: usize,
    /// How many are waited for.
    pub(crate) total: usize,
    /// The names of those that make no progress until somebody acts or their fault has passed.
    pub(crate) resting: Vec<String>,
    /// Those that are not there, by what keeps them.
    open: BTreeMap<String, Vec<String>>,
    /// The converged nodes whose status has a reason, such as a stopped module, by that reason.
    remarks: BTreeMap<String, Vec<String>>,
    /// What can be done for those that are not there, once for each thing that may keep them.
    advice: BTreeMap<&'static str, String>,
    /// Of those that are not there the one that stands longest where it stands.
    slowest: Option<Slowest>,
}

/// A node that takes long.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Slowest {
    /// Since when it stands there, RFC 3339.
    since: String,
    name: String,
    keeps: String,
}

impl Standing {
    /// How far these are, being there where the condition holds.
    pub(crate) fn of(nodes: &[ObjectView], holds: impl Fn(&ObjectView) -> bool) -> Self {
        let mut standing = Self { total: nodes.len(), ..Self::default() };
        for node in nodes {
            if holds(node) {
                standing.done += 1;
                if let Some(remark) = remark(node) {
                    standing.remarks.entry(remark.to_owned()).or_default().push(node.name.clone());
                }
            } else {
                standing.resting.extend(rests(node).then(|| node.name.clone()));
                standing.open.entry(keeps(node)).or_default().push(node.name.clone());
                let (keeper, advice) = advice(node);
                standing.advice.entry(keeper).or_insert(advice);
                standing.slowest = slower(standing.slowest.take(), node);
            }
        }
        standing
    }

    /// Counts as there those of so many that are there no more.
    pub(crate) fn gone(&mut self, before: usize) {
        self.done += before.saturating_sub(self.total);
        self.total = self.total.max(before);
    }

    /// Counts as not done the nodes of these node sets, by reason.
    pub(crate) fn mark_unconfirmed(&mut self, reasons: &BTreeMap<String, String>) {
        for (reason, nodes) in reasons {
            let names = nodeset::expand(nodes).unwrap_or_default();
            self.done = self.done.saturating_sub(names.len());
            self.open
                .entry(reason.clone())
                .or_default()
                .extend(names.iter().map(ToString::to_string));
        }
    }

    /// Whether all are there.
    pub(crate) fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    /// What keeps most of those that are not there.
    pub(crate) fn worst(&self) -> String {
        self.reasons().into_iter().next().unwrap_or_default()
    }

    /// Which one stands longest where it stands, and why; what keeps most where none has said.
    pub(crate) fn slowest(&self, now: SystemTime) -> String {
        match &self.slowest {
            Some(Slowest { since, name, keeps }) => {
                format!("{name} for {}: {keeps}", age::since(since, now))
            }
            None => self.worst(),
        }
    }

    /// What keeps the others, then what can be done for them.
    pub(crate) fn told(&self) -> String {
        let mut lines = self.reasons();
        lines.extend(self.advice.values().cloned());
        lines.join("\n")
    }

    /// What keeps the others, that which keeps most of them first.
    pub(crate) fn reasons(&self) -> Vec<String> {
        let mut reasons: Vec<(&String, &Vec<String>)> = self.open.iter().collect();
        reasons.sort_by_key(|(_, names)| Reverse(names.len()));
        reasons.into_iter().map(line).collect()
    }

    /// What the statuses of converged nodes remark, one line for each remark.
    pub(crate) fn remarks(&self) -> impl Iterator<Item = String> {
        self.remarks.iter().map(line)
    }
}

fn line((reason, names): (&String, &Vec<String>)) -> String {
    format!("{}: {reason}", nodeset::fold(names.iter().map(String::as_str)))
}

/// The reason in the status of a node, unless it only says why the node converged again.
fn remark(node: &ObjectView) -> Option<&str> {
    let reason = node.status.as_ref()?.reason.as_deref().filter(|_| node.kind == NODE_KIND)?;
    Some(reason.trim_start_matches(RENDERED).trim_start_matches("; ")).filter(|it| !it.is_empty())
}

fn rests(node: &ObjectView) -> bool {
    node.status.as_ref().is_some_and(|status| {
        let backs_off = status.phase == "BackingOff" && status.attempts >= FAILURES_MANY;
        status.revision >= node.revision && (backs_off || RESTING.contains(&status.phase.as_str()))
    })
}

/// The slower one of a node and the slowest so far.
fn slower(slowest: Option<Slowest>, node: &ObjectView) -> Option<Slowest> {
    let status = node.status.as_ref();
    let this = status.map(|status| Slowest {
        since: status.since.clone(),
        name: node.name.clone(),
        keeps: keeps(node),
    });
    slowest.into_iter().chain(this).min()
}

/// Why an object has not converged, in a word, and the command to run next.
fn advice(node: &ObjectView) -> (&'static str, String) {
    let name = &node.name;
    let why =
        |name: &str| ("waiting", format!("what it waits for, and who must act: kraken why {name}"));
    let phase = node.status.as_ref().map(|status| status.phase.as_str());
    match (phase, &node.frozen) {
        (Some("Frozen"), Some(frozen)) if frozen.by == BY_RESTORE => {
            ("frozen", "to review the restore and continue: kraken cluster confirm".to_owned())
        }
        (Some("Frozen"), Some(frozen)) => {
            let which = match frozen.scope.as_str() {
                "all" => "--all".to_owned(),
                scope if scope == name => scope.to_owned(),
                scope => format!("@{scope}"),
            };
            ("frozen", format!("to let it continue: kraken thaw {}", quoted(which)))
        }
        // The other commands take only nodes.
        _ if node.kind != NODE_KIND => why(&reference(node)),
        (Some("Quarantined"), _) => {
            ("quarantined", format!("after you fix the cause: kraken retry {name}"))
        }
        (Some("BackingOff"), _) => (
            "backing off",
            format!(
                "failed steps are retried automatically; to retry now: \
                 kraken retry {name}"
            ),
        ),
        (None, _) if !is_attached(node) => (
            "unattached",
            format!("start its agent; check whether it is attached: kraken get nodes {name}"),
        ),
        _ => why(name),
    }
}

/// What keeps a node from being where it is asked to be.
fn keeps(node: &ObjectView) -> String {
    let Some(status) = &node.status else {
        let why = "its agent has not attached since the members started";
        return if is_attached(node) { "its agent has not reported yet" } else { why }.to_owned();
    };
    if status.revision < node.revision && status.phase == "Converged" {
        let link = if is_attached(node) { "" } else { "; it is not attached" };
        return format!("it has not received the last change yet{link}");
    }
    let why = status.last_error.as_ref().or(status.waits_for.as_ref()).or(status.reason.as_ref());
    let why = why.map_or_default(|why| format!(": {why}"));
    let step = status.step.as_ref().map_or_default(|step| format!(" at {step}"));
    format!("{}{step}{why}", status.phase)
}
