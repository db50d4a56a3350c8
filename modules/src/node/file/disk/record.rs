//! What was last written of a file, and whether this module created it. Everything here blocks.

use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::{Error, has_content, is_as_written, is_nothing};
use crate::{
    node::file::{
        attributes::Access,
        wanted::{Form, Wanted},
    },
    runtime::location::{Location, Route, birth},
};

/// The version of the format.
pub(super) const VERSION: u32 = 1;
/// How many earlier locations of a path are remembered.
const ELSEWHERE: usize = 4;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::node::file) struct Record {
    pub(super) version: u32,
    pub(in crate::node::file) written: Wanted,
    /// Its owner and mode when it was last observed. It gets them back if somebody removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) had: Option<Access>,
    /// Whether it is being created or overwritten in place.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) unfinished: bool,
    #[serde(default)]
    pub(super) origin: Origin,
    /// Whether Cfg has stopped enforcing the file since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_unmanaged: bool,
    /// `None` in the record of an earlier release.
    #[serde(default)]
    location: Option<Location>,
    /// When this module created the file. An older file at its path has been moved there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    born: Option<SystemTime>,
    /// What it holds. `None` in the record of an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    content: Option<Content>,
    /// The records of the files that the same path has led to before.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    elsewhere: Vec<Self>,
    /// The records of its previous paths, until the files that were created there are gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) previous: Vec<Self>,
}

/// What decides whether the followers of a file are outdated.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Content {
    /// It changes with the declared bytes, and not with the way in which they are declared.
    digest: String,
    /// When this module last changed the bytes, if that is known.
    changed_at: Option<SystemTime>,
}

fn digest_of(written: &Wanted) -> String {
    format!("{:032x}", xxh3_128(written.content.as_bytes()))
}

/// How a file came to be managed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Origin {
    /// Its content was already as desired, or an earlier release wrote it.
    #[default]
    Adopted,
    Replaced,
    Created,
}

impl Record {
    /// The record that follows `before`. It keeps the origin only if the path leads to the same
    /// file, and otherwise has `origin`. `changes_bytes` says whether this module is changing them.
    pub(super) fn after(
        before: Option<&Self>,
        wanted: Wanted,
        origin: Origin,
        changes_bytes: bool,
    ) -> Self {
        let (location, written) = (Location::of(&wanted.at), wanted.clone().for_record());
        let (here, previous): (Vec<_>, Vec<_>) =
            before.into_iter().flat_map(Self::paths).partition(|it| it.written.at == written.at);
        let previous = previous.into_iter().filter(|it| !it.is_unmanaged);
        let previous = previous.map(|it| Self { previous: Vec::new(), ..it.clone() }).collect();
        let before = here.first().copied();
        let has_same_bytes = |old: &&Self| match (&old.written, wanted.keeps_content) {
            (_, true) => true,
            (old, _) if old.keeps_content => !changes_bytes,
            (old, _) if old.form == Form::Blob || wanted.form == Form::Blob => {
                old.content == written.content || !changes_bytes && has_content(old)
            }
            (old, _) => old.content == written.content || old.is_content(&wanted.bytes()),
        };
        let digest =
            before.filter(has_same_bytes).map_or_else(|| digest_of(&written), Self::digest);
        let changed_at = before.map_or(Some(UNIX_EPOCH), Self::changed_at);
        let changed_at = changes_bytes.then(SystemTime::now).or(changed_at);
        let same = before.and_then(|it| it.of_file(&written.at, &location));
        let origin = match same {
            Some(it) if it.is_unmanaged => origin.max(it.origin.min(Origin::Replaced)),
            Some(it) => it.origin,
            None => origin,
        };
        let others = before.filter(|it| !it.is_unmanaged).into_iter().flat_map(Self::all);
        let elsewhere = others.filter(|it| !it.is_in(&location)).map(|it| Self {
            elsewhere: Vec::new(),
            previous: Vec::new(),
            ..it.clone()
        });
        Self {
            version: VERSION,
            had: before.and_then(|it| it.had),
            unfinished: false,
            is_unmanaged: false,
            origin,
            born: same.and_then(|it| it.born),
            elsewhere: elsewhere.take(ELSEWHERE).collect(),
            previous,
            location: Some(location),
            content: Some(Content { digest, changed_at }),
            written,
        }
    }

