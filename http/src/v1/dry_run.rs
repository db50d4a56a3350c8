//! What a write would do: carried out on a copy of the store, then every object that it changes is
//! planned for. Nothing is written. To a client that takes lines the answer is a stream, with word
//! of how far it is.

mod instances;
mod moves;
mod obstacles;
mod preview;
mod private;
mod resources;
mod templates;

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use kraken_actors::{quorum::Consistency, task};
use kraken_engine::{
    explain::change::{ChangePlan, ObjectChange, Proposed, Unplanned, plan_change},
    model::{
        command::Txn,
        footprint::Footprint as _,
        id::{Name, Revision},
        inherit,
        object::{Object, ObjectRef},
        program::Declarations,
    },
    store::{Store, history::Alteration, policy::forecast::Forecast},
};
use kraken_types::{
    headers::JSON,
    view::{
        ChangeView, LabelChange, PlanView, TurnView,
        plan::{Declares, DryRun, Kind, Line, Outlook, Planned, WAVES_SHOWN_MAX, WaveView},
        reference,
        write::Warned,
    },
};
use warp::reply::Response;

use self::moves::Moves;
use super::{
    comparisons::Asker,
    routes::check_base,
    warnings::{self, Scope},
};
use crate::{
    problem::Problem,
    request::{
        call::Call,
        memory,
        stream::{self, Gone, Lines},
    },
    wire::{
        media::{self, NDJSON},
        offload::offload,
        reply::{json, with_revision},
    },
};

/// How often a stream says how far planning is.
const PROGRESS: Duration = Duration::from_millis(200);

/// Answers what a transaction would do after declarations.
pub(crate) async fn answer(
    call: &Call,
    (declared, txn): (Declarations, Txn),
    expect: Option<Revision>,
    mut warnings: Vec<String>,
) -> Result<Response, Problem> {
    let store = call.read(Consistency::Linearizable, Store::clone).await?;
    if let Some(expected) = expect {
        check_base(&store, expected)?;
    }
    let revision = store.revision();
    let declares = Declares::of(&store, &declared.manifests);
    let observed = call.observe().await?;
    let at = call.shared.api.clock.wall();
    let far = Arc::new(Far::default());
    let told = far.clone();
    let (members, now) = (members(call), call.shared.api.clock.moment());
    let (scope, asker) = (Scope::of(call, &txn), Asker::of(call));
    let work = move || {
        let seen = observed.seen.clone();
        let proposed = Proposed { store: &store, observed, declared, txn, at };
        let mut plan = plan_change(proposed, |done, of| told.tell(done, of))?;
        warnings.append(&mut plan.warnings);
        let mut moves = moves::of(&store, &plan, &members, now);
        let (evaluated, mut unrenderable) = instances::add(&store, &mut plan, &mut moves);
        let (answered, invalid) = preview::add(asker, (&store, &evaluated), &mut plan, &mut moves);
        resources::describe(&store, &plan, &answered, &mut moves);
        unrenderable.extend(templates::unrenderable(&store, &plan, &evaluated));
        warnings.extend(warnings::of_write(&scope, &store, &plan.scene.store));
        let mut side_effects = warnings::side_effects(&scope, &store, &plan.scene.store);
        let leaving = warnings::instances::leaving((&store, &plan.scene.store), || seen.clone());
        warnings.extend(leaving.iter().filter(|_| !scope.is_undo).cloned());
        side_effects.extend(leaving);
        let unapplied = warnings::unapplied::revocations((&store, &plan.scene.store), || seen);
        warnings.extend(unapplied.iter().cloned());
        side_effects.extend(unapplied);
        Ok(Foreseen {
            moves,
            plan,
            declares,
            unrenderable,
            invalid,
            side_effects,
            warnings,
            is_urgent: scope.is_urgent,
        })
    };
    if media::wanted(&call.headers, &[JSON, NDJSON]) == Some(NDJSON) {
        let (lines, response) = stream::open(call, None).await?;
        let turn = call.turn.clone();
        task::spawn(async move {
            let _turn = turn;
            // A client that has gone has no need of the rest.
            tell(lines, work, &far, revision).await.ok();
        });
        return Ok(with_revision(response, revision));
    }
    // A client that does not wait for the answer any more drops the whole of this.
    let _stop = Stop(&far);
    let foreseen = offload(work).await??;
    let view = move || {
        memory::check_response(foreseen.plan.objects.footprint())?;
        let (outlook, plan) = (outlook(&foreseen), foreseen.plan);
        let objects = plan
            .objects
            .iter()
            .map(|one| planned(one, &plan.forecast, &foreseen.moves, foreseen.is_urgent))
            .collect();
        let reply = DryRun { revision: revision.get(), objects, outlook };
        json(&Warned { reply, warnings: foreseen.warnings })
    };
    Ok(with_revision(offload(view).await??, revision))
}

