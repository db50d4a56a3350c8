//! Effects: their basis, their size and their bytes. The other tests of the store all write through
//! them, and compare the follower with the leader.

use super::*;
use crate::model::command::{Target, Targets};

fn proposal(command: Command) -> Proposal {
    Proposal { request: None, by: None, author: "ann".to_owned(), at: Millis::new(9), command }
}

fn txn(ops: Vec<Op>) -> Proposal {
    proposal(Command::Txn(Txn { ops, ..Txn::default() }))
}

/// A fleet whose nodes have a path `/text`.
fn fleet(nodes: usize) -> Fleet {
    let mut fleet = Fleet::new();
    let text = Extension::new("texts").path(PathSpec::input("/text", Type::Text));
    fleet.declare(Manifest::new("texts").extension(text)).unwrap();
    fleet.apply_txn((0..nodes).map(|it| Fleet::put(&format!("n{it}"), &[])).collect());
    fleet
}

fn bytes(store: &Store) -> Vec<u8> {
    rmp_serde::to_vec_named(store).unwrap()
}

#[test]
fn an_effect_applies_only_after_its_predecessor_and_in_its_term() {
    let Fleet { mut store, term, .. } = fleet(0);
    let (mut leader, mut other) = (store.clone(), store.clone());
    let put = |store: &mut Store, index, name| {
        store.prepare(Revision::new(index), term, &txn(vec![Fleet::put(name, &[])])).effect
    };
    let (first, second) = (put(&mut leader, 10, "a"), put(&mut leader, 11, "b"));
    let before = bytes(&store);
    assert_eq!(store.apply(term, &second), Err(ApplyError::Outdated));
    assert_eq!(store.apply(Term::new(term.get() + 1), &first), Err(ApplyError::Outdated));
    assert_eq!(bytes(&store), before);
    let mut replaced = store.clone();
    replaced.apply(term, &put(&mut other, 12, "c")).unwrap();
    for effect in [&first, &second] {
        assert_eq!(replaced.apply(term, effect), Err(ApplyError::Outdated));
        store.apply(term, effect).unwrap();
    }
    assert_eq!(store.apply(term, &second), Err(ApplyError::Outdated));
    assert_eq!(bytes(&store), bytes(&leader));
}

#[test]
fn a_write_to_many_objects_has_each_value_once() {
    let (nodes, text) = (1_000, "x".repeat(100_000));
    let Fleet { store, term, .. } = fleet(nodes);
    let size = |write| store.clone().prepare(Revision::new(10), term, &write).bytes.len();
    let target = Target::Matching { kind: name("node"), selector: "!absent".parse().unwrap() };
    let merge = Op::Merge { target, set: state(&[("/text", &text)]), unset: Vec::new() };
    assert!(size(txn(vec![merge])) < text.len() + 20 * nodes);
    assert!(size(proposal(Command::Freeze { targets: Targets::All })) < 20 * nodes);
    assert!(size(txn(vec![Fleet::put("n0", &[("/text", "x")])])) < 300);
}

#[test]
fn a_write_whose_effect_is_too_large_is_refused_and_changes_nothing() {
    let Fleet { store, term, .. } = fleet(1);
    let write = |count: usize| {
        let text = |it: usize| format!("{it:02}{}", "x".repeat((1 << 20) - 2));
        let put = |it| Fleet::put(&format!("n{it}"), &[("/text", &text(it))]);
        let mut leader = store.clone();
        let prepared = leader.prepare(Revision::new(10), term, &txn((0..count).map(put).collect()));
        let mut follower = store.clone();
        follower.apply(term, &prepared.effect).unwrap();
        assert!(bytes(&follower) == bytes(&leader));
        (prepared.applied.outcome, leader)
    };
    let most = (EFFECT_BYTES_MAX >> 20) - 1;
    assert_eq!(write(most).1.size(), most);
    let (outcome, leader) = write(most + 1);
    assert!(matches!(outcome, Outcome::Refused(Refusal::Limit { .. })));
    assert!(leader.objects().eq(store.objects()) && leader.find(&node("n1")).is_none());
}

#[test]
fn an_effect_that_does_not_fit_is_an_error() {
    let Fleet { mut store, term, .. } = fleet(1);
    let (before, write) = (store.clone(), txn(vec![Fleet::put("n0", &[("/text", "x")])]));
    let applied = store.admit(Revision::new(10), term, &write);
    let effect = Effect::between(&before, &store, Revision::new(10), &write, &applied);
    assert!(matches!(fleet(0).store.apply(term, &effect), Err(ApplyError::Mismatch(_))));
}

#[test]
fn no_damage_to_an_effect_causes_a_panic() {
    let Fleet { store, term, .. } = fleet(2);
    let write = proposal(Command::Freeze { targets: Targets::All });
    let whole = store.clone().prepare(Revision::new(10), term, &write).bytes;
    let mut refused = 0;
    for (at, bit) in (0..whole.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut damaged = whole.clone();
        damaged[at] ^= 1 << bit;
        let effect = Effect::decode(&damaged).map_err(ApplyError::from);
        refused += usize::from(effect.and_then(|it| store.clone().apply(term, &it)).is_err());
    }
    assert!(refused > 0);
}

/// Logs hold these bytes, and members of neighbouring releases exchange them.
#[test]
fn effects_have_these_bytes() {
    let Fleet { mut store, term, .. } = fleet(1);
    let request = Some(RequestId("r".into()));
    let writes = [
        Proposal { request, ..txn(vec![Fleet::put("n1", &[("/text", "x")])]) },
        txn(vec![Fleet::merge("n1", &[], &["/text"])]),
        proposal(Command::Freeze { targets: Targets::All }),
        txn(vec![Op::Delete { object: node("n1"), force: true }]),
    ];
    let encode = |(write, index): (&Proposal, u64)| {
        store.prepare(Revision::new(index), term, write).bytes.escape_ascii().to_string()
    };
    let lines: Vec<String> = writes.iter().zip(10..).map(encode).collect();
    let lines = lines.join("\n");
    assert!(lines == include_str!("effects.txt").trim_end(), "\n{lines}\n");
}
