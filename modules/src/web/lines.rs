//! An answer that goes on for minutes, such as a watch, line by line.
//!
//! hyper would keep its buffers all that time, and they are twice the rest of the connection.

use std::{
    io::{self, ErrorKind},
    time::Duration,
};

use httparse::Status;
use hyper::{
    Request,
    header::{RETRY_AFTER, TRANSFER_ENCODING},
};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};

use super::ANSWER_BYTES_MAX;

/// What is read at a time, in bytes.
const BUFFER_BYTES: usize = 256;
/// The longest head of an answer, or of a chunk, in bytes.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Most fields in the head of an answer.
const FIELDS_MAX: usize = 100;

/// An answer whose body is still to come. Dropping it closes the connection.
pub(crate) struct Lines<S> {
    pub(crate) status: u16,
    pub(crate) retry_after: Option<Duration>,
    reader: BufReader<S>,
    framing: Framing,
}

/// Where the body ends: RFC 9112, 6.3.
enum Framing {
    /// With the connection.
    Close,
    /// Of the present chunk so many bytes are left.
    Chunk(u64),
    /// Before the first chunk.
    Chunked,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Lines<S> {
    /// Sends a GET, and reads the head of its answer.
    pub(super) async fn get<B>(mut stream: S, request: &Request<B>) -> io::Result<Self> {
        let mut head = format!("GET {} HTTP/1.1\r\n", request.uri()).into_bytes();
        for (name, value) in request.headers() {
            head.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
        }
        head.extend(b"connection: close\r\n\r\n");
        stream.write_all(&head).await?;
        stream.flush().await?;

        let (mut reader, mut head) = (BufReader::with_capacity(BUFFER_BYTES, stream), Vec::new());
        let mut start = 0;
        while !head[start..].ends_with(b"\n\r\n") {
            read_head_line(&mut reader, &mut head).await?;
            // Interim answers are passed over, within the same limit: RFC 9110, 15.2.
            if head[start..].starts_with(b"HTTP/1.1 1") && head.ends_with(b"\n\r\n") {
                start = head.len();
            }
        }
        let mut fields = vec![httparse::EMPTY_HEADER; FIELDS_MAX];
        let mut answer = httparse::Response::new(&mut fields);
        answer.parse(&head[start..]).map_err(io::Error::other)?;
        let field = |name: &str| {
            let field = answer.headers.iter().find(|it| it.name.eq_ignore_ascii_case(name))?;
            str::from_utf8(field.value).ok()
        };
        let seconds = field(RETRY_AFTER.as_str()).and_then(|it| it.parse().ok());
        let framing =
            field(TRANSFER_ENCODING.as_str()).map_or(Framing::Close, |_| Framing::Chunked);
        let status = answer.code.unwrap_or_default();
        Ok(Self { status, retry_after: seconds.map(Duration::from_secs), reader, framing })
    }

    /// The next line with its end; `None` at the end of the body.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") {
            let room = (ANSWER_BYTES_MAX - line.len()) as u64;
            if room == 0 {
                return Err(io::Error::other("a line is too long"));
            }
            let most = self.left().await?.min(room);
            let read = (&mut self.reader).take(most).read_until(b'\n', &mut line).await? as u64;
            if read == 0 {
                return Ok(None);
            }
            if let Framing::Chunk(left) = &mut self.framing {
                *left -= read;
            }
        }
        Ok(Some(line))
    }

    /// How many bytes of the body may follow in one piece: RFC 9112, 7.1.
    async fn left(&mut self) -> io::Result<u64> {
        let mut line = Vec::new();
        match self.framing {
            Framing::Close => return Ok(u64::MAX),
            Framing::Chunk(left @ 1..) => return Ok(left),
            Framing::Chunk(0) => read_head_line(&mut self.reader, &mut Vec::new()).await?,
            Framing::Chunked => {}
        }
        read_head_line(&mut self.reader, &mut line).await?;
        let Ok(Status::Complete((_, size))) = httparse::parse_chunk_size(&line) else {
            return Err(io::Error::other("a chunk has no size"));
        };
        self.framing = Framing::Chunk(size);
        Ok(size)
    }
}

/// Adds a line to a head.
async fn read_head_line(
    reader: &mut BufReader<impl AsyncRead + Unpin>,
    head: &mut Vec<u8>,
) -> io::Result<()> {
    let room = (HEAD_BYTES_MAX - head.len()) as u64;
    let read = reader.take(room).read_until(b'\n', head).await?;
    if read > 0 && head.ends_with(b"\n") { Ok(()) } else { Err(ErrorKind::UnexpectedEof.into()) }
}

#[cfg(test)]
mod tests {
    use tokio::io::{join, sink};

    use super::*;

    const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

    /// The lines of an answer, and whether it has ended without an error.
    async fn read(answer: &str) -> (Vec<String>, bool) {
        let (stream, mut read) = (join(answer.as_bytes(), sink()), Vec::new());
        let Ok(mut lines) = Lines::get(stream, &Request::new(())).await else {
            return (read, false);
        };
        loop {
            match lines.next().await {
                Ok(Some(line)) => read.push(String::from_utf8(line).unwrap()),
                end => return (read, end.is_ok()),
            }
        }
    }

    #[tokio::test]
    async fn lines_are_the_same_wherever_chunks_end() {
        let body = "a\n\r\n0\r\nlonger than sixteen\n";
        let lines: Vec<String> = body.split_inclusive('\n').map(str::to_owned).collect();
        for size in 1..=body.len() {
            let chunks = body.as_bytes().chunks(size).map(|it| str::from_utf8(it).unwrap());
            let chunks: Vec<_> =
                chunks.map(|it| format!("{:x};a=b\r\n{it}\r\n", it.len())).collect();
            let answer = format!("{CHUNKED}{}0\r\n\r\n", chunks.concat());
            assert_eq!(read(&answer).await, (lines.clone(), true), "{size}");
        }
        assert_eq!(read(&format!("HTTP/1.0 200 OK\r\n\r\n{body}half")).await, (lines, true));
    }

    #[tokio::test]
    async fn what_is_broken_or_past_a_limit_is_an_error() {
        let head = |bytes: usize| format!("HTTP/1.1 200 {}\r\n\r\n", "a".repeat(bytes - 17));
        let line = |bytes: usize| format!("{}{}\n", head(20), "a".repeat(bytes - 1));
        for (answer, lines, is_whole) in [
            (head(HEAD_BYTES_MAX), 0, true),
            (head(HEAD_BYTES_MAX + 1), 0, false),
            (line(ANSWER_BYTES_MAX), 1, true),
            (line(ANSWER_BYTES_MAX + 1), 0, false),
            (format!("HTTP/1.1 103 Early Hints\r\n\r\n{CHUNKED}2\r\na\n\r\n0\r\n\r\n"), 1, true),
            ("SSH-2.0\r\n\r\n".to_owned(), 0, false),
            ("HTTP/1.1 200 OK\r\n".to_owned(), 0, false),
            (format!("{CHUNKED}2\r\na\n\r\n"), 1, false),
            (format!("{CHUNKED}many\r\n"), 0, false),
        ] {
            let (read, whole) = read(&answer).await;
            assert_eq!((read.len(), whole), (lines, is_whole), "{answer:.60}");
        }
    }
}
