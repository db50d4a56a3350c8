//! Backups of the running member, and the beginning of a quorum from one.

use std::{
    io,
    sync::{Arc, PoisonError},
    time::SystemTime,
};

use bytes::Bytes;
use kraken_engine::model::{
    id::{MemberId, Revision, Term},
    time::Millis,
};
use tokio::{
    sync::mpsc::{Receiver, Sender, channel},
    time::Instant,
};

use super::{
    Core, MembershipError, ReadError,
    genesis::{self, Genesis},
    propose::NO_CLUSTER,
};
use crate::{
    background,
    backup::{self, BackupHeader},
    folder::Folder,
};

/// Pieces of a backup that wait for who takes them.
const PIECES_MAX: usize = 4;

impl Core {
    /// What this member has applied, as the pieces of a backup.
    pub(crate) fn backup(&self) -> Result<Receiver<Bytes>, ReadError> {
        let held = self.shared.held_last();
        let why = NO_CLUSTER.to_owned();
        let (store, last, _) = held.ok_or(ReadError::Unavailable { why })?;
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let mut header = BackupHeader {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: store.cluster(),
            epoch: store.epoch(),
            revision: Revision::new(last.index),
            term: Term::new(*last.leader_id),
            at: Millis::ZERO.after(since),
            objects: store.objects().count() as u64,
            voters: self
                .status()
                .members
                .into_iter()
                .filter(|it| it.voter)
                .map(|it| it.address)
                .collect(),
            blobs: 0,
            missing_blobs: 0,
        };
        let (pieces, taken) = channel(PIECES_MAX);
        let from = self.options.blobs.clone();
        let write = move || {
            let (list, missing) = from.as_ref().map_or_default(|it| it.needed(&store));
            (header.blobs, header.missing_blobs) = (list.len() as u64, missing);
            let blobs = from.as_deref().map(|it| (it, list.as_slice()));
            let written = backup::write(&header, &store, blobs, |piece| pass(&pieces, piece));
            if let Err(error) = written {
                tracing::info!(%error, "a backup was not received completely");
            }
        };
        tokio::spawn(async move {
            if let Err(error) = background::run("backup", write).await {
                tracing::warn!(%error, "a backup was not received completely");
            }
        });
        Ok(taken)
    }

    /// Begins a quorum of this one with what a backup holds, in another epoch.
    pub(crate) async fn restore(
        self: &Arc<Self>,
        pieces: Receiver<Bytes>,
    ) -> Result<MemberId, MembershipError> {
        let _becoming = self.becoming.lock().await;
        self.expect_nobody()?;
        let folder = self.take_folder()?;
        let begun = self.restore_into(&folder, pieces).await;
        self.put_folder(folder);
        let identity = begun?;
        self.open_node(&identity).await.map_err(MembershipError::start)?;
        self.resume().await.map_err(MembershipError::start)?;
        let deadline = Instant::now() + self.options.timers.membership;
        let node = self.node().ok_or_else(MembershipError::stopped)?;
        let leads = node.until(deadline, |metrics| metrics.current_leader == Some(node.member));
        leads.await.ok_or(MembershipError::Timeout)?;
        Ok(identity.member)
    }

    async fn restore_into(
        &self,
        folder: &Folder,
        pieces: Receiver<Bytes>,
    ) -> Result<crate::folder::Identity, MembershipError> {
        let (mut received, into) =
            (Received { pieces, piece: Bytes::new() }, self.options.blobs.clone());
        let receive = move || backup::read(&mut received, into.as_deref());
        let read = tokio::task::spawn_blocking(receive).await;
        let unavailable = |why: String| MembershipError::Unavailable { why };
        let (header, store, _) = read.map_err(|error| unavailable(error.to_string()))??;
        let genesis = Genesis {
            store,
            index: header.revision.get(),
            term: header.term.get(),
            peer: self.peer.clone(),
        };
        let segment_bytes = self.options.limits.segment_bytes;
        let begun = genesis::begin(folder, segment_bytes, genesis).await;
        let (identity, begun) = begun.map_err(MembershipError::start)?;
        tracing::info!(epoch = %begun.epoch, revision = %begun.revision, "restored from backup");
        Ok(identity)
    }

    fn take_folder(&self) -> Result<Folder, MembershipError> {
        let mut folder = self.folder.lock().unwrap_or_else(PoisonError::into_inner);
        folder.take().ok_or_else(MembershipError::stopped)
    }

    fn put_folder(&self, folder: Folder) {
        *self.folder.lock().unwrap_or_else(PoisonError::into_inner) = Some(folder);
    }
}

fn pass(pieces: &Sender<Bytes>, piece: Bytes) -> io::Result<()> {
    pieces.blocking_send(piece).map_err(|_| io::Error::other("the receiver has stopped"))
}

/// The pieces of a backup as one stream. Reading blocks.
struct Received {
    pieces: Receiver<Bytes>,
    piece: Bytes,
}

impl io::Read for Received {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let Some(next) = self.pieces.blocking_recv() else { return Ok(0) };
            self.piece = next;
        }
        let taken = into.len().min(self.piece.len());
        into[..taken].copy_from_slice(&self.piece.split_to(taken));
        Ok(taken)
    }
}
