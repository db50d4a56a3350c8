//! Cloud machines that join as nodes with jobs, and that a random operator deletes amid other
//! mistakes. None may be destroyed while it is frozen, has a job or may get one.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::{
    decide::{decider::Decider, machine::Effect},
    model::{
        attempt::Attempted,
        command::{Command, Op, Target, Targets},
        dsc::{Dsc, Observed, Stamp},
        id::{Name, Uid},
        inherit::PROFILE_KIND,
        object::{Object, ObjectRef},
        path::Path,
        predicate::On,
        time::Millis,
        value::Value,
        workload::{DIGEST, JOIN_PARENTS, MACHINE, PRESENCE, PROVIDER, kinds},
    },
    plan::{
        singleton::Lease,
        view::{Related, Subject},
    },
};

use super::{World, leader, modules, operator};
use crate::{
    chance::Chance,
    log::{key, label, merge, millis, put, state},
    shrink::{self, Broken, check_seeds},
};

const NAMES: [&str; 3] = ["cloud-a", "cloud-b", "cloud-c"];

#[derive(Debug, Clone)]
enum Step {
    Wait(u64),
    Delete(usize),
    /// Its node is frozen, or thawed.
    Freeze(usize, bool),
    /// Its node gets this role.
    Relabel(usize, &'static str),
    /// The profile with the scheduler gets this selector.
    Select(&'static str),
    LoseLeader,
}

impl Step {
    fn draw(chance: &mut Chance) -> Self {
        let (number, is_wrong) =
            (usize::try_from(chance.between(0, 2)).unwrap(), chance.percent(65));
        match chance.between(0, 11) {
            0..=3 => Self::Wait(chance.between(1, 20)),
            4..=6 => Self::Delete(number),
            7 => Self::Freeze(number, is_wrong),
            8 => Self::Relabel(number, if is_wrong { "typo" } else { "c" }),
            9..=10 => Self::Select(if is_wrong { "role=none" } else { "role=c" }),
            _ => Self::LoseLeader,
        }
    }
}

struct Cloud {
    world: World,
    /// The leader's decider for the machine objects.
    decider: Decider,
    /// For each machine object: its node, and what its provider reports.
    servers: BTreeMap<Uid, (Uid, Dsc)>,
}

impl Related for World {
    fn value(&self, _: &Object, _: &On, _: &Path) -> Option<Value> {
        None
    }

    fn node(&self, name: &Name) -> Option<(Arc<Object>, Arc<Dsc>)> {
        let node = self.log.store.node(name)?;
        Some((self.log.store.enforced(node), self.machines.get(&node.uid)?.dsc.clone()))
    }
}

fn machine_key(number: usize) -> ObjectRef {
    crate::groups::key(&format!("{MACHINE}/{}", NAMES[number]))
}

fn observe(dsc: &mut Dsc, path: &'static str, value: Option<Value>, now: u64) {
    let stamp = Stamp { ms: now + 1, counter: 0, writer: Name::constant("m1") };
    dsc.merge(Path::constant(path), Observed { value, stamp, seen_at: millis(now) });
}

impl Cloud {
    fn new() -> Result<Self, String> {
        let mut world = World::after(false, &[])?;
        let manifests =
            [modules::manifests(false), vec![kinds::groups(), kinds::machines()]].concat();
        world.apply(Command::Declare { manifests })?;
        let mut provider = state(&[("/module", "command")]);
        provider.put("/command", Some(Value::from_iter(["cloud".into()])));
        world.write(vec![put(key(PROVIDER, "east"), provider)])?;
        let mut servers = BTreeMap::new();
        for object in [0, 1, 2].map(machine_key) {
            let mut cfg = state(&[("/provider", "east")]);
            cfg.put(JOIN_PARENTS, Some(Value::from_iter(["m1:3144".into()])));
            let labels = Some(label("role", "c"));
            world.write(vec![Op::Put { object: object.clone(), labels, owner: None, cfg }])?;
            let (store, mut dsc) = (&world.log.store, Dsc::new());
            let machine = store.find(&object).unwrap();
            observe(&mut dsc, PRESENCE, Some("PRESENT".into()), world.now);
            observe(&mut dsc, DIGEST, machine.cfg.get(DIGEST).cloned(), world.now);
            servers.insert(machine.uid, (store.owned_by(machine.uid).next().unwrap().uid, dsc));
        }
        world.pass(5)?;
        Ok(Self { decider: leader(world.now).0, world, servers })
    }

    fn pass(&mut self, seconds: u64) -> Result<(), String> {
        for _ in 0..seconds {
            self.world.pass(1)?;
            for uid in self.servers.keys().copied().collect::<Vec<_>>() {
                let effects = self.decide(uid, Decider::look);
                self.carry_out(uid, effects)?;
            }
        }
        Ok(())
    }

    fn decide(
        &mut self,
        uid: Uid,
        step: impl FnOnce(&mut Decider, Subject<'_>, Millis) -> Vec<Effect>,
    ) -> Vec<Effect> {
        let (world, store) = (&self.world, &self.world.log.store);
        let Some(object) = store.object(uid) else { return Vec::new() };
        let (dsc, catalog, lease) = (&self.servers[&uid].1, store.catalog(), Lease::Unbound);
        let subject =
            Subject { object, dsc, catalog, related: world, not_before: millis(0), lease };
        step(&mut self.decider, subject, millis(world.now))
    }

    fn carry_out(&mut self, uid: Uid, effects: Vec<Effect>) -> Result<(), String> {
        for effect in effects {
            if let Effect::Dispatch(dispatch) = effect {
                assert_eq!(dispatch.instance.mutation.id.name.as_str(), "Destroy");
                self.destroy(uid)?;
                self.decide(uid, |decider, subject, now| {
                    decider.attempted(&dispatch.attempt, Attempted::Succeeded, subject, now)
                });
            }
        }
        Ok(())
    }

    fn destroy(&mut self, uid: Uid) -> Result<(), String> {
        let (now, (node, dsc)) = (self.world.now, self.servers.get_mut(&uid).unwrap());
        let machine = &self.world.machines[node];
        if self.world.log.store.object(*node).is_some_and(|it| it.frozen.is_some()) {
            return Err(format!("a freeze: {} is destroyed at second {now}", machine.name));
        }
        if machine.is_in_service(now) {
            return Err(format!("running work: {} is destroyed at second {now}", machine.name));
        }
        observe(dsc, PRESENCE, Some("ABSENT".into()), now);
        self.world.machines.remove(node);
        self.world.leader.0.forget(*node);
        // The first removal takes its node.
        while let Some(revision) = self.world.log.store.object(uid).map(|it| it.revision) {
            self.world.write(vec![Op::Remove { uid, revision }])?;
        }
        Ok(())
    }

    fn take(&mut self, step: &Step) -> Result<(), String> {
        let store = &self.world.log.store;
        let node = |number| store.owned_by(store.find(&machine_key(number))?.uid).next().cloned();
        let op = match *step {
            Step::Wait(seconds) => return self.pass(seconds),
            Step::LoseLeader => {
                self.decider = leader(self.world.now).0;
                return self.world.take(&operator::Step::LoseLeader);
            }
            Step::Freeze(number, is_frozen) => {
                let targets =
                    Targets::Names(node(number).iter().map(|it| it.key.name.clone()).collect());
                let command =
                    if is_frozen { Command::Freeze { targets } } else { Command::Thaw { targets } };
                drop(self.world.apply(command));
                return Ok(());
            }
            Step::Delete(number) => Op::Delete { object: machine_key(number), force: false },
            Step::Select(selector) => {
                merge(key(PROFILE_KIND, "compute"), &[("/selector", selector)])
            }
            Step::Relabel(number, role) => {
                let Some(node) = node(number) else { return Ok(()) };
                Op::Label {
                    target: Target::One(node.key.clone()),
                    set: label("role", role),
                    unset: Vec::new(),
                }
            }
        };
        // A refusal harms nothing.
        drop(self.world.write(vec![op]));
        Ok(())
    }

    /// When the mistakes are corrected, every deleted machine is destroyed.
    fn settle(mut self) -> Result<(), String> {
        self.take(&Step::Select("role=c"))?;
        for number in 0..NAMES.len() {
            self.take(&Step::Freeze(number, false))?;
            self.take(&Step::Relabel(number, "c"))?;
        }
        for _ in 0..30 {
            self.pass(20)?;
            let is_left = |(uid, (_, dsc)): (&Uid, &(Uid, Dsc))| {
                self.world.log.store.object(*uid).is_some_and(|it| it.deleting)
                    && dsc.value(PRESENCE) != Some(&"ABSENT".into())
            };
            if !self.servers.iter().any(is_left) {
                return Ok(());
            }
        }
        Err("progress: a deleted machine is not destroyed".to_owned())
    }
}

fn run(steps: &[Step]) -> Result<Cloud, String> {
    let mut cloud = Cloud::new()?;
    steps.iter().try_for_each(|it| cloud.take(it).and_then(|()| cloud.pass(1)))?;
    Ok(cloud)
}

fn check(seed: u64) -> Result<(), Broken> {
    let mut chance = Chance::new(seed);
    let steps = (0..chance.between(3, 12)).map(|_| Step::draw(&mut chance)).collect();
    shrink::check((seed, "cloud"), steps, |steps| run(steps)?.settle())
}

#[test]
fn no_seed_destroys_running_work() {
    check_seeds(40, check);
}

#[test]
fn a_deleted_machine_is_destroyed_once_its_job_has_ended() {
    let destroyed = |seconds| {
        let cloud = run(&[Step::Delete(0), Step::Wait(seconds)]).unwrap();
        cloud.servers.values().filter(|it| it.1.value(PRESENCE) == Some(&"ABSENT".into())).count()
    };
    assert_eq!((destroyed(3), destroyed(40)), (0, 1));
}
