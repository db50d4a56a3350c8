//! The actual state as clients see it. The last report of a task says nothing about the present
//! once its node is gone, and nobody else reports for it.

use std::sync::Arc;

use super::{Fleet, LINK_PATH, Link};
use crate::model::{
    dsc::{Dsc, Observed},
    id::{Name, Uid},
    link::is_outdated,
    mutation::Lane,
    object::Object,
    status::{HOST_DELETED, HOST_DOWN, HOST_OUTDATED, PhaseName, Status},
    time::Millis,
};

impl Fleet {
    /// The Dsc of an object, with `Waiting` in place of `Converged` while its host is disconnected,
    /// outdated or deleted. Only a member can tell, as it knows all nodes. Nothing is decided from
    /// it.
    pub fn shown_dsc(&self, object: &Object) -> Arc<Dsc> {
        let mut dsc = self.dsc(object.uid);
        let host = object.host().filter(|_| !object.key.is_node());
        let Some((reason, since)) = host.and_then(|it| self.absence(&it)) else { return dsc };
        for lane in [Lane::Itself, Lane::Quorum] {
            let said = Status::of_lane(&dsc, lane).filter(|it| it.phase == PhaseName::Converged);
            let (Some(said), Some(phase)) = (said, dsc.get(lane.phase_path().as_str()).cloned())
            else {
                continue;
            };
            let waiting = Status {
                phase: PhaseName::Waiting,
                reason: Some(reason.to_owned()),
                since: since.unwrap_or(said.since),
                ..said
            };
            for (path, value) in waiting.to_values(lane) {
                let mut stamp = dsc.get(path.as_str()).unwrap_or(&phase).stamp.clone();
                stamp.counter = stamp.counter.saturating_add(1);
                Arc::make_mut(&mut dsc).merge(path, Observed { value, stamp, ..phase });
            }
        }
        dsc
    }

    /// Why a node cannot report on the objects that it hosts, and since what time of day.
    fn absence(&self, host: &Name) -> Option<(&'static str, Option<Millis>)> {
        let Some(node) = self.node(host) else {
            return Some((HOST_DELETED, None));
        };
        let dsc = self.dsc(node.uid);
        let is_down = match dsc.value(LINK_PATH) {
            Some(link) => link.as_str() == Some(Link::Down.as_str()),
            // Members have no link.
            None => dsc.value(Lane::Itself.phase_path().as_str()).is_none(),
        };
        let link = dsc.get(LINK_PATH).filter(|it| !it.is_remembered());
        let since = link.map(|it| self.ahead.day(it.seen_at));
        let why =
            is_down.then_some(HOST_DOWN).or_else(|| is_outdated(&dsc).then_some(HOST_OUTDATED));
        Some((why?, since))
    }

    /// The objects whose shown Dsc depends on an object, which is none unless that is a node.
    pub(super) fn guests_of(&self, uid: Uid) -> impl Iterator<Item = Uid> {
        let node = self.object(uid).filter(|it| it.key.is_node()).map(|it| &it.key.name);
        let guests = node.into_iter().flat_map(|name| {
            self.charges_of(name).filter(|it| !it.key.is_node() && it.is_hosted_by(name))
        });
        guests.map(|it| it.uid)
    }
}
