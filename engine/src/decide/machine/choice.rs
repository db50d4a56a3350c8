//! Which step of a plan can go now, and what stands in the way of those that cannot.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use super::{
    Flight, LOOK_AGAIN_MS, Machine, Phase, SERVICE_RETRY_MS, STUCK_LOOK_MS, Scope, Waiting,
    counts::{Failure, Marks, Tries},
    flaps::flaps_max,
    jobs::{self, Clearance},
    observing, tombstones,
};
use crate::{
    model::{
        batch,
        id::Name,
        link::{is_session_path, up_link},
        mutation::{From, Instance, relied_on},
        path::Path,
        predicate::{On, Predicate},
        schema::Schema,
        time::{Millis, Moment},
    },
    plan::{
        planner::{NoPlan, Plan, Step, StepChange, drain},
        view::{Subject, View, is_stale, seen},
    },
    store::policy::{Ask, CHANGES_PATH, Hold, POLICY_KIND, Verdict, gives_power},
};

/// What the gate is asked about a disruptive step.
fn ask<'a>(plan: &Plan, subject: Subject<'a>, module: &'a Name, now: Millis) -> Ask<'a> {
    let (differs, changes) = (differs(subject), digests(plan, subject));
    let occupancy = batch::Occupancy::of(&subject.object.cfg, subject.dsc);
    Ask { object: subject.object, module, differs, occupancy, changes, now }
}

fn has_level_4(subject: Subject<'_>) -> bool {
    let policies = subject.catalog.kind(&Name::constant(POLICY_KIND));
    policies.and_then(|it| it.schema.rule_at(&Path::constant(CHANGES_PATH))).is_some()
}

/// Whether a step switches off a node that Slurm is powering down. No policy holds that, because
/// Slurm cannot wake a node that has stayed on.
fn is_exempt(instance: &Instance, subject: Subject<'_>) -> bool {
    batch::is_suspending(&subject.object.cfg, subject.dsc)
        && instance.changes().any(|(path, _)| path.as_str() == "/physState")
        && has_level_4(subject)
}

impl Machine {
    /// Takes the first step that can go: the plan's first, or one that commutes with all before it.
    /// Where none can, rests in the phase that most needs help, until the first could go.
    pub(super) fn choose(&mut self, plan: &Plan, subject: Subject<'_>, scope: &mut Scope<'_>) {
        let Some(kind) = subject.catalog.kind(&subject.object.key.kind) else { return };
        self.brake.release(|path| value_of(subject, path).cloned());
        // Who may run it no longer, stops it however often it went back and forth.
        let must_stop = kind.singleton.is_some() && subject.is_leaving();
        let braked = if must_stop { BTreeMap::new() } else { self.braked(&kind.schema, plan) };
        let mut obstacles: Vec<(Phase, Millis)> = Vec::new();
        let mut before = Footprint::default();
        for (place, step) in plan.steps.iter().enumerate() {
            let mut own = Footprint::of(&kind.schema, step);
            let is = |name| drain::is(&step.instance, name) && jobs::has_scheduler(subject);
            // A node is drained only for a step that could follow, and resumed only when all is
            // done.
            if let Some(next) = plan.steps.get(place + 1).filter(|_| is("Drain")) {
                own.add(Footprint::of(&kind.schema, next));
            }
            let is_early = is("Resume") && (place > 0 || !plan.blocked.is_empty());
            if !is_early && before.commutes_with(&own) {
                let braked = braked.get(&place).map(|reason| {
                    let (step, reason) = (step.instance.to_string(), reason.clone());
                    (Phase::Quarantined { step, reason }, Millis::NEVER)
                });
                match braked.map_or_else(|| self.admit(&step.instance, plan, subject, scope), Err) {
                    Ok(clearance) => return self.go(step, clearance, subject, scope),
                    Err(obstacle) => obstacles.push(obstacle),
                }
            }
            before.add(own);
        }
        let blocked = plan.blocked.iter().map(|no_plan| {
            let phase = Phase::Stuck { reason: stuck(no_plan, subject) };
            (phase, scope.now.after_ms(STUCK_LOOK_MS))
        });
        obstacles.extend(blocked);
        let wake = obstacles.iter().map(|(_, wake)| *wake).min().unwrap_or(Millis::NEVER);
        // Of equal ones the first in the plan: `max_by_key` would take the last.
        let loudest = obstacles.into_iter().rev().max_by_key(|(phase, _)| phase.loudness());
        if let Some((phase, _)) = loudest {
            self.rest(phase, wake);
        }
    }

