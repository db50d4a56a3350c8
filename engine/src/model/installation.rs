//! Where a node is installed: what tells the machine and the folder with which it runs from those
//! of another one that goes by the same name.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// The path at which a node says where it is installed.
pub const INSTALLATION_PATH: &str = "/engine/self/installation";

/// Three digests, from which nothing about the machine can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Installation {
    /// Of what names the machine.
    pub machine: u64,
    /// Of what names its present start.
    pub start: u64,
    /// Of the data folder: a copy of it has another.
    pub folder: u64,
}

/// What one installation is to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kin {
    /// The same.
    Same,
    /// The same machine and folder, and the machine was started in between; or a copy of all of it.
    Restarted,
    /// The same machine with another data folder.
    Beside,
    /// Another machine.
    Stranger,
}

impl Installation {
    /// What another one is to this.
    pub fn kin(&self, other: &Self) -> Kin {
        if self.machine != other.machine {
            Kin::Stranger
        } else if self.folder != other.folder {
            Kin::Beside
        } else if self.start != other.start {
            Kin::Restarted
        } else {
            Kin::Same
        }
    }
}

/// A text is no installation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid installation id")]
pub struct NoInstallation(String);

impl fmt::Display for Installation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}-{:x}", self.machine, self.start, self.folder)
    }
}

impl FromStr for Installation {
    type Err = NoInstallation;

    fn from_str(text: &str) -> Result<Self, NoInstallation> {
        let parts: Option<Vec<u64>> =
            text.split('-').map(|part| u64::from_str_radix(part, 16).ok()).collect();
        match parts.as_deref() {
            Some(&[machine, start, folder]) => Ok(Self { machine, start, folder }),
            _ => Err(NoInstallation(text.to_owned())),
        }
    }
}

impl TryFrom<String> for Installation {
    type Error = NoInstallation;

    fn try_from(text: String) -> Result<Self, NoInstallation> {
        text.parse()
    }
}

impl From<Installation> for String {
    fn from(installation: Installation) -> Self {
        installation.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_differs_tells_what_one_is_to_another() {
        let held = Installation { machine: 1, start: 0xabc, folder: u64::MAX };
        for (other, kin) in [
            (held, Kin::Same),
            (Installation { start: 4, ..held }, Kin::Restarted),
            (Installation { start: 4, folder: 5, ..held }, Kin::Beside),
            (Installation { machine: 6, ..held }, Kin::Stranger),
        ] {
            assert_eq!(held.kin(&other), kin, "{other}");
            assert_eq!(other.to_string().parse(), Ok(other));
        }
        for text in ["", "1-2", "1-2-3-4", "1-2-x", "1-2-10000000000000000"] {
            assert!(text.parse::<Installation>().is_err(), "{text}");
        }
    }
}