/// What a write and the declarations before it would do.
struct Foreseen {
    moves: Moves,
    plan: ChangePlan,
    declares: Vec<Declares>,
    unrenderable: Vec<String>,
    invalid: Vec<String>,
    side_effects: Vec<String>,
    warnings: Vec<String>,
    /// Whether the write skips the stages.
    is_urgent: bool,
}

/// How far planning is, and whether anybody still wants to know.
#[derive(Default)]
struct Far {
    done: AtomicUsize,
    of: AtomicUsize,
    stopped: AtomicBool,
}

/// The members of the quorum, which a plan takes to be reached.
pub(crate) fn members(call: &Call) -> BTreeMap<Name, bool> {
    call.shared.api.quorum.status().members.into_iter().map(|it| (it.name, true)).collect()
}

impl Far {
    fn tell(&self, done: usize, of: usize) -> ControlFlow<()> {
        self.done.store(done, Ordering::Relaxed);
        self.of.store(of, Ordering::Relaxed);
        let stopped = self.stopped.load(Ordering::Relaxed);
        if stopped { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn line(&self) -> Line {
        let (done, of) = (self.done.load(Ordering::Relaxed), self.of.load(Ordering::Relaxed));
        Line::Progress { done, of }
    }
}

/// Stops planning when it is dropped: nobody waits for the end of it.
struct Stop<'a>(&'a Far);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.stopped.store(true, Ordering::Relaxed);
    }
}

/// Writes the lines of an answer: how far planning is, then the plan, each object as it is put into
/// words. Ends early, and planning with it, when the client has gone.
async fn tell(
    mut lines: Lines,
    work: impl FnOnce() -> Result<Foreseen, Unplanned> + Send + 'static,
    far: &Far,
    revision: Revision,
) -> Result<(), Gone> {
    let _stop = Stop(far);
    let mut work = task::spawn_blocking(work);
    let done = loop {
        tokio::select! {
            done = &mut work => break done,
            () = lines.closed() => return Err(Gone),
            () = tokio::time::sleep(PROGRESS) => {
                lines.write(None, &far.line()).await?;
                lines.flush().await?;
            }
        }
    };
    let plan = match done {
        Ok(Ok(plan)) => plan,
        Ok(Err(unplanned)) => return lines.fail(unplanned.into()).await,
        Err(error) => {
            return lines.fail(Problem::Internal(format!("planning ended early: {error}"))).await;
        }
    };
    // Putting a hundred thousand plans into words takes a while too.
    let told = task::spawn_blocking(move || lines.plan(plan, revision)).await;
    told.unwrap_or(Err(Gone))
}

impl From<Unplanned> for Problem {
    fn from(unplanned: Unplanned) -> Self {
        match unplanned {
            Unplanned::Refused(refusal) => refusal.into(),
            Unplanned::Stopped => Self::Unavailable(unplanned.to_string()),
        }
    }
}

impl Lines {
    /// Writes a plan, and lets go of each object once it is written; for a thread that may block.
    fn plan(&mut self, foreseen: Foreseen, revision: Revision) -> Result<(), Gone> {
        let outlook = Box::new(outlook(&foreseen));
        let mut plan = foreseen.plan;
        for object in std::mem::take(&mut plan.objects) {
            self.write_blocking(&Line::Object(Box::new(planned(
                &object,
                &plan.forecast,
                &foreseen.moves,
                foreseen.is_urgent,
            ))))?;
        }
        let reply = Line::End { revision: revision.get(), outlook };
        self.write_blocking(&Warned { reply, warnings: foreseen.warnings })?;
        self.flush_blocking()
    }

