//! Saves files in the ledger before they are changed, and restores them. Everything here blocks.
//!
//! A new file costs the ledger nothing: its record says that it was created. Nor is content saved
//! that this module wrote, as the history of Cfg has it.

use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use kraken_actors::module::resource::{
    ledger::{Revert, STATE},
    refreshes::Follower,
    roster::{Claim, Roster},
};
use kraken_engine::model::{
    blob::BLOB,
    id::Name,
    mutex::lock,
    resource::{self, FILE_CONTENTS},
    state::State,
};

use super::{Error, Folder, Origin, Record, is_unchanged};
use crate::{
    node::file::{
        TOP, Target,
        snapshot::{self, Body, Item},
        wanted::{Wanted, has_secrets},
    },
    runtime::location::{Location, Route},
};

const CONTENT: &str = "content";

/// The key under which the ledger has a setting.
fn group(key: &str) -> &str {
    if FILE_CONTENTS.contains(&key) { CONTENT } else { key }
}

fn identity(path: &Path) -> String {
    path.components().collect::<PathBuf>().display().to_string()
}

/// What the file of a name manages at a path.
pub(in crate::node::file) fn claim(name: &Name, at: &Path, cfg: &State) -> Claim {
    let prefix = format!("{TOP}/{name}/");
    let declared = cfg
        .below(&prefix)
        .map(|it| group(it.0))
        .filter(|it| [CONTENT, "mode", "owner"].contains(it));
    let keys = declared.chain(has_secrets(name, cfg).then_some("mode")).chain([STATE]);
    Claim {
        name: name.to_string(),
        identity: identity(at),
        keys: keys.map(str::to_owned).collect(),
        ..Claim::default()
    }
}

/// Whether a setting was managed when a file was written.
fn has_managed(written: &Wanted, key: &str) -> bool {
    match key {
        CONTENT => !written.keeps_content,
        "mode" => written.mode_asked,
        "owner" => written.uid.or(written.gid).is_some(),
        _ => true,
    }
}

/// What a revert finds and what it leads to.
pub(in crate::node::file) struct Restoration {
    pub(in crate::node::file) found: Option<Item>,
    /// `None` if there is nothing to restore, as for the mode of a file that is gone.
    pub(in crate::node::file) original: Option<Item>,
    pub(in crate::node::file) is_secret: bool,
    pub(in crate::node::file) route: Route,
}

/// Says that the file of a revert cannot be found.
pub(in crate::node::file) fn unreachable(revert: &Revert) -> String {
    format!(
        "an earlier file at {} is not restored, because a mount or a link no longer leads to it; \
         `kraken resource saved` lists its original",
        revert.identity
    )
}

fn route(revert: &Revert) -> Option<Route> {
    let path = Path::new(&revert.identity);
    Location::from_key(&revert.location, path).route(path)
}

impl Folder {
    /// Saves what is at a path before it becomes `wanted`, or is removed.
    pub(super) fn save(
        &self,
        name: &Name,
        at: &Path,
        cfg: &State,
        wanted: Option<&Wanted>,
    ) -> Result<(), Error> {
        if cfg.get(&format!("{TOP}/{name}/save")) == Some(&false.into()) {
            return Ok(());
        }
        let (mut claim, is_removal) = (claim(name, at, cfg), wanted.is_none());
        let with_content = is_removal || claim.keys.contains(CONTENT);
        let record = self.record(name).filter(|it| it.written.at == at);
        let is_secret = has_secrets(name, cfg)
            || record.as_ref().is_some_and(|it| it.has_secret_at(at))
            || self.secrets.contains_path(at);
        if record.is_none() {
            claim.changes.clone_from(&claim.keys);
        }
        let location = Location::of(at);
        claim.location = location.key();
        let record = record.as_ref().and_then(|it| it.of_file(at, &location));
        if record.is_none() && !is_removal && snapshot::is_special(at) {
            let source = io::Error::other(snapshot::SPECIAL);
            return Err(Error::Unsaved { path: at.to_owned(), source });
        }
        if let Some(record) = record.filter(|it| !it.is_unmanaged) {
            let is_ours = record.unfinished || is_unchanged(&record.written);
            // Somebody's change since the takeover is saved, but is not the original.
            if record.origin == Origin::Created
                || !is_ours && wanted.is_some_and(|it| it.spec == record.written.spec)
            {
                claim.keys.retain(|key| !has_managed(&record.written, key));
            }
            let is_covered = claim.keys.is_empty() || self.ledger.covers(&claim);
            if is_ours
                && is_covered
                && !(is_removal
                    && (record.written.keeps_content || record.origin != Origin::Created))
            {
                return Ok(());
            }
        }
        let found = Item::read(at, with_content)
            .map_err(|source| Error::Unsaved { path: at.to_owned(), source })?;
        found
            .map_or(Ok(()), |it| self.ledger.save(&claim, &it.into_snapshot(is_secret), is_removal))
            .map_err(Error::Ledger)
    }

