//! Children and parents of older releases.

use std::sync::Arc;

use super::kit::{
    CLUSTER, NOW, authority, catalog, hello, identity, name, object, order, sighting, uid, welcome,
};
use crate::{
    fleet::{
        order::Said,
        sync::{
            STAMP_AHEAD_MS_MAX,
            child::{self, Child},
            frame::{Admission, Below, DscDelta, Frame, Hello, RefusedReason, Role, Welcome},
            levels::UPGRADABLE_LEVEL,
            parent::{Authority, Effect, Session},
            views::Sights,
        },
    },
    model::{id::Revision, time::Millis},
    plan::singleton::QuorumContacts,
    store::{LEVEL, LEVEL_MIN},
};

fn old(role: Role) -> Hello {
    Hello { level: UPGRADABLE_LEVEL, revision: Revision::new(1), ..hello(role) }
}

fn receive(session: &mut Session, frame: Frame) -> Vec<Effect> {
    let mut contacts = QuorumContacts::default();
    contacts.hear(NOW, Revision::new(1), Revision::new(1));
    session.receive(frame, Authority { contacts, ..authority(&catalog()) }, NOW)
}

fn welcomed(hello: Hello) -> Session {
    let mut session = Session::new(NOW);
    receive(&mut session, Frame::Hello(hello));
    assert_eq!(session.accept(welcome(), NOW), [Effect::Send(Frame::Welcome(welcome()))]);
    session.declare(&Arc::new(catalog()));
    session
}

fn report(seq: u64, ordinal: u32) -> Frame {
    let changes = vec![(uid(ordinal), vec![sighting("/level", "1", 1)])];
    Frame::DscDelta(DscDelta { seq, afresh: false, dropped: 0, changes, events: Vec::new() })
}

#[test]
fn an_outdated_child_gets_no_cfg_views_lease_or_orders_and_its_reports_are_accepted() {
    for role in [Role::Leaf, Role::Relay] {
        let mut session = welcomed(old(role));
        assert!(receive(&mut session, report(1, 1)).is_empty());
        let offered = session.offer(Revision::new(1), vec![object(1, 1)]);
        assert_eq!(offered, [Effect::Send(Frame::Ping)]);
        assert!(session.answers_alone(&Frame::Beat(1, 0)).is_none(), "a report waits");
        let expected = [
            Effect::Merge(uid(1), vec![sighting("/level", "1", 1)]),
            Effect::Send(Frame::DscAck { seq: 1 }),
            Effect::Send(Frame::Echo(1, None)),
        ];
        assert_eq!(receive(&mut session, Frame::Beat(1, 0))[..3], expected);
        assert!(session.offer(Revision::new(2), vec![object(1, 2)]).is_empty());
        assert!(session.offer(Revision::new(3), Vec::new()).is_empty(), "nor a deletion");
        assert!(session.offer_views(Sights::new()).is_empty());
        let declined = Said::Declined("the agent of n1 needs an upgrade".to_owned());
        assert_eq!(session.dispatch(&order(1, 1), &catalog(), NOW), Err(declined));
        let of_another = receive(&mut session, report(2, 2));
        assert_eq!(of_another, [Effect::Send(Frame::DscAck { seq: 2 })]);
        assert!(session.is_attached() && session.is_settled());
    }
}

#[test]
fn an_outdated_child_that_does_not_use_its_cached_cfg_is_disconnected() {
    for (revision, stays) in [(1, false), (0, true)] {
        let mut session = welcomed(Hello { revision: Revision::new(revision), ..old(Role::Leaf) });
        session.offer(Revision::new(1), vec![object(1, 1)]);
        receive(&mut session, Frame::Beat(1, 0));
        assert_eq!(session.is_attached(), stays, "{revision}");
    }
}

#[test]
fn a_child_that_cannot_be_upgraded_is_refused() {
    for (role, level) in [(Role::Leaf, 0), (Role::Relay, 3), (Role::Member, LEVEL_MIN - 1)] {
        let effects = receive(&mut Session::new(NOW), Frame::Hello(Hello { level, ..hello(role) }));
        let [Effect::Send(Frame::Refused(refused)), Effect::Close(_)] = &effects[..] else {
            panic!("{effects:?}")
        };
        assert!(refused.reason == RefusedReason::Version && refused.text.contains("too old"));
    }
}

#[test]
fn a_relay_is_refused_the_children_that_would_wait_for_cfg_in_vain() {
    let long_ago = Millis::new(NOW.get() - STAMP_AHEAD_MS_MAX - 1);
    for (relay, level, first_at, expected) in [
        (LEVEL, 3, None, Some(RefusedReason::Version)),
        (LEVEL, UPGRADABLE_LEVEL, Some(NOW), None),
        (UPGRADABLE_LEVEL, UPGRADABLE_LEVEL, Some(NOW), Some(RefusedReason::NotReady)),
        (UPGRADABLE_LEVEL, UPGRADABLE_LEVEL, Some(long_ago), None),
        (UPGRADABLE_LEVEL, UPGRADABLE_LEVEL, None, None),
    ] {
        let mut session = welcomed(Hello { level: relay, ..hello(Role::Relay) });
        let hello = Hello { node: name("n2"), level, first_at, ..hello(Role::Leaf) };
        let effects = receive(&mut session, Frame::Below(Box::new(Below { hello, hops: 0 })));
        let reason = match &effects[..] {
            [Effect::Arrives(_)] => None,
            [Effect::Send(Frame::Admitted(it))] => match &it.answer {
                Admission::Refused(refused) => Some(refused.reason),
                Admission::Welcome(_) => panic!("{it:?}"),
            },
            _ => panic!("{effects:?}"),
        };
        assert_eq!(reason, expected, "{relay} {level} {first_at:?}");
    }
}

#[test]
fn a_child_leaves_a_parent_that_is_too_old_and_keeps_its_cfg() {
    let mut child = Child::new(identity(), CLUSTER, vec![object(1, 1)]);
    child.connected(NOW);
    let effects = child.receive(Frame::Welcome(Welcome { level: 0, ..welcome() }), NOW);
    assert!(matches!(&effects[..], [child::Effect::Close(why)] if why.contains("keeps its Cfg")));
    assert_eq!(child.kept().unwrap().objects, [object(1, 1)]);
}
