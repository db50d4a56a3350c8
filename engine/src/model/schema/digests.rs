//! The digests by which a goal stands for several Cfg values.

use xxhash_rust::xxh3::xxh3_128;

use super::{Inputs, head};
use crate::model::{
    data,
    path::{Bindings, Path, Pattern},
    state::State,
    value::Value,
};

/// The digest of the Cfg values under patterns, for one choice of the leading stars.
pub fn digest_of(cfg: &State, patterns: &[Pattern], bindings: &Bindings) -> Value {
    let is_input = |path: &Path| {
        let mut found = patterns.iter().filter_map(|pattern| pattern.matches(path));
        found.any(|found| found.starts_with(bindings))
    };
    // Only the paths of one resource are read, if the patterns have that form.
    let top = patterns.first().map_or_default(|pattern| format!("/{}/", head(pattern.as_str())));
    let is_named =
        |it: &Pattern| it.as_str().strip_prefix(&top).is_some_and(|it| it.starts_with("*/"));
    let name = bindings.first().filter(|_| patterns.iter().all(is_named));
    let section = name.map(|name| cfg.section(&format!("{top}{name}/")));
    digest(&section.as_ref().unwrap_or(cfg).iter().filter(|(path, _)| is_input(path)).collect())
}

/// The digest of Cfg paths and their values, in order of path.
pub(super) fn digest(inputs: &Inputs<'_>) -> Value {
    // Plain data always encodes.
    let inputs: Vec<_> = data::hashed(inputs.iter().copied()).collect();
    let bytes = rmp_serde::to_vec(&inputs).unwrap_or_default();
    format!("{:032x}", xxh3_128(&bytes)).into()
}
