//! Looks for a parent that has a leader, while the child stays with one that has none.
//!
//! A member that was removed gets no changes, nor does a member or relay that is cut off. The child
//! leaves it only for a better parent, so a lost quorum moves nobody.

use std::{future::pending, net::IpAddr, time::Duration};

use futures_util::future::BoxFuture;
use kraken_engine::fleet::sync::{frame::Frame, parents::Dials};
use kraken_tls::Tls;
use tokio::time::{sleep, timeout};

use crate::wire;

/// How long a parent may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// A search, which ends when it is dropped. The default one finds nothing.
#[derive(Default)]
pub(super) struct Search(Option<BoxFuture<'static, String>>);

impl Search {
    pub(super) fn start(dials: &Dials, tls: Tls, from: Option<IpAddr>) -> Self {
        let (others, pauses) = (dials.others(), dials.search_pauses());
        Self(Some(Box::pin(async move {
            for pause_ms in pauses {
                sleep(Duration::from_millis(pause_ms)).await;
                for address in &others {
                    if timeout(ANSWER_WITHIN, ask(address, &tls, from)).await == Ok(Some(true)) {
                        return address.clone();
                    }
                }
            }
            pending().await
        })))
    }

    /// Waits for the address of a parent that has a leader. Cancel safe.
    pub(super) async fn found(&mut self) -> String {
        let Some(search) = &mut self.0 else { return pending().await };
        let address = search.await;
        self.0 = None;
        address
    }
}

/// Whether a parent has a leader.
async fn ask(address: &str, tls: &Tls, from: Option<IpAddr>) -> Option<bool> {
    let (mut reader, writer) = wire::split(tls.probe(address, from).await.ok()?);
    writer.send(&Frame::AskLeader).ok()?;
    let (answer, _) = reader.next().await.ok()??;
    Some(answer == Frame::HasLeader(true))
}
