//! Staged rollouts under a random operator. The store and the leader's decisions are the real ones;
//! machines are simple, and are judged by what they run, not by what they report.

mod judge;
mod machine;
mod operator;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt, sync::Arc};

use kraken_engine::{
    decide::staging::{Checked, DueCheck, Facts, decide},
    model::{
        command::{Command, Op, Outcome, Proposal, Txn},
        id::{Revision, Term, Uid},
        inherit,
        manifest::Manifest,
        resource::{ResourceType, Setting},
        time::Millis,
    },
    store::{LEVEL, Store, policy},
};

use self::{judge::Judge, machine::Machine, operator::Step};
use crate::chance::Chance;

/// How long each stage bakes, in seconds.
const BAKE: u64 = 30;
/// The `confirmWithin` of a policy, in seconds.
const CONFIRM: u64 = 20;
/// How many nodes there are at first.
const NODES: usize = 6;

/// A run in which an invariant does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broken {
    /// The seed that repeats it.
    pub seed: u64,
    /// The invariant, and how it is broken.
    pub why: String,
    /// The fewest of its steps that break one.
    pub steps: Vec<String>,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the rollouts of seed {} break {}", self.seed, self.why)?;
        self.steps.iter().try_for_each(|it| write!(f, "\n  {it}"))
    }
}

/// The policy of a run.
#[derive(Debug, Clone, Copy)]
struct Rules {
    /// Whether a pause follows the first bake.
    pauses: bool,
    reverts: bool,
    /// Whether it has `confirmWithin`, and a `maxRemoved` of one node.
    guards: bool,
}

struct World {
    rules: Rules,
    store: Store,
    index: u64,
    /// In seconds.
    now: u64,
    /// When the leader began to watch. It is blind until then.
    watched_since: u64,
    machines: BTreeMap<Uid, Machine>,
    /// The answers to the leader's last questions.
    checks: BTreeMap<(Uid, Uid), Checked>,
    judge: Judge,
}

/// Runs the steps of a seed.
pub fn check(seed: u64) -> Result<(), Broken> {
    let mut chance = Chance::new(seed);
    let rules = Rules {
        pauses: chance.percent(30),
        reverts: chance.percent(40),
        guards: chance.percent(50),
    };
    let mut steps: Vec<Step> =
        (0..chance.between(4, 24)).map(|_| Step::draw(&mut chance)).collect();
    let Err(mut why) = run(rules, &steps) else { return Ok(()) };
    for index in (0..steps.len()).rev() {
        let fewer = [&steps[..index], &steps[index + 1..]].concat();
        if let Err(still) = run(rules, &fewer) {
            (why, steps) = (still, fewer);
        }
    }
    let steps = [format!("{rules:?}")].into_iter().chain(steps.iter().map(|it| format!("{it:?}")));
    Err(Broken { seed, why, steps: steps.collect() })
}

fn run(rules: Rules, steps: &[Step]) -> Result<(), String> {
    let mut world = World::new(rules)?;
    for step in steps {
        world.take(step)?;
        world.pass(1)?;
    }
    world.settle()
}

fn millis(seconds: u64) -> Millis {
    Millis::new(crate::BEGINNING_MS + seconds * 1_000)
}

impl World {
    fn new(rules: Rules) -> Result<Self, String> {
        let (machines, checks, judge) = <_>::default();
        let mut world = Self {
            rules,
            store: Store::new(),
            index: 0,
            now: 0,
            watched_since: 0,
            machines,
            checks,
            judge,
        };
        let things = ResourceType::new("things").setting("version", Setting::text("What runs."));
        let manifests: Vec<Manifest> =
            vec![inherit::manifest(), policy::manifest(), things.manifest()];
        world.apply(Command::Raise { level: LEVEL })?;
        world.apply(Command::Declare { manifests })?;
        world.set_up()?;
        Ok(world)
    }

    fn apply(&mut self, command: Command) -> Result<(), String> {
        self.index += 1;
        let (at, author) = (millis(self.now), String::new());
        let proposal = Proposal { request: None, author, at, command, by: None };
        match self.store.apply(Revision::new(self.index), Term::new(1), &proposal).outcome {
            Outcome::Applied { .. } => Ok(()),
            Outcome::Refused(why) => Err(why.to_string()),
        }
    }

    fn write(&mut self, ops: Vec<Op>) -> Result<(), String> {
        self.apply(Command::Txn(Txn { ops, ..Txn::default() }))
    }

    fn answer(&self, due: &DueCheck) -> Option<((Uid, Uid), Checked)> {
        let machine = self.machines.get(&due.key.1).filter(|it| it.cut_since.is_none())?;
        let differing = machine.crashed_at.map(|_| "things/a".to_owned());
        let comparison = due.comparison.as_ref().map(|it| (it.0, differing));
        Some((due.key, Checked { revision: due.revision, result: Ok(()), comparison }))
    }

    /// Lets seconds pass. In each, the machines work and the leader decides.
    fn pass(&mut self, seconds: u64) -> Result<(), String> {
        for _ in 0..seconds {
            self.now += 1;
            let is_led = self.now >= self.watched_since;
            self.machines.retain(|uid, _| self.store.object(*uid).is_some_and(|it| !it.deleting));
            for node in self.store.of_kind("node").filter(|it| !it.deleting) {
                let machine = self.machines.entry(node.uid).or_default();
                machine.work(self.now, is_led.then_some((&self.store, node)));
            }
            self.judge.observe(&self.machines, self.rules, self.now)?;
            let seen =
                self.machines.iter().map(|(uid, it)| (*uid, Arc::clone(&it.reported))).collect();
            for _ in (0..3).filter(|_| is_led) {
                let (now, watched_since) = (millis(self.now), millis(self.watched_since));
                let (store, checks, mut due) = (&self.store, &self.checks, Vec::new());
                let facts = Facts { store, seen: &seen, checks, now, watched_since };
                let step = decide(facts, |it| due.extend(it.checks().cloned()));
                self.checks = due.iter().filter_map(|it| self.answer(it)).collect();
                let Some(step) = step else { break };
                self.apply(Command::Advance(Box::new(step)))?;
            }
        }
        Ok(())
    }
}
