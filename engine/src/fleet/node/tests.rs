//! A node with children and a parent: the rows of the tables of `downlink` and `uplink`.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Clock, Node,
    downlink::{Action, Down, Downlink, Parent, Readmitted},
    orphaned::FIRST_REPORT_MS,
    uplink::Uplink,
};
use crate::{
    fleet::{
        order::{in_flight::Connection, router::Input},
        sync::{
            DEAD_AFTER_MS,
            admission::{Decided, not_ready},
            child::Effect,
            frame::{Admission, Below, Frame, Hello, Refused, RefusedReason, Role},
            levels::UPGRADABLE_LEVEL,
            lost::{Cause, RE_ATTACH_MS},
            reach::Reach,
            tests::kit::{NOW, catalog, hello, name, object, order, sighting, uid, welcome},
        },
        update::CfgUpdate,
    },
    model::{
        dsc::{HybridClock, Stamp},
        id::{Revision, SessionEpoch},
        link::{Link, OUTDATED_PATH},
        status::{AGENT_OUTDATED, PhaseName, Status},
        time::Millis,
    },
    plan::catalog::CATALOG_PATH,
    store::LEVEL,
};

const UP: Uplink = Uplink::Parent(None);

/// A clock that stands still.
impl Clock for HybridClock {
    fn now(&self) -> Millis {
        NOW
    }

    fn latest(&self) -> Millis {
        NOW
    }

    fn stamp(&mut self) -> Stamp {
        Self::stamp(self, NOW)
    }

    fn advance_to(&mut self, ms: u64) {
        Self::advance_to(self, ms);
    }

    fn hybrid_ms(&self) -> u64 {
        self.reading()
    }
}

/// A node that holds the Cfg of `n1`.
struct Bench {
    node: Node,
    reach: Reach<()>,
    clock: HybridClock,
}

impl Bench {
    fn new(me: &str) -> Self {
        let mut node = Node::new(name(me), Arc::new(catalog()));
        let mut clock = HybridClock::new(name(me));
        let (set, reached) = (vec![object(1, 1)], Some(Revision::new(1)));
        node.update(CfgUpdate { set, reached, ..CfgUpdate::default() }, &mut clock);
        node.changes();
        Self { node, reach: Reach::default(), clock }
    }

    fn relay() -> Self {
        let mut bench = Self::new("r1");
        bench.node.begin_relay();
        bench
    }