    /// Follows a new Cfg: a record goes with its path to another key, and a file that is no longer
    /// declared no longer counts as created.
    pub(in crate::node::file) fn follow(&self, roster: &Roster) {
        self.ledger.follow(roster);
        *lock(&self.leaving) = roster.pending.difference(&roster.enforced).cloned().collect();
        let files = fs::read_dir(&self.records).into_iter().flatten().flatten();
        let names =
            files.filter_map(|it| Some(it.file_name().to_str()?.strip_suffix(".json")?.to_owned()));
        let gone = names.filter(|it| !roster.enforced.contains(it) && !roster.pending.contains(it));
        for name in gone.flat_map(Name::new).collect::<Vec<_>>() {
            let Some(record) = self.record(&name) else { continue };
            let identity = identity(&record.written.at);
            let heir = roster.claims.get(&identity).map(|it| &it.name);
            let heir = heir.or(roster.restored.get(&identity)).filter(|_| !record.is_unmanaged);
            let heir = heir.and_then(|it| Name::new(it).ok());
            let heir = heir.filter(|it| self.record(it).is_none_or(|it| it.is_unmanaged));
            if heir.is_none_or(|it| {
                fs::rename(self.record_path(&name), self.record_path(&it)).is_err()
            }) {
                let next = record.clone().unmanaged(roster.observed.contains_key(&identity));
                if next != record {
                    self.put_record(&name, &next, false);
                }
            }
        }
    }

    /// Runs `change`, and has the file's followers restarted if it touches the content at `path`.
    pub(in crate::node::file) fn announced<T>(
        &self,
        target: &Target,
        path: &Path,
        change: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.announced_to(target.roster.followers(&target.prefix()), path, change)
    }

    fn announced_to<T>(
        &self,
        followers: &[Follower],
        path: &Path,
        change: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        if followers.is_empty() {
            return change();
        }
        let stamp =
            || fs::symlink_metadata(path).ok().map(|it| (it.ino(), it.len(), it.modified().ok()));
        let (before, announcement) =
            (stamp(), self.refreshes.announce(followers).map_err(Error::Ledger)?);
        let result = change();
        announcement.end(stamp() != before);
        result
    }

    pub(in crate::node::file) fn reverts(&self, target: &Target) -> Vec<Revert> {
        let claim = claim(&target.name, &target.at, &target.cfg);
        self.ledger.reverts((&target.cfg, &target.prefix()), &claim, &target.roster, group)
    }

    /// The warning for a marked file whose original may be lost. One that was created has none.
    pub(in crate::node::file) fn missing_original(&self, target: &Target) -> Option<String> {
        let warning =
            self.ledger.missing_original((&target.cfg, &target.prefix()), &identity(&target.at))?;
        let is_created = self.record(&target.name).map_or_else(
            || fs::symlink_metadata(&target.at).is_err(),
            |it| it.origin == Origin::Created,
        );
        (!is_created).then_some(warning)
    }

    /// Records that a file has left, so that a later takeover saves an original of its own.
    pub(in crate::node::file) fn end_takeover(&self, target: &Target) -> Result<(), String> {
        self.ledger.release(&identity(&target.at), &target.roster)
    }

