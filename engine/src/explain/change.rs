//! Plans of a whole change: what a write would do to every object that it touches, and when the
//! policies would let each be disrupted. Made on a copy, so that nothing is written.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use super::{PlanView, Scene};
use crate::{
    decide::admission::{Observations, rehearse},
    model::{
        batch,
        command::{Command, OPS_MAX, Outcome, Refusal, Txn},
        dsc::{Observed, Stamp},
        footprint::Footprint,
        id::Uid,
        inherit,
        object::{Object, ObjectRef},
        program::Declarations,
        resource::{self, inspection::Comparison},
        time::Millis,
        value::Value,
    },
    plan::{
        planner::{Answer, Planner, Question},
        presumed,
        view::View,
    },
    store::{
        Change, Store,
        history::Alteration,
        policy::forecast::{Forecast, Job, forecast},
    },
};

/// Most operations of a change that is only thought of. One write takes [`OPS_MAX`]: what has more
/// is planned as the writes that it would take, one after the other.
pub const CHANGE_OPS_MAX: usize = 200_000;

/// For how many nodes a plan lists the inherited resources.
pub const DETAILED_NODES_MAX: usize = 20;

/// A change that is only thought of.
pub struct Proposed<'a> {
    /// Cfg as it is.
    pub store: &'a Store,
    /// The actual state, and the members.
    pub observed: Observations,
    /// What would be declared before that.
    pub declared: Declarations,
    /// What would be written; at most [`CHANGE_OPS_MAX`] operations.
    pub txn: Txn,
    /// Now.
    pub at: Millis,
}

/// What a change would do.
#[derive(Debug, Default)]
pub struct ChangePlan {
    /// Every object that would change, in order of kind and name.
    pub objects: Vec<ObjectChange>,
    /// When each of them would be disrupted, and when all would be done.
    pub forecast: Forecast,
    /// How many objects would change and have nothing done for them.
    pub still: usize,
    /// How many objects the change does not touch.
    pub untouched: usize,
    /// How many writes it takes.
    pub writes: usize,
    /// The warnings of the guards.
    pub warnings: Vec<String>,
    /// The fleet as it would be.
    pub scene: Scene,
}

/// Why there is no plan of a change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unplanned {
    /// The change would be refused.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Whoever asked does not want to know any more.
    #[error("planning was stopped")]
    Stopped,
}

/// What a change would do to one object.
#[derive(Debug)]
pub struct ObjectChange {
    /// The object as it is; absent where it would be created.
    pub before: Option<Arc<Object>>,
    /// The object as it would be, or was last where it would be removed.
    pub object: Arc<Object>,
    /// Whether it would be removed at once.
    pub removed: bool,
    /// Its owner as it is, and as it would be.
    pub owners: (Option<ObjectRef>, Option<ObjectRef>),
    /// The plan; absent for what is removed, and for a kind that nobody declares. Like objects
    /// share theirs.
    pub answer: Option<Answer>,
    /// Whether inherited resources are left out; see [`DETAILED_NODES_MAX`].
    pub is_brief: bool,
}

impl Footprint for ObjectChange {
    /// Of the values that differ.
    fn footprint(&self) -> usize {
        let after = (!self.removed).then_some(&*self.object);
        Alteration::between(self.before.as_deref(), after).footprint()
    }
}

impl ObjectChange {
    /// The plan for people.
    pub fn plan(&self) -> PlanView {
        match &self.answer {
            None => PlanView::default(),
            Some(answer) => PlanView::of_answer(answer),
        }
    }

    /// How long it would take, in milliseconds.
    fn cost_ms(&self) -> u64 {
        self.answer.as_ref().and_then(|answer| answer.as_ref().ok()).map_or(0, |plan| plan.cost_ms)
    }
}

impl ChangePlan {
    /// Plans the node at `index` again, with its expressions evaluated before and after the write.
    pub fn set_evaluated(&mut self, index: usize, before: Option<Arc<Object>>, node: Arc<Object>) {
        let change = &mut self.objects[index];
        self.still -= usize::from(change.cost_ms() == 0);
        change.answer = answer(&self.scene, &node, &mut Planner::new());
        (change.before, change.object) = (before, node);
        self.still += usize::from(change.cost_ms() == 0);
        self.forecast.ends_after_ms = self.forecast.ends_after_ms.max(change.cost_ms());
    }

