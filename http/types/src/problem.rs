//! The body of an error response.

use std::{borrow::Cow, fmt};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The media type of the body of an error.
pub const PROBLEM_JSON: &str = "application/problem+json";
/// After how long a client may try again what was refused for the load of the moment, in seconds.
pub const RETRY_AFTER_S: u64 = 1;
/// How a client of the interface makes sure of a write whose outcome is not known.
pub const REPEAT: &str = "; to be sure, repeat it with the same Kraken-Request-Id";
/// Most faults of one body that are told at once.
pub const FAULTS_MAX: usize = 16;
/// Bytes that are told of the beginning and of the end of a text that is too long for a message.
const HALF_BYTES_MAX: usize = 250;

/// Something wrong in a body, and where.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Fault {
    /// The document of the body, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub document: Option<usize>,
    /// The line of the body, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// The column of the line, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<u64>,
    /// The object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    /// The key, or the path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// What is wrong and what would be right.
    pub why: String,
}

impl Fault {
    /// A fault without a place.
    pub fn new(why: impl ToString) -> Self {
        Self { why: cut(why.to_string()), ..Self::default() }
    }

    /// A fault at a key.
    pub fn at(key: impl ToString, why: impl ToString) -> Self {
        Self { key: Some(cut(key.to_string())), ..Self::new(why) }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut place = Vec::new();
        place.extend(self.document.map(|document| format!("document {document}")));
        place.extend(self.line.map(|line| format!("line {line}")));
        place.extend(self.column.map(|column| format!("column {column}")));
        place.extend(self.object.clone());
        place.extend(self.key.clone());
        if place.is_empty() {
            f.write_str(&self.why)
        } else {
            write!(f, "{}: {}", place.join(", "), self.why)
        }
    }
}

/// Makes one line of a text that holds what somebody typed, and leaves out the middle of a long
/// one: what is wrong stands behind it.
fn cut(mut text: String) -> String {
    if text.contains(char::is_control) {
        let shown =
            |c: char| if c.is_control() { c.escape_debug().collect() } else { c.to_string() };
        text = text.chars().map(shown).collect();
    }
    if text.len() <= 2 * HALF_BYTES_MAX {
        return text;
    }
    let head = text.floor_char_boundary(HALF_BYTES_MAX);
    let tail = text.ceil_char_boundary(text.len() - HALF_BYTES_MAX);
    format!("{} .. {}", &text[..head], &text[tail..])
}

/// Formats the first faults as one line.
pub fn list(faults: &[Fault]) -> String {
    faults.iter().take(FAULTS_MAX).map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

/// A problem as a client reads it. Members that it does not know are let be.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProblemBody {
    /// The stable code.
    pub code: Cow<'static, str>,
    /// The HTTP status.
    pub status: u16,
    /// A few words for the kind of problem.
    #[serde(default)]
    pub title: String,
    /// What happened and what to do.
    #[serde(default)]
    pub detail: String,
    /// What is wrong in the body, and where.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Fault>,
}
