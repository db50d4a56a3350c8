//! Keeps what a member knows of the fleet in a file, and reads it when the member starts again.
//!
//! A task of its own. What changes is appended every few seconds; once more was appended than the
//! whole takes, the whole is written anew and takes the place of the file. A disk that fails costs
//! what was remembered and nothing else: that is said, and tried again.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, ErrorKind, Read as _, Write as _},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use kraken_engine::{
    fleet::{
        Fleet,
        journal::{self, JournalError, Remembered},
    },
    model::{boot::BOOT_ID, dsc::Dsc, id::Uid, time::Millis, value::Value},
};
use kraken_os::{atomic_file, private};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::{dirty::Dirty, state::StateHandle, task};

/// How often what has changed is written.
const EVERY: Duration = Duration::from_secs(5);
/// How long changes are collected before they are checked for a new boot.
const BOOTS_EVERY: Duration = Duration::from_millis(100);
/// Bytes that may be appended however little the whole takes.
const APPENDED_MIN: u64 = 1 << 20;
/// Bytes that are read at once, so that a large file is never in memory as a whole.
const READ_BYTES: u64 = 8 << 20;
/// Objects that are written at once, for the same reason.
const WRITE_OBJECTS: usize = 64;
/// The file, and what one becomes that cannot be read.
const NAME: &str = "journal";
const ASIDE: &str = "journal.unread";

type Held = BTreeMap<Uid, Arc<Dsc>>;
/// When each object in the file was read, and the hash of its paths then.
type Written = BTreeMap<Uid, (Millis, u64)>;

/// The file of one member.
struct Book {
    folder: PathBuf,
    /// The file that is appended to; absent until the whole was written.
    file: Option<File>,
    /// Bytes of the whole, and what was appended to it since.
    whole: u64,
    appended: u64,
    written: Written,
    /// Whether it was said that it cannot be written.
    failed: bool,
}

/// Gives the state what was remembered, and keeps what it knows from then on. Returns once it is
/// given.
pub(crate) async fn start(folder: PathBuf, state: StateHandle, stop: CancellationToken) {
    let changed = state.watch_objects().await;
    let book = Book::new(folder);
    let read = task::spawn_blocking(move || {
        let remembered = book.read();
        (book, remembered)
    });
    let Ok((book, remembered)) = read.await else { return };
    state.recall(remembered).await;
    task::spawn_local(async move {
        stop.run_until_cancelled(keep(book, changed, state)).await;
    });
}

async fn keep(mut book: Book, changed: Dirty<Uid>, state: StateHandle) {
    let mut boots = Boots::default();
    loop {
        let uids;
        (uids, boots) = gather(&changed, &state, boots).await;
        if uids.is_empty() && book.file.is_some() {
            continue;
        }
        let is_complete = book.is_due();
        let read = move |fleet: &Fleet| -> Held {
            if is_complete {
                return fleet.remembered().map(|(uid, dsc)| (uid, dsc.clone())).collect();
            }
            let own = fleet.node(fleet.me()).map(|node| node.uid);
            let others = uids.into_iter().filter(|uid| Some(*uid) != own);
            others.filter_map(|uid| Some((uid, fleet.all_seen().get(&uid)?.clone()))).collect()
        };
        let timed = state.change(|node, clock| (read(&node.fleet), clock.now()));
        let Ok((held, now)) = timed.await else { return };
        let written = task::spawn_blocking(move || {
            book.write(held, is_complete, now);
            book
        });
        let Ok(written) = written.await else { return };
        book = written;
    }
}

/// Collects the objects that change until the next write is due. A new boot makes it due at once:
/// a node without a known boot counts as one that runs no jobs, and may be switched off.
async fn gather(
    changed: &Dirty<Uid>,
    state: &StateHandle,
    mut boots: Boots,
) -> (BTreeSet<Uid>, Boots) {
    let (due, mut all) = (Instant::now() + EVERY, BTreeSet::new());
    while Instant::now() < due && timeout_at(due, changed.marked()).await.is_ok() {
        tokio::time::sleep(BOOTS_EVERY).await;
        let uids = changed.take();
        all.extend(&uids);
        let check = move |fleet: &Fleet| (boots.update(fleet, &uids), boots);
        let has_new_boot;
        (has_new_boot, boots) = state.read(check).await.unwrap_or_default();
        if has_new_boot {
            break;
        }
    }
    (all, boots)
}

/// The last known boot id of each node.
#[derive(Default)]
struct Boots(BTreeMap<Uid, Value>);

