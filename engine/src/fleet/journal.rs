//! What a member remembers of the fleet over its restarts: the file in which it keeps what was seen
//! last, so that it starts from "last known, stale" and not from nothing.
//!
//! The file is a head and then records of some objects each. An entry has all observations of its
//! object and replaces earlier entries, or it is partial and has only the changed ones. Earlier
//! releases stop reading at a partial entry. Nothing waits for the disk, because a lost end only
//! makes stale state older.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    model::{
        dsc::{Dsc, Observed, Sighting},
        id::Uid,
        installation::INSTALLATION_PATH,
        link::is_session_path,
        path::Path,
        time::Millis,
    },
    plan::catalog::is_engine_path,
};

/// Before everything else.
const MAGIC: &[u8; 8] = b"KRAKNDSC";
/// How what follows is written.
const FORMAT: u32 = 1;
/// Bytes before each record: how long it is, and its checksum.
const RECORD_HEAD_BYTES: usize = 12;
/// Most objects in one record.
pub const RECORD_OBJECTS_MAX: usize = 256;

/// All that is remembered, by object.
pub type Remembered = BTreeMap<Uid, Vec<Sighting>>;

/// A file is no journal that this release reads.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JournalError {
    /// It is something else.
    #[error("it is not a journal of actual state")]
    Strange,
    /// It was written by another release.
    #[error("this release cannot read format {0}; it reads {FORMAT}")]
    Format(u32),
}

/// How a file begins.
pub fn head() -> Vec<u8> {
    [&MAGIC[..], &FORMAT.to_le_bytes()].concat()
}

/// Whether what is seen at a path is remembered. Links and the words of deciders are not: who is
/// attached and who decides say them anew. Where a node is installed is, lest another take its name
/// while all members restart.
pub(crate) fn is_memorable(path: &Path) -> bool {
    let is_kept = path.as_str() == INSTALLATION_PATH || !is_engine_path(path);
    is_kept && !is_session_path(path)
}

/// Appends records of these objects. Of one that comes with a time, only the observations since
/// then are written; it must have the same paths as in its last entry.
pub fn write<'a>(
    out: &mut Vec<u8>,
    objects: impl IntoIterator<Item = (Uid, &'a Dsc, Option<Millis>)>,
) {
    #[derive(Serialize)]
    struct Entry<'a> {
        uid: Uid,
        sightings: Vec<(&'a Path, &'a Observed)>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        is_partial: bool,
    }
    let entries = objects.into_iter().filter_map(|(uid, dsc, since)| {
        let is_new = |seen: &Observed| since.is_none_or(|it| seen.seen_at >= it);
        let sightings: Vec<_> =
            dsc.iter().filter(|it| is_new(it.1) && is_memorable(it.0)).collect();
        let is_partial = since.is_some();
        (!is_partial || !sightings.is_empty()).then_some(Entry { uid, sightings, is_partial })
    });
    for entries in entries.collect::<Vec<_>>().chunks(RECORD_OBJECTS_MAX) {
        // Plain data always encodes.
        let body = rmp_serde::to_vec(entries).unwrap_or_default();
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(&xxh3_64(&body).to_le_bytes());
        out.extend_from_slice(&body);
    }
}

/// What a file holds, up to its end or the first record that is not whole, and how many bytes there
/// are from there on.
pub fn read(bytes: &[u8]) -> Result<(Remembered, usize), JournalError> {
    let rest = bytes.strip_prefix(MAGIC).ok_or(JournalError::Strange)?;
    let (format, rest) = rest.split_first_chunk::<4>().ok_or(JournalError::Strange)?;
    let format = u32::from_le_bytes(*format);
    if format != FORMAT {
        return Err(JournalError::Format(format));
    }
    let mut remembered = Remembered::new();
    let unread = read_more(rest, &mut remembered);
    Ok((remembered, unread))
}

