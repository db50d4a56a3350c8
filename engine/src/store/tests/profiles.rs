//! Profiles are stored once, and staged rollouts hold nodes as their policy says.

use std::{collections::BTreeMap, sync::Arc};

use super::kit::{Fleet, name, node, state};
use crate::{
    decide::staging::{Checked, DueCheck, Facts, decide},
    model::{
        command::{Command, Op, Txn},
        dsc::{Dsc, Observed, Stamp},
        inherit,
        manifest::{Manifest, PathSpec, Type},
        mutation::Lane,
        object::{Object, ObjectRef},
        path::Path,
        resource,
        security::By,
        shared_values::PackedTxn,
        staging::Advance,
        time::Millis,
        value::Value,
    },
    store::{LEVEL, policy},
};

fn put(kind: &'static str, object: &str, cfg: &[(&str, &str)]) -> Op {
    Op::Put {
        object: ObjectRef::of_fleet(kind, name(object)),
        labels: None,
        owner: None,
        cfg: state(cfg),
    }
}

fn profile(content: &str) -> Op {
    put("profile", "p", &[("/node/files/f/content", content)])
}

fn fleet(nodes: usize) -> Fleet {
    fleet_at(LEVEL, nodes)
}

fn fleet_at(level: u32, nodes: usize) -> Fleet {
    let mut fleet = Fleet::at_level(level);
    let files = resource::extension("files")
        .path(PathSpec::input("/files/*/content", Type::Text))
        .path(PathSpec::input("/files/*/template", Type::Text));
    let manifests = vec![
        inherit::manifest(),
        policy::manifest(),
        Manifest::new("file")
            .extension(files)
            .extension(resource::ResourceType::new("files").explicit_state().batch().extension()),
    ];
    fleet.try_command(Command::Declare { manifests }).unwrap();
    fleet.apply_txn((1..=nodes).map(|n| put("node", &format!("n{n}"), &[])).collect());
    fleet
}

/// Replaces the store by its snapshot, and returns the size of that.
fn reload(fleet: &mut Fleet) -> usize {
    let (bytes, digest) =
        (rmp_serde::to_vec_named(&fleet.store).unwrap(), fleet.store.digest_of_objects());
    fleet.store = rmp_serde::from_slice(&bytes).unwrap();
    assert_eq!(fleet.store.digest_of_objects(), digest);
    bytes.len()
}

fn enforced(fleet: &Fleet) -> String {
    let nodes = fleet.store.of_kind("node").map(|it| fleet.store.enforced(it));
    nodes.map(|it| it.cfg.text("/files/f/content").unwrap().to_owned()).collect()
}

#[test]
fn large_values_are_stored_once() {
    let mut fleet = fleet(100);
    for letter in ["a", "b", "c"] {
        fleet.apply_txn(vec![profile(&letter.repeat(100_000))]);
    }
    let large = "x".repeat(100_000);
    let ops = (1..=100).map(|n| put("node", &format!("n{n}"), &[("/files/g/content", &large)]));
    let command = PackedTxn::pack(Txn { ops: ops.collect(), ..Txn::default() });
    let entry = rmp_serde::to_vec_named(&command).unwrap();
    fleet.try_command(rmp_serde::from_slice(&entry).unwrap()).unwrap();
    assert!(entry.len() < 120_000 && reload(&mut fleet) < 350_000);
    let [one, other] =
        ["n1", "n2"].map(|it| fleet.store.effective(fleet.store.find(&node(it)).unwrap()));
    assert!(Arc::ptr_eq(one.cfg.base().unwrap(), other.cfg.base().unwrap()));
    assert_eq!(other.cfg.text("/files/g/content"), Some(&*large));
}

#[test]
fn each_node_has_the_context_of_its_own_template_and_labels() {
    let mut fleet = fleet(0);
    let with = |name: &str, cfg: &[(&str, &str)]| Op::Put {
        object: node(name),
        labels: Some(
            [("rack", name), ("role", "web")]
                .map(|it| (super::kit::name(it.0), it.1.to_owned()))
                .into(),
        ),
        owner: None,
        cfg: state(cfg),
    };
    fleet.apply_txn(vec![
        put("profile", "p", &[("/node/files/f/template", "{{ node.labels.rack }}")]),
        with("n1", &[]),
        with("n2", &[("/files/g/content", "own")]),
        with("n3", &[("/files/f/template", "{{ node.labels.role }}")]),
        with("n4", &[("/files/f/content", "own")]),
    ]);
    let context = |name| {
        let node = fleet.store.effective(fleet.store.find(&node(name)).unwrap());
        node.cfg.texts("/files/f/context").collect::<String>()
    };
    assert_eq!(["n1", "n2", "n3", "n4"].map(context), ["rack=n1", "rack=n2", "role=web", ""]);
}

