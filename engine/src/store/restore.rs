//! A store that has gone back in time, by a restore or a recovery.
//!
//! It may lack writes that nodes have already followed, and revocations of credentials. So it
//! begins frozen and with its credentials disabled, until an admin confirms it.

use std::sync::Arc;

use super::{Applied, Change, Freeze, Requests, Scope, Store, access::forbidden};
use crate::model::{
    command::{OPS_MAX, Proposal, Refusal},
    id::{Epoch, Revision, Uid},
    object::BY_RESTORE,
    time::Millis,
};

/// The ordinals that are kept free below the first one of a restored epoch, and above it.
const ORDINALS_SPARE: u32 = 1 << 24;

impl Store {
    /// The same Cfg as the beginning of another epoch, at a revision beyond all of its own. What
    /// was answered to requests is forgotten: those who were answered are told to list again.
    #[must_use]
    pub fn in_epoch(mut self, epoch: Epoch, revision: Revision) -> Self {
        if !self.security.is_unused() {
            // Nodes take only anchors that are newer than theirs.
            let security = Arc::make_mut(&mut self.security);
            security.version = revision.get();
            security.anchors_mut();
        }
        Self { epoch, revision: self.revision.max(revision), requests: Requests::default(), ..self }
    }

    /// Gives the uids of this epoch a random part. Two restores of one backup know nothing of each
    /// other, and may use the same revisions.
    pub fn seed_uids(&mut self, random: u64) {
        let offset = random % u64::from(u32::MAX - 2 * ORDINALS_SPARE);
        self.first_ordinal = ORDINALS_SPARE + u32::try_from(offset).unwrap_or_default();
        self.shares_revisions = false;
    }

    /// Whether an object may have been created before the latest restore or recovery, also in an
    /// epoch that the backup did not know.
    pub(crate) fn predates_restore(&self, uid: Uid) -> bool {
        let is_of_other_seed = uid.ordinal().wrapping_sub(self.first_ordinal) as usize >= OPS_MAX;
        self.shares_revisions
            || is_of_other_seed
            || self.epoch.start(self.revision).is_some_and(|it| !uid.is_after(it))
            || uid.is_after(self.revision)
    }

    /// Freezes all objects and disables the credentials, until an admin confirms the restore.
    pub fn await_confirmation(&mut self, now: Millis) {
        if !self.security.is_unused() {
            Arc::make_mut(&mut self.security).disable_credentials();
        }
        let (revision, by) = (self.revision, BY_RESTORE.to_owned());
        self.freezes.retain(|it| it.by != BY_RESTORE);
        self.freezes.push(Freeze { scope: Scope::All, revision, since: now, by });
        self.resolve_freezes(revision);
    }

    /// Whether the freeze or the disabled credentials of a restore are still in force.
    pub fn awaits_confirmation(&self) -> bool {
        self.security.is_unconfirmed() || self.freezes.iter().any(|it| it.by == BY_RESTORE)
    }

    /// A copy without the freeze of the restore, to plan what a confirmation would start.
    #[must_use]
    pub fn without_restore_freeze(mut self) -> Self {
        self.lift_restore_freeze(self.revision);
        self
    }

    /// Enables the restored credentials and lifts the freeze of the restore. Other freezes stay.
    pub(super) fn confirm_restore(
        &mut self,
        index: Revision,
        proposal: &Proposal,
    ) -> Result<Applied, Refusal> {
        if !self.awaits_confirmation() {
            return Ok(self.applied(self.revision, Vec::new()));
        }
        // Like each change of security, this needs its permission in every mode.
        if self.security.is_unconfirmed() {
            let view = proposal.by.as_ref().and_then(|by| self.security.view(by, proposal.at));
            let view = view.ok_or(Refusal::Unauthenticated)?;
            if !view.is_admin() {
                return Err(forbidden(&view, NEEDS_ADMIN));
            }
            let security = Arc::make_mut(&mut self.security);
            (security.version, security.disabled) = (index.get(), None);
        }
        let changes = self.lift_restore_freeze(index);
        Ok(self.applied(index, changes))
    }

    fn lift_restore_freeze(&mut self, index: Revision) -> Vec<Change> {
        self.freezes.retain(|it| it.by != BY_RESTORE);
        self.resolve_freezes(index)
    }
}

/// What a caller who is no admin may not do.
pub(super) const NEEDS_ADMIN: &str =
    "confirm a restore: only an admin may, such as root on a member";
