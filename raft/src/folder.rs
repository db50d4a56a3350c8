//! The data folder of a member: its lock, its places, and the file that says who this member is.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use kraken_engine::model::id::{ClusterId, MemberId};
use kraken_os::{atomic_file, private};
use rustix::fs::{CWD, FlockOperation, RenameFlags, flock, renameat_with};
use serde::{Deserialize, Serialize};

/// In format 1, the log holds commands.
const FORMAT: u32 = 2;

/// A data folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    /// It is of a member that held something else than the others.
    #[error(
        "the data in {path} differed from that of the majority after entry {index}: remove the \
         member from the cluster and let it join again with an empty data folder"
    )]
    Diverged {
        /// The mark.
        path: PathBuf,
        /// The entry after which it was seen.
        index: String,
    },
    /// An earlier release has written it.
    #[error(
        "{path} has the format of an earlier release; start `kraken server` once to convert it, \
         which needs no quorum"
    )]
    Outdated {
        /// The folder.
        path: PathBuf,
    },
    /// Another process has it open.
    #[error("data folder {path} is in use by another process; stop that one first")]
    InUse {
        /// The folder.
        path: PathBuf,
    },
    /// The file system refuses.
    #[error("data folder: cannot {what} {path}")]
    Io {
        /// What was tried.
        what: &'static str,
        /// On what.
        path: PathBuf,
        /// Why not.
        #[source]
        source: io::Error,
    },
    /// The file that says who this member is cannot be read.
    #[error(
        "{path} is damaged or from another release ({why}); remove this member from the cluster \
         and let it join again with an empty data folder"
    )]
    Identity {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
}

/// Who this member is. Written before anything is done in that name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    format: u32,
    /// The cluster it belongs to.
    pub(crate) cluster: ClusterId,
    /// Its id, never given to another.
    pub(crate) member: MemberId,
    /// How far it has come.
    pub(crate) phase: Phase,
}

/// How far a member has come in becoming one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// It founds the cluster.
    Founding,
    /// It was given an id and asks these addresses to be let in.
    Joining(Vec<String>),
    /// The same, as one that does not vote.
    JoiningAsLearner(Vec<String>),
    /// It belongs.
    Member,
}

impl Identity {
    pub(crate) fn new(cluster: ClusterId, member: MemberId, phase: Phase) -> Self {
        Self { format: FORMAT, cluster, member, phase }
    }

    /// Whether its folder has to be rewritten.
    pub(crate) fn is_outdated(&self) -> bool {
        self.format < FORMAT
    }
}

/// An open data folder. Nobody else opens it until this is dropped.
#[derive(Debug)]
pub(crate) struct Folder {
    root: PathBuf,
    _lock: File,
}

impl Folder {
    /// Creates the folder where it is missing, and locks it.
    pub(crate) fn open(root: &Path) -> Result<Self, FolderError> {
        for path in [root.to_owned(), root.join("raft"), root.join("state")] {
            private::create_folder(&path).map_err(io_error("create", &path))?;
        }
        Self::open_old(root)
    }

    /// Removes a folder with all that it has, and opens a new one.
    pub(crate) fn create_empty(root: &Path) -> Result<Self, FolderError> {
        remove(root).and_then(|()| Self::open(root))
    }

