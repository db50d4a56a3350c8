//! Modules are stopped and started as Cfg asks. That is an attempt of the host's own, which is over
//! once the module has stopped, or runs, or was given up.

use actix::Context;
use kraken_engine::model::{
    id::{AttemptId, Name},
    manifest::{From, MutationSpec},
    mutation::MutationId,
    program,
};
use tokio_util::sync::CancellationToken;

use super::{
    ModuleHost,
    attempts::RunningAttempt,
    messages::{AttemptEnded, Start},
    states::HOST_MODULE,
    supervision::{ModuleState, Then},
};
use crate::{
    module::{
        Stopping,
        attempt::{AttemptError, Fault},
    },
    task,
};

const STOP: &str = "Stop";
const START: &str = "Start";

/// What the host can do to a module.
pub(super) fn mutations() -> [MutationSpec; 2] {
    let runs = From::one_of(["INIT", "RUN", "ERROR"]);
    [
        MutationSpec::new(STOP).changes("/modules/*/state", runs, "STOP"),
        MutationSpec::new(START).changes("/modules/*/state", "STOP", "RUN"),
    ]
}

/// Whether it is the host itself that carries out a mutation.
pub(super) fn is_own(mutation: &MutationId) -> bool {
    let names = [STOP, START];
    mutation.module.as_str() == HOST_MODULE && names.contains(&mutation.name.as_str())
}

/// A module that is being stopped or started.
#[derive(Debug)]
pub(super) struct Switch {
    attempt: AttemptId,
    module: Name,
    /// What it comes to.
    to: ModuleState,
}

impl ModuleHost {
    /// Begins to stop or start the module that an attempt names.
    pub(super) fn switch(&mut self, start: Start, context: &mut Context<Self>) {
        let now = self.now();
        let in_hand = RunningAttempt {
            mutation: start.mutation.clone(),
            object: start.object.uid,
            since: now,
            lane: start.lane,
            cancellable: false,
            run: CancellationToken::new(),
        };
        self.attempts.begin(start.attempt.clone(), in_hand);
        let module = start
            .bindings
            .first()
            .filter(|name| ***name != *HOST_MODULE)
            .and_then(|name| Name::new(&**name).ok());
        let Some((module, slot)) =
            module.and_then(|name| self.slots.get_mut(&name).map(|slot| (name, slot)))
        else {
            let text = "there is no such module on this node".to_owned();
            let error = AttemptError { fault: Fault::Failed, text, permanent: true };
            return self.end_own(start.attempt, Err(error));
        };
        let to = if start.mutation.name.as_str() == START {
            slot.supervision.hurry(now);
            ModuleState::Run
        } else {
            slot.supervision.stop();
            self.end_module(&module, Some(Stopping::Module), Then::Stop, context);
            ModuleState::Stop
        };
        self.switches.push(Switch { attempt: start.attempt, module, to });
        self.step(context);
    }

    /// Stops the new modules that Cfg keeps stopped, before they can take a step.
    pub(super) fn keep_stopped(&mut self, context: &mut Context<Self>) {
        let new = self.names(|slot| slot.is_new);
        let node = new.first().and_then(|_| self.shared.objects().view_of_node(&self.options.node));
        let Some(node) = node else { return };
        for module in new {
            let Some(slot) = self.slots.get_mut(&module) else { continue };
            slot.is_new = false;
            let is_stopped = program::is_stopped(&node.cfg, &format!("/modules/{module}/"));
            if is_stopped && module.as_str() != HOST_MODULE {
                slot.supervision.stop();
                self.end_module(&module, Some(Stopping::Module), Then::Stop, context);
            }
        }
    }

    /// Ends the attempts whose modules are where they were to come.
    pub(super) fn end_switches(&mut self) {
        let slots = &self.slots;
        let over = self.switches.extract_if(.., |switch| {
            let state = slots.get(&switch.module).map(|slot| slot.supervision.state());
            state.is_none_or(|state| state == switch.to || state == ModuleState::Error)
        });
        for Switch { attempt, module, to } in over.collect::<Vec<_>>() {
            let slot = self.slots.get(&module);
            let error = slot.filter(|slot| slot.supervision.state() != to).map(|slot| {
                let text = slot.supervision.error().unwrap_or("it was cancelled").to_owned();
                AttemptError { fault: Fault::Failed, text, permanent: false }
            });
            self.end_own(attempt, error.map_or(Ok(()), Err));
        }
    }

    fn end_own(&mut self, attempt: AttemptId, outcome: Result<(), AttemptError>) {
        let ended = AttemptEnded { attempt: attempt.clone(), outcome, is_no_op: false };
        self.attempts.end(&attempt, ended.clone());
        let ends = self.options.ends.clone();
        task::spawn_local(async move {
            if ends.send(ended).await.is_err() {
                tracing::debug!(%attempt, "ended after the node has stopped");
            }
        });
    }
}
