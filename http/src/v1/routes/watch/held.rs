//! Nodes that a rollout holds. They are waiting, although nothing that they report says so.

use std::sync::Arc;

use kraken_actors::quorum::{Consistency, Quorum, read};
use kraken_engine::{
    model::{dsc::Dsc, id::Uid, inherit::HELD_BY, object::Object},
    store::{Change, Store},
};

/// The nodes that a commit holds or releases.
pub(super) fn changed(changes: &[Change]) -> impl Iterator<Item = Uid> {
    let differs = |it: &&Change| {
        it.before().and_then(|before| before.cfg.get(HELD_BY)) != it.object().cfg.get(HELD_BY)
    };
    changes.iter().filter(differs).map(|it| it.object().uid)
}

/// Names the policy in each node that is held. The copy that a node enforces lacks it.
pub(super) async fn mark(quorum: &dyn Quorum, seen: &mut [(Arc<Object>, Arc<Dsc>)]) {
    let mark = |store: &Store| {
        for (object, _) in seen {
            if let Some(policy) = store.object(object.uid).and_then(|it| it.cfg.get(HELD_BY)) {
                let mut cfg = object.cfg.clone();
                cfg.put(HELD_BY, Some(policy.clone()));
                *object = Arc::new(object.with_cfg(cfg));
            }
        }
    };
    // It fails only when the member stops, which ends the watch too.
    read(quorum, Consistency::Stale, mark).await.ok();
}
