//! The replicated Cfg under the engine: a quorum of members that agree on one sequence of
//! effects, and a [`Store`](kraken_engine::store::Store) on each that has applied them.
//!
//! openraft does the consensus and is hidden behind [`Handle`]: no type of it is in this crate's
//! interface, so that it can be replaced and is compiled here only. The log, the snapshots and the
//! transport are our own. This crate knows nothing of actors, HTTP or leaves.

mod background;
mod backup;
mod codec;
mod core;
mod disk;
mod entropy;
mod fatal;
mod folder;
mod handle;
mod history;
mod log;
mod machine;
mod options;
mod recover;
mod rewrite;
mod runtime;
mod status;
mod transport;
mod types;

pub use kraken_engine::{
    model::quorum::{Consistency, Leadership},
    store::Commit,
};

pub use self::{
    backup::{
        BACKUP_BYTES_MAX, BackupBlob, BackupError, BackupHeader, BlobStore, Verified, verify,
    },
    core::{
        MEMBERS_MAX, MembershipError, PROPOSALS_MAX, ProposeError, READERS_MAX, ReadError,
        StartError, genesis::REVISIONS_BEYOND,
    },
    fatal::FatalError,
    folder::FolderError,
    handle::Handle,
    history::{HISTORY_AGE, HISTORY_BYTES, HISTORY_REVISIONS, HistoryError, Reading, Retention},
    log::LogError,
    machine::{EVENTS_MAX, StateError},
    options::{
        Bootstrap, CHECK_ENTRIES, KEEP_BYTES, KEEP_ENTRIES, KEEP_ENTRIES_MIN, Limits, Options,
        SEGMENT_BYTES, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN, SNAPSHOT_BYTES, SNAPSHOT_ENTRIES,
        Timers,
    },
    recover::{Recovered, other_members, recover},
    rewrite::{Converter, KEPT_SUFFIX, needs_rewrite, rewrite},
    status::{Member, Role, Standing, Standings, Status, Which},
};
