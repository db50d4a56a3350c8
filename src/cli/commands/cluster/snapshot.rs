//! `kraken cluster snapshot`: all Cfg into a file, and a file into a new quorum.

use std::{
    fs::File,
    io::{BufReader, Read, Write},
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

use crate::{exit::Failure, terminal::console::Console};

/// Bytes that are sent at a time.
const PIECE_BYTES: usize = 256 << 10;
/// Pieces that wait to be sent.
const PIECES_MAX: usize = 4;
const CONNECT_WITHIN: Duration = Duration::from_secs(3);

/// What to do with a backup.
#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Save a backup of the desired state to a file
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
    /// The connected server becomes its first member. It must not belong to a cluster yet.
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
            Self::Verify { file } => console.print(describe(&file, &check(&file)?)),
            Self::Restore { file } => {
                let backup = restore(client, console, &file).await?;
                warn_of_old_members(client, console, &backup).await;
                Ok(())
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
    let write = |bytes: &[u8]| {
        let written = Fresh::beside(file, bytes).and_then(|it| it.close(true));
        written.with_context(|| format!("cannot write {}", file.display()))
    };
    // A mistyped folder shows before the download.
    drop(write(&[])?);
    let fetched = write(&fetch(client, stale).await?.0)?;
    let verified = check(fetched.path())?;
    fetched
        .rename_new(file)
        .with_context(|| format!("cannot move {} into place", file.display()))?;
    console.print(describe(file, &verified))
}

/// Prints nothing until the whole backup is verified.
async fn save_to_output(client: &Client, console: &Console, stale: bool) -> Result<(), Failure> {
    if console.is_terminal() {
        return Err(
            Failure::usage("a backup is not text").hint("pipe it into a program, or name a file")
        );
    }
    let (whole, verified) = fetch(client, stale).await?;
    // Unlike text, a backup that its reader has not taken whole is a failure.
    let mut output = std::io::stdout().lock();
    output.write_all(&whole).and_then(|()| output.flush()).context("cannot write the backup")?;
    console.note(describe(Path::new("standard output"), &verified));
    Ok(())
}

/// Downloads and verifies a backup. It stays in memory until then, so that an interrupted command
/// leaves nothing behind.
async fn fetch(client: &Client, stale: bool) -> Result<(Vec<u8>, Verified), Failure> {
    let (mut whole, mut backup) = (Vec::new(), client.cluster_save(stale).await?);
    while let Some(piece) = backup.next().await? {
        whole.extend_from_slice(&piece);
    }
    let verified = verify(whole.as_slice()).context("the received backup")?;
    Ok((whole, verified))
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
    format!(
        "{}: {} objects at revision {}, epoch {}, of cluster {:x}, {} bytes, by release {}",
        file.display(),
        header.objects,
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
