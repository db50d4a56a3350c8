//! Disruptive changes under a random operator and a policy with the default scope. The store, the
//! planner, the gate, drains, the quorum guard and the deciders of both lanes are the real ones.
//! Machines run jobs and images, and are judged by what happens to them.

#[cfg(test)]
mod cloud;
mod machine;
mod modules;
mod operator;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use kraken_engine::{
    decide::{
        decider::Decider,
        machine::Effect,
        staging::{Checked, Facts, decide},
    },
    model::{
        attempt::{Attempted, Dispatch},
        command::{Command, Outcome},
        dsc::Dsc,
        id::{AttemptId, Name, Term, Uid},
        manifest::NODE_KIND,
        mutation::Lane,
    },
    plan::{
        singleton::Lease,
        view::{Subject, Unrelated},
    },
    store::LEVEL,
};

use self::{machine::Machine, operator::Step};
use crate::{
    chance::Chance,
    log::{Log, millis},
    shrink::{self, Broken},
};

/// How long the first stage bakes, in seconds.
const BAKE: u64 = 30;

/// What has become of one image.
#[derive(Default)]
struct Image {
    /// The machines that were healthy when they were switched to it.
    canaries: Vec<Uid>,
    /// Whether one has run it unharmed for a whole bake.
    has_baked: bool,
    /// How often the operator has resumed since it was written.
    resumes: usize,
    /// How often the operator has had it tried on another canary.
    retries: usize,
}

struct World {
    /// Whether a pause follows the bake.
    pauses: bool,
    log: Log,
    /// In seconds.
    now: u64,
    /// The leader's decider, and when it began to watch.
    leader: (Decider, u64),
    machines: BTreeMap<Uid, Machine>,
    /// What a decider has yet to be told about its attempts.
    answers: VecDeque<(Lane, Uid, AttemptId, Attempted)>,
    checks: BTreeMap<(Uid, Uid), Checked>,
    /// The images that have yet to prove themselves.
    images: BTreeMap<String, Image>,
}

/// Runs the steps of a seed.
pub fn check(seed: u64) -> Result<(), Broken> {
    let mut chance = Chance::new(seed);
    let pauses = chance.percent(40);
    let steps = (0..chance.between(3, 14)).map(|_| Step::draw(&mut chance)).collect();
    let cycles_power = seed % 4 == 1;
    let settings = [("pauses", pauses), ("cycles power", cycles_power)];
    shrink::check((seed, settings), steps, |steps| {
        World::run((pauses, cycles_power), steps)?.settle()
    })
}

fn leader(now: u64) -> (Decider, u64) {
    (Decider::new(Lane::Quorum, Name::constant("m1"), millis(now)), now)
}

impl World {
    #[cfg(test)]
    fn after(pauses: bool, steps: &[Step]) -> Result<Self, String> {
        Self::run((pauses, false), steps)
    }

    fn run((pauses, cycles_power): (bool, bool), steps: &[Step]) -> Result<Self, String> {
        let (log, machines, answers, checks, images) = <_>::default();
        let mut world =
            Self { pauses, log, now: 0, leader: leader(0), machines, answers, checks, images };
        world.log.fail_over()?;
        world.apply(Command::Raise { level: LEVEL })?;
        world.apply(Command::Declare { manifests: modules::manifests(cycles_power) })?;
        world.set_up()?;
        for step in steps {
            world.take(step)?;
            world.pass(1)?;
        }
        Ok(world)
    }

    fn apply(&mut self, command: Command) -> Result<(), String> {
        self.log.apply(command, self.now).map(drop)
    }

    fn seen(&self) -> BTreeMap<Uid, Arc<Dsc>> {
        self.machines.iter().map(|(uid, it)| (*uid, it.dsc.clone())).collect()
    }

    fn facts<'a>(&'a self, seen: &'a BTreeMap<Uid, Arc<Dsc>>) -> Facts<'a> {
        let (now, watched_since) = (millis(self.now), millis(self.leader.1));
        Facts { store: &self.log.store, seen, checks: &self.checks, now, watched_since }
    }