    /// The steps that are left alone, by place, and why: those that change what the brake holds,
    /// and what would only be done for their sake.
    fn braked(&self, schema: &Schema, plan: &Plan) -> BTreeMap<usize, String> {
        let mut braked = BTreeMap::new();
        if !self.brake.is_pulled() {
            return braked;
        }
        let mut later: Vec<(Footprint, &str)> = Vec::new();
        for (place, step) in plan.steps.iter().enumerate().rev() {
            let own = Footprint::of(schema, step);
            let for_another = || later.iter().find(|(other, _)| !own.commutes_with(other));
            let reason = self.brake.holds(&step.instance);
            if let Some(reason) = reason.or_else(|| for_another().map(|(_, reason)| *reason)) {
                braked.insert(place, reason.to_owned());
                later.push((own, reason));
            }
        }
        braked
    }

    /// Lets a step go now, or says what keeps it and when to look again.
    fn admit(
        &mut self,
        instance: &Instance,
        plan: &Plan,
        subject: Subject<'_>,
        scope: &mut Scope<'_>,
    ) -> Result<Clearance, (Phase, Millis)> {
        let step = instance.to_string();
        let mutation = &instance.mutation;
        let wait = |on: Waiting, until: Millis| Err((Phase::Waiting(on), until));
        if mutation.context.lane() != scope.lane {
            return wait(Waiting::Lane { step }, Millis::NEVER);
        }
        let blocker = observing::hold(instance, subject)
            .or_else(|| tombstones::hold(instance, subject))
            .or_else(|| self.blocker(instance));
        if let Some(what) = blocker.or_else(|| unmet(instance, plan, subject)) {
            let until = scope.now.after_ms(STUCK_LOOK_MS);
            return wait(Waiting::Related { step, what }, until);
        }
        if let Some(obstacle) = self.failed_lately(instance, subject, scope) {
            return Err(obstacle);
        }
        if let Some(declined) = self.declined.as_ref().filter(|declined| declined.step == step)
            && scope.now < declined.until
        {
            let (why, until) = (declined.why.clone(), declined.until);
            return wait(Waiting::Service { step, why }, until);
        }
        let clearance = match jobs::clear(instance, subject) {
            Ok(clearance) => clearance,
            Err(hold) if subject.object.key.is_node() => {
                return wait(Waiting::Policy { step, hold }, Millis::NEVER);
            }
            // The reports of its node do not wake a machine.
            Err(hold) => {
                return wait(Waiting::Policy { step, hold }, scope.now.after_ms(SERVICE_RETRY_MS));
            }
        };
        let (module, now) = (&mutation.id.module, scope.now);
        let ask = || ask(plan, subject, module, now);
        if mutation.disruptive
            && let Some(path) = self.unseen(instance, subject, scope.now)
        {
            if up_link(subject.dsc).is_some() {
                scope.gate.park(ask());
            }
            self.ask_for_a_look(scope);
            let until = scope.now.after_ms(SERVICE_RETRY_MS);
            return wait(Waiting::Look { step, path }, until);
        }
        if let Some(hold) = quorum_hold(instance, subject, scope) {
            scope.gate.park(ask());
            return wait(Waiting::Policy { step, hold: Box::new(hold) }, Millis::NEVER);
        }
        if mutation.disruptive
            && !is_exempt(instance, subject)
            && let Verdict::Wait(hold) = scope.gate.ask(ask())
        {
            let until = hold.until.unwrap_or(Millis::NEVER);
            return wait(Waiting::Policy { step, hold: Box::new(hold) }, until);
        }
        if let Some(path) = self.unconfirmed_jobs(instance, subject, now) {
            self.ask_for_a_look(scope);
            return wait(Waiting::Look { step, path }, now.after_ms(SERVICE_RETRY_MS));
        }
        if gives_power(instance)
            && let Verdict::Wait(hold) = scope.gate.start(subject.object, now)
        {
            let until = hold.until.unwrap_or(Millis::NEVER);
            return wait(Waiting::Policy { step, hold: Box::new(hold) }, until);
        }
        // What may be repeated goes all the same: at worst it does what is done.
        if relies_on_stale(instance, subject, scope.now) {
            self.ask_for_a_look(scope);
        }
        Ok(clearance)
    }

