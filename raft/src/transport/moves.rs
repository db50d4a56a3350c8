//! The new addresses of members, until the membership has them. It takes a quorum to record an
//! address, and the quorum may need the member that has moved.

use std::{collections::BTreeMap, sync::Mutex};

use kraken_engine::model::mutex::lock;

/// The recorded and the new address of each member that has moved.
#[derive(Default)]
pub(crate) struct Moves(Mutex<BTreeMap<u64, (String, String)>>);

impl Moves {
    /// A member is at `new`, which may be the recorded address again.
    pub(crate) fn note(&self, member: u64, recorded: &str, new: &str) {
        lock(&self.0).insert(member, (recorded.to_owned(), new.to_owned()));
    }

    /// Where to dial a member with this recorded address.
    pub(crate) fn resolve(&self, member: u64, recorded: &str) -> String {
        let moves = lock(&self.0);
        let new = moves.get(&member).filter(|it| it.0 == recorded);
        new.map_or(recorded, |it| &it.1).to_owned()
    }

    /// Forgets the moves of members whose recorded address has changed since.
    pub(crate) fn retain(&self, recorded: impl Fn(u64) -> Option<String>) {
        lock(&self.0).retain(|member, (old, _)| recorded(*member).as_ref() == Some(old));
    }
}
