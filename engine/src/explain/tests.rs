//! Explanations of small objects, as tables.

mod moving;

use std::{collections::BTreeMap, sync::Arc};

use super::*;
use crate::{
    model::{
        command::{Command, Op, Outcome, Proposal, Txn},
        dsc::{Dsc, HybridClock, Observed},
        id::{Name, Term},
        manifest::{Extension, Manifest, MutationSpec, PathSpec, Type},
        object::Labels,
        state::State,
    },
    store::Store,
};

const NOW: Millis = Millis::new(100_000);
const RETRIED: &str =
    "an operator, if the error lasts: fix its cause or correct Cfg; m/Start is retried";
const DISCONNECTED: &str = "an operator: check the agent and network of n1; it is disconnected, so \
                            its status may be outdated";

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn path(text: &str) -> Path {
    Path::new(text).unwrap()
}

fn manifest() -> Manifest {
    let power = PathSpec::new("/power", Type::enum_of(["ON", "OFF"]));
    let run = PathSpec::new("/run", Type::enum_of(["YES", "NO"]))
        .ttl(std::time::Duration::from_secs(10))
        .known_while("/power = ON");
    let pdu = PathSpec::input("/pdu", Type::Text);
    let on = MutationSpec::new("On")
        .context(Context::Control)
        .disruptive()
        .changes("/power", "OFF", "ON")
        .requires("@/pdu /power = ON");
    let start = MutationSpec::new("Start").changes("/run", "NO", "YES").requires("/power = ON");
    let look =
        MutationSpec::new("Look").changes("/run", crate::model::manifest::From::Unknown, "YES");
    Manifest::new("m")
        .extension(Extension::new("e").path(power).path(run).path(pdu))
        .discovers("/power")
        .discovers("/run")
        .mutation(on)
        .mutation(start)
        .mutation(look.requires("/power = ON"))
}

/// Two nodes: `pdu`, and `n1` which names it.
fn scene(cfg: &[(&str, &str)], seen: &[(&str, &str, &str)]) -> Scene {
    let mut store = Store::new();
    let mut state = State::new();
    for (at, value) in cfg {
        state.set(path(at), Value::from(*value)).unwrap();
    }
    let put = |node: &str, cfg: State| Op::Put {
        object: ObjectRef { kind: name("node"), namespace: None, name: name(node) },
        labels: Some(Labels::new()),
        owner: None,
        cfg,
    };
    let ops = vec![put("pdu", State::new()), put("n1", state)];
    apply(&mut store, Command::Declare { manifests: vec![manifest()] });
    apply(&mut store, Command::Txn(Txn { ops, ..Txn::default() }));
    let mut dsc: BTreeMap<Uid, Dsc> = BTreeMap::new();
    let mut clock = HybridClock::new(name("w"));
    for (node, at, value) in seen {
        let uid = store.node(&name(node)).unwrap().uid;
        let stamp = clock.stamp(Millis::ZERO);
        let observed = Observed { value: Some(Value::from_text(value)), stamp, seen_at: NOW };
        dsc.entry(uid).or_default().merge(path(at), observed);
    }
    Scene::new(store, dsc.into_iter().map(|(uid, dsc)| (uid, Arc::new(dsc))).collect())
}

fn apply(store: &mut Store, command: Command) {
    let index = Revision::new(store.revision().get() + 1);
    let proposal = Proposal { request: None, by: None, author: "a".to_owned(), at: NOW, command };
    let applied = store.replicate(index, Term::new(1), &proposal);
    assert!(matches!(applied.outcome, Outcome::Applied { .. }), "{applied:?}");
}

fn explain(scene: &Scene, now: Millis) -> Why {
    let object = scene.store.node(&name("n1")).unwrap();
    why(scene.subject(object), &mut Planner::new(), now)
}

/// A status of the given words, as it stands in Dsc.
fn said(phase: &str, revision: &str) -> [(&'static str, &'static str, String); 3] {
    [
        ("n1", "/engine/self/phase", phase.to_owned()),
        ("n1", "/engine/self/revision", revision.to_owned()),
        ("n1", "/engine/self/step", "m/Start".to_owned()),
    ]
}

