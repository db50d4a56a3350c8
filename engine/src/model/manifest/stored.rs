//! The encoded form of a path's declaration. The field `code` is encoded as the last sentence of
//! the description, as stored logs and snapshots have it.

use std::borrow::Cow;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{CODE, PathSpec, builder::REMEDY};

impl PathSpec {
    /// Whether writing the path needs the permission `run`, in either form of declaration.
    pub(crate) fn is_code(&self) -> bool {
        self.code || self.told().0.ends_with(CODE)
    }

    fn encoded_doc(&self) -> Cow<'_, str> {
        let (doc, remedy) = self.told();
        if !self.code || doc.ends_with(CODE) {
            return Cow::Borrowed(&self.doc);
        }
        let remedy = remedy.map_or_default(|remedy| format!("{REMEDY}{remedy}"));
        format!("{} {CODE}{remedy}", doc.trim_end()).trim_start().to_owned().into()
    }

    /// Makes the field and the description agree. Neither can take the protection away.
    pub(super) fn normalized(self) -> Self {
        Self { code: self.is_code(), doc: self.encoded_doc().into_owned(), ..self }
    }
}

impl Serialize for PathSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.encoded_doc() {
            Cow::Borrowed(_) => Self::serialize(self, serializer),
            Cow::Owned(doc) => Self::serialize(&Self { doc, ..self.clone() }, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for PathSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::deserialize(deserializer).map(Self::normalized)
    }
}

/// A declaration equals its decoded copy. Otherwise a leader would declare it again and again.
impl PartialEq for PathSpec {
    fn eq(&self, other: &Self) -> bool {
        let Self {
            path,
            value_type,
            unit,
            doc,
            set_by,
            seen_by,
            ttl_ms,
            known_while,
            absent,
            digest_of,
            flaps_max,
            code,
        } = other;
        (&self.path, &self.value_type, &self.unit) == (path, value_type, unit)
            && (&self.set_by, &self.seen_by, &self.ttl_ms) == (set_by, seen_by, ttl_ms)
            && (&self.known_while, &self.absent) == (known_while, absent)
            && (&self.digest_of, &self.flaps_max) == (digest_of, flaps_max)
            && ((&self.doc, &self.code) == (doc, code) || self.encoded_doc() == other.encoded_doc())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::manifest::Type;

    #[test]
    fn no_description_takes_the_protection_away() {
        let plain = || PathSpec::input("/script", Type::Text);
        for spec in [
            plain().doc("Ours.").code(),
            plain().code().doc("Ours."),
            PathSpec { doc: "Ours.".to_owned(), ..plain().code() },
            PathSpec { doc: format!("Ours. {CODE}"), ..plain() },
        ] {
            let encoded = serde_json::to_value(&spec).unwrap();
            assert_eq!(encoded["doc"], "Ours. Writing it needs the verb run.");
            assert_eq!(encoded.get("code"), None, "it is in the description");
            let decoded: PathSpec = serde_json::from_value(encoded).unwrap();
            assert!(spec.is_code() && decoded.code && decoded == spec, "{spec:?}");
            assert_ne!(spec, plain().doc("Ours."));
        }
    }
}
