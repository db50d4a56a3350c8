//! What a downlink does with orders: sends them down, hands back what cannot be sent, and says what
//! is lost when it is over.

use super::{Action, Downlink, Parent};
use crate::{
    fleet::{
        node::Node,
        order::{Answer, LookAt, Order, Recall, Said, router::Input},
        sync::{
            frame::{Frame, Left},
            orders::Goes,
        },
    },
    model::id::{Name, SessionEpoch},
};

/// What goes down to a child.
#[derive(Debug)]
pub enum Down {
    /// An order, for the child or a node that it reaches.
    Order(Box<Order>),
    /// An attempt is to be given up, or asked after.
    Recall(Recall),
    /// An object is to be looked at.
    Look(LookAt),
    /// A session of the child or of a node below it is over: there is this newer one.
    Expel(Left, SessionEpoch),
}

impl Downlink {
    /// Sends down what waits, the orders in one frame.
    pub fn hand_down<T>(&mut self, waiting: Vec<Down>, parent: &mut Parent<'_, T>) -> Vec<Action> {
        let (catalog, now) = (parent.node.fleet.catalog().clone(), parent.clock.now());
        let (mut orders, mut refused, mut actions) = (Vec::new(), Vec::new(), Vec::new());
        for down in waiting {
            match down {
                Down::Order(order) => match self.session.dispatch(&order, &catalog, now) {
                    Ok(Goes::Now) => orders.push(*order),
                    Ok(Goes::AfterHeartbeat) => {}
                    Err(said) => {
                        refused.push(Answer { node: order.to, attempt: order.attempt, said });
                    }
                },
                Down::Recall(recall) => {
                    let effects = self.session.recall(recall);
                    actions.extend(self.pass_on(effects));
                }
                Down::Look(look) => actions.push(Action::Send(Frame::Look(look))),
                Down::Expel(left, newest) => actions.extend(self.expel(&left, newest, parent)),
            }
        }
        // Orders first: a recall is of one that was given before it.
        let frame = (!orders.is_empty()).then_some(Action::Send(Frame::Dispatch(orders)));
        let asks = self.session.ask();
        let first = self.hand_back(refused).into_iter().chain(frame);
        first.chain(actions).chain(self.pass_on(asks)).collect()
    }

    /// Hands back the orders among what still waited when the session ended.
    pub fn unsent(&self, waiting: Vec<Down>) -> Option<Action> {
        let child = &self.session.child()?.node;
        let back = |down| {
            let Down::Order(order) = down else { return None };
            let said = Said::Declined(format!("the session of {child} has ended"));
            Some(Answer { node: order.to, attempt: order.attempt, said })
        };
        self.hand_back(waiting.into_iter().filter_map(back).collect())
    }

    fn hand_back(&self, refused: Vec<Answer>) -> Option<Action> {
        (!refused.is_empty()).then_some(Action::Order(Input::HandedBack(refused, self.connection)))
    }

    /// What was handed to this session and may never have started, is lost once that is sure.
    pub(super) fn orphaned(&mut self, child: &Name, own: &Node) -> Option<Action> {
        let orphans = self.session.orphans(|to| own.fleet.hops_below(child, to));
        let lost_at = orphans.iter().map(|orphan| orphan.lost_at).max()?;
        Some(Action::OrderAt(lost_at, Input::Orphaned(child.clone(), orphans, self.connection)))
    }
}
