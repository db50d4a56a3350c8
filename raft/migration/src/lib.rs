//! Converts the data folder of a member from formats 1 to 4, whose log holds commands, to the
//! present one, whose log holds effects. Their snapshots, history and backups are read as they are.
//!
//! Each command since the last snapshot is admitted once more, and its effect takes its place in
//! the log. Today's rules may differ from those that answered it, so the history on disk has the
//! last word: a write that it records is never refused, and one that it lacks changes no object.

mod forced;
mod recorded;
mod replay;

use std::path::Path;

use kraken_engine::{
    model::{
        command::Proposal,
        id::{Revision, Term},
    },
    store::{Effect, Store},
};
use kraken_raft::{Converter, Reading, StartError};

use self::replay::Replay;

/// Converts a member's Raft folder if an earlier release has written it. That folder is kept.
pub async fn migrate(data: &Path) -> Result<(), StartError> {
    if kraken_raft::needs_rewrite(data) {
        tracing::info!(?data, "converting the data of an earlier release");
        let kept = kraken_raft::rewrite(data, &mut Migration(None)).await?;
        tracing::warn!(
            ?kept,
            "converted the data; start all other members with this release too, and delete the \
             kept folder when the cluster works"
        );
    }
    Ok(())
}

struct Migration(Option<Replay<Reading>>);

impl Converter for Migration {
    fn begin(&mut self, snapshot: Option<Store>, history: Reading) -> Result<(), String> {
        self.0 = Some(Replay::new(snapshot, history)?);
        Ok(())
    }

    fn convert(&mut self, index: Revision, term: Term, entry: &[u8]) -> Result<Effect, String> {
        let proposal = Proposal::decode(entry).map_err(|error| error.to_string())?;
        self.0.as_mut().ok_or("the snapshot was not read")?.next(index, term, &proposal)
    }
}
