//! `kraken cluster snapshot`: all Cfg into a file, and a file into a new quorum.

use std::{
    env,
    fs::File,
    io::{self, BufReader, Read, Seek as _, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use bytes::Bytes;
use clap::Subcommand;
use futures_util::future::join_all;
use kraken_actors::task;
use kraken_client::Client;
use kraken_os::atomic_file::Fresh;
use kraken_raft::{BackupError, Verified, verify};
use tokio::{
    net::TcpStream,
    sync::mpsc::{self, Receiver},
    time::timeout,
};

use super::confirm::NEXT_STEP;
use crate::{cli::commands::diff::counted, exit::Failure, terminal::console::Console};

/// Bytes that are sent at a time.
const PIECE_BYTES: usize = 256 << 10;
/// Pieces that wait to be sent.
const PIECES_MAX: usize = 4;
const CONNECT_WITHIN: Duration = Duration::from_secs(3);

/// What to do with a backup.
#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Save a backup of the desired state, with its images and large sources, to a file
    Save {
        /// The file, which must not exist yet, or - for standard output
        file: PathBuf,
        /// Save the connected server's own copy, which works without a quorum
        #[arg(long)]
        stale: bool,
    },
    /// Check that a backup is complete, and show what it contains
    Verify {
        /// The file
        file: PathBuf,
    },
    /// Create a cluster from a backup, in a new epoch
    ///
    /// The connected server becomes its first member. It must not belong to a cluster yet. The new
    /// cluster changes nothing until you run `kraken cluster confirm`.
    Restore {
        /// The file
        file: PathBuf,
    },
}

impl Verb {
    /// Does it.
    pub(super) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        match self {
            Self::Save { file, stale } => save(client, console, &file, stale).await,
            Self::Verify { file } => {
                let verified = check(&file)?;
                warn_of_missing_blobs(&verified, console);
                console.print(describe(&file, &verified))
            }
            Self::Restore { file } => {
                let backup = restore(client, console, &file).await?;
                warn_of_old_members(client, console, &backup).await;
                console.print(NEXT_STEP)
            }
        }
    }
}

async fn save(client: &Client, console: &Console, file: &Path, stale: bool) -> Result<(), Failure> {
    if file.as_os_str() == "-" {
        return save_to_output(client, console, stale).await;
    }
    if file.exists() {
        let words = format!("{} already exists", file.display());
        return Err(Failure::failed(words).hint("give the name of a new file"));
    }
    let unwritable = || format!("cannot write {}", file.display());
    let folder = file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // A mistyped folder shows before the download.
    drop(Fresh::beside(file, &[]).with_context(unwritable)?);
    let mut whole = fetch(client, stale, folder).await?;
    let fresh = Fresh::beside(file, &[]).with_context(unwritable)?;
    io::copy(&mut whole, &mut fresh.file()).with_context(unwritable)?;
    let fetched = fresh.close(true).with_context(unwritable)?;
    let verified = check(fetched.path())?;
    fetched
        .rename_new(file)
        .with_context(|| format!("cannot move {} into place", file.display()))?;
    console.print(describe(file, &verified))?;
    warn_of_missing_blobs(&verified, console);
    Ok(())
}

/// Prints nothing until the whole backup is verified.
async fn save_to_output(client: &Client, console: &Console, stale: bool) -> Result<(), Failure> {
    if console.is_terminal() {
        return Err(
            Failure::usage("a backup is not text").hint("pipe it into a program, or name a file")
        );
    }
    let mut whole = fetch(client, stale, &env::temp_dir()).await?;
    let verified = verify(BufReader::new(&whole)).context("the received backup")?;
    whole.rewind().context("the received backup")?;
    // Unlike text, a backup that its reader has not taken whole is a failure.
    let mut output = io::stdout().lock();
    io::copy(&mut whole, &mut output)
        .and_then(|_| output.flush())
        .context("cannot write the backup")?;
    console.note(describe(Path::new("standard output"), &verified));
    warn_of_missing_blobs(&verified, console);
    Ok(())
}

