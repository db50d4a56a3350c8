//! The ways back to an earlier state: a stale folder, a rollback, and the restore of a backup.

use kraken_engine::{
    model::{command::Command, id::Revision, inherit::PROFILE_KIND, time::Millis},
    store::{
        Change, Store,
        history::{Changed, Past, Record, rollback},
        policy::Policy,
    },
};

use super::{World, operator::Step};
use crate::log::put;

pub(super) struct Backup {
    store: Store,
    past: Past,
}

impl Backup {
    fn of(store: &Store) -> Self {
        Self { store: store.clone(), past: Past::at(store.revision()) }
    }

    /// Takes a later write.
    pub(super) fn see(&mut self, changes: &[Change], revision: Revision) {
        let (changes, (author, by, note, undone)) =
            (changes.iter().map(Changed::of).collect(), <_>::default());
        self.past.see(&Record { revision, at: Millis::ZERO, author, by, note, changes, undone });
    }
}

impl World {
    pub(super) fn take_with_backup(&mut self, step: &Step) -> Result<(), String> {
        let Some(backup) = self.backup.as_ref().filter(|_| !matches!(step, Step::Backup)) else {
            self.backup = Some(Backup::of(&self.log.store));
            return Ok(());
        };
        // A version that comes back may get another canary.
        self.judge.retry();
        self.returns.insert(Revision::new(self.log.index + 1));
        match step {
            Step::StaleFolder => {
                let profiles = backup.store.of_kind(PROFILE_KIND);
                self.write(profiles.map(|it| put(it.key.clone(), it.cfg.clone())).collect())
            }
            Step::Rollback => {
                let txn = rollback(&backup.past, &self.log.store, Vec::new(), |it| !Policy::is(it));
                self.apply(Command::Txn(txn.map_err(|it| it.to_string())?))
            }
            _ => {
                self.log.index += 1;
                self.hosts.replace_member();
                self.log.store = backup
                    .store
                    .clone()
                    .in_epoch(backup.store.epoch(), Revision::new(self.log.index));
                (self.backup, self.watched_since) = (Some(Backup::of(&self.log.store)), self.now);
                Ok(())
            }
        }
    }
}
