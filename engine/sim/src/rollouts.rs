//! Staged rollouts under a random operator. The store and the leader's decisions are the real ones;
//! machines are simple, and are judged by what they run, not by what they report.

mod backup;
mod hosts;
mod inputs;
mod judge;
mod machine;
mod operator;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
};

use kraken_engine::{
    decide::staging::{Checked, DueCheck, Facts, decide},
    explain::change::{Proposed, Unplanned, plan_change},
    model::{
        command::{Command, Op, Refusal, Txn},
        id::{Revision, Uid},
        inherit,
        manifest::Manifest,
        object::Object,
        resource::{ResourceType, Setting},
    },
    store::{LEVEL, policy},
};

use self::{backup::Backup, hosts::Hosts, judge::Judge, machine::Machine, operator::Step};
use crate::{
    chance::Chance,
    log::{Log, millis},
    shrink::{self, Broken},
};

/// How long each stage bakes, in seconds.
const BAKE: u64 = 30;
/// The `confirmWithin` of a policy, in seconds.
const CONFIRM: u64 = 20;
/// How many nodes there are at first.
const NODES: usize = 6;

/// The policy of a run.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Rules {
    /// Whether a pause follows the first bake.
    pauses: bool,
    reverts: bool,
    /// Whether it has `confirmWithin`, and a `maxRemoved` of one node.
    guards: bool,
    /// Whether it has `stageInputs`, and the nodes read a secret beside the list of nodes.
    inputs: bool,
}

struct World {
    rules: Rules,
    log: Log,
    /// In seconds.
    now: u64,
    /// When the leader began to watch. It is blind until then.
    watched_since: u64,
    machines: BTreeMap<Uid, Machine>,
    /// The answers to the leader's last questions.
    checks: BTreeMap<(Uid, Uid), Checked>,
    judge: Judge,
    hosts: Hosts,
    backup: Option<Backup>,
    /// The writes that have brought back earlier versions.
    returns: BTreeSet<Revision>,
    /// For each version: the writes that have put it into an object.
    written: BTreeMap<String, BTreeSet<Revision>>,
}

/// Runs the steps of a seed.
pub fn check(seed: u64) -> Result<(), Broken> {
    let mut chance = Chance::new(seed);
    let rules = Rules {
        pauses: chance.percent(30),
        reverts: chance.percent(40),
        guards: chance.percent(50),
        inputs: chance.percent(40),
    };
    let steps = (0..chance.between(4, 24)).map(|_| Step::draw(&mut chance)).collect();
    shrink::check((seed, rules), steps, |steps| run(rules, steps))
}

fn run(rules: Rules, steps: &[Step]) -> Result<(), String> {
    let mut world = World::new(rules)?;
    for step in steps {
        world.take(step)?;
        world.pass(1)?;
    }
    world.settle()
}

impl World {
    fn new(rules: Rules) -> Result<Self, String> {
        let (log, machines, checks, judge, hosts, backup, returns, written) = <_>::default();
        let mut world = Self {
            rules,
            log,
            now: 0,
            watched_since: 0,
            machines,
            checks,
            judge,
            hosts,
            backup,
            returns,
            written,
        };
        let things =
            ResourceType::new("things").setting("version", Setting::text("What runs.").template());
        let files =
            ResourceType::new("files").setting("template", Setting::text("A list.").template());
        let manifests: Vec<Manifest> =
            vec![inherit::manifest(), policy::manifest(), things.manifest(), files.manifest()];
        world.apply(Command::Raise { level: LEVEL })?;
        world.apply(Command::Declare { manifests })?;
        world.set_up()?;
        Ok(world)
    }

    fn apply(&mut self, command: Command) -> Result<(), String> {
        let applied = self.log.apply(command, self.now)?;
        let revision = self.log.store.revision();
        for change in &applied.changes {
            for (path, value) in change.object().cfg.iter() {
                let old = change.before().and_then(|it| it.cfg.get(path.as_str()));
                if path.as_str().ends_with("/version") && old != Some(value) {
                    self.written.entry(value.to_string()).or_default().insert(revision);
                }
            }
        }
        if let Some(backup) = &mut self.backup {
            backup.see(&applied.changes, revision);
        }
        Ok(())
    }

    /// Writes, and checks that the plan of the write has each node that it is to change.
    fn write(&mut self, ops: Vec<Op>) -> Result<(), String> {
        let (store, txn) = (&self.log.store.clone(), Txn { ops, ..Txn::default() });
        let (observed, declared, at) = (<_>::default(), <_>::default(), millis(self.now));
        let plan =
            plan_change(Proposed { store, observed, declared, txn: txn.clone(), at }, |_, _| {
                ControlFlow::Continue(())
            });
        self.apply(Command::Txn(txn))?;
        // The rollouts must also hold without the guards, but such a write has no plan.
        if let Err(Unplanned::Refused(Refusal::Hazard(_))) = plan {
            return Ok(());
        }
        let plan = plan.map_err(|it| it.to_string())?;
        let readers = plan.readers().into_values().flatten().map(|it| it.uid);
        let planned: BTreeSet<Uid> =
            plan.objects.iter().map(|it| it.object.uid).chain(readers).collect();
        let is_missed = |old: &&Arc<Object>| {
            let new = self.log.store.object(old.uid).filter(|_| !planned.contains(&old.uid));
            new.is_some_and(|new| {
                inputs::declared(store, old) != inputs::declared(&self.log.store, new)
            })
        };
        store
            .of_kind("node")
            .find(is_missed)
            .map_or(Ok(()), |it| Err(format!("the plan: it leaves out {}", it.key)))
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
            self.machines
                .retain(|uid, _| self.log.store.object(*uid).is_some_and(|it| !it.deleting));
            for node in self.log.store.of_kind("node").filter(|it| !it.deleting) {
                let machine = self.machines.entry(node.uid).or_default();
                machine.work(self.now, is_led.then_some((&self.log.store, node)));
            }
            self.judge.observe(&self.machines, self.rules, self.now)?;
            self.hosts.render(&self.log.store, &self.machines)?;
            let seen =
                self.machines.iter().map(|(uid, it)| (*uid, Arc::clone(&it.reported))).collect();
            for _ in (0..3).filter(|_| is_led) {
                let (now, watched_since) = (millis(self.now), millis(self.watched_since));
                let (store, checks, mut due) = (&self.log.store, &self.checks, Vec::new());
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
