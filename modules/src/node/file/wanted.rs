//! What Cfg asks of one file.

use std::{
    borrow::Cow,
    path::{Component, Path, PathBuf},
    sync::LazyLock,
};

use base16ct::lower::encode_string;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use kraken_engine::model::{
    blob::{BLOB, BlobRef, CONTENT_BYTES_MAX},
    expression,
    id::Name,
    path::Pattern,
    schema::digest_of,
    state::State,
};
use kraken_os::private;
use nix::unistd::{Gid, Group, Uid, User};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{OPENED, SPEC_INPUTS, TOP};
use crate::runtime::{
    mounts::{Unanswered, ask_names},
    spec_reader::{SpecReader, UnknownVariable},
};

/// The permissions of a new file of which nothing else is said.
const MODE_DEFAULT: u32 = 0o644;
/// The mode of one that holds a secret.
const MODE_OF_SECRETS: u32 = 0o600;
const MODE_OF_DIRECTORIES: u32 = 0o755;

/// What Cfg asks for cannot be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    /// The mode.
    #[error("mode {0:?} is not three or four octal digits, as \"0644\"")]
    Mode(String),
    /// Two sources of one content.
    #[error("it has both content and secret; unset one of them")]
    Both,
    /// The reference to a blob.
    #[error("blob must be SHA256:SIZE, with a size from 1 to {CONTENT_BYTES_MAX} bytes")]
    Blob,
    /// Only the agent opens secrets.
    #[error("its secret has not been opened")]
    Sealed,
    /// The path would lead out of its folder.
    #[error("path {0:?} must not contain `..`")]
    Climbs(String),
    /// The path begins as a shell's way to somebody's home.
    #[error("path {0:?}: ~ is not expanded here; write the whole path")]
    Home(String),
    /// The owner.
    #[error("user {0:?} does not exist on this machine")]
    NoUser(String),
    /// The group.
    #[error("group {0:?} does not exist on this machine")]
    NoGroup(String),
    /// Who may own it is not known now.
    #[error(transparent)]
    Unanswered(#[from] Unanswered),
    /// A variable that is not ours to give.
    #[error(transparent)]
    UnknownVariable(#[from] UnknownVariable),
}

impl Error {
    /// Whether only a change of Cfg can help. Users and groups may come, with a package or a
    /// directory service.
    pub(super) fn is_permanent(&self) -> bool {
        !matches!(self, Self::NoUser(_) | Self::NoGroup(_) | Self::Unanswered(_))
    }
}

/// A file as it is to be, and as it was written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Wanted {
    /// Where.
    pub(super) at: PathBuf,
    /// The content; for a secret, see [`SecretAs`].
    pub(super) content: String,
    /// Whether Cfg declares no content. An existing file keeps its own, and a new one is empty.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) keeps_content: bool,
    /// Whether the content is a secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) secret: Option<SecretAs>,
    /// Whether the file or its template names a secret.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) names_secret: bool,
    /// The permissions; of a new file only, where they are not looked at.
    pub(super) mode: u32,
    /// Whether the permissions are looked at. What was written before that could be chosen has no
    /// word of it, and they were.
    #[serde(default = "always", skip_serializing_if = "is_so")]
    pub(super) mode_asked: bool,
    /// The user id; absent: not looked at.
    pub(super) uid: Option<u32>,
    /// The group id; absent: not looked at.
    pub(super) gid: Option<u32>,
    /// The digest of the Cfg that asks for it.
    pub(super) spec: String,
    #[serde(default, skip_serializing_if = "Form::is_literal")]
    pub(super) form: Form,
}

/// What a managed file is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Form {
    /// A regular file with `content`, `secret` or neither.
    #[default]
    Literal,
    /// A regular file with `template` or `base64`. As with a secret, only its hash is recorded.
    Derived,
    /// A regular file with `blob`. The content is that reference.
    Blob,
    Directory,
    /// A symbolic link. The content is its target.
    Link,
}

