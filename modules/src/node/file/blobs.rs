//! Fetches the blobs that files name into the module's folder, and verifies them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use kraken_actors::{
    module::{ObjectView, reach::Members},
    task,
};
use kraken_engine::model::{blob::BlobRef, mutex::lock};
use nix::fcntl::OFlag;
use tokio::time::sleep;

use crate::sha256;

/// Where blobs are, below the module's folder.
pub(super) const FOLDER: &str = "blobs";
/// How many blobs are fetched at a time.
const DOWNLOADS_MAX: usize = 4;
/// How long a piece is asked for again. A member may still be fetching it from another.
const PATIENCE: Duration = Duration::from_secs(12);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long a blob is kept that Cfg no longer names. A node that is cut off needs it to go back.
const UNNAMED_MAX: Duration = Duration::from_hours(1);
const COLLECT_INTERVAL: Duration = Duration::from_mins(1);
/// Most files whose digests are remembered.
const DIGESTS_MAX: usize = 65_536;
/// A file that changed more recently could change again without getting another timestamp.
pub(super) const TIMESTAMP_GRANULARITY: Duration = Duration::from_millis(20);

/// Device, inode, size and time of the last change.
type Version = (u64, u64, u64, Duration);

/// The SHA-256 of a regular file, which is read only if it has changed. Blocks.
pub(super) fn digest(path: &Path) -> io::Result<String> {
    static DIGESTS: Mutex<BTreeMap<Version, String>> = Mutex::new(BTreeMap::new());
    let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
    let file = File::options().read(true).custom_flags(flags).open(path)?;
    let it = file.metadata()?;
    let nanos = it.ctime_nsec().try_into().unwrap_or_default();
    let changed = Duration::new(it.ctime().unsigned_abs(), nanos);
    let version = (it.dev(), it.ino(), it.len(), changed);
    if let Some(known) = lock(&DIGESTS).get(&version) {
        return Ok(known.clone());
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let digest = sha256::checksum(io::Read::take(file, it.len()))?;
    if changed.abs_diff(now) > TIMESTAMP_GRANULARITY {
        let mut known = lock(&DIGESTS);
        if known.len() >= DIGESTS_MAX {
            known.clear();
        }
        known.insert(version, digest.clone());
    }
    Ok(digest)
}

/// The blobs of a node. Each is a file with the name of its digest.
pub(super) struct Blobs {
    folder: PathBuf,
    /// A blob always takes the same one, so that it is fetched only once.
    lanes: [tokio::sync::Mutex<()>; DOWNLOADS_MAX],
    collected_at: Mutex<Instant>,
    /// Since when Cfg has not named a file.
    unnamed: Mutex<BTreeMap<PathBuf, Instant>>,
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    task::spawn_blocking(work).await.map_err(|it| it.to_string())?.map_err(|it| it.to_string())
}

impl Blobs {
    pub(super) fn new(data: &Path) -> Self {
        let (lanes, unnamed) = <_>::default();
        Self { folder: data.join(FOLDER), lanes, unnamed, collected_at: Instant::now().into() }
    }

    /// Returns when a verified copy is in the folder. A download outlives its attempt.
    pub(super) async fn fetch(
        self: &Arc<Self>,
        members: Members,
        file: String,
        blob: BlobRef,
    ) -> Result<(), String> {
        let (blobs, name) = (self.clone(), format!("{:.12}", blob.sha256));
        let fetched = task::spawn(async move {
            if blobs.holds(&blob).await {
                return Ok(());
            }
            let since = Instant::now();
            let lane = blob.sha256.bytes().map(usize::from).sum::<usize>() % DOWNLOADS_MAX;
            let _turn = blobs.lanes[lane].lock().await;
            if blobs.holds(&blob).await {
                Ok(())
            } else {
                blobs.download(&members, &file, &blob, since).await
            }
        });
        let fetched = fetched.await.unwrap_or_else(|error| Err(error.to_string()));
        fetched.map_err(|why| {
            format!("the file is unchanged, because blob {name} is unavailable: {why}")
        })
    }

    async fn holds(&self, blob: &BlobRef) -> bool {
        let (path, bytes) = (self.folder.join(&blob.sha256), blob.bytes);
        let found = blocking(move || Ok((fs::metadata(&path)?.len(), digest(&path)?))).await;
        found.is_ok_and(|it| it.0 == bytes && it.1 == blob.sha256)
    }

    /// Continues where an earlier download has ended. The wait for its turn counts towards
    /// [`PATIENCE`], so that unavailable blobs do not hold up others for long.
    async fn download(
        &self,
        members: &Members,
        file: &str,
        blob: &BlobRef,
        mut since: Instant,
    ) -> Result<(), String> {
        let (folder, path) = (self.folder.clone(), self.folder.join(&blob.sha256));
        let (part, opened) = (path.with_extension("part"), path.with_extension("part"));
        let (output, mut held) = blocking(move || {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
            let output = File::options().create(true).append(true).mode(0o600).open(opened)?;
            let held = output.metadata()?.len();
            Ok((Arc::new(output), held))
        })
        .await?;
        while held < blob.bytes {
            let from = usize::try_from(held).map_err(|it| it.to_string())?;
            match members.blob(file, blob, from).await {
                Ok(piece) if piece.is_empty() => break,
                Ok(piece) => {
                    (held, since) = (held + piece.len() as u64, Instant::now());
                    let output = output.clone();
                    blocking(move || (&*output).write_all(&piece)).await?;
                }
                Err(error) if since.elapsed() > PATIENCE => return Err(error.to_string()),
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
        let blob = blob.clone();
        blocking(move || {
            if held == blob.bytes && digest(&part)? == blob.sha256 {
                return fs::rename(part, path);
            }
            fs::remove_file(part)?;
            Err(io::Error::other("what the member sent does not match its SHA-256 and size"))
        })
        .await
    }

    /// Removes the blobs that the node has not named for some time.
    pub(super) fn collect(self: &Arc<Self>, node: &Arc<ObjectView>) {
        let mut collected_at = lock(&self.collected_at);
        if collected_at.elapsed() < COLLECT_INTERVAL {
            return;
        }
        *collected_at = Instant::now();
        let (blobs, node) = (self.clone(), node.clone());
        task::spawn_blocking(move || {
            let Ok(entries) = fs::read_dir(&blobs.folder) else { return };
            let named: BTreeSet<PathBuf> =
                BlobRef::all(&node.cfg).map(|it| blobs.folder.join(it.sha256)).collect();
            let paths = entries.flatten().map(|it| it.path());
            let mut unnamed = lock(&blobs.unnamed);
            let before = std::mem::take(&mut *unnamed);
            for path in paths.filter(|it| !named.contains(&it.with_extension(""))) {
                let since = before.get(&path).copied().unwrap_or_else(Instant::now);
                if since.elapsed() < UNNAMED_MAX || fs::remove_file(&path).is_err() {
                    unnamed.insert(path, since);
                }
            }
        });
    }
}
