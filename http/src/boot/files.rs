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
    path::PathBuf,
    sync::Arc,
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::{Method, body::Frame, header::CONTENT_LENGTH};
use kraken_actors::task;
use kraken_provision::image::blobs::CHUNK_BYTES;
use kraken_types::blob::{Blob, Digest};
use tokio::io::AsyncReadExt as _;
use tokio_util::io::ReaderStream;

use super::{
    Boot,
    listener::{Answer, Response, json, whole},
};
use crate::{boot::sendfile::Extent, problem::Problem};

/// Bytes that are read of a file at a time.
const READ_BYTES: usize = 128 << 10;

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

    /// A file of the disk was damaged, and is removed.
    fn lost(&self) {}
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

    fn lost(&self) {
        self.api.images.repair();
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
            let bytes = chunks.iter().map(|chunk| chunk.bytes).sum();
            let all = stream::iter(0..chunks.len()).then(move |number| {
                open(
                    source.clone(),
                    file.clone(),
                    (number, chunks[number].clone()),
                    Verifier::Sender,
                )
            });
            Ok(streamed(bytes, all.map_ok(|(bytes, _)| bytes).try_flatten()))
        }
        ["chunks"] => Ok(json(&chunks)),
        [number] => {
            let number: usize = number.parse().map_err(|_| missing())?;
            let chunk = chunks.get(number).ok_or_else(missing)?;
            let by = if method == Method::POST { Verifier::Sender } else { Verifier::Receiver };
            let opened = open(source, file.clone(), (number, chunk.clone()), by).await;
            let (bytes, extent) = opened.map_err(absent)?;
            let mut response =
                if method == Method::POST { whole("") } else { streamed(chunk.bytes, bytes) };
            if let Some(extent) = extent {
                response.extensions_mut().insert(extent);
            }
            Ok(response)
        }
        _ => Err(missing()),
    }
}

/// The bytes of a chunk, and where they are.
async fn open(
    source: Arc<impl Source>,
    file: Digest,
    (number, chunk): (usize, Blob),
    verifier: Verifier,
) -> io::Result<(impl Stream<Item = io::Result<Bytes>>, Option<Extent>)> {
    let (path, start) = source.locate(&file, (number, &chunk)).await?;
    let bytes = chunk.bytes;
    let opened = task::spawn_blocking(move || {
        let mut opened = File::open(&path)?;
        opened.seek(SeekFrom::Start(start))?;
        if verifier == Verifier::Sender {
            if Digest::of((&opened).take(bytes))? != chunk.digest {
                tracing::warn!(file = %path.display(), "damaged on this disk; fetching it again");
                fs::remove_file(&path)?;
                source.lost();
                return Err(io::Error::other("it was damaged"));
            }
            opened.seek(SeekFrom::Start(start))?;
        }
        Ok((Extent::load(&opened, start..start + bytes).ok(), opened))
    });
    let (extent, opened) = opened.await??;
    Ok((
        ReaderStream::with_capacity(tokio::fs::File::from_std(opened).take(bytes), READ_BYTES),
        extent,
    ))
}

fn streamed(bytes: u64, parts: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> Response {
    let mut response =
        Response::new(BodyExt::boxed_unsync(StreamBody::new(parts.map_ok(Frame::data))));
    response.headers_mut().insert(CONTENT_LENGTH, bytes.into());
    response
}