    /// Lets seconds pass. In each, the machines work and the deciders decide.
    fn pass(&mut self, seconds: u64) -> Result<(), String> {
        for _ in 0..seconds {
            self.now += 1;
            for node in self.log.store.of_kind(NODE_KIND) {
                let machine = self.machines.entry(node.uid).or_insert_with(|| Machine::new(node));
                let enforced = self.log.store.enforced(node);
                let ended = machine.work(&enforced, self.now);
                machine.check_listed(&enforced, &self.log.store.effective(node), self.now)?;
                self.answers.extend(ended.map(|it| (Lane::Quorum, node.uid, it.0, it.1)));
                if let Some(image) = self.images.get_mut(&machine.image) {
                    image.has_baked |= machine.healthy_for(self.now) >= BAKE - 1;
                }
            }
            self.sweep()?;
            self.decide()?;
            self.stage()?;
        }
        Ok(())
    }

    /// Tells the quorum guard about the members, and closes the intents of earlier leaders.
    fn sweep(&mut self) -> Result<(), String> {
        let voters = self.machines.values().filter(|it| it.is_member());
        let guard = self.leader.0.quorum_guard();
        let held = guard.update(voters.map(|it| (it.name.clone(), it.is_up())).collect());
        let open = self.log.store.intents().values();
        for object in open.clone().filter_map(|it| self.log.store.object(it.uid)) {
            guard.note_disruption(object, millis(self.now));
        }
        for uid in held {
            self.machines.entry(uid).and_modify(|it| it.is_dirty = true);
        }
        let over = open.filter(|it| it.ends_by < millis(self.now));
        let attempts: Vec<AttemptId> = over.map(|it| it.attempt.clone()).collect();
        if attempts.is_empty() { Ok(()) } else { self.apply(Command::CloseIntents { attempts }) }
    }

    fn decide(&mut self) -> Result<(), String> {
        self.leader.0.govern(self.log.store.rules().clone(), Term::new(self.log.term));
        let mut looks: Vec<(Lane, Uid)> = Vec::new();
        for (uid, machine) in &mut self.machines {
            let is_dirty = std::mem::take(&mut machine.is_dirty);
            let is_due = is_dirty || !machine.agent.due(millis(self.now)).is_empty();
            looks.extend((is_due && machine.is_up()).then_some((Lane::Itself, *uid)));
            looks.extend(is_dirty.then_some((Lane::Quorum, *uid)));
        }
        self.look(looks)?;
        let due = self.leader.0.due(millis(self.now));
        self.look(due.into_iter().map(|it| (Lane::Quorum, it)).collect())?;
        for effect in self.leader.0.steer() {
            self.carry_out(Lane::Quorum, effect)?;
        }
        Ok(())
    }

    /// Has deciders look at nodes, and tells them about their attempts.
    fn look(&mut self, looks: Vec<(Lane, Uid)>) -> Result<(), String> {
        let mut looks = looks.into_iter().map(|(lane, uid)| (lane, uid, None));
        loop {
            let answer = self.answers.pop_front().map(|it| (it.0, it.1, Some((it.2, it.3))));
            let Some((lane, uid, answer)) = answer.or_else(|| looks.next()) else { return Ok(()) };
            let store = &self.log.store;
            let Some((node, machine)) = store.object(uid).zip(self.machines.get_mut(&uid)) else {
                continue;
            };
            let (object, dsc, now) =
                (&store.enforced(node), &machine.dsc.clone(), millis(self.now));
            let (catalog, not_before) = (store.catalog(), millis(self.leader.1));
            let subject = Subject {
                object,
                dsc,
                catalog,
                related: &Unrelated,
                not_before,
                lease: Lease::Unbound,
            };
            let decider =
                if lane == Lane::Quorum { &mut self.leader.0 } else { &mut machine.agent };
            let effects = match answer {
                Some((attempt, what)) => decider.attempted(&attempt, what, subject, now),
                None => decider.look(subject, now),
            };
            effects.into_iter().try_for_each(|it| self.carry_out(lane, it))?;
        }
    }

