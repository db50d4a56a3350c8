//! What a file is, given what was found, what Cfg asks for and what was written last: a pure
//! function.

use super::{attributes::Access, disk::Found, wanted::Wanted};
use crate::node::file::wanted::Form;

/// The state of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Present,
    Absent,
    Drifted,
}

/// What is seen of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Observation {
    /// The state; absent where that cannot be found out.
    pub(super) state: Option<State>,
    /// The digest of the Cfg that it is as, while PRESENT.
    pub(super) spec: Option<String>,
    /// How it differs, while DRIFTED.
    pub(super) drift: Option<String>,
    /// Where it is.
    pub(super) at: String,
    /// Why it cannot be looked at.
    pub(super) error: Option<String>,
}

impl State {
    /// The value of the state path.
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Present => "PRESENT",
            Self::Absent => "ABSENT",
            Self::Drifted => "DRIFTED",
        }
    }
}

impl Observation {
    /// A file that is not as anybody wrote it here.
    pub(super) fn drifted(at: String, drift: String) -> Self {
        Self { drift: Some(drift), ..Self::of_state(State::Drifted, at) }
    }

    /// A file of which nothing can be said.
    pub(super) fn unknown(at: String, error: String) -> Self {
        Self { state: None, error: Some(error), ..Self::of_state(State::Drifted, at) }
    }

    /// A file to which somebody here began to write, and did not come to an end.
    pub(super) fn unfinished(at: String) -> Self {
        Self::of_state(State::Present, at)
    }

    pub(super) fn of_state(state: State, at: String) -> Self {
        Self { state: Some(state), spec: None, drift: None, at, error: None }
    }

    /// What a file is. `written` is what was written last, at this place.
    ///
    /// | found | as wanted | as written | nothing written | |
    /// |---|---|---|---|---|
    /// | nothing | | | ABSENT | else DRIFTED |
    /// | a file | PRESENT | PRESENT, of the old spec | DRIFTED | else DRIFTED |
    /// | something else | | | DRIFTED | DRIFTED |
    pub(super) fn of(found: &Found, wanted: &Wanted, written: Option<&Wanted>) -> Self {
        let at = wanted.at.display().to_string();
        let present = |spec: &str| Self {
            spec: Some(spec.to_owned()),
            ..Self::of_state(State::Present, at.clone())
        };
        let Some(difference) = difference(found, wanted) else { return present(&wanted.spec) };
        match written {
            // Its secret has a new version, which the spec does not show.
            Some(written)
                if wanted.secret.is_some()
                    && written.spec == wanted.spec
                    && self::difference(found, written).is_none() =>
            {
                Self::unfinished(at)
            }
            Some(written) if self::difference(found, written).is_none() => present(&written.spec),
            None if *found == Found::Nothing => Self::of_state(State::Absent, at),
            Some(_) | None => Self::drifted(at, difference),
        }
    }
}

/// How what was found differs from what it should be; `None` where it does not.
pub(super) fn difference(found: &Found, wanted: &Wanted) -> Option<String> {
    let file = match found {
        Found::Nothing => return Some("it was removed".to_owned()),
        Found::Other(what) => return Some(format!("it is {what}")),
        Found::File(file) if matches!(wanted.form, Form::Literal | Form::Derived | Form::Blob) => {
            file
        }
        Found::Directory(file) if wanted.form == Form::Directory => file,
        Found::Link(file) if wanted.form == Form::Link => file,
        Found::File(_) => return Some("it is a regular file".to_owned()),
        Found::Directory(_) => return Some("it is a folder".to_owned()),
        Found::Link(_) => return Some("it is a symbolic link".to_owned()),
    };
    let mut differences = Vec::new();
    let differs = match wanted.blob() {
        Some(blob) => file.length != blob.bytes || file.sha256 != Some(blob.sha256),
        None => !wanted.keeps_content && !wanted.is_content(&file.bytes),
    };
    if differs && wanted.form == Form::Link {
        differences.push(format!("it points to {:?}", String::from_utf8_lossy(&file.bytes)));
    } else if differs && matches!(wanted.form, Form::Derived | Form::Blob) {
        differences.push("its content differs".to_owned());
    } else if differs && wanted.secret.is_some() {
        differences.push("its content differs from its secret".to_owned());
    } else if differs {
        let (has, should) = (file.length, wanted.content.len());
        differences.push(format!("its content differs ({has} bytes, expected {should})"));
    }
    let Access { mode, uid, gid } = file.access;
    if wanted.mode_asked && mode != wanted.mode {
        differences.push(format!("its mode is {mode:04o}, not {:04o}", wanted.mode));
    }
    if let Some(asked) = wanted.uid.filter(|asked| *asked != uid) {
        differences.push(format!("its owner is user {uid}, not {asked}"));
    }
    if let Some(asked) = wanted.gid.filter(|asked| *asked != gid) {
        differences.push(format!("its group is {gid}, not {asked}"));
    }
    (!differences.is_empty()).then(|| differences.join("; "))
}

#[cfg(test)]
mod tests {
    use super::{super::disk::Contents, *};

    fn wanted(content: &str, spec: &str) -> Wanted {
        Wanted {
            names_secret: false,
            at: "/x".into(),
            content: content.to_owned(),
            mode: 0o644,
            keeps_content: false,
            secret: None,
            mode_asked: true,
            form: Form::Literal,
            uid: None,
            gid: Some(0),
            spec: spec.to_owned(),
        }
    }

    fn file(content: &str) -> Found {
        let bytes = content.as_bytes().to_vec();
        let length = bytes.len() as u64;
        let access = Access { mode: 0o644, uid: 7, gid: 0 };
        Found::File(Contents { bytes, length, sha256: None, access })
    }

    #[test]
    fn each_row_of_the_table_holds() {
        let (new, old) = (wanted("new", "2"), wanted("old", "1"));
        let link = Found::Other("a symbolic link".to_owned());
        for (found, written, state, spec) in [
            (Found::Nothing, None, State::Absent, None),
            (Found::Nothing, Some(&old), State::Drifted, None),
            (file("new"), None, State::Present, Some("2")),
            (file("new"), Some(&old), State::Present, Some("2")),
            (file("old"), Some(&old), State::Present, Some("1")),
            (file("old"), None, State::Drifted, None),
            (file("odd"), Some(&old), State::Drifted, None),
            (link.clone(), None, State::Drifted, None),
            (link, Some(&old), State::Drifted, None),
        ] {
            let observation = Observation::of(&found, &new, written);
            assert_eq!(observation.state, Some(state), "{found:?} {written:?}");
            assert_eq!(observation.spec.as_deref(), spec, "{found:?} {written:?}");
            assert_eq!(
                observation.drift.is_some(),
                state == State::Drifted,
                "{found:?} {written:?}"
            );
        }
    }

    #[test]
    fn drift_is_told_in_words() {
        let mut wanted = wanted("new", "2");
        (wanted.mode, wanted.uid, wanted.gid) = (0o600, Some(0), Some(1));
        let words = difference(&file("odd one"), &wanted).unwrap();
        let expected = "its content differs (7 bytes, expected 3); its mode is 0644, not 0600; \
            its owner is user 7, not 0; its group is 0, not 1";
        assert_eq!(words, expected);
        assert_eq!(difference(&Found::Nothing, &wanted).unwrap(), "it was removed");
        let unasked = Wanted { mode_asked: false, uid: None, gid: None, ..wanted };
        assert_eq!(difference(&file("new"), &unasked), None);
    }
}
