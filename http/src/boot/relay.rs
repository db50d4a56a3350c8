//! The files of images on a relay: each chunk is fetched once, however many machines ask for it,
//! and kept until none has for a day.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use kraken_actors::task;
use kraken_provision::{image::blobs::Blobs, protocol::Mirrors};
use kraken_types::blob::{Blob, Digest};
use tokio::{net::TcpListener, sync::Mutex};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    files::{self, Source},
    listener::{self, Answer, Request},
};
use crate::problem::Problem;

/// Chunks that are fetched at a time.
const FETCHES_MAX: usize = 16;
/// Files whose lists of chunks are remembered; at the bound all are forgotten.
const LISTS_MAX: usize = 256;
/// How often chunks are removed that nobody has asked for.
const COLLECT_INTERVAL: Duration = Duration::from_hours(1);

/// What serves the files of images to the machines of a rack.
pub struct Relay {
    upstream: Mirrors,
    chunks: Blobs,
    lists: Mutex<BTreeMap<Digest, Arc<[Blob]>>>,
    /// A chunk is fetched under the lock that its digest chooses, which holds the mirror to ask.
    fetches: [Mutex<usize>; FETCHES_MAX],
}

impl Relay {
    /// Fetches from members or other relays into a folder.
    pub fn new(upstream: Mirrors, chunks: Blobs) -> Self {
        // Each begins with another mirror, so that all of them share the load.
        Self { upstream, chunks, lists: Mutex::default(), fetches: std::array::from_fn(Mutex::new) }
    }

    /// Serves until it is dropped.
    pub async fn serve(self, listener: TcpListener) {
        let (chunks, relay) = (self.chunks.clone(), Arc::new(self));
        let collecting = async {
            loop {
                let chunks = chunks.clone();
                if let Ok(Err(error)) =
                    task::spawn_blocking(move || chunks.collect(&BTreeSet::new())).await
                {
                    tracing::warn!(%error, "cannot remove image chunks");
                }
                tokio::time::sleep(COLLECT_INTERVAL).await;
            }
        };
        tokio::join!(
            listener::serve(listener, move |request| relay.clone().answer(request)),
            collecting
        );
    }

    async fn answer(self: Arc<Self>, request: Request) -> Answer {
        match listener::segments(&request).as_slice() {
            ["files", rest @ ..] => files::answer(self, request.method(), rest).await,
            _ => Err(Problem::NoSuchThing("such resource on a relay: use a member".to_owned())),
        }
    }

    async fn holds(&self, chunk: &Blob) -> io::Result<bool> {
        let (chunks, chunk) = (self.chunks.clone(), chunk.clone());
        task::spawn_blocking(move || chunks.renew(&chunk)).await?
    }

    async fn fetch(&self, file: &Digest, (number, chunk): (usize, &Blob)) -> io::Result<()> {
        let [lot, ..] = xxh3_64(chunk.digest.as_str().as_bytes()).to_le_bytes();
        let mut mirror = self.fetches[usize::from(lot) % FETCHES_MAX].lock().await;
        if self.holds(chunk).await? {
            return Ok(());
        }
        let fetched = self.upstream.chunk(file, (number, chunk), &mut mirror).await;
        let bytes = fetched.map_err(io::Error::other)?.bytes;
        let (chunks, chunk) = (self.chunks.clone(), chunk.clone());
        task::spawn_blocking(move || chunks.add(&chunk, 0, &bytes))
            .await?
            .map_err(io::Error::other)?;
        tracing::debug!(%file, number, "fetched a chunk");
        Ok(())
    }
}

impl Source for Relay {
    async fn chunks(&self, file: &Digest) -> io::Result<Arc<[Blob]>> {
        if let Some(list) = self.lists.lock().await.get(file) {
            return Ok(list.clone());
        }
        let list: Arc<[Blob]> = self.upstream.chunks(file).await.map_err(io::Error::other)?.into();
        let mut lists = self.lists.lock().await;
        if lists.len() >= LISTS_MAX {
            lists.clear();
        }
        lists.insert(file.clone(), list.clone());
        Ok(list)
    }

    async fn locate(
        &self,
        file: &Digest,
        (number, chunk): (usize, &Blob),
    ) -> io::Result<(PathBuf, u64)> {
        if !self.holds(chunk).await? {
            let fetched = self.fetch(file, (number, chunk)).await;
            fetched.inspect_err(|error| tracing::warn!(%error, "cannot fetch a chunk"))?;
        }
        Ok((self.chunks.path(&chunk.digest), 0))
    }
}
