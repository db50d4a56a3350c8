//! A file as the ledger keeps it: reads one, compares two, and writes one back. Everything here
//! blocks.

use std::{
    fs, io,
    os::unix::fs::{PermissionsExt as _, lchown},
    path::Path,
};

use kraken_actors::module::resource::{Values, ledger::Snapshot, unified_diff};
use kraken_engine::model::{resource::inspection::Comparison, value::Value};
use kraken_os::{
    atomic_file::{Fresh, Temporary},
    private,
};

use super::{
    attributes::{Access, Attributes, Extended},
    disk::{Found, read_up_to},
    wanted::{Form, Wanted},
    writing::{self, Ownership},
};

/// The largest file that is saved, in bytes.
pub(super) const SAVED_BYTES_MAX: u64 = 64 << 20;
/// The largest file of which a diff or a saved version is shown, in bytes.
pub(super) const SHOWN_BYTES_MAX: usize = 1 << 20;
pub(super) const SPECIAL: &str = "it is a pipe, a socket or a device";
const EXTENDED: &str = "extendedAttributes";

/// Whether a path is a pipe, a socket or a device.
pub(super) fn is_special(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|it| !it.is_file() && !it.is_dir() && !it.is_symlink())
}

/// What is at a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) body: Body,
    pub(super) access: Access,
    pub(super) extended: Option<Extended>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Body {
    /// A regular file. `None` if its content is not managed, and so not read.
    File(Option<Vec<u8>>),
    Directory,
    Link(String),
}

impl Body {
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::File(_) => "a regular file",
            Self::Directory => "a folder",
            Self::Link(_) => "a symbolic link",
        }
    }
}

impl Item {
    /// `None` if nothing is there, or only a pipe, a socket or a device.
    pub(super) fn read(path: &Path, with_content: bool) -> io::Result<Option<Self>> {
        let found = if is_special(path) {
            Found::Nothing
        } else {
            read_up_to(path, if with_content { SAVED_BYTES_MAX } else { 0 })?
        };
        let (body, access) = match found {
            Found::Nothing | Found::Other(_) => return Ok(None),
            Found::File(it) if with_content && it.length > SAVED_BYTES_MAX => {
                return Err(io::Error::other(format!("it has more than {SAVED_BYTES_MAX} bytes")));
            }
            Found::File(it) => (Body::File(with_content.then_some(it.bytes)), it.access),
            Found::Directory(it) => (Body::Directory, it.access),
            Found::Link(it) => {
                (Body::Link(String::from_utf8(it.bytes).map_err(io::Error::other)?), it.access)
            }
        };
        let extended = matches!(body, Body::File(Some(_)) | Body::Directory)
            .then(|| Extended::of_original(path))
            .transpose()?;
        Ok(Some(Self { body, access, extended }))
    }

    /// What a declaration makes of `found`.
    pub(super) fn declared(wanted: &Wanted, found: Option<&Self>) -> Self {
        let has = found.map_or(Access { mode: wanted.mode, uid: 0, gid: 0 }, |it| it.access);
        let (uid, gid) = (wanted.uid.unwrap_or(has.uid), wanted.gid.unwrap_or(has.gid));
        // `chown` clears the setuid bit of a file, and the setgid bit if the group may execute it.
        let is_chowned = wanted.keeps_content
            && (uid, gid) != (has.uid, has.gid)
            && found.is_some_and(|it| matches!(it.body, Body::File(_)));
        let cleared = if has.mode & 0o010 == 0 { 0o4000 } else { 0o6000 };
        let kept = if is_chowned { has.mode & !cleared } else { has.mode };
        let mode = if wanted.mode_asked { wanted.mode } else { kept };
        let body = match wanted.form {
            Form::Directory => Body::Directory,
            Form::Link => Body::Link(wanted.content.clone()),
            // A blob is compared by its digest.
            Form::Blob => Body::File(None),
            Form::Literal | Form::Derived => {
                Body::File((!wanted.keeps_content).then(|| wanted.bytes().into_owned()))
            }
        };
        Self { body, access: Access { mode, uid, gid }, extended: None }
    }

    pub(super) fn into_snapshot(self, is_secret: bool) -> Snapshot {
        let Access { mode, uid, gid } = self.access;
        let (form, data): (Option<(_, Value)>, _) = match self.body {
            Body::File(None) => (None, Vec::new()),
            Body::File(Some(bytes)) => {
                (Some(("content", format!("{} bytes", bytes.len()).into())), bytes)
            }
            Body::Directory => (Some(("directory", true.into())), Vec::new()),
            Body::Link(target) => (Some(("link", target.into())), Vec::new()),
        };
        let extended =
            self.extended.and_then(|it| Some((EXTENDED, serde_json::to_string(&it).ok()?.into())));
        let access =
            [("mode", format!("{mode:04o}").into()), ("owner", format!("{uid}:{gid}").into())];
        let all = access.into_iter().chain(form).chain(extended);
        let settings: Values = all.map(|(key, value)| (key.to_owned(), value)).collect();
        Snapshot { exists: true, settings, data, is_secret }
    }