    /// Locks a folder that is there.
    pub(crate) fn open_old(root: &Path) -> Result<Self, FolderError> {
        let path = root.join("lock");
        let lock = private::options().create(true).append(true).open(&path);
        let lock = lock.map_err(io_error("create", &path))?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { root: root.to_owned(), _lock: lock }),
            Err(rustix::io::Errno::WOULDBLOCK) => Err(FolderError::InUse { path: root.to_owned() }),
            Err(error) => Err(io_error("lock", &path)(error.into())),
        }
    }

    /// Where the log is.
    pub(crate) fn log(&self) -> PathBuf {
        self.root.join("raft")
    }

    /// Where snapshots are.
    pub(crate) fn state(&self) -> PathBuf {
        self.root.join("state")
    }

    /// Where the history is.
    pub(crate) fn history(&self) -> PathBuf {
        self.state().join("history")
    }

    /// The file that exists while the member is catching up.
    pub(crate) fn behind(&self) -> PathBuf {
        self.log().join("behind")
    }

    /// Those four paths.
    pub(crate) fn paths(&self) -> [PathBuf; 4] {
        [self.log(), self.state(), self.history(), self.behind()]
    }

    /// Removes everything, as long as this is nobody's: what was begun and not finished.
    pub(crate) fn clear(&self) -> Result<(), FolderError> {
        if self.identity()?.is_some() {
            return Ok(());
        }
        for path in [self.log(), self.state()] {
            fs::remove_dir_all(&path).map_err(io_error("clear", &path))?;
            private::create_folder(&path).map_err(io_error("create", &path))?;
        }
        Ok(())
    }

    /// Who this member is, if it is one.
    pub(crate) fn identity(&self) -> Result<Option<Identity>, FolderError> {
        read_identity(&self.root)
    }

    /// The same of a member that may go on.
    pub(crate) fn sound_identity(&self) -> Result<Option<Identity>, FolderError> {
        match self.undiverged_identity()? {
            Some(it) if it.is_outdated() => Err(FolderError::Outdated { path: self.root.clone() }),
            identity => Ok(identity),
        }
    }

    /// The same in any format that this release knows.
    pub(crate) fn undiverged_identity(&self) -> Result<Option<Identity>, FolderError> {
        let path = self.diverged_path();
        match fs::read_to_string(&path) {
            Ok(index) => Err(FolderError::Diverged { path, index }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.identity(),
            Err(error) => Err(io_error("read", &path)(error)),
        }
    }

    /// Marks that what is held here is not what a majority held after an entry.
    pub(crate) fn set_diverged(&self, index: u64) -> Result<(), FolderError> {
        let path = self.diverged_path();
        atomic_file::rewrite(&path, index.to_string().as_bytes())
            .map(drop)
            .map_err(io_error("write", &path))
    }

    fn diverged_path(&self) -> PathBuf {
        self.root.join("raft").join("diverged")
    }

    /// Writes who this member is.
    pub(crate) fn set_identity(&self, identity: &Identity) -> Result<(), FolderError> {
        let path = identity_path(&self.root);
        let mut bytes = rmp_serde::to_vec_named(identity).map_err(|error| {
            FolderError::Identity { path: path.clone(), why: error.to_string() }
        })?;
        bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
        atomic_file::rewrite(&path, &bytes).map(drop).map_err(io_error("write", &path))
    }
}

fn identity_path(root: &Path) -> PathBuf {
    root.join("raft").join("member")
}

/// Who the member in a folder is, if it has one. This needs no lock.
pub(crate) fn read_identity(root: &Path) -> Result<Option<Identity>, FolderError> {
    let path = identity_path(root);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io_error("read", &path)(error)),
    };
    let damaged = |why| FolderError::Identity { path: path.clone(), why };
    let (body, crc) =
        bytes.split_last_chunk::<4>().ok_or_else(|| damaged("it is too short".to_owned()))?;
    if crc32fast::hash(body) != u32::from_le_bytes(*crc) {
        return Err(damaged("its checksum does not match".to_owned()));
    }
    let identity: Identity =
        rmp_serde::from_slice(body).map_err(|error| damaged(error.to_string()))?;
    if identity.format > FORMAT {
        return Err(damaged(format!("format {}", identity.format)));
    }
    Ok(Some(identity))
}

/// Removes a folder with all that it has, if it is there.
pub(crate) fn remove(root: &Path) -> Result<(), FolderError> {
    match fs::remove_dir_all(root) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(io_error("clear", root)(error))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The path beside a folder whose name ends with a suffix.
pub(crate) fn beside(data: &Path, suffix: &str) -> PathBuf {
    let mut name = data.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Puts two folders in each other's place, both at once.
pub(crate) fn exchange(data: &Path, other: &Path) -> Result<(), FolderError> {
    renameat_with(CWD, other, CWD, data, RenameFlags::EXCHANGE)
        .map_err(|error| io_error("exchange", data)(error.into()))?;
    let synced = data.parent().map_or(Ok(()), atomic_file::sync_folder);
    synced.map_err(io_error("sync the folder of", data))
}

pub(crate) fn io_error(what: &'static str, path: &Path) -> impl Fn(io::Error) -> FolderError {
    let path = path.to_owned();
    move |source| FolderError::Io { what, path: path.clone(), source }
}
