//! What an undo does not take back of the versions in between. Its author gets warnings of that.

use std::collections::BTreeSet;

use crate::model::{resource, schema::Schema, state::State};

/// Resources by the reason why they stay, each as `TYPE/NAME`.
#[derive(Debug, Default)]
pub struct Remains {
    /// Those that `onLeave: KEEP` excludes.
    pub kept: BTreeSet<String>,
    /// The prototypes with an earlier thing or setting that has no key of its own for a tombstone.
    pub unrestored: BTreeSet<String>,
    /// The resources and settings that are [irreversible](resource::irreversible).
    pub lasting: BTreeSet<String>,
}

impl Remains {
    /// Adds those of another node.
    pub fn add(&mut self, other: Self) {
        self.kept.extend(other.kept);
        self.unrestored.extend(other.unrestored);
        self.lasting.extend(other.lasting);
    }
}

/// The irreversible effects of some versions, except those that a comparison of both ends shows.
pub(super) fn lasting<'a>(
    schema: &Schema,
    versions: impl Iterator<Item = &'a State>,
    [then, now]: [&State; 2],
) -> BTreeSet<String> {
    let shown = resource::irreversible(schema, now, then);
    let all = versions.flat_map(|it| resource::irreversible(schema, it, then));
    all.filter(|it| !shown.contains(it)).collect()
}
