//! Why a template cannot be rendered.

use std::fmt;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// A syntax error, a failure that Ansible has too, or something that this crate refuses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    /// 0 if it is not known yet.
    line: usize,
    cause: String,
    /// Whether Ansible would get an undefined value, which `default` can replace.
    pub(crate) is_undefined: bool,
    /// Whether a value has the wrong type.
    is_mistyped: bool,
}

pub(crate) fn fail<T>(cause: impl Into<String>) -> Result<T> {
    Err(Error::new(cause))
}

/// Fails because a value has the wrong type.
pub(crate) fn mistyped<T>(cause: String) -> Result<T> {
    Err(Error { is_mistyped: true, ..Error::new(cause) })
}

/// Refuses something that Ansible can do.
pub(crate) fn unsupported<T>(what: impl fmt::Display) -> Result<T> {
    fail(format!("Kraken does not support {what}"))
}

impl Error {
    pub(crate) fn new(cause: impl Into<String>) -> Self {
        Self { line: 0, cause: cause.into(), is_undefined: false, is_mistyped: false }
    }

    pub(crate) fn undefined(what: &str) -> Self {
        Self { is_undefined: true, ..Self::new(format!("{what} is undefined")) }
    }

    /// Gives it a line, unless it has one.
    pub(crate) fn at(self, line: usize) -> Self {
        Self { line: if self.line == 0 { line } else { self.line }, ..self }
    }

    /// Makes it an error of the template that has included a file.
    pub(crate) fn within(self, file: &str) -> Self {
        // The start of a recursion would push its cause out of the message.
        let cause = if self.cause.len() > 300 { self.cause } else { format!("{file}, {self}") };
        Self { line: 0, cause, ..self }
    }

    /// Drops the line, which is one of a variable's own template.
    pub(crate) fn without_line(self) -> Self {
        Self { line: 0, ..self }
    }

    /// Whether a value is undefined or has the wrong type.
    pub fn is_about_a_value(&self) -> bool {
        self.is_undefined || self.is_mistyped
    }

    /// The error without its cause, which can quote secrets.
    pub fn summary(&self) -> String {
        let cause = if self.is_undefined { "a value is undefined" } else { "it has failed" };
        format!("line {}: {cause}", self.line.max(1))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line > 0 {
            write!(f, "line {}: ", self.line)?;
        }
        write!(f, "{:.1000}", self.cause)
    }
}

impl std::error::Error for Error {}
