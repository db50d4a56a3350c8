//! Orders between nodes: what the leader decides for a leaf goes down to it, member to leaf where
//! it must, and what became of it comes up to whoever leads by then.

use std::time::Duration;

use super::{
    Event, Place, World, downlink::Downlinks, modules::MACHINES, quorum::PendingProposal,
    work::Start,
};
use crate::invariants::What;
use kraken_engine::{
    fleet::{
        Fleet,
        order::{
            Answer, Holds, LookAt, Order, Ready, Recall, Said,
            hosted::Admission,
            left::{Ended, Left},
            recheck_at,
            router::{Effect, Input, OrderRouter},
            sent::Sent,
        },
        route::{Route, Seen, Standing, first_to, intended, route_attempt, routes_to_lookers},
    },
    model::{
        attempt::{Attempted, CLOSE_MS, Dispatch},
        command::{Command, Intent},
        id::{AttemptId, Name, Term},
        mutation::Context,
        time::Millis,
    },
    plan::{singleton::Lease, view::Subject},
};

/// The orders of a node and, while it leads, what it has sent.
pub(super) struct Orders {
    pub(super) router: OrderRouter,
    pub(super) sent: Sent,
    pub(super) left: Left,
}

impl Orders {
    pub(super) fn new(node: Name) -> Self {
        Self { router: OrderRouter::new(node), sent: Sent::default(), left: Left::default() }
    }
}

/// What a leader knows of the nodes. All modules run everywhere where they belong.
struct LeaderView<'a>(Seen<'a>);

impl Standing for LeaderView<'_> {
    fn leader(&self) -> &Name {
        self.0.leader()
    }

    fn is_member(&self, node: &Name) -> bool {
        self.0.is_member(node)
    }

    fn members(&self) -> Vec<Name> {
        self.0.members()
    }

    fn parent_of(&self, node: &Name) -> Option<Name> {
        self.0.parent_of(node)
    }

    fn runs(&self, node: &Name, module: &Name) -> bool {
        self.is_member(node) == MACHINES.contains(&module.as_str())
    }
}