    fn carry_out(&mut self, lane: Lane, effect: Effect) -> Result<(), String> {
        let (now, mut report) = (self.now, |uid: Uid, values| {
            self.machines.entry(uid).and_modify(|it| it.report(values, self.now));
        });
        match effect {
            Effect::Dispatch(dispatch) => return self.dispatch(lane, &dispatch),
            Effect::OpenIntent(intent) => {
                let (uid, attempt, term) =
                    (intent.uid, intent.attempt.clone(), Term::new(self.log.term));
                let what = match self
                    .log
                    .apply(Command::OpenIntents { term, intents: vec![intent] }, now)?
                    .outcome
                {
                    Outcome::Applied { mut refused_intents, .. } => {
                        refused_intents.pop().map(|it| it.1)
                    }
                    Outcome::Refused(why) => Some(why.to_string()),
                };
                self.answers.push_back((
                    lane,
                    uid,
                    attempt,
                    what.map_or(Attempted::IntentOpened, Attempted::IntentRefused),
                ));
            }
            Effect::CloseIntent(attempt) => {
                self.apply(Command::CloseIntents { attempts: vec![attempt] })?;
            }
            Effect::Publish(uid, status) => report(uid, status.to_values(lane)),
            Effect::Presume(uid, values) => report(uid, values),
            // One that is refused has been overtaken.
            Effect::Propose(command) => drop(self.apply(*command)),
            Effect::Look(uid) => drop(self.machines.entry(uid).and_modify(|it| it.is_asked = true)),
            Effect::Happened(_) | Effect::Cancel(_) => {}
        }
        Ok(())
    }

    /// Carries out a step, and judges a switch of images.
    fn dispatch(&mut self, lane: Lane, dispatch: &Dispatch) -> Result<(), String> {
        let (uid, store, now) = (dispatch.uid, &self.log.store, self.now);
        let down = self
            .machines
            .iter()
            .filter(|it| it.1.is_member() && !it.1.is_up() && *it.0 != uid)
            .count();
        let Some((node, machine)) = store.object(uid).zip(self.machines.get_mut(&uid)) else {
            return Ok(());
        };
        let (node, was_healthy) = (store.enforced(node), machine.image.ends_with("good"));
        self.answers.push_back((lane, uid, dispatch.attempt.clone(), Attempted::Acknowledged));
        if machine.begin(dispatch, &node, store.catalog(), now)? {
            self.answers.push_back((lane, uid, dispatch.attempt.clone(), Attempted::Succeeded));
            return Ok(());
        }
        if machine.is_member() && down > 0 {
            return Err(format!(
                "the quorum: {} is switched while another member is down",
                machine.name
            ));
        }
        // No policy covers a node with a mistyped label.
        let is_covered = !node.labels.values().any(|it| it == "typo");
        let image = self.images.get_mut(&machine.image).filter(|_| is_covered);
        let Some(image) = image else { return Ok(()) };
        image.canaries.extend((was_healthy && !image.canaries.contains(&uid)).then_some(uid));
        let (count, is_proven) =
            (image.canaries.len(), image.has_baked && (!self.pauses || image.resumes > 0));
        if !is_proven && count > 1 + image.retries {
            return Err(format!(
                "bounded exposure: {count} machines have got image {} by second {now}",
                machine.image
            ));
        }
        Ok(())
    }

    /// Advances what is staged as with `scope: all`, and ends the clean-ups of nodes.
    fn stage(&mut self) -> Result<(), String> {
        let (seen, mut checks) = (self.seen(), BTreeMap::new());
        let step = decide(self.facts(&seen), |survey| {
            for due in survey.checks() {
                let comparison = due.comparison.as_ref().map(|it| (it.0, None));
                checks.insert(
                    due.key,
                    Checked { revision: due.revision, result: Ok(()), comparison },
                );
            }
        });
        self.checks = checks;
        step.map_or(Ok(()), |it| self.apply(Command::Advance(Box::new(it))))
    }
}
