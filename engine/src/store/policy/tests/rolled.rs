//! Rollouts: canary stages, pauses, the brake, and a change of leader in the middle.

use super::kit::{SWITCH_MS, Yard, key};
use crate::{
    model::{status::PhaseName, value::Value},
    store::policy::Stand,
};

fn stage(yard: &Yard) -> Option<(usize, Stand)> {
    yard.position("p").map(|position| (position.stage, position.stand))
}

#[test]
fn stages_go_so_far_then_bake_or_pause() {
    let mut yard = Yard::new(20);
    yard.policy("p", &[("/canary", "1 pause, 10% 5m, 50%".into())]).unwrap();
    yard.ask("b");
    yard.run(SWITCH_MS - 1);
    assert_eq!((yard.order.len(), stage(&yard)), (1, Some((1, Stand::Open))));
    yard.run(600_000);
    assert_eq!((yard.with("b"), stage(&yard)), (1, Some((1, Stand::Paused))));
    let waits = yard.status(if yard.order == ["n0"] { "n1" } else { "n0" });
    assert_eq!(waits.waits_for.as_deref(), Some("policy p: resume"));
    let reason = "stage 1 of 3 is done and the rollout is paused; to resume it: kraken set \
        policy/p resume=1";
    assert_eq!(waits.reason.as_deref(), Some(reason));
    yard.set(key("policy", "p"), "/resume", 1);
    yard.run(SWITCH_MS);
    assert_eq!((yard.with("b"), stage(&yard)), (2, Some((2, Stand::Baking))));
    yard.run(5 * 60_000 - 1);
    assert_eq!((yard.order.len(), stage(&yard)), (2, Some((2, Stand::Baking))));
    yard.run(SWITCH_MS);
    assert_eq!((yard.order.len(), stage(&yard)), (10, Some((3, Stand::Open))));
    yard.run(2 * SWITCH_MS);
    assert_eq!((yard.with("b"), stage(&yard)), (20, Some((4, Stand::Open))));
    assert_eq!(yard.refused, [""; 0]);
}

#[test]
fn what_has_arrived_before_its_intent_was_counted_holds_no_place() {
    for cfg in [("/canary", Value::from("1 1m")), ("/maxInFlight", 1.into())] {
        let mut yard = Yard::new(3);
        yard.policy("p", &[cfg]).unwrap();
        yard.late_ms = SWITCH_MS + 1_000;
        yard.ask("b");
        yard.run(20 * 60_000);
        assert_eq!(yard.with("b"), 3);
    }
}

#[test]
fn what_waits_says_of_each_stage_that_it_has_come_to() {
    let mut yard = Yard::new(10);
    yard.policy("p", &[("/canary", "1 1m, 2".into())]).unwrap();
    yard.ask("b");
    let mut said = Vec::new();
    for _ in 0..16 {
        yard.run(SWITCH_MS / 2);
        let waiting = (0..10).map(|number| yard.status(&format!("n{number}")));
        said.extend(waiting.filter(|status| status.phase == PhaseName::Waiting).map(|status| {
            let reason = status.reason.unwrap_or_default();
            reason.split(';').next().unwrap_or_default().to_owned()
        }));
    }
    said.dedup();
    let stages = [
        "stage 1 of 2 has reached its limit of 1",
        "stage 1 of 2 is done and bakes",
        "stage 2 of 2 has reached its limit of 2",
    ];
    assert_eq!(said, stages);
}

#[test]
fn a_canary_that_is_lost_while_it_bakes_has_to_bake_again() {
    let mut yard = Yard::new(4);
    yard.policy("p", &[("/canary", "1 5m".into())]).unwrap();
    yard.ask("b");
    yard.run(4 * 60_000);
    assert_eq!((yard.with("b"), stage(&yard)), (1, Some((1, Stand::Baking))));
    let canary = yard.order[0].clone();
    yard.see(&canary, "/link", Some("DOWN"));
    yard.run(60 * 60_000);
    assert_eq!((yard.with("b"), stage(&yard)), (1, Some((1, Stand::Open))));
    yard.see(&canary, "/link", Some("UP"));
    yard.run(4 * 60_000);
    assert_eq!((yard.with("b"), stage(&yard)), (1, Some((1, Stand::Baking))));
    yard.run(2 * 60_000);
    assert_eq!(yard.with("b"), 4);
}

