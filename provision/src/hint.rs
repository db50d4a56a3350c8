//! Adds a remedy to an error.

use std::fmt::Display;

use anyhow::{Error, anyhow};

pub(crate) trait Hint {
    /// Appends what the user can do, as an indented line.
    fn hint(self, remedy: impl Display) -> Error;
}

impl Hint for Error {
    fn hint(self, remedy: impl Display) -> Error {
        anyhow!("{self:#}\n  {remedy}")
    }
}
