//! What happens when the two ends of a session run different releases.
//!
//! | the child | the result |
//! |---|---|
//! | has [`LEVEL_MIN`] or later | a normal session |
//! | is an older agent or relay that has `kraken upgrade` | it attaches, and is *outdated* |
//! | is older still, or an older member | it is refused |
//! | is welcomed by a parent below [`LEVEL_MIN`] | it ends the session, and keeps its Cfg |
//!
//! An outdated child gets no Cfg, declarations, views, leases or orders, and no request but those
//! of an upgrade. It keeps enforcing its cached Cfg. Its reports are accepted, and its modules may
//! still fetch what that Cfg names. Members mark its node, see [`crate::model::link`].

use super::{
    STAMP_AHEAD_MS_MAX,
    admission::not_ready,
    frame::{Hello, Refused, RefusedReason, Welcome},
};
use crate::store::LEVEL_MIN;

/// The oldest feature level whose agents `kraken upgrade` can replace.
pub const UPGRADABLE_LEVEL: u32 = 4;

impl Hello {
    /// Whether the child is too old to be sent Cfg.
    pub fn is_outdated(&self) -> bool {
        self.level < LEVEL_MIN
    }
}

/// Refuses a child that is too old to attach.
pub(super) fn check_child(hello: &Hello) -> Result<(), Refused> {
    let oldest = if hello.role.is_below() { UPGRADABLE_LEVEL } else { LEVEL_MIN };
    if hello.level >= oldest {
        return Ok(());
    }
    let text = format!(
        "{} runs a release that is too old for this cluster; install the release of the members \
         there and restart it",
        hello.node
    );
    Err(Refused { reason: RefusedReason::Version, text })
}

/// Refuses a process that has just started behind an outdated relay. It would wait there for Cfg
/// that never comes, whereas a refusal makes it continue with its cached Cfg.
pub(super) fn check_behind_outdated(hello: &Hello, now_ms: u64) -> Result<(), Refused> {
    // A relay that reattaches repeats the Hellos of its children, however old they are.
    if hello.first_at.is_some_and(|at| now_ms <= at.after_ms(STAMP_AHEAD_MS_MAX).get()) {
        return Err(not_ready("its relay needs an upgrade"));
    }
    Ok(())
}

/// Fails if a parent is too old to take Cfg from.
pub(super) fn check_parent(welcome: &Welcome) -> Result<(), String> {
    if welcome.level >= LEVEL_MIN {
        return Ok(());
    }
    Err(format!(
        "the parent runs a release below feature level {LEVEL_MIN}; this node keeps its Cfg until \
         the members and relays are upgraded"
    ))
}