impl Form {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks for a reference")]
    fn is_literal(&self) -> bool {
        *self == Self::Literal
    }

    pub(super) fn of(name: &Name, cfg: &State) -> Self {
        let has = |key| asked(name, cfg).value(key).is_some_and(|it| *it != false.into());
        let forms = [
            ("template", Self::Derived),
            ("base64", Self::Derived),
            (BLOB, Self::Blob),
            ("directory", Self::Directory),
            ("link", Self::Link),
        ];
        forms.into_iter().find(|(key, _)| has(key)).map_or(Self::Literal, |(_, form)| form)
    }
}

/// How a secret stands in the content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum SecretAs {
    /// In memory only.
    Base64,
    Sha256,
}

impl Wanted {
    /// The blob that has its bytes.
    pub(super) fn blob(&self) -> Option<BlobRef> {
        (self.form == Form::Blob).then(|| BlobRef::parse(&self.content))?
    }

    /// Why it is not written with the mode that the file has, if that would publish its secret.
    pub(super) fn exposure(&self, mode: u32) -> Option<String> {
        (self.names_secret
            && !self.mode_asked
            && self.form != Form::Link
            && !private::is_private(mode))
        .then(|| {
            format!("it has a secret, and its mode {mode:04o} lets every user read it; set a mode")
        })
    }

    /// The bytes to write, unless a blob has them.
    pub(super) fn bytes(&self) -> Cow<'_, [u8]> {
        match self.secret {
            Some(SecretAs::Base64) => STANDARD.decode(&self.content).unwrap_or_default().into(),
            Some(SecretAs::Sha256) | None => self.content.as_bytes().into(),
        }
    }

    /// As it is kept on record: of a secret only its hash.
    pub(super) fn for_record(self) -> Self {
        if self.secret != Some(SecretAs::Base64) {
            return self;
        }
        Self { content: self.hash(&self.bytes()), secret: Some(SecretAs::Sha256), ..self }
    }

    /// Whether these bytes are its content.
    pub(super) fn is_content(&self, bytes: &[u8]) -> bool {
        if self.secret == Some(SecretAs::Sha256) {
            self.hash(bytes) == self.content
        } else {
            *bytes == *self.bytes()
        }
    }

    fn hash(&self, bytes: &[u8]) -> String {
        // A template's spec changes with any variable, which alone must not restart a service.
        let salt =
            if self.form == Form::Derived { self.at.as_os_str() } else { self.spec.as_ref() };
        let hasher = Sha256::new_with_prefix(salt.as_encoded_bytes()).chain_update(bytes);
        encode_string(&hasher.finalize())
    }
}