    fn failed_lately(
        &mut self,
        instance: &Instance,
        subject: Subject<'_>,
        scope: &Scope<'_>,
    ) -> Option<(Phase, Millis)> {
        let (step, tries) = (instance.to_string(), Tries::of(&instance.mutation));
        let (uid, now) = (self.uid, scope.now);
        if self.counts.has_relapsed(&step, now) {
            let error = relapse(instance, subject);
            self.counts.relapse(&Failure { step: &step, error: &error, tries, uid, now });
        }
        let count = self.counts.get(&step).cloned().unwrap_or_default();
        if count.is_spent(tries) {
            if !count.is_marked() {
                self.counts.mark(&step, marks(instance, subject));
            }
            let news = |path: &Path| {
                let seen = value_of(subject, path);
                count.is_news(path, seen) && !instance.may_show(path, seen)
            };
            let is_news = instance.changes().any(|(path, _)| news(&path));
            if is_news && count.is_fresh(scope.now) {
                self.counts.widen(&step, marks(instance, subject));
            }
            if !is_news || count.is_fresh(scope.now) {
                let reason = count.reason(&step);
                return Some((Phase::Quarantined { step, reason }, Millis::NEVER));
            }
            self.counts.forget(&step);
            return None;
        }
        let persists = tries.are_many(count.failures);
        let phase = Phase::BackingOff { step, persists };
        (scope.now < count.retry_at).then_some((phase, count.retry_at))
    }

    /// Lets an attempt go that was chosen earlier, if it could still be chosen.
    pub(super) fn admit_again(
        &self,
        flight: &Flight,
        subject: Subject<'_>,
        scope: &mut Scope<'_>,
    ) -> Option<Clearance> {
        let kind = subject.catalog.kind(&subject.object.key.kind)?;
        let plan = super::plan(View::new(subject, &self.presumed)?, subject, scope.planner).ok()?;
        let mut before = Footprint::default();
        for step in &plan.steps {
            let own = Footprint::of(&kind.schema, step);
            if flight.is(step) {
                let is_right = before.commutes_with(&own)
                    && unmet(&step.instance, &plan, subject).is_none()
                    && observing::hold(&step.instance, subject).is_none()
                    && quorum_hold(&step.instance, subject, scope).is_none()
                    && (!step.instance.mutation.disruptive
                        || self.unseen(&step.instance, subject, scope.now).is_none());
                return jobs::clear(&step.instance, subject).ok().filter(|_| is_right);
            }
            before.add(own);
        }
        None
    }

    /// A path that a disruptive step relies on and that was not seen since it had to be: in this
    /// term, since the last attempt ended, and not longer ago than it is good for.
    fn unseen(&self, instance: &Instance, subject: Subject<'_>, now: Millis) -> Option<Path> {
        let kind = subject.catalog.kind(&subject.object.key.kind)?;
        // What starts from the unknown is a look itself.
        let looks: BTreeSet<Path> = instance
            .changes()
            .filter(|(_, change)| change.from == From::Unknown)
            .map(|(path, _)| path)
            .collect();
        // A link is reported once for each session, and heartbeats keep it current.
        let is_current = |path: &Path| is_session_path(path) && up_link(subject.dsc).is_some();
        let paths = relied_on(instance).chain(Self::jobs_evidence(instance, subject));
        paths.filter(|path| !looks.contains(path) && !is_current(path)).find(|path| {
            let discovered = kind.schema.rule(path).is_some_and(|(rule, _)| rule.discovered);
            let fresh = subject.dsc.get(path.as_str()).is_some_and(|seen| {
                seen.seen_at >= subject.not_before && seen.seen_at > self.ended_at
            });
            discovered && (!fresh || is_stale(kind, subject.dsc, path, now))
        })
    }

    /// Asks for a look, unless that was done a moment ago.
    fn ask_for_a_look(&mut self, scope: &mut Scope<'_>) {
        if scope.now >= self.next_look {
            self.next_look = scope.now.after_ms(LOOK_AGAIN_MS);
            scope.effects.push(super::Effect::Look(self.uid));
        }
    }

