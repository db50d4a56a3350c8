//! The bytes of a file as text: UTF-8, or UTF-16 with a byte order mark, as Windows saves it.

use encoding_rs::{DecoderResult, Encoding, UTF_8};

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

/// Decodes bytes, without their byte order mark.
pub fn read(bytes: &[u8]) -> Result<String, NotText> {
    let (encoding, start) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = String::with_capacity(capacity.unwrap_or_default());
    match decoder.decode_to_string_without_replacement(&bytes[start..], &mut text, true) {
        (DecoderResult::InputEmpty, _) => Ok(text),
        _ if encoding == UTF_8 => {
            let byte = bytes.get(start + text.len()).copied().unwrap_or_default();
            let letter = Some(char::from(byte)).filter(|it| it.is_alphabetic());
            let hint = letter.map_or_default(|it| format!(" (in Latin-1 it is {it})"));
            Err(after(&text, &format!("the byte 0x{byte:02X} is not UTF-8{hint}")))
        }
        _ => Err(after(&text, "this is UTF-16 with a truncated character")),
    }
}

/// An error at the end of the text that could be decoded.
fn after(text: &str, why: &str) -> NotText {
    let line = text.matches('\n').count() + 1;
    let column = text.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    NotText { line, column, why: format!("{why}; save the file as UTF-8") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        [0xFEFF].into_iter().chain(text.encode_utf16()).flat_map(bytes).collect()
    }

    #[test]
    fn text_is_read_as_it_was_saved() {
        let text = "kind: node\r\n# Köln \u{1f980}\nname: n1\n";
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xEF\xBB\xBF", text.as_bytes()].concat(),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            assert_eq!(read(&bytes).as_deref(), Ok(text), "{bytes:?}");
        }
        for short in ["", "a", "ab", "a\0"] {
            assert_eq!(read(short.as_bytes()).as_deref(), Ok(short));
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
                b"\xEF\xBB\xBFa\xC3".to_vec(),
                "line 1, column 2: the byte 0xC3 is not UTF-8 (in Latin-1 it is Ã); save the file \
                 as UTF-8",
            ),
            (
                "ä: ".bytes().chain([0x84]).collect(),
                "line 1, column 4: the byte 0x84 is not UTF-8; save the file as UTF-8",
            ),
            (
                [utf16("a\nbc", u16::to_le_bytes), vec![b'd']].concat(),
                "line 2, column 3: this is UTF-16 with a truncated character; save the file as \
                 UTF-8",
            ),
        ] {
            assert_eq!(read(&bytes).unwrap_err().to_string(), expected);
        }
    }
}
