//! Recovery after a disaster: of a quorum that has lost its majority for good, one member is left,
//! and what it holds becomes the beginning of another epoch.
//!
//! Everything in its log counts, also what it does not know to be committed: an acknowledged write
//! that reached it is kept, and a write whose answer nobody got may be. What the lost members had
//! and this one had not is lost.

use std::path::{Path, PathBuf};

use kraken_engine::{
    model::id::{ClusterId, Epoch, Revision},
    store::Store,
};

use crate::{
    core::{
        StartError,
        genesis::{self, Genesis},
    },
    disk::Disk,
    fatal::Fatal,
    folder::{Folder, Phase, beside, exchange},
    log::{Log, Site},
    machine::{Shared, Snapshots},
    options::SEGMENT_BYTES,
    types::{LogId, StoredMembership},
};

/// What was recovered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The cluster, which is the same.
    pub cluster: ClusterId,
    /// Its new epoch.
    pub epoch: Epoch,
    /// The last entry of the old epoch that was kept.
    pub held: Revision,
    /// The first revision of the new one.
    pub revision: Revision,
    /// How many objects there are.
    pub objects: u64,
    /// Where the old folder is now.
    pub kept: PathBuf,
}

/// Makes the member in a data folder the only one of its cluster, in another epoch. No process may
/// be using the folder; the other members must never be started again as they are. What is not
/// finished when this ends early has changed nothing and can be repeated.
pub async fn recover(data: &Path) -> Result<Recovered, StartError> {
    let (member, (store, last, membership)) = replay(data).await?;
    let peer = membership.get_node(&member).cloned();
    let peer = peer.ok_or_else(|| StartError::Removed { path: data.to_owned() })?;
    let (index, term) = (last.index, *last.leader_id);
    let (cluster, old) = (store.cluster(), store.epoch());
    let objects = store.objects().count() as u64;

    // Where the old folder will be, the new one is made: as long as this epoch is the one in use,
    // nothing else can be there but what an earlier attempt left.
    let kept = beside(data, &format!(".epoch-{old}"));
    let genesis = Genesis { store, index, term, peer };
    let (_, begun) = genesis::begin(&Folder::create_empty(&kept)?, SEGMENT_BYTES, genesis).await?;
    exchange(data, &kept)?;
    let genesis::Begun { epoch, revision } = begun;
    Ok(Recovered { cluster, epoch, held: Revision::new(index), revision, objects, kept })
}

/// The cluster of the member in a data folder, and the names and HTTP URLs of its other members.
pub async fn other_members(data: &Path) -> Result<(ClusterId, Vec<(String, String)>), StartError> {
    let (member, (store, _, membership)) = replay(data).await?;
    let others = membership.nodes().filter(|(id, _)| **id != member);
    Ok((store.cluster(), others.map(|(_, peer)| (peer.name.clone(), peer.http.clone())).collect()))
}

/// The member in a data folder, and its state after its whole log.
async fn replay(data: &Path) -> Result<(u64, (Store, LogId, StoredMembership)), StartError> {
    let folder = Folder::open_old(data)?;
    let identity = folder.sound_identity()?.filter(|identity| identity.phase == Phase::Member);
    let identity = identity.ok_or_else(|| StartError::Nobody { path: data.to_owned() })?;
    let (cluster, member) = (identity.cluster.get(), identity.member.get());
    let (snapshots, newest) = Snapshots::open(Disk::default(), folder.state(), cluster)?;
    let disk = Disk::default();
    let site = Site { folder: folder.log(), cluster, member, segment_bytes: SEGMENT_BYTES, disk };
    let (log, writer) = Log::open(site, false, Fatal::new())?;
    let reaches = snapshots.check_reaches(newest.as_ref().map(|(meta, _)| meta), log.purged());
    let shared = Shared::default();
    let consensus = |error: std::io::Error| StartError::Consensus(error.to_string());
    let replayed = match reaches {
        Ok(()) => shared.replay(newest, &log).await.map_err(consensus),
        Err(error) => Err(error.into()),
    };
    drop(log);
    writer.stop().await;
    replayed?;
    let held = shared.held_last().ok_or_else(|| StartError::Nobody { path: data.to_owned() })?;
    Ok((member, held))
}
