//! Images as objects: each names its files, which all members are to hold. What a member lacks it
//! fetches from the others, piece by piece; what neither Cfg nor the history names it removes. So
//! whoever goes back to an older revision finds the image that it names. The same holds for the
//! blobs that the files of nodes and profiles name.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use kraken_actors::quorum::{Consistency, Quorum, QuorumError, Records, read};
use kraken_engine::{
    model::{
        blob::BlobRef,
        id::{Name, Revision},
        inherit::PROFILE_KIND,
        manifest::NODE_KIND,
        object::{Object, ObjectRef},
    },
    store::Store,
};
use kraken_provision::image::blobs::Blobs;
pub use kraken_provision::image::object::{IMAGE_KIND, Image};
use kraken_types::blob::{Blob, Digest};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::{api::Api, problem::Problem, wire::offload::offload};

/// How often is looked whether there are other images.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// How often the disk is checked for missing files, and other members are asked for them.
const AGAIN_AFTER: Duration = Duration::from_secs(3);
/// How often the history is read for images that are still named.
const COLLECT_INTERVAL: Duration = Duration::from_hours(1);
/// How long another member may take for a piece.
const PIECE_TIMEOUT: Duration = Duration::from_secs(30);

/// The images that a member knows, also removed ones as long as the history has them. Cheap to
/// clone; all clones are one.
#[derive(Debug, Clone)]
pub struct Images {
    /// Their files.
    pub(crate) blobs: Blobs,
    known: Arc<Mutex<BTreeMap<Name, Image>>>,
    missing: Arc<AtomicUsize>,
}

impl Images {
    /// None yet; with files in that folder.
    pub fn new(blobs: Blobs) -> Self {
        Self { blobs, known: Arc::default(), missing: Arc::default() }
    }

