//! Keeps the subordinate ids of removed users free, and gives them back. The files of their
//! rootless containers have those ids.

use std::{ops::RangeInclusive, path::Path};

use kraken_actors::module::resource::Result;

use super::{Argument, run};
use crate::system::config_file;

/// The extension of the file with the ranges of a removed user.
pub(super) const EXTENSION: &str = "subids";

/// Each table, with its prefix in `/etc/login.defs` and its option of `usermod`.
const TABLES: [(&str, &str, &str); 2] =
    [("/etc/subuid", "SUB_UID", "--add-subuids"), ("/etc/subgid", "SUB_GID", "--add-subgids")];
/// Ranges above this are not kept free, so that new users still find one below `SUB_UID_MAX`.
const RESERVED_MAX: u64 = 500_000_000;

type Range = RangeInclusive<u64>;
/// The ranges of one user in each table.
type Ranges = [Vec<Range>; 2];

fn rows(table: &str) -> Result<Vec<(String, Range)>> {
    let row = |line: &str| {
        let (name, range) = line.split_once(':')?;
        let (first, count) = range.split_once(':')?;
        let first: u64 = first.parse().ok()?;
        Some((name.to_owned(), first..=first.checked_add(count.parse().ok()?)?.checked_sub(1)?))
    };
    Ok(config_file::text(table)?.lines().filter_map(row).collect())
}

fn read(file: &Path) -> Option<Ranges> {
    config_file::json(file).ok()?
}

/// Writes the ranges of a user to its file.
pub(super) fn note(file: &Path, name: &str) -> Result {
    let own = |table| -> Result<Vec<Range>> {
        Ok(rows(table)?.into_iter().filter(|it| it.0 == name).map(|it| it.1).collect())
    };
    let ranges: Ranges = [own(TABLES[0].0)?, own(TABLES[1].0)?];
    Ok(config_file::write(file, Some(serde_json::to_vec(&ranges)?))?)
}

/// The noted ranges of a user, unless another user has one of their ids.
fn free(file: &Path, name: &str) -> Option<Ranges> {
    let is_free = |(table, own): (&(&str, &str, &str), &Vec<Range>)| {
        let overlaps =
            |row: &Range| own.iter().any(|it| it.start() <= row.end() && row.start() <= it.end());
        rows(table.0).is_ok_and(|all| all.iter().all(|it| it.0 == name || !overlaps(&it.1)))
    };
    read(file).filter(|it| TABLES.iter().zip(it).all(is_free))
}

/// The arguments with which `useradd` gives a returning user no range, and any other user one above
/// those that are noted beside its file.
pub(super) fn arguments(file: &Path, name: &str) -> Vec<Argument> {
    if free(file, name).is_some() {
        return TABLES.map(|it| ("--key", format!("{}_COUNT=0", it.1))).into();
    }
    let files = file.parent().and_then(|it| it.read_dir().ok()).into_iter().flatten().flatten();
    let files =
        files.map(|it| it.path()).filter(|it| it.extension().is_some_and(|it| it == EXTENSION));
    let ends = files.filter_map(|it| read(&it)).flatten().flatten().map(|it| *it.end());
    let last = ends.filter(|it| *it < RESERVED_MAX).max();
    TABLES.iter().filter_map(|it| Some(("--key", format!("{}_MIN={}", it.1, last? + 1)))).collect()
}

/// Gives a user that has returned its noted ranges.
pub(super) async fn give_back(file: &Path, name: &str) -> Result {
    // A file that cannot be read must not count as one without free ranges.
    config_file::read(file)?;
    let mut arguments = Vec::new();
    for (table, own) in TABLES.iter().zip(free(file, name).unwrap_or_default()) {
        arguments.extend(own.iter().map(|it| (table.2, format!("{}-{}", it.start(), it.end()))));
    }
    if !arguments.is_empty() {
        run(&["usermod"], &arguments, name).await?;
    }
    Ok(config_file::write(file, None::<&str>)?)
}
