//! The requests behind `kraken run`, `logs`, `drift`, `wait` and `upgrade`. They pass through the
//! sync connections and are never written to the Raft log.

use serde::{Deserialize, Serialize};

use crate::model::{
    dsc::Dsc,
    id::{Name, Revision},
    mutation::Lane,
    resource::inspection::{Inspected, Inspection},
    status::{PhaseName, Status},
    upgrade::{UpgradeRequest, UpgradeState},
};

/// How much of a command's output is kept, in bytes.
pub const RUN_OUTPUT_BYTES_MAX: usize = 256 << 10;
/// How much of a log one reply has, in bytes.
pub const LOG_CHUNK_BYTES_MAX: usize = 256 << 10;
/// How long a command runs on when nobody asks for its result, in milliseconds.
pub const RUN_LEASE_MS: u64 = 15_000;

/// A request on its way to a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShellCall {
    /// The node.
    pub to: Name,
    /// How many nodes have forwarded it.
    pub hops: u32,
    /// The request.
    pub request: ShellRequest,
}

/// What a member asks of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShellRequest {
    /// Starts a command. This is never sent twice.
    Start {
        /// A random id.
        job: u64,
        /// The program and its arguments.
        command: Vec<String>,
        /// When the command is killed.
        timeout_ms: u64,
    },
    /// Waits a moment for a job to end, and renews its lease.
    Wait(u64),
    /// Kills a job if it still runs, and forgets it.
    Cancel(u64),
    /// Reads a log.
    Read {
        /// Which log.
        source: LogSource,
        /// Where the last read ended.
        cursor: Option<String>,
        /// Without a cursor: how many of the last lines.
        lines: usize,
    },
    /// Asks about resources.
    Inspect(Inspection),
    /// A step of `kraken upgrade`.
    Upgrade(UpgradeRequest),
    /// Asks for the node's own status.
    Status,
    /// The same, once its modules have polled recently. Fails if that takes more than a moment.
    PolledStatus,
}

/// A log on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogSource {
    /// The output of a service.
    Service(Name),
    /// The journal of a systemd unit.
    Unit(String),
}

/// A node's reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShellReply {
    /// The command still runs.
    Running,
    /// The command has ended.
    Ended {
        /// Its exit status, or why it has none.
        status: Result<i32, String>,
        /// Its standard output and standard error.
        output: String,
        /// Whether output was dropped.
        is_truncated: bool,
    },
    /// Part of a log, and the cursor after it.
    Log(String, Option<String>),
    /// The node could not do it.
    Failed(String),
    /// The request was not delivered.
    Unreachable(String),
    /// No reply came. The request may have been delivered.
    Lost,
    /// The answer about resources.
    Inspected(Inspected),
    /// The answer to a step of an upgrade.
    Upgrade(Box<UpgradeState>),
    /// The phase and the revision of the node's own status, if it has one.
    Status(Option<(PhaseName, Revision)>),
}

impl ShellReply {
    /// The reply to [`ShellRequest::Status`] of a node with this actual state.
    pub fn status(dsc: Option<&Dsc>) -> Self {
        let own = dsc.and_then(|it| Status::of_lane(it, Lane::Itself));
        Self::Status(own.map(|it| (it.phase, it.revision)))
    }
}