#[test]
fn a_node_that_registers_into_a_conflict_joins_without_that_resource() {
    let mut fleet = fleet(0);
    fleet.apply_txn(vec![profile("a"), put("profile", "q", &[("/node/files/f/content", "b")])]);
    let ops = vec![put("node", "n1", &[])];
    assert!(fleet.txn(ops.clone()).unwrap_err().to_string().contains("profiles p and q"));
    let note = Some(inherit::REGISTRATION_NOTE.to_owned());
    let noted = Command::Txn(Txn { ops: ops.clone(), note, ..Txn::default() });
    assert!(fleet.try_command(noted).is_err(), "anybody can write that note");
    fleet.txn_as(&By::engine(&name("m1")), ops).unwrap();
    let cfg = &fleet.store.enforced(fleet.store.find(&node("n1")).unwrap()).cfg;
    assert!(cfg.text(inherit::CONFLICT).is_some() && !resource::exists(cfg, "/files/"));
    fleet.apply_txn(vec![profile("b")]);
    assert_eq!((enforced(&fleet), fleet.cfg("n1").get(inherit::CONFLICT)), ("b".into(), None));
}

/// Advances until nothing moves. Nodes report `c` converged, `f` failed, `i` in flight, or nothing.
/// One with `b` is converged while it is held, and then broken by the change.
fn roll(fleet: &mut Fleet, reports: &str, hour: u64) -> String {
    let report = |(node, report): (&Arc<Object>, char)| {
        let phases = [('c', "Converged"), ('f', "Stuck"), ('i', "InFlight")];
        let values = [
            ("phase", phases.iter().find(|it| it.0 == report)?.1.into()),
            ("revision", Value::count(node.revision.get())),
            ("since", Value::count(node.revision.get())),
        ];
        let mut dsc = Dsc::new();
        for (key, value) in values {
            let stamp = Stamp { ms: 1, counter: 0, writer: name("n") };
            let path = Path::constant(&format!("/engine/{}/{key}", Lane::Itself.as_str()));
            dsc.merge(path, Observed { value: Some(value), stamp, seen_at: Millis::new(1) });
        }
        Some((node.uid, Arc::new(dsc)))
    };
    let (mut checks, now) = (BTreeMap::new(), Millis::new(hour * 3_600_000));
    loop {
        reload(fleet);
        let nodes = fleet.store.of_kind("node").zip(reports.chars()).map(|(node, it)| match it {
            'b' if fleet.store.staging().held.contains_key(&node.uid) => (node, 'c'),
            'b' => (node, 'f'),
            _ => (node, it),
        });
        let seen = nodes.filter_map(report).collect();
        let facts = Facts {
            store: &fleet.store,
            seen: &seen,
            checks: &checks,
            now,
            watched_since: Millis::ZERO,
        };
        // No resource differs at the end of a bake.
        let mut answers = BTreeMap::new();
        let answer = |it: &DueCheck| {
            (
                it.key,
                Checked { revision: it.revision, result: Ok(()), comparison: Some((now, None)) },
            )
        };
        match decide(facts, |it| answers.extend(it.checks().map(answer))) {
            Some(step) => drop(fleet.try_command(Command::Advance(Box::new(step))).unwrap()),
            None if answers == checks => return enforced(fleet),
            None => {}
        }
        checks = answers;
    }
}

fn staged(limits: &[(&str, &str)]) -> Fleet {
    let mut fleet = fleet(4);
    fleet.apply_txn(vec![profile("0")]);
    fleet.apply_txn(vec![
        put("policy", "all", &[limits, &[("/scope", "all")]].concat()),
        profile("1"),
    ]);
    fleet
}

#[test]
fn a_policy_limits_which_nodes_have_a_change() {
    let tolerant = [("/canary", "1"), ("/maxFailed", "25%"), ("/maxInFlight", "25%")];
    for (limits, reports, first, later) in [
        (&[("/canary", "1")][..], "cccc", "1111", "1111"),
        (&[("/canary", "1")], "bccc", "1000", "1000"),
        (&[("/canary", "1")], "fbcc", "0100", "0100"),
        (&[("/canary", "1")], "-icc", "0100", "0100"),
        (&[("/canary", "1 1h, 75% pause")], "cccc", "1000", "1110"),
        (&[("/maxInFlight", "50%")], "ciii", "1110", "1110"),
        (&[("/windows", "daily 01:00-03:00 UTC")], "cccc", "0000", "1111"),
        (&tolerant, "bccc", "1000", "1000"),
        (&tolerant, "fccc", "1111", "1111"),
        (&tolerant, "cbbc", "1110", "1110"),
        (&tolerant, "cffc", "1101", "1111"),
        (&tolerant, "cfff", "1100", "1110"),
    ] {
        let mut fleet = staged(limits);
        assert_eq!(
            [0, 2].map(|hour| roll(&mut fleet, reports, hour)),
            [first, later],
            "{limits:?} {reports}"
        );
    }
}

