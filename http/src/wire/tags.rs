//! Entity tags as conditions name them, RFC 9110, 8.8.3 and 13.1: lists that may lie in several
//! lines of a header, or `*`.
//!
//! Whether a tag is weak makes no difference here: compression weakens what a server answered, and
//! what a write compares is the revision that the tag tells.

use warp::http::{HeaderMap, HeaderName, HeaderValue, header::IF_NONE_MATCH};

/// What a condition names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Tags {
    /// Whatever is there.
    Any,
    /// These, at least one, without their quotes.
    These(Vec<String>),
}

/// A header is no list of tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NoTags;

impl Tags {
    /// Reads all lines of a header; nothing where there is none.
    pub(crate) fn read(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Self>, NoTags> {
        let lines: Vec<&[u8]> = headers.get_all(name).iter().map(HeaderValue::as_bytes).collect();
        if lines.is_empty() {
            return Ok(None);
        }
        let whole = lines.join(&b',');
        let text = String::from_utf8_lossy(&whole);
        if text.trim() == "*" {
            return Ok(Some(Self::Any));
        }
        let mut tags = Vec::new();
        let mut rest = text.trim_start_matches(is_between);
        while !rest.is_empty() {
            let (tag, after) = one(rest)?;
            tags.push(tag.to_owned());
            rest = after.trim_start_matches(is_between);
        }
        if tags.is_empty() { Err(NoTags) } else { Ok(Some(Self::These(tags))) }
    }

    /// Whether a tag, as it was answered, is among these.
    pub(crate) fn name(&self, tag: &str) -> bool {
        match self {
            Self::Any => true,
            Self::These(tags) => one(tag).is_ok_and(|(tag, _)| tags.iter().any(|held| held == tag)),
        }
    }
}

/// What lies between the tags of a list, which may have empty places.
fn is_between(character: char) -> bool {
    matches!(character, ',' | ' ' | '\t')
}

/// The first tag of a list without its quotes, and what comes after it. One without quotes is taken
/// too: many who write a header by hand leave them out.
fn one(text: &str) -> Result<(&str, &str), NoTags> {
    let text = text.strip_prefix("W/").unwrap_or(text);
    let (tag, rest) = if let Some(quoted) = text.strip_prefix('"') {
        quoted.split_once('"').ok_or(NoTags)?
    } else {
        let (tag, rest) = text.split_at(text.find(is_between).unwrap_or(text.len()));
        if tag.is_empty() || tag == "*" || tag.contains('"') {
            return Err(NoTags);
        }
        (tag, rest)
    };
    let next = rest.trim_start_matches([' ', '\t']);
    if next.is_empty() || next.starts_with(',') { Ok((tag, rest)) } else { Err(NoTags) }
}

/// Whether a client says that it holds what has this tag.
pub(crate) fn are_held(headers: &HeaderMap, tag: &str) -> bool {
    // What cannot be read names nothing: the answer is sent once more.
    let held = Tags::read(headers, &IF_NONE_MATCH).ok().flatten();
    held.is_some_and(|held| held.name(tag))
}

#[cfg(test)]
mod tests {
    use warp::http::header::IF_MATCH;

    use super::*;

    fn read(lines: &[&str]) -> Result<Option<Tags>, NoTags> {
        let line = |line: &&str| (IF_MATCH, HeaderValue::from_bytes(line.as_bytes()).unwrap());
        Tags::read(&lines.iter().map(line).collect(), &IF_MATCH)
    }

    #[test]
    fn lists_of_tags_are_read_whole() {
        let these = |tags: &[&str]| {
            Ok(Some(Tags::These(tags.iter().map(|tag| (*tag).to_owned()).collect())))
        };
        for (lines, expected) in [
            (&[][..], Ok(None)),
            (&["*"], Ok(Some(Tags::Any))),
            (&[" \t* "], Ok(Some(Tags::Any))),
            (&["\"1-2\""], these(&["1-2"])),
            (&["1-2"], these(&["1-2"])),
            (&["W/\"1-2\""], these(&["1-2"])),
            (&["\"a\",\"b\""], these(&["a", "b"])),
            (&[" , \"a\" ,, W/\"b\"\t, c ,"], these(&["a", "b", "c"])),
            (&["\"a,b\", \"c d\""], these(&["a,b", "c d"])),
            (&["\"*\", \"\""], these(&["*", ""])),
            (&["\"a\"", "\"b\", \"c\""], these(&["a", "b", "c"])),
            (&["\"ü\""], these(&["ü"])),
            (&[""], Err(NoTags)),
            (&[", ,"], Err(NoTags)),
            (&["\"a"], Err(NoTags)),
            (&["\"a\" \"b\""], Err(NoTags)),
            (&["\"a\"b"], Err(NoTags)),
            (&["a\"b\""], Err(NoTags)),
            (&["*, \"a\""], Err(NoTags)),
            (&["*", "*"], Err(NoTags)),
        ] {
            assert_eq!(read(lines), expected, "{lines:?}");
        }
    }

    #[test]
    fn tags_are_found_whether_or_not_they_are_weak() {
        let tags = read(&["\"a,b\", W/\"c\""]).unwrap().unwrap();
        for (tag, expected) in [("W/\"a,b\"", true), ("\"c\"", true), ("\"a\"", false)] {
            assert_eq!(tags.name(tag), expected, "{tag}");
        }
        assert!(Tags::Any.name("\"x\""));
    }
}
