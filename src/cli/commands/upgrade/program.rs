//! The file that `kraken upgrade` distributes.

use std::{
    fmt,
    fs::File,
    io::{Read as _, Seek as _},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use kraken_client::Client;
use kraken_engine::model::elf;
use kraken_types::blob::{Blob, Digest};
use tokio::sync::Mutex;

use crate::{exit::Failure, remote::images, terminal::console::Console};

/// How much of a file has its headers, in bytes.
const HEAD_BYTES: u64 = 64 << 10;

pub(super) struct Program {
    path: PathBuf,
    pub(super) blob: Blob,
    pub(super) arch: &'static str,
    /// Held during an upload, which the nodes of a stage share.
    uploading: Mutex<()>,
}

impl Program {
    /// Reads a file. It is never run here, since it may be for other machines.
    pub(super) fn open(path: &Path, sha256: Option<&str>) -> Result<Self, Failure> {
        let (shown, mut head) = (path.display(), Vec::new());
        let named = || format!("cannot read {shown}");
        let mut file = File::open(path).with_context(named)?;
        (&file).take(HEAD_BYTES).read_to_end(&mut head).with_context(named)?;
        let Some(arch) = elf::architecture(&head) else {
            return Err(Failure::usage(format!("{shown} is not a 64-bit Linux binary")).hint(
                "name the file kraken itself; unpack a package with dpkg -x, an archive with tar",
            ));
        };
        file.rewind().with_context(named)?;
        let (digest, metadata) = (Digest::of(&file).with_context(named)?, file.metadata());
        if sha256.is_some_and(|it| !it.trim().eq_ignore_ascii_case(digest.as_str())) {
            return Err(Failure::failed(format!(
                "{shown} has the SHA-256 {digest}, not the given one"
            ))
            .hint("download it again"));
        }
        let blob = Blob { digest, bytes: metadata.with_context(named)?.len() };
        Ok(Self { path: path.to_owned(), blob, arch, uploading: Mutex::default() })
    }

    pub(super) fn digest(&self) -> &str {
        self.blob.digest.as_str()
    }

    /// Uploads it to the member that answers, unless that one has it.
    pub(super) async fn upload(&self, client: &Client, console: &Console) -> Result<(), Failure> {
        let _turn = self.uploading.lock().await;
        images::send(client, &self.path, &self.blob, console).await
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}, SHA-256 {}", self.path.display(), self.arch, self.blob.digest)
    }
}