impl Boots {
    /// Records the boots of these objects, and returns whether any is new.
    fn update(&mut self, fleet: &Fleet, uids: &BTreeSet<Uid>) -> bool {
        let mut is_new = false;
        for uid in uids {
            match fleet.all_seen().get(uid).and_then(|dsc| dsc.value(BOOT_ID)) {
                Some(boot) => is_new |= self.0.insert(*uid, boot.clone()).as_ref() != Some(boot),
                None => drop(self.0.remove(uid)),
            }
        }
        is_new
    }
}

/// The same as [`journal::read`] of the whole file.
fn read_in_pieces(file: &File) -> io::Result<Result<(Remembered, usize), JournalError>> {
    let mut bytes = Vec::new();
    file.take(READ_BYTES).read_to_end(&mut bytes)?;
    let mut read = journal::read(&bytes);
    while let Ok((remembered, unread)) = &mut read {
        bytes.drain(..bytes.len() - *unread);
        if file.take(READ_BYTES).read_to_end(&mut bytes)? == 0 {
            break;
        }
        *unread = journal::read_more(&bytes, remembered);
    }
    Ok(read)
}

impl Book {
    fn new(folder: PathBuf) -> Self {
        Self { folder, file: None, whole: 0, appended: 0, written: BTreeMap::new(), failed: false }
    }

    fn read(&self) -> Remembered {
        let path = self.folder.join(NAME);
        let read = match File::open(&path).and_then(|it| read_in_pieces(&it)) {
            Ok(read) => read,
            Err(error) if error.kind() == ErrorKind::NotFound => return Remembered::new(),
            Err(error) => {
                tracing::warn!(
                    %error,
                    path = %path.display(),
                    "cannot read the saved actual state"
                );
                self.set_aside();
                return Remembered::new();
            }
        };
        match read {
            Ok((remembered, lost)) => {
                if lost > 0 {
                    tracing::warn!(lost, path = %path.display(), "its last record was incomplete");
                }
                tracing::info!(objects = remembered.len(), "loaded the saved actual state");
                remembered
            }
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "starting without saved actual \
                    state");
                self.set_aside();
                Remembered::new()
            }
        }
    }

    /// Keeps a file that cannot be read from being written over.
    fn set_aside(&self) {
        let (path, aside) = (self.folder.join(NAME), self.folder.join(ASIDE));
        match fs::rename(&path, &aside) {
            Ok(()) => tracing::warn!(path = %aside.display(), "the file is kept there"),
            Err(error) => tracing::warn!(%error, "cannot move the file aside"),
        }
    }

    /// Whether the whole is to be written, and not only what has changed.
    fn is_due(&self) -> bool {
        self.file.is_none() || self.appended > self.whole.max(APPENDED_MIN)
    }

    /// Writes objects as they were at `now`.
    fn write(&mut self, held: Held, is_complete: bool, now: Millis) {
        let written = if is_complete { self.replace(held, now) } else { self.append(held, now) };
        match written {
            Ok(()) => self.failed = false,
            Err(error) => {
                // A part may have been written: only the whole can follow.
                self.file = None;
                if !std::mem::replace(&mut self.failed, true) {
                    let path = self.folder.display();
                    tracing::warn!(%error, %path, "cannot save the actual state; trying again");
                }
            }
        }
    }

    fn append(&mut self, held: Held, now: Millis) -> io::Result<()> {
        let file = self.file.as_ref().ok_or(ErrorKind::NotFound)?;
        self.appended += write_records(file, &mut self.written, held, now)?;
        Ok(())
    }

    fn replace(&mut self, held: Held, now: Millis) -> io::Result<()> {
        private::create_folder(&self.folder)?;
        self.written.clear();
        self.file = Some(atomic_file::rewrite_with(&self.folder.join(NAME), |mut file| {
            file.write_all(&journal::head())?;
            (self.whole, self.appended) = (write_records(file, &mut self.written, held, now)?, 0);
            Ok(())
        })?);
        Ok(())
    }
}

/// Returns the bytes written. An object is released once it is written, so that the next report
/// does not have to copy it.
fn write_records(
    mut file: &File,
    written: &mut Written,
    held: Held,
    now: Millis,
) -> io::Result<u64> {
    let (mut held, mut bytes, mut total) = (held.into_iter(), Vec::new(), 0);
    while held.len() > 0 {
        let some: Vec<_> = held.by_ref().take(WRITE_OBJECTS).collect();
        let entries = some.iter().map(|(uid, dsc)| {
            let last = written.insert(*uid, (now, dsc.paths_hash()));
            (*uid, &**dsc, last.filter(|it| it.1 == dsc.paths_hash()).map(|it| it.0))
        });
        bytes.clear();
        journal::write(&mut bytes, entries);
        file.write_all(&bytes)?;
        total += bytes.len() as u64;
    }
    Ok(total)
}

