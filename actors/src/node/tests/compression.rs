//! A member compresses frames that are large.

use kraken_engine::{
    fleet::sync::{
        self,
        child::{Child, Effect},
        frame::Frame,
    },
    model::id::ClusterId,
};

use super::*;
use crate::wire;

/// The size of the first Cfg that a new child receives: on the wire, and plain.
async fn first_cfg(parent: &str) -> (u64, u64) {
    let labels = (0..8).map(|it| (format!("l{it}").parse().unwrap(), "x".repeat(200))).collect();
    let identity = Identity { node: name("n2"), role: ChildRole::Leaf, labels };
    let effects =
        Child::new(identity, ClusterId::default(), Vec::new()).connected(Clock::new().wall());
    let [Effect::Send(Frame::Hello(hello))] = &effects[..] else { panic!("{effects:?}") };
    let stream = TcpStream::connect(parent).await.unwrap();
    let (mut reader, writer) = wire::split(kraken_tls::Stream::plain(stream).unwrap());
    writer.send(&Frame::Hello(hello.clone())).unwrap();
    loop {
        let (frame, size) = timeout(BOUND, reader.next()).await.unwrap().unwrap().unwrap();
        if matches!(&frame, Frame::CfgDelta(it) if !it.objects.is_empty()) {
            return (size - 4, sync::encode(&frame).unwrap().len() as u64);
        }
    }
}

#[actix_rt::test]
async fn cfg_is_compressed() {
    let fixture = Fixture::start().await;
    let leaf = fixture.leaf(fixture.parent()).await;
    fixture.until("n1", "a leaf attaches", |n1| n1.link.as_deref() == Some("UP")).await;
    let (sent, plain) = first_cfg(&fixture.parent()).await;
    assert!(sent < plain / 2, "{sent} of {plain}");
    leaf.stop().await;
    fixture.member.stop().await;
}
