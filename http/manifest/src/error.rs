//! Why manifests or declarations cannot be read.

use kraken_types::problem::{Fault, list};

/// A body cannot be read as manifests or declarations.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// It has mistakes, each with its position.
    #[error("{}; nothing was changed", list(.0))]
    BadBody(Vec<Fault>),
    /// It has too many documents.
    #[error("documents are limited to {limit} in one request; send it in parts")]
    TooManyDocuments {
        /// The largest number of documents.
        limit: u64,
    },
    /// It is too large once node sets and aliases are expanded.
    #[error(
        "the body, or what it expands to, is over the limit of {limit} bytes; send it in parts"
    )]
    BodyTooLarge {
        /// The limit in bytes.
        limit: usize,
    },
}

impl ReadError {
    pub(crate) fn body(why: impl ToString) -> Self {
        Self::BadBody(vec![Fault::new(why)])
    }
}