    async fn fail(&mut self, problem: Problem) -> Result<(), Gone> {
        let problem = problem.body_json();
        self.write(None, &Line::Problem { problem }).await?;
        self.flush().await
    }
}

fn outlook(foreseen: &Foreseen) -> Outlook {
    let Foreseen { plan, declares, .. } = foreseen;
    let Forecast { waves, ends_after_ms, pauses, held, cut, .. } = &plan.forecast;
    let shown = waves.iter().take(WAVES_SHOWN_MAX).map(|wave| WaveView {
        objects: wave.objects,
        begins_after_ms: wave.begins_after_ms,
        ends_after_ms: wave.ends_after_ms,
    });
    let frozen = plan.objects.iter().filter(|one| one.object.frozen.is_some());
    Outlook {
        still: plan.still,
        untouched: plan.untouched,
        ends_after_ms: *ends_after_ms,
        wave_count: waves.len(),
        waves: shown.collect(),
        pauses: pauses.clone(),
        held: held.len() + frozen.count(),
        cut: *cut,
        writes: plan.writes,
        declares: declares.clone(),
        unrenderable: foreseen.unrenderable.clone(),
        invalid: foreseen.invalid.clone(),
        side_effects: foreseen.side_effects.clone(),
    }
}

fn planned(change: &ObjectChange, forecast: &Forecast, moves: &Moves, is_urgent: bool) -> Planned {
    let ObjectChange { before, object, removed, owners, .. } = change;
    let after = (!removed).then_some(&**object);
    let Alteration { mut paths, labels, .. } = Alteration::between(before.as_deref(), after);
    paths.retain(|it| !object.key.is_node() || !resources::is_bookkeeping(&object.cfg, &it.path));
    let hold = forecast.held.get(&object.uid);
    let hold = hold.map(|hold| format!("{}: {}", hold.waits_for(), hold.reason()));
    let frozen = object.frozen.as_ref().filter(|_| !removed);
    let frozen = frozen.map(|frozen| format!("frozen by {} ({})", frozen.by, frozen.scope));
    Planned {
        object: reference(&object.key),
        change: match before {
            None => Kind::Create,
            Some(held) if *removed || held.deleting != object.deleting => Kind::Delete,
            Some(_) => Kind::Update,
        },
        cfg: paths.iter().map(|it| private::hide(change, ChangeView::of_cfg(it))).collect(),
        labels: labels.iter().map(LabelChange::of).collect(),
        also: also(before.as_deref(), after, owners),
        plan: PlanView {
            moves: moves.get(&object.uid).cloned().unwrap_or_default(),
            ..PlanView::of(&change.plan())
        },
        wave: forecast.wave_of.get(&object.uid).map(|wave| wave + 1),
        held: frozen.or(hold).or_else(|| {
            let policy = object.cfg.text(inherit::HELD_BY).filter(|_| !is_urgent)?;
            Some(format!("until its turn under policy {policy}"))
        }),
    }
}

/// What would become of an object beside its Cfg and its labels.
fn also(
    before: Option<&Object>,
    after: Option<&Object>,
    (from, to): &(Option<ObjectRef>, Option<ObjectRef>),
) -> Vec<TurnView> {
    let owner = |key: &Option<ObjectRef>| key.as_ref().map(reference);
    let owned = (from != to && after.is_some())
        .then(|| TurnView::Owner { from: owner(from), to: owner(to) });
    let held = before.map_or_default(|object| object.on_delete);
    let on_delete = after.map(|object| object.on_delete).filter(|now| *now != held);
    owned.into_iter().chain(on_delete.map(|to| TurnView::OnDelete { to })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planning_is_told_to_end_when_nobody_waits_for_it() {
        let far = Far::default();
        let stop = Stop(&far);
        assert!(far.tell(1, 2).is_continue());
        drop(stop);
        assert!(far.tell(2, 2).is_break());
        assert_eq!(far.line(), Line::Progress { done: 2, of: 2 });
    }
}
