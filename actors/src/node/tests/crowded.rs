//! More children at once than a parent takes in.

use kraken_engine::{
    fleet::sync::{
        admission_limiter::{DEFER_MS_MAX, INSIDE_MAX},
        child::{Child, Effect},
        frame::{Frame, Refused, RefusedReason},
    },
    model::id::ClusterId,
};

use super::*;
use crate::wire::{self, FrameReader, FrameWriter};

/// How many more knock than there are places.
const MORE: usize = 32;

/// A child that says Hello and nothing more; and what it is answered.
async fn knock(parent: &str, number: usize) -> (Frame, (FrameReader, FrameWriter)) {
    let node = name(&format!("mute-{number}"));
    let identity = Identity { node, role: ChildRole::Leaf, labels: Labels::new() };
    let mut child = Child::new(identity, ClusterId::default(), Vec::new());
    let (mut reader, writer) =
        wire::split(kraken_tls::Stream::plain(TcpStream::connect(parent).await.unwrap()).unwrap());
    for effect in child.connected(Clock::new().wall()) {
        let Effect::Send(hello) = effect else { panic!("{effect:?}") };
        writer.send(&hello).unwrap();
    }
    let answer = timeout(BOUND, reader.next()).await.unwrap().unwrap().unwrap().0;
    (answer, (reader, writer))
}

#[actix_rt::test]
async fn whoever_finds_all_places_taken_is_told_when_to_come_back_and_gets_in() {
    let fixture = Fixture::start().await;
    let parent = fixture.parent();
    // Nodes can be registered once what they are was declared.
    let first = fixture.leaf(parent.clone()).await;
    fixture.until("n1", "a leaf attaches", |n1| n1.link.as_deref() == Some("UP")).await;
    first.stop().await;
    fixture.until("n1", "and goes", |n1| n1.link.as_deref() == Some("DOWN")).await;
    // All at once: one after the other, the first would lose their places on a busy machine.
    let knocks = (0..INSIDE_MAX + MORE).map(|number| knock(&parent, number));
    let (mut inside, mut deferred) = (Vec::new(), 0);
    for (answer, held) in futures_util::future::join_all(knocks).await {
        match answer {
            Frame::Refused(Refused { reason: RefusedReason::Busy(ms), .. }) => {
                assert!((1..=DEFER_MS_MAX).contains(&ms), "{ms}");
                deferred += 1;
            }
            _ => inside.push(held),
        }
    }
    assert!((1..=MORE).contains(&deferred), "{deferred}");

    // Those who live on and never come through lose their places.
    let leaf = fixture.leaf(parent).await;
    let beating = async {
        let mut tick = tokio::time::interval(Duration::from_millis(500));
        loop {
            tick.tick().await;
            for (_, writer) in &inside {
                // One whose session has ended has no place either.
                writer.send(&Frame::Beat(1, 0)).ok();
            }
        }
    };
    let attached = fixture.until("n1", "the leaf attaches", |n1| n1.link.as_deref() == Some("UP"));
    tokio::select! {
        () = beating => {}
        _ = attached => {}
    }
    let shown = (fixture.member.observer())().await;
    assert!(shown["sync"]["downlink"]["deferred"].as_u64() >= Some(deferred as u64), "{shown}");
    drop(inside);
    leaf.stop().await;
    fixture.member.stop().await;
}
