//! Records what each managed thing was before Kraken changed it. Everything here blocks.
//!
//! Each identity has a file `HASH.json` below `.ledger/MODULE` in the folder of all modules, and a
//! file `HASH.NUMBER` for the data of each version. Only the agent's user can read them.

mod entry;
mod marks;
mod rewinds;
mod start;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Mutex,
    time::{SystemTime, UNIX_EPOCH},
};

use kraken_engine::model::{
    id::Revision,
    mutex::lock,
    resource::{self, Refresh, inspection::SavedVersion},
    state::State,
    time::{Millis, whole_ms},
};
use kraken_os::atomic_file::{self, Fresh};
use serde::{Serialize, de::DeserializeOwned};
use xxhash_rust::xxh3::xxh3_128;

pub use self::entry::Revert;
use self::{
    entry::{Entry, Followers, Since, Version},
    start::Start,
};
use super::{
    ResourceType, Values,
    reserve::Reserve,
    roster::{Claim, Roster},
};

/// The folder of all ledgers, beside the folders of the modules.
pub const FOLDER: &str = ".ledger";
/// The key that stands for the existence of a thing.
pub const STATE: &str = "state";

/// A thing as it was at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// Whether it existed, or ran.
    pub exists: bool,
    /// Its settings.
    pub settings: Values,
    /// What else is needed to restore it.
    pub data: Vec<u8>,
    /// Whether it may contain a secret, and so is never shown.
    pub is_secret: bool,
}

/// The ledger of one module.
#[derive(Debug)]
pub struct Ledger {
    folder: PathBuf,
    index: Mutex<Index>,
}

#[derive(Debug, Default)]
struct Index {
    /// That of the node's latest Cfg.
    revision: i64,
    /// `None` until the first Cfg has arrived.
    start: Option<Start>,
    /// Whether this process has made the folder itself durable.
    is_synced: bool,
    entries: BTreeMap<String, Entry>,
    /// The identities that each key in Cfg has had.
    names: BTreeMap<String, BTreeSet<String>>,
    /// By identity, for the resources of the latest Cfg that have any.
    followers: BTreeMap<String, Followers>,
    /// By key in Cfg: the latest undo that is done, while the resource has a mark.
    undone: BTreeMap<String, Revision>,
}

impl Index {
    fn insert(&mut self, entry: Entry) {
        self.names.entry(entry.name.clone()).or_default().insert(entry.identity.clone());
        self.entries.insert(entry.identity.clone(), entry);
    }

    fn of_name(&self, name: &str) -> impl Iterator<Item = &Entry> {
        let identities = self.names.get(name).into_iter().flatten();
        identities.filter_map(|it| self.entries.get(it)).filter(move |it| it.name == name)
    }
}

