//! Has the node look after those whose parent is gone (`engine::fleet::sync::lost`).

use std::{collections::BTreeSet, time::Duration};

use kraken_engine::fleet::sync::lost::LOOK_MS;
use tokio::time::sleep;

use super::{AdmissionPolicy, DownlinkOptions};

/// Does so until the node stops.
pub(super) async fn look_after(options: DownlinkOptions) {
    let pause = || sleep(Duration::from_millis(LOOK_MS));
    while options.stop.run_until_cancelled(pause()).await.is_some() {
        options.state.note_awake();
        let members = match &options.admission {
            AdmissionPolicy::Quorum(quorum) => {
                quorum.status().members.into_iter().map(|one| one.name).collect()
            }
            AdmissionPolicy::Above(_) => BTreeSet::new(),
        };
        let connections = options.orders.connections().clone();
        let looked = options.state.change(move |node, clock| {
            connections.with_children(|reach| node.lose_the_overdue(reach, &members, clock.now()));
        });
        // Fails only when the node stops.
        looked.await.ok();
    }
}
