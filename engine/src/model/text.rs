//! The bytes of a file as text: UTF-8, with or without a byte order mark, or UTF-16, as some
//! editors and shells save it.

use std::fmt;

/// Bytes that are no text, and where.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {why}")]
pub struct NotText {
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
    /// What is wrong there and what would be right.
    pub why: String,
}

/// Reads bytes as text, and leaves out a byte order mark at their beginning.
pub fn read(bytes: Vec<u8>) -> Result<String, NotText> {
    match bytes.as_slice() {
        [0xEF, 0xBB, 0xBF, ..] => utf8(bytes.get(3..).unwrap_or_default().to_vec()),
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] => {
            let why = "this is UTF-32; save the file as UTF-8".to_owned();
            Err(NotText { line: 1, column: 1, why })
        }
        [0xFF, 0xFE, text @ ..] => utf16(text, u16::from_le_bytes),
        [0xFE, 0xFF, text @ ..] => utf16(text, u16::from_be_bytes),
        // Without a mark it is told by its first letters, of which one half is empty.
        [one, 0, other, 0, ..] if one.min(other) > &0 => utf16(&bytes, u16::from_le_bytes),
        [0, one, 0, other, ..] if one.min(other) > &0 => utf16(&bytes, u16::from_be_bytes),
        _ => utf8(bytes),
    }
}

fn utf8(bytes: Vec<u8>) -> Result<String, NotText> {
    String::from_utf8(bytes).map_err(|error| {
        let valid = error.utf8_error().valid_up_to();
        let before = String::from_utf8_lossy(error.as_bytes().get(..valid).unwrap_or_default());
        let strange = error.as_bytes().get(valid).copied().unwrap_or_default();
        not_text(&before, format!("the byte {}; save the file as UTF-8", Strange(strange)))
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let units = bytes.chunks(2).map(|pair| match pair {
        [one, other] => unit([*one, *other]),
        // Half a unit at the end is none of a whole character either.
        _ => 0xD800,
    });
    let mut text = String::with_capacity(bytes.len() / 2);
    for char in char::decode_utf16(units) {
        let Ok(char) = char else {
            let why = "this is UTF-16 with a truncated character; save the file as UTF-8";
            return Err(not_text(&text, why.to_owned()));
        };
        text.push(char);
    }
    Ok(text)
}

/// Says what is wrong right after a text.
fn not_text(before: &str, why: String) -> NotText {
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    NotText { line, column, why }
}

/// A byte that is not UTF-8, and the letter that it may be.
struct Strange(u8);

impl fmt::Display for Strange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:02X} is not UTF-8", self.0)?;
        match char::from(self.0) {
            letter if letter.is_alphabetic() => write!(f, " (in Latin-1 it is {letter})"),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, mark: bool, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let mark = mark.then_some(0xFEFF);
        mark.into_iter().chain(text.encode_utf16()).flat_map(bytes).collect()
    }

    #[test]
    fn text_is_read_as_it_was_saved() {
        let text = "kind: node\r\n# Köln \u{1f980}\nname: n1\n";
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xEF\xBB\xBF", text.as_bytes()].concat(),
            utf16(text, true, u16::to_le_bytes),
            utf16(text, true, u16::to_be_bytes),
            utf16(text, false, u16::to_le_bytes),
            utf16(text, false, u16::to_be_bytes),
        ] {
            assert_eq!(read(bytes.clone()).as_deref(), Ok(text), "{bytes:?}");
        }
        for short in ["", "a", "ab", "a\0"] {
            assert_eq!(read(short.into()).as_deref(), Ok(short));
        }
    }

    #[test]
    fn what_is_no_text_is_told_with_its_place() {
        for (bytes, expected) in [
            (
                b"a: b\n# K\xF6ln\n".to_vec(),
                "line 2, column 4: the byte 0xF6 is not UTF-8 (in Latin-1 it is ö); save the file \
                 as UTF-8",
            ),
            (
                "ä: ".bytes().chain([0x84]).collect(),
                "line 1, column 4: the byte 0x84 is not UTF-8; save the file as UTF-8",
            ),
            (
                [utf16("a\nbc", true, u16::to_le_bytes), vec![b'd']].concat(),
                "line 2, column 3: this is UTF-16 with a truncated character; save the file as \
                 UTF-8",
            ),
            (
                vec![0xFF, 0xFE, 0, 0, b'a', 0, 0, 0],
                "line 1, column 1: this is UTF-32; save the file as UTF-8",
            ),
        ] {
            assert_eq!(read(bytes).unwrap_err().to_string(), expected);
        }
    }
}