#[cfg(test)]
mod tests {
    use kraken_engine::model::{
        dsc::{Observed, Stamp},
        id::{ClusterId, Name, Revision},
        path::Path,
    };

    use super::*;

    fn book(folder: &std::path::Path) -> Book {
        Book::new(folder.join("dsc"))
    }

    fn held(numbers: std::ops::Range<u64>, value: &str) -> Held {
        let mut dsc = Dsc::new();
        let stamp = Stamp { ms: 7, counter: 1, writer: Name::new("n1").unwrap() };
        let observed = Observed { value: Some(value.into()), stamp, seen_at: Millis::ZERO };
        dsc.merge(Path::new("/a").unwrap(), observed);
        let dsc = Arc::new(dsc);
        let uid = |number| Uid::derive(ClusterId::new(1), Revision::new(number), 0);
        numbers.map(|number| (uid(number), dsc.clone())).collect()
    }

    fn as_read(held: &Held) -> Remembered {
        let of = |dsc: &Dsc| dsc.iter().map(|(path, seen)| (path.clone(), seen.clone())).collect();
        held.iter().map(|(uid, dsc)| (*uid, of(dsc))).collect()
    }

    #[test]
    fn what_was_written_is_read_and_the_file_does_not_grow_for_ever() {
        let folder = tempfile::tempdir().unwrap();
        let mut book = book(folder.path());
        assert_eq!(book.read(), Remembered::new());
        book.write(held(0..10, "x"), true, Millis::ZERO);
        book.write(held(5..6, "y"), false, Millis::ZERO);
        let mut expected = held(0..10, "x");
        expected.extend(held(5..6, "y"));
        assert_eq!(book.read(), as_read(&expected));

        let large = held(0..3_000, "z");
        let mut longest = 0;
        for _ in 0..40 {
            book.write(large.clone(), book.is_due(), Millis::ZERO);
            longest = longest.max(fs::metadata(book.folder.join(NAME)).unwrap().len());
        }
        assert_eq!(book.read(), as_read(&large));
        assert!(longest < 3 * book.whole.max(APPENDED_MIN), "{longest} of {}", book.whole);
    }

    #[test]
    fn only_changed_observations_of_a_large_file_are_appended() {
        let folder = tempfile::tempdir().unwrap();
        let mut book = book(folder.path());
        let mut all = held(0..100, &"x".repeat(100_000));
        let mut change = |path: &str, ms, is_kept: bool| {
            let dsc = Arc::make_mut(all.values_mut().next().unwrap());
            let stamp = Stamp { ms, counter: 0, writer: Name::new("n1").unwrap() };
            let seen = Observed { value: Some(Value::count(ms)), stamp, seen_at: Millis::new(ms) };
            dsc.merge(Path::new(path).unwrap(), seen);
            dsc.retain(|it, _| is_kept || it.as_str() != path);
            book.write(all.clone(), book.is_due(), Millis::new(ms + 1));
            let mut expected = as_read(&all);
            expected.values_mut().flatten().for_each(|it| it.1.seen_at = Millis::ZERO);
            assert!(book.whole > READ_BYTES && book.read() == expected);
            book.appended
        };
        change("/b", 10, true);
        assert!((1..100).contains(&change("/b", 20, true)));
        change("/c", 30, true);
        change("/b", 40, false);
    }

    #[test]
    fn a_file_that_cannot_be_read_is_set_aside() {
        let folder = tempfile::tempdir().unwrap();
        let mut book = book(folder.path());
        book.write(held(0..1, "x"), true, Millis::ZERO);
        let mut newer = fs::read(book.folder.join(NAME)).unwrap();
        newer[8] = 9;
        fs::write(book.folder.join(NAME), &newer).unwrap();
        assert_eq!(book.read(), Remembered::new());
        book.write(held(0..1, "y"), true, Millis::ZERO);
        assert_eq!(fs::read(book.folder.join(ASIDE)).unwrap(), newer);
    }

    #[test]
    fn a_disk_that_fails_costs_nothing_but_what_was_remembered() {
        let folder = tempfile::tempdir().unwrap();
        let mut book = book(folder.path());
        fs::write(folder.path().join("dsc"), "in the way").unwrap();
        book.write(held(0..1, "x"), true, Millis::ZERO);
        assert!(book.is_due() && book.failed);
        fs::remove_file(folder.path().join("dsc")).unwrap();
        book.write(held(0..1, "x"), book.is_due(), Millis::ZERO);
        assert!(!book.failed);
        assert_eq!(book.read(), as_read(&held(0..1, "x")));
    }
}
