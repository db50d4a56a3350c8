//! What roles let a caller see and write.

use serde_json::json;

use super::{
    kit::{Fleet, name, node, posts, state},
    security::{enrolment, user},
};
use crate::{
    model::{
        command::{Command, Condition, Op, Precondition, Refusal, Target, Targets, Txn},
        manifest::{Extension, Manifest, PathSpec, Type},
        object::{ObjectRef, OnDelete},
        security::{Authority, By, Class, Operation},
        time::Millis,
    },
    store::{may_open, policy},
};

impl Fleet {
    pub(super) fn txn_as(&mut self, by: &By, ops: Vec<Op>) -> Result<(), Refusal> {
        self.ask_as(by, Command::Txn(Txn { ops, ..Txn::default() }))
    }
}

fn put(kind: &'static str, called: &str, team: &str, cfg: &[(&str, &str)]) -> Op {
    let (object, labels) =
        (ObjectRef::of_fleet(kind, name(called)), [(name("team"), team.to_owned())]);
    Op::Put { object, labels: Some(labels.into()), owner: None, cfg: state(cfg) }
}

fn label(object: &str, label: &str, value: &str) -> Op {
    Op::Label {
        target: Fleet::one(object),
        set: [(name(label), value.to_owned())].into(),
        unset: Vec::new(),
    }
}

fn own(object: &str, owner: Option<&str>) -> Op {
    Op::Own { object: node(object), owner: owner.map(node), on_delete: OnDelete::Cascade }
}

fn delete(object: &str) -> Op {
    Op::Delete { object: node(object), force: true }
}

/// `ann` has the team a; `ops` is an operator, who may run code in that team.
fn teams() -> Fleet {
    let mut fleet = Fleet::secured();
    let paths =
        ["/execs/*/apply", "/execs/*/state", "/execs/*/secrets/*", "/execs/*/env/*", "/ipv4/mac"];
    let paths = paths.map(|path| PathSpec::input(path, Type::Text)).into_iter();
    let paths =
        paths.chain([PathSpec::input("/script", Type::Text).code().doc("Ours.").remedy("none")]);
    fleet
        .declare(
            Manifest::new("more").extension(paths.fold(Extension::new("more"), Extension::path)),
        )
        .unwrap();
    fleet.declare(posts(10)).unwrap();
    fleet.declare(policy::manifest()).unwrap();
    let mut ops: Vec<Op> = ["a1", "a2", "a3", "m1"].map(|it| put("node", it, "a", &[])).into();
    ops.extend(["b1", "b2"].map(|it| put("node", it, "b", &[])));
    ops.extend([
        put("app", "b", "b", &[]),
        put("policy", "slow", "b", &[("/selector", "tier=db")]),
    ]);
    ops.extend([own("b2", Some("a2")), own("a3", Some("b1")), label("a2", "env", "prod")]);
    ops.push(Fleet::merge(
        "a3",
        &[("/execs/x/secrets/PW", "b.db"), ("/execs/x/env/secret", "other")],
        &[],
    ));
    fleet.apply_txn(ops);
    fleet.freeze(Targets::Selector("env=prod".parse().unwrap())).unwrap();
    for (node, class, key) in [("m1", Class::Member, 1), ("b2", Class::Leaf, 2)] {
        fleet
            .secure(Operation::Enrol(enrolment(
                node,
                class,
                key,
                Authority::Local { replaces: None },
            )))
            .unwrap();
    }
    let (read, write) = (["read", "delete", "freeze"], ["create", "update", "run"]);
    let write = json!({ "verbs": write, "selector": "team=a", "except": ["/place"] });
    let uses = json!({ "verbs": ["use"], "secrets": ["a.*"] });
    fleet.give("ann", json!([{ "verbs": read, "selector": "team=a" }, write, uses]));
    let run = json!({ "verbs": ["run"], "selector": "team=a" });
    fleet.give("ops", json!([{ "verbs": ["read", "create", "update", "delete"] }, run]));
    fleet
}

#[test]
fn a_write_needs_a_verb_for_all_that_follows_from_it() {
    let set = |node, path, value| vec![Fleet::merge(node, &[(path, value)], &[])];
    let fleet = teams();
    for (who, ops, refusal) in [
        ("ann", set("a1", "/note", "x"), ""),
        ("ann", set("a1", "/place", "x"), "may not update /place of node a1"),
        ("ann", set("b1", "/note", "x"), "there is no node b1"),
        ("ann", set("a1", "/execs/x/apply", "x"), ""),
        ("ann", set("m1", "/execs/x/apply", "x"), "on a member only an admin may"),
        ("ann", set("a1", "/ipv4/mac", "x"), "without manage"),
        ("ann", set("a1", "/execs/x/secrets/PW", "a.db"), ""),
        ("ann", set("a1", "/execs/x/secrets/PW", "b.db"), "may not use the secret b.db"),
        ("ann", set("a3", "/execs/y/apply", "x"), "may not use the secret b.db"),
        ("ann", vec![label("a1", "colour", "red")], ""),
        ("ann", vec![label("a1", "team", "b")], "may not update /labels/team"),
        ("ann", vec![label("a2", "env", "test")], "may not thaw node a2"),
        ("ann", vec![label("a1", "tier", "db")], "without update on a hidden object"),
        ("ann", vec![put("app", "new", "a", &[])], ""),
        ("ann", vec![put("app", "b", "a", &[])], "already exists"),
        ("ann", vec![put("app", "b", "b", &[])], "may not create app b"),
        ("ann", vec![put("node", "m4", "a", &[])], "may not create node m4"),
        ("ann", vec![put("policy", "halt", "a", &[])], "may not create policy halt"),
        ("ann", vec![put("post", "p", "a", &[("/host", "a1")])], ""),
        ("ann", vec![put("post", "p", "a", &[("/host", "b1")])], "without read on a node b1"),
        ("ann", vec![own("a1", Some("b1"))], "there is no node b1"),
        ("ann", vec![own("a3", None)], "without update on a hidden object"),
        ("ann", vec![delete("a1")], ""),
        ("ann", vec![delete("a2")], "may not change a hidden object"),
        ("ann", vec![delete("m1")], "without manage"),
        ("ops", set("b1", "/execs/x/state", "x"), ""),
        ("ops", set("b1", "/execs/x/apply", "x"), "without the verb run"),
        ("ops", set("b1", "/script", "x"), "/script of node b1 without the verb run"),
        ("ops", vec![label("b1", "team", "a")], "so that they could run it"),
        ("ops", vec![delete("b2"), put("node", "b2", "a", &[])], "may not create node b2"),
    ] {
        let answer = Fleet { store: fleet.store.clone(), ..fleet }.txn_as(&user(who), ops.clone());
        let said = answer.err().map_or_default(|refusal| refusal.to_string());
        assert!(said.contains(refusal) && said.is_empty() == refusal.is_empty(), "{ops:?}: {said}");
    }
}

