//! How the processes of a service are ended, and what is said of their ends.

use std::{str::FromStr, sync::atomic::Ordering, time::Duration};

use kraken_actors::module::{MutateError, secrets::Secrets};
use kraken_engine::model::state::State;
use nix::sys::signal::Signal;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    keeper::Outcome,
    log,
    members::{KILL_MAX, LOOK_INTERVAL, Members},
    process::{Exit, Identity},
    record::End,
    slot::{Slot, Up},
    spec::StopRule,
    stop_all::LOG_MAX,
};
use crate::runtime::secrets::mask_output;

/// Said of a process that has ended well and left others behind.
pub(super) const IN_BACKGROUND: &str =
    " (it forked into the background, where it is not supervised: run it in the foreground)";

/// Ends a process and all that came of it: the signal, the grace, then SIGKILL.
pub(super) async fn end(up: &Up, rule: &StopRule, cancel: &CancellationToken) -> Outcome {
    up.asked.store(true, Ordering::Release);
    up.members.signal(Signal::from_str(&rule.signal).unwrap_or(Signal::SIGTERM));
    let grace_over = Instant::now() + Duration::from_millis(rule.grace_ms);
    tokio::select! {
        () = up.gone.cancelled() => {}
        () = sleep_until(grace_over) => {}
        () = cancel.cancelled() => return Err(MutateError::Cancelled),
    }
    while !(up.gone.is_cancelled() && up.members.are_gone()) {
        if Instant::now() >= grace_over + KILL_MAX {
            let text = format!("process {} did not exit after SIGKILL", up.identity.pid);
            return Err(MutateError::transient(text));
        }
        if Instant::now() >= grace_over {
            up.members.signal(Signal::SIGKILL);
        }
        sleep(LOOK_INTERVAL).await;
    }
    if let Some(group) = up.members.group() {
        group.remove();
    }
    // What still holds the output open is none of the service's; it need not be waited for.
    drop(timeout(LOG_MAX, up.is_written.cancelled()).await);
    Ok(())
}

/// The end of a process as it goes on record.
pub(super) fn end_of(identity: &Identity, exit: Exit, asked: bool) -> End {
    let text = format!("process {} {exit}", identity.pid);
    End { success: exit.is_success(), asked, text }
}

/// The error for a process that exited before it was ready. `cfg` is that of its node.
pub(super) async fn early_end(slot: &Slot, secrets: &Secrets, cfg: &State) -> String {
    let exit = slot.exit().unwrap_or_default();
    let mut last = log::last_line(&slot.folder.log());
    mask_output(&mut last, secrets, cfg).await;
    let last = if last.is_empty() { last } else { format!("; its last line: {last}") };
    format!("{exit} before it was ready{last}")
}

/// Ends what a process has left behind: it would hold ports and files against the next run. Tells
/// whether there was anything.
pub(super) async fn end_left(slot: &Slot, up: &Up) -> bool {
    match up.members.end().await {
        Ok(left) => left > 0,
        Err(left) => {
            tracing::error!(service = %slot.name, left, "its remaining processes do not exit");
            true
        }
    }
}

/// Ends what is left of an earlier run, so that the next one never goes beside it.
pub(super) async fn end_earlier(slot: &Slot) -> Outcome {
    let record = slot.folder.read().ok().flatten();
    let ended = record.and_then(|record| {
        let main = record.process.clone().filter(|main| !main.is_alive())?;
        Some(Members::of(&slot.folder, &record, main))
    });
    let Some(members) = ended else { return Ok(()) };
    let outcome = members.end().await;
    outcome.map(drop).map_err(|left| {
        let text =
            format!("{left} processes of its last run do not exit, although they were killed");
        MutateError::transient(text)
    })
}