    /// Plans the node at `index` again, from what it has just found on the machine.
    pub fn correct(&mut self, index: usize, compared: &BTreeMap<String, Comparison>) {
        let Some(schema) = self.scene.store.catalog().node_schema() else { return };
        let change = &mut self.objects[index];
        let (node, mut dsc) = (&change.object, self.scene.dsc(change.object.uid).clone());
        let stamp = Stamp { ms: u64::MAX, counter: 0, writer: node.key.name.clone() };
        for (prefix, comparison) in compared.iter().filter(|it| it.1.state.is_some()) {
            for (path, goal) in schema.goal(&node.cfg.section(prefix), false) {
                let value = match path.as_str().strip_prefix(prefix) {
                    _ if comparison.is_equal() => Some(goal),
                    Some("state") => comparison.state.as_deref().map(Value::from),
                    // A process that only awaits a restart or a reload has its settings.
                    _ if comparison.state.as_deref() == Some("OUTDATED") => continue,
                    _ => None,
                };
                dsc.merge(path, Observed { value, stamp: stamp.clone(), seen_at: Millis::new(1) });
            }
        }
        self.scene.dsc.insert(node.uid, Arc::new(dsc));
        change.answer = answer(&self.scene, node, &mut Planner::new());
    }
}

/// Plans a change; `told` hears how many objects are planned, of how many, and says whether to go
/// on.
pub fn plan_change(
    proposed: Proposed<'_>,
    mut told: impl FnMut(usize, usize) -> ControlFlow<()>,
) -> Result<ChangePlan, Unplanned> {
    let Proposed { store: before, observed, declared, txn, at } = proposed;
    let (mut store, mut warnings) = (before.clone(), Vec::new());
    let mut apply = |command| {
        let applied = rehearse(&mut store, &observed, command, at);
        match applied.outcome {
            Outcome::Applied { warnings: own, .. } => warnings.extend(own),
            Outcome::Refused(refusal) => return Err(refusal),
        }
        Ok(applied.changes)
    };
    let installed =
        if declared.manifests.is_empty() { Vec::new() } else { apply(declared.into())? };
    let is_urgent = txn.is_urgent();
    let (changes, writes) = write(installed, txn, apply)?;
    let scene = Scene::new(store, observed.seen);
    let (mut planner, mut objects) = (Planner::new(), Vec::with_capacity(changes.len()));
    let of = changes.len();
    let mut inheriting = 0;
    for change in changes {
        inheriting += usize::from(change.object().cfg.below(inherit::PREFIX).next().is_some());
        objects.push(planned(
            before,
            &scene,
            &change,
            &mut planner,
            (inheriting <= DETAILED_NODES_MAX, is_urgent),
        ));
        if told(objects.len(), of).is_break() {
            return Err(Unplanned::Stopped);
        }
    }
    let known = objects.iter().filter(|object| object.before.is_some()).count();
    Ok(ChangePlan {
        forecast: foresee(&scene, &objects, at),
        still: objects.iter().filter(|object| object.cost_ms() == 0).count(),
        untouched: before.objects().count().saturating_sub(known),
        writes,
        warnings,
        objects,
        scene,
    })
}

/// Writes to a copy of the store; says what is changed, in order of kind and name, and how many
/// writes it takes.
fn write(
    earlier: Vec<Change>,
    mut txn: Txn,
    mut apply: impl FnMut(Command) -> Result<Vec<Change>, Refusal>,
) -> Result<(Vec<Change>, usize), Refusal> {
    if txn.ops.len() > CHANGE_OPS_MAX {
        let what = "the number of operations".to_owned();
        return Err(Refusal::Limit { what, limit: CHANGE_OPS_MAX as u64 });
    }
    let mut changes: BTreeMap<Uid, Change> =
        earlier.into_iter().map(|change| (change.object().uid, change)).collect();
    let (mut ops, mut writes) = (std::mem::take(&mut txn.ops).into_iter(), 0);
    while writes == 0 || ops.len() > 0 {
        let preconditions = std::mem::take(&mut txn.preconditions);
        let ops = ops.by_ref().take(OPS_MAX).collect();
        let part = Txn { preconditions, ops, ..txn.clone() };
        let made = apply(Command::Txn(part))?;
        changes.extend(made.into_iter().map(|change| (change.object().uid, change)));
        writes += 1;
    }
    let mut changes: Vec<Change> = changes.into_values().collect();
    changes.sort_by(|a, b| a.object().key.cmp(&b.object().key));
    Ok((changes, writes))
}

