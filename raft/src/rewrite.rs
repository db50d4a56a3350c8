//! Rewrites the data folder of an earlier format, with a converter for the entries of its log.
//!
//! Each entry keeps its term and index, and the member keeps its vote, so members that rewrite
//! their folders one by one go on as the same quorum. The new folder is built beside the old one
//! and then exchanged with it: an interrupted rewrite has changed nothing, and can be repeated.
//! Only the whole earlier folder ever has the name under which it is kept.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use futures_util::future::BoxFuture;
use kraken_engine::{
    model::id::{Revision, Term},
    store::{EFFECT_BYTES_MAX, Effect, Store},
};
use kraken_os::{atomic_file::sync_folder, private};
use openraft::{
    RaftLogReader as _, StorageError,
    storage::{RaftLogStorage as _, RaftLogStorageExt as _},
};

use crate::{
    core::StartError,
    disk::Disk,
    fatal::Fatal,
    folder::{self, Folder, Identity, Phase, io_error},
    history::{History, HistoryError, Reading, Retention, Shelf},
    log::{Log, Site},
    machine::Snapshots,
    options::SEGMENT_BYTES,
    types::{Data, LogId, Payload, Types},
};

/// What the name of the earlier folder ends with afterwards.
pub const KEPT_SUFFIX: &str = ".before-upgrade";

/// Turns the entries of an earlier format into effects.
pub trait Converter: Send {
    /// Called first, with the snapshot that the entries follow and the history since then.
    fn begin(&mut self, snapshot: Option<Store>, history: Reading) -> Result<(), String>;

    /// The effect of the next entry, which may not be committed yet.
    fn convert(&mut self, index: Revision, term: Term, entry: &[u8]) -> Result<Effect, String>;
}

fn is_outdated(data: &Path) -> bool {
    folder::read_identity(data).is_ok_and(|it| it.is_some_and(|it| it.is_outdated()))
}

/// The folder in which the new data is built, and that in which the earlier data is kept.
fn neighbours(data: &Path) -> (PathBuf, PathBuf) {
    let kept = folder::beside(data, KEPT_SUFFIX);
    (folder::beside(&kept, ".tmp"), kept)
}

/// Whether a folder has a member in an earlier format, or its rewrite has not been finished. It may
/// be in use.
pub fn needs_rewrite(data: &Path) -> bool {
    data.canonicalize().is_ok_and(|it| is_outdated(&it) || is_outdated(&neighbours(&it).0))
}

/// Rewrites a folder for which [`needs_rewrite`] holds. Returns where the earlier one is kept.
/// It blocks while it works, so call it before anything else runs.
pub fn rewrite<'a>(
    data: &'a Path,
    converter: &'a mut dyn Converter,
) -> BoxFuture<'a, Result<PathBuf, StartError>> {
    Box::pin(async move {
        // Data that is linked from another disk stays there.
        let data = &data.canonicalize().map_err(io_error("find", data))?;
        let (old, (building, kept)) = (Folder::open_old(data)?, neighbours(data));
        if let Some(identity) = old.undiverged_identity()?.filter(Identity::is_outdated) {
            let built = build(&old, &building, &identity, converter).await;
            let exchanged = built.and_then(|_lock| Ok(folder::exchange(data, &building)?));
            if exchanged.is_err() && is_outdated(data) {
                drop(folder::remove(&building));
            }
            exchanged?;
        }
        if is_outdated(&building) {
            // What is there already is a copy from which the data was put back.
            folder::remove(&kept)?;
            fs::rename(&building, &kept).map_err(io_error("rename", &building))?;
        }
        Ok(kept)
    })
}

