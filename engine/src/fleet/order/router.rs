//! What a node does with orders: forwards those for others, has its own modules carry out those for
//! itself, and takes what became of them to whoever leads.
//!
//! | what comes | what follows |
//! |---|---|
//! | an order for another node | it goes to the child that leads there, or is answered |
//! | an order for this node, and nothing in flight stands against it | `Start` |
//! | an order against which something stands | answered, as [`in_flight`](super::in_flight) says |
//! | a child answers, and that is true of the attempt and not of one copy | `Answer` |
//! | a session is over, and what was handed to it is lost | `Answer` |
//! | a recall or a look for another node | it goes to the child that leads there, if any |
//! | a recall for this node | `Cancel` |
//! | a leader asks for an attempt that this node does not have in hand | `Fence` |
//! | a look for this node | `Look` |

use super::{
    Answer, LookAt, Order, Recall, Said,
    in_flight::{Connection, InFlightOrders, Screened},
};
use crate::{
    fleet::sync::orders::Orphan,
    model::{
        id::{AttemptId, Name, Term, Uid},
        time::Millis,
    },
};

/// What a node hears of orders.
#[derive(Debug, PartialEq)]
pub enum Input {
    /// This node leads and has decided: an order goes to the first node on its way.
    Send(Box<Order>, Name),
    /// A parent handed over an order that may be started until this moment.
    Carry(Box<Order>, Millis),
    /// An attempt is to be given up, by way of this node; `None`: straight.
    Recall(Recall, Option<Name>),
    /// An object is to be looked at, by way of this node; `None`: straight.
    Look(LookAt, Option<Name>),
    /// This node's own host has said what became of attempts.
    Answers(Vec<Answer>),
    /// A child has said what became of what was handed to it.
    Heard(Vec<Answer>, Connection),
    /// Orders could not be sent on, and this is to be said of them.
    HandedBack(Vec<Answer>, Connection),
    /// A session of a child is over, and what was open in it is lost by now.
    Orphaned(Name, Vec<Orphan>, Connection),
    /// The host did not say whether it took these.
    Doubted(Vec<AttemptId>),
}

/// What is to be done.
#[derive(Debug, PartialEq)]
pub enum Effect {
    /// Carry it out here, where a last look allows it, and until this moment.
    Start(Box<Order>, Millis),
    /// Have this node's host give an attempt up.
    Cancel(AttemptId),
    /// Have this node's host never start the attempt; say this once it has confirmed that it does
    /// not run.
    Fence(Answer),
    /// Look at an object, and tell what is seen even where that is as before.
    Look(Uid),
    /// Take these to whoever leads.
    Answer(Vec<Answer>),
}

/// The children of a node, as far as orders need them.
pub trait Children {
    /// Hands an order to the child through which a node is reached; or says what to answer.
    fn send_order(&mut self, first: &Name, order: &Order) -> Result<Connection, Said>;

    /// Passes a recall on. What cannot be recalled ends by itself.
    fn send_recall(&mut self, first: &Name, recall: Recall);

    /// Passes a look on. Who waits for it asks again.
    fn send_look(&mut self, first: &Name, look: LookAt);

    /// Whether a node is attached here, or below a relay that is.
    fn has(&self, node: &Name) -> bool;
}

/// The orders that pass through a node or end there.
#[derive(Debug)]
pub struct OrderRouter {
    node: Name,
    in_flight: InFlightOrders,
}

impl OrderRouter {
    /// That of a node which has just started.
    pub fn new(node: Name) -> Self {
        Self { node, in_flight: InFlightOrders::default() }
    }

    /// A term has begun: what was decided in an earlier one is not carried out any more.
    pub fn see_term(&mut self, term: Term) {
        self.in_flight.see_term(term);
    }

    /// The object of an attempt that this node carries out for the quorum.
    pub fn object_of(&self, attempt: &AttemptId) -> Option<Uid> {
        self.in_flight.object_of(attempt)
    }

