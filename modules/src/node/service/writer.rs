//! The process that writes a service's log: what comes through the pipe that is the service's
//! output goes into the file, for as long as anybody may write into the pipe. So it outlives the
//! agent, and ends with the service.
//!
//! A pipe, because programs open `/dev/stdout` anew, which is what is behind it: of a file they
//! would need the rights, and cut what is in it. A file that was removed or renamed is begun anew.

use std::{
    fs::{self, File},
    io::{self, PipeReader, PipeWriter, Read, Write},
    os::{
        fd::OwnedFd,
        unix::{
            fs::{MetadataExt, PermissionsExt},
            process::CommandExt,
        },
    },
    path::Path,
    process::{Command, ExitCode, Stdio},
    time::Duration,
};

use nix::unistd::setsid;

use super::{
    log,
    process::{Exit, Identity},
};

/// The variable that tells the shim which file it is to write.
pub(crate) const LOG_VARIABLE: &str = "KRAKEN_SERVICE_LOG";
/// What the process calls itself.
const NAME: &str = "kraken-log";
/// The wait before another process is tried where one could not go on.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// How much is taken at once, in bytes: as much as a pipe holds.
const CHUNK_BYTES: usize = 64 << 10;

/// A pipe for the output of a service, whose user may open it anew, whoever that is: it can be
/// reached only by who holds it.
pub(super) fn pipe() -> io::Result<(PipeReader, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    let file = File::from(OwnedFd::from(writer));
    file.set_permissions(fs::Permissions::from_mode(0o666))?;
    Ok((reader, PipeWriter::from(OwnedFd::from(file))))
}

/// Starts the process that writes what is read into the file.
pub(super) fn start(shim: &[String], path: &Path, reader: PipeReader) -> io::Result<Identity> {
    let (program, args) = shim.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let child = Command::new(program)
        .arg0(NAME)
        .args(args)
        .env_clear()
        .env(LOG_VARIABLE, path)
        .current_dir("/")
        .stdin(reader)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    let identity = i32::try_from(child.id()).ok().and_then(Identity::of);
    identity.ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Waits until all is written, and has another process go on where the one that wrote was killed.
/// Meanwhile the pipe stays open, so that the service does not notice.
pub(super) async fn keep(shim: &[String], path: &Path, mut writer: Identity) {
    let reader = reader_of(&writer);
    loop {
        let exit = writer.ended().await;
        let Some(reader) = reader.as_ref().filter(|_| exit != Exit::Code(0)) else { return };
        if exit != Exit::Unknown {
            tracing::warn!(?path, %exit, "the log writer exited; starting another");
            tokio::time::sleep(RESTART_PAUSE).await;
        }
        match reader.try_clone().and_then(|reader| start(shim, path, reader)) {
            Ok(next) => writer = next,
            Err(error) => return tracing::error!(?path, %error, "a log has no writer any more"),
        }
    }
}

fn reader_of(writer: &Identity) -> Option<PipeReader> {
    let file = File::open(format!("/proc/{}/fd/0", writer.pid)).ok()?;
    writer.is_alive().then(|| PipeReader::from(OwnedFd::from(file)))
}

/// Writes standard input into the file until it ends.
pub(crate) fn write_log(path: &Path) -> ExitCode {
    // What ends the agent's session, or the terminal it has, is not to end this.
    setsid().ok();
    let mut input = io::stdin().lock();
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut file = None;
    loop {
        match input.read(&mut buffer) {
            Ok(0) => return ExitCode::SUCCESS,
            Ok(length) => {
                // A full disk loses lines and holds up nobody.
                if let Ok(file) = current(&mut file, path) {
                    drop(file.write_all(&buffer[..length]));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return ExitCode::FAILURE,
        }
    }
}

/// The file that is at the path now.
fn current<'a>(open: &'a mut Option<File>, path: &Path) -> io::Result<&'a mut File> {
    let is_there = open.as_ref().is_some_and(|file| {
        let id = |found: fs::Metadata| (found.dev(), found.ino());
        file.metadata().map(id).ok() == fs::metadata(path).map(id).ok()
    });
    if !is_there {
        *open = Some(log::open(path)?);
    }
    open.as_mut().ok_or_else(|| io::ErrorKind::NotFound.into())
}
