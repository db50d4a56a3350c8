//! Sync frames over TCP: length-delimited, bounded, one writer task a connection.

mod compression;
mod keepalive;
mod writer;

use bytes::BytesMut;
use futures_util::StreamExt;
use kraken_engine::fleet::sync::{self, FRAME_BYTES_MAX, FrameError, frame::Frame};
use kraken_tls::Stream;
use tokio::io::ReadHalf;
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

pub(crate) use self::writer::FrameWriter;

/// What the buffers of a connection begin with: most carry heartbeats only.
const BUFFER_BYTES: usize = 256;
/// Room for a heartbeat and more, so that one read tells that nothing follows.
const ROOM_BYTES_MIN: usize = 64;

/// The reading half of a connection.
pub(crate) struct FrameReader {
    frames: FramedRead<ReadHalf<Stream>, LengthDelimitedCodec>,
}

/// A frame could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// The connection failed.
    #[error("the connection failed")]
    Connection(#[source] std::io::Error),
    /// What came is not a frame.
    #[error("the received data is not a frame")]
    Frame(#[source] FrameError),
    /// A compressed frame is damaged or too large.
    #[error("cannot decompress a frame")]
    Compression(#[source] std::io::Error),
}

/// Splits a connection and starts its writer on a worker thread, where no actor holds it up.
pub(crate) fn split(stream: Stream) -> (FrameReader, FrameWriter) {
    let (read, write) = tokio::io::split(stream);
    let codec = LengthDelimitedCodec::builder().max_frame_length(FRAME_BYTES_MAX).new_codec();
    let frames = FramedRead::with_capacity(read, codec, BUFFER_BYTES);
    (FrameReader { frames }, FrameWriter::start(write))
}

impl FrameReader {
    /// The next frame and its size in bytes, the length before it included; `None` at the end of
    /// the connection. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<(Frame, u64)>, ReadError> {
        let Some(bytes) = self.next_encoded().await? else { return Ok(None) };
        Ok(Some((Self::decode(&bytes)?, bytes.len() as u64 + 4)))
    }

    /// The next frame as it was sent, for [`Self::decode`]. Cancel safe.
    pub(crate) async fn next_encoded(&mut self) -> Result<Option<BytesMut>, ReadError> {
        // Frames use the buffer up, and the codec would go on with room for a length only: three
        // reads for each frame. To reserve more would keep the buffer of a large frame for ever.
        let buffer = self.frames.read_buffer_mut();
        if buffer.is_empty() && buffer.capacity() < ROOM_BYTES_MIN {
            *buffer = BytesMut::with_capacity(BUFFER_BYTES);
        }
        self.frames.next().await.transpose().map_err(ReadError::Connection)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Frame, ReadError> {
        let plain = compression::is_compressed(bytes).then(|| compression::decompress(bytes));
        let plain = plain.transpose().map_err(ReadError::Compression)?;
        sync::decode(plain.as_deref().unwrap_or(bytes)).map_err(ReadError::Frame)
    }
}