fn planned(
    before: &Store,
    scene: &Scene,
    change: &Change,
    planner: &mut Planner,
    (in_detail, is_urgent): (bool, bool),
) -> ObjectChange {
    let mut object = scene.store.effective(change.object());
    let mut held = before.object(object.uid).map(|it| before.effective(it));
    // An urgent write passes the changes that a node waits for, and leaves them behind.
    let waiting =
        before.object(object.uid).filter(|it| before.staging().held.contains_key(&it.uid));
    if let Some((old, new)) = waiting.filter(|_| is_urgent).zip(scene.store.object(object.uid)) {
        let (old, new) = (before.enforced(old), scene.store.enforced(new));
        if !old.own_values().eq(new.own_values()) {
            (held, object) = (Some(old), new);
        }
    }
    let is_brief = !in_detail && change.object().cfg.below(inherit::PREFIX).next().is_some();
    if let Some(kind) = scene.store.catalog().kind(&object.key.kind).filter(|_| is_brief) {
        let brief = |node: &Object, own: &Object| {
            let is_inherited = |it: &str| {
                kind.independent(&node.cfg, it).is_some() && !resource::exists(&own.cfg, it)
            };
            Arc::new(node.with_cfg(resource::without(&node.cfg, is_inherited)))
        };
        held = held.zip(before.object(object.uid)).map(|(node, own)| brief(&node, own));
        object = brief(&object, change.object());
    }
    let removed = matches!(change, Change::Removed(_));
    let answer = if removed { None } else { answer(scene, &object, planner) };
    let owner = |store: &Store, object: &Object| Some(store.object(object.owner?)?.key.clone());
    let owners = (
        held.as_ref().and_then(|held| owner(before, held)),
        owner(&scene.store, &object).filter(|_| !removed),
    );
    ObjectChange { before: held, object, removed, owners, answer, is_brief }
}

fn answer(scene: &Scene, object: &Object, planner: &mut Planner) -> Option<Answer> {
    let subject = scene.subject(object);
    let presumed = presumed::of(subject.dsc);
    let view = View::new(subject, &presumed)?;
    let goal = view.goal();
    let question = Question { kind: view.kind(), goal: &goal, cfg: &object.cfg, facts: &view };
    Some(planner.plan(&question))
}

/// When the policies, as they would be, let each object be disrupted. What is frozen waits for a
/// person, and what nothing disrupts does not wait.
fn foresee(scene: &Scene, objects: &[ObjectChange], at: Millis) -> Forecast {
    let rules = &scene.store.rules_with_stages();
    let mut jobs = Vec::new();
    let mut others_ms = 0;
    for change in objects.iter().filter(|change| change.object.frozen.is_none()) {
        let Some(Ok(plan)) = &change.answer else { continue };
        let disruptive = plan.steps.iter().find(|step| step.instance.mutation.disruptive);
        match disruptive {
            Some(step) => {
                let module = step.instance.mutation.id.module.clone();
                let mut job = Job::new(rules, &change.object, module, plan.cost_ms);
                job.occupancy = batch::Occupancy::of(&change.object.cfg, scene.dsc(job.uid));
                // A node that is labelled out of its policy is still held by it.
                let is_held = change.object.cfg.get(inherit::HELD_BY).is_some();
                if let Some(old) =
                    change.before.as_ref().filter(|_| is_held && job.under.is_empty())
                {
                    job.under = rules.covering(old);
                }
                jobs.push(job);
            }
            None => others_ms = others_ms.max(plan.cost_ms),
        }
    }
    let mut forecast = forecast(rules, jobs, at);
    forecast.ends_after_ms = forecast.ends_after_ms.max(others_ms);
    forecast
}