#[test]
fn a_later_change_starts_at_the_first_stage() {
    let mut yard = Yard::new(10);
    yard.policy("p", &[("/canary", "1 pause".into())]).unwrap();
    yard.ask("b");
    yard.run(2 * SWITCH_MS);
    yard.set(key("policy", "p"), "/resume", 1);
    yard.run(2 * SWITCH_MS);
    assert_eq!(yard.with("b"), 10);
    let seed = yard.position("p").unwrap().seed;
    yard.ask("c");
    yard.run(600_000);
    assert_eq!((yard.with("c"), stage(&yard)), (1, Some((1, Stand::Paused))));
    assert_ne!(yard.position("p").unwrap().seed, seed);
    yard.set(key("policy", "p"), "/resume", 2);
    yard.run(2 * SWITCH_MS);
    assert_eq!(yard.with("c"), 10);
}

#[test]
fn too_many_failures_freeze_what_the_policy_covers_once() {
    let mut yard = Yard::new(20);
    let limits = [
        ("/selector", "rack".into()),
        ("/maxInFlight", Value::Int(2)),
        ("/maxFailed", Value::Int(1)),
    ];
    yard.policy("p", &limits).unwrap();
    yard.broken = (0..20).map(|number| yard.uid(&format!("n{number}"))).collect();
    yard.ask("b");
    yard.run(600_000);
    assert_eq!(yard.store.freezes().len(), 1);
    assert_eq!(yard.in_phase(PhaseName::Frozen), 20);
    assert!((2..=3).contains(&yard.order.len()), "{:?}", yard.order);
    let frozen = "policy p: 2 have failed, more than 1; its objects are frozen";
    assert_eq!(yard.told.iter().filter(|text| *text == frozen).count(), 1, "{:?}", yard.told);
    // Thawed, it goes on until one more has failed.
    yard.thaw();
    let before = yard.order.len();
    yard.run(SWITCH_MS - 1);
    assert_eq!(yard.store.freezes().len(), 0, "the failures that were braked for are known");
    assert!(yard.order.len() > before);
    yard.run(600_000);
    assert_eq!(yard.store.freezes().len(), 1);
}

#[test]
fn a_node_that_goes_on_trying_in_vain_counts_as_failed() {
    for (phase, failures, is_frozen) in [
        (PhaseName::BackingOff, 4, false),
        (PhaseName::BackingOff, 5, true),
        (PhaseName::InFlight, 9, true),
        (PhaseName::Quarantined, 1, true),
        (PhaseName::Converged, 0, false),
    ] {
        let mut yard = Yard::new(4);
        let limits = [("/selector", "rack".into()), ("/maxFailed", Value::Int(0))];
        yard.policy("p", &limits).unwrap();
        yard.see("n0", "/serve", Some("NO"));
        yard.set(key("node", "n0"), "/serve", "YES");
        yard.ask("b");
        yard.run(2 * SWITCH_MS);
        assert_eq!((yard.with("b"), yard.store.freezes().len()), (4, 0));
        yard.says("n0", phase, failures);
        yard.run(SWITCH_MS);
        assert_eq!(yard.store.freezes().len(), usize::from(is_frozen), "{phase} {failures}");
    }
}

/// A leader dies at every half second of a rollout: each node is disrupted once, none is left.
#[test]
fn a_rollout_is_resumed_exactly_once_whenever_its_leader_dies() {
    for at in (0..60_000).step_by(500) {
        let mut yard = Yard::new(8);
        let limits = [("/canary", "1 5s, 50% 5s".into()), ("/maxInFlight", Value::Int(2))];
        yard.policy("p", &limits).unwrap();
        yard.ask("b");
        yard.run(at);
        let stage = yard.position("p").map_or(0, |position| position.stage);
        yard.fail_over();
        yard.settle();
        let resumed = yard.position("p").map_or(0, |position| position.stage);
        assert!(resumed == stage.max(1) || resumed == stage + 1, "at {at}: {stage} to {resumed}");
        for _ in 0..20 {
            yard.run(20_000);
            yard.sweep();
        }
        let mut order = yard.order.clone();
        order.sort();
        order.dedup();
        assert_eq!((order.len(), yard.order.len()), (8, 8), "at {at}: {:?}", yard.order);
        assert_eq!((yard.with("b"), yard.most_open <= 2), (8, true), "at {at}");
    }
}

#[test]
fn a_pause_outlives_its_leader() {
    let mut yard = Yard::new(8);
    yard.policy("p", &[("/canary", "2 pause".into())]).unwrap();
    yard.ask("b");
    yard.run(60_000);
    for _ in 0..3 {
        yard.fail_over();
        yard.run(60_000);
        assert_eq!((yard.with("b"), stage(&yard)), (2, Some((1, Stand::Paused))));
    }
    yard.set(key("policy", "p"), "/resume", 7);
    yard.fail_over();
    yard.run(60_000);
    assert_eq!((yard.with("b"), yard.order.len()), (8, 8));
}