fn always() -> bool {
    true
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks for a reference")]
fn is_so(asked: &bool) -> bool {
    *asked
}

/// Reads the desired state of a file; relative paths start at `root`.
pub(super) fn wanted(node: &Name, name: &Name, cfg: &State, root: &Path) -> Result<Wanted, Error> {
    let asked = asked(name, cfg);
    let (uid, gid) = asked.text("owner").map_or(Ok((None, None)), owner)?;
    let form = Form::of(name, cfg);
    let is_secret = has_secrets(name, cfg);
    let secret = (is_secret || form == Form::Derived).then_some(SecretAs::Base64);
    // As in Ansible, a file that exists keeps its mode in that dialect.
    let is_private = is_secret && !expression::is_ansible(cfg, &format!("{TOP}/{name}/"));
    let default_mode = match form {
        Form::Directory => MODE_OF_DIRECTORIES,
        _ if is_secret => MODE_OF_SECRETS,
        _ => MODE_DEFAULT,
    };
    let content = match (secret, asked.text("content")) {
        (None, _) if form == Form::Blob => blob(name, cfg)?.unwrap_or_default(),
        (None, content) => content.or(asked.text("link")).unwrap_or_default(),
        (Some(_), None) => asked.text(OPENED).ok_or(Error::Sealed)?,
        (Some(_), Some(_)) => return Err(Error::Both),
    };
    Ok(Wanted {
        at: place(node, name, cfg, root)?,
        content: content.to_owned(),
        keeps_content: form == Form::Literal && !is_secret && asked.value("content").is_none(),
        secret,
        names_secret: is_secret,
        mode: asked.text("mode").map_or(Ok(default_mode), mode)?,
        mode_asked: form != Form::Link && (asked.text("mode").is_some() || is_private),
        form,
        uid,
        gid,
        spec: spec(name, cfg),
    })
}

/// Where a file is asked to be.
pub(super) fn place(node: &Name, name: &Name, cfg: &State, root: &Path) -> Result<PathBuf, Error> {
    let variables = [("node.name", node.as_str()), ("file.name", name.as_str())];
    let path = asked(name, cfg).expanded("path", &variables)?;
    let path = path.filter(|path| !path.is_empty()).unwrap_or_else(|| name.to_string());
    if Path::new(&path).components().any(|part| part == Component::ParentDir) {
        return Err(Error::Climbs(path));
    }
    Ok(root.join(path))
}

/// Checks what is asked of a file, but for what only its machine knows.
pub(super) fn check(name: &Name, cfg: &State) -> Result<(), Error> {
    let asked = asked(name, cfg);
    asked.text("mode").map(mode).transpose()?;
    blob(name, cfg)?;
    let path = asked.text("path").unwrap_or_default();
    let first = path.split('/').next().unwrap_or_default();
    if first.starts_with('~') && (path.contains('/') || path == "~") {
        return Err(Error::Home(path.to_owned()));
    }
    place(name, name, cfg, Path::new("/")).map(drop)
}

fn blob<'a>(name: &Name, cfg: &'a State) -> Result<Option<&'a str>, Error> {
    let text = cfg.text(&format!("{TOP}/{name}/{BLOB}"));
    text.map(|it| BlobRef::parse(it).map(|_| it).ok_or(Error::Blob)).transpose()
}

/// Whether a file is a secret, or its template names one.
pub(super) fn has_secrets(name: &Name, cfg: &State) -> bool {
    cfg.below(&format!("{TOP}/{name}/secret")).next().is_some()
}

/// Whether drift of a file is only to be reported.
pub(super) fn only_reports(name: &Name, cfg: &State) -> bool {
    asked(name, cfg).text("onDrift") == Some("REPORT")
}

fn asked<'a>(name: &'a Name, cfg: &'a State) -> SpecReader<'a> {
    SpecReader { cfg, top: TOP, name: name.as_str() }
}

fn spec(name: &Name, cfg: &State) -> String {
    static PATTERNS: LazyLock<Vec<Pattern>> = LazyLock::new(|| {
        SPEC_INPUTS.iter().flat_map(|key| Pattern::new(format!("{TOP}/*/{key}"))).collect()
    });
    let digest = digest_of(cfg, &PATTERNS, &vec![name.as_str().into()]);
    digest.as_str().unwrap_or_default().to_owned()
}

fn mode(text: &str) -> Result<u32, Error> {
    let octal = matches!(text.len(), 3 | 4) && text.bytes().all(|byte| matches!(byte, b'0'..=b'7'));
    let mode = u32::from_str_radix(text, 8).ok().filter(|_| octal);
    mode.ok_or_else(|| Error::Mode(text.to_owned()))
}

