//! A write that looks like a typo must name the number of its nodes.

use super::kit::{Fleet, name, node, state};
use crate::{
    decide::admission::{Observations, rehearse},
    model::{
        command::{Command, Op, Outcome, Refusal, Target, Txn},
        inherit,
        manifest::{Extension, Manifest, PathSpec, Type},
        object::ObjectRef,
        time::Millis,
    },
};

fn key(profile: &str) -> ObjectRef {
    ObjectRef::of_fleet("profile", name(profile))
}

fn put(profile: &str, cfg: &[(&str, &str)]) -> Op {
    Op::Put { object: key(profile), labels: None, owner: None, cfg: state(cfg) }
}

fn profile(name: &str, selector: &str) -> Op {
    put(name, &[("/selector", selector), ("/node/note", "a")])
}

fn with_role(number: usize, role: &str) -> Op {
    let labels = Some([(name("role"), role.to_owned())].into());
    Op::Put { object: node(&format!("n{number}")), labels, owner: None, cfg: state(&[]) }
}

fn matching(selector: &str) -> Target {
    Target::Matching { kind: name("node"), selector: selector.parse().unwrap() }
}

/// So many nodes with the profile `web`, and `n0` without it.
fn fleet(nodes: usize) -> Fleet {
    let mut fleet = Fleet::new();
    let power = PathSpec::input("/physState", Type::enum_of(["POWER_OFF", "POWER_ON"]));
    let power = Manifest::new("power").extension(Extension::new("power").path(power));
    fleet.try_command(Command::Declare { manifests: vec![inherit::manifest(), power] }).unwrap();
    fleet.apply_txn((1..=nodes).map(|it| with_role(it, "web")).collect());
    fleet.apply_txn(vec![with_role(0, "db"), profile("web", "role=web")]);
    fleet
}

/// The number without which the write is refused.
fn needed(fleet: &Fleet, ops: Vec<Op>, is_prune: bool) -> Option<u32> {
    let txn = Txn { ops, is_prune, ..Txn::default() };
    let is_accepted = |removes| {
        let (mut copy, command) =
            (fleet.store.clone(), Command::Txn(Txn { removes, ..txn.clone() }));
        match rehearse(&mut copy, &Observations::default(), command, Millis::ZERO).outcome {
            Outcome::Applied { .. } => true,
            Outcome::Refused(refusal) => {
                assert!(matches!(refusal, Refusal::Hazard(_)), "{refusal}");
                assert_eq!(copy.digest_of_objects(), fleet.store.digest_of_objects());
                false
            }
        }
    };
    if is_accepted(None) {
        return None;
    }
    let accepted: Vec<u32> = (0..=60).filter(|it| is_accepted(Some(*it))).collect();
    assert_eq!(accepted.len(), 1, "{accepted:?}");
    accepted.first().copied()
}

#[test]
fn a_profile_is_not_emptied_by_a_selector_or_a_prune() {
    let (fleet, delete) = (fleet(2), || Op::Delete { object: key("web"), force: false });
    let undo = Op::Undo { to: None, former: Vec::new(), rollout: None };
    for (ops, is_prune, expected) in [
        (vec![profile("web", "role=wbe")], false, Some(2)),
        (vec![Op::Now, profile("web", "role=wbe")], false, Some(2)),
        (vec![profile("web", "role=wbe"), undo], false, None),
        (vec![profile("web", "role=db")], false, None),
        (vec![profile("new", "role=wbe")], false, None),
        (vec![profile("web", "role=www"), with_role(1, "www"), with_role(2, "www")], false, None),
        (vec![delete()], false, None),
        (vec![delete()], true, Some(2)),
        (vec![profile("renamed", "role=web"), delete()], true, None),
        (vec![profile("renamed", "role=wbe"), delete()], true, Some(2)),
    ] {
        assert_eq!(needed(&fleet, ops.clone(), is_prune), expected, "{ops:?}");
    }
}

#[test]
fn a_profile_loses_three_nodes_or_a_tenth() {
    for (nodes, moved, expected) in
        [(3, 3, None), (5, 3, None), (5, 4, Some(4)), (50, 5, None), (50, 6, Some(6))]
    {
        let ops = (1..=moved).map(|it| with_role(it, "wbe")).collect();
        assert_eq!(needed(&fleet(nodes), ops, false), expected, "{moved} of {nodes}");
    }
    let (target, unset) = (matching("role"), vec![name("role")]);
    let unlabel = Op::Label { target, set: <_>::default(), unset };
    assert_eq!(needed(&fleet(5), vec![unlabel], false), Some(5));
    assert_eq!(needed(&fleet(5), vec![profile("web", "role=db")], false), Some(5));
}

#[test]
fn an_unknown_label_powers_off_nothing() {
    let mut fleet = fleet(2);
    let set = |selector| {
        let set = state(&[("/physState", "POWER_OFF")]);
        Op::Merge { target: matching(selector), set, unset: Vec::new() }
    };
    let inherit = |it| put("off", &[("/selector", it), ("/node/physState", "POWER_OFF")]);
    for (selector, expected) in
        [("role!=db", None), ("role!=bd", Some(3)), ("!kepe", Some(3)), ("role=bd", None)]
    {
        for op in [set(selector), inherit(selector)] {
            assert_eq!(needed(&fleet, vec![op.clone()], false), expected, "{op:?}");
        }
    }
    fleet.apply_txn(vec![inherit("!keep")]);
    assert_eq!(needed(&fleet, vec![inherit("!keep")], false), None, "they are off already");
}
