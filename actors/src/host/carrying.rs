//! The part of the module host that takes attempts, has modules carry them out, and tells their
//! ends.

use actix::{Context, Handler, Message, MessageResult};
use kraken_engine::{
    fleet::order::hosted::{Decision, Readiness, Request},
    model::{
        id::{Name, Uid},
        mutation::MutationId,
    },
};

use super::{
    ModuleHost,
    attempts::RunningAttempt,
    messages::{Admission, AttemptEnded, Start, Starts},
    run::Run,
    supervision::{Demand, ModuleState},
    switching::is_own,
};
use crate::{
    module::{
        Mutate,
        attempt::{Conduct, carry_out, deadline_in},
    },
    task,
};

impl ModuleHost {
    /// Takes an attempt, or says why not; one that was refused is refused again.
    pub(super) fn admit(&mut self, start: Start, context: &mut Context<Self>) -> Admission {
        let readiness = self.readiness(&start.mutation);
        let request = Request {
            attempt: &start.attempt,
            module: &start.mutation.module,
            object: start.object.uid,
            lane: start.lane,
            start_by: start.start_by,
        };
        match self.attempts.admit(request, readiness, self.now()) {
            Decision::Start if is_own(&start.mutation) => {
                self.switch(start, context);
                Admission::Accepted
            }
            Decision::Start => self.begin(start),
            Decision::Runs => Admission::Accepted,
            Decision::Ended(ended) => {
                let told = self.options.ends.try_send(ended);
                tracing::debug!(attempt = %start.attempt, ?told, "requested after it had ended");
                Admission::Accepted
            }
            Decision::Refused(admission) => admission,
        }
    }

    /// How the module is that carries out a mutation; `None`: there is none.
    fn readiness(&self, mutation: &MutationId) -> Option<Readiness> {
        if is_own(mutation) {
            return Some(if self.stopping { Readiness::Starting } else { Readiness::Ready });
        }
        let slot = self.slots.get(&mutation.module).filter(|slot| slot.can(&mutation.name))?;
        Some(match slot.supervision.state() {
            _ if self.stopping || slot.is_draining => Readiness::Starting,
            ModuleState::Run if slot.running.is_some() => Readiness::Ready,
            ModuleState::Run | ModuleState::Init => Readiness::Starting,
            ModuleState::Stop | ModuleState::Error => Readiness::Absent,
        })
    }

    fn begin(&mut self, start: Start) -> Admission {
        let now = self.now();
        let module = start.mutation.module.clone();
        let Some(slot) = self.slots.get(&module) else { return Admission::NoModule };
        let Some(running) = &slot.running else { return Admission::Busy };
        let cancel = slot.ends.ending.child_token();
        let object = start.object.uid;
        let in_hand = RunningAttempt {
            mutation: start.mutation.clone(),
            object,
            since: now,
            lane: start.lane,
            cancellable: start.cancellable,
            run: cancel.clone(),
        };
        let run = Run::begin(start.span, &start.attempt, &start.mutation, &self.options);
        let (reporter, no_op) = slot.reporter().for_attempt();
        let mutate = Mutate {
            attempt: start.attempt.clone(),
            mutation: start.mutation.name,
            bindings: start.bindings,
            object: start.object,
            deadline: deadline_in(start.timeout),
            cancel,
            reporter,
        };
        let work = carry_out(running.mutate.clone(), mutate, slot.ends.clone());
        let generation = slot.supervision.generation();
        self.attempts.begin(start.attempt.clone(), in_hand);
        let (ends, over) = (self.options.ends.clone(), self.over.clone());
        // A task of its own, so that the end is told even if the host is restarted meanwhile; and
        // none of the actor's, which looks at all of its own whenever one of them moves.
        task::spawn_local(async move {
            let (outcome, conduct) = work.await;
            run.end(&outcome);
            let is_no_op = no_op.get().is_some();
            let ended = AttemptEnded { attempt: start.attempt, outcome, is_no_op };
            if ends.send(ended.clone()).await.is_err() {
                tracing::debug!(attempt = %ended.attempt, "ended after the node has stopped");
            }
            let over = over.send(AttemptOver { ended, object, module, generation, conduct });
            if over.await.is_err() {
                tracing::debug!("an attempt outlived the module host that started it");
            }
        });
        Admission::Accepted
    }
}

/// An attempt is over, as the host has to know.
pub(super) struct AttemptOver {
    ended: AttemptEnded,
    object: Uid,
    module: Name,
    generation: u64,
    conduct: Conduct,
}

/// Some attempts are over. From the tasks in which they were; they wait while many are told.
#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct AttemptsOver(pub(super) Vec<AttemptOver>);

impl Handler<AttemptsOver> for ModuleHost {
    type Result = ();

    fn handle(&mut self, AttemptsOver(over): AttemptsOver, context: &mut Self::Context) {
        let now = self.now();
        for AttemptOver { ended, object, module, generation, conduct } in over {
            let attempt = ended.attempt.clone();
            self.attempts.end(&attempt, ended);
            self.judge(&module, generation, (Demand::Attempt, conduct), context);
            if let Some(slot) = self.slots.get_mut(&module) {
                slot.hint([object], now);
            }
        }
        self.step(context);
    }
}

impl Handler<Starts> for ModuleHost {
    type Result = MessageResult<Starts>;

    fn handle(&mut self, Starts(starts): Starts, context: &mut Self::Context) -> Self::Result {
        MessageResult(starts.into_iter().map(|start| self.admit(start, context)).collect())
    }
}
