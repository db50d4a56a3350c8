//! The mark on an object whose host reports with a clock that is too far ahead.
//!
//! A parent sets it in the host's name, with its own time. Every holder drops it as soon as it has
//! a later report.

use crate::model::{
    dsc::{Dsc, Observed, Sighting, Stamp},
    mutation::Lane,
    path::Path,
    time::Millis,
};

const PATH: &str = "/engine/self/deferred";

/// The reason in the status of a marked object.
pub(crate) const CLOCK_AHEAD: &str =
    "its clock is ahead of its parent's, so its reports are deferred";

/// Whether the reports about an object are deferred.
pub(crate) fn is_deferred(dsc: &Dsc) -> bool {
    dsc.get(PATH).is_some()
}

/// The time of day at which the mark was set.
pub(crate) fn marked_at(dsc: &Dsc) -> Millis {
    Millis::new(dsc.get(PATH).map_or(0, |it| it.stamp.ms))
}

/// The mark.
pub(crate) fn mark(stamp: Stamp, now: Millis) -> Sighting {
    (Path::constant(PATH), Observed { value: Some(true.into()), stamp, seen_at: now })
}

/// Whether there is a mark, and a later report of that host or a later status of another.
pub(crate) fn is_outdated(dsc: &Dsc) -> bool {
    let Some(Observed { stamp: marked, .. }) = dsc.get(PATH) else { return false };
    dsc.iter().any(|(path, Observed { stamp, .. })| {
        stamp > marked && (stamp.writer == marked.writer || path == Lane::Itself.phase_path())
    })
}

/// Removes the mark.
pub(crate) fn clear(dsc: &mut Dsc) {
    dsc.retain(|path, _| path.as_str() != PATH);
}
