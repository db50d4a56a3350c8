//! A store and a steward, with hosts that do at once what they are asked: for tests of what is
//! decided, and to measure that.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kraken_engine::{
    decide::steward::{Steward, Words, World},
    model::{
        command::{Command, Op, Outcome, Proposal, Refusal, Target, Txn},
        dsc::{Dsc, HybridClock, Observed},
        id::{Name, Revision, Term, Uid},
        manifest::{Extension, Manifest, PathSpec, Type},
        mutation::Lane,
        object::{Labels, Object, ObjectRef},
        path::Path,
        state::State,
        status::{PhaseName, Status},
        time::Millis,
        value::Value,
        workload::{APPLICATION, CHECK, DIGEST, GROUP, PASS, PRESENCE, kinds, site_of},
    },
    store::{LEVEL, Store, policy},
};

/// The fleet.
pub struct Fleet {
    /// Its Cfg.
    pub store: Store,
    /// Its time.
    pub now: Millis,
    /// Nodes, clusters and objects on which everything fails. So does the command `bad`.
    pub broken: BTreeSet<Name>,
    dsc: BTreeMap<Uid, Arc<Dsc>>,
    steward: Steward,
    term: Term,
    index: u64,
    stamps: HybridClock,
    away: BTreeSet<ObjectRef>,
    /// What hosts have yet to see to.
    undone: BTreeSet<Uid>,
}

/// The object that `KIND/NAME` means; in the namespace `default`, where its kind has namespaces.
pub fn key(text: &str) -> ObjectRef {
    let (kind, name) = text.split_once('/').unwrap_or(("node", text));
    let namespace = (!["node", "policy", "provider", "quota"].contains(&kind))
        .then(|| Name::constant("default"));
    ObjectRef { kind: Name::constant(kind), namespace, name: Name::constant(name) }
}

/// Reads `path=value; list=[a|b]; @label=value`.
fn read(text: &str) -> (Labels, State) {
    let (mut labels, mut cfg) = (Labels::new(), State::new());
    for (path, value) in text.split(';').filter_map(|pair| pair.trim().split_once('=')) {
        if let Some(label) = path.strip_prefix('@') {
            labels.insert(Name::constant(label), value.to_owned());
            continue;
        }
        let list = value.strip_prefix('[').map(|items| {
            items.trim_end_matches(']').split_terminator('|').map(Value::from).collect()
        });
        cfg.put(&format!("/{path}"), list.or_else(|| Some(Value::from_text(value))));
    }
    (labels, cfg)
}

impl Fleet {
    /// Nodes `n1` and so on, of four processors, in turn in the racks `r1`, `r2` and `r0`.
    pub fn of(nodes: usize) -> Result<Self, Refusal> {
        let mut fleet = Self {
            store: Store::new(),
            now: Millis::new(crate::BEGINNING_MS),
            broken: BTreeSet::new(),
            dsc: BTreeMap::new(),
            steward: Steward::default(),
            term: Term::default(),
            index: 0,
            stamps: HybridClock::new(Name::constant("m1")),
            away: BTreeSet::new(),
            undone: BTreeSet::new(),
        };
        let node = Manifest::new("node")
            .extension(Extension::new("node").path(PathSpec::input("/note", Type::Text)));
        let tasks =
            kinds::tasks(&["/command", "/user"].map(|path| PathSpec::input(path, Type::Text)));
        fleet.order(Command::Raise { level: LEVEL })?;
        fleet.order(Command::Declare {
            manifests: vec![
                node,
                policy::manifest(),
                tasks,
                kinds::groups(),
                kinds::machines(),
                kinds::kubernetes(),
                kinds::metrics(),
            ],
        })?;
        for number in 1..=nodes {
            fleet.write(&format!("n{number}"), &format!("@rack=r{}", number % 3))?;
            fleet.link(&format!("n{number}"), true);
        }
        Ok(fleet)
    }

    fn apply(&mut self, command: Command) -> Outcome {
        self.index += 1;
        let proposal =
            Proposal { request: None, author: String::new(), at: self.now, command, by: None };
        let applied = self.store.replicate(Revision::new(self.index), self.term, &proposal);
        let changed = applied.changes.iter().map(|change| change.object().uid);
        self.undone.extend(changed.clone());
        self.steward.mark(changed);
        applied.outcome
    }

    fn order(&mut self, command: Command) -> Result<(), Refusal> {
        match self.apply(command) {
            Outcome::Applied { .. } => Ok(()),
            Outcome::Refused(why) => Err(why),
        }
    }

    fn transact(&mut self, ops: Vec<Op>) -> Result<(), Refusal> {
        self.order(Command::Txn(Txn { ops, ..Txn::default() }))
    }

    /// Creates or changes an object, as `path=value; list=[a|b]; @label=value` says.
    pub fn write(&mut self, object: &str, text: &str) -> Result<(), Refusal> {
        self.write_all([(object.to_owned(), text.to_owned())])
    }