impl World {
    /// Asks something of a leader's standing.
    fn standing<R>(&self, place: Place, ask: impl FnOnce(&LeaderView<'_>, &Fleet) -> R) -> R {
        let members = self.downlinks[place].members();
        let fleet = &self.sites[place].node.fleet;
        ask(&LeaderView(Seen::new(fleet, members)), fleet)
    }

    /// Has a leader's dispatch carried out on the node that it is about.
    pub(super) fn give(&mut self, place: Place, dispatch: &Dispatch) {
        let attempt = &dispatch.attempt;
        let pinned = self.orders[place].sent.node_of(attempt);
        let mutation = &dispatch.instance.mutation;
        let found = self.standing(place, |standing, fleet| {
            let Some(object) = fleet.object(dispatch.uid) else {
                return Ok(Route { to: standing.leader().clone(), first: None });
            };
            route_attempt(mutation, object, pinned.clone(), standing)
        });
        match found {
            Ok(Route { to, first: Some(first) }) => self.send_order(place, dispatch, (to, first)),
            // The object is gone: its decider is about to know it.
            Ok(Route { first: None, .. }) => {}
            // What was sent already may still run, and its way may come back.
            Err(_) if pinned.is_some() => {}
            Err(why) => {
                let why = Attempted::NoService(why.to_string());
                self.later(1, place, Event::Reported(attempt.clone(), why));
            }
        }
    }

    fn send_order(&mut self, place: Place, dispatch: &Dispatch, (to, first): (Name, Name)) {
        let wall = self.sites[place].wall(self.now);
        let site = &self.sites[place];
        let Some(object) = site.node.fleet.object(dispatch.uid).cloned() else { return };
        let (dsc, catalog) = (site.node.fleet.dsc(dispatch.uid), site.node.fleet.catalog().clone());
        let subject = Subject {
            object: &object,
            dsc: &dsc,
            catalog: &catalog,
            related: &site.node.fleet,
            not_before: Millis::ZERO,
            lease: Lease::Unbound,
        };
        let order = Order::new(dispatch, to.clone(), Term::new(site.reign), subject);
        let until = wall.after(dispatch.timeout).after_ms(2 * CLOSE_MS);
        let last = site.node.fleet.session_of(&to);
        let sent = &mut self.orders[place].sent;
        sent.put(&dispatch.attempt, &to, until);
        let order = order.sent_in(sent.first_session(&dispatch.attempt, last));
        self.later(0, place, Event::Reported(dispatch.attempt.clone(), Attempted::Handed(to)));
        self.route(place, Input::Send(Box::new(order), first));
    }

    /// Opens the intent of what is to be carried out on another node, which it names.
    pub(super) fn intend(&mut self, place: Place, intent: Intent) {
        let attempt = intent.attempt.clone();
        // What a parent does, the simulated leader does itself.
        let found = self.standing(place, |standing, fleet| {
            let (mutation, object) = intended(fleet, &intent)?;
            (mutation.context == Context::Node)
                .then(|| route_attempt(mutation, object, None, standing))
        });
        let intent = if found.is_some() {
            let (assigned, what) = self.orders[place].sent.assign(intent, found);
            self.later(assigned.is_none().into(), place, Event::Reported(attempt.clone(), what));
            let Some(assigned) = assigned else { return };
            assigned
        } else {
            intent
        };
        let term = Term::new(self.sites[place].reign);
        let command = Command::OpenIntents { term, intents: vec![intent] };
        self.propose(PendingProposal { by: Some((place, term)), command, intent: Some(attempt) });
    }

    /// Has the router of a place take something, and carries out what follows.
    pub(super) fn route(&mut self, place: Place, input: Input) {
        let site = &self.sites[place];
        let wall = site.wall(self.now);
        let term = self.holders.get(place).map(|holder| holder.term(&self.quorum));
        let mut none = Downlinks::default();
        let below = self.downlinks.get_mut(place).unwrap_or(&mut none);
        let router = &mut self.orders[place].router;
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
        let is_order = self.orders[place].router.object_of(attempt).is_some();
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
            Attempted::Succeeded => Said::Succeeded,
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
        let answer = self.orders[place].router.answer_of(attempt, said);
        let is_order = answer.is_some();
        if let Some(answer) = answer {
            self.answer(place, vec![answer]);
        }
        is_order
    }

    /// Takes answers to whoever leads, through this place.
    fn answer(&mut self, place: Place, answers: Vec<Answer>) {
        if self.sites[place].reign > 0 && place < self.members {
            for answer in answers {
                if answer.said == Said::Lost {
                    self.record(place, What::Lost(answer.attempt.clone()));
                }
                if let Some(ended) = self.orders[place].left.heard(&answer) {
                    self.settled(place, ended);
                }
                if let Some((attempt, what)) = self.orders[place].sent.heard(answer) {
                    self.later(0, place, Event::Reported(attempt, what));
                }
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
        if self.sites[place].reign > 0 {
            for attempt in self.orders[place].sent.missing(&holds) {
                self.ask_after(place, holds.node.clone(), attempt);
            }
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

    /// Has an attempt given up, wherever it is.
    pub(super) fn give_up(&mut self, place: Place, attempt: AttemptId) {
        let me = &self.sites[place].name;
        let to = self.orders[place].sent.node_of(&attempt).filter(|node| node != me);
        let Some(to) = to else {
            let after = self.while_ms(30);
            return self.later(after, place, Event::Cancel(attempt));
        };
        let first = self.standing(place, |standing, _| first_to(&to, standing));
        if let Ok(first) = first {
            self.route(place, Input::Recall(Recall { to, attempt, asks: None }, first));
        }
    }

    /// A leader asks for the attempts of intents that earlier leaders left open.
    pub(super) fn ask_for_the_left(&mut self, place: Place) {
        let decider = &self.sites[place].decider;
        let left = |intent: &&Intent| decider.object_of(&intent.attempt).is_none();
        let open = self.holders[place].store.intents().values();
        let left: Vec<Intent> = open.filter(left).cloned().collect();
        let wall = self.sites[place].wall(self.now);
        for (to, attempt) in self.orders[place].left.ask(&left, wall) {
            self.ask_after(place, to, attempt);
        }
    }

    /// A leader asks a node what became of an attempt.
    fn ask_after(&mut self, place: Place, to: Name, attempt: AttemptId) {
        let first = self.standing(place, |standing, _| first_to(&to, standing));
        let recall = Recall { to, attempt, asks: Some(Term::new(self.sites[place].reign)) };
        if let Ok(first) = first {
            self.route(place, Input::Recall(recall, first));
        }
    }

    /// The attempt of an earlier leader has ended.
    fn settled(&mut self, place: Place, ended: Ended) {
        let wall = self.sites[place].wall(self.now);
        self.sites[place].decider.settle(ended.uid, wall);
        let by = Some((place, Term::new(self.sites[place].reign)));
        let command = Command::CloseIntents { attempts: vec![ended.attempt] };
        self.propose(PendingProposal { by, command, intent: None });
    }

    /// A leader asks other nodes for a look at an object.
    pub(super) fn ask_for_a_look(&mut self, place: Place, uid: kraken_engine::model::id::Uid) {
        for Route { to, first } in
            self.standing(place, |standing, fleet| routes_to_lookers(fleet, uid, standing))
        {
            self.route(place, Input::Look(LookAt { to, uid }, first));
        }
    }
}
