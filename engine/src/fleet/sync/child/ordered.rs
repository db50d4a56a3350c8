//! What a child does with orders: takes them, refuses them, and tells what became of them.

use super::{Child, Effect};
use crate::{
    fleet::{
        order::{Answer, Holds, Order, Said},
        sync::{frame::Frame, orders::Take},
    },
    model::{id::SessionEpoch, time::Millis},
};

impl Child {
    /// Answers about orders, to be sent; those that a session loses go again with the next.
    pub fn answer(&mut self, answers: Vec<Answer>, now: Millis) -> Vec<Effect> {
        self.orders.answer(answers);
        self.tell_answers(now)
    }

    /// Passes on what a node below has in hand; where nobody is attached to, it says so again
    /// later.
    pub fn pass_on(&self, holds: Holds) -> Vec<Effect> {
        self.is_attached().then_some(Effect::Send(Frame::Holds(holds))).into_iter().collect()
    }

    pub(super) fn tell_answers(&mut self, now: Millis) -> Vec<Effect> {
        let mut effects = Vec::new();
        if self.is_attached() {
            while let Some(answers) = self.orders.next(now) {
                effects.push(Effect::Send(Frame::Answers(answers)));
            }
        }
        effects
    }

    pub(super) fn ordered(&mut self, orders: Vec<Order>, now: Millis) -> Vec<Effect> {
        let mut effects = Vec::new();
        for order in orders {
            let take = if self.is_of_an_earlier_life(&order) {
                Take::Refused(Said::Abandoned)
            } else {
                self.orders.take(&order, &self.identity.node, now)
            };
            match take {
                Take::Carried(start_by) => effects.push(Effect::Carry(Box::new(order), start_by)),
                Take::Ignored => {}
                Take::Refused(said) => {
                    let Order { attempt, to: node, .. } = order;
                    effects.extend(self.answer(vec![Answer { node, attempt, said }], now));
                }
            }
        }
        effects
    }

    /// Whether a copy of an order may have been taken before this node started: what became of it
    /// nobody knows. A member has a session with each other one, which do not order its lives:
    /// it is sent no second copy.
    fn is_of_an_earlier_life(&self, order: &Order) -> bool {
        let known = order.session != SessionEpoch::default() && order.to == self.identity.node;
        let born = self.born.filter(|_| known && self.identity.role.is_below());
        born.is_some_and(|born| order.session < born)
    }
}
