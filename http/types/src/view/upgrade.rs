//! The steps by which a node's program is replaced.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The program that a node runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Upgrade")]
pub struct UpgradeView {
    /// `member`, `relay` or `leaf`.
    pub role: String,
    /// The architecture of the program.
    pub arch: String,
    /// Its version and commit.
    pub version: String,
    /// Its SHA-256.
    pub sha256: String,
    /// Whether the node goes back to its previous program unless this one is confirmed.
    pub on_trial: bool,
    /// Whether the node is about to restart.
    pub restarting: bool,
    /// Why the last trial has failed.
    pub failure: Option<String>,
    /// After a send: how many bytes of the new program the node has.
    pub held: u64,
}

/// A program that was uploaded as a blob.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(rename = "UpgradeSend")]
pub struct SendBody {
    /// Its SHA-256.
    pub sha256: String,
    /// Its size.
    pub bytes: u64,
}

/// A step of an upgrade on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
#[serde(tag = "action")]
pub enum UpgradeStep {
    /// Restarts the node with a program that was sent to it.
    Try {
        /// The SHA-256 of the program.
        sha256: String,
        /// When the node goes back, unless the trial is confirmed; at most an hour.
        timeout_ms: u64,
    },
    /// Keeps the program that is on trial.
    Confirm {
        /// The SHA-256 of the program.
        sha256: String,
    },
    /// Goes back from the program that is on trial.
    Abort {
        /// The SHA-256 of the program.
        sha256: String,
    },
    /// Lets a member raise the feature level.
    Finish {},
    /// Has a member refuse the locks of other owners for 20 s.
    Lock {
        /// Names one run of an upgrade, in at most 200 bytes.
        owner: String,
    },
    /// Ends a lock.
    Unlock {
        /// The owner of the lock.
        owner: String,
    },
}