    /// The same of several, in one write.
    pub fn write_all(
        &mut self,
        all: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), Refusal> {
        let ops = all.into_iter().flat_map(|(object, text)| {
            let (object, (labels, cfg)) = (key(&object), read(&text));
            if self.store.find(&object).is_none() {
                return vec![Op::Put { object, labels: Some(labels), owner: None, cfg }];
            }
            let target = Target::One(object);
            vec![
                Op::Merge { target: target.clone(), set: cfg, unset: Vec::new() },
                Op::Label { target, set: labels, unset: Vec::new() },
            ]
        });
        self.transact(ops.collect())
    }

    fn tell(&mut self, uid: Uid, words: Words) {
        let (dsc, stamp) =
            (Arc::make_mut(self.dsc.entry(uid).or_default()), self.stamps.stamp(self.now));
        for (path, value) in words {
            dsc.merge(path, Observed { value, stamp: stamp.clone(), seen_at: self.now });
        }
        self.steward.mark([uid]);
    }

    /// Something is seen of an object.
    pub fn see(&mut self, object: &ObjectRef, text: &str) {
        let Some(uid) = self.store.find(object).map(|it| it.uid) else { return };
        self.tell(
            uid,
            read(text).1.iter().map(|(path, value)| (path.clone(), Some(value.clone()))).collect(),
        );
    }

    /// A node, a cluster or a provider is reached, or no longer.
    pub fn link(&mut self, site: &str, is_up: bool) {
        let site = key(site);
        self.see(
            &site,
            match (site.is_node(), is_up) {
                (true, true) => "link=UP; modules/tasks/state=RUN; host/cpu/count=4",
                (true, false) => "link=DOWN",
                (false, true) => "check=PASS; capacity/cpu=4",
                (false, false) => "check=no answer",
            },
        );
        if is_up {
            self.away.remove(&site);
        } else {
            self.away.insert(site);
        }
    }

    /// Another member leads, which knows no more than Cfg and Dsc.
    pub fn fail_over(&mut self) {
        self.term = Term::new(self.term.get() + 1);
        self.steward = Steward::new(self.term, &self.store);
    }

    /// Has the steward decide all that is due.
    pub fn decide(&mut self) -> Vec<(Uid, Command)> {
        let world = World {
            store: &self.store,
            seen: &self.dsc,
            members: &BTreeMap::new(),
            now: self.now.into(),
        };
        let effects = self.steward.step(&world, usize::MAX);
        for (uid, words) in effects.words {
            self.tell(uid, words);
        }
        effects.commands
    }

    fn answer(&mut self, uid: Uid, outcome: Option<&Outcome>) {
        let world = World {
            store: &self.store,
            seen: &self.dsc,
            members: &BTreeMap::new(),
            now: self.now.into(),
        };
        self.steward.answered(&world, uid, outcome);
    }

    fn host(&mut self, object: &Object) {
        let (Object { uid, revision, key, cfg, .. }, site) =
            (object, site_of(object.key.kind.as_str(), &object.cfg));
        let Some(site) = site.filter(|_| cfg.get("/node").is_none()) else { return };
        if self.away.contains(&site) {
            self.undone.insert(*uid);
            return;
        }
        if object.deleting {
            return drop(self.transact(vec![Op::Remove { uid: *uid, revision: *revision }]));
        }
        let zone = cfg.text("/zone").map(Name::constant);
        let fails = cfg.text("/command") == Some("bad")
            || [&site.name, &key.name].into_iter().chain(&zone).any(|it| self.broken.contains(it));
        let phase = if fails { PhaseName::BackingOff } else { PhaseName::Converged };
        let status = Status {
            phase,
            revision: *revision,
            step: None,
            reason: None,
            reason_code: None,
            waits_for: None,
            since: self.now,
            attempts: 0,
            last_error: fails.then(|| "exit 1".to_owned()),
            next_retry: None,
        };
        self.tell(*uid, status.to_values(Lane::Itself));
        // A step that fails leaves what was there before.
        if !fails {
            let digest = cfg.text(DIGEST).unwrap_or_default();
            let facts = [(PRESENCE, "PRESENT"), (CHECK, PASS), (DIGEST, digest)];
            self.tell(*uid, facts.map(|(at, text)| (Path::constant(at), Some(text.into()))).into());
        }
    }

    fn hosts(&mut self) {
        for uid in std::mem::take(&mut self.undone) {
            if let Some(object) = self.store.object(uid).cloned() {
                self.host(&object);
            }
        }
    }

    /// A quarter of a second: the steward decides, its commands are applied, and hosts act.
    pub fn tick(&mut self) {
        self.now = self.now.after_ms(250);
        for (uid, command) in self.decide() {
            let outcome = self.apply(command);
            self.answer(uid, Some(&outcome));
        }
        self.hosts();
    }

    /// What is said of an object.
    pub fn status(&self, object: &Object) -> Option<Status> {
        Status::of(self.dsc.get(&object.uid)?)
    }

    /// Whether all groups and applications have converged.
    pub fn has_converged(&self) -> bool {
        self.store
            .of_kind(GROUP)
            .chain(self.store.of_kind(APPLICATION))
            .all(|it| self.status(it).is_some_and(|status| status.is_converged_at(it.revision)))
    }
}
