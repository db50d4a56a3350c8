//! The part of the driver that carries out what the reconciler wants.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::{
    fleet::{
        Fleet,
        node::reconciler::{Action, Way, opened},
        route::Seen,
    },
    model::{
        attempt::{Attempted, Dispatch, START_WITHIN_MS},
        command::{Command, Intent, Outcome, Proposal, engine_at},
        event::{EventKind, Happening},
        id::{AttemptId, Name, Term, Uid},
        mutation::Lane,
        security::By,
        status::PhaseName,
    },
};

use super::{Answers, driver::Driver};
use crate::{host::Start, module::ObjectView, orders::Input, subject::ObjectSnapshot, task};

/// What came of a step.
pub(super) struct Decided {
    actions: Vec<Action>,
    /// The objects of attempts that are carried out here, as they were when that was decided.
    handed: BTreeMap<AttemptId, Arc<ObjectView>>,
}

impl Decided {
    /// `members`: those that are attached here; `None` on a leaf.
    pub(super) fn new(
        actions: Vec<Action>,
        fleet: &Fleet,
        members: Option<&Seen<'_>>,
        leads: bool,
    ) -> Self {
        // The attempts of a node's resources follow each other, and share one view.
        let mut last: Option<(_, Arc<ObjectView>)> = None;
        let handed = |action: &Action| {
            let Action::Dispatch(_, dispatch, Way::Here) = action else { return None };
            let key = (dispatch.uid, dispatch.instance.mutation.context);
            let view = match last.take() {
                Some((of, view)) if of == key => view,
                _ => ObjectSnapshot::read(fleet, key.0, members)?.handed(key.1, fleet, leads),
            };
            last = Some((key, view.clone()));
            Some((dispatch.attempt.clone(), view))
        };
        Self { handed: actions.iter().filter_map(handed).collect(), actions }
    }
}

impl Driver {
    /// Carries out what was decided, all of a sort together. What is said of an object comes
    /// before all that is done to it.
    pub(super) async fn carry_out(&mut self, Decided { actions, mut handed }: Decided) {
        let (mut words, mut happened, mut revisited) = (Vec::new(), Vec::new(), Vec::new());
        let (mut dispatches, mut answers, mut intents) = (Vec::new(), Vec::new(), None);
        for action in actions {
            self.tracing.decided(&action);
            match action {
                Action::Dispatch(lane, dispatch, way) => dispatches.push((lane, dispatch, way)),
                Action::Cancel(attempt) => {
                    let host = self.host.clone();
                    task::spawn_local(async move { host.cancel(attempt).await });
                }
                Action::Look(uid) => self.host.look(uid),
                Action::Route(input) => drop(self.orders.try_tell(input)),
                Action::Publish(lane, uid, status) => {
                    if lane == Lane::Itself {
                        revisited.extend(self.note_phase(uid, status.phase));
                    }
                    words.push((uid, status.to_values(lane)));
                }
                Action::Presume(uid, values) => words.push((uid, values)),
                Action::Happened(lane, happening) => {
                    log(&happening);
                    match lane {
                        Lane::Itself => {
                            self.summary.take(happening, self.clock.steady(), &mut happened);
                        }
                        Lane::Quorum => happened.push(happening),
                    }
                }
                Action::Propose(command) => self.propose(*command),
                Action::OpenIntents(term, opened) => intents = Some((term, opened)),
                Action::Report(attempt, what) => answers.push((attempt, what)),
                Action::Revisit(uid) => revisited.push(uid),
            }
        }
        if !words.is_empty() || !happened.is_empty() {
            self.state.publish_all(words, happened).await;
        }
        self.dirty.mark(revisited);
        let mut starts = Vec::new();
        for (lane, dispatch, way) in dispatches {
            match way {
                Way::Here => {
                    let object = handed.remove(&dispatch.attempt);
                    starts.extend(object.map(|object| self.start(lane, dispatch, object)));
                }
                Way::Order(order, first) => {
                    let span = self.tracing.span_of(lane, dispatch.uid, &dispatch.attempt);
                    if !self.orders.try_tell(Input::Send(Box::new(order.within(span)), first)) {
                        answers.push((dispatch.attempt, Attempted::Busy));
                    }
                }
                Way::Nowhere => {}
            }
        }
        self.report(answers);
        if let Some((term, intents)) = intents {
            self.open_intents(term, intents);
        }
        self.begin(starts);
    }