async fn build(
    old: &Folder,
    at: &Path,
    identity: &Identity,
    converter: &mut dyn Converter,
) -> Result<Folder, StartError> {
    let new = Folder::create_empty(at)?;
    copy_all(&old.state(), &new.state()).map_err(io_error("copy", &old.state()))?;
    if old.behind().exists() {
        copy_all(&old.behind(), &new.behind()).map_err(io_error("copy", &old.behind()))?;
    }
    rewrite_log(old, &new, identity, converter).await?;
    new.set_identity(&Identity::new(identity.cluster, identity.member, identity.phase.clone()))?;
    sync_folder(at).map_err(io_error("sync", at))?;
    Ok(new)
}

/// Copies a file or a folder durably.
fn copy_all(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        let mut copy = private::options().write(true).create_new(true).open(to)?;
        io::copy(&mut File::open(from)?, &mut copy)?;
        return copy.sync_all();
    }
    private::create_folder(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy_all(&from.join(&name), &to.join(&name))?;
    }
    sync_folder(to)
}

async fn rewrite_log(
    old: &Folder,
    new: &Folder,
    identity: &Identity,
    converter: &mut dyn Converter,
) -> Result<(), StartError> {
    let (cluster, member) = (identity.cluster.get(), identity.member.get());
    let (snapshots, newest) = Snapshots::open(Disk::default(), new.state(), cluster)?;
    let (meta, store) = newest.unzip();
    let begins = store.as_ref().map_or_default(Store::revision);
    let history = read_history(new, cluster, begins).await?;
    converter.begin(store, history).map_err(StartError::Rewrite)?;
    let open = |folder: &Folder, may_begin| {
        let (folder, segment_bytes, disk) = (folder.log(), SEGMENT_BYTES, Disk::default());
        Log::open(Site { folder, cluster, member, segment_bytes, disk }, may_begin, Fatal::new())
    };
    let (from, reader) = open(old, identity.phase != Phase::Member)?;
    // Reading needs no writer.
    reader.stop().await;
    snapshots.check_reaches(meta.as_ref(), from.purged())?;
    let (to, writer) = open(new, true)?;
    let copied = convert_all(from, to, meta.and_then(|it| it.last_log_id), converter).await;
    writer.stop().await;
    copied.map_err(|error| StartError::Rewrite(error.to_string()))
}

/// The history after a revision, or as much of it as there is.
async fn read_history(
    folder: &Folder,
    cluster: u64,
    after: Revision,
) -> Result<Reading, StartError> {
    let shelf = Shelf { folder: folder.history(), cluster, retention: Retention::default() };
    let history = History::open(shelf, after).map_err(StartError::History)?;
    let read = match history.read(after).await {
        Err(HistoryError::Gone { horizon }) => history.read(horizon).await,
        read => read,
    };
    read.map_err(|error| StartError::History(io::Error::other(error)))
}

async fn convert_all(
    mut from: Log,
    mut to: Log,
    snapshot: Option<LogId>,
    converter: &mut dyn Converter,
) -> io::Result<()> {
    if let Some(vote) = from.vote() {
        to.save_vote(&vote).await?;
    }
    if let Some(last) = snapshot {
        to.purge(last).await?;
    }
    let mut next = snapshot.map_or(0, |it| it.index + 1);
    while let mut entries = from.limited_get_log_entries(next, u64::MAX).await?
        && !entries.is_empty()
    {
        for entry in &mut entries {
            let failed = |why: String| io::Error::other(format!("entry {next}: {why}"));
            if entry.log_id.index != next {
                return Err(failed("it is missing in the log".to_owned()));
            }
            if let Payload::Normal(data) = &mut entry.payload {
                let (index, term) = (Revision::new(next), Term::new(*entry.log_id.leader_id));
                *data = Data::of(converter.convert(index, term, data.bytes()).map_err(failed)?);
                if data.bytes().len() > EFFECT_BYTES_MAX {
                    return Err(failed(format!("it changes over {EFFECT_BYTES_MAX} bytes")));
                }
            }
            next += 1;
        }
        let appended = to.blocking_append(entries).await;
        appended.map_err(|error: StorageError<Types>| io::Error::other(error.to_string()))?;
        to.release(next - 1);
    }
    to.save_committed(from.read_committed().await?.max(snapshot)).await
}
