//! The SHA-256 by which a key, a certificate or a token is known.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::model::intern::TextVisitor;

/// A SHA-256, written as 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    /// Its first twelve digits, for names and tables.
    pub fn short(&self) -> String {
        self.with_text(|text| text[..12].to_owned())
    }

    /// Without an allocation: each write of a caller with a key or a token carries one.
    fn with_text<R>(&self, take: impl FnOnce(&str) -> R) -> R {
        let digit = |nibble: u8| b"0123456789abcdef"[usize::from(nibble)];
        let digits = self.0.map(|byte| [digit(byte >> 4), digit(byte & 15)]);
        take(str::from_utf8(digits.as_flattened()).unwrap_or_default())
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_text(|text| f.write_str(text))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.short())
    }
}

impl FromStr for Fingerprint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WRONG: &str = "a fingerprint has 64 hexadecimal digits";
        let (pairs, []) = text.as_bytes().as_chunks::<2>() else { return Err(WRONG) };
        let (pairs, mut bytes) = (<&[_; 32]>::try_from(pairs).map_err(|_| WRONG)?, [0; 32]);
        let nibble = |digit: u8| u8::try_from(char::from(digit).to_digit(16)?).ok();
        for (byte, [high, low]) in bytes.iter_mut().zip(pairs) {
            *byte = nibble(*high).ok_or(WRONG)? << 4 | nibble(*low).ok_or(WRONG)?;
        }
        Ok(Self(bytes))
    }
}

impl Serialize for Fingerprint {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.with_text(|text| serializer.serialize_str(text))
    }
}

impl<'de> Deserialize<'de> for Fingerprint {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(TextVisitor::new(str::parse))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_written_as_hexadecimal_and_nothing_else_is_read() {
        let (text, fingerprint) = (
            "0f".repeat(31) + "a0",
            Fingerprint(std::array::from_fn(|at| if at < 31 { 15 } else { 160 })),
        );
        assert_eq!(serde_json::to_value(fingerprint).unwrap(), text);
        assert_eq!(serde_json::from_value(text.to_uppercase().into()).ok(), Some(fingerprint));
        for wrong in [&text[1..], &text.replace('a', "+"), &text.replace("a0", "é")] {
            assert!(wrong.parse::<Fingerprint>().is_err(), "{wrong}");
        }
    }
}
