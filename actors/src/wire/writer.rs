//! The writing half of a connection. A task writes what waits; a heartbeat that finds nothing
//! waiting is written by who sends it, since waking the task would cost more than that.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::Bytes;
use kraken_engine::fleet::sync::{self, FRAME_BYTES_MAX, FrameError, frame::Frame};
use kraken_tls::Stream;
use tokio::{
    io::{AsyncWrite, WriteHalf},
    sync::Notify,
};
use tokio_util::io::poll_write_buf;

use super::{compression, keepalive::Keepalive};
use crate::task;

/// Bytes that wait to be written to one connection, the length before each frame included. The
/// protocol bounds what is on the way, so that a full queue means that the other side reads late or
/// not at all. One frame of [`FRAME_BYTES_MAX`] fits.
const WRITE_QUEUE_BYTES: usize = 2 * FRAME_BYTES_MAX;
/// Frames that wait to be written to one connection.
const WRITE_QUEUE_FRAMES: usize = 16_384;
/// A frame could not be queued for writing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    /// The other side does not read.
    #[error("{WRITE_QUEUE_BYTES} bytes are queued: the peer has stopped reading")]
    Full,
    /// The connection is gone.
    #[error("the connection is closed")]
    Closed,
    /// The frame does not encode.
    #[error("cannot encode the frame")]
    Frame(#[source] FrameError),
}

/// Dropping the last clone ends the connection once all is written.
#[derive(Clone)]
pub(crate) struct FrameWriter(Arc<Sender>);

struct Sender(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    /// Told when there may be room again, or never will be.
    room: Notify,
}

struct Queue {
    /// None after an error.
    half: Option<WriteHalf<Stream>>,
    writing: Bytes,
    /// What comes next, and how many frames that is.
    waiting: (Vec<u8>, usize),
    keepalive: Keepalive,
    task: Waker,
    has_sender: bool,
}

impl Queue {
    fn bytes(&self) -> usize {
        self.writing.len() + self.waiting.0.len()
    }

    fn push(&mut self, frame: &[u8]) -> Result<(), WriteError> {
        self.half.as_ref().ok_or(WriteError::Closed)?;
        let length = u32::try_from(frame.len()).map_err(|_| WriteError::Full)?.to_be_bytes();
        let size = length.len() + frame.len();
        if self.bytes() + size > WRITE_QUEUE_BYTES || self.waiting.1 == WRITE_QUEUE_FRAMES {
            return Err(WriteError::Full);
        }
        self.waiting.0.reserve(size);
        self.waiting.0.extend_from_slice(&length);
        self.waiting.0.extend_from_slice(frame);
        self.waiting.1 += 1;
        Ok(())
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut half = Pin::new(self.half.as_mut().ok_or(io::ErrorKind::NotConnected)?);
        loop {
            if self.writing.is_empty() {
                self.writing = std::mem::take(&mut self.waiting).0.into();
            }
            if self.writing.is_empty() {
                return half.poll_flush(context);
            }
            if ready!(poll_write_buf(half.as_mut(), context, &mut self.writing))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
    }

    /// Ready when all is written, or nothing can be any more.
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Err(error) = ready!(self.poll_write(context)) {
            tracing::debug!(%error, "cannot write to a sync connection");
            self.half = None;
            context.waker().wake_by_ref();
        }
        Poll::Ready(())
    }
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn poll_task(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut queue = self.queue();
        queue.task.clone_from(context.waker());
        while let Poll::Ready(frame) = queue.keepalive.poll_due(context) {
            // Who does not read misses nothing.
            drop(sync::encode(&frame).map(|bytes| queue.push(&bytes)));
        }
        let drained = queue.poll_drain(context);
        self.room.notify_waiters();
        if queue.has_sender && queue.half.is_some() { Poll::Pending } else { drained }
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        let mut queue = self.0.queue();
        queue.has_sender = false;
        queue.keepalive.stop();
        queue.task.wake_by_ref();
    }
}

impl FrameWriter {
    pub(super) fn start(half: WriteHalf<Stream>) -> Self {
        let queue = Mutex::new(Queue {
            half: Some(half),
            writing: Bytes::new(),
            waiting: (Vec::new(), 0),
            keepalive: Keepalive::new(),
            task: Waker::noop().clone(),
            has_sender: true,
        });
        let shared = Arc::new(Shared { queue, room: Notify::new() });
        let sender = Sender(shared.clone());
        task::spawn(poll_fn(move |context| shared.poll_task(context)));
        Self(Arc::new(sender))
    }

