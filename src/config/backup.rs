//! The table `backup`: the backups that a member saves by itself.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{load::Fault, values::some_path};

/// The default folder, below the data folder.
const FOLDER: &str = "backups";
/// The value of `every` that turns them off.
const NEVER: &str = "never";
/// The longest interval.
const EVERY_MAX: Duration = Duration::from_hours(24 * 366);

/// How often backups are saved, where, and how many are kept.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Backup {
    /// A duration, or `never`.
    every: String,
    pub(crate) keep: u32,
    #[serde(deserialize_with = "some_path")]
    folder: Option<PathBuf>,
}

impl Default for Backup {
    fn default() -> Self {
        Self { every: "24h".to_owned(), keep: 7, folder: None }
    }
}

impl Backup {
    /// The interval; `None` if there are no scheduled backups.
    pub(crate) fn every(&self) -> Option<Duration> {
        let every = humantime::parse_duration(&self.every).ok()?;
        (Duration::from_secs(1)..=EVERY_MAX).contains(&every).then_some(every)
    }

    pub(crate) fn folder(&self, data: &Path) -> PathBuf {
        self.folder.clone().unwrap_or_else(|| data.join(FOLDER))
    }

    pub(super) fn check(&self) -> Result<(), Fault> {
        if self.every().is_none() && self.every != NEVER {
            let why = "write a duration from 1s to a year, such as 6h or 1d, or \"never\"";
            return Err(Fault::at("backup.every", why));
        }
        if self.keep == 0 {
            let why = "keep at least 1; to save no backups, set backup.every to \"never\"";
            return Err(Fault::at("backup.keep", why));
        }
        Ok(())
    }
}