#[test]
fn a_correction_reaches_the_failed_node_alone_and_at_once() {
    let mut fleet = staged(&[("/canary", "1"), ("/windows", "daily 00:00-01:00 UTC")]);
    assert_eq!(roll(&mut fleet, "bccc", 0), "1000");
    fleet.apply_txn(vec![put("node", "n3", &[("/files/other/content", "x")])]);
    assert_eq!(roll(&mut fleet, "fccc", 0), "1000", "an unrelated write restarts nothing");
    fleet.apply_txn(vec![profile("2")]);
    assert_eq!(roll(&mut fleet, "ffff", 5), "2000");
    let undo = fleet.store.undo_rollout(fleet.store.staging_policy(&name("all")).unwrap().uid);
    fleet.try_command(Command::Txn(undo.unwrap())).unwrap();
    assert_eq!(roll(&mut fleet, "fccc", 5), "0000");
    assert_eq!(fleet.store.staging().held.len(), 1, "the unrelated write waits for its window");
    assert_eq!(roll(&mut fleet, "cccc", 24), "0000");
    assert!(fleet.store.staging().held.is_empty());
    assert_eq!(fleet.cfg("n3").text("/files/other/content"), Some("x"));
}

#[test]
fn a_held_node_forgets_its_failures_only_if_it_is_retried() {
    let mut fleet = staged(&[("/canary", "1")]);
    let generation =
        |fleet: &Fleet| fleet.store.enforced(fleet.store.find(&node("n4")).unwrap()).generation;
    let before = generation(&fleet);
    fleet.apply_txn(vec![profile("2")]);
    assert_eq!(generation(&fleet), before);
    let targets = crate::model::command::Targets::Names(vec![name("n4")]);
    fleet.try_command(Command::Retry { targets }).unwrap();
    let retried = generation(&fleet);
    assert_eq!(roll(&mut fleet, "cccc", 0), "2222");
    assert!(before < retried && retried < generation(&fleet));
}

#[test]
fn a_decision_from_before_a_write_releases_nothing() {
    let mut fleet = staged(&[]);
    let release = fleet.store.of_kind("node").map(|it| it.uid).collect();
    let stale = Advance { sequence: fleet.store.staging().sequence, release, ..Advance::default() };
    fleet.apply_txn(vec![profile("2")]);
    fleet.try_command(Command::Advance(Box::new(stale))).unwrap();
    assert_eq!(enforced(&fleet), "0000");
}

#[test]
fn a_rollout_from_level_3_goes_on_and_releases_nobody_early() {
    for (canary, reports, expected) in [
        ("1 pause", "cccc", "1000"),
        ("1", "bccc", "1000"),
        ("1 1h", "cccc", "1000"),
        ("1", "ccc-", "1110"),
    ] {
        let mut fleet = fleet_at(3, 4);
        fleet.apply_txn(vec![profile("0")]);
        let policy = put("policy", "all", &[("/scope", "all"), ("/canary", canary)]);
        fleet.apply_txn(vec![policy, profile("1")]);
        assert_eq!(roll(&mut fleet, reports, 0), expected, "{canary}");
        fleet.try_command(Command::Raise { level: LEVEL }).unwrap();
        assert_eq!(roll(&mut fleet, reports, 2), expected, "{canary}");
        fleet.try_command(Command::Pause { policy: name("all"), is_paused: false }).unwrap();
        assert_eq!(roll(&mut fleet, "cccc", 4), "1111", "{canary}");
    }
}

#[test]
fn a_member_that_starts_from_a_snapshot_counts_decisions_as_the_others_do() {
    let sequence = |reloads: bool| {
        let mut fleet = fleet(1);
        fleet.apply_txn(vec![put("policy", "all", &[("/scope", "all")])]);
        if reloads {
            reload(&mut fleet);
        }
        let step = Advance { sequence: fleet.store.staging().sequence, ..Advance::default() };
        fleet.try_command(Command::Advance(Box::new(step))).unwrap();
        fleet.apply_txn(vec![profile("0")]);
        fleet.store.staging().sequence
    };
    assert_eq!(sequence(true), sequence(false));
}