    fn step<R>(&mut self, step: impl FnOnce(&mut Parent<'_, ()>) -> R) -> R {
        let Self { node, reach, clock } = self;
        step(&mut Parent { node, reach, clock, changed: &mut BTreeSet::new, merged: None })
    }

    /// `n1` says Hello in a session of this number.
    fn greet(&mut self, number: u64, role: Role) -> (Downlink, Below) {
        let hello = Hello { epoch: SessionEpoch::new(number), ..hello(role) };
        let mut downlink = Downlink::new(Connection(number), NOW);
        let actions = self.step(|parent| downlink.receive(Frame::Hello(hello), parent));
        let [Action::Admit(below)] = &actions[..] else { panic!("{actions:?}") };
        (downlink, (**below).clone())
    }

    fn decide(&mut self, downlink: &mut Downlink, below: Below, decided: Decided) -> Vec<Action> {
        self.step(|parent| downlink.admitted(below, (decided, ()), parent))
    }

    fn attach(&mut self, number: u64, role: Role) -> (Downlink, Vec<Action>) {
        let (mut downlink, below) = self.greet(number, role);
        let actions = self.decide(&mut downlink, below, Ok((uid(1), welcome())));
        (downlink, actions)
    }

    fn is_welcomed_above(&mut self) {
        self.node.hear(&UP, vec![Effect::Attached(welcome())], &mut self.clock);
    }

    fn speaks_for_the_child(&self) -> bool {
        self.node.fleet.is_authoritative_for_node(&name("n1"))
    }

    fn happened(&mut self) -> Vec<String> {
        self.node.changes().happened.into_iter().map(|it| it.text).collect()
    }
}

#[test]
fn an_outdated_agent_is_not_converged_until_it_attaches_with_a_new_release() {
    let mut bench = Bench::new("m1");
    let (path, mut revision) = sighting("/engine/self/revision", "", 1);
    revision.value = Some(1_i64.into());
    let report = vec![sighting("/engine/self/phase", "Converged", 1), (path, revision)];
    bench.node.fleet.merge(uid(1), report, NOW);
    for (number, level, phase, reason) in [
        (5, UPGRADABLE_LEVEL, PhaseName::Waiting, Some(AGENT_OUTDATED)),
        (6, LEVEL, PhaseName::Converged, None),
        (7, UPGRADABLE_LEVEL, PhaseName::Waiting, Some(AGENT_OUTDATED)),
    ] {
        let (mut downlink, mut below) = bench.greet(number, Role::Leaf);
        below.hello.level = level;
        bench.decide(&mut downlink, below, Ok((uid(1), welcome())));
        let dsc = bench.node.fleet.dsc(uid(1));
        let status = Status::of(&dsc).unwrap();
        assert_eq!((status.phase, status.reason.as_deref()), (phase, reason));
        assert_eq!(Status::phase_of(&dsc), Some(phase));
        assert_eq!(dsc.value(OUTDATED_PATH).is_some(), reason.is_some());
    }
}

#[test]
fn an_agent_that_has_started_again_is_not_converged_until_it_says_so() {
    const PHASE: &str = "/engine/self/phase";
    let mut bench = Bench::new("m1");
    let report = |bench: &mut Bench, ms| {
        bench.node.fleet.merge(uid(1), vec![sighting(PHASE, "Converged", ms)], NOW);
    };
    let phase = |bench: &Bench| bench.node.fleet.seen(uid(1)).unwrap().value(PHASE).cloned();
    let attach = |bench: &mut Bench, number, first_at: Option<u64>| {
        let (mut downlink, mut below) = bench.greet(number, Role::Leaf);
        below.hello.first_at = first_at.map(Millis::new);
        bench.decide(&mut downlink, below, Ok((uid(1), welcome())));
    };
    report(&mut bench, 1);
    attach(&mut bench, 5, None);
    assert_eq!(phase(&bench), Some("Converged".into()), "it has only reconnected");
    attach(&mut bench, 7, Some(2));
    report(&mut bench, 1);
    assert_eq!(phase(&bench), Some("InFlight".into()), "the old report counts no more");
    report(&mut bench, 2);
    attach(&mut bench, 7, Some(2));
    assert_eq!(phase(&bench), Some("Converged".into()), "a repeated Hello changes nothing");
}

#[test]
fn a_status_from_before_a_session_counts_once_it_is_renewed_or_the_agent_has_had_its_time() {
    // The session begins at 5, so a status of 9 is from before the agent's clock went back.
    let cases = [(true, true), (true, false), (false, true), (false, false)];
    for (old, (is_here, is_renewed)) in [2, 9].into_iter().flat_map(|ms| cases.map(|it| (ms, it))) {
        let mut bench = Bench::new("m1");
        let tell = |bench: &mut Bench, reports: &[(&str, &str, u64)]| {
            let mut reports: Vec<_> = reports.iter().map(|it| sighting(it.0, it.1, it.2)).collect();
            for link in reports.iter_mut().filter(|it| it.0.as_str() == "/link") {
                link.1.stamp.writer = name("m2");
            }
            bench.node.merge(&name("m2"), vec![(uid(1), reports)], &mut bench.clock);
            bench.node.fleet.dsc(uid(1)).is_orphaned()
        };
        let converged = |ms| ("/engine/self/phase", "Converged", ms);
        assert!(!tell(&mut bench, &[("/link", "UP", 1), converged(old)]));
        if is_here {
            bench.attach(5, Role::Leaf);
        } else {
            tell(&mut bench, &[("/link", "UP", 5), converged(old)]);
        }
        assert!(tell(&mut bench, &[converged(old)]), "a relay may repeat the old report");
        if is_renewed {
            assert!(!tell(&mut bench, &[converged(old.max(4) + 1)]));
            continue;
        }
        for (after_ms, is_marked) in [(FIRST_REPORT_MS - 1, true), (FIRST_REPORT_MS, false)] {
            bench.node.tend_marks(NOW.after_ms(after_ms));
            assert_eq!(bench.node.fleet.dsc(uid(1)).is_orphaned(), is_marked);
        }
    }
}

#[test]
fn a_child_is_up_from_its_welcome_to_the_end_of_its_session() {
    let mut bench = Bench::new("m1");
    let (mut downlink, actions) = bench.attach(5, Role::Leaf);
    let [Action::Attached(_, None), Action::Send(Frame::Welcome(_)), Action::Offer] = actions[..]
    else {
        panic!("{actions:?}")
    };
    assert!(bench.node.fleet.is_up(uid(1)) && bench.speaks_for_the_child());
    let offered = bench.step(|parent| downlink.offer(parent));
    assert!(matches!(offered[..], [Action::Send(Frame::CfgDelta(_))]), "{offered:?}");

    assert!(bench.step(|parent| downlink.end("it has gone", parent)).is_empty());
    assert!(!bench.node.fleet.is_up(uid(1)) && !bench.speaks_for_the_child());
    assert_eq!(bench.happened(), ["n1 attached to m1", "n1 lost: it has gone"]);
}

#[test]
fn only_the_newest_session_of_a_child_counts() {
    let mut bench = Bench::new("m1");
    let (mut older, _) = bench.attach(5, Role::Leaf);
    let (_newer, actions) = bench.attach(7, Role::Leaf);
    assert!(matches!(actions[0], Action::Attached(_, Some(Connection(5)))), "{actions:?}");
    let (_late, actions) = bench.attach(6, Role::Leaf);
    assert!(matches!(actions[..], [Action::Send(Frame::Refused(_)), Action::Close(_)]));

    bench.happened();
    bench.step(|parent| older.end("a newer session has started", parent));
    assert!(bench.node.fleet.is_up(uid(1)) && bench.speaks_for_the_child());
    assert!(bench.happened().is_empty());
}

#[test]
fn only_a_heartbeat_of_an_attached_leaf_is_answered_without_the_node() {
    for (role, frame, is_alone) in [
        (Role::Leaf, Frame::Beat(1, 0), true),
        (Role::Leaf, Frame::CfgAck { seq: 1 }, false),
        (Role::Relay, Frame::Beat(1, 0), false),
    ] {
        let mut bench = Bench::new("m1");
        let (mut downlink, _) = bench.attach(5, role);
        bench.step(|parent| downlink.offer(parent));
        let answer = downlink.answer_alone(&frame, &bench.clock);
        let is_echo = |all: Vec<Action>| matches!(all[0], Action::Send(Frame::Echo(1, _)));
        assert_eq!(answer.map(is_echo), is_alone.then_some(true), "{role:?} {frame:?}");
    }
}

#[test]
fn at_its_end_a_session_hands_back_what_waits_and_loses_what_it_sent_later() {
    let mut bench = Bench::new("m1");
    let (mut downlink, _) = bench.attach(5, Role::Leaf);
    bench.step(|parent| downlink.receive(Frame::Beat(1, 0), parent));
    let down = |count| vec![Down::Order(Box::new(order(1, count)))];
    let sent = bench.step(|parent| downlink.hand_down(down(1), parent));
    assert!(matches!(sent[..], [Action::Send(Frame::Dispatch(_))]), "{sent:?}");

    let unsent = downlink.unsent(down(2));
    let Some(Action::Order(Input::HandedBack(back, Connection(5)))) = unsent else {
        panic!("{unsent:?}")
    };
    assert_eq!(back[0].attempt, order(1, 2).attempt);
    let ended = bench.step(|parent| downlink.end("", parent));
    let [Action::OrderAt(at, Input::Orphaned(_, orphans, _))] = &ended[..] else {
        panic!("{ended:?}")
    };
    assert!(*at > NOW && orphans.len() == 1);
}

#[test]
fn a_relay_speaks_for_a_child_only_in_a_session_that_has_let_it_in() {
    let mut bench = Bench::relay();
    bench.is_welcomed_above();
    let (mut downlink, below) = bench.greet(5, Role::Leaf);
    // The answer is of the session before.
    bench.node.cut_off(&UP, NOW);
    bench.is_welcomed_above();
    bench.decide(&mut downlink, below, Ok((uid(1), welcome())));
    assert!(!bench.speaks_for_the_child());

    let asked = downlink.follow_standing(&mut bench.node);
    assert!(matches!(asked[..], [Action::Readmit(_, 2)]), "{asked:?}");
    assert!(downlink.follow_standing(&mut bench.node).is_empty(), "once in a session");
    let gone = Refused { reason: RefusedReason::Gone, text: "removed".to_owned() };
    let refused = Readmitted::Refused("it was refused upstream: removed".to_owned());
    for (session, answer, expected, speaks) in [
        (1, Some(Admission::Welcome(welcome())), Readmitted::Done, false),
        (2, None, Readmitted::Again(1_000), false),
        (2, Some(Admission::Refused(not_ready(""))), Readmitted::Again(1_000), false),
        (2, Some(Admission::Refused(gone)), refused, false),
        (2, Some(Admission::Welcome(welcome())), Readmitted::Done, true),
    ] {
        assert_eq!(downlink.readmitted(session, answer, &mut bench.node), expected);
        assert_eq!(bench.speaks_for_the_child(), speaks, "{expected:?}");
    }

    assert!(downlink.awaits_readmission(2, &bench.node));
    let ended = bench.step(|parent| downlink.end("", parent));
    assert!(matches!(ended[..], [Action::TellAbove(_)]), "{ended:?}");
    assert!(!downlink.awaits_readmission(2, &bench.node), "it would stay attached above");
    downlink.readmitted(2, Some(Admission::Welcome(welcome())), &mut bench.node);
    assert!(!bench.speaks_for_the_child(), "an answer after the end of the session");
}

#[test]
fn a_relay_that_has_attached_anew_has_a_relay_below_it_do_so_too() {
    let mut bench = Bench::relay();
    bench.is_welcomed_above();
    let (mut downlink, _) = bench.attach(5, Role::Relay);
    assert!(bench.speaks_for_the_child());
    bench.node.cut_off(&UP, NOW);
    assert!(downlink.follow_standing(&mut bench.node).is_empty() && !bench.speaks_for_the_child());
    bench.is_welcomed_above();
    assert!(matches!(downlink.follow_standing(&mut bench.node)[..], [Action::Close(_)]));
}

#[test]
fn who_does_not_come_again_with_a_relay_further_below_is_lost() {
    let mut bench = Bench::new("m1");
    let (set, reached) = (vec![object(2, 1), object(3, 1)], Some(Revision::new(1)));
    bench.node.update(CfgUpdate { set, reached, ..CfgUpdate::default() }, &mut bench.clock);
    // n3 was attached to n2, which now attaches to n1.
    bench.node.fleet.say_link(uid(3), SessionEpoch::new(1), (Link::Up, name("n2")), NOW);
    let (mut downlink, _) = bench.attach(5, Role::Relay);
    let below = Below { hello: Hello { node: name("n2"), ..hello(Role::Relay) }, hops: 0 };
    bench.step(|parent| {
        downlink.receive(Frame::Below(Box::new(below.clone())), parent);
        downlink.admitted_below(below, Ok((uid(2), welcome())), parent)
    });
    for (after_ms, is_up) in [(0, true), (DEAD_AFTER_MS + RE_ATTACH_MS, false)] {
        bench.node.lose_the_overdue(&bench.reach, &BTreeSet::new(), NOW.after_ms(after_ms));
        assert_eq!(bench.node.fleet.is_up(uid(3)), is_up, "after {after_ms} ms");
    }
}

#[test]
fn the_children_of_a_lost_relay_are_marked_until_they_report_or_have_had_their_time() {
    let mut bench = Bench::new("m1");
    let (set, reached) = (vec![object(2, 1), object(3, 1)], Some(Revision::new(1)));
    bench.node.update(CfgUpdate { set, reached, ..CfgUpdate::default() }, &mut bench.clock);
    let tell = |bench: &mut Bench, node, (path, value), ms, writer| {
        let mut report = sighting(path, value, ms);
        report.1.stamp.writer = name(writer);
        bench.node.merge(&name("m2"), vec![(uid(node), vec![report])], &mut bench.clock);
        [1, 2, 3].map(|it| bench.node.fleet.dsc(uid(it)).is_orphaned())
    };
    let (up, converged) = (("/link", "UP"), ("/engine/self/phase", "Converged"));
    bench.node.set_lost(&name("m2"), false);
    // n3 is attached to n2, and that to n1.
    for (node, parent) in [(1, "m2"), (2, "n1"), (3, "n2")] {
        assert_eq!(tell(&mut bench, node, up, 1, parent), [false; 3]);
    }
    assert_eq!(tell(&mut bench, 1, up, 2, "m2"), [true; 3], "a new session, and no status");
    assert_eq!(tell(&mut bench, 1, converged, 1, "n1"), [false, true, true]);
    assert_eq!(tell(&mut bench, 2, ("/level", "1"), 1, "n2"), [false, true, true]);
    assert_eq!(tell(&mut bench, 2, converged, 1, "n2"), [false, false, true]);
    for (after_ms, is_marked) in [(2 * (DEAD_AFTER_MS + RE_ATTACH_MS), true), (60_000, false)] {
        bench.node.lose_the_overdue(&bench.reach, &BTreeSet::new(), NOW.after_ms(after_ms));
        assert_eq!(bench.node.fleet.dsc(uid(3)).is_orphaned(), is_marked);
    }
}

#[test]
fn the_statuses_below_a_relay_are_repeated_after_its_new_link() {
    let mut bench = Bench::new("m1");
    let (set, reached) = (vec![object(2, 1), object(3, 1)], Some(Revision::new(1)));
    bench.node.update(CfgUpdate { set, reached, ..CfgUpdate::default() }, &mut bench.clock);
    bench.node.set_attached(&name("n3"), true);
    for (node, parent, epoch) in [(2, "n1", 1), (3, "n2", 1), (2, "n1", 2)] {
        let mut link = sighting("/link", "UP", epoch);
        link.1.stamp.writer = name(parent);
        bench.node.merge(&name("n1"), vec![(uid(node), vec![link])], &mut bench.clock);
    }
    bench.node.changes();
    for (after_ms, count) in [(0, 0), (1_000, 1), (2_000, 0)] {
        bench.node.lose_the_overdue(&bench.reach, &BTreeSet::new(), NOW.after_ms(after_ms));
        let told = bench.node.changes().outgoing;
        assert_eq!(told.len(), count, "after {after_ms} ms");
        assert!(told.iter().all(|it| (it.0, it.1.as_str()) == (uid(3), "/engine/self/phase")));
    }
}

#[test]
fn a_member_is_lost_when_it_leaves_and_not_with_the_member_that_reported_its_link() {
    // n2 is this member. n3 has reported the links of n1 and n2, and leaves before n1 does.
    let (mut bench, members) = (Bench::new("n2"), BTreeSet::from(["n1", "n2", "n3"].map(name)));
    let (set, reached) = (vec![object(2, 1), object(3, 1)], Some(Revision::new(1)));
    bench.node.update(CfgUpdate { set, reached, ..CfgUpdate::default() }, &mut bench.clock);
    let (mut n1, _) = bench.attach(5, Role::Member);
    for node in [1, 2] {
        bench.node.fleet.say_link(uid(node), SessionEpoch::new(9), (Link::Up, name("n3")), NOW);
    }
    let links = |bench: &mut Bench| {
        let later = NOW.after_ms(DEAD_AFTER_MS + RE_ATTACH_MS);
        bench.node.lose_the_overdue(&bench.reach, &members, later);
        [1, 2].map(|it| bench.node.fleet.is_up(uid(it)))
    };
    bench.node.orphans.wait(name("n3"), Cause::Member, NOW);
    assert_eq!(links(&mut bench), [true, true]);
    bench.step(|parent| n1.end("it has gone", parent));
    assert_eq!(links(&mut bench), [false, true]);
}

#[test]
fn a_member_tells_another_of_links_that_it_has_only_heard_of() {
    let Bench { mut node, .. } = Bench::new("m1");
    node.fleet.say_link(uid(1), SessionEpoch::new(1), (Link::Up, name("r1")), NOW);
    assert_eq!(node.fleet.outgoing(Some(&name("m2"))).len(), 1);
    assert!(node.fleet.outgoing(None).is_empty(), "a relay does not tell its parent");
}

#[test]
fn what_a_member_that_is_gone_has_told_of_links_at_its_relays_is_told_to_the_others() {
    let mut bench = Bench::new("m1");
    let (mut member, _) = bench.attach(5, Role::Member);
    bench.node.fleet.set_object(object(2, 1));
    bench.node.fleet.say_link(uid(2), SessionEpoch::new(1), (Link::Up, name("r1")), NOW);
    bench.node.changes();
    bench.step(|parent| member.end("it has gone", parent));
    let paths = bench.node.changes().outgoing.into_iter().collect();
    let told = bench.node.fleet.outgoing_at(&paths, Some(&name("m2")));
    assert!(told.iter().any(|(of, _)| *of == uid(2)), "{told:?}");
}

#[test]
fn a_leaf_that_is_told_cfg_says_by_which_declarations_it_decides() {
    let Bench { mut node, mut clock, .. } = Bench::new("n1");
    assert!(node.hear(&UP, vec![Effect::SetCfg(vec![object(1, 2)])], &mut clock).is_empty());
    let changes = node.changes();
    assert_eq!((changes.objects, changes.published), (vec![uid(1)], vec![uid(1)]));
    assert!(changes.outgoing.iter().any(|(_, path)| path.as_str() == CATALOG_PATH));
    assert_eq!(node.fleet.dsc(uid(1)).value(CATALOG_PATH), Some(&catalog().word().into()));
}