/// Downloads a backup into a file without a name, so that an interrupted download leaves nothing
/// behind.
async fn fetch(client: &Client, stale: bool, folder: &Path) -> Result<File, Failure> {
    let unwritable = || format!("cannot write to {}", folder.display());
    let mut whole = tempfile::tempfile_in(folder).with_context(unwritable)?;
    let mut backup = client.cluster_save(stale).await?;
    while let Some(piece) = backup.next().await? {
        whole.write_all(&piece).with_context(unwritable)?;
    }
    whole.rewind().with_context(unwritable)?;
    Ok(whole)
}

fn warn_of_missing_blobs(verified: &Verified, console: &Console) {
    let missing = verified.header.missing_blobs;
    if missing > 0 {
        console.note(format!(
            "warning: the backup lacks {missing} of the files of images and large sources, because \
             its member did not have them; save one from another member, or upload them again"
        ));
    }
}

/// Reads a backup to its end.
pub(in crate::cli) fn check(file: &Path) -> Result<Verified, Failure> {
    if file.is_dir() {
        let words = format!("{} is a folder", file.display());
        return Err(
            Failure::usage(words).hint("name one of its backups; `ls -t` lists the newest first")
        );
    }
    let open = File::open(file).with_context(|| format!("cannot open {}", file.display()))?;
    let verified = verify(BufReader::new(open));
    verified.map_err(|error: BackupError| {
        let error = anyhow::Error::new(error).context(file.display().to_string());
        Failure::from(error)
    })
}

fn describe(file: &Path, verified: &Verified) -> String {
    let header = &verified.header;
    let blobs = match header.blobs {
        0 => String::new(),
        1 => " and 1 blob".to_owned(),
        count => format!(" and {count} blobs"),
    };
    format!(
        "{}: {}{blobs} at revision {}, epoch {}, of cluster {:x}, {} bytes, by release {}",
        file.display(),
        counted(header.objects),
        header.revision,
        header.epoch,
        header.cluster.get(),
        verified.bytes,
        header.release,
    )
}

/// Makes the connected server the first member of a cluster with this backup.
pub(in crate::cli) async fn restore(
    client: &Client,
    console: &Console,
    file: &Path,
) -> Result<Verified, Failure> {
    let backup = check(file)?;
    warn_of_missing_blobs(&backup, console);
    let restored = client.cluster_restore(pieces(file)?).await?;
    let (member, epoch, revision) = (restored.member, restored.epoch, restored.revision);
    console.print(format!(
        "a quorum is restored from {}: member {member}, epoch {epoch}, revision {revision}",
        file.display()
    ))?;
    Ok(backup)
}

/// Those of these addresses that accept a connection.
pub(in crate::cli) async fn listening(addresses: &[String]) -> Vec<String> {
    let reach = async |address: &'_ String| {
        let connected = timeout(CONNECT_WITHIN, TcpStream::connect(address.as_str())).await;
        matches!(connected, Ok(Ok(_))).then(|| address.clone())
    };
    join_all(addresses.iter().map(reach)).await.into_iter().flatten().collect()
}

/// Only a warning, because the new members may already wait at the addresses of the old ones.
async fn warn_of_old_members(client: &Client, console: &Console, backup: &Verified) {
    let members = client.cluster().await.map_or_default(|it| it.members);
    let mut others = backup.header.voters.clone();
    others.retain(|address| members.iter().all(|it| it.raft != *address));
    let running = listening(&others).await.join(", ");
    if !running.is_empty() {
        console.note(format!(
            "warning: something listens at {running}; if the backup's cluster still runs there, \
             stop it or this one, or both will control your machines"
        ));
    }
}

/// A file in pieces. What cannot be read of it is missing to whoever takes them, and they notice.
fn pieces(file: &Path) -> Result<Receiver<Bytes>, Failure> {
    let mut open = File::open(file).with_context(|| format!("cannot open {}", file.display()))?;
    let (pieces, taken) = mpsc::channel(PIECES_MAX);
    let read = move || {
        let mut piece = vec![0; PIECE_BYTES];
        while let Ok(length @ 1..) = open.read(&mut piece) {
            let piece = Bytes::copy_from_slice(&piece[..length]);
            if pieces.blocking_send(piece).is_err() {
                return;
            }
        }
    };
    drop(task::spawn_blocking(read));
    Ok(taken)
}
