//! What an operator and the network do, and what must hold after an undo and at the end.

use std::collections::BTreeSet;

use kraken_engine::{
    decide::staging::is_pending,
    model::{
        command::{Command, Op, Target, Targets},
        id::{Revision, Uid},
        inherit::{PROFILE_KIND, PROFILES as PROFILES_PATH},
        manifest::NODE_KIND,
        object::{Object, ObjectRef},
        path::Path,
        state::State,
    },
    store::policy::POLICY_KIND,
};

use super::{BAKE, CONFIRM, NODES, World, inputs, machine::Machine};
use crate::{
    chance::Chance,
    log::{key, label, merge, put, state},
};

const BEHAVIOURS: [&str; 8] =
    ["good", "good", "good", "good", "fails", "crashes", "seldom", "cuts"];
/// Each with its selector. All have the things `a` and `b`, but `base`, which has `c` and `d`.
const PROFILES: [(&str, &str); 3] = [("web", "role=web"), ("db", "role=db"), ("base", "role")];
const ROLES: [&str; 3] = ["web", "db", "typo"];

/// A new version: its profile, one of the two things there, and its behaviour.
type Edit = (usize, bool, &'static str);

/// Nodes are chosen by a number, modulo their count.
#[derive(Debug, Clone)]
pub(super) enum Step {
    Wait(u64),
    Edit(Vec<Edit>),
    /// The same write also deletes the policy. The next one brings it back.
    Prune(Edit),
    /// The same write also takes the stages out of the policy. The next one brings them back.
    Loosen(Edit),
    RenamePolicy,
    /// A profile has another name for so long.
    RenameProfile(usize, u64),
    /// A new version of the secret.
    Secret(&'static str),
    /// A new version in a label that all nodes read through `nodes()`.
    List(&'static str),
    Backup,
    /// The profiles are applied as they were at the backup.
    StaleFolder,
    /// Nodes and profiles are rolled back to the revision of the backup.
    Rollback,
    Restore,
    /// A profile gets a selector that matches nothing for so long.
    Mistype(usize, u64),
    /// A good version of a thing of its own is written for all nodes with `--now`.
    Urgent,
    /// A value of the node's own, which hides that of a profile or not.
    Set(usize, bool),
    Unset(usize),
    Label(usize, &'static str),
    Join(&'static str),
    Delete(usize),
    Freeze(usize),
    Thaw,
    Resume,
    Retry,
    Undo,
    /// The same for the second write in the history.
    UndoEarlier,
    Unplug(usize, u64),
    /// There is no leader for so long, and the next one starts from a snapshot.
    LoseLeader(u64),
}

impl Step {
    pub(super) fn draw(chance: &mut Chance) -> Self {
        let number = |chance: &mut Chance, below: u64| {
            usize::try_from(chance.between(1, below) - 1).unwrap_or_default()
        };
        let edit = |chance: &mut Chance| {
            (number(chance, 3), chance.percent(50), BEHAVIOURS[number(chance, 8)])
        };
        let (node, role) = (number(chance, 3), ROLES[number(chance, 3)]);
        match chance.between(0, 39) {
            0..=6 => Self::Wait(chance.between(1, 2 * BAKE)),
            7..=11 => Self::Edit((0..chance.between(1, 2)).map(|_| edit(chance)).collect()),
            12 => Self::Prune(edit(chance)),
            13 => Self::Loosen(edit(chance)),
            14 => Self::RenamePolicy,
            15 => Self::Set(node, chance.percent(50)),
            16 => Self::Label(node, role),
            17 => Self::Join(role),
            18 => Self::Delete(node),
            19 => Self::Freeze(node),
            20 => Self::Thaw,
            21 => Self::Resume,
            22 => Self::Undo,
            23 => Self::Unplug(node, chance.between(1, 2 * BAKE)),
            24 => Self::Unset(node),
            25 => Self::Retry,
            26 => Self::Mistype(node, chance.between(1, 2 * BAKE)),
            27 => Self::Urgent,
            28 => Self::RenameProfile(node, chance.between(1, 2 * BAKE)),
            29..=30 => Self::Secret(edit(chance).2),
            31..=32 => Self::List(edit(chance).2),
            33..=34 => Self::Backup,
            35 => Self::StaleFolder,
            36 => Self::Rollback,
            37 => Self::Restore,
            38 => Self::UndoEarlier,
            _ => Self::LoseLeader(chance.between(1, 2 * BAKE)),
        }
    }
}

impl World {
    fn new_node(&self, number: u64, name: &str) -> Op {
        let object = key(NODE_KIND, &format!("n{}", self.log.index * 10 + number));
        Op::Put { object, labels: Some(label("role", name)), owner: None, cfg: State::new() }
    }

    fn new_policy(&self) -> Op {
        let canary = format!("1 {BAKE}s{}", if self.rules.pauses { ", 1 pause" } else { "" });
        let on_failure = if self.rules.reverts { "revert" } else { "stop" };
        let mut cfg = state(&[("/scope", "all"), ("/canary", &canary), ("/onFailure", on_failure)]);
        cfg.put("/stageInputs", self.rules.inputs.then(|| true.into()));
        if self.rules.guards {
            cfg.put("/confirmWithin", Some(format!("{CONFIRM}s").into()));
            cfg.put("/maxRemoved", Some(1.into()));
        }
        Op::Put {
            object: key(POLICY_KIND, &format!("p{}", self.log.index)),
            labels: None,
            owner: None,
            cfg,
        }
    }

    fn policy(&self) -> ObjectRef {
        let live = self.log.store.of_kind(POLICY_KIND).next();
        live.map_or_else(|| key(POLICY_KIND, "none"), |it| it.key.clone())
    }

    fn edit(&mut self, (profile, is_first, behaviour): Edit) -> Op {
        let thing = [["b", "a"], ["d", "c"]][profile / 2][usize::from(is_first)];
        let (path, version) =
            (format!("/node/things/{thing}/version"), self.judge.version(behaviour));
        merge(key(PROFILE_KIND, PROFILES[profile].0), &[(&path, &version)])
    }

    fn all_good(&mut self) -> Vec<Op> {
        (0..2 * PROFILES.len()).map(|it| self.edit((it / 2, it % 2 == 0, "good"))).collect()
    }

    pub(super) fn set_up(&mut self) -> Result<(), String> {
        let profile = |(name, selector)| Op::Put {
            object: key(PROFILE_KIND, name),
            labels: None,
            owner: None,
            cfg: state(&[("/selector", selector)]),
        };
        let mut ops = Vec::from(PROFILES.map(profile));
        ops.extend(self.all_good());
        ops.extend((0..NODES).map(|it| self.new_node(it as u64, ROLES[it % 2])));
        self.write(ops)?;
        self.set_up_inputs()?;
        self.judge.exempt_all();
        self.write(vec![self.new_policy()])?;
        self.pass(2)
    }

    pub(super) fn node(&self, number: usize) -> Option<(Uid, ObjectRef)> {
        let all: Vec<_> = self.log.store.of_kind(NODE_KIND).filter(|it| !it.deleting).collect();
        all.get(number % all.len().max(1)).map(|it| (it.uid, it.key.clone()))
    }

    fn resume(&mut self) -> Result<(), String> {
        self.judge.resume();
        let mut all = self.log.store.governors().into_iter();
        all.try_for_each(|it| self.apply(Command::Pause { policy: it.name, is_paused: false }))
    }

    fn retry(&mut self) -> Result<(), String> {
        self.judge.resume();
        let mut all = self.log.store.governors().into_iter();
        all.try_for_each(|it| self.apply(Command::RetryRollout { policy: it.name }))
    }

    pub(super) fn take(&mut self, step: &Step) -> Result<(), String> {
        if !is_pending(&self.log.store) {
            self.judge.exempt_all();
        } else if !self.rules.reverts && !self.rules.guards {
            // Such a policy does not bake a change that has no further nodes to reach.
            self.judge.note_complete(&self.awaited(), self.machines.keys().next_back().copied());
        }
        let delete = |object| Op::Delete { object, force: true };
        match *step {
            Step::Wait(seconds) => self.pass(seconds),
            Step::Edit(ref edits) => {
                let ops = edits.iter().map(|it| self.edit(*it)).collect();
                self.write(ops)
            }
            Step::Prune(edit) => {
                let ops = vec![self.edit(edit), delete(self.policy())];
                self.write(ops)?;
                self.write(vec![self.new_policy()])
            }
            Step::Loosen(edit) => {
                let (object, unset) = (self.policy(), vec![Path::constant("/canary")]);
                let cfg = self.log.store.find(&object).map_or_default(|it| it.cfg.clone());
                let loosen =
                    Op::Merge { target: Target::One(object.clone()), set: State::new(), unset };
                let ops = vec![self.edit(edit), loosen];
                self.write(ops)?;
                self.pass(3)?;
                self.write(vec![Op::Put { object, labels: None, owner: None, cfg }])
            }
            Step::RenamePolicy => self.write(vec![delete(self.policy()), self.new_policy()]),
            Step::Mistype(profile, seconds) => self.mistype(profile, seconds),
            Step::RenameProfile(profile, seconds) => {
                self.rename(PROFILES[profile].0, "renamed")?;
                self.pass(seconds)?;
                self.rename("renamed", PROFILES[profile].0)
            }
            Step::Secret(behaviour) => self.set_secret(behaviour),
            Step::List(behaviour) => self.set_list(behaviour),
            Step::Backup | Step::StaleFolder | Step::Rollback | Step::Restore => {
                self.take_with_backup(step)
            }
            Step::Urgent => self.urgent(),
            Step::Join(name) => self.write(vec![self.new_node(0, name)]),
            Step::Thaw => self.apply(Command::Thaw { targets: Targets::All }),
            Step::Resume => self.resume(),
            Step::Retry => self.retry(),
            Step::Undo | Step::UndoEarlier => self.undo(matches!(step, Step::UndoEarlier)),
            Step::LoseLeader(seconds) => {
                self.log.fail_over()?;
                self.hosts.replace_member();
                self.watched_since = self.now + seconds;
                self.pass(seconds)
            }
            Step::Set(node, _)
            | Step::Unset(node)
            | Step::Label(node, _)
            | Step::Delete(node)
            | Step::Freeze(node)
            | Step::Unplug(node, _) => self.node(node).map_or(Ok(()), |it| self.take_on(it, step)),
        }
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), String> {
        let object = key(PROFILE_KIND, from);
        let cfg = self.log.store.find(&object).map_or_default(|it| it.cfg.clone());
        self.write(vec![Op::Delete { object, force: true }, put(key(PROFILE_KIND, to), cfg)])
    }

    /// With `maxRemoved`, a typo takes the things of a profile from one machine at most.
    fn mistype(&mut self, profile: usize, seconds: u64) -> Result<(), String> {
        let (name, selector) = PROFILES[profile];
        let count =
            |world: &Self| world.machines.values().map(|it| it.running.len()).sum::<usize>();
        let is_settled =
            !is_pending(&self.log.store) && self.machines.values().all(|it| !it.is_behind);
        let before = count(self);
        self.write(vec![merge(key(PROFILE_KIND, name), &[("/selector", "role=nobody")])])?;
        self.pass(seconds)?;
        let lost = before.saturating_sub(count(self));
        if self.rules.guards && is_settled && lost > if self.rules.inputs { 4 } else { 3 } {
            return Err(format!("maxRemoved: the machines have lost {lost} things"));
        }
        self.write(vec![merge(key(PROFILE_KIND, name), &[("/selector", selector)])])
    }

    /// An urgent write reaches all connected machines at once. The judge sees what it takes along.
    /// Every other one edits a profile that may have a change under way.
    fn urgent(&mut self) -> Result<(), String> {
        let (object, version) = (
            key(PROFILE_KIND, &format!("u{}", self.log.index)),
            format!("{} urgent good", 1_000 + self.log.index),
        );
        let path = format!("/node/things/{}/version", object.name);
        let has_base =
            |node: &Object| node.cfg.texts(PROFILES_PATH).any(|it| it.starts_with("base@"));
        let store = &self.log.store;
        let edits = self.log.index.is_multiple_of(2)
            && store.of_kind(NODE_KIND).all(|it| has_base(it) && has_base(&store.enforced(it)));
        let op = if edits {
            merge(key(PROFILE_KIND, "base"), &[(&path, &version)])
        } else {
            put(object, state(&[(&path, &version)]))
        };
        self.write(vec![Op::Now, op])?;
        self.pass(1)?;
        // The leader has yet to hear of one that reconnects later.
        let connected = self.machines.iter().filter(|it| it.1.cut_since.is_none());
        let connected: BTreeSet<Uid> = connected.map(|it| *it.0).collect();
        self.pass(1)?;
        let is_missed = |it: &&Machine| it.is_at_work() && !it.running.contains(&version);
        match connected.iter().filter_map(|it| self.machines.get(it)).find(is_missed) {
            Some(it) => Err(format!("urgency: a machine runs only {:?}", it.running)),
            None => Ok(()),
        }
    }

    fn take_on(&mut self, (uid, object): (Uid, ObjectRef), step: &Step) -> Result<(), String> {
        match *step {
            Step::Set(_, hides) => {
                let path = if hides { "/things/a/version" } else { "/things/own/version" };
                let version = self.judge.version("good");
                self.write(vec![merge(object, &[(path, &version)])])
            }
            Step::Label(_, name) => self.write(vec![Op::Label {
                target: Target::One(object),
                set: label("role", name),
                unset: Vec::new(),
            }]),
            Step::Unset(_) => {
                let (target, unset) = (Target::One(object), vec![Path::constant("/things")]);
                self.write(vec![Op::Merge { target, set: State::new(), unset }])
            }
            Step::Delete(_) => self.write(vec![Op::Delete { object, force: true }]),
            Step::Unplug(_, seconds) => {
                self.machines.entry(uid).or_default().down_until = self.now + seconds;
                Ok(())
            }
            _ => self.apply(Command::Freeze { targets: Targets::Names(vec![object.name]) }),
        }
    }

    /// The versions that a machine has yet to get, or on which it reports a failure.
    fn awaited(&self) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        for node in self.log.store.of_kind(NODE_KIND) {
            let healthy = self.machines.get(&node.uid).filter(|it| !it.reports_failure());
            let declared = inputs::declared(&self.log.store, node).into_iter();
            all.extend(declared.filter(|name| healthy.is_none_or(|it| !it.running.contains(name))));
        }
        // The secret is not among them, and has all nodes as readers.
        all.extend(
            self.log
                .store
                .of_kind(NODE_KIND)
                .flat_map(|it| inputs::served(&self.log.store, &self.log.store.effective(it))),
        );
        all
    }

    /// The versions in Cfg, each after its number.
    fn declared(&self) -> BTreeSet<(u64, String)> {
        let values = self.log.store.objects().flat_map(|it| it.cfg.iter());
        let versions =
            values.filter(|it| it.0.as_str().ends_with("/version")).map(|it| it.1.to_string());
        versions.filter_map(|it| Some((it.split(' ').next()?.parse().ok()?, it))).collect()
    }

    /// An undo takes away only what its write and the corrections of that have written. It brings
    /// back no newer version, unless one of them had brought back an older one.
    fn undo(&mut self, is_earlier: bool) -> Result<(), String> {
        let (before, live, store) = (self.declared(), self.policy(), &self.log.store);
        let policy = store.governors().pop().filter(|it| it.name == live.name).map(|it| it.uid);
        let write = |policy| match store.rollout_history(policy).nth(1).filter(|_| is_earlier) {
            Some(record) => store.undoable_write(policy, record.revision),
            None => store.undone_write(policy),
        };
        let Some(undone) = policy.and_then(|it| Some((it, write(it)?))) else { return Ok(()) };
        let records = store.undone_records(undone.0, undone.1).map(|it| it.revision);
        let writes: BTreeSet<Revision> = records.collect();
        let Ok(txn) = store.undo_write(undone.0, Some(undone.1)) else { return Ok(()) };
        if self.undo_secret(undone, txn.preconditions.is_empty())? {
            return Ok(());
        }
        // It may delete or restore the policy, whose own versions this does not follow.
        if txn.preconditions.iter().any(|it| it.object.kind.as_str() == POLICY_KIND) {
            return Ok(());
        }
        self.apply(Command::Txn(txn))?;
        let after = self.declared();
        let (gone, back) = (before.difference(&after).max(), after.difference(&before).max());
        // A policy that has taken over a rollout has no records of it.
        let is_foreign = |it: &&(u64, String)| {
            writes.contains(&undone.1) && self.written[&it.1].is_disjoint(&writes)
        };
        if let Some(it) = before.difference(&after).find(is_foreign) {
            return Err(format!("exact undo: it has taken away {it:?} of another write"));
        }
        let has_returned = writes.iter().chain([&undone.1]).any(|it| self.returns.contains(it));
        if gone.is_some() && back > gone && !has_returned {
            return Err(format!("exact undo: it has replaced {gone:?} by {back:?}"));
        }
        Ok(())
    }

    /// When the faults end, a good version of everything reaches all machines.
    pub(super) fn settle(&mut self) -> Result<(), String> {
        self.apply(Command::Thaw { targets: Targets::All })?;
        for machine in self.machines.values_mut() {
            machine.down_until = 0;
        }
        self.pass(3 * BAKE)?;
        if let Some(version) = self.judge.unreverted(&self.machines).filter(|_| self.rules.reverts)
        {
            return Err(format!("automatic return: a machine still fails on {version}"));
        }
        let ops = self.all_good();
        self.write(ops)?;
        self.set_secret("good")?;
        self.set_list("good")?;
        self.machines.values_mut().for_each(|it| it.has_console = true);
        for _ in 0..40 {
            self.pass(BAKE + 5)?;
            if !is_pending(&self.log.store) {
                break;
            }
            self.retry()?;
            self.resume()?;
        }
        match self.machines.values().find(|it| it.is_bad()) {
            _ if is_pending(&self.log.store) => {
                Err("progress: a good version does not finish".to_owned())
            }
            Some(it) => Err(format!("progress: a machine still runs {:?}", it.running)),
            None => Ok(()),
        }
    }
}
