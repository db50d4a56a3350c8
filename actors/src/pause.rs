//! The file by which root on a node pauses its agent. It lasts over restarts.

use std::{
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use kraken_os::{atomic_file::sync_folder, private};

use crate::state::{StateHandle, Stopped};

/// The file is empty, so that a nearly full disk can take it.
const FILE: &str = "paused";

/// The pause of the agent of one data folder.
#[derive(Debug, Clone)]
pub struct Pause {
    data: PathBuf,
}

impl Pause {
    /// That of a data folder.
    pub fn of(data: &Path) -> Self {
        Self { data: data.to_owned() }
    }

    /// Whether the agent is to be paused.
    pub fn is_set(&self) -> bool {
        self.data.join(FILE).exists()
    }

    /// Sets or ends the pause, durably. A running agent has to [`apply`](Self::apply) it.
    pub fn set(&self, is_paused: bool) -> io::Result<()> {
        let file = self.data.join(FILE);
        match if is_paused { private::write(file, "") } else { fs::remove_file(file) } {
            Err(error) if !is_paused && error.kind() == ErrorKind::NotFound => Ok(()),
            changed => changed.and_then(|()| sync_folder(&self.data)),
        }
    }

    /// Has the node follow the file. Returns whether it is paused.
    pub async fn apply(&self, state: &StateHandle) -> Result<bool, Stopped> {
        let is_paused = self.is_set();
        state.change(move |node, _| node.set_paused(is_paused)).await?;
        Ok(is_paused)
    }
}