fn owner(text: &str) -> Result<(Option<u32>, Option<u32>), Error> {
    let (user, group) = match text.split_once(':') {
        Some((user, group)) => (user, Some(group)),
        None => (text, None),
    };
    let uid = match user.parse::<u32>() {
        _ if user.is_empty() => None,
        Ok(uid) => Some(Uid::from_raw(uid)),
        Err(_) => {
            let found = ask_names(|| User::from_name(user))?.ok().flatten();
            Some(found.ok_or_else(|| Error::NoUser(user.to_owned()))?.uid)
        }
    };
    let gid = match group.map(|group| (group, group.parse::<u32>())) {
        None | Some(("", _)) => None,
        Some((_, Ok(gid))) => Some(Gid::from_raw(gid)),
        Some((group, Err(_))) => {
            let found = ask_names(|| Group::from_name(group))?.ok().flatten();
            Some(found.ok_or_else(|| Error::NoGroup(group.to_owned()))?.gid)
        }
    };
    Ok((uid.map(Uid::as_raw), gid.map(Gid::as_raw)))
}

#[cfg(test)]
mod tests {
    use kraken_engine::model::{path::Path as StatePath, value::Value};

    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<Wanted, String> {
        let mut cfg = State::new();
        for (key, value) in pairs {
            let path = StatePath::new(format!("/files/motd/{key}")).unwrap();
            cfg.set(path, Value::from(*value)).unwrap();
        }
        let (node, name) = (Name::new("n1").unwrap(), Name::new("motd").unwrap());
        wanted(&node, &name, &cfg, Path::new("/root")).map_err(|error| error.to_string())
    }

    #[test]
    fn paths_start_at_the_root_or_are_absolute_and_never_climb() {
        for (path, expected) in [
            (None, Ok("/root/motd")),
            (Some("a/b"), Ok("/root/a/b")),
            (Some("/etc/motd"), Ok("/etc/motd")),
            (Some("${node.name}/${file.name}"), Ok("/root/n1/motd")),
            (Some("../x"), Err("path \"../x\" must not contain `..`")),
            (Some("/a/../x"), Err("path \"/a/../x\" must not contain `..`")),
        ] {
            let pairs: Vec<_> = path.map(|path| ("path", path)).into_iter().collect();
            let found = read(&pairs).map(|wanted| wanted.at.display().to_string());
            assert_eq!(found.as_deref().map_err(String::as_str), expected, "{path:?}");
        }
    }

    #[test]
    fn modes_are_octal() {
        for (mode, expected) in
            [("0644", Some(0o644)), ("755", Some(0o755)), ("4755", Some(0o4755)), ("644x", None)]
        {
            assert_eq!(read(&[("mode", mode)]).ok().map(|wanted| wanted.mode), expected, "{mode}");
        }
        for bad in ["", "8", "0888", "00644", "+644", "rw"] {
            assert!(read(&[("mode", bad)]).unwrap_err().contains("octal"), "{bad}");
        }
        assert!(read(&[("mode", "0644")]).unwrap().mode_asked);
        let unasked = read(&[]).unwrap();
        assert_eq!((unasked.mode, unasked.mode_asked), (0o644, false));
    }

    #[test]
    fn what_was_written_before_modes_could_be_left_is_read_as_it_was_meant() {
        let older =
            r#"{"at": "/x", "content": "a", "mode": 420, "uid": null, "gid": 0, "spec": "s"}"#;
        let older: Wanted = serde_json::from_str(older).unwrap();
        assert!(older.mode_asked);
        // And an older release finds the mode of what is written now.
        let now = serde_json::to_value(read(&[]).unwrap()).unwrap();
        assert_eq!((now["mode"].as_u64(), now["modeAsked"].as_bool()), (Some(0o644), Some(false)));
    }

    #[test]
    fn owners_are_names_or_numbers() {
        for (owner, expected) in [
            ("root", Ok((Some(0), None))),
            ("root:root", Ok((Some(0), Some(0)))),
            ("1234:5678", Ok((Some(1234), Some(5678)))),
            (":0", Ok((None, Some(0)))),
            ("no-such-user", Err("user \"no-such-user\" does not exist on this machine")),
            ("0:no-such", Err("group \"no-such\" does not exist on this machine")),
        ] {
            let found = read(&[("owner", owner)]).map(|wanted| (wanted.uid, wanted.gid));
            assert_eq!(found, expected.map_err(str::to_owned), "{owner}");
        }
    }
}
