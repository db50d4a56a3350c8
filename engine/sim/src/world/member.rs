//! A member: its copy of the store, and its clock.

use super::{Place, World, quorum::Quorum, staging::Watch};
use crate::invariants::What;
use kraken_engine::{fleet::sync::STAMP_AHEAD_MS_MAX, model::id::Term, store::Store};

/// By how much a leaf's clock is less ahead than it may be, in the end.
const CLOCK_SLACK_MS: u64 = 500;

/// What a member holds beside its fleet.
#[derive(Default)]
pub(super) struct Member {
    pub(super) store: Store,
    /// How many entries of the log it has applied.
    pub(super) applied: usize,
    /// The digest of all objects, counted from what each entry changed.
    pub(super) counted: u64,
    pub(super) watch: Watch,
}

impl Member {
    /// The term of the last entry that it has applied.
    pub(super) fn term(&self, quorum: &Quorum) -> Term {
        quorum.term_of(self.applied)
    }
}

impl World {
    /// A member starts: it holds what is on the disk and has seen nothing.
    pub(super) fn start_member(&mut self, place: Place) {
        self.holders[place] = Member::default();
        self.recover(place);
    }

    pub(super) fn tick_member(&mut self, place: Place) {
        self.note_leader_contact(place);
        self.tick_staging(place);
        if !self.is_chaos() && self.downlinks.len() == 1 {
            self.catch_up_with_leaves(place);
        }
    }

    /// What a leaf says with a clock too far ahead is refused for as long as it is. So once the
    /// faults have ended, the clock of the member is put forward.
    fn catch_up_with_leaves(&mut self, place: Place) {
        let latest = self.sites.iter().map(|site| site.wall(self.now)).max().unwrap_or_default();
        let ahead_ms = latest.since_ms(self.sites[place].wall(self.now));
        let ms = ahead_ms.saturating_sub(STAMP_AHEAD_MS_MAX - CLOCK_SLACK_MS);
        if ms > 0 {
            self.sites[place].put_forward(ms);
            self.record(place, What::ClockAdvanced(ms));
        }
    }
}
