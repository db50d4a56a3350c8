//! What a member holds for the term in which it leads, and the way of what it decides.

use std::collections::BTreeSet;

use super::{Action, Situation, Way, with_subject};
use crate::{
    decide::{decider::Decider, removal::removal},
    fleet::{
        handover::{Handovers, Release},
        order::{LookAt, Order, Recall, left::Left, router::Input, sent::Sent},
        route::{Route, Standing, first_to, intended, route_attempt, routes_to_lookers},
    },
    model::{
        attempt::{Attempted, CLOSE_MS, Dispatch},
        command::{Command, Intent, Op, Txn},
        event::{EventKind, Happening},
        id::{AttemptId, Name, Revision, Term, Uid},
        members::{Condition, Member},
        mutation::Lane,
        time::Millis,
    },
};

pub(super) struct Leader {
    pub(super) term: Term,
    pub(super) since: Millis,
    pub(super) decider: Decider,
    pub(super) sent: Sent,
    pub(super) left: Left,
    handovers: Handovers,
    /// Deleted objects whose removal has been proposed since the last sweep.
    removing: BTreeSet<(Uid, Revision)>,
}

impl Leader {
    pub(super) fn new(node: Name, term: Term, since: Millis) -> Self {
        let (sent, left, handovers, removing) = <_>::default();
        let decider = Decider::new(Lane::Quorum, node, since);
        Self { term, since, decider, sent, left, handovers, removing }
    }

    /// Removes a deleted object once it is seen to be absent, and gives one that must never run
    /// twice to its next host once nobody else can have it.
    pub(super) fn see_to<S>(&mut self, uid: Uid, at: &Situation<'_, S>, actions: &mut Vec<Action>) {
        let object = at.fleet.object(uid);
        if let Some(object) = object.filter(|object| object.deleting)
            && let Some(command) = removal(object, &at.fleet.dsc(uid))
            && self.removing.insert((uid, object.revision))
        {
            actions.push(Action::Propose(Box::new(command)));
        }
        if (object.is_some_and(|object| object.former().is_some()) || self.handovers.watches(uid))
            && let Some(release) = self.handovers.look(uid, at.fleet, at.now.steady)
        {
            let Release { uid, revision, why: text } = release;
            let ops = vec![Op::Release { uid, revision, floor_ms: at.hybrid_ms }];
            let txn = Txn { ops, note: Some(text.clone()), ..Txn::default() };
            actions.push(Action::Propose(Box::new(Command::Txn(txn))));
            let (kind, uid) = (EventKind::CfgSet, Some(uid));
            let happening = Happening { kind, uid, revision: None, attempt: None, text };
            actions.push(Action::Happened(Lane::Quorum, happening));
        }
    }

    /// Forgets what was sent long ago. Returns the objects for which a removal or a handover may
    /// have to be proposed, or proposed again.
    pub(super) fn sweep(&mut self, now: Millis) -> Vec<Uid> {
        self.sent.sweep(now);
        let removing = std::mem::take(&mut self.removing).into_iter().map(|(uid, _)| uid);
        removing.chain(self.handovers.watched()).collect()
    }

    /// Updates the quorum guard. Open intents count also if an earlier leader opened them. Returns
    /// the members that it has held.
    pub(super) fn guard_quorum<S>(
        &mut self,
        members: &[Member],
        open: &[Intent],
        at: &Situation<'_, S>,
    ) -> BTreeSet<Uid> {
        let power = |name| at.fleet.seen(at.fleet.node(name)?.uid)?.value("/physState")?.as_str();
        let voters = members.iter().filter(|member| member.votes).map(|voter| {
            let is_on = power(&voter.name).is_none_or(|state| state == "POWER_ON");
            (voter.name.clone(), is_on && voter.condition == Condition::Up)
        });
        let guard = self.decider.quorum_guard();
        guard.update_learners(members, at.now.steady);
        let held = guard.update(voters.collect());
        for object in open.iter().filter_map(|intent| at.fleet.object(intent.uid)) {
            guard.note_disruption(object, at.now.steady);
        }
        held
    }

