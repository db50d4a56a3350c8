//! Orders between nodes: what the leader decides for a leaf goes down to it, member to leaf where
//! it must, and what became of it comes up to whoever leads by then.

use std::time::Duration;

use super::{Event, Place, World, downlink::Downlinks, work::Start};
use crate::invariants::What;
use kraken_engine::{
    fleet::{
        node::reconciler::OrderUpdate,
        order::{
            Answer, Holds, Order, Ready, Said,
            hosted::Admission,
            recheck_at,
            router::{Effect, Input},
        },
    },
    model::{
        attempt::{Attempted, Dispatch},
        id::{AttemptId, Name},
        time::Millis,
    },
};

impl World {
    /// Has the router of a place take something, and carries out what follows.
    pub(super) fn route(&mut self, place: Place, input: Input) {
        let site = &self.sites[place];
        let wall = site.wall(self.now);
        let term = self.holders.get(place).map(|holder| holder.term(&self.quorum));
        let mut none = Downlinks::default();
        let below = self.downlinks.get_mut(place).unwrap_or(&mut none);
        let router = &mut self.routers[place];
        if let Some(term) = term {
            router.see_term(term);
        }
        let effects = router.take(input, below, wall);
        self.wake_downlinks(place);
        for effect in effects {
            match effect {
                Effect::Start(order, start_by) => self.start_ordered(place, &order, start_by),
                Effect::Cancel(attempt) => self.later(1, place, Event::Cancel(attempt)),
                Effect::Fence(answer) => {
                    if self.sites[place].host.fence(&answer.attempt) {
                        self.route(place, Input::Answers(vec![answer]));
                    }
                }
                Effect::Look(uid) => {
                    let site = &mut self.sites[place];
                    let stamp = site.stamp(self.now);
                    site.node.fleet.renew(uid, &stamp);
                    self.report(place, uid);
                }
                Effect::Answer(answers) => self.answer(place, answers),
            }
        }
    }

    /// Has an order carried out here, where a last look allows it.
    fn start_ordered(&mut self, place: Place, order: &Order, start_by: Millis) {
        let site = &self.sites[place];
        let Ready { instance, object, .. } =
            match recheck_at(order, &site.node.fleet, place < self.members) {
                Ok(ready) => ready,
                Err(said) => {
                    let (node, attempt) = (order.to.clone(), order.attempt.clone());
                    let refused = vec![Answer { node, attempt, said }];
                    return self.route(place, Input::Answers(refused));
                }
            };
        let dispatch = Dispatch {
            attempt: order.attempt.clone(),
            uid: object.uid,
            instance,
            timeout: Duration::from_millis(order.timeout_ms),
            revision: object.revision,
        };
        let start_by = self.now + start_by.since_ms(site.wall(self.now));
        let start = Start { dispatch, start_by, reign: order.term.get() };
        let after = self.while_ms(20);
        self.later(after, place, Event::Start(Box::new(start)));
    }

    /// Answers an order with whether the host took it; false where it is none.
    pub(super) fn answer_admission(
        &mut self,
        place: Place,
        attempt: &AttemptId,
        (admission, module): (Admission, &Name),
    ) -> bool {
        let is_order = self.routers[place].object_of(attempt).is_some();
        if is_order {
            let node = &self.sites[place].name;
            let answer = |said| Answer { node: node.clone(), attempt: attempt.clone(), said };
            let answers = admission.answers(module, node).into_iter().map(answer).collect();
            self.route(place, Input::Answers(answers));
        }
        is_order
    }

    /// Answers an order with how it ended; false where it is none.
    pub(super) fn answer_end(
        &mut self,
        place: Place,
        attempt: &AttemptId,
        how: &Attempted,
    ) -> bool {
        let said = match how.clone() {
            Attempted::Succeeded | Attempted::FoundDone => Said::Succeeded,
            Attempted::Failed { error, permanent } => Said::Failed { error, permanent },
            Attempted::Acknowledged
            | Attempted::Progressed(_)
            | Attempted::Busy
            | Attempted::NoService(_)
            | Attempted::Moved(_)
            | Attempted::Abandoned
            | Attempted::Lost
            | Attempted::Handed(_)
            | Attempted::IntentOpened
            | Attempted::IntentRefused(_) => Said::Abandoned,
        };
        let answer = self.routers[place].answer_of(attempt, said);
        let is_order = answer.is_some();
        if let Some(answer) = answer {
            self.answer(place, vec![answer]);
        }
        is_order
    }

    /// Takes answers to whoever leads, through this place.
    fn answer(&mut self, place: Place, answers: Vec<Answer>) {
        if self.sites[place].term().is_some() {
            for answer in answers {
                if answer.said == Said::Lost {
                    self.record(place, What::Lost(answer.attempt.clone()));
                }
                self.later(0, place, Event::Update(Box::new(OrderUpdate::Answer(answer))));
            }
            return;
        }
        let Some(up) = self.way_to_the_leader(place) else { return };
        let wall = self.sites[place].wall(self.now);
        let effects = self.uplinks[up].child.answer(answers, wall);
        self.climb(up, effects);
    }

    /// Takes what a node has in hand to whoever leads.
    pub(super) fn holding(&mut self, place: Place, holds: Holds) {
        if self.sites[place].term().is_some() {
            self.later(0, place, Event::Update(Box::new(OrderUpdate::Holds(holds))));
        } else if let Some(up) = self.way_to_the_leader(place) {
            let effects = self.uplinks[up].child.pass_on(holds);
            self.climb(up, effects);
        }
    }

    fn way_to_the_leader(&self, place: Place) -> Option<usize> {
        let leader = self.quorum.leader;
        self.uplinks_of(place).into_iter().find(|up| {
            place >= self.members || leader.is_some() && self.uplinks[*up].target == leader
        })
    }
}