    pub(super) fn digest(&self) -> String {
        self.content.as_ref().map_or_else(|| digest_of(&self.written), |it| it.digest.clone())
    }

    pub(super) fn changed_at(&self) -> Option<SystemTime> {
        self.content.as_ref()?.changed_at
    }

    /// The same with the metadata of the file that is written.
    pub(super) fn with(&self, metadata: Option<&fs::Metadata>) -> Self {
        let born = metadata.filter(|_| self.origin == Origin::Created).and_then(birth);
        let born = born.into_iter().chain(self.born).min();
        Self { had: metadata.map(Access::of), born, ..self.clone() }
    }

    /// Notes that Cfg no longer enforces the file. Only an undo removes one that `is_observed`.
    pub(super) fn unmanaged(mut self, is_observed: bool) -> Self {
        (self.is_unmanaged, self.elsewhere, self.previous) = (true, Vec::new(), Vec::new());
        if !is_observed {
            self.origin = self.origin.min(Origin::Replaced);
        }
        self
    }

    /// The records of its present path and of the previous ones.
    fn paths(&self) -> impl Iterator<Item = &Self> {
        [self].into_iter().chain(&self.previous)
    }

    fn all(&self) -> impl Iterator<Item = &Self> {
        [self].into_iter().chain(&self.elsewhere)
    }

    fn is_in(&self, location: &Location) -> bool {
        self.location.as_ref().is_none_or(|it| it == location)
    }

    fn is_displaced(&self, path: &Path) -> bool {
        let found = || birth(&fs::symlink_metadata(path).ok()?);
        self.born.is_some_and(|born| found().is_some_and(|it| it < born))
    }

    /// The record of the file in a location, to which `path` leads.
    pub(super) fn of_file(&self, path: &Path, location: &Location) -> Option<&Self> {
        self.all().find(|it| it.is_in(location) && !it.is_displaced(path))
    }

    /// Whether the file at `path` is as it was written. One without declared content must be empty.
    pub(super) fn is_intact(&self, path: &Path) -> io::Result<bool> {
        is_as_written(&Wanted { at: path.to_owned(), keeps_content: false, ..self.written.clone() })
    }

    /// The files that this module created and nobody has changed. No others are removed unasked.
    /// One that cannot be read is an error.
    pub(super) fn removable(&self) -> impl Iterator<Item = io::Result<Route>> {
        self.all().filter(|it| it.origin == Origin::Created).filter_map(|it| {
            let at = &it.written.at;
            let route = it.location.clone().unwrap_or_else(|| Location::of(at)).route(at);
            let route = route.filter(|route| !it.is_displaced(&route.path))?;
            it.is_intact(&route.path).map(|is_intact| is_intact.then_some(route)).transpose()
        })
    }

    /// Whether a move to `path` may leave such a file behind. `path` may be another name of it.
    pub(super) fn is_left_for(&self, path: &Path) -> bool {
        let inode = |path: &Path| fs::symlink_metadata(path).ok().map(|it| (it.dev(), it.ino()));
        self.paths().filter(|it| it.written.at != path && !it.is_unmanaged).any(|old| {
            let left: io::Result<Vec<_>> = old.removable().map(|it| Ok(inode(&it?.path))).collect();
            !left.is_ok_and(|it| it.is_empty() || it.contains(&inode(path)))
        })
    }

    /// Removes those files. A directory stays unless it is empty.
    pub(super) fn remove_created(&self) -> Result<(), Error> {
        self.removable().try_for_each(|route| match route.and_then(|it| remove(&it.path)) {
            Err(it) if is_nothing(&it) || it.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(()),
            removed => removed.map_err(|source| Error::Io {
                what: "remove",
                path: self.written.at.clone(),
                source,
            }),
        })
    }

    /// Whether a secret was written to this path, in any spelling.
    pub(super) fn has_secret_at(&self, path: &Path) -> bool {
        let resolved = path.canonicalize().ok();
        self.all()
            .map(|it| &it.written)
            .filter(|it| {
                it.at == path || resolved.is_some() && it.at.canonicalize().ok() == resolved
            })
            .any(|it| it.names_secret || it.form == Form::Literal && it.secret.is_some())
    }
}

/// Removes a file, a link or an empty directory.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() { fs::remove_dir(path) } else { fs::remove_file(path) }
}