#[test]
fn plans_say_where_who_and_what_or_what_is_missing() {
    for (cfg, seen, expected) in [
        ("/run=YES", "n1/power=ON n1/run=NO", "m/Start by self||"),
        ("/run=YES", "n1/power=ON n1/run=YES", "||"),
        ("/run=YES", "n1/power=ON", "m/Look by self||"),
        ("/power=ON /pdu=pdu", "n1/power=OFF pdu/power=ON", "m/On by quorum disruptive||"),
        (
            "/power=ON /pdu=pdu",
            "n1/power=OFF pdu/power=OFF",
            "m/On by quorum disruptive|@/pdu /power = ON|",
        ),
        ("/power=OFF", "n1/power=ON", "||nothing changes /power from ON towards OFF"),
    ] {
        let split = |text: &'static str| text.split(' ').filter_map(|part| part.split_once('='));
        let cfg: Vec<(&str, &str)> = split(cfg).collect();
        let seen: Vec<(&str, &str, &str)> = split(seen)
            .map(|(at, value)| {
                let slash = at.find('/').unwrap();
                (&at[..slash], &at[slash..], value)
            })
            .collect();
        let plan = explain(&scene(&cfg, &seen), NOW).plan;
        let steps = plan.steps.iter().map(|step| {
            let disruptive = if step.disruptive { " disruptive" } else { "" };
            format!("{} by {}{disruptive}", step.step, step.lane.as_str())
        });
        let steps = steps.collect::<Vec<_>>().join(", ");
        let blocked: Vec<&str> = plan.blocked.iter().map(|b| b.text.as_str()).collect();
        let found = format!("{steps}|{}|{}", plan.waits_for.join(", "), blocked.join(", "));
        assert_eq!(found, expected, "{cfg:?} {seen:?}");
    }
}

#[test]
fn differences_show_what_is_hidden_as_unknown_and_say_what_is_stale() {
    let asked = [("/power", "ON"), ("/run", "YES")];
    let seen = [("n1", "/power", "ON"), ("n1", "/run", "NO")];
    let line = |why: &Why| {
        let differences = why.differences.iter().map(|difference| {
            let seen = difference.seen.as_ref().map_or("?".to_owned(), ToString::to_string);
            let stale = if difference.stale { " stale" } else { "" };
            format!("{} {seen} for {}{stale}", difference.path, difference.wanted)
        });
        differences.collect::<Vec<_>>().join(", ")
    };
    let fresh = scene(&asked, &seen);
    assert_eq!(line(&explain(&fresh, NOW)), "/run NO for YES");
    let later = NOW.after_ms(10_000);
    assert_eq!(line(&explain(&fresh, later)), "/run NO for YES");
    assert_eq!(line(&explain(&fresh, later.after_ms(1))), "/run NO for YES stale");
    let up = scene(&asked, &[seen[0], seen[1], ("n1", "/link", "UP")]);
    assert_eq!(
        line(&explain(&up, later.after_ms(1))),
        "/run NO for YES",
        "its link vouches for it"
    );
    let off = scene(&asked, &[("n1", "/power", "OFF"), seen[1]]);
    assert_eq!(line(&explain(&off, NOW)), "/power OFF for ON, /run ? for YES");
}

#[test]
fn a_node_that_is_away_is_for_somebody_unless_it_is_asked_to_be() {
    let asked = [("/run", "YES")];
    let away = vec![("n1", "/power", "ON"), ("n1", "/run", "YES"), ("n1", "/link", "DOWN")];
    let led = [("n1", "/engine/quorum/phase", "Converged"), ("n1", "/engine/quorum/revision", "2")];
    let off = [away.clone(), led.to_vec()].concat();
    let back = DISCONNECTED;
    for (seen, expected) in
        [(away, back), (off, "nobody: the actual state matches the desired state")]
    {
        assert_eq!(explain(&scene(&asked, &seen), NOW).who_must_act, expected, "{seen:?}");
    }
}

