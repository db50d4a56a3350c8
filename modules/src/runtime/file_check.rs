//! Reports that the `check` command of a file has refused its new content.

use std::path::Path;

/// What the output of a check may give away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    Public,
    Private,
    Secret,
}

impl Content {
    /// That of a file without a secret.
    pub(crate) const fn of(is_private: bool) -> Self {
        if is_private { Self::Private } else { Self::Public }
    }

    /// The error of the step. It goes into the actual state, and a check may quote the file.
    pub(crate) fn failure(self, file: &Path, output: &str) -> String {
        let why = match self {
            Self::Public => output,
            Self::Private => {
                tracing::warn!(?file, output, "the check of a private file has failed");
                "its output is in the agent's log, because the file is private"
            }
            Self::Secret => "its output is hidden because the file contains a secret",
        };
        format!("the check failed, so the file is unchanged: {why}")
    }
}
