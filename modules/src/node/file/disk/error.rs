//! Why a file could not be written or removed.

use std::{io, path::PathBuf};

use kraken_actors::module::MutateError;

use crate::node::file::wanted;

/// Why a file could not be written or removed.
#[derive(Debug, thiserror::Error)]
pub(in crate::node::file) enum Error {
    /// What is asked for cannot be.
    #[error(transparent)]
    Wanted(#[from] wanted::Error),
    /// The file or a folder of it.
    #[error("cannot {what} {path:?}: {source}")]
    Io {
        /// What was tried.
        what: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// Not a thing to replace by a file.
    #[error("{path:?} is {what}; move it away")]
    InTheWay {
        /// The place.
        path: PathBuf,
        /// What is there.
        what: String,
    },
    /// Not a regular file, and Cfg declares nothing to replace it with.
    #[error("{path:?} is not a regular file, and no content is declared; {remedy}")]
    NotRegular {
        /// The place.
        path: PathBuf,
        /// What to declare.
        remedy: &'static str,
    },
    /// The file cannot be read in order to save it.
    #[error(
        "{path:?} is unchanged, because it cannot be saved: {source}; \
         to change it without a copy, set `save: false`"
    )]
    Unsaved {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// It is unknown whether this module created the file.
    #[error(
        "the record {0:?} is damaged, so it is unknown whether Kraken created the file; \
         delete that record, and the file if it is not wanted"
    )]
    Damaged(PathBuf),
    /// The ledger cannot be read or written.
    #[error("{0}")]
    Ledger(String),
    /// Drift that Cfg says to leave.
    #[error("{path:?} has drifted, and onDrift is REPORT: {drift}")]
    OnlyReported {
        /// The place.
        path: PathBuf,
        /// How it differs.
        drift: String,
    },
}

impl From<Error> for MutateError {
    fn from(error: Error) -> Self {
        if error.is_permanent() { Self::permanent(error) } else { Self::transient(error) }
    }
}

impl Error {
    /// Whether only a change of Cfg can help: what is the matter outside may pass by itself.
    fn is_permanent(&self) -> bool {
        match self {
            Self::Wanted(error) => error.is_permanent(),
            // Whoever put something there may move it away.
            Self::InTheWay { .. }
            | Self::NotRegular { .. }
            | Self::Unsaved { .. }
            | Self::Damaged(_)
            | Self::Ledger(_) => false,
            Self::OnlyReported { .. } => true,
            Self::Io { source, .. } => {
                let kinds = [io::ErrorKind::InvalidInput, io::ErrorKind::InvalidFilename];
                kinds.contains(&source.kind())
            }
        }
    }
}
