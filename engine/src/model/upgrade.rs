//! The requests behind `kraken upgrade`. They pass between releases, so a later one may add to them
//! but change nothing.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// The fact that has the version of a node's Kraken.
pub const VERSION_PATH: &str = "/host/krakenVersion";
/// The longest trial of a program, in milliseconds.
pub const TRIAL_MS_MAX: u64 = 3_600_000;
/// How long a member keeps other upgrades away after a lock, in milliseconds.
pub const LEASE_MS: u64 = 20_000;

/// What a member asks of a node. A program is named by its SHA-256.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradeRequest {
    /// Changes nothing.
    Show,
    /// Adds a piece to a program. An empty one only asks how much the node has.
    Piece {
        /// The program.
        sha256: String,
        /// Its size.
        bytes: u64,
        /// The offset of the piece.
        at: u64,
        /// The piece.
        data: ByteBuf,
    },
    /// Restarts the node with a program on trial.
    Try {
        /// The program.
        sha256: String,
        /// When the node goes back, unless the trial is confirmed.
        timeout_ms: u64,
        /// The highest feature level that all members support. An agent may not exceed it.
        members_level: u32,
    },
    /// Ends the trial of this program, and keeps it.
    Confirm(String),
    /// Ends the trial of this program, and goes back.
    Abort(String),
    /// Lets a member raise the feature level.
    Finish,
    /// Reserves the fleet for one run of the command for [`LEASE_MS`], or renews that.
    Lock(String),
    /// Ends the lease of that run.
    Unlock(String),
}

/// What a node replies to each request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpgradeState {
    /// `member`, `relay` or `leaf`.
    pub role: String,
    /// The architecture of the program that it runs.
    pub arch: String,
    /// The version of that program.
    pub version: String,
    /// Its SHA-256.
    pub sha256: String,
    /// Whether it is on trial.
    pub on_trial: bool,
    /// Whether the node is about to restart.
    pub restarting: bool,
    /// Why the last trial has failed.
    pub failure: Option<String>,
    /// After a piece: how many bytes of that program the node has.
    pub held: u64,
}
