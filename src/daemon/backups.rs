//! Saves a backup at each interval, verifies it, and only then deletes the oldest ones.

mod blobs;
mod series;

use std::{
    fs::{self, DirBuilder, File},
    io::{BufReader, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use kraken_actors::{
    quorum::{Consistency, Quorum},
    task,
};
use kraken_engine::model::id::Name;
use kraken_http::backup_metrics;
use kraken_os::atomic_file::Fresh;
use rustix::fs::Access;
use tokio::{
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};

pub(super) use self::blobs::BackedUp;
use self::series::Series;
use crate::config::Config;

/// How long after its start a member without a backup saves the first, at most.
const FIRST_AFTER: Duration = Duration::from_mins(10);
/// How often the schedule is checked, and a failed backup repeated, at least.
const CHECK_EVERY: Duration = Duration::from_mins(1);
/// How long the quorum may take to begin a backup.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(30);
/// A backup that takes longer is reported as failed, until it ends.
const HANGS_AFTER: Duration = Duration::from_mins(10);
/// A backup leaves so many bytes free on the file system of the data folder.
const RESERVE_BYTES: u64 = 256 << 20;

#[derive(Clone)]
struct Backups {
    member: Name,
    data: PathBuf,
    folder: PathBuf,
    every: Duration,
    keep: usize,
}

/// Starts the schedule, unless the configuration turns it off.
pub(super) fn start(config: &Config, member: &Name, quorum: Arc<dyn Quorum>) {
    let Some(every) = config.backup.every() else { return };
    backup_metrics::scheduled(every);
    let (data, keep) = (config.node.data.clone(), config.backup.keep as usize);
    let backups =
        Backups { member: member.clone(), folder: config.backup.folder(&data), data, every, keep };
    task::spawn(async move {
        let first = Instant::now() + every.min(FIRST_AFTER);
        let patience = every.clamp(2 * QUORUM_TIMEOUT, HANGS_AFTER);
        loop {
            // A save that hangs is not started again: each would keep a thread.
            let mut saving = pin!(backups.save_if_due(&*quorum, first));
            let result = loop {
                match timeout(patience, &mut saving).await {
                    Ok(result) => break result,
                    Err(_) => backups.report(Err(anyhow!("the backup folder does not answer"))),
                }
            };
            backups.report(result);
            sleep(every.min(CHECK_EVERY)).await;
        }
    });
}

/// Runs disk work on a thread of its own, so that a hung network file system does not hold up the
/// end of the process.
async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (done, result) = oneshot::channel();
    std::thread::Builder::new().name("backup".to_owned()).spawn(|| drop(done.send(work())))?;
    result.await?
}

impl Backups {
    fn report(&self, result: Result<()>) {
        let failure = result.err().map(|it| format!("{it:#}"));
        if let Some(why) = &failure {
            tracing::error!(folder = %self.folder.display(), "no backup was saved: {why}");
        }
        backup_metrics::checked(failure);
    }

    async fn save_if_due(&self, quorum: &dyn Quorum, first: Instant) -> Result<()> {
        let (folder, now) = (self.folder.clone(), SystemTime::now());
        let names = on_thread(move || {
            check_writable(&folder)?;
            let entries = fs::read_dir(folder).into_iter().flatten().flatten();
            Ok(entries.filter_map(|it| it.file_name().into_string().ok()).collect::<Vec<_>>())
        });
        let names = names.await?;
        let Some(cluster) = quorum.status().cluster else { return Ok(()) };
        let series = Series::of((cluster, quorum.epoch()), &self.member, &names, now);
        backup_metrics::saved(series.newest());
        if series.newest().map_or(Instant::now() < first, |it| now < it + self.every) {
            return Ok(());
        }
        let pieces = timeout(QUORUM_TIMEOUT, quorum.backup(Consistency::Linearizable)).await;
        let (pieces, this) = (pieces.context("the quorum did not answer")??, self.clone());
        on_thread(move || this.save(&series, pieces)).await?;
        backup_metrics::saved(Some(now));
        Ok(())
    }

    fn save(&self, series: &Series, mut pieces: mpsc::Receiver<Bytes>) -> Result<()> {
        // Only the last folder is created: a missing parent may be a disk that is not mounted.
        if !self.folder.is_dir() {
            DirBuilder::new()
                .mode(0o700)
                .create(&self.folder)
                .context("cannot create the folder")?;
        }
        let (part, file) = (self.folder.join(series.part()), self.folder.join(series.next()));
        let fresh = Fresh::at(&part, 0o600).context("cannot write to the folder")?;
        let shares_disk = fs::metadata(&self.data)?.dev() == fresh.file().metadata()?.dev();
        while let Some(piece) = pieces.blocking_recv() {
            ensure!(
                !shares_disk || free_bytes(&self.folder)? > RESERVE_BYTES,
                "the log needs the last {} MiB of this disk; free space, or set backup.folder",
                RESERVE_BYTES >> 20
            );
            fresh.file().write_all(&piece)?;
        }
        let written = fresh.close(true)?;
        let header = kraken_raft::verify(BufReader::new(File::open(&part)?))?.header;
        ensure!(header.epoch == series.epoch, "the cluster was restored meanwhile");
        written.rename(&file, true)?;
        tracing::info!(file = %file.display(), revision = %header.revision, "saved a backup");
        if header.missing_blobs > 0 {
            tracing::warn!(missing = header.missing_blobs, "it lacks blobs that this member lacks");
        }
        for old in series.expired(self.keep) {
            if let Err(error) = fs::remove_file(self.folder.join(old)) {
                tracing::warn!(%error, file = old, "cannot delete an old backup");
            }
        }
        Ok(())
    }
}

/// Finds a mistyped or missing folder before a backup is due.
fn check_writable(folder: &Path) -> Result<()> {
    let parent = folder.parent().filter(|it| !it.as_os_str().is_empty());
    let needed = if folder.is_dir() { folder } else { parent.unwrap_or(Path::new(".")) };
    rustix::fs::access(needed, Access::WRITE_OK)
        .with_context(|| format!("cannot write to {}", needed.display()))
}

fn free_bytes(folder: &Path) -> Result<u64> {
    let space = rustix::fs::statvfs(folder)?;
    Ok(space.f_bavail.saturating_mul(space.f_frsize))
}
