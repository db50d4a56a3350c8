//! The fields of a node or a profile in another system.

use std::collections::BTreeMap;

use encoding_rs::WINDOWS_1252;
use kraken_os::text;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) text: String,
    pub(super) line: u64,
}

/// Fields by name. Nested names are joined with `/`.
pub(super) type Fields = BTreeMap<String, Field>;

/// Sets a field, unless its value is empty.
pub(super) fn insert(fields: &mut Fields, name: &str, text: &str, line: u64) {
    if !text.is_empty() {
        fields
            .insert(name.to_owned(), Field { name: name.to_owned(), text: text.to_owned(), line });
    }
}

/// Whether a name suggests a credential.
pub(crate) fn is_confidential(name: &str) -> bool {
    let name = name.to_lowercase().replace("passthrough", "");
    ["pass", "pwd", "secret", "token", "credential"].iter().any(|word| name.contains(word))
        || name.ends_with("pw")
        || name.ends_with("key")
}

/// Decodes UTF-8, UTF-16, or the Windows-1252 that Excel saves. Lines end in a line feed.
pub(super) fn decode(bytes: &[u8]) -> Result<String, String> {
    if bytes.starts_with(b"PK\x03\x04") {
        return Err("this is a workbook or an archive; save the sheet as CSV".to_owned());
    }
    let text = match text::read(bytes) {
        Err(_) if !bytes.contains(&0) => WINDOWS_1252.decode_without_bom_handling(bytes).0.into(),
        text => text.map_err(|error| error.to_string())?,
    };
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}