    /// The record of the file that a revert is about.
    fn record_of(&self, name: &Name, revert: &Revert, route: &Route) -> Option<Record> {
        let path = Path::new(&revert.identity);
        let record = self.record(name).filter(|it| it.written.at == path)?;
        record.of_file(&route.path, &Location::from_key(&revert.location, path)).cloned()
    }

    /// Does what the mark of an undo asks for. Returns warnings.
    pub(in crate::node::file) fn undo(&self, target: &Target) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::from_iter(self.missing_original(target));
        for revert in self.reverts(target) {
            if let Some(route) = route(&revert) {
                let record = self.record_of(&target.name, &revert, &route);
                let was_created = record.is_some_and(|it| it.origin == Origin::Created);
                // A file that was created is removed by the next step.
                if !(revert.ends && was_created && revert.base().is_none()) {
                    self.announced(target, &route.path, || self.restore(&target.name, &revert))?;
                    self.ledger.note_rewind(&revert, CONTENT).map_err(Error::Ledger)?;
                }
                if was_created && revert.base().is_some() {
                    self.remove_record(&target.name)?;
                }
            } else {
                warnings.push(unreachable(&revert));
            }
            self.ledger.finish(&revert).map_err(Error::Ledger)?;
        }
        self.ledger.finish_undo((&target.cfg, &target.prefix()));
        Ok(warnings)
    }

    /// Writes the version that an operator asks for, and makes the file's followers due.
    pub(in crate::node::file) fn restore_version(
        &self,
        name: &Name,
        revert: &Revert,
        roster: &Roster,
    ) -> Result<(), Error> {
        let Some(route) = route(revert) else { return Ok(()) };
        let followers = roster.followers(&format!("{TOP}/{name}/"));
        self.announced_to(followers, &route.path, || self.restore(name, revert))
    }

    /// Saves what is there, unless this module wrote it, and writes the earlier version.
    fn restore(&self, name: &Name, revert: &Revert) -> Result<(), Error> {
        let Some(Restoration { found, original: Some(mut original), is_secret, route }) =
            self.restoration(name, revert)?
        else {
            return Ok(());
        };
        if snapshot::compare(found.as_ref(), Some(&original), None).is_equal() {
            return Ok(());
        }
        if let Some(found) = &found {
            let path = PathBuf::from(&revert.identity);
            self.check_readers(&route.path, found, &original).map_err(|source| Error::Io {
                what: "restore",
                path,
                source,
            })?;
        }
        if found
            .as_ref()
            .is_some_and(|it| it.body == original.body && matches!(it.body, Body::File(_)))
        {
            original.body = Body::File(None);
        }
        let record = self.record_of(name, revert, &route);
        let is_ours = record.is_some_and(|it| it.is_intact(&route.path).unwrap_or(false));
        let was_directory = found.as_ref().map(|it| it.body == Body::Directory);
        if let Some(found) = found.filter(|_| !is_ours) {
            let (name, identity) = (name.to_string(), revert.identity.clone());
            let claim = Claim { name, identity, ..Claim::default() };
            self.ledger
                .save(&claim, &found.into_snapshot(is_secret), false)
                .map_err(Error::Ledger)?;
        }
        let path = PathBuf::from(&revert.identity);
        // A rename replaces neither a directory with a file, nor a file with a directory.
        let cleared = match (was_directory, original.body == Body::Directory) {
            (Some(true), false) => fs::remove_dir(&route.path),
            (Some(false), true) => fs::remove_file(&route.path),
            _ => Ok(()),
        };
        let mut written = cleared.and_then(|()| original.write(&route.path));
        if is_secret && matches!(original.body, Body::File(_)) {
            written = written.and_then(|()| self.secrets.add(&route.path.canonicalize()?));
        }
        written.map_err(|source| Error::Io { what: "restore", path, source })
    }

    /// Refuses to let more users read a file whose content stays and still has a secret.
    fn check_readers(&self, path: &Path, found: &Item, original: &Item) -> io::Result<()> {
        let mode = original.access.mode;
        let adds_readers = mode & !found.access.mode & 0o044 != 0;
        if !adds_readers || original.body != Body::File(None) || !self.secrets.contains_path(path) {
            return Ok(());
        }
        let content = String::from_utf8_lossy(&fs::read(path)?).into_owned();
        if self.opened.mask(content.as_str()) == content {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "it has a secret, which its earlier mode {mode:04o} would let more users read; remove \
             the secret from it, or declare its mode"
        )))
    }

    /// `None` if the file cannot be found.
    pub(in crate::node::file) fn restoration(
        &self,
        name: &Name,
        revert: &Revert,
    ) -> Result<Option<Restoration>, Error> {
        let Some(route) = route(revert) else { return Ok(None) };
        let path = Path::new(&revert.identity);
        let mut is_secret = self.has_written_secret(name, path);
        let mut load = |key| {
            let number =
                revert.versions.get(key).copied().or(revert.base().filter(|_| revert.is_exact));
            let saved = number
                .map(|it| self.ledger.load(&revert.identity, it))
                .transpose()
                .map_err(Error::Ledger)?;
            is_secret |= saved.as_ref().is_some_and(|it| it.is_secret);
            Ok::<_, Error>(saved.and_then(Item::of_snapshot))
        };
        let (content, mode, owner) = (
            load(CONTENT)?.filter(|it| it.body != Body::File(None)),
            load("mode")?,
            load("owner")?,
        );
        let found = Item::read(&route.path, content.is_some()).map_err(|source| Error::Io {
            what: "read",
            path: path.to_owned(),
            source,
        })?;
        let mut original = match (found.clone(), content) {
            (Some(found), Some(saved)) if found.body.kind() == saved.body.kind() => {
                let extended = found.extended.map(|it| it.with_capabilities(saved.extended));
                Some(Item { body: saved.body, extended, access: found.access })
            }
            (found, saved) => saved.or(found),
        };
        if let Some(Item { access, body, .. }) = &mut original {
            if let Some(saved) = owner.map(|it| it.access) {
                // A change of owner has cleared these bits.
                let is_cleared = access.mode == saved.mode & !0o6000;
                (access.uid, access.gid, access.mode) =
                    (saved.uid, saved.gid, if is_cleared { saved.mode } else { access.mode });
            }
            access.mode = mode
                .filter(|it| it.body.kind() == body.kind())
                .map_or(access.mode, |it| it.access.mode);
        }
        Ok(Some(Restoration { found, original, is_secret, route }))
    }

    /// The file that a tombstone or a new path would remove.
    pub(in crate::node::file) fn removed_by(&self, target: &Target) -> Option<PathBuf> {
        let record =
            self.record(&target.name).filter(|it| target.is_released || !it.is_unmanaged)?;
        let at = &record.written.at;
        let is_left = !target.roster.claims.contains_key(&identity(at))
            && !resource::is_observed(&target.cfg, &target.prefix())
            && (target.is_released
                || target.cfg.text(&(target.prefix() + "onLeave")) != Some("KEEP"));
        (is_left && record.removable().flatten().any(|it| it.path == *at)).then(|| at.clone())
    }

    /// Whether this or another module has written a secret into a file.
    pub(in crate::node::file) fn has_written_secret(&self, name: &Name, at: &Path) -> bool {
        self.record(name).is_some_and(|it| it.has_secret_at(at)) || self.secrets.contains_path(at)
    }

    /// Tells other modules whether a file that is as declared holds a secret.
    pub(in crate::node::file) fn share_secrecy(&self, target: &Target) {
        let Target { name, at, cfg, .. } = target;
        let is_set = |key: &str| cfg.get(&format!("{TOP}/{name}/{key}")).is_some();
        if has_secrets(name, cfg) {
            if let Err(error) = at.canonicalize().and_then(|it| self.secrets.add(&it)) {
                tracing::warn!(file = %name, %error, "cannot record that it holds a secret");
            }
        } else if ["content", "base64", "template", BLOB].into_iter().any(is_set) {
            self.secrets.remove_path(at);
        }
    }
}
