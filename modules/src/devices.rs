//! Configures interfaces and disks once in each boot, when udev has found them.

mod disks;
mod network;

use std::{collections::BTreeMap, fs, io};

use kraken_engine::model::state::State;
use kraken_os::private;

pub(crate) use self::{disks::mount_points as disk_mount_points, network::network};

/// The desired state at boot.
const DESIRED: &str = "/run/kraken-devices.json";
/// For each difference that could not be removed, the reason.
const ERRORS: &str = "/run/kraken-devices.errors.json";

/// Saves the desired state for [`configure_devices`]. Returns whether that has anything to do.
pub fn save_devices(cfg: &State) -> io::Result<bool> {
    let cfg = cfg.filtered(|path| matches!(path.segments().next(), Some("boot" | "ipv4")));
    private::write(DESIRED, serde_json::to_vec(&cfg)?)?;
    Ok(!drift(&cfg).is_empty())
}

/// Applies the saved state, with the `ip` of this BusyBox. Returns the remaining differences.
pub async fn configure_devices(busybox: &str) -> io::Result<Vec<String>> {
    let cfg: State = serde_json::from_slice(&fs::read(DESIRED)?)?;
    let mut errors = network::apply(&cfg, busybox).await;
    errors.extend(disks::apply(&cfg).await);
    private::write(ERRORS, serde_json::to_vec(&errors)?)?;
    Ok(drift(&cfg))
}

/// How this machine differs from a desired state.
pub(crate) fn drift(cfg: &State) -> Vec<String> {
    explained(network::drift(cfg).into_iter().chain(disks::drift(cfg)))
}

/// How the disks differ that were declared at boot, and that a Cfg still declares.
pub(crate) fn missing_disks(cfg: &State) -> Vec<String> {
    let at_boot: State =
        serde_json::from_slice(&fs::read(DESIRED).unwrap_or_default()).unwrap_or_default();
    let differing = disks::drift(cfg);
    explained(disks::drift(&at_boot).into_iter().filter(|it| differing.contains(it)))
}

/// Differences, each with the reason for which it could not be removed.
fn explained(differences: impl Iterator<Item = String>) -> Vec<String> {
    let errors: BTreeMap<String, String> =
        serde_json::from_slice(&fs::read(ERRORS).unwrap_or_default()).unwrap_or_default();
    let explain =
        |what: String| errors.get(&what).map_or(what.clone(), |why| format!("{what} ({why})"));
    differences.map(explain).collect()
}
