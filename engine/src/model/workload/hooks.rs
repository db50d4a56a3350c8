//! The settings of an application's hooks.

use crate::model::state::State;

/// The base URL of the callbacks.
pub const URL: &str = "/hooks/url";
/// Whether the application may delete itself.
pub const COMPLETE: &str = "/hooks/complete";
/// Enables the shutdown hook, and says what happens if it fails.
pub const SHUTDOWN: &str = "/hooks/shutdown";
/// How long the application has to confirm a request to shut down.
pub const GRACE_MS: &str = "/hooks/graceMs";
/// How often that request is sent.
pub const TRIES: &str = "/hooks/tries";
/// Whether containers also get a client certificate.
pub const CERTIFICATE: &str = "/hooks/certificate";
/// Set on a deleted placement that has confirmed its shutdown.
pub const CONFIRMED: &str = "/hooks/confirmed";
/// The time for all tries together, which must fit into the step that removes a placement.
pub const SHUTDOWN_MS_MAX: u64 = 720_000;

/// The names of the hooks that are enabled.
pub fn enabled(cfg: &State) -> impl Iterator<Item = &'static str> + use<> {
    let complete = cfg.is_true(COMPLETE).then_some("complete");
    complete.into_iter().chain(cfg.get(SHUTDOWN).map(|_| "shutdown"))
}

/// The number of requests to shut down, and the milliseconds that each has.
pub fn shutdown_budget(cfg: &State) -> (u64, u64) {
    (cfg.count(TRIES).unwrap_or(1), cfg.count(GRACE_MS).unwrap_or(30_000))
}
