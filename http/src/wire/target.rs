//! The target of a request as RFC 3986 reads it: what is escaped without need is the same as
//! without, and a segment stays one, whatever its escapes stand for.

use std::str::FromStr;

use percent_encoding::percent_decode_str;
use warp::http::{Uri, uri::PathAndQuery};

use crate::problem::Problem;

/// A segment of a path that its client names, without its escapes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Named(pub(crate) String);

impl FromStr for Named {
    type Err = NoText;

    fn from_str(segment: &str) -> Result<Self, NoText> {
        let is_hex = |digits: &[u8; 2]| digits.iter().all(u8::is_ascii_hexdigit);
        let mut escapes = segment.split('%').skip(1);
        let is_valid = escapes.all(|it| it.as_bytes().first_chunk().is_some_and(is_hex));
        let text = percent_decode_str(segment).decode_utf8().ok().filter(|_| is_valid);
        text.map(|it| Self(it.into())).ok_or(NoText)
    }
}

/// An escape is none, or escapes stand for what is no UTF-8.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NoText;

/// Takes away escapes that are not needed, so that the same path is always written alike. What
/// cannot be read is refused: it would be taken for something else.
pub(crate) fn tidy(uri: &mut Uri) -> Result<(), Problem> {
    // In a query, a `%` that begins no escape stands for itself.
    if uri.query().is_some_and(|query| percent_decode_str(query).decode_utf8().is_err()) {
        return Err(Problem::query("query", "it is not UTF-8; an ü is written %C3%BC"));
    }
    if !uri.path().contains('%') {
        return Ok(());
    }
    let wrong = || Problem::BadPath(uri.path().chars().take(PATH_SHOWN_MAX).collect());
    Named::from_str(uri.path()).map_err(|_| wrong())?;
    let path = plain(uri.path()).ok_or_else(wrong)?;
    let whole = uri.query().map_or_else(|| path.clone(), |query| format!("{path}?{query}"));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::from_str(&whole).map_err(|_| wrong())?);
    *uri = Uri::from_parts(parts).map_err(|_| wrong())?;
    Ok(())
}

/// Longest path that is said back, in characters.
pub(crate) const PATH_SHOWN_MAX: usize = 256;

/// A path with escapes only where they are needed, RFC 3986, 6.2.2.
fn plain(mut path: &str) -> Option<String> {
    let mut plain = String::with_capacity(path.len());
    while let Some(at) = path.find('%') {
        let escape = path.get(at..at + 3)?;
        plain += &path[..at];
        match percent_decode_str(escape).next()? {
            byte if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) => {
                plain.push(byte.into());
            }
            _ => plain += &escape.to_uppercase(),
        }
        path = &path[at + 3..];
    }
    Some(plain + path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_escaped_without_need_is_the_same_as_without() {
        for (target, expected) in [
            ("/v1/nodes/n1", "/v1/nodes/n1"),
            ("/v1/nodes/n%31", "/v1/nodes/n1"),
            ("/v1/%6eodes/%6E1?names=n%5b1%5D", "/v1/nodes/n1?names=n%5b1%5D"),
            ("/v1/nodes/a%2fb%3a%7e", "/v1/nodes/a%2Fb%3A~"),
            ("/v1/nodes/%C3%bc%25", "/v1/nodes/%C3%BC%25"),
            ("http://host:1/%61?b", "http://host:1/a?b"),
            ("/v1/nodes?note=100%&q=%zz", "/v1/nodes?note=100%&q=%zz"),
        ] {
            let mut uri: Uri = target.parse().unwrap();
            assert_eq!(tidy(&mut uri), Ok(()), "{target}");
            assert_eq!(uri.to_string(), expected);
        }
    }

    #[test]
    fn what_cannot_be_read_is_refused() {
        for (target, code) in [
            ("/v1/nodes/n%", "bad_path"),
            ("/v1/nodes/n%1", "bad_path"),
            ("/v1/nodes/n%zz", "bad_path"),
            ("/v1/nodes/n%+1", "bad_path"),
            ("/v1/nodes/%ff", "bad_path"),
            ("/v1/nodes/%C3/%BC", "bad_path"),
            ("/v1/nodes?note=%FF", "bad_query"),
            ("/v1/nodes?note=%C3&%BC", "bad_query"),
        ] {
            let refused = tidy(&mut target.parse().unwrap()).unwrap_err();
            assert_eq!(refused.code(), code, "{target}");
        }
    }

    #[test]
    fn segments_are_named_by_what_their_escapes_stand_for() {
        for (segment, expected) in [
            ("n1", Ok("n1")),
            ("a%2Fb", Ok("a/b")),
            ("%C3%BC%25", Ok("ü%")),
            ("a+b", Ok("a+b")),
            ("%", Err(NoText)),
            ("%FF", Err(NoText)),
        ] {
            let named = segment.parse::<Named>();
            assert_eq!(named, expected.map(|text| Named(text.to_owned())), "{segment}");
        }
    }
}