    pub(super) fn of_snapshot(Snapshot { settings, data, .. }: Snapshot) -> Option<Self> {
        let text = |key| settings.get(key).and_then(Value::as_str);
        let (mode, (uid, gid)) =
            (u32::from_str_radix(text("mode")?, 8).ok()?, text("owner")?.split_once(':')?);
        let body = match text("link") {
            Some(target) => Body::Link(target.to_owned()),
            None if settings.contains_key("directory") => Body::Directory,
            None => Body::File(text("content").map(|_| data)),
        };
        let extended = text(EXTENDED).and_then(|it| serde_json::from_str(it).ok());
        Some(Self {
            body,
            access: Access { mode, uid: uid.parse().ok()?, gid: gid.parse().ok()? },
            extended,
        })
    }

    /// Puts it at a path, durably.
    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        let Access { mode, uid, gid } = self.access;
        let (uid, gid) = (Some(uid), Some(gid));
        let attributes = Attributes { mode, uid, gid, extended: self.extended.clone() };
        path.parent().map_or(Ok(()), |it| super::parents::create(it, uid))?;
        match &self.body {
            Body::Link(target) => {
                let link = Temporary::link(path, "restored", target)?;
                lchown(link.path(), uid, gid)?;
                link.rename(path, true)
            }
            Body::File(Some(bytes)) => {
                let replaced = Fresh::tagged(path, "restored", bytes)
                    .and_then(|it| attributes.give(it.file()).and_then(|()| it.place(path)));
                replaced.or_else(|error| {
                    let mut file = writing::is_only_in_the_way(&error)
                        .then(|| writing::open(path))
                        .flatten()
                        .ok_or(error)?;
                    writing::overwrite(
                        &mut file,
                        (bytes.as_slice(), bytes.len() as u64),
                        Ownership { mode: Some(mode), owner: (uid, gid) },
                    )
                })
            }
            Body::Directory | Body::File(None) => {
                if self.body == Body::Directory && !path.exists() {
                    fs::create_dir(path)?;
                    attributes.give(&fs::File::open(path)?)?;
                }
                let file = writing::open_in_place(path, (uid, gid))?;
                file.set_permissions(fs::Permissions::from_mode(mode))
                    .and_then(|()| file.sync_all())
            }
        }
    }

    /// Its content, if that can be shown.
    pub(super) fn text(&self) -> Option<&str> {
        let Body::File(Some(bytes)) = &self.body else { return None };
        str::from_utf8(bytes).ok().filter(|it| it.len() <= SHOWN_BYTES_MAX && !it.contains('\0'))
    }
}

/// How `old` differs from `new`. There is no diff without a `title`, or if either is private.
pub(super) fn compare(old: Option<&Item>, new: Option<&Item>, title: Option<&str>) -> Comparison {
    let body = match (old.map(|it| &it.body), new.map(|it| &it.body)) {
        (None, Some(_)) => Some("state is ABSENT, should be PRESENT".to_owned()),
        (Some(_), None) => Some("state is PRESENT, should be ABSENT".to_owned()),
        (Some(old), Some(new)) if old.kind() != new.kind() => {
            Some(format!("it is {}, should be {}", old.kind(), new.kind()))
        }
        (Some(Body::Link(old)), Some(Body::Link(new))) if old != new => {
            Some(format!("link is {old}, should be {new}"))
        }
        (Some(old), Some(new @ Body::File(Some(_)))) if old != new => {
            Some("content differs".to_owned())
        }
        _ => None,
    };
    let mut result = Comparison {
        refreshes: body.is_some(),
        differences: body.into_iter().collect(),
        ..Comparison::default()
    };
    let is_private = old.into_iter().chain(new).any(|it| private::is_private(it.access.mode));
    let title = title.filter(|_| !is_private);
    let texts = old.map_or(Some(""), Item::text).zip(new.and_then(Item::text));
    result.diff =
        title.zip(texts).map_or_default(|(title, (old, new))| unified_diff(title, old, new));
    if let Some((old, new)) = old.zip(new).filter(|(old, new)| old.body.kind() == new.body.kind()) {
        let [old, new] = [old.access, new.access].map(|it| {
            [("mode", format!("{:04o}", it.mode)), ("owner", format!("{}:{}", it.uid, it.gid))]
        });
        let differing = old.into_iter().zip(new).filter(|(old, new)| old != new);
        result.differences.extend(
            differing.map(|((key, old), (_, new))| format!("{key} is {old}, should be {new}")),
        );
    }
    result
}
