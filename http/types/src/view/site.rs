//! The JSON of rollouts, rendered files, resources, remote commands and logs.

use std::collections::BTreeMap;

use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};

/// Most nodes on which one request runs a command at the same time.
pub const FANOUT_MAX: usize = 1_024;
/// Most lines of a log that a request starts with.
pub const LOG_LINES_MAX: usize = 10_000;

/// The latest staged rollout of a policy. Nodes are given as node sets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Rollout")]
pub struct RolloutView {
    /// The policy.
    pub policy: String,
    /// `disruptive` if it holds only disruptive steps; absent with scope all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Running, Baking, Paused, Scheduled, Stopped or Done.
    pub state: String,
    /// The revision of its latest change.
    pub revision: u64,
    /// The nodes that have converged on the change.
    pub updated: String,
    /// The nodes that are applying it.
    pub in_flight: String,
    /// The nodes that keep their previous state.
    pub waiting: String,
    /// The nodes that keep it because they are frozen or disconnected.
    pub skipped: String,
    /// The error of each node on which the change fails.
    pub failed: BTreeMap<String, String>,
    /// Why it waits for an operator, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// One write that a policy has rolled out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "RolloutRecord")]
pub struct RolloutRecordView {
    /// The revision of the write.
    pub revision: u64,
    /// When it was written, in RFC 3339.
    pub at: String,
    /// Who wrote it.
    pub author: String,
    /// Its note.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The first resources and paths that it changes.
    pub paths: Vec<String>,
    /// How many more there are.
    pub more_paths: usize,
    /// How many nodes it changes.
    pub nodes: usize,
    /// Open, Done, Failing, Reverted, Undone or Replaced.
    pub result: String,
    /// The first failure, with its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// The content of a file, or a part of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Content")]
pub struct ContentView {
    /// The content. A log that is followed also has empty parts.
    pub content: String,
    /// Why a log ends here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A command to run on nodes.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RunBody {
    /// The program and its arguments. No shell is involved.
    pub command: Vec<String>,
    /// When it is killed on a node; 60000 by default, a day at most.
    pub timeout_ms: Option<u64>,
    /// On how many nodes it runs at the same time; 64 by default.
    pub fanout: Option<usize>,
}

/// One line of the response to a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "camelCase")]
pub enum RunLine {
    /// Sent first, every second, and last.
    Progress {
        /// The nodes that have a result.
        done: usize,
        /// All nodes.
        of: usize,
    },
    /// The result of one node.
    #[serde(rename_all = "camelCase")]
    Result {
        /// The node.
        node: String,
        /// The command's exit status.
        exit_code: Option<i32>,
        /// Why there is none.
        error: Option<String>,
        /// Standard output and standard error.
        output: String,
        /// Whether there was more output.
        truncated: bool,
    },
}

pub(super) fn document_origins(schema: &mut Schema) {
    if let Some(properties) = schema.get_mut("properties") {
        properties["origins"] = serde_json::json!({
            "description": "With view=effective: `node`, `profile/NAME` or `default` \
                for each path of `state`.",
            "type": "object",
            "additionalProperties": { "type": "string" },
        });
    }
}

/// How nodes differ from their declared resources.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Drift")]
pub struct DriftView {
    /// How many nodes were compared.
    pub nodes: usize,
    /// The resources that differ. Nodes with the same result share an entry.
    pub items: Vec<DifferenceView>,
    /// The nodes whose last reports were used, as node sets, by the reason.
    pub estimated: BTreeMap<String, String>,
    /// Those of them that are disconnected, so that their actual state is unknown, as a node set.
    pub disconnected: String,
}

/// Whether a member has the current status of nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Probe")]
pub struct ProbeView {
    /// The nodes that have not confirmed it, as node sets, by the reason.
    pub unconfirmed: BTreeMap<String, String>,
}

/// How one resource differs on some nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ResourceDifference")]
pub struct DifferenceView {
    /// The nodes, as a node set.
    pub nodes: String,
    /// The resource, such as `files/motd`, or `files/*` for all of a module that is not running.
    pub resource: String,
    /// Each difference, such as "mode is 0666, should be 0600".
    pub differences: Vec<String>,
    /// The lines of a unified diff.
    pub diff: Vec<String>,
    /// Why its actual state is unknown.
    pub error: Option<String>,
}

/// What a node has saved of one resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Saved")]
pub struct SavedView {
    /// The thing, such as a path or the name of a user.
    pub identity: String,
    /// Its versions, oldest first.
    pub versions: Vec<SavedVersionView>,
}

/// What a resource was before a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SavedVersion")]
pub struct SavedVersionView {
    /// Its number. 1 is the original.
    pub version: u32,
    /// When it was saved.
    pub at: String,
    /// Its state and its settings.
    pub settings: BTreeMap<String, String>,
    /// The content of a file, if this one version was asked for.
    pub content: Option<String>,
}
