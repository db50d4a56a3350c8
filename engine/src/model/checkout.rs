//! The git commits from which manifests were applied.

use serde::{Deserialize, Serialize};

use super::time::Millis;

/// Most repositories that the store remembers. The one that was applied longest ago makes room.
pub const REPOSITORIES_MAX: usize = 256;
/// Most applies that it remembers of one repository.
pub const APPLIES_MAX: usize = 8;

/// The files of a write, as git knows them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The hexadecimal id of the commit.
    pub commit: String,
    /// When the commit was made.
    pub committed: Millis,
    /// Whether only single files were applied, and not a folder.
    pub is_partial: bool,
    /// If the files had uncommitted changes: an id of their checkout.
    pub modified_in: Option<String>,
}

/// Where a transaction comes from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkout {
    /// The name of the repository, in lower case.
    pub repository: String,
    /// Its files.
    pub source: Source,
    /// The [version](Repository::version) that the client has compared its commit with. Without
    /// one, the write is accepted whatever was applied before.
    pub follows: Option<u64>,
}

/// One apply from a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Apply {
    /// What was applied.
    pub source: Source,
    /// Who applied it first.
    pub author: String,
    /// When.
    pub at: Millis,
}

/// The commits that a checkout of a repository must contain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    /// Rises whenever `applies` changes. It is 0 before the first apply.
    pub version: u64,
    /// The latest apply of a folder and those of single files since, the newest first.
    pub applies: Vec<Apply>,
}

impl Repository {
    /// Whether an apply of this source would add nothing to the record.
    pub fn has(&self, source: &Source) -> bool {
        let is_same = |it: &Apply| {
            (&it.source.commit, &it.source.modified_in) == (&source.commit, &source.modified_in)
        };
        self.applies
            .first()
            .is_some_and(|it| is_same(it) && (source.is_partial || !it.source.is_partial))
    }

    /// Records an apply. A folder replaces all earlier ones.
    pub fn record(&mut self, version: u64, apply: Apply) {
        self.applies.retain(|it| apply.source.is_partial && it.source != apply.source);
        self.applies.insert(0, apply);
        self.applies.truncate(APPLIES_MAX);
        self.version = version;
    }
}
