//! The questions that a member asks a node about its resources, and the answers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{state::State, time::Millis};

/// How a warning begins that says why a change would fail on the machine as it is.
pub const WOULD_FAIL: &str = "it would fail, because ";

/// A request about the resources of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Inspection {
    /// Compares resources with the machine, and changes nothing.
    Compare {
        /// Their prefixes.
        prefixes: Vec<String>,
        /// A proposed Cfg, of which unchanged resources are left out; `None` for the node's own.
        proposed: Option<State>,
        /// Whether a plan asks. It gets remarks, and no restarts that are already due.
        #[serde(default)]
        is_plan: bool,
    },
    /// Lists the saved versions of a resource, given as `TYPE/KEY` or `TYPE/IDENTITY`.
    List(String),
    /// Reads one saved version with its content.
    Read(String, u32),
    /// Writes a saved version back.
    Restore(String, u32),
}

/// A node's answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Inspected {
    /// By prefix. A resource whose module cannot compare is left out.
    Compared(BTreeMap<String, Comparison>),
    /// The identity, and saved versions.
    Saved(String, Vec<SavedVersion>),
}

/// How a resource on the machine differs from its declaration.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Comparison {
    /// Its actual state, such as `PRESENT`.
    pub state: Option<String>,
    /// Each difference, such as "shell is /bin/sh, should be /bin/bash".
    pub differences: Vec<String>,
    /// The lines of a unified diff.
    pub diff: Vec<String>,
    /// Whether the change would restart or reload its followers.
    pub refreshes: bool,
    /// What the change would not achieve, such as a start that fails.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The warning that an undo cannot restore it, as the node may have lost its original.
    #[serde(default)]
    pub missing_original: Option<String>,
    /// Why it cannot be compared.
    pub error: Option<String>,
    /// Whether that is a mistake in its declaration, so that it can never be applied.
    #[serde(default)]
    pub is_invalid: bool,
    /// Whether the error is in the state of the machine, so that a change would fail too.
    #[serde(default)]
    pub is_blocked: bool,
    /// Whether it takes up the changes of others without a restart or a reload.
    #[serde(default)]
    pub skips_refresh: bool,
    /// What a plan adds if it is restarted. Only its node reads this.
    #[serde(skip)]
    pub restart_remark: Option<String>,
    /// Whether it is restarted in place of a reload. Only its node reads this.
    #[serde(skip)]
    pub cannot_reload: bool,
}

impl Comparison {
    /// The result for a resource that cannot be observed.
    pub fn failed(error: impl ToString) -> Self {
        Self { error: Some(error.to_string()), ..Self::default() }
    }

    /// The result for a resource whose declaration its module refuses.
    pub fn invalid(error: impl ToString) -> Self {
        Self { is_invalid: true, ..Self::failed(error) }
    }

    /// Why a change would fail on the machine as it is, if that is known.
    pub fn obstacle(&self) -> Option<&str> {
        let error = self.error.as_deref().filter(|_| self.is_blocked);
        error.or_else(|| self.warnings.iter().find_map(|it| it.strip_prefix(WOULD_FAIL)))
    }

    /// Whether the resource is known to be as declared.
    pub fn is_equal(&self) -> bool {
        self.differences.is_empty() && self.error.is_none()
    }
}

/// What a resource was before a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedVersion {
    /// Counts from 1, which is the original.
    pub number: u32,
    /// When it was saved.
    pub at: Millis,
    /// Its state and settings.
    pub settings: BTreeMap<String, String>,
    /// Its content, if that was asked for.
    pub content: Option<String>,
}