    /// This node's host says something of an attempt: what to tell whoever leads, where that one
    /// decided it.
    pub fn answer_of(&mut self, attempt: &AttemptId, said: Said) -> Option<Answer> {
        self.object_of(attempt)?;
        let answer = Answer { node: self.node.clone(), attempt: attempt.clone(), said };
        self.close(&answer);
        Some(answer)
    }

    /// Takes what was heard; says what is to be done, in this order.
    pub fn take(&mut self, input: Input, children: &mut impl Children, now: Millis) -> Vec<Effect> {
        match input {
            Input::Send(order, first) => self.forward(&order, &first, children, now),
            Input::Carry(order, start_by) if order.to == self.node => {
                match self.in_flight.screen(&order, &self.node, now) {
                    Screened::Ignored => Vec::new(),
                    Screened::Said(said) => self.refuse(&order, said),
                    Screened::Goes => {
                        self.in_flight.take(&order, now);
                        vec![Effect::Start(order, start_by)]
                    }
                }
            }
            Input::Carry(order, _) => self.forward(&order, &order.to, children, now),
            Input::Recall(recall, _) if recall.to == self.node => self.recalled(recall),
            Input::Recall(recall, first) => {
                let first = first.unwrap_or_else(|| recall.to.clone());
                children.send_recall(&first, recall);
                Vec::new()
            }
            Input::Look(look, _) if look.to == self.node => vec![Effect::Look(look.uid)],
            Input::Look(look, first) => {
                let first = first.unwrap_or_else(|| look.to.clone());
                children.send_look(&first, look);
                Vec::new()
            }
            Input::Answers(answers) => self.answer(answers),
            Input::Heard(mut answers, by) => {
                answers.retain(|answer| self.in_flight.hear(answer, by));
                self.answer(answers)
            }
            Input::HandedBack(answers, by) => self.handed_back(answers, by),
            Input::Orphaned(child, orphans, by) => {
                let lost = self.in_flight.orphaned(orphans, by, children.has(&child));
                self.answer(lost)
            }
            Input::Doubted(attempts) => {
                for attempt in &attempts {
                    self.in_flight.doubt(attempt);
                }
                Vec::new()
            }
        }
    }

    fn forward(
        &mut self,
        order: &Order,
        first: &Name,
        children: &mut impl Children,
        now: Millis,
    ) -> Vec<Effect> {
        let mut screened = self.in_flight.screen(order, &self.node, now);
        if screened == Screened::Goes {
            match children.send_order(first, order) {
                Ok(by) => self.in_flight.hand_on(&order.attempt, by),
                Err(said) => screened = self.in_flight.refusal(&order.attempt, said),
            }
        }
        match screened {
            Screened::Goes | Screened::Ignored => Vec::new(),
            Screened::Said(said) => self.refuse(order, said),
        }
    }

    fn recalled(&mut self, recall: Recall) -> Vec<Effect> {
        let Recall { to: node, attempt, asks } = recall;
        let Some(term) = asks else { return vec![Effect::Cancel(attempt)] };
        let said = self.in_flight.asked(&attempt, term);
        said.map(|said| Effect::Fence(Answer { node, attempt, said })).into_iter().collect()
    }

    fn handed_back(&mut self, answers: Vec<Answer>, by: Connection) -> Vec<Effect> {
        let mut refused = Vec::new();
        for Answer { node, attempt, said } in answers {
            if let Screened::Said(said) = self.in_flight.hand_back(&attempt, by, said) {
                refused.push(Answer { node, attempt, said });
            }
        }
        self.answer(refused)
    }

    fn refuse(&mut self, order: &Order, said: Said) -> Vec<Effect> {
        self.answer(vec![Answer { node: order.to.clone(), attempt: order.attempt.clone(), said }])
    }

    fn answer(&mut self, answers: Vec<Answer>) -> Vec<Effect> {
        if answers.is_empty() {
            return Vec::new();
        }
        for answer in &answers {
            self.close(answer);
        }
        vec![Effect::Answer(answers)]
    }

    /// What is said last is remembered.
    fn close(&mut self, answer: &Answer) {
        if answer.said.is_last() {
            self.in_flight.close(&answer.attempt, answer.said.clone());
        }
    }
}
