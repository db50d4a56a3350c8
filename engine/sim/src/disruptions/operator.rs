//! What an operator does, and what must hold at the end.

use kraken_engine::{
    decide::{
        admission::{Observations, rehearse},
        staging::{Overview, RolloutState},
    },
    model::{
        batch::DRIVER,
        command::{Command, Op, Outcome, Refusal, Target, Targets, Txn},
        id::Name,
        inherit::PROFILE_KIND,
        manifest::NODE_KIND,
        object::ObjectRef,
        state::State,
        value::Value,
    },
    store::policy::POLICY_KIND,
};

use super::{BAKE, Image, World, leader, modules::IMAGE};
use crate::{
    chance::Chance,
    log::{key, label, merge, put, state},
};

const BEHAVIOURS: [&str; 4] = ["good", "good", "fails", "dies"];
/// `base` is for all nodes, and `compute` gives those that run jobs another image.
const PROFILES: [&str; 2] = ["base", "compute"];
const NODES: [&str; 7] = ["c1", "c2", "c3", "c4", "m1", "m2", "m3"];

/// A new image for a profile, and its behaviour.
type Edit = (&'static str, &'static str);

#[derive(Debug, Clone)]
pub(super) enum Step {
    Wait(u64),
    Edit(Vec<Edit>),
    /// A good image with `--now`.
    Urgent(&'static str),
    /// A node is labelled out of the policy and its profile for so long.
    Relabel(&'static str, u64),
    /// The same write also deletes the policy. The next one brings it back.
    Prune(Edit),
    /// The profile `compute` selects nothing for so long.
    Mistype(u64),
    /// New versions of the things of all nodes, which disrupts none.
    Things,
    /// New firmware for all nodes, which is a disruptive change of its own.
    Flash,
    /// A value of one node that has no effect.
    Note(&'static str),
    /// A good image for one node alone.
    Own(&'static str),
    Pause,
    Resume,
    Retry,
    Undo,
    LoseLeader,
}

impl Step {
    pub(super) fn draw(chance: &mut Chance) -> Self {
        let pick = |chance: &mut Chance, all: &[&'static str]| {
            chance.pick(all).copied().unwrap_or_default()
        };
        let edit = |chance: &mut Chance| (pick(chance, &PROFILES), pick(chance, &BEHAVIOURS));
        match chance.between(0, 24) {
            0..=6 => Self::Wait(chance.between(1, 2 * BAKE)),
            7..=10 => Self::Edit((0..chance.between(1, 2)).map(|_| edit(chance)).collect()),
            11 => Self::Prune(edit(chance)),
            12 => Self::Mistype(chance.between(1, 2 * BAKE)),
            13 => Self::Things,
            14..=15 => Self::Note(pick(chance, &NODES)),
            16 => Self::Own(pick(chance, &NODES)),
            17 => Self::Pause,
            18 => Self::Resume,
            19 => Self::Retry,
            20 => Self::Undo,
            21 => Self::Flash,
            22 => Self::Urgent(pick(chance, &PROFILES)),
            23 => Self::Relabel(pick(chance, &NODES[..4]), chance.between(1, 2 * BAKE)),
            _ => Self::LoseLeader,
        }
    }
}

fn policy() -> ObjectRef {
    key(POLICY_KIND, "p")
}

fn set_role(node: &str, role: &str) -> Op {
    let (target, set) = (Target::One(key(NODE_KIND, node)), label("role", role));
    Op::Label { target, set, unset: Vec::new() }
}

impl World {
    pub(super) fn write(&mut self, ops: Vec<Op>) -> Result<(), String> {
        self.apply(Command::Txn(Txn { ops, ..Txn::default() }))
    }

    fn image(&mut self, behaviour: &str) -> String {
        let name = format!("{}.{} {behaviour}", self.log.index, self.images.len());
        self.images.insert(name.clone(), Image::default());
        name
    }

    fn edit(&mut self, (profile, behaviour): Edit) -> Op {
        merge(key(PROFILE_KIND, profile), &[("/node/image", &self.image(behaviour))])
    }

    fn things(&self) -> Op {
        let version = self.log.index.to_string();
        let paths = ["/node/things/first/version", "/node/things/second/version"];
        merge(key(PROFILE_KIND, "base"), &paths.map(|it| (it, &*version)))
    }

    fn new_policy(&self) -> Op {
        let canary = format!("1 {BAKE}s{}", if self.pauses { ", 1 pause" } else { "" });
        put(policy(), state(&[("/canary", &canary), ("/selector", "role!=typo")]))
    }

    pub(super) fn set_up(&mut self) -> Result<(), String> {
        let mut base = state(&[("/node/image", "base good")]);
        base.put("/node/things/second/after", Some(Value::from_iter(["things/first".into()])));
        let driver = format!("/node{DRIVER}");
        let mut compute =
            state(&[("/selector", "role=c"), ("/node/image", "compute good"), (&driver, "slurm")]);
        compute.put("/node/things/daemon/version", Some("1".into()));
        compute.put("/priority", Some(1.into()));
        let node = |name: &str| Op::Put {
            object: key(NODE_KIND, name),
            labels: Some(label("role", &name[..1])),
            owner: None,
            cfg: State::new(),
        };
        let mut ops = vec![
            put(key(PROFILE_KIND, "base"), base),
            put(key(PROFILE_KIND, "compute"), compute),
            self.things(),
        ];
        ops.extend(NODES.map(node).into_iter().chain([self.new_policy()]));
        self.write(ops)?;
        self.pass(12)
    }

    pub(super) fn overviews(&self) -> Vec<Overview> {
        Overview::all(self.facts(&self.seen()))
    }

    fn steer(&mut self, is_paused: bool) -> Result<(), String> {
        for image in self.images.values_mut().filter(|_| !is_paused) {
            (image.resumes, image.retries) = (image.resumes + 1, image.retries + 1);
        }
        self.apply(Command::Pause { policy: policy().name, is_paused })
    }

    fn retry(&mut self) -> Result<(), String> {
        let failed: Vec<Name> =
            self.overviews().into_iter().flat_map(|it| it.failed.into_keys()).collect();
        if failed.is_empty() {
            Ok(())
        } else {
            self.apply(Command::Retry { targets: Targets::Names(failed) })
        }
    }

    fn undo(&mut self) -> Result<(), String> {
        let uid = self.log.store.staging_policy(&policy().name).map_err(|it| it.to_string())?.uid;
        match self.log.store.undo_rollout(uid) {
            Ok(txn) if txn.preconditions.iter().all(|it| it.object != policy()) => {
                self.apply(Command::Txn(txn))
            }
            _ => Ok(()),
        }
    }

    /// Whether a guard refuses a write, or warns of it.
    fn is_discouraged(&self, txn: Txn) -> bool {
        let observed = Observations { seen: self.seen(), ..<_>::default() };
        let facts = self.facts(&observed.seen);
        match rehearse(&mut facts.store.clone(), &observed, Command::Txn(txn), facts.now).outcome {
            Outcome::Applied { warnings, .. } => !warnings.is_empty(),
            Outcome::Refused(refusal) => matches!(refusal, Refusal::Hazard(_)),
        }
    }

    fn prune(&mut self, edit: Edit) -> Result<(), String> {
        let ops = vec![self.edit(edit), Op::Delete { object: policy(), force: true }];
        let txn = Txn { ops, ..Txn::default() };
        if self.is_discouraged(txn.clone()) {
            return Ok(());
        }
        self.apply(Command::Txn(txn))?;
        self.pass(5)?;
        self.write(vec![self.new_policy()])
    }

    /// A label has a typo for so long, unless that is refused.
    fn relabel(&mut self, node: &str, seconds: u64) -> Result<(), String> {
        let txn = |role| Txn { ops: vec![set_role(node, role)], ..Txn::default() };
        if self.is_discouraged(txn("typo")) {
            return Ok(());
        }
        self.apply(Command::Txn(txn("typo")))?;
        self.pass(seconds)?;
        self.apply(Command::Txn(txn("c")))
    }

    pub(super) fn take(&mut self, step: &Step) -> Result<(), String> {
        // These may take an image from a canary before it fails, or bring one back.
        if matches!(step, Step::Mistype(_) | Step::Relabel(..) | Step::Own(_) | Step::Undo) {
            self.images.values_mut().for_each(|it| it.retries += 1);
        }
        let select = |it| vec![merge(key(PROFILE_KIND, "compute"), &[("/selector", it)])];
        match *step {
            Step::Wait(seconds) => self.pass(seconds),
            Step::Edit(ref edits) => {
                let ops = edits.iter().map(|it| self.edit(*it)).collect();
                self.write(ops)
            }
            Step::Urgent(profile) => {
                let image = format!("{} urgent good", self.log.index);
                let edit = merge(key(PROFILE_KIND, profile), &[("/node/image", &image)]);
                self.write(vec![Op::Now, edit])
            }
            Step::Relabel(node, seconds) => self.relabel(node, seconds),
            Step::Prune(edit) => self.prune(edit),
            Step::Mistype(seconds) => {
                self.write(select("role=typo"))?;
                self.pass(seconds)?;
                self.write(select("role=c"))
            }
            Step::Flash => self.write(vec![merge(
                key(PROFILE_KIND, "base"),
                &[("/node/firmware", &self.log.index.to_string())],
            )]),
            Step::Things => self.write(vec![self.things()]),
            Step::Note(node) => self.write(vec![merge(
                key(NODE_KIND, node),
                &[("/note", &self.log.index.to_string())],
            )]),
            Step::Own(node) => {
                let image = self.image("good");
                self.write(vec![merge(key(NODE_KIND, node), &[(IMAGE, &image)])])
            }
            Step::Pause => self.steer(true),
            Step::Resume => self.steer(false),
            Step::Retry => self.retry(),
            Step::Undo => self.undo(),
            Step::LoseLeader => {
                self.leader = leader(self.now);
                self.machines.values_mut().for_each(|it| it.is_dirty = true);
                self.log.fail_over()
            }
        }
    }

    /// When the faults end, a good image reaches all machines, and each is back in service.
    pub(super) fn settle(mut self) -> Result<(), String> {
        let mut ops = Vec::from(PROFILES.map(|it| self.edit((it, "good"))));
        ops.push(merge(key(PROFILE_KIND, "compute"), &[("/selector", "role=c")]));
        ops.extend(NODES.map(|it| set_role(it, &it[..1])));
        self.write(ops)?;
        self.machines.values_mut().for_each(|it| it.has_console = true);
        for _ in 0..24 {
            self.pass(2 * BAKE)?;
            let store = &self.log.store;
            let is_done = self.machines.iter().all(|(uid, machine)| {
                let node = store.object(*uid).map(|it| store.effective(it));
                node.is_some_and(|it| it.cfg.text(IMAGE) == Some(&machine.image))
                    && !machine.is_drained
            });
            if is_done && self.overviews().iter().all(|it| it.state == RolloutState::Done) {
                return Ok(());
            }
            self.retry()?;
            self.steer(false)?;
        }
        Err(format!("progress: a good image does not finish: {:?}", self.overviews()))
    }
}
