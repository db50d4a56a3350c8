//! The link of a node: whether it is attached, and who says so.

use crate::model::{
    dsc::{Dsc, Observed, Sighting},
    path::Path,
    value::Value,
};

/// The path of a node's link.
pub const LINK_PATH: &str = "/link";
/// True while a node's agent, or its relay, is too old to be sent Cfg. The member that admits the
/// node sets it, with the epoch of that session as its stamp.
pub const OUTDATED_PATH: &str = "/agentOutdated";

/// Whether a parent reports a path about a session, whose epoch is then its stamp.
pub fn is_session_path(path: &Path) -> bool {
    matches!(path.as_str(), LINK_PATH | OUTDATED_PATH)
}

/// Whether a node got no Cfg in its latest session, because its agent needs an upgrade.
pub fn is_outdated(dsc: &Dsc) -> bool {
    let mark = dsc.get(OUTDATED_PATH).filter(|it| it.value == Some(true.into()));
    mark.is_some_and(|mark| dsc.get(LINK_PATH).is_none_or(|it| it.stamp.ms <= mark.stamp.ms))
}

/// Whether a node is attached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Link {
    /// Attached in this session.
    Up,
    /// The session is over.
    Down,
}

impl Link {
    /// The value at [`LINK_PATH`].
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Up => "UP",
            Self::Down => "DOWN",
        }
    }
}

/// The word that a node is attached, by whoever says so; `None` where the last word is another.
pub fn up_link(dsc: &Dsc) -> Option<&Observed> {
    dsc.get(LINK_PATH).filter(|said| says_up(said))
}

pub(crate) fn says_up(said: &Observed) -> bool {
    said.value.as_ref().and_then(Value::as_str) == Some(Link::Up.as_str())
}

/// The time of the latest of some observations, in milliseconds; 0 of none. The stamp of a link is
/// the number of a session, and no time.
pub fn latest_ms<'a>(sightings: impl IntoIterator<Item = &'a Sighting>) -> u64 {
    let timed = sightings.into_iter().filter(|(path, _)| !is_session_path(path));
    timed.map(|(_, seen)| seen.stamp.ms).max().unwrap_or_default()
}
