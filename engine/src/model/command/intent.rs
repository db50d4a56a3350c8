//! The committed intent to disrupt an object.

use serde::{Deserialize, Serialize};

use crate::model::{
    id::{AttemptId, Name, Uid},
    time::Millis,
};

/// A committed decision to disrupt one object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    /// The object to be disrupted.
    pub uid: Uid,
    /// `module/Name`.
    pub mutation: String,
    /// The attempt that will carry it out.
    pub attempt: AttemptId,
    /// The node that will carry it out.
    pub host: Name,
    /// When it has certainly ended, in milliseconds since the Unix epoch by the leader's clock.
    pub ends_by: Millis,
    /// Whether policies neither limit nor count it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_exempt: bool,
}

/// How far the clocks of two members may be apart, in milliseconds: a leader that closes the
/// intents of another waits this long past their end.
pub const CLOCKS_APART_MS_MAX: u64 = 10_000;

impl Intent {
    /// Whether its attempt has certainly ended, by the clock of any member.
    pub fn is_over(&self, now: Millis) -> bool {
        self.ends_by.after_ms(CLOCKS_APART_MS_MAX) < now
    }
}
