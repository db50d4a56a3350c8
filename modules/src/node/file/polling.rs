//! Finds drift at the cost of one `lstat` a file. A file is read only if its metadata or its Cfg
//! has changed, if its content comes from elsewhere, or if it is its turn.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io, mem,
    os::unix::fs::MetadataExt as _,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures_util::future::join_all;
use kraken_actors::module::{ObjectView, resource::roster::withdrawn};
use kraken_engine::model::{id::Name, mutex::lock, resource, state::State};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::{
    Keeper, LOOK_MAX, TOP,
    attributes::Access,
    blobs::TIMESTAMP_GRANULARITY,
    disk::{Found, look},
    wanted::place,
};
use crate::runtime::{secrets::AGE_FOR_LOOKS, spec_reader::names};

/// How many files each poll reads although their metadata is unchanged.
const VERIFIED_PER_POLL: usize = 64;
/// A file whose checksum is unchanged is compared with its Cfg in one of this many turns.
const TURNS_PER_COMPARISON: u64 = 12;

/// Inode, size and time of the last change. All zero for a missing file.
type Fingerprint = (u64, u64, Duration);

struct Entry {
    name: String,
    cfg: State,
    /// `None` for a file that each poll reads.
    at: Option<Arc<Path>>,
    /// As of its last report.
    fingerprint: Option<Fingerprint>,
    /// Of its content and permissions, taken before that report.
    checksum: Option<u64>,
    /// Whether its content is in Cfg. That of a blob is not read while its metadata is unchanged.
    has_content: bool,
    /// Whether it has an owner, whose name may come to mean another id while the file is unchanged.
    has_owner: bool,
}

/// What polls remember.
#[derive(Default)]
pub(super) struct Index {
    object: Option<Arc<ObjectView>>,
    /// In order of name.
    entries: Vec<Entry>,
    /// The entry from which the next poll verifies.
    turn: usize,
    /// How often all files have had their turn.
    round: u64,
    /// The files that mutations work on.
    busy: BTreeSet<String>,
    /// Those, and the ones that they have worked on since the last poll began.
    touched: BTreeSet<String>,
}

/// Keeps polls away from a file while a mutation works on it.
pub(super) struct Busy(Arc<Keeper>, Name);

impl Busy {
    pub(super) fn new(keeper: Arc<Keeper>, name: Name) -> Self {
        let mut index = lock(&keeper.index);
        index.busy.insert(name.to_string());
        index.touched.insert(name.to_string());
        drop(index);
        Self(keeper, name)
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        lock(&self.0.index).busy.remove(self.1.as_str());
    }
}

fn fingerprint(path: &Path, now: Duration) -> Option<Fingerprint> {
    match fs::symlink_metadata(path) {
        Ok(it) => {
            let changed =
                Duration::new(it.ctime().try_into().ok()?, it.ctime_nsec().try_into().ok()?);
            (changed.abs_diff(now) > TIMESTAMP_GRANULARITY).then(|| (it.ino(), it.len(), changed))
        }
        Err(error) => (error.kind() == io::ErrorKind::NotFound).then(Fingerprint::default),
    }
}

pub(super) fn checksum(path: &Path, has_content: bool) -> Option<u64> {
    let (Found::File(it) | Found::Directory(it) | Found::Link(it)) =
        look(path, has_content).ok()?
    else {
        return None;
    };
    let Access { mode, uid, gid } = it.access;
    Some(xxh3_64_with_seed(&it.bytes, xxh3_64(&[mode, uid, gid].map(u32::to_le_bytes).concat())))
}

impl Keeper {
    pub(super) async fn poll(self: &Arc<Self>, object: Arc<ObjectView>) {
        self.latest.begin_poll(&object);
        let (look, roster) = (self.reporter.look(), self.roster(&object));
        self.blobs.collect(&object);
        let last = lock(&self.index).object.take().filter(|last| last.uid == object.uid);
        let is_same =
            last.as_ref().is_some_and(|it| Arc::ptr_eq(it, &object) || it.cfg == object.cfg);
        if !is_same || last.as_ref().is_some_and(|it| it.dsc.len() != object.dsc.len()) {
            look.saw(object.uid, withdrawn(&object, TOP)).await;
        }
        let mut entries = mem::take(&mut lock(&self.index).entries);
        if !is_same {
            entries = self.entries(&object.cfg, if last.is_some() { entries } else { Vec::new() });
        }
        let due = self.due(&mut entries, is_same).await;
        let targets = join_all(
            due.iter().map(|it| self.target(&entries[*it].name, &object, &roster, AGE_FOR_LOOKS)),
        )
        .await;
        let mut seen = self.see(targets.iter().flatten().cloned().collect()).await.into_iter();
        let seen =
            targets.into_iter().filter_map(|it| it.map_or_else(|it| Some(*it), |_| seen.next()));
        let mut seen: Vec<_> = due.into_iter().zip(seen).collect();
        seen.retain(|(place, seen)| {
            let entry = &mut entries[*place];
            let is_current = !lock(&self.index).touched.contains(&entry.name);
            entry
                .fingerprint
                .take_if(|_| !is_current || seen.error.is_some() || seen.drift.is_some());
            is_current
        });
        self.report(
            look,
            &object,
            seen.into_iter().map(|(it, seen)| (&*entries[it].name, seen)).collect(),
        )
        .await;
        let mut index = lock(&self.index);
        (index.entries, index.object) = (entries, Some(object));
    }

