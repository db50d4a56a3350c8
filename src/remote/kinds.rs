//! The kinds of a fleet, and their other spellings.

use std::collections::BTreeMap;

use kraken_client::Client;
use kraken_engine::model::{
    manifest::{Manifest, NODE_KIND},
    workload::APPLICATION,
};

use crate::exit::Failure;

/// Each kind, and whether it has namespaces.
#[derive(Debug)]
pub(crate) struct Kinds(BTreeMap<String, bool>);

impl Default for Kinds {
    fn default() -> Self {
        Self::with([])
    }
}

impl Kinds {
    /// These, and nodes.
    pub(crate) fn with(kinds: impl IntoIterator<Item = (String, bool)>) -> Self {
        Self(kinds.into_iter().chain([(NODE_KIND.to_owned(), false)]).collect())
    }

    /// The declared kinds. A caller who may not read declarations can still spell a kind exactly.
    pub(crate) async fn fetch(client: &Client) -> Result<Self, Failure> {
        match client.get_manifests().await {
            Err(error) if error.code() == Some("forbidden") => Ok(Self::default()),
            manifests => Ok(Self::declared_by(&manifests?)),
        }
    }

    /// The kinds that these manifests declare or extend.
    pub(crate) fn declared_by(manifests: &[Manifest]) -> Self {
        // A kind that is only extended, such as `policy`, has no namespaces.
        let extensions = manifests.iter().flat_map(|manifest| &manifest.extensions);
        let extended = extensions.map(|extension| (extension.kind.clone(), false));
        let declared = manifests.iter().flat_map(|manifest| &manifest.kinds);
        Self::with(extended.chain(declared.map(|kind| (kind.name.clone(), kind.namespaced))))
    }

    /// Their names, sorted.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The kind that a word means: its name, else its plural or short name.
    pub(crate) fn find(&self, word: &str) -> Option<&str> {
        let singulars = [
            Some(word.to_owned()),
            word.strip_suffix('s').map(str::to_owned),
            word.strip_suffix("es").map(str::to_owned),
            word.strip_suffix("ies").map(|stem| format!("{stem}y")),
            matches!(word, "app" | "apps").then(|| APPLICATION.to_owned()),
        ];
        let mut found = singulars.iter().flatten().filter_map(|it| self.0.get_key_value(it));
        found.next().map(|(kind, _)| kind.as_str())
    }

    /// The same, or the word itself, which the server then reports as unknown.
    pub(crate) fn resolve<'a>(&'a self, word: &'a str) -> &'a str {
        self.find(word).unwrap_or(word)
    }

    /// Whether a kind has namespaces, if it is known.
    pub(crate) fn is_namespaced(&self, kind: &str) -> Option<bool> {
        self.0.get(kind).copied()
    }
}
