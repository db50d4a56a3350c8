//! Finds out whether a unit that systemd calls active really works.

use std::time::Duration;

use kraken_actors::module::resource::{Instance, Result};
use tokio::time::{Instant, sleep};

use super::{
    record::Record,
    systemd::{Unit, show_one},
    with_hint,
};
use crate::{runtime::tool, system::name};

/// The setting that says how long a unit must stay up after a start.
pub(super) const MIN_UPTIME: &str = "minUptimeMs";
/// The setting with the command that tests a running unit.
pub(super) const CHECK: &str = "check";

/// The default and the least of [`MIN_UPTIME`]. Starting a unit of `Type=simple` succeeds even if
/// it exits at once.
const PROBATION: Duration = Duration::from_secs(1);
/// How long one run of a check may take.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long after a start or a reload a check may keep failing.
const CHECK_GRACE: Duration = Duration::from_secs(20);

/// Why the check of a unit fails, if it has one that does.
pub(super) async fn failed_check(desired: &Instance) -> Option<String> {
    let command = desired.list(CHECK).filter(|it| !it.is_empty())?;
    Some(format!("its check fails: {}", tool::run_within(&command, CHECK_TIMEOUT).await.err()?))
}

/// Says so if the daemon of a SysV script has exited. systemd calls its unit active all the same.
pub(super) async fn lost_daemon(record: &Record, unit: &Unit) -> Option<String> {
    let script = unit.script().filter(|_| record.has_daemon && unit.get("SubState") == "exited")?;
    // Without this, Debian's and Red Hat's scripts would ask systemd.
    let status = ["env", "SYSTEMCTL_SKIP_REDIRECT=1", script, "status"];
    tool::run_within(&status, CHECK_TIMEOUT).await.err()?;
    Some(format!("its daemon has exited, and `{script} status` fails"))
}

/// Says so if a running unit has not been up for its declared time.
pub(super) fn too_young(desired: &Instance, unit: &Unit) -> Option<String> {
    let needed = desired.value(MIN_UPTIME)?.as_int()? / 1_000;
    (unit.is_active() && unit.seconds_up() < needed)
        .then(|| format!("it has been up for less than {needed} s"))
}

/// Waits until a unit that was just started or reloaded has stayed up for long enough.
pub(super) async fn check_stays_up(desired: &Instance) -> Result {
    let declared = desired.value(MIN_UPTIME).and_then(|it| u64::try_from(it.as_int()?).ok());
    let until = Instant::now() + Duration::from_millis(declared.unwrap_or_default());
    let started = show_one(name(desired)).await?;
    loop {
        sleep(PROBATION).await;
        if !show_one(name(desired)).await?.has_stayed_up(&started) {
            return with_hint("it did not stay up", desired);
        }
        if Instant::now() >= until {
            return Ok(());
        }
    }
}

/// Gives a unit that was just started or reloaded some time to pass its check.
pub(super) async fn await_check(desired: &Instance) -> Result {
    let until = Instant::now() + CHECK_GRACE;
    while let Some(why) = failed_check(desired).await {
        if Instant::now() >= until {
            return with_hint(&why, desired);
        }
        sleep(PROBATION).await;
    }
    Ok(())
}
