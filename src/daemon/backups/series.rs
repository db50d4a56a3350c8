//! The scheduled backups of one member of one cluster, known by the names of their files.
//!
//! Members and clusters may share a folder, and a new cluster may inherit that of a lost one. So
//! only files with this very cluster, epoch and member in their name are counted and deleted. A
//! restored copy has another epoch, and so never deletes the backups of its original.

use std::time::SystemTime;

use kraken_engine::model::id::{ClusterId, Epoch, Name};

const SUFFIX: &str = ".backup";

/// The files of a series at one moment.
pub(super) struct Series {
    pub(super) epoch: Epoch,
    prefix: String,
    now: SystemTime,
    /// Oldest first. A file from the future is left out: the clock was or is wrong.
    files: Vec<(SystemTime, String)>,
}

/// A time as `2027-01-04T081500Z`. Some file systems and programs take no colons.
fn stamp(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time).to_string().replace(':', "")
}

fn read_stamp(text: &str) -> Option<SystemTime> {
    let (hour, minute, rest) = (text.get(..13)?, text.get(13..15)?, text.get(15..)?);
    humantime::parse_rfc3339(&format!("{hour}:{minute}:{rest}"))
        .ok()
        .filter(|it| stamp(*it) == text)
}

impl Series {
    pub(super) fn of(
        (cluster, epoch): (ClusterId, Epoch),
        member: &Name,
        names: &[String],
        now: SystemTime,
    ) -> Self {
        let suffix = if epoch.is_first() { String::new() } else { format!(".{epoch}") };
        let prefix = format!("kraken-{:x}{suffix}-{member}-", cluster.get());
        let dated = names.iter().filter_map(|name| {
            Some((read_stamp(name.strip_prefix(&prefix)?.strip_suffix(SUFFIX)?)?, name.clone()))
        });
        let mut files: Vec<_> = dated.filter(|(time, _)| *time <= now).collect();
        files.sort();
        Self { epoch, prefix, now, files }
    }

    pub(super) fn newest(&self) -> Option<SystemTime> {
        self.files.last().map(|(time, _)| *time)
    }

    /// The name of a backup that is saved now.
    pub(super) fn next(&self) -> String {
        format!("{}{}{SUFFIX}", self.prefix, stamp(self.now))
    }

    /// Its name until it is verified. It is fixed, so a crash leaves one such file at most.
    pub(super) fn part(&self) -> String {
        format!(".{}part", self.prefix)
    }

    /// The files to delete once the next one is saved, so that `keep` remain.
    pub(super) fn expired(&self, keep: usize) -> impl Iterator<Item = &str> {
        let count = (self.files.len() + 1).saturating_sub(keep);
        self.files.iter().take(count).map(|(_, name)| name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_oldest_files_of_this_member_and_cluster_expire() {
        let names = [
            "kraken-a-m1-2027-01-03T000000Z.backup",
            "kraken-a-m1-2027-01-01T000000Z.backup",
            "kraken-a-m1-2027-01-02T000000Z.backup",
            "kraken-a-m1-2099-01-01T000000Z.backup",
            "kraken-b-m1-2020-01-01T000000Z.backup",
            "kraken-a-m1-x-2020-01-01T000000Z.backup",
            "kraken-a-m1-2020-01-01T000000Z.backup.keep",
            "kraken-a-m1-2020-01-01T000000Zé.backup",
            "monday.backup",
        ]
        .map(str::to_owned);
        let now = read_stamp("2027-01-04T081500Z").unwrap();
        let of =
            |epoch| Series::of((ClusterId::new(10), epoch), &Name::constant("m1"), &names, now);
        let (series, restored) = (of(Epoch::FIRST), of(Epoch::new(7)));
        assert_eq!(restored.next(), "kraken-a.7-m1-2027-01-04T081500Z.backup");
        assert_eq!(restored.expired(1).count(), 0);
        assert_eq!(series.next(), "kraken-a-m1-2027-01-04T081500Z.backup");
        assert_eq!(series.newest(), read_stamp("2027-01-03T000000Z"));
        let expired = |keep| series.expired(keep).collect::<Vec<_>>();
        assert!(expired(4).is_empty());
        assert_eq!(expired(2), [&names[1], &names[2]]);
        assert_eq!(expired(1).len(), 3);
    }
}
