//! Warnings about writes that would power off or reboot members of the quorum.

use std::collections::BTreeSet;

use kraken_engine::{
    decide::quorum_guard::UNPROTECTED_UNTIL,
    model::{
        command::{Op, Txn},
        id::Name,
        path::Path,
        value::Value,
    },
    store::HALT_PATH,
};

use super::{Edit, Report, Write};
use crate::request::call::Call;

/// Whether a running machine goes down when a path gets this new value.
fn stops_machine((path, value): &(&Path, &Value)) -> bool {
    match path.as_str() {
        "/physState" => value.as_str() != Some("POWER_ON"),
        path => path == "/image" || path.starts_with("/boot/"),
    }
}

/// The voting members, if a transaction may concern them. Other writes do not pay for the lookup.
pub(super) fn voters(call: &Call, txn: &Txn) -> BTreeSet<Name> {
    let is_relevant = |op: &Op| match op {
        Op::Put { cfg, .. } | Op::Merge { set: cfg, .. } => {
            cfg.iter().any(|entry| stops_machine(&entry))
                || cfg.get(UNPROTECTED_UNTIL).or(cfg.get(HALT_PATH)).is_some()
        }
        _ => false,
    };
    if !txn.ops.iter().any(is_relevant) {
        return BTreeSet::new();
    }
    let members = call.shared.api.quorum.status().members.into_iter();
    members.filter(|member| member.voter).map(|member| member.name).collect()
}

/// Reports members that the write would take down, and other nodes that it unprotects.
pub(super) fn disrupted(write: &Write<'_>, report: &mut Report) {
    let voters = &write.scope.voters;
    for edit in write.edits.iter().filter(|_| !voters.is_empty()) {
        let Edit { before, after: Some(after), .. } = edit else { continue };
        let held = |path: &Path| before.and_then(|before| before.cfg.get(path.as_str()));
        let mut changed = after.cfg.iter().filter(|(path, value)| held(path) != Some(*value));
        let is_voter = after.key.is_node() && voters.contains(&after.key.name);
        let halt = after.cfg.get(HALT_PATH);
        if is_voter && halt.is_some() && halt != before.and_then(|it| it.cfg.get(HALT_PATH)) {
            let text = format!("{HALT_PATH} shuts a member down even if the quorum needs it");
            report.object(&after.key, text);
        }
        if is_voter && changed.any(|entry| stops_machine(&entry)) {
            let text = format!(
                "the quorum needs {} of its {} members; a member is powered off or rebooted only \
                 while that many others are up, or after `kraken cluster unprotect`",
                voters.len() / 2 + 1,
                voters.len()
            );
            report.object(&after.key, text);
        } else if !is_voter && changed.any(|(path, _)| path.as_str() == UNPROTECTED_UNTIL) {
            report
                .object(&after.key, format!("{UNPROTECTED_UNTIL} has no effect: it does not vote"));
        }
    }
}
