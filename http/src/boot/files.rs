//! The files of images by their SHA-256, as members and relays serve them.
//!
//! | request below `/boot/files` | answer |
//! |---|---|
//! | `GET /FILE` | all of it, verified here as it is sent: a loader verifies nothing |
//! | `GET /FILE/chunks` | the digest and the size of each chunk |
//! | `GET /FILE/N` | one chunk, which the receiver verifies |
//! | `POST /FILE/N` | nothing: it came wrong, so it is verified here, and removed if it is |

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom},
    os::unix::fs::FileExt as _,
    path::PathBuf,
    sync::Arc,
};

use bytes::Bytes;
use futures_util::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, future, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::{Method, body::Frame, header::CONTENT_LENGTH};
use kraken_actors::task;
use kraken_provision::image::blobs::CHUNK_BYTES;
use kraken_types::blob::{Blob, Digest};
use tokio::sync::Semaphore;

use super::{
    Boot,
    listener::{Answer, Response, json, whole},
};
use crate::{
    boot::sendfile::{Download, Extent},
    problem::Problem,
};

/// Bytes that are read of a file at a time.
const READ_BYTES: usize = 32 << 10;
/// Most chunks that are opened or verified at a time, so that small requests find a free thread.
const READERS_MAX: usize = 8;

/// Who has files.
pub(super) trait Source: Send + Sync + 'static {
    /// The chunks of a file.
    fn chunks(&self, file: &Digest) -> impl Future<Output = io::Result<Arc<[Blob]>>> + Send;

    /// In which file of the disk a chunk is, and from which byte on.
    fn locate(
        &self,
        file: &Digest,
        chunk: (usize, &Blob),
    ) -> impl Future<Output = io::Result<(PathBuf, u64)>> + Send;
}

impl Source for Boot {
    async fn chunks(&self, file: &Digest) -> io::Result<Arc<[Blob]>> {
        let (blobs, file) = (self.api.images.blobs.clone(), file.clone());
        Ok(task::spawn_blocking(move || blobs.chunks(&file)).await??.into())
    }

    async fn locate(
        &self,
        file: &Digest,
        (number, _): (usize, &Blob),
    ) -> io::Result<(PathBuf, u64)> {
        Ok((self.api.images.blobs.path(file), number as u64 * CHUNK_BYTES))
    }
}

/// Who finds out whether a chunk is right.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verifier {
    Sender,
    Receiver,
}

/// Answers a request whose path goes on with these segments.
pub(super) async fn answer(source: Arc<impl Source>, method: &Method, segments: &[&str]) -> Answer {
    let missing = || Problem::NoSuchThing("such file of an image".to_owned());
    let (file, rest) = segments.split_first().ok_or_else(missing)?;
    let file = Digest::new(file).ok_or_else(missing)?;
    // Another mirror may have it.
    let absent = |error| Problem::Unavailable(format!("{file} is not here: {error}"));
    let chunks = source.chunks(&file).await.map_err(absent)?;
    match rest {
        [] => {
            let (bytes, parts) = (chunks.iter().map(|chunk| chunk.bytes).sum(), chunks.len());
            let open = move |number: usize| {
                let chunk = (number, chunks[number].clone());
                open(source.clone(), file.clone(), chunk, Verifier::Sender).boxed()
            };
            Ok(response(Download { bytes, parts, open: Arc::new(open) }))
        }
        ["chunks"] => Ok(json(&chunks)),
        [number] => {
            let number: usize = number.parse().map_err(|_| missing())?;
            let chunk = chunks.get(number).ok_or_else(missing)?;
            let by = if method == Method::POST { Verifier::Sender } else { Verifier::Receiver };
            let opened = open(source, file.clone(), (number, chunk.clone()), by).await;
            let extent = opened.map_err(absent)?;
            if method == Method::POST {
                return Ok(whole(""));
            }
            let open = Arc::new(move |_| future::ok(extent.clone()).boxed());
            Ok(response(Download { bytes: chunk.bytes, parts: 1, open }))
        }
        _ => Err(missing()),
    }
}

/// Where the bytes of a chunk are.
async fn open(
    source: Arc<impl Source>,
    file: Digest,
    (number, chunk): (usize, Blob),
    verifier: Verifier,
) -> io::Result<Extent> {
    static READERS: Semaphore = Semaphore::const_new(READERS_MAX);
    let (path, start) = source.locate(&file, (number, &chunk)).await?;
    let _turn = READERS.acquire().await;
    let opened = task::spawn_blocking(move || {
        let mut opened = File::open(&path)?;
        if verifier == Verifier::Sender {
            opened.seek(SeekFrom::Start(start))?;
            if Digest::of((&opened).take(chunk.bytes))? != chunk.digest {
                tracing::warn!(file = %path.display(), "damaged on this disk; fetching it again");
                fs::remove_file(&path)?;
                return Err(io::Error::other("it was damaged"));
            }
        }
        Extent::load(opened, start..start + chunk.bytes)
    });
    opened.await?
}

/// The bytes of a part of a file, piece by piece.
fn pieces(Extent(file, range): Extent) -> impl Stream<Item = io::Result<Bytes>> {
    stream::iter(range.clone().step_by(READ_BYTES)).then(move |start| {
        let left = usize::try_from(range.end - start).unwrap_or(READ_BYTES);
        let (file, mut piece) = (file.clone(), vec![0; left.min(READ_BYTES)]);
        let read = move || file.read_exact_at(&mut piece, start).map(|()| Bytes::from(piece));
        async { task::spawn_blocking(read).await? }
    })
}

/// The listener sends the download itself if it can, and otherwise the body.
fn response(download: Download) -> Response {
    let open = download.open.clone();
    let parts = stream::iter(0..download.parts).then(move |number| open(number));
    let frames = parts.map_ok(pieces).try_flatten().map_ok(Frame::data);
    let mut response = Response::new(BodyExt::boxed_unsync(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_LENGTH, download.bytes.into());
    response.extensions_mut().insert(download);
    response
}
