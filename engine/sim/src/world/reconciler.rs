//! Wakes the engine's [`Reconciler`] of a node, and carries out what it wants.

use super::{Event, Place, TICK_MS, World, modules::MACHINES, quorum::PendingProposal, recorder};
use crate::invariants::What;
use kraken_engine::{
    fleet::{
        node::reconciler::{Action, Reconciler, SWEEP_MS, Situation, Way},
        order::router::Input,
        route::{Seen, Standing},
    },
    model::{
        attempt::Dispatch,
        command::Command,
        id::{Name, Uid},
        path::Path,
        value::Value,
    },
    plan::planner::Planner,
};

/// What a node knows of the others. Members are no objects in this world, so that it cannot be
/// seen which modules they run.
pub(super) struct Known<'a>(Seen<'a>);

impl Standing for Known<'_> {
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
    /// Has the reconciler of a place take a step, and carries out what follows.
    pub(super) fn reconcile(
        &mut self,
        place: Place,
        step: impl FnOnce(&mut Reconciler, &Situation<'_, Known<'_>>) -> Vec<Action>,
    ) {
        let (site, nobody) = (&mut self.sites[place], <_>::default());
        let members = self.downlinks.get(place).map_or(&nobody, |downlinks| downlinks.members());
        let (now, hybrid_ms) = (site.wall(self.now).into(), site.hybrid_ms());
        let fleet = &site.node.fleet;
        let at = Situation { fleet, standing: Known(Seen::new(fleet, members)), now, hybrid_ms };
        for action in step(&mut site.reconciler, &at) {
            self.carry_out(place, action);
        }
    }

    /// Looks at every object that may have changed.
    pub(super) fn look(&mut self, place: Place) {
        while !self.sites[place].dirty.is_empty() {
            let dirty = std::mem::take(&mut self.sites[place].dirty);
            self.reconcile(place, |reconciler, at| reconciler.look(dirty, at));
        }
    }

    /// A leader takes the policies as it holds them.
    pub(super) fn govern(&mut self, place: Place) {
        let rules = self.holders.get(place).map(|holder| holder.store.rules());
        if let Some(rules) = rules.filter(|rules| self.sites[place].reconciler.lacks(rules)) {
            let rules = rules.clone();
            self.reconcile(place, |reconciler, at| reconciler.govern(rules, at));
        }
    }

    pub(super) fn tick_reconciler(&mut self, place: Place) {
        if self.now % SWEEP_MS < TICK_MS && self.sites[place].term().is_some() {
            let open = self.holders[place].store.intents().values().cloned().collect();
            // The log is not simulated, so no member is needed for a majority.
            self.reconcile(place, |reconciler, at| reconciler.sweep(open, &[], at));
        }
        self.reconcile(place, |reconciler, at| {
            let (due, actions) = reconciler.due(at);
            actions.into_iter().chain(due.into_iter().map(Action::Revisit)).collect()
        });
        self.look(place);
    }

    fn carry_out(&mut self, place: Place, action: Action) {
        let by = Some((place, self.sites[place].term().unwrap_or_default()));
        match action {
            Action::Dispatch(_, dispatch, way) => {
                self.record_dispatch(place, &dispatch);
                match way {
                    Way::Here => self.hand_to_host(place, &dispatch),
                    Way::Order(order, first) => self.route(place, Input::Send(order, first)),
                    Way::Nowhere => {}
                }
            }
            Action::Cancel(attempt) => {
                let after = self.while_ms(30);
                self.later(after, place, Event::Cancel(attempt));
            }
            Action::Look(uid) => self.report(place, uid),
            Action::Route(input) => self.route(place, input),
            Action::Publish(lane, uid, status) => {
                self.sites[place].say(uid, status.to_values(lane), self.now);
            }
            Action::Presume(uid, values) => self.presume(place, uid, values),
            Action::Happened(_, happening) => self.happened(place, happening),
            Action::Propose(command) => self.propose(PendingProposal { by, command: *command }),
            Action::OpenIntents(term, intents) => {
                let command = Command::OpenIntents { term, intents };
                self.propose(PendingProposal { by, command });
            }
            Action::Report(attempt, what) => self.later(1, place, Event::Reported(attempt, what)),
            Action::Revisit(uid) => drop(self.sites[place].dirty.insert(uid)),
        }
    }

    /// Records what no decider has presumed before; one that takes over says again what it has
    /// read.
    fn presume(&mut self, place: Place, uid: Uid, values: Vec<(Path, Option<Value>)>) {
        let fleet = &self.sites[place].node.fleet;
        let (dsc, frozen) = (fleet.dsc(uid), fleet.object(uid).is_some_and(|o| o.frozen.is_some()));
        if values.iter().any(|(path, it)| it.is_some() && dsc.value(path.as_str()) != it.as_ref()) {
            self.record(place, What::Presumed { uid, frozen });
        }
        self.sites[place].say(uid, values, self.now);
    }

    fn record_dispatch(&mut self, place: Place, dispatch: &Dispatch) {
        let store = self.holders.get(place).map_or(&self.quorum.store, |holder| &holder.store);
        let what = recorder::dispatched(&self.sites[place], self.now, dispatch, store.intents());
        self.record(place, what);
        self.record_tenants(place, dispatch.uid);
        let mut cold = Planner::new();
        let planners = [&mut self.warm, &mut cold];
        for what in recorder::planned(&self.sites[place], self.now, dispatch.uid, planners) {
            self.record(place, what);
        }
    }
}
