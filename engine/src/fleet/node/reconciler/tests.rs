//! Member `n9` and the leaf `n1`, on which the quorum's lane has `/level` set.

use std::{collections::BTreeSet, sync::Arc};

use super::{Action, OrderUpdate, Reconciler, Situation, Way};
use crate::{
    decide::machine::ACKNOWLEDGE_MS,
    fleet::{
        Fleet,
        order::{Answer, Holds, Recall, Said, router::Input},
        route::Seen,
        sync::tests::kit::{NOW, catalog, name, object, sighting, uid},
    },
    model::{
        attempt::Attempted,
        command::Command,
        id::{AttemptId, SessionEpoch, Term},
        link::Link,
        path::Path,
        time::Millis,
    },
};

const TERM: Term = Term::new(3);

struct Bench {
    fleet: Fleet,
    reconciler: Reconciler,
    now: Millis,
}

impl Bench {
    fn leader() -> Self {
        let mut fleet = Fleet::new(name("n9"), Arc::new(catalog()));
        let mut leaf = (*object(1, 1)).clone();
        leaf.cfg.set(Path::new("/power").unwrap(), "1".into()).unwrap();
        fleet.set_object(Arc::new(leaf));
        let seen = [("/level", "0"), ("/power", "0"), ("/modules/level/state", "RUN")];
        fleet.merge(uid(1), seen.map(|(at, value)| sighting(at, value, NOW.get())).into(), NOW);
        fleet.set_link(uid(1), SessionEpoch::new(1), Link::Up, NOW);
        let mut bench = Self { fleet, reconciler: Reconciler::new(name("n9"), NOW), now: NOW };
        assert_eq!(bench.step(|it, at| it.lead(Some(TERM), at)), [Action::Revisit(uid(1))]);
        bench
    }

    fn step(
        &mut self,
        step: impl FnOnce(&mut Reconciler, &Situation<'_, Seen<'_>>) -> Vec<Action>,
    ) -> Vec<Action> {
        let (fleet, members) = (&self.fleet, BTreeSet::new());
        let standing = Seen::new(fleet, &members);
        let now = self.now.into();
        step(&mut self.reconciler, &Situation { fleet, standing, now, hybrid_ms: 0 })
    }

    /// Looks at the leaf: the attempt that is decided, and its way.
    fn dispatch(&mut self) -> Option<(AttemptId, Way)> {
        self.step(|it, at| it.look([uid(1)], at)).into_iter().find_map(|action| {
            let Action::Dispatch(_, dispatch, way) = action else { return None };
            Some((dispatch.attempt, way))
        })
    }
}

fn recall(attempt: &AttemptId, asks: Option<Term>) -> Action {
    let recall = Recall { to: name("n1"), attempt: attempt.clone(), asks };
    Action::Route(Input::Recall(recall, Some(name("n1"))))
}

#[test]
fn an_order_is_recalled_and_nothing_more_decided_once_the_term_is_over() {
    let mut bench = Bench::leader();
    let (attempt, way) = bench.dispatch().unwrap();
    assert!(matches!(&way, Way::Order(order, _) if order.term == TERM), "{way:?}");
    assert_eq!(bench.step(|it, at| it.lead(None, at))[0], recall(&attempt, None));
    assert_eq!((bench.dispatch(), bench.reconciler.object_of(&attempt)), (None, None));
}

#[test]
fn nothing_is_sent_to_a_node_that_is_not_attached() {
    let mut bench = Bench::leader();
    bench.fleet.set_link(uid(1), SessionEpoch::new(1), Link::Down, NOW);
    assert_eq!(bench.dispatch().unwrap().1, Way::Nowhere);
}

#[test]
fn a_node_is_asked_for_what_it_has_acknowledged_and_does_not_hold() {
    let mut bench = Bench::leader();
    let (attempt, _) = bench.dispatch().unwrap();
    let nothing = || OrderUpdate::Holds(Holds { node: name("n1"), attempts: Vec::new() });
    assert_eq!(bench.step(|it, at| it.update(vec![nothing()], at)), []);
    let answer = Answer { node: name("n1"), attempt: attempt.clone(), said: Said::Acknowledged };
    let asked = bench.step(|it, at| it.update(vec![OrderUpdate::Answer(answer), nothing()], at));
    assert!(asked.contains(&recall(&attempt, Some(TERM))), "{asked:?}");
}

#[test]
fn what_is_not_acknowledged_is_sent_again_to_a_leaf_and_asked_of_a_member() {
    for is_member in [false, true] {
        let mut bench = Bench::leader();
        if is_member {
            bench.fleet.set_lost(&name("n1"), false);
        }
        let (attempt, _) = bench.dispatch().unwrap();
        bench.now = NOW.after_ms(ACKNOWLEDGE_MS);
        let again = bench.step(|it, at| it.look([uid(1)], at));
        let is_sent = again.iter().any(|it| matches!(it, Action::Dispatch(_, _, Way::Order(..))));
        let is_asked = again.contains(&recall(&attempt, Some(TERM)));
        assert_eq!((is_sent, is_asked), (!is_member, is_member), "{again:?}");
    }
}

#[test]
fn intents_that_open_for_nobody_are_closed_in_one_proposal() {
    let attempts: Vec<_> = (1..=3).map(|count| AttemptId::derive(&name("m1"), 1, count)).collect();
    let reports = [Attempted::IntentOpened, Attempted::IntentOpened, Attempted::Succeeded];
    let reports = attempts.iter().cloned().zip(reports).collect();
    let closes = Command::CloseIntents { attempts: attempts[..2].to_vec() };
    let actions = Bench::leader().step(|it, at| it.attempted(reports, at));
    assert_eq!(actions, [Action::Propose(Box::new(closes))]);
}
