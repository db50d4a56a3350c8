//! What a session does for a child that is too old for Cfg; see [`crate::fleet::sync::levels`].

use super::{Authority, Effect, Session};
use crate::{
    fleet::sync::frame::{Frame, Hello},
    model::{id::Revision, link::LINK_PATH},
};

impl Session {
    /// Whether the child is too old to be sent Cfg.
    pub fn is_outdated(&self) -> bool {
        self.hello.as_ref().is_some_and(Hello::is_outdated)
    }

    /// Counts a delta as acknowledged without sending it, so that the session knows what the child
    /// may report on. The reports that have waited for this are merged at the next heartbeat.
    pub(super) fn skip_delta(&mut self) -> Vec<Effect> {
        self.acknowledged = self.sequence;
        self.leaving.clear();
        (self.sequence == 1).then_some(Effect::Send(Frame::Ping)).into_iter().collect()
    }

    pub(super) fn note_report(&mut self, frame: &Frame) {
        if let Frame::DscDelta(delta) = frame {
            let mut all = delta.changes.iter().flat_map(|(_, sightings)| sightings);
            self.has_reported |= all.any(|(path, _)| path.as_str() != LINK_PATH);
        }
    }

    /// A restarted agent uses its cached Cfg only after it has lost as many sessions as it has
    /// parents, and reports nothing until then. So its sessions are ended until it does.
    pub(super) fn beat_of_outdated(
        &mut self,
        number: u64,
        digest: u64,
        authority: Authority<'_>,
    ) -> Vec<Effect> {
        let has_cfg = self.hello.as_ref().is_some_and(|it| it.revision > Revision::default());
        if has_cfg && !self.has_reported {
            return self
                .close("its agent needs an upgrade, and must use its cached Cfg".to_owned());
        }
        let mut effects = if self.sequence > 0 { self.merge_early(authority) } else { Vec::new() };
        effects.extend(self.beat(number, digest, authority));
        effects
    }
}
