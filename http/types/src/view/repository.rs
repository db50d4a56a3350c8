//! The git commits from which manifests were applied.

use kraken_engine::model::checkout::{Apply, Repository};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time;

/// Repositories, in order of name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryList {
    /// The repositories.
    pub items: Vec<RepositoryView>,
}

/// The commits that a checkout of a repository must contain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Repository")]
pub struct RepositoryView {
    /// Its name, in lower case.
    pub name: String,
    /// The value for `follows` in the next apply.
    pub version: u64,
    /// The latest apply of a folder and those of single files since, the newest first.
    pub applies: Vec<AppliedCommit>,
}

/// One apply from a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppliedCommit {
    /// The hexadecimal id of the commit.
    pub commit: String,
    /// When the commit was made, in milliseconds since the Unix epoch.
    pub committed_ms: u64,
    /// Whether only single files were applied.
    pub partial: bool,
    /// If the files had uncommitted changes: an id of their checkout.
    pub modified_in: Option<String>,
    /// Who applied it first.
    pub author: String,
    /// When, RFC 3339.
    pub time: String,
}

impl From<(&String, &Repository)> for RepositoryView {
    fn from((name, repository): (&String, &Repository)) -> Self {
        let applies = repository.applies.iter().map(|Apply { source, author, at }| AppliedCommit {
            commit: source.commit.clone(),
            committed_ms: source.committed.get(),
            partial: source.is_partial,
            modified_in: source.modified_in.clone(),
            author: author.clone(),
            time: time::format(*at),
        });
        Self { name: name.clone(), version: repository.version, applies: applies.collect() }
    }
}
