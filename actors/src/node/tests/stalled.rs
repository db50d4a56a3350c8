//! A node whose state keeps its thread for longer than a session may be silent.

use std::{sync::mpsc::sync_channel, time::Duration};

use actix_rt::{Arbiter, System};
use kraken_engine::{
    fleet::{
        Fleet,
        sync::{DEAD_AFTER_MS, STALLED_AFTER_MS, parents::Parent},
    },
    model::event::{EventKind, Happening},
};
use tokio::{runtime::Runtime, sync::oneshot, time::sleep};

use super::{Fixture, Role, name, node};

const STALL: Duration = Duration::from_millis(2 * DEAD_AFTER_MS);

#[test]
fn a_session_outlasts_a_stall_at_either_end() {
    System::with_tokio_rt(|| Runtime::new().unwrap()).block_on(async {
        let fixture = Fixture::start().await;
        let (parents, folder) =
            (vec![Parent::at(fixture.parent())], fixture.folder.path().to_owned());
        let (starts, started) = oneshot::channel();
        let elsewhere = Arbiter::with_tokio_rt(|| Runtime::new().unwrap());
        elsewhere.spawn_fn(move || {
            actix_rt::spawn(async move {
                let leaf = node("n1", Role::Leaf { parents }, &folder).await;
                assert!(starts.send(leaf.state().clone()).is_ok());
                std::future::pending::<()>().await;
            });
        });
        let (member, leaf) = (fixture.member.state(), started.await.unwrap());
        fixture.until("n1", "it is attached", |n1| n1.link.as_deref() == Some("UP")).await;
        let session = |fleet: &Fleet| {
            fleet.dsc(fleet.node(&name("n1")).unwrap().uid).get("/link").unwrap().stamp.clone()
        };
        let first = member.read(session).await.unwrap();
        for (state, lamp) in [(member, "ON"), (&leaf, "OFF")] {
            let (_silent, nothing) = sync_channel::<()>(0);
            state.ask(move |_| nothing.recv_timeout(STALL)).await.unwrap().unwrap_err();
            fixture.merge("/lamp", lamp).await;
            fixture.until("n1", "it is switched", |n1| n1.lamp.as_deref() == Some(lamp)).await;
            assert_eq!(member.read(session).await.unwrap(), first);
        }
        // The leaf sends a report that the member cannot acknowledge meanwhile.
        let (_silent, nothing) = sync_channel::<()>(0);
        let reporter = leaf.clone();
        let report = async move {
            sleep(Duration::from_secs(1)).await;
            let (kind, text) = (EventKind::Link, "during the stall".to_owned());
            reporter
                .record(Happening { kind, uid: None, revision: None, attempt: None, text })
                .await;
        };
        elsewhere.spawn(report);
        let long = Duration::from_millis(STALLED_AFTER_MS + DEAD_AFTER_MS);
        member.ask(move |_| nothing.recv_timeout(long)).await.unwrap().unwrap_err();
        fixture.merge("/lamp", "ON").await;
        fixture.until("n1", "it is switched", |n1| n1.lamp.as_deref() == Some("ON")).await;
        assert_eq!(member.read(session).await.unwrap(), first);
        elsewhere.stop();
        fixture.member.stop().await;
    });
}