    /// Finds who carries out an attempt: the same node each time that it is dispatched.
    pub(super) fn dispatch(
        &mut self,
        dispatch: Dispatch,
        at: &Situation<'_, impl Standing>,
        actions: &mut Vec<Action>,
    ) {
        let Some(object) = at.fleet.object(dispatch.uid) else { return };
        let (attempt, now) = (&dispatch.attempt, at.now.steady);
        let before = self.sent.node_of(attempt);
        let was_sent = before.is_some();
        let found = route_attempt(&dispatch.instance.mutation, object, before, &at.standing);
        if let Ok(Route { to, .. }) = &found {
            self.sent.put(attempt, to, now.after(dispatch.timeout).after_ms(2 * CLOSE_MS));
        }
        let way = match found {
            Ok(Route { first: None, .. }) => Way::Here,
            // A member that was started again could not tell a second copy from a first one.
            Ok(Route { to, .. }) if self.sent.has_gone(attempt) && at.fleet.has_met(&to) => {
                actions.extend(self.ask(to, attempt.clone(), &at.standing));
                Way::Nowhere
            }
            Ok(Route { first: Some(first), to }) => {
                let session = self.sent.first_session(attempt, at.fleet.session_of(&to));
                actions.push(Action::Report(attempt.clone(), Attempted::Handed(to.clone())));
                let order = with_subject(Some(Millis::ZERO), object, (at.fleet, now), |subject| {
                    Order::new(&dispatch, to, self.term, subject)
                });
                Way::Order(Box::new(order.sent_in(session)), first)
            }
            // What was sent already may still run, and its way may come back.
            Err(_) if was_sent => Way::Nowhere,
            Err(why) => {
                actions
                    .push(Action::Report(attempt.clone(), Attempted::NoService(why.to_string())));
                Way::Nowhere
            }
        };
        actions.push(Action::Dispatch(Lane::Quorum, dispatch, way));
    }

    /// Chooses who carries out a disruptive attempt, so that its intent names the node.
    pub(super) fn assign(
        &mut self,
        intent: Intent,
        at: &Situation<'_, impl Standing>,
        actions: &mut Vec<Action>,
    ) -> Option<Intent> {
        let found = intended(at.fleet, &intent)
            .map(|(mutation, object)| route_attempt(mutation, object, None, &at.standing));
        let attempt = intent.attempt.clone();
        let (assigned, what) = self.sent.assign(intent, found);
        actions.push(Action::Report(attempt, what));
        assigned
    }

    /// Has an attempt given up, wherever it is. What cannot be recalled ends by itself.
    pub(super) fn cancel(&self, attempt: AttemptId, standing: &impl Standing) -> Action {
        let Some(to) = self.sent.node_of(&attempt).filter(|node| node != standing.leader()) else {
            return Action::Cancel(attempt);
        };
        let first = first_to(&to, standing).ok().flatten();
        Action::Route(Input::Recall(Recall { to, attempt, asks: None }, first))
    }

    /// Asks a node what became of an attempt, if there is a way to it.
    pub(super) fn ask(
        &self,
        to: Name,
        attempt: AttemptId,
        standing: &impl Standing,
    ) -> Option<Action> {
        let first = first_to(&to, standing).ok()?;
        Some(Action::Route(Input::Recall(Recall { to, attempt, asks: Some(self.term) }, first)))
    }
}

/// Has an object looked at on its own node, and by those who see what a parent sees.
pub(super) fn looks(uid: Uid, at: &Situation<'_, impl Standing>) -> impl Iterator<Item = Action> {
    let routes = routes_to_lookers(at.fleet, uid, &at.standing).into_iter();
    routes.map(move |Route { to, first }| Action::Route(Input::Look(LookAt { to, uid }, first)))
}
