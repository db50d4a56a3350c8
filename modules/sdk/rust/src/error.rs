//! The error that a module returns.

use std::fmt;

use serde::Serialize;

/// Why something has failed. `?` makes a transient one of any error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Error {
    error: String,
    permanent: bool,
}

impl Error {
    /// Another try may help.
    pub fn transient(why: impl ToString) -> Self {
        Self { error: why.to_string(), permanent: false }
    }

    /// No try can help until something else is asked for.
    pub fn permanent(why: impl ToString) -> Self {
        Self { error: why.to_string(), permanent: true }
    }

    /// The attempt was cancelled, or is late.
    pub fn cancelled() -> Self {
        Self::transient("cancelled")
    }

    /// Whether no try can help.
    pub fn is_permanent(&self) -> bool {
        self.permanent
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.error)
    }
}

impl<E: std::error::Error> From<E> for Error {
    fn from(error: E) -> Self {
        Self::transient(error)
    }
}