    /// The entries for a new Cfg. Those of unchanged files are kept.
    fn entries(&self, all: &State, old: Vec<Entry>) -> Vec<Entry> {
        let mut old: BTreeMap<_, _> = old.into_iter().map(|it| (it.name.clone(), it)).collect();
        let names = names(all, TOP);
        lock(&self.renderings).retain(|name, _| names.contains(name.as_str()));
        lock(&self.told).retain(|name, _| names.contains(name));
        let entry = |name: String| {
            let prefix = format!("{TOP}/{name}/");
            let cfg = all.section(&prefix);
            // Another file may now claim its path, which its next turn has to find.
            let kept = old.remove(&name).map(|it| Entry { checksum: None, ..it });
            kept.filter(|it| it.cfg == cfg).unwrap_or_else(|| {
                let is_fixed = !resource::is_leaving(&cfg, &prefix)
                    && !cfg.below(&prefix).any(|it| matches!(it.0, "secret" | "template"));
                let valid = Name::new(&name).ok().filter(|_| is_fixed);
                let at = valid.and_then(|it| place(&self.node, &it, &cfg, self.folder.root()).ok());
                let has = |keys: &[&str]| cfg.below(&prefix).any(|it| keys.contains(&it.0));
                let (has_content, has_owner) = (has(&["content", "base64"]), has(&["owner"]));
                let at = at.map(Arc::from);
                Entry { name, cfg, at, fingerprint: None, checksum: None, has_content, has_owner }
            })
        };
        names.into_iter().map(entry).collect()
    }

    /// Takes new fingerprints, and returns the indexes of the entries to read. A poll that follows
    /// a change verifies no other files, because the regular polls go on.
    async fn due(&self, entries: &mut [Entry], is_same_cfg: bool) -> Vec<usize> {
        let (busy, turn, trusts_checksums) = {
            let mut index = lock(&self.index);
            let Index { touched, busy, .. } = &mut *index;
            let is_regular = is_same_cfg && touched.len() == busy.len();
            touched.clone_from(busy);
            let count =
                if is_regular || busy.len() > VERIFIED_PER_POLL { VERIFIED_PER_POLL } else { 0 };
            index.turn = Some(index.turn + count).filter(|it| *it < entries.len()).unwrap_or(0);
            index.round += u64::from(count > 0 && index.turn == 0);
            let trusts_checksums = !index.round.is_multiple_of(TURNS_PER_COMPARISON);
            (index.busy.clone(), index.turn..index.turn + count, trusts_checksums)
        };
        // Mutations trigger polls in quick succession, so those do not go through all files.
        let is_watched = |place: &usize| busy.len() <= VERIFIED_PER_POLL || turn.contains(place);
        let places: Vec<usize> = (0..entries.len())
            .filter(|it| is_watched(it) && !busy.contains(&entries[*it].name))
            .collect();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let paths = places.iter().filter_map(|place| {
            let it = &entries[*place];
            Some((it.at.clone()?, (it.fingerprint, turn.contains(place), it.has_content)))
        });
        let inspect = move |path: &Path, (last, is_turn, has_content)| {
            let new = fingerprint(path, now);
            let is_read = new.is_some() && (is_turn || new != last);
            (new, is_read.then(|| checksum(path, has_content)).flatten())
        };
        let mut found = self.mounts.run_each(paths, LOOK_MAX, inspect).await.into_iter();
        let is_due = |place: &usize| {
            let entry = &mut entries[*place];
            let (new, sum) = entry.at.as_ref().and_then(|_| found.next()?.ok()).unwrap_or_default();
            let has_changed = mem::replace(&mut entry.fingerprint, new) != new || new.is_none();
            if !has_changed && !turn.contains(place) {
                return false;
            }
            let is_same = mem::replace(&mut entry.checksum, sum) == sum && sum.is_some();
            has_changed || !is_same || entry.has_owner || !trusts_checksums
        };
        places.into_iter().filter(is_due).collect()
    }
}
