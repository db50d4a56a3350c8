//! What a node keeps of one program.
//!
//! | file | holds |
//! |---|---|
//! | `record.json` | the release that runs, and its configuration |
//! | `SHA256.archive` | the files of a release |
//! | `files/` | the same, unpacked |

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use kraken_actors::module::Factory;
use kraken_engine::model::{
    id::{Name, Revision},
    program::Program,
    value::Value,
};
use kraken_os::atomic_file;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::external::{Launch, archive::verified};

const RECORD: &str = "record.json";

/// What is installed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) release: Option<Release>,
    /// What it was given of the configuration.
    pub(super) settings: BTreeMap<Name, Value>,
    /// The revision of the node when it was installed.
    pub(super) since: Revision,
    /// The host shows a refusal, until it is given a configuration again.
    #[serde(skip)]
    pub(super) has_refused: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Release {
    pub(super) name: String,
    pub(super) program: Arc<Program>,
}

/// The folder of one program.
pub(super) struct Shelf {
    pub(super) module: Name,
    pub(super) folder: PathBuf,
}

impl Shelf {
    pub(super) fn at(data: &Path, module: &Name) -> Self {
        Self { module: module.clone(), folder: data.join(module.as_str()) }
    }

    pub(super) fn all(data: &Path) -> impl Iterator<Item = Self> {
        let entries = fs::read_dir(data).into_iter().flatten().flatten();
        entries
            .filter_map(|entry| Some(Self::at(data, &Name::new(entry.file_name().to_str()?).ok()?)))
    }

    pub(super) fn archive(&self, program: &Program) -> PathBuf {
        self.folder.join(format!("{}.archive", program.spec.sha256.as_deref().unwrap_or_default()))
    }

    /// What is damaged counts as not installed, and is fetched again.
    pub(super) fn read(&self) -> Record {
        let record: Option<Record> =
            fs::read(self.folder.join(RECORD)).ok().and_then(|it| serde_json::from_slice(&it).ok());
        let is_whole =
            |it: &Release| verified(&self.archive(&it.program), &it.program.spec).is_ok();
        record.filter(|record| record.release.as_ref().is_some_and(is_whole)).unwrap_or_default()
    }

    /// Keeps a record, and no other archive than its own.
    pub(super) fn write(&self, record: &Record) -> io::Result<()> {
        let Some(release) = &record.release else { return fs::remove_dir_all(&self.folder) };
        atomic_file::replace(
            &self.folder.join(RECORD),
            &serde_json::to_vec(record)?,
            0o600,
            |_| Ok(()),
        )?;
        let files = fs::read_dir(&self.folder)?.flatten().map(|entry| entry.path());
        let archives = files.filter(|file| file.extension().is_some_and(|it| it == "archive"));
        archives
            .filter(|file| *file != self.archive(&release.program))
            .try_for_each(fs::remove_file)
    }

    pub(super) fn clear(&self) {
        if let Err(error) = fs::remove_dir_all(&self.folder)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(module = %self.module, %error, "cannot remove the files of a program");
        }
    }

    /// The module that a record names, with its configuration.
    pub(super) fn module_of(&self, record: &Record) -> Option<(Factory, Json)> {
        let program = record.release.as_ref()?.program.clone();
        let (config, archive) =
            (json!(program.configured(&record.settings)), self.archive(&program));
        Some((Launch { program, archive, folder: self.folder.join("files") }.factory(), config))
    }
}