/// Adds further records to what [`read`] has returned, and returns how many bytes are unread.
pub fn read_more(mut rest: &[u8], remembered: &mut Remembered) -> usize {
    #[derive(Deserialize)]
    struct Entry(Uid, Vec<Sighting>, #[serde(default)] bool);
    while let Some((head, after)) = rest.split_at_checked(RECORD_HEAD_BYTES) {
        let Some((length, sum)) = head.split_first_chunk::<4>() else { break };
        let Ok(length) = usize::try_from(u32::from_le_bytes(*length)) else { break };
        let Some((body, after)) = after.split_at_checked(length) else { break };
        if sum != xxh3_64(body).to_le_bytes() {
            break;
        }
        let Ok(entries) = rmp_serde::from_slice::<Vec<Entry>>(body) else { break };
        for Entry(uid, sightings, is_partial) in entries {
            let held = remembered.entry(uid).or_default();
            if !is_partial {
                *held = sightings;
                continue;
            }
            for (path, observed) in sightings {
                if let Ok(index) = held.binary_search_by(|it| it.0.cmp(&path)) {
                    held[index].1 = observed;
                }
            }
        }
        rest = after;
    }
    rest.len()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::model::{
        dsc::Stamp,
        id::{ClusterId, Name, Revision},
    };

    fn uid(number: u64) -> Uid {
        Uid::derive(ClusterId::new(1), Revision::new(number), 0)
    }

    fn dsc(value: i64) -> Dsc {
        let mut dsc = Dsc::new();
        for path in ["/a", "/b/c"] {
            let stamp = Stamp { ms: 7, counter: 1, writer: Name::new("n1").unwrap() };
            let observed = Observed { value: Some(value.into()), stamp, seen_at: Millis::ZERO };
            dsc.merge(Path::new(path).unwrap(), observed);
        }
        dsc
    }

    fn sightings(dsc: &Dsc) -> Vec<Sighting> {
        dsc.iter().map(|(path, observed)| (path.clone(), observed.clone())).collect()
    }

    /// A file of so many writes of ten objects, and what each write leaves.
    fn file(writes: i64) -> (Vec<u8>, Vec<(usize, Remembered)>) {
        let mut bytes = head();
        let mut remembered = Remembered::new();
        let mut after = vec![(bytes.len(), remembered.clone())];
        for value in 0..writes {
            let dsc = dsc(value);
            let first = u64::try_from(value).unwrap() * 3;
            write(&mut bytes, (first..first + 10).map(|number| (uid(number), &dsc, None)));
            remembered.extend((first..first + 10).map(|number| (uid(number), sightings(&dsc))));
            after.push((bytes.len(), remembered.clone()));
        }
        (bytes, after)
    }

    #[test]
    fn the_last_of_each_object_is_remembered() {
        let (bytes, after) = file(5);
        assert_eq!(read(&bytes), Ok((after[5].1.clone(), 0)));
        let many = dsc(1);
        let mut bytes = head();
        let count = RECORD_OBJECTS_MAX as u64 * 2 + 1;
        write(&mut bytes, (0..count).map(|number| (uid(number), &many, None)));
        assert_eq!(read(&bytes).unwrap().0.len() as u64, count);
    }

    #[test]
    fn what_is_no_journal_is_refused() {
        assert_eq!(read(b""), Err(JournalError::Strange));
        assert_eq!(read(b"KRAKNCFG1234"), Err(JournalError::Strange));
        let mut newer = head();
        newer[8] = 9;
        assert_eq!(read(&newer), Err(JournalError::Format(9)));
    }

    proptest! {
        #[test]
        fn wherever_it_is_torn_all_before_that_is_remembered(
            writes in 1..6_i64,
            at: prop::sample::Index,
            flips: bool,
        ) {
            let (mut bytes, after) = file(writes);
            let begins = head().len();
            let at = begins + at.index(bytes.len() - begins);
            if flips { bytes[at] ^= 0x10 } else { bytes.truncate(at) }
            let (_, whole) = after.iter().rev().find(|(end, _)| *end <= at).unwrap();
            let (remembered, _) = read(&bytes).unwrap();
            prop_assert_eq!(&remembered, whole);
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>, headed: bool) {
            let bytes = if headed { [head(), bytes].concat() } else { bytes };
            drop(read(&bytes));
        }
    }
}
