//! Reads the log of a service or the journal of a unit, a chunk at a time.

use std::{
    fs::File,
    io::{self, BufRead as _, Read as _, Seek as _, SeekFrom},
    os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::Path,
    process::Stdio,
    time::Duration,
};

use kraken_engine::model::shell::{LOG_CHUNK_BYTES_MAX, LogSource, ShellReply};
use rustix::fs::OFlags;
use serde_json::Value as Json;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
    task,
    time::timeout,
};

const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// How far a full chunk is extended to reach the end of a line, in bytes.
const OVERRUN_BYTES: u64 = 64 << 10;

/// Text, and the cursor after it.
type Chunk = (String, Option<String>);

pub(super) async fn read(
    data: &Path,
    source: LogSource,
    cursor: Option<String>,
    lines: usize,
) -> ShellReply {
    let reading = async {
        match source {
            LogSource::Unit(unit) => read_journal(&unit, cursor, lines).await,
            LogSource::Service(name) => {
                let path = data.join(format!("modules/service/{name}/out.log"));
                task::spawn_blocking(move || read_file(&path, cursor.as_deref(), lines)).await?
            }
        }
    };
    match timeout(READ_TIMEOUT, reading).await.unwrap_or_else(|late| Err(late.into())) {
        Ok((text, cursor)) => ShellReply::Log(text, cursor),
        Err(error) => ShellReply::Failed(error.to_string()),
    }
}

/// The cursor is `inode:offset:end`, where `end` is the size of the file at the first read. After a
/// rotation, reading starts at the beginning.
fn read_file(path: &Path, cursor: Option<&str>, lines: usize) -> io::Result<Chunk> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let mut file = match File::options().read(true).custom_flags(flags).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok((String::new(), Some(String::new())));
        }
        file => file?,
    };
    let (metadata, limit) = (file.metadata()?, LOG_CHUNK_BYTES_MAX as u64);
    let inode = format!("{}:", metadata.ino());
    let parse = |cursor: &str| -> Option<(u64, u64)> {
        let (offset, end) = cursor.strip_prefix(&inode)?.split_once(':')?;
        Some((offset.parse().ok()?, end.parse().ok()?))
    };
    let (start, end) = match cursor {
        Some(cursor) => parse(cursor).filter(|it| it.0 <= metadata.len()).unwrap_or((0, 0)),
        None => (tail_offset(&file, metadata.len(), lines)?, metadata.len()),
    };
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(start))?;
    if start < end {
        // The member takes a chunk that is not full for the last one.
        let mut past = io::BufReader::new(file.take(end - start));
        (&mut past).take(limit).read_to_end(&mut bytes)?;
        past.take(OVERRUN_BYTES).read_until(b'\n', &mut bytes)?;
    } else {
        file.take(limit).read_to_end(&mut bytes)?;
        if let Some(last) = bytes.iter().rposition(|byte| *byte == b'\n') {
            bytes.truncate(last + 1);
        }
    }
    let cursor = format!("{inode}{}:{end}", start + bytes.len() as u64);
    Ok((String::from_utf8_lossy(&bytes).into_owned(), Some(cursor)))
}

/// Where the last lines of a file begin.
fn tail_offset(file: &File, size: u64, mut lines: usize) -> io::Result<u64> {
    // The last byte belongs to the last line, whether or not it is a line feed.
    let mut offset = size.saturating_sub(1);
    while offset > 0 {
        let length = usize::try_from(offset).unwrap_or(usize::MAX).min(LOG_CHUNK_BYTES_MAX);
        let mut block = vec![0; length];
        offset -= length as u64;
        // A rotation may have truncated the file meanwhile.
        let count = file.read_at(&mut block, offset)?;
        for (index, _) in block[..count].iter().enumerate().rev().filter(|it| *it.1 == b'\n') {
            if lines <= 1 {
                return Ok(offset + index as u64 + 1);
            }
            lines -= 1;
        }
    }
    Ok(0)
}

async fn read_journal(unit: &str, mut cursor: Option<String>, lines: usize) -> io::Result<Chunk> {
    let position = cursor
        .as_ref()
        .map_or_else(|| format!("--lines={lines}"), |it| format!("--after-cursor={it}"));
    let mut command = Command::new("journalctl");
    command
        .args(["--output=json", "--output-fields=MESSAGE", "--all", &position])
        .arg(format!("--unit={unit}"));
    let child = command.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn();
    let mut child =
        child.map_err(|error| io::Error::other(format!("cannot run journalctl: {error}")))?;
    let mut entries = BufReader::new(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?).lines();
    let mut text = String::new();
    while text.len() < LOG_CHUNK_BYTES_MAX
        && let Some(line) = entries.next_line().await?
    {
        let Ok(entry) = serde_json::from_str::<Json>(&line) else { continue };
        // A message with control characters comes as a list of bytes.
        let bytes = || serde_json::from_value(entry["MESSAGE"].clone()).unwrap_or_default();
        let mut message: Vec<u8> = entry["MESSAGE"].as_str().map_or_else(bytes, Vec::from);
        message.truncate(LOG_CHUNK_BYTES_MAX);
        text.extend([&String::from_utf8_lossy(&message), "\n"]);
        cursor = entry["__CURSOR"].as_str().map(str::to_owned);
    }
    if cursor.is_none() {
        return Err(io::Error::other(format!(
            "there is no service {unit}, and the journal has no entries for such a unit"
        )));
    }
    Ok((text, cursor))
}
