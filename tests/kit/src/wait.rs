//! Waits for a condition, with a bound.

use std::{fmt::Display, time::Duration};

use anyhow::{Result, anyhow};
use tokio::time::{Instant, sleep, timeout_at};

/// How long tests wait for something that must happen. It only keeps a failing test from hanging.
pub const PATIENCE: Duration = Duration::from_mins(3);

/// How long after a look the next one follows, at first.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// Looks cost the nodes time, so the pause grows with the wait, to a twentieth of it and this.
const LOOK_INTERVAL_MAX: Duration = Duration::from_millis(100);
const CALM_LOOK_INTERVAL: Duration = Duration::from_millis(400);

/// Prints a duration for information.
pub fn measured(what: impl Display, time: Duration) {
    kraken_needs::report("measured", format_args!("{what}: {:.2} s", time.as_secs_f64()));
}

/// Looks until `look` succeeds and returns what it found. Its error says how things are instead;
/// the last one is told when `bound` has passed. A look that hangs is cut off by the bound.
pub async fn wait_until<T>(
    what: &str,
    bound: Duration,
    look: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    look_every(LOOK_INTERVAL, what, bound, look).await
}

/// The same for what takes long, and needs the processor meanwhile.
pub async fn wait_calmly<T>(
    what: &str,
    bound: Duration,
    look: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    look_every(CALM_LOOK_INTERVAL, what, bound, look).await
}

async fn look_every<T>(
    interval: Duration,
    what: &str,
    bound: Duration,
    mut look: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let since = Instant::now();
    let end = since + bound;
    let mut last = anyhow!("the first look has not ended");
    loop {
        match timeout_at(end, look()).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(error)) => last = error,
            Err(_) => last = last.context("the last look was cut off; before it"),
        }
        if Instant::now() >= end {
            return Err(last.context(format!("waited {bound:?} until {what}")));
        }
        sleep(interval.max((since.elapsed() / 20).min(LOOK_INTERVAL_MAX))).await;
    }
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    #[tokio::test]
    async fn what_holds_in_time_is_returned() {
        let mut looks = 0;
        let found = wait_until("there were three looks", PATIENCE, async || {
            looks += 1;
            if looks < 3 {
                bail!("{looks} looks");
            }
            Ok(looks)
        });
        assert_eq!(found.await.unwrap(), 3);
    }

    #[tokio::test]
    async fn what_never_holds_is_told_as_it_was_seen_last() {
        let bound = Duration::from_millis(50);
        let never = wait_until("pigs fly", bound, async || -> Result<()> { bail!("they walk") });
        let told = format!("{:#}", never.await.unwrap_err());
        assert_eq!(told, "waited 50ms until pigs fly: they walk");
        let hanging = wait_until("hell freezes", bound, async || std::future::pending().await);
        let told = format!("{:#}", hanging.await.map(|()| 0).unwrap_err());
        assert!(told.contains("cut off"), "{told}");
    }
}