    /// Returns an object that has just settled. Its modules were shown it before that decision, and
    /// a status alone does not mark it.
    fn note_phase(&mut self, uid: Uid, phase: PhaseName) -> Option<Uid> {
        let is_settled =
            matches!(phase, PhaseName::Converged | PhaseName::Waiting | PhaseName::Stuck);
        let settled = is_settled.then_some(uid);
        let before = std::mem::replace(&mut self.settled, settled);
        settled.filter(|_| before != settled)
    }

    /// An attempt as its module is asked for it.
    fn start(&self, lane: Lane, dispatch: Dispatch, object: Arc<ObjectView>) -> Start {
        let mutation = dispatch.instance.mutation;
        Start {
            span: self.tracing.span_of(lane, dispatch.uid, &dispatch.attempt),
            attempt: dispatch.attempt,
            mutation: mutation.id.clone(),
            bindings: dispatch.instance.bindings,
            object,
            timeout: dispatch.timeout,
            cancellable: mutation.cancellable,
            start_by: self.clock.steady().after_ms(START_WITHIN_MS),
            lane,
        }
    }

    /// Hands attempts to the modules of this node.
    fn begin(&self, starts: Vec<Start>) {
        if starts.is_empty() {
            return;
        }
        let (host, answers) = (self.host.clone(), self.answers.clone());
        task::spawn_local(async move {
            let asked: Vec<(AttemptId, Name)> = starts
                .iter()
                .map(|start| (start.attempt.clone(), start.mutation.module.clone()))
                .collect();
            // Without an answer they are asked for again under the same ids.
            let Some(admitted) = host.mutate_all(starts).await else { return };
            let told = asked
                .into_iter()
                .zip(admitted)
                .map(|((attempt, module), admission)| (attempt, admission.attempted(&module)));
            // Fails only when the node stops.
            answers.send(told.collect()).await.ok();
        });
    }

    /// Tells the reconciler something in a later step.
    fn report(&self, told: Answers) {
        if !told.is_empty() {
            let answers = self.answers.clone();
            // Fails only when the node stops.
            task::spawn_local(async move { answers.send(told).await.ok() });
        }
    }

    /// Has intents committed, many in one proposal.
    fn open_intents(&self, term: Term, intents: Vec<Intent>) {
        let Some(quorum) = self.quorum.clone() else { return };
        let attempts: Vec<AttemptId> = intents.iter().map(|i| i.attempt.clone()).collect();
        let answers = self.answers.clone();
        let proposal = self.proposal(Command::OpenIntents { term, intents });
        task::spawn_local(async move {
            let outcome = quorum.propose(proposal).await;
            let answer = |attempt: AttemptId| {
                let what = match &outcome {
                    Ok(outcome) => opened(outcome, &attempt),
                    Err(error) => Attempted::IntentRefused(error.to_string()),
                };
                (attempt, what)
            };
            // Fails only when the node stops.
            answers.send(attempts.into_iter().map(answer).collect()).await.ok();
        });
    }

    fn propose(&self, command: Command) {
        let Some(quorum) = self.quorum.clone() else { return };
        let proposal = self.proposal(command);
        task::spawn_local(async move {
            match quorum.propose(proposal).await {
                Ok(Outcome::Applied { .. }) => {}
                Ok(Outcome::Refused(why)) => tracing::debug!(%why, "the engine's write is refused"),
                Err(error) => tracing::warn!(%error, "the engine's write was not committed"),
            }
        });
    }

    fn proposal(&self, command: Command) -> Proposal {
        let author = engine_at(&self.node);
        Proposal {
            request: None,
            by: Some(By::engine(&self.node)),
            author,
            at: self.clock.wall(),
            command,
        }
    }
}

/// Puts what happened into the log. What goes as it should is kept as an event and is no news here.
fn log(happening: &Happening) {
    let object = || happening.uid.map(|uid| uid.to_string());
    let attempt = || happening.attempt.as_ref().map(ToString::to_string);
    match happening.kind {
        EventKind::AttemptStarted
        | EventKind::AttemptProgressed
        | EventKind::StepDone
        | EventKind::Converged => {
            tracing::debug!(object = object(), attempt = attempt(), "{}", happening.text);
        }
        EventKind::AttemptFailed
        | EventKind::NeedsHelp
        | EventKind::Frozen
        | EventKind::Module
        | EventKind::Link
        | EventKind::Refused
        | EventKind::CfgSet
        | EventKind::Rollout => {
            tracing::info!(object = object(), attempt = attempt(), "{}", happening.text);
        }
    }
}