    fn go(
        &mut self,
        step: &Step,
        clearance: Clearance,
        subject: Subject<'_>,
        scope: &mut Scope<'_>,
    ) {
        (self.declined, self.jobs_asked_at) = (None, Millis::NEVER);
        let kind = subject.catalog.kind(&subject.object.key.kind);
        for (path, _) in step.instance.changes() {
            if kind.is_some_and(|kind| flaps_max(kind, &path) < u32::MAX) {
                let seen = value_of(subject, &path);
                self.brake.follow(path, seen, scope.now);
            }
        }
        let flight = Flight::new(scope.ids.next(), step, subject, &self.presumed, scope.now);
        if step.instance.mutation.disruptive {
            let mut intent = flight.intent(self.uid, scope.gate.ahead());
            intent.is_exempt = is_exempt(&step.instance, subject);
            scope.effects.push(super::Effect::OpenIntent(intent));
            self.phase = Phase::Waiting(Waiting::Intent(Box::new(flight)));
        } else {
            self.dispatch_flight(Box::new(flight), clearance, scope);
        }
    }
}

impl Phase {
    /// Which of several obstacles people should hear of.
    fn loudness(&self) -> u8 {
        match self {
            Self::Quarantined { .. } => 4,
            Self::Stuck { .. } => 3,
            Self::BackingOff { .. } => 2,
            Self::Waiting(
                Waiting::Related { .. }
                | Waiting::Service { .. }
                | Waiting::Look { .. }
                | Waiting::Policy { .. }
                | Waiting::Intent(_),
            ) => 1,
            Self::Waiting(Waiting::Lane { .. })
            | Self::New
            | Self::Converged
            | Self::InFlight(_)
            | Self::Frozen { .. } => 0,
        }
    }
}

/// The paths that steps change, and those that they only read.
#[derive(Default)]
struct Footprint {
    writes: BTreeSet<Path>,
    reads: BTreeSet<Path>,
}

impl Footprint {
    /// What a step changes, and what it needs: its guards, and what keeps known what it changes.
    fn of(schema: &Schema, step: &Step) -> Self {
        let instance = &step.instance;
        let changed: Vec<Path> = instance.changes().map(|(path, _)| path).collect();
        let guards = instance.mutation.requires.iter().chain(&instance.mutation.excludes);
        let guards = guards.filter(|guard| guard.on == On::Itself);
        let mut reads: BTreeSet<Path> =
            guards.filter_map(|guard| guard.path(&instance.bindings)).collect();
        let conditions = changed.iter().flat_map(|path| schema.known_while(path));
        reads.extend(conditions.map(|(cause, _)| cause));
        let led = step.changes.iter().map(|change| change.path.clone());
        Self { writes: changed.into_iter().chain(led).collect(), reads }
    }

    /// Whether these steps and another may be taken in either order: neither changes what the other
    /// reads or changes.
    fn commutes_with(&self, other: &Self) -> bool {
        let touches = |path: &&Path| self.writes.contains(*path) || self.reads.contains(*path);
        !other.writes.iter().any(|path| touches(&path))
            && !other.reads.iter().any(|path| self.writes.contains(path))
    }

    fn add(&mut self, other: Self) {
        self.writes.extend(other.writes);
        self.reads.extend(other.reads);
    }
}

fn quorum_hold(instance: &Instance, subject: Subject<'_>, scope: &mut Scope<'_>) -> Option<Hold> {
    let now = Moment { steady: scope.now, ahead: scope.gate.ahead() };
    scope.quorum.hold(subject.object, instance, now)
}

/// What the instance needs of other objects and does not find there.
fn unmet(instance: &Instance, plan: &Plan, subject: Subject<'_>) -> Option<String> {
    let holds = |guard: &Predicate| {
        let path = guard.path(&instance.bindings);
        let value = path.and_then(|path| subject.related.value(subject.object, &guard.on, &path));
        guard.test.holds(value.as_ref())
    };
    let elsewhere = |guard: &&Predicate| guard.on != On::Itself;
    let mutation = &instance.mutation;
    let lacks = mutation.requires.iter().filter(elsewhere).any(|guard| !holds(guard));
    let hinders = mutation.excludes.iter().filter(elsewhere).any(holds);
    (lacks || hinders).then(|| plan.waits_for.join(" and "))
}

/// Says that what a step had reached did not last, and why where its module tells: at `error` or
/// `exit` beside a path that it changes.
fn relapse(instance: &Instance, subject: Subject<'_>) -> String {
    let text = "the result of the step did not last";
    let mut changed = instance.changes();
    let told = changed.find_map(|(path, _)| {
        ["error", "exit"].iter().find_map(|key| told_beside(subject, &path, key))
    });
    told.map_or_else(|| text.to_owned(), |told| format!("{text}: {told}"))
}