#[test]
fn a_freeze_needs_its_verb_for_all_that_it_can_reach() {
    let (mut fleet, selector) = (teams(), |text: &str| Targets::Selector(text.parse().unwrap()));
    let named = |node| Targets::Names(vec![name(node)]);
    for (targets, may) in [
        (selector("team=a,x"), true),
        (named("a1"), true),
        (selector("x"), false),
        (named("b1"), false),
        (Targets::All, false),
    ] {
        assert_eq!(fleet.ask_as(&user("ann"), Command::Freeze { targets }).is_ok(), may);
    }
    let thawed = fleet.ask_as(&user("ann"), Command::Thaw { targets: named("a3") });
    assert_eq!(thawed, Err(Refusal::NotFrozen("a3".to_owned())), "it lists no freezes of others");
}

#[test]
fn sentences_lose_the_names_of_hidden_objects() {
    let store = teams().store;
    let seen = store.seen_by(store.security().view(&user("ann"), Millis::ZERO).unwrap());
    assert_eq!(
        seen.redact("a1 waits for node/b1, b[1-2] and policy slow. /x/b1 é"),
        "a1 waits for hidden, hidden and policy hidden. /x/b1 é"
    );
}

#[test]
fn a_node_opens_the_secrets_that_its_paths_name_but_not_that_of_its_bmc() {
    let mut fleet = Fleet { store: <_>::default(), ..Fleet::new() };
    let cfg = [("/power/secret", "bmc"), ("/files/x/secret", "db"), ("/env/secret", "word")];
    let paths = ["/power/secret", "/files/*/secret", "/env/*"]
        .map(|path| PathSpec::input(path, Type::Text));
    fleet
        .declare(
            Manifest::new("base")
                .extension(paths.into_iter().fold(Extension::new("all"), Extension::path)),
        )
        .unwrap();
    fleet.apply_txn(vec![Fleet::put("n1", &cfg)]);
    let (catalog, object) = (fleet.store.catalog(), fleet.store.find(&node("n1")).unwrap());
    assert_eq!(
        cfg.map(|(_, secret)| may_open(catalog, object, &name("n1"), secret)),
        [false, true, false]
    );
    assert!(may_open(catalog, object, &name("gateway"), "bmc"));
}

mod properties {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    fn txn() -> impl Strategy<Value = Txn> {
        let nodes = || select(&["a1", "h1", "h2", "none"][..]);
        let op = (0..6, nodes(), nodes(), select(&["a", "b"][..])).prop_map(
            |(which, one, other, team)| match which {
                0 => Fleet::merge(one, &[("/note", other)], &[]),
                1 => label(one, "team", team),
                2 => own(one, Some(other)),
                3 => delete(one),
                4 => put("post", "p", team, &[("/host", one)]),
                _ => {
                    let target =
                        Target::Matching { kind: name("node"), selector: "team".parse().unwrap() };
                    Op::Merge { target, set: state(&[("/note", one)]), unset: Vec::new() }
                }
            },
        );
        let holds = (nodes(), select(vec![Condition::Exists, Condition::Absent]));
        let holds = holds.prop_map(|(object, is)| Precondition { object: node(object), is });
        (vec(holds, 0..2), vec(op, 1..3)).prop_map(|(preconditions, ops)| Txn {
            preconditions,
            ops,
            ..Txn::default()
        })
    }

    #[test]
    fn a_tenant_is_answered_the_same_whether_or_not_hidden_objects_exist() {
        let (mut without, mut with) = (teams(), teams());
        without.apply_txn(Vec::new());
        with.apply_txn(["h1", "h2"].map(|it| put("node", it, "b", &[])).into());
        proptest!(|(txn in txn())| {
            let ask = |fleet: &Fleet| {
                let mut fleet = Fleet { store: fleet.store.clone(), ..*fleet };
                (fleet.ask_as(&user("ann"), Command::Txn(txn.clone())), fleet.store)
            };
            let (answer, after) = ask(&with);
            prop_assert_eq!(answer, ask(&without).0);
            for hidden in ["h1", "h2", "b1"].map(node) {
                prop_assert_eq!(after.find(&hidden), with.store.find(&hidden));
            }
        });
    }
}