#[test]
fn converged_is_shown_only_beside_the_values_that_it_rests_on() {
    let led = [("n1", "/engine/quorum/phase", "Converged"), ("n1", "/engine/quorum/revision", "2")];
    let (on, off) = (("n1", "/power", "ON"), ("n1", "/power", "OFF"));
    let (runs, stands) = (("n1", "/run", "YES"), ("n1", "/run", "NO"));
    let lacks = Some("this member has no report yet that /run has the desired value");
    for (seen, expected) in [
        (vec![on, runs], (PhaseName::Converged, None)),
        (vec![on, stands], (PhaseName::Waiting, lacks)),
        (vec![on], (PhaseName::Waiting, lacks)),
        (vec![off, runs], (PhaseName::Waiting, lacks)),
    ] {
        let scene = scene(&[("/run", "YES"), ("/pdu", "pdu")], &[&led[..], &seen].concat());
        let status = explain(&scene, NOW).status.unwrap();
        assert_eq!((status.phase, status.reason.as_deref()), expected, "{seen:?}");
    }
}

#[test]
fn converged_at_an_earlier_revision_is_not_held_against_the_present_one() {
    let led = [("n1", "/engine/quorum/phase", "Converged"), ("n1", "/engine/quorum/revision", "1")];
    let status = explain(&scene(&[("/run", "YES")], &led), NOW).status.unwrap();
    assert_eq!((status.phase, status.revision), (PhaseName::Converged, Revision::new(1)));
}

#[test]
fn a_node_without_a_status_is_sent_its_cfg_only_if_it_is_attached() {
    let seen = [("n1", "/power", "ON"), ("n1", "/run", "NO"), ("n1", "/link", "UP")];
    let acts = |seen| explain(&scene(&[("/run", "YES")], seen), NOW).who_must_act;
    assert_eq!(acts(&seen[..]), "nobody yet: the desired state is being sent to it");
    assert_eq!(
        acts(&seen[..2]),
        "an operator: check the agent and network of n1; it has not attached since the members \
         started"
    );
    let remembered = [("n1", "/power", "ON"), ("n1", "/run", "YES")];
    assert_eq!(acts(&remembered[..]), acts(&seen[..2]), "what it last reported may be outdated");
}