    /// How many files this member lacks that it could not fetch from another.
    pub(crate) fn missing(&self) -> usize {
        self.missing.load(Ordering::Relaxed)
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<Name, Image>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An image by its name: one of Cfg, or else one of the history.
    pub(crate) fn find(&self, store: &Store, name: &Name) -> Option<Image> {
        let object = store.find(&ObjectRef::of_fleet(IMAGE_KIND, name.clone()));
        let image = object.and_then(|object| Image::of(&object.cfg));
        image.or_else(|| self.known().get(name).cloned())
    }

    /// Has this member hold what images name, until the token is cancelled.
    pub async fn keep(self, api: Api, shutdown: CancellationToken) {
        shutdown.run_until_cancelled(self.keep_on(&api)).await;
    }

    async fn keep_on(&self, api: &Api) {
        let (mut seen, mut collect_at, mut check_at) = (None, Instant::now(), Instant::now());
        // The blobs of files, also of those that only the history has: a rollback needs them.
        let mut sources = BTreeSet::new();
        loop {
            sleep(LOOK_INTERVAL).await;
            if Instant::now() >= collect_at {
                let collected = self.collect(&*api.quorum).await;
                // Without a quorum nobody knows what is named.
                let after = if collected.is_ok() { COLLECT_INTERVAL } else { AGAIN_AFTER };
                collect_at = Instant::now() + after;
                if let Ok(all) = collected {
                    (sources, seen) = (all, None);
                }
            }
            let revision = api.quorum.status().revision;
            if seen != Some(revision) {
                let Ok((images, blobs)) = named(&*api.quorum, Consistency::Stale, false).await
                else {
                    continue;
                };
                self.known().extend(images);
                sources.extend(blobs);
                seen = Some(revision);
            } else if Instant::now() < check_at {
                continue;
            }
            let Ok(lacking) = self.lacking(&sources).await else { continue };
            let missing = self.fetch_all(lacking.iter(), api).await;
            self.missing.store(missing, Ordering::Relaxed);
            check_at = Instant::now() + AGAIN_AFTER;
            if missing > 0 {
                sleep(AGAIN_AFTER).await;
            }
        }
    }

    /// What is not on the disk, of sources and of the known images. Sources come first: nodes are
    /// waiting for them, and an image may take minutes.
    async fn lacking(&self, sources: &BTreeSet<BlobRef>) -> Result<Vec<Blob>, Problem> {
        let mut all: Vec<Blob> = sources.iter().filter_map(blob_of).collect();
        all.extend(self.known().values().flat_map(Image::files).cloned());
        if all.is_empty() {
            return Ok(all);
        }
        let blobs = self.blobs.clone();
        offload(move || all.into_iter().filter(|it| !blobs.holds(it)).collect()).await
    }

    /// Learns which images are named by anything that is remembered, and removes all other files.
    /// Returns the blobs that files name.
    async fn collect(&self, quorum: &dyn Quorum) -> Result<BTreeSet<BlobRef>, QuorumError> {
        // The objects first: what is removed meanwhile is then in the history.
        let (now, mut sources) = named(quorum, Consistency::Linearizable, true).await?;
        let (history, images) = (history(quorum).await?, self.clone());
        let collected = offload(move || {
            let mut known = BTreeMap::new();
            history.each(&mut |record| {
                let before = record.changes.iter().filter_map(|change| change.before.as_ref());
                sources.extend(before.clone().flat_map(|it| BlobRef::all(&it.cfg)));
                known.extend(before.filter_map(image_of));
                ControlFlow::Continue(())
            })?;
            known.extend(now);
            let files = known.values().flat_map(Image::files);
            let mut files: BTreeSet<Digest> = files.map(|blob| blob.digest.clone()).collect();
            files.extend(sources.iter().filter_map(|it| Digest::new(&it.sha256)));
            *images.known() = known;
            match images.blobs.collect(&files) {
                Ok(0) => {}
                Ok(gone) => tracing::info!(gone, "removed files that nothing names"),
                Err(error) => tracing::warn!(%error, "cannot remove image files"),
            }
            Ok::<_, QuorumError>(sources)
        });
        collected.await.map_err(|problem| QuorumError::Unavailable(problem.to_string()))?
    }

    /// Fetches the files that this member lacks, and returns how many it could not get.
    async fn fetch_all(&self, blobs: impl Iterator<Item = &Blob>, api: &Api) -> usize {
        let mut missing = 0;
        for blob in blobs {
            if self.blobs.holds(blob) {
                continue;
            }
            let members = api.quorum.status().members;
            let others = members.into_iter().filter(|member| member.name != api.node);
            let mut is_held = false;
            for other in others {
                match self.fetch(blob, &other.http, api).await {
                    Ok(()) => {
                        tracing::info!(file = %blob.digest, from = %other.name, "fetched");
                        is_held = true;
                        break;
                    }
                    Err(why) => {
                        tracing::debug!(file = %blob.digest, from = %other.name, %why, "not here");
                    }
                }
            }
            missing += usize::from(!is_held);
        }
        missing
    }

    /// Fetches the rest of a file from another member. Each piece is added where the last one has
    /// ended, whoever had it.
    async fn fetch(&self, blob: &Blob, member: &str, api: &Api) -> Result<(), String> {
        let client = api.client_of(member, PIECE_TIMEOUT).map_err(|error| error.to_string())?;
        let mut held = self.add(blob, 0, Vec::new()).await?;
        while held < blob.bytes {
            let path = format!("/v1/blobs/{}?from={held}", blob.digest);
            let piece = client.raw_get(&path).await.map_err(|error| error.to_string())?.body;
            if piece.is_empty() {
                return Err(format!("{member} has {held} of {} bytes", blob.bytes));
            }
            held = self.add(blob, held, piece.into()).await?;
        }
        Ok(())
    }

    async fn add(&self, blob: &Blob, at: u64, piece: Vec<u8>) -> Result<u64, String> {
        let (blobs, blob) = (self.blobs.clone(), blob.clone());
        let added = offload(move || blobs.add(&blob, at, &piece)).await;
        added.map_err(|problem| problem.to_string())?.map_err(|refused| refused.to_string())
    }
}

/// An object as an image, with its name.
fn image_of(object: &Arc<Object>) -> Option<(Name, Image)> {
    let is_image = object.key.kind.as_str() == IMAGE_KIND && object.key.namespace.is_none();
    Some((object.key.name.clone(), Image::of(&object.cfg).filter(|_| is_image)?))
}

/// The image that was added last.
pub(crate) fn newest(store: &Store) -> Option<(Name, Image)> {
    store.of_kind(IMAGE_KIND).max_by_key(|image| image.uid).and_then(image_of)
}

/// The blob of a file, as the store has it.
pub(crate) fn blob_of(named: &BlobRef) -> Option<Blob> {
    Some(Blob { digest: Digest::new(&named.sha256)?, bytes: named.bytes })
}

/// The images that Cfg has, and the blobs of its files. `with_held` adds those of the earlier Cfg
/// on which a rollout holds nodes, which may be older than the history.
async fn named(
    quorum: &dyn Quorum,
    consistency: Consistency,
    with_held: bool,
) -> Result<(BTreeMap<Name, Image>, BTreeSet<BlobRef>), QuorumError> {
    let store = read(quorum, consistency, |store| Box::new(store.clone())).await?;
    let named = offload(move || named_by(&store, with_held));
    named.await.map_err(|problem| QuorumError::Unavailable(problem.to_string()))
}

/// The same of a store. Blocks.
fn named_by(store: &Store, with_held: bool) -> (BTreeMap<Name, Image>, BTreeSet<BlobRef>) {
    let objects = store.of_kind(PROFILE_KIND).chain(store.of_kind(NODE_KIND));
    let mut blobs: BTreeSet<_> = objects.flat_map(|it| BlobRef::all(&it.cfg)).collect();
    for node in store.of_kind(NODE_KIND).take_while(|_| with_held) {
        blobs.extend(BlobRef::all(&store.enforced(node).cfg));
    }
    (store.of_kind(IMAGE_KIND).filter_map(image_of).collect(), blobs)
}

/// The files that a store needs, each once. Blocks.
pub fn needed_by(store: &Store) -> Vec<Blob> {
    let (images, sources) = named_by(store, true);
    let all = images.values().flat_map(Image::files).cloned();
    let all = all.chain(sources.iter().filter_map(blob_of));
    let once: BTreeSet<_> = all.map(|it| (it.digest, it.bytes)).collect();
    once.into_iter().map(|(digest, bytes)| Blob { digest, bytes }).collect()
}

/// All that is remembered.
async fn history(quorum: &dyn Quorum) -> Result<Box<dyn Records>, QuorumError> {
    match quorum.history(Revision::default()).await {
        Err(QuorumError::Gone { horizon }) => quorum.history(horizon).await,
        records => records,
    }
}