    fn shared(&self) -> &Shared {
        &self.0.0
    }

    fn encode(frame: &Frame) -> Result<Vec<u8>, WriteError> {
        let bytes = sync::encode(frame).map_err(WriteError::Frame)?;
        Ok(compression::compress(frame, &bytes).unwrap_or(bytes))
    }

    fn push(&self, frame: &Frame, bytes: &[u8]) -> Result<(), WriteError> {
        let mut queue = self.shared().queue();
        let is_alone = queue.bytes() == 0;
        queue.push(bytes)?;
        let task = queue.task.clone();
        if is_alone && matches!(frame, Frame::Beat(..) | Frame::Echo(..)) {
            // If the socket does not take it all, it wakes the task for the rest.
            let _ = queue.poll_drain(&mut Context::from_waker(&task));
        } else if is_alone {
            drop(queue);
            task.wake();
        }
        Ok(())
    }

    /// Queues a frame; never waits.
    pub(crate) fn send(&self, frame: &Frame) -> Result<(), WriteError> {
        self.push(frame, &Self::encode(frame)?)
    }

    /// Queues a frame once there is room for it. Returns its size in bytes, the length before it
    /// included.
    pub(crate) async fn send_in_turn(&self, frame: &Frame) -> Result<u64, WriteError> {
        let bytes = Self::encode(frame)?;
        loop {
            let room = self.shared().room.notified();
            match self.push(frame, &bytes) {
                Err(WriteError::Full) => room.await,
                pushed => return pushed.map(|()| bytes.len() as u64 + 4),
            }
        }
    }

    /// The session has ticked. `frame` is sent for it unless it does again after `period`.
    pub(crate) fn keep_alive(&self, period: Duration, frame: fn() -> Frame) {
        let mut queue = self.shared().queue();
        if queue.keepalive.ticked(period, frame) {
            queue.task.wake_by_ref();
        }
    }

    /// Nothing is sent for the session.
    pub(crate) fn stop_keepalives(&self) {
        self.shared().queue().keepalive.stop();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use kraken_engine::fleet::sync::frame::Frame;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::wire::{BUFFER_BYTES, FrameReader, ROOM_BYTES_MIN, split};

    /// Two ends of a connection; nobody reads at the second.
    async fn unread() -> (FrameWriter, FrameReader) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (far, _) = listener.accept().await.unwrap();
        (split(Stream::plain(near).unwrap()).1, split(Stream::plain(far).unwrap()).0)
    }

    fn frame(seq: u64) -> Frame {
        if seq.is_multiple_of(2) { Frame::Beat(seq, 0) } else { Frame::DscAck { seq } }
    }

    #[actix_rt::test]
    async fn who_does_not_read_is_told_from_who_reads_late() {
        let (writer, mut reader) = unread().await;
        let (mut sent, mut read) = (0, 0);
        let why = loop {
            match writer.send(&frame(sent)) {
                Ok(()) => sent += 1,
                Err(why) => break why,
            }
        };
        assert!(matches!(why, WriteError::Full) && sent > 1_000, "{why} after {sent}");
        let in_turn = async {
            for seq in sent..sent + 1_000 {
                writer.send_in_turn(&frame(seq)).await.unwrap();
            }
        };
        let reading = async {
            while read < sent + 1_000 {
                let came = reader.next().await.unwrap();
                assert_eq!(came.map(|(frame, _)| frame), Some(frame(read)));
                read += 1;
            }
        };
        tokio::join!(in_turn, reading);
        drop(reader);
        while writer.send_in_turn(&frame(0)).await.is_ok() {}
    }

    #[actix_rt::test]
    async fn a_reader_keeps_room_for_whole_heartbeats() {
        let (writer, mut reader) = unread().await;
        for seq in 0..200 {
            assert!(reader.next().now_or_never().is_none());
            let room = reader.frames.read_buffer().capacity();
            assert!((ROOM_BYTES_MIN..=BUFFER_BYTES).contains(&room), "{room} before {seq}");
            writer.send(&frame(seq)).unwrap();
            assert_eq!(reader.next().await.unwrap().map(|(frame, _)| frame), Some(frame(seq)));
        }
    }

    #[actix_rt::test]
    async fn what_waits_is_written_before_the_connection_ends() {
        let (writer, mut reader) = unread().await;
        (0..4).for_each(|seq| writer.send(&frame(seq)).unwrap());
        drop(writer);
        for expected in (0..4).map(frame).map(Some).chain([None]) {
            assert_eq!(reader.next().await.unwrap().map(|(frame, _)| frame), expected);
        }
    }
}
