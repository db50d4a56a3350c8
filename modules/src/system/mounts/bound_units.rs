//! The units that systemd stops when a file system is unmounted.

use crate::runtime::tool;

/// The properties that list the units which stop together with a unit.
const STOPPED_WITH: &str = "BoundBy,RequiredBy,RequisiteOf,ConsistsOf";

/// The active ones.
pub(super) struct BoundUnits {
    /// First those that are bound to the mount, then those that stop with them.
    pub(super) names: Vec<String>,
    /// How many are bound to the mount itself.
    direct: usize,
}

/// The active units that these properties of a unit list.
async fn active_in(unit: &str, properties: &str) -> Vec<String> {
    let command = ["systemctl", "show", "--value", "--property", properties, "--", unit];
    let mut active = Vec::new();
    for name in tool::query(&command).await.unwrap_or_default().split_whitespace() {
        let is_active = tool::query(&["systemctl", "is-active", "--", name]).await.is_ok();
        active.extend(is_active.then(|| name.to_owned()));
    }
    active
}

impl BoundUnits {
    pub(super) async fn of(mount_point: &str) -> Self {
        let mut names = active_in(mount_point, "BoundBy").await;
        let (direct, mut next) = (names.len(), 0);
        while let Some(unit) = names.get(next) {
            for name in active_in(unit, STOPPED_WITH).await {
                if !names.contains(&name) {
                    names.push(name);
                }
            }
            next += 1;
        }
        Self { names, direct }
    }

    /// Restarts them on a new mount. A restart reaches those that depend on a unit and still run.
    pub(super) async fn restart(&self) {
        for (index, unit) in self.names.iter().enumerate() {
            let command = if index < self.direct { "restart" } else { "start" };
            if let Err(error) = tool::run(&["systemctl", command, "--no-block", "--", unit]).await {
                tracing::warn!(%unit, %error, "a unit of a replaced mount was not restarted");
            }
        }
    }
}