#[test]
fn somebody_must_act() {
    let asked = [("/run", "YES")];
    let differs = [("n1", "/power", "ON"), ("n1", "/run", "NO")];
    let owned = |seen: &[(&'static str, &'static str, &'static str)]| {
        seen.iter().map(|(n, p, v)| (*n, *p, (*v).to_owned())).collect::<Vec<_>>()
    };
    let with = |phase: &str, more: &[(&'static str, &'static str, &'static str)]| {
        [owned(&differs), said(phase, "2").to_vec(), owned(more)].concat()
    };
    for (seen, expected) in [
        (owned(&[]), "an operator: start `kraken agent` on n1; it has never connected"),
        (
            owned(&[differs[0], ("n1", "/run", "YES"), ("n1", "/link", "UP")]),
            "nobody: the actual state matches the desired state",
        ),
        (
            [owned(&differs), said("InFlight", "1").to_vec()].concat(),
            "nobody yet: revision 2 is being sent to it; its status is for revision 1",
        ),
        (with("InFlight", &[]), "module m: it is running m/Start"),
        (with("BackingOff", &[]), RETRIED),
        (with("Waiting", &[]), "nobody yet: the engine is about to evaluate it"),
        (
            with("Waiting", &[("n1", "/engine/self/waitsFor", "module m")]),
            "nobody yet: it is waiting for module m",
        ),
        (
            with(
                "Waiting",
                &[
                    ("n1", "/engine/self/waitsFor", "policy p: resume"),
                    ("n1", "/engine/self/reason", "to resume it"),
                    ("n1", "/engine/self/reasonCode", "Held"),
                ],
            ),
            "policy p: resume: to resume it",
        ),
        (
            with("Quarantined", &[]),
            "an operator: m/Start is no longer retried; fix the cause and run `kraken retry`, or \
             change the desired state",
        ),
        (
            with("Stuck", &[("n1", "/engine/self/reason", "why not")]),
            "an operator: no mutation leads to the desired state; change it, or add a module",
        ),
        (with("Converged", &[]), "nobody yet: the engine is about to handle the difference"),
        (with("Frozen", &[]), "nobody yet: it was thawed a moment ago"),
        (with("InFlight", &[("n1", "/link", "DOWN")]), DISCONNECTED),
    ] {
        let seen: Vec<(&str, &str, &str)> =
            seen.iter().map(|(n, p, v)| (*n, *p, v.as_str())).collect();
        let why = explain(&scene(&asked, &seen), NOW);
        assert_eq!(why.who_must_act, expected, "{seen:?}");
    }
    let mut frozen = scene(&asked, &differs);
    let targets = crate::model::command::Targets::All;
    apply(&mut frozen.store, Command::Freeze { targets });
    assert_eq!(
        explain(&frozen, NOW).who_must_act,
        "an operator: run `kraken thaw`; a froze it (all)"
    );
    let by = |by: &str| {
        let mut object = (**frozen.store.node(&name("n1")).unwrap()).clone();
        object.frozen.as_mut().unwrap().by = by.to_owned();
        why(frozen.subject(&object), &mut Planner::new(), NOW).who_must_act
    };
    let braked = by(&crate::model::command::engine_at(&name("m1")));
    assert!(braked.contains("m1 froze it (all) because a policy's maxFailed"), "{braked}");
    assert!(!by("ann@engine").contains("maxFailed"));
}

#[test]
fn an_object_of_an_undeclared_kind_is_explained_all_the_same() {
    let scene = scene(&[], &[]);
    let mut object = (**scene.store.node(&name("n1")).unwrap()).clone();
    object.key.kind = name("boat");
    let why = why(scene.subject(&object), &mut Planner::new(), NOW);
    assert_eq!(why.plan.blocked[0].text, "no extension declares kind boat");
    assert!(graph(scene.subject(&object), &mut Planner::new(), &[]).nodes.is_empty());
}

#[test]
fn the_graph_of_an_object_marks_its_plan() {
    let scene = scene(&[("/run", "YES")], &[("n1", "/power", "ON"), ("n1", "/run", "NO")]);
    let object = scene.store.node(&name("n1")).unwrap();
    let graph = graph(scene.subject(object), &mut Planner::new(), &[]);
    let marked: Vec<&str> = graph
        .edges
        .iter()
        .filter(|edge| edge.mark == crate::plan::graph::Mark::ToDo)
        .map(|edge| edge.mutation.as_str())
        .collect();
    assert_eq!(marked, ["m/Start"]);
}

#[test]
fn a_waiting_group_names_who_has_to_do_what() {
    use crate::model::reason::ReasonCode::{NoPlace, Scheduled, Suspended};
    for (reason, expected) in [
        (Some(NoPlace), "an operator: add a node, provider or cluster"),
        (Some(Suspended), "an operator: remove the activity"),
        (Some(Scheduled), "nobody: "),
        (None, "an operator, if the wait lasts: fix"),
    ] {
        assert!(act::for_waiting(reason).starts_with(expected), "{reason:?}");
    }
}

#[test]
fn a_status_dated_1970_names_the_clock() {
    let today = Millis::new(1_800_000_000_000);
    for (since, is_named) in [("5000", true), ("1700000000000", false)] {
        let seen = [
            ("n1", "/engine/self/phase", "Converged"),
            ("n1", "/engine/self/revision", "2"),
            ("n1", "/engine/self/since", since),
        ];
        let reason = explain(&scene(&[], &seen), today).status.unwrap().reason;
        assert_eq!(reason.is_some_and(|it| it.contains("clock of n1")), is_named, "{since}");
    }
}
