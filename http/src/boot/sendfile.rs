//! Sends the files of images with sendfile(2), which hyper cannot do. They are nearly all the bytes
//! of a boot, and copying them costs most of a member's time.
//!
//! A request is only peeked at until it is known to succeed here. Anything else is left to hyper.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, sync::Arc};

use futures_util::future::BoxFuture;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, Interest},
    net::TcpStream,
};

const PEEK_BYTES_MAX: usize = 1_024;

/// A part of a file.
#[derive(Clone)]
pub(super) struct Extent(pub(super) Arc<File>, pub(super) Range<u64>);

type Open = dyn Fn(usize) -> BoxFuture<'static, io::Result<Extent>> + Send + Sync;

/// The parts that a response consists of. Each is opened when its turn comes.
#[derive(Clone)]
pub(super) struct Download {
    pub(super) bytes: u64,
    pub(super) parts: usize,
    pub(super) open: Arc<Open>,
}

impl Extent {
    /// Blocks until the part is in the page cache, so that sending it does not wait for a disk.
    pub(super) fn load(file: File, range: Range<u64>) -> io::Result<Self> {
        let length = (range.end - range.start).try_into().ok();
        rustix::fs::fadvise(&file, range.start, length, rustix::fs::Advice::WillNeed).ok();
        if !range.is_empty() {
            file.read_exact_at(&mut [0], range.end - 1)?;
        }
        Ok(Self(Arc::new(file), range))
    }

    async fn send(self, stream: &TcpStream) -> io::Result<()> {
        let Self(file, Range { mut start, end }) = self;
        while let Ok(left @ 1..) = usize::try_from(end - start) {
            let send = || Ok(rustix::fs::sendfile(stream, &*file, Some(&mut start), left)?);
            if stream.async_io(Interest::WRITABLE, send).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }
}

impl Download {
    /// Consumes a request of this length, and answers it.
    pub(super) async fn send(self, stream: &mut TcpStream, request_bytes: usize) -> io::Result<()> {
        stream.read_exact(&mut [0; PEEK_BYTES_MAX][..request_bytes]).await?;
        let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", self.bytes);
        stream.write_all(head.as_bytes()).await?;
        for part in 0..self.parts {
            (self.open)(part).await?.send(stream).await?;
        }
        Ok(())
    }
}

/// The path and the length of the next request, if it is a plain GET of a file.
pub(super) async fn peek(stream: &TcpStream) -> Option<(String, usize)> {
    let mut head = [0; PEEK_BYTES_MAX];
    let length = stream.peek(&mut head).await.ok()?;
    let (head, _) = str::from_utf8(&head[..length]).ok()?.split_once("\r\n\r\n")?;
    let (path, headers) = head.strip_prefix("GET ")?.split_once(" HTTP/1.1\r\n")?;
    let headers = headers.to_ascii_lowercase();
    let is_plain =
        ["content-length", "transfer-encoding", "close"].iter().all(|it| !headers.contains(it));
    (is_plain && path.starts_with("/boot/files/")).then(|| (path.to_owned(), head.len() + 4))
}
