//! Warnings about power and thermal settings without effect, and about errors of BMCs that do not
//! keep a node from converging.

use kraken_engine::{
    decide::quorum_guard::UNPROTECTED_UNTIL,
    model::{
        batch::{self, Risk},
        boot,
        dsc::Dsc,
        object::Object,
        value::Value,
    },
    plan::catalog::yielding::has_machines,
    store::Store,
};

use super::Finding;

/// Finds the settings of a node that its driver, or the lack of one, makes useless.
pub(super) fn ignored(store: &Store, node: &Object, found: &mut Vec<Finding>) {
    let paths = || node.cfg.iter().map(|(path, _)| path.as_str());
    let is_ours = |path: &str| path.starts_with("/power/") || path.starts_with("/thermal/");
    // These paths may belong to a user's module that is older than the built-in ones.
    if !node.key.is_node() || !paths().any(is_ours) || !store.manifests().values().any(has_machines)
    {
        return;
    }
    let text = |path: &str| node.cfg.get(path).and_then(Value::as_str);
    let mut warn = |path: &str, cause: &str| {
        if node.cfg.get(path).is_some() {
            found.push(Finding::new(path, format!("{path} {cause}")));
        }
    };
    match text("/power/driver") {
        None => {
            // The quorum guard also holds the steps of other modules.
            for path in paths().filter(|it| it.starts_with("/power/") && *it != UNPROTECTED_UNTIL) {
                warn(path, "has no effect without /power/driver");
            }
            warn("/thermal/state", "cannot switch a CRITICAL machine off without /power/driver");
        }
        Some("powerman") => {
            warn("/power/graceMs", "has no effect: powerman cuts the power at once");
            warn("/power/secret", "has no effect: powerman takes no password");
        }
        Some("powerapi") => warn("/power/secret", "has no effect: PowerAPI takes no password"),
        Some("qemu") => warn("/power/secret", "has no effect: QEMU takes no password"),
        Some("ipmi") if text("/power/plug") != Some("bios") => {
            warn("/power/plug", "has no effect: the only value that ipmi uses is bios");
        }
        Some(_) => {}
    }
    let lacks = |goals: &[&str]| goals.iter().all(|goal| node.cfg.get(goal).is_none());
    if lacks(&["/runState", "/image", "/boot/rebootedAt"]) {
        warn("/power/bootTimeoutMs", "has no effect without /runState or /image");
        if lacks(&["/physState", "/power/light", "/thermal/state"]) {
            warn("/power/driver", "switches nothing until /physState is set");
        }
    }
    if lacks(&["/thermal/state"]) {
        for path in ["/thermal/highCelsius", "/thermal/criticalCelsius"] {
            warn(path, "does not cool the machine unless /thermal/state is NORMAL");
        }
    }
}

/// The errors that a node's BMC, boot and scheduler have reported.
pub(super) fn reported(node: &Object, dsc: &Dsc) -> impl Iterator<Item = String> + use<> {
    let error = |path: &str| node.cfg.get("/power/driver").and(dsc.value(path))?.as_str();
    let sensors = node.cfg.get("/thermal/state").and(error("/bmc/error"));
    let sensors = sensors.map(|cause| format!("thermal protection lacks readings: {cause}"));
    let drift: Vec<&str> = dsc.texts(boot::DRIFT).collect();
    let drift = (!drift.is_empty()).then(|| {
        format!("interfaces and disks are configured at boot, and differ now: {}", drift.join("; "))
    });
    let scheduler = |path| dsc.value(path).filter(|_| batch::has_driver(&node.cfg))?.as_str();
    let unreachable =
        scheduler(batch::ERROR).map(|cause| format!("the scheduler does not answer: {cause}"));
    let held =
        scheduler("/scheduler/reason").filter(|_| scheduler(batch::STATE) == Some(batch::HELD));
    let held = held
        .map(|reason| format!("the node was drained outside Kraken and is not resumed: {reason}"));
    // The status of such a node says only that its link is down.
    let disconnected = Risk::of(dsc)
        .filter(|risk| *risk == Risk::Disconnected && batch::has_driver(&node.cfg))
        .map(|risk| format!("the node is not restarted or switched off: {}", risk.describe(dsc)));
    [error("/power/bootError").map(str::to_owned), sensors, drift, unreachable, held, disconnected]
        .into_iter()
        .flatten()
}
