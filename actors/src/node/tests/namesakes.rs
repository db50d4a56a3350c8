//! Two machines that were given one name: the one that is attached goes on, and the other is told.

use kraken_engine::{
    fleet::Fleet,
    model::{dsc::Observed, installation::INSTALLATION_PATH, namesake::namesake_of},
};

use super::{hosted::eventually, *};

/// What is held of `n1`, once it is attached and has said where it is installed.
async fn attached(state: &StateHandle) -> (Observed, Value) {
    let read = |fleet: &Fleet| {
        let dsc = fleet.dsc(fleet.node(&name("n1"))?.uid);
        let link = dsc.get("/link").filter(|link| link.value == Some("UP".into()))?;
        Some((link.clone(), dsc.value(INSTALLATION_PATH)?.clone()))
    };
    eventually(state, "n1 is attached", async || state.read(read).await).await
}

/// Waits until a leaf has dialled so often, none of which was of use to it.
async fn dials_in_vain(leaf: &Node, times: u64) {
    let Side::Leaf(uplink) = &leaf.handles.side else { panic!("it is no leaf") };
    let mut look = tokio::time::interval(Duration::from_millis(20));
    let dials = async {
        loop {
            look.tick().await;
            let seen = uplink.observe().unwrap();
            assert!(!seen.attached, "{seen:?}");
            if seen.connections >= times {
                return;
            }
        }
    };
    timeout(BOUND, dials).await.unwrap();
}

#[actix_rt::test]
async fn who_has_a_name_keeps_it_and_the_clash_is_told() {
    let fixture = Fixture::start().await;
    let first = fixture.leaf(fixture.parent()).await;
    let state = fixture.member.state();
    let before = attached(state).await;

    let elsewhere = tempfile::tempdir().unwrap();
    let role = Role::Leaf { parents: vec![Parent::at(fixture.parent())] };
    let second = node("n1", role, elsewhere.path()).await;
    let told = |fleet: &Fleet| {
        let dsc = fleet.dsc(fleet.node(&name("n1"))?.uid);
        namesake_of(&dsc, Clock::new().steady()).map(str::to_owned)
    };
    let clash = eventually(state, "it is told", async || state.read(told).await).await;
    assert!(clash.contains("two machines use the name n1"), "{clash}");
    dials_in_vain(&second, 3).await;
    let after = attached(state).await;
    assert_eq!((&after.0.stamp, &after.1), (&before.0.stamp, &before.1), "it is the same session");
    let revision = fixture.merge("/lamp", "ON").await;
    fixture.until("n1", "it does what is asked", |n1| n1.converged >= Some(revision)).await;

    // One that restarts is not taken for another, and nobody takes its name meanwhile.
    first.stop().await;
    fixture.until("n1", "it is lost", |n1| n1.link.as_deref() == Some("DOWN")).await;
    let again = fixture.leaf(fixture.parent()).await;
    assert_eq!(attached(state).await.1, before.1);
    second.stop().await;
    again.stop().await;
    fixture.member.stop().await;
}

#[actix_rt::test]
async fn a_name_is_had_once_behind_all_parents() {
    let fixture = Fixture::start().await;
    let sync = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let role = Role::Relay { parents: vec![Parent::at(fixture.parent())], sync };
    let relay = node("r1", role, fixture.folder.path()).await;
    fixture.until("r1", "the relay attaches", |r1| r1.link.as_deref() == Some("UP")).await;
    let (state, relayed) = (fixture.member.state(), relay.sync_addr().unwrap().to_string());
    // Where the first one is attached, and where the second one asks.
    for (first, second) in [
        (fixture.parent(), relayed.clone()),
        (relayed.clone(), fixture.parent()),
        (relayed.clone(), relayed),
    ] {
        let first = fixture.leaf(first).await;
        let before = attached(state).await;
        let elsewhere = tempfile::tempdir().unwrap();
        let role = Role::Leaf { parents: vec![Parent::at(second)] };
        let second = node("n1", role, elsewhere.path()).await;
        dials_in_vain(&second, 3).await;
        assert_eq!(attached(state).await.0.stamp, before.0.stamp);
        second.stop().await;
        first.stop().await;
        fixture.until("n1", "it is lost", |n1| n1.link.as_deref() == Some("DOWN")).await;
    }
    relay.stop().await;
    fixture.member.stop().await;
}
