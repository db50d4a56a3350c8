//! The Unix socket of a member: plain HTTP for its user and group, whom the kernel names.

use std::{
    fs::{self, Permissions},
    io,
    net::SocketAddr,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use kraken_tls::{Locator, Stream, short_path};
use tokio::net::UnixListener;

/// A listening socket, whose file goes with it.
pub(super) struct Socket {
    listener: UnixListener,
    path: PathBuf,
    locator: Option<Locator>,
}

impl Socket {
    /// Not every file system has sockets, and a member serves without one. `listen` is the
    /// address by which the command line finds it.
    pub(super) fn bind(path: &Path, listen: SocketAddr) -> Option<Self> {
        let bind = || {
            // The data folder is locked, so that a file here is left from a crash.
            drop(fs::remove_file(path));
            let (_folder, short) = short_path(path)?;
            let listener = UnixListener::bind(short)?;
            fs::set_permissions(path, Permissions::from_mode(0o660))?;
            let locator = Locator::bind(listen, path).inspect_err(|error| {
                tracing::warn!(%error, ?path, "the command line will need --server unix:PATH");
            });
            io::Result::Ok(Self { listener, path: path.to_owned(), locator: locator.ok() })
        };
        bind().inspect_err(|error| tracing::warn!(%error, ?path, "cannot listen there")).ok()
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.path));
    }
}

/// The next connection; without a socket, never.
pub(super) async fn accept(socket: Option<&Socket>) -> io::Result<Stream> {
    match socket {
        Some(socket) => Stream::unix(socket.listener.accept().await?.0),
        None => std::future::pending().await,
    }
}

/// Sends the path of the socket to the next client that looks for it.
pub(super) async fn publish(socket: Option<&Socket>) -> io::Result<()> {
    match socket.and_then(|it| it.locator.as_ref()) {
        Some(locator) => locator.answer().await,
        None => std::future::pending().await,
    }
}