fn create_folder(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// The earliest revision that a mark goes back to.
fn back_to(mark: &[&str]) -> Option<i64> {
    mark.iter().filter_map(|it| it.strip_prefix(resource::BACK_TO)?.parse().ok()).min()
}

impl Ledger {
    /// Reads the ledger of the module whose folder is `data`.
    pub fn open(data: &Path) -> io::Result<Self> {
        let folder = data.with_file_name(FOLDER).join(data.file_name().unwrap_or_default());
        let mut index = Index { start: Start::read(&folder), ..Index::default() };
        let files = folder.try_exists()?.then(|| fs::read_dir(&folder)).transpose()?;
        for file in files.into_iter().flatten() {
            let path = file?.path();
            if path.extension().is_some_and(|it| it == "json") {
                match serde_json::from_slice(&fs::read(&path)?) {
                    Ok(entry) => index.insert(entry),
                    Err(error) => {
                        tracing::warn!(?path, %error, "an entry of the ledger is damaged");
                    }
                }
            }
        }
        for (name, done) in index.entries.values().filter_map(|it| Some((&it.name, it.undone?))) {
            let latest = index.undone.entry(name.clone()).or_default();
            *latest = done.max(*latest);
        }
        Ok(Self { folder, index: Mutex::new(index) })
    }

    fn path(&self, identity: &str, ending: impl std::fmt::Display) -> PathBuf {
        self.folder.join(format!("{:032x}.{ending}", xxh3_128(identity.as_bytes())))
    }

    /// Opens the space for originals that cannot be saved while the disk is full.
    pub(super) fn reserve<V: Serialize + DeserializeOwned>(&self) -> Reserve<V> {
        // Without the folder, they are kept in memory.
        drop(create_folder(&self.folder));
        Reserve::open(self.folder.join("reserve"))
    }

    /// Whether it has anything about an identity.
    pub fn knows(&self, identity: &str) -> bool {
        lock(&self.index).entries.contains_key(identity)
    }

    /// Whether the earlier value of each claimed setting is saved.
    pub fn covers(&self, claim: &Claim) -> bool {
        lock(&self.index).entries.get(&claim.identity).is_some_and(|it| it.covers(claim))
    }

    /// Whether a thing existed when Kraken began to manage it; `None` without a record.
    pub fn existed(&self, identity: &str) -> Option<bool> {
        lock(&self.index).entries.get(identity)?.existed()
    }

    /// The settings that have an original of the present takeover.
    pub(super) fn keys(&self, identity: &str) -> Vec<String> {
        lock(&self.index).entries.get(identity).map_or_default(Entry::keys)
    }

    /// Whether a setting is no longer enforced, and Kraken did not change it while it was.
    pub(super) fn is_untouched(&self, identity: &str, key: &str) -> bool {
        lock(&self.index).entries.get(identity).is_some_and(|it| it.is_untouched(key))
    }

    /// Saves a version durably, before a change. It becomes the original of those claimed settings
    /// that have none.
    pub fn save(&self, claim: &Claim, snapshot: &Snapshot, is_removal: bool) -> Result<(), String> {
        let (mut index, identity) = (lock(&self.index), &claim.identity);
        let mut write = || {
            let old = index.entries.get(identity);
            if old.is_none() && self.path(identity, "json").try_exists()? {
                return Err(io::Error::other("it is damaged; move it and its versions away"));
            }
            let mut entry = old.cloned().unwrap_or_else(|| Entry::new(identity));
            index.followers.get(identity).inspect(|it| entry.followers.clone_from(it));
            entry.has_differed |= old.is_none() && !claim.changes.is_empty();
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let version = Version::of(snapshot, Millis::new(whole_ms(now)));
            let added = entry.save(claim, version, is_removal, index.revision);
            entry.undone = index.undone.get(&entry.name).copied();
            if !index.is_synced || !self.folder.exists() {
                create_folder(&self.folder)?;
                self.folder.ancestors().skip(1).take(2).try_for_each(atomic_file::sync_folder)?;
                index.is_synced = true;
            }
            if let Some(path) =
                added.filter(|_| !snapshot.data.is_empty()).map(|it| self.path(identity, it))
            {
                // The folder is synced with the entry.
                Fresh::tagged(&path, "new", &snapshot.data)?.close(true)?.rename(&path, false)?;
            }
            self.write(&mut index, entry)
        };
        write().map_err(|error| {
            let path = self.path(identity, "json");
            format!(
                "nothing was changed, because {identity} cannot be saved in {}: {error}",
                path.display()
            )
        })
    }

    fn write(&self, index: &mut Index, mut entry: Entry) -> io::Result<()> {
        let (dropped, path) = (entry.trim(), self.path(&entry.identity, "json"));
        if index.entries.get(&entry.identity) == Some(&entry) {
            return Ok(());
        }
        Fresh::tagged(&path, "new", &serde_json::to_vec(&entry)?)?.place(&path)?;
        for number in dropped {
            // A version may have no data.
            drop(fs::remove_file(self.path(&entry.identity, number)));
        }
        index.insert(entry);
        Ok(())
    }

    /// Follows renamed keys and new followers, and notes what Cfg no longer manages.
    pub fn follow(&self, roster: &Roster) {
        let mut index = lock(&self.index);
        index.revision = roster.revision;
        if index.start.is_none() {
            let declared = roster.claims.keys().chain(roster.observed.keys());
            let identities = declared.filter(|it| !index.entries.contains_key(*it));
            let start =
                Start { revision: roster.revision, identities: identities.cloned().collect() };
            if let Err(error) = start.write(&self.folder) {
                tracing::warn!(folder = ?self.folder, %error, "cannot create the ledger");
            }
            index.start = Some(start);
        }
        index.undone.retain(|name, _| roster.pending.contains(name));
        index.followers.clear();
        for (identity, followers) in roster.followers_by_identity() {
            let known = index.followers.entry(identity.clone()).or_default();
            for (prefix, how) in followers {
                *known.entry(prefix.clone()).or_default() |= *how == Refresh::Restart;
            }
        }
        let updated = |entry: &Entry| {
            let (next, identity) =
                (entry.following(roster, |it| index.is_pending(it, roster)), &entry.identity);
            let followers = index.followers.get(identity).cloned().unwrap_or_default();
            if followers == entry.followers || !roster.declares(identity) {
                return next;
            }
            let mut next = next.unwrap_or_else(|| entry.clone());
            next.followers = followers;
            Some(next)
        };
        let changed: Vec<Entry> = index.entries.values().filter_map(updated).collect();
        for entry in changed {
            if let Err(error) = self.write(&mut index, entry) {
                tracing::warn!(folder = ?self.folder, %error, "cannot update the ledger");
            }
        }
    }

    /// What the mark of a resource asks to restore. `group` gives the key under which the ledger
    /// has a setting.
    pub fn reverts(
        &self,
        (cfg, prefix): (&State, &str),
        claim: &Claim,
        roster: &Roster,
        group: fn(&str) -> &str,
    ) -> Vec<Revert> {
        let (index, leaves) = (lock(&self.index), resource::is_leaving(cfg, prefix));
        let mark = index.outstanding(cfg, prefix);
        if mark.is_empty() {
            return Vec::new();
        }
        let left =
            index.of_name(&claim.name).filter(|it| !roster.claims.contains_key(&it.identity));
        // Two identities may overlap, as two patterns of one line do, so the later goes back first.
        let mut left: Vec<_> = left.collect();
        left.sort_by_key(|it| std::cmp::Reverse(it.began()));
        let declared = &roster.claims.get(&claim.identity).unwrap_or(claim).keys;
        let undone =
            mark.iter().map(|it| group(it)).filter(|it| *it == STATE || !declared.contains(*it));
        let undone: Vec<&str> = undone.collect();
        let own = index.entries.get(&claim.identity).filter(|_| !leaves);
        let since = match () {
            () if !leaves => Since::Identity,
            () if undone.contains(&resource::OBSERVED) => Since::Enforced,
            () => Since::Declared,
        };
        let back_to = back_to(&mark);
        left.into_iter()
            .flat_map(|it| it.whole_reverts(since, back_to))
            .chain(own.into_iter().flat_map(|it| it.reverts_of(&undone, back_to)))
            .filter(|it| !it.versions.is_empty())
            .collect()
    }

    /// The warning for a marked resource whose original the ledger may have missed.
    pub fn missing_original(
        &self,
        (cfg, prefix): (&State, &str),
        identity: &str,
    ) -> Option<String> {
        let (mark, index) = (resource::undo_mark(cfg, prefix)?, lock(&self.index));
        let (entry, path) = (index.entries.get(identity), self.path(identity, "json"));
        if entry.is_none() && path.exists() {
            return Some(format!("{identity} is not restored: {} is damaged", path.display()));
        }
        let start = index.start.as_ref()?;
        let written = i64::try_from(resource::written_at(mark)?.get()).ok();
        let back_to = back_to(&mark.texts().collect::<Vec<_>>());
        // One that has left before then is unknown here.
        let may_have_left = entry.is_none() && (back_to.is_some() || written? <= start.revision);
        let was_declared = start.identities.contains(identity) || may_have_left;
        let is_passed = back_to.is_none_or(|to| to < start.revision);
        (was_declared && is_passed && !entry.is_some_and(|it| it.has_differed)).then(|| {
            format!(
                "{identity} has no saved original from before revision {}: if Kraken changed it \
                 with an older agent, or before the agent's data was lost, that is not undone",
                start.revision
            )
        })
    }

    fn update(&self, identity: &str, change: impl FnOnce(&mut Entry)) -> Result<(), String> {
        let mut index = lock(&self.index);
        let Some(mut entry) = index.entries.get(identity).cloned() else { return Ok(()) };
        change(&mut entry);
        self.write(&mut index, entry)
            .map_err(|it| format!("cannot write to {}: {it}", self.folder.display()))
    }

    /// Records the present settings of a thing, if Kraken has created or changed it.
    pub(super) fn note_left(&self, identity: &str, settings: &Values) -> Result<(), String> {
        let is_due = |it: &Entry| {
            it.left.as_ref().map_or_else(|| it.is_changed(), |known| known != settings)
        };
        if !lock(&self.index).entries.get(identity).is_some_and(is_due) {
            return Ok(());
        }
        self.update(identity, |it| it.left = Some(settings.clone()))
    }

    /// Those settings.
    pub(super) fn left(&self, identity: &str) -> Option<Values> {
        lock(&self.index).entries.get(identity)?.left.clone()
    }

    /// Records that the settings in the first version of a thing may be Kraken's own.
    pub(super) fn note_own_work(&self, identity: &str) -> Result<(), String> {
        self.update(identity, |it| it.has_differed = false)
    }

    /// Records whether a thing is absent because it is declared so.
    pub(super) fn note_removed(&self, identity: &str, is_removed: bool) -> Result<(), String> {
        if self.is_removed(identity) == is_removed {
            return Ok(());
        }
        self.update(identity, |it| it.is_removed = is_removed)
    }

    /// Whether that was so when it was last enforced.
    pub(super) fn is_removed(&self, identity: &str) -> bool {
        lock(&self.index).entries.get(identity).is_some_and(|it| it.is_removed)
    }

    /// Records that a revert is done.
    pub fn finish(&self, revert: &Revert) -> Result<(), String> {
        self.update(&revert.identity, |it| it.finish(revert))
    }

    /// Records that a thing is no longer managed, unless another resource claims it.
    pub fn release(&self, identity: &str, roster: &Roster) -> Result<(), String> {
        if roster.claims.contains_key(identity) {
            return Ok(());
        }
        self.update(identity, Entry::release)
    }

    /// Reads a version.
    pub fn load(&self, identity: &str, number: u32) -> Result<Snapshot, String> {
        let version = lock(&self.index)
            .entries
            .get(identity)
            .and_then(|it| it.versions.get(&number).cloned());
        let Version { exists, settings, checksum, is_secret, .. } =
            version.ok_or_else(|| format!("{identity} has no saved version {number}"))?;
        let path = self.path(identity, number);
        let data = checksum.map_or(Ok(Vec::new()), |_| fs::read(&path));
        let data = data.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        if entry::checksum(&data) != checksum {
            return Err(format!("the saved copy {} is damaged", path.display()));
        }
        Ok(Snapshot { exists, settings, data, is_secret })
    }

    /// The key and the identity that `TYPE/KEY` or `TYPE/IDENTITY` stands for.
    pub fn find(&self, reference: &str) -> Result<Claim, String> {
        let (index, rest) = (lock(&self.index), reference.split_once('/').unwrap_or_default().1);
        let exact = index
            .entries
            .get(rest)
            .or_else(|| index.entries.get(&format!("/{rest}")).filter(|_| rest.contains('/')));
        let found: Vec<&Entry> = exact.map_or_else(|| index.of_name(rest).collect(), |it| vec![it]);
        match found.as_slice() {
            [] => {
                let prefix = [rest, resource::TREE_SEPARATOR].concat();
                let parts = index.entries.values().filter(|it| it.name.starts_with(&prefix));
                let parts: Vec<&str> = parts.map(|it| it.identity.as_str()).collect();
                Err(match parts.join(", ") {
                    all if all.is_empty() => format!("nothing is saved of {reference}"),
                    all => {
                        format!("{reference} has managed {all:.4096}; name one in place of {rest}")
                    }
                })
            }
            [one] => Ok(Claim {
                name: one.name.clone(),
                identity: one.identity.clone(),
                ..Claim::default()
            }),
            all => {
                let all: Vec<&str> = all.iter().map(|it| it.identity.as_str()).collect();
                Err(format!("{reference} has been {}; name one in place of {rest}", all.join(", ")))
            }
        }
    }

    /// The versions of an identity, with the settings that may be shown.
    pub fn list(&self, of: &ResourceType, identity: &str) -> Vec<SavedVersion> {
        let show = |(number, version): (&u32, &Version)| {
            let shown = version.settings.iter().filter_map(|(key, value)| {
                let setting = of.setting_at(key).filter(|it| !it.identity)?;
                let is_secret = setting.secret || setting.template && version.is_secret;
                Some((
                    key.clone(),
                    if is_secret { "(secret)".to_owned() } else { value.to_string() },
                ))
            });
            let state = (STATE.to_owned(), of.states[usize::from(!version.exists)].clone());
            SavedVersion {
                number: *number,
                at: version.at,
                settings: shown.chain([state]).collect(),
                content: None,
            }
        };
        lock(&self.index)
            .entries
            .get(identity)
            .into_iter()
            .flat_map(|it| &it.versions)
            .map(show)
            .collect()
    }

    /// Gives a thing that is no longer declared the followers that it had.
    pub fn add_former_followers(&self, claim: &Claim, roster: &mut Roster) {
        let index = lock(&self.index);
        let entry = index.entries.get(&claim.identity).filter(|it| !roster.declares(&it.identity));
        let followers = entry.into_iter().flat_map(|it| &it.followers).map(|(prefix, restarts)| {
            (prefix.clone(), if *restarts { Refresh::Restart } else { Refresh::Reload })
        });
        roster.add_followers(&claim.name, followers);
    }

    /// The revert to a version that an operator has chosen.
    pub fn revert_to(
        &self,
        identity: &str,
        number: u32,
        roster: &Roster,
    ) -> Result<Revert, String> {
        if let Some(claim) = roster.claims.get(identity) {
            return Err(format!(
                "{identity} is enforced as {}, which would change it again; remove that first, or \
                 set mode: observe",
                claim.name
            ));
        }
        self.load(identity, number)?;
        let versions = [(STATE.to_owned(), number)].into();
        let identity = identity.to_owned();
        Ok(Revert { identity, versions, ends: true, is_exact: true, ..Revert::default() })
    }
}
