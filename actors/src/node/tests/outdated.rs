//! A member and a fake agent of an older release.

use kraken_engine::{
    fleet::sync::{
        child::{Child, Effect},
        frame::{Frame, Hello},
        levels::UPGRADABLE_LEVEL,
    },
    model::{
        id::ClusterId,
        shell::{ShellReply, ShellRequest},
        status::AGENT_OUTDATED,
        upgrade::UpgradeRequest,
    },
};

use super::*;
use crate::{shell::NEEDS_UPGRADE, wire};

/// Attaches as `n1`, answers the requests of an upgrade, and panics on anything that would change
/// the node.
async fn old_agent(parent: String) {
    let identity = Identity { node: name("n1"), role: ChildRole::Leaf, labels: Labels::new() };
    let effects =
        Child::new(identity, ClusterId::default(), Vec::new()).connected(Clock::new().wall());
    let [Effect::Send(Frame::Hello(hello))] = &effects[..] else { panic!("{effects:?}") };
    let stream = TcpStream::connect(parent).await.unwrap();
    let (mut reader, writer) = wire::split(kraken_tls::Stream::plain(stream).unwrap());
    writer.send(&Frame::Hello(Hello { level: UPGRADABLE_LEVEL, ..hello.clone() })).unwrap();
    let (welcome, _) = reader.next().await.unwrap().unwrap();
    assert!(matches!(welcome, Frame::Welcome(_)), "{welcome:?}");
    let mut beats = tokio::time::interval(Duration::from_millis(200));
    loop {
        let reply = tokio::select! {
            _ = beats.tick() => Frame::Beat(1, 0),
            frame = reader.next() => match frame.unwrap().expect("the member closed").0 {
                Frame::Shell(number, call) if matches!(call.request, ShellRequest::Upgrade(_)) => {
                    Frame::ShellReply(number, Box::new(ShellReply::Upgrade(Box::default())))
                }
                frame @ (Frame::CfgDelta(_)
                | Frame::ViewDelta(_)
                | Frame::Dispatch(_)
                | Frame::Shell(..)) => panic!("{frame:?}"),
                _ => continue,
            },
        };
        writer.send(&reply).unwrap();
    }
}

#[actix_rt::test]
async fn an_outdated_agent_accepts_only_an_upgrade_and_converges_after_it() {
    let fixture = Fixture::start().await;
    // The fake agent asks only once, and nobody can be registered before the kinds are declared.
    fixture.until("m1", "the member is registered", |_| true).await;
    let operator = async {
        fixture.until("n1", "it attaches", |n1| n1.link.as_deref() == Some("UP")).await;
        let written = fixture.merge("/lamp", "ON").await;
        let (shell, n1) = (fixture.member.shell(), name("n1"));
        let upgrade = async || shell.ask(&n1, ShellRequest::Upgrade(UpgradeRequest::Show)).await;
        // The link is up a moment before the connection takes requests.
        while upgrade().await != ShellReply::Upgrade(Box::default()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let refused = ShellReply::Unreachable(NEEDS_UPGRADE.to_owned());
        assert_eq!(shell.ask(&n1, ShellRequest::Status).await, refused);
        let read =
            fixture.member.state().read(|it| Status::of(it.seen(it.node(&name("n1"))?.uid)?));
        let status = read.await.unwrap().unwrap();
        assert_eq!(status.phase, PhaseName::Waiting);
        assert!(status.reason.is_some_and(|it| it.starts_with(AGENT_OUTDATED)));
        written
    };
    let written = tokio::select! {
        () = old_agent(fixture.parent()) => unreachable!(),
        written = timeout(BOUND, operator) => written.unwrap(),
    };
    let leaf = fixture.leaf(fixture.parent()).await;
    let n1 = fixture.until("n1", "it converges", |n1| n1.converged >= Some(written)).await;
    assert_eq!(n1.lamp.as_deref(), Some("ON"));
    leaf.stop().await;
    fixture.member.stop().await;
}