/// Why there is no plan; first what is told as an error beside what hinders it.
pub(super) fn stuck(no_plan: &NoPlan, subject: Subject<'_>) -> String {
    let hindered = match no_plan {
        NoPlan::Gap(gap) => gap.unmet.as_slice(),
        _ => &[],
    };
    let told = hindered.iter().find_map(|unmet| told_beside(subject, &unmet.path, "error"));
    let mut held = hindered.iter().filter(|it| it.path.as_str().ends_with("/held"));
    match (told, held.find_map(|it| Some((it, told_beside(subject, &it.path, "exit")?)))) {
        (Some(error), _) => format!("{error}; {no_plan}"),
        (None, Some((unmet, exit))) => format!(
            "{} has ended ({exit}), and its `restart` setting does not start it again; set its \
             state to STOP, or use `execs` for a command that ends",
            unmet.path.as_str().trim_end_matches("/held").trim_start_matches('/')
        ),
        (None, None) => no_plan.to_string(),
    }
}

/// The text at a key beside a path.
fn told_beside<'a>(subject: Subject<'a>, path: &Path, key: &str) -> Option<&'a str> {
    let (folder, _) = path.as_str().rsplit_once('/')?;
    value_of(subject, &Path::new(format!("{folder}/{key}")).ok()?)?.as_str()
}

/// For each disruptive step of a plan, the digest of the values that it leads to; none if policies
/// cannot store them. A drain counts only on its own, as all changes have the same.
fn digests(plan: &Plan, subject: Subject<'_>) -> BTreeSet<u64> {
    if !has_level_4(subject) {
        return BTreeSet::new();
    }
    let disruptive = || plan.steps.iter().filter(|it| it.instance.mutation.disruptive);
    let digest = |step: &Step| {
        // All reasons for a power cycle have the same step, which only forgets what must change.
        let value = |change: &StepChange| {
            let all = plan.steps.iter().flat_map(|it| &it.changes);
            let last = || all.rev().find(|it| it.path == change.path)?.to.clone();
            let is_new = |it: &_| change.from.as_ref().is_some_and(|from| from != it);
            change.to.clone().or_else(|| last().filter(is_new))
        };
        let values: Vec<_> = step.changes.iter().map(|it| (it.path.as_str(), value(it))).collect();
        Some(xxh3_64(&rmp_serde::to_vec(&values).ok()?))
    };
    let is_alone = disruptive().count() == 1;
    disruptive()
        .filter(|it| is_alone || !drain::is(&it.instance, "Drain"))
        .filter_map(digest)
        .collect()
}

/// Whether something that is seen is not what is asked; what is not known does not differ.
fn differs(subject: Subject<'_>) -> bool {
    let Some(kind) = subject.catalog.kind(&subject.object.key.kind) else { return false };
    let goal = subject.goal(kind);
    let mut goal = goal.into_iter();
    goal.any(|(path, wanted)| seen(kind, subject.dsc, &path).is_some_and(|value| *value != wanted))
}

/// Whether an instance relies on something that was seen longer ago than it is good for.
fn relies_on_stale(instance: &Instance, subject: Subject<'_>, now: Millis) -> bool {
    let kind = subject.catalog.kind(&subject.object.key.kind);
    kind.is_some_and(|kind| relied_on(instance).any(|path| is_stale(kind, subject.dsc, &path, now)))
}

/// The paths that an instance changes, with what is seen there now.
fn marks(instance: &Instance, subject: Subject<'_>) -> Marks {
    let paths = instance.changes().map(|(path, _)| path);
    let marks = paths.map(|path| {
        let seen = value_of(subject, &path).cloned();
        (path, vec![seen])
    });
    marks.collect()
}

fn value_of<'a>(subject: Subject<'a>, path: &Path) -> Option<&'a crate::model::value::Value> {
    seen(subject.catalog.kind(&subject.object.key.kind)?, subject.dsc, path)
}

impl super::Flight {
    /// The paths that the attempt changes, with what was seen there when it began and is seen now.
    pub(super) fn marks(&self, subject: Subject<'_>) -> Marks {
        let marks = self.legs().map(|(path, from)| {
            (path.clone(), vec![from.cloned(), value_of(subject, path).cloned()])
        });
        marks.collect()
    }
}
