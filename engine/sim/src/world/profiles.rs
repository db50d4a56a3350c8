//! The operator's work on profiles: she writes, changes and deletes them, moves nodes between
//! them, and steers their rollouts.

use super::{Event, World};
use crate::{
    invariants::What,
    log::{key, label, merge, put, state},
};
use kraken_engine::{
    model::{
        command::{Command, Op, Target, Txn},
        id::Name,
        inherit::PROFILE_KIND,
        manifest::NODE_KIND,
        object::Labels,
        path::Path,
        state::State,
    },
    store::policy::POLICY_KIND,
};

/// The profiles with their things, by rising priority. The second overrides one of the first.
const PROFILES: [(&str, [&str; 2]); 2] = [("base", ["a", "b"]), ("role", ["b", "c"])];
/// The policy with `scope: all`.
const POLICY: &str = "site";

impl World {
    /// In most worlds, a policy with `scope: all` and a canary, which stays to the end.
    pub(super) fn staging_policy(&mut self) -> Option<Op> {
        if !self.chance.percent(60) {
            return None;
        }
        let (nodes, bake_s) = (1 + usize::from(self.chance.percent(20)), self.chance.between(1, 5));
        self.record(0, What::Canary { nodes, bake_ms: bake_s * 1_000 });
        let on_failure = if self.chance.percent(25) { "revert" } else { "stop" };
        let canary = format!("{nodes} {bake_s}s");
        let cfg = state(&[("/scope", "all"), ("/canary", &canary), ("/onFailure", on_failure)]);
        Some(put(key(POLICY_KIND, POLICY), cfg))
    }

    /// The operator takes one step, until the chaos is over.
    pub(super) fn operate(&mut self) {
        if !self.is_chaos() {
            return;
        }
        let policy = Name::constant(POLICY);
        let command = match self.chance.between(0, 19) {
            0 => Command::Pause { policy, is_paused: false },
            1 => Command::RetryRollout { policy },
            2..=6 => Command::Txn(Txn { ops: vec![self.assign_role()], ..Txn::default() }),
            _ => Command::Txn(Txn { ops: vec![self.edit_profile()], ..Txn::default() }),
        };
        self.write(command);
        let next = self.chance.between(200, 7_000);
        self.later(next, 0, Event::Operate);
    }

    fn assign_role(&mut self) -> Op {
        let place = self.a_leaf();
        let target = Target::One(key(NODE_KIND, self.names[place].as_str()));
        match self.chance.pick(&["web", "web", "db", ""]).filter(|it| !it.is_empty()) {
            Some(role) => Op::Label { target, set: label("role", role), unset: Vec::new() },
            None => Op::Label { target, set: Labels::new(), unset: vec![Name::constant("role")] },
        }
    }

    /// No version is written twice.
    fn edit_profile(&mut self) -> Op {
        let priority = u8::from(self.chance.percent(40));
        let (name, things) = PROFILES[usize::from(priority)];
        let object = key(PROFILE_KIND, name);
        let selector = if self.chance.percent(50) { "role=web" } else { "role!=db" };
        let [first, second] =
            things.map(|it| (format!("/node/things/{it}"), format!("{it}{}", self.sequence)));
        let set = |(thing, version): &(String, String)| {
            state(&[(&format!("{thing}/version"), version.as_str())])
        };
        let one = if self.chance.percent(50) { &first } else { &second };
        let (target, exists) = (Target::One(object.clone()), self.quorum.store.find(&object));
        match self.chance.between(0, 9) {
            0..=3 if exists.is_some() => Op::Merge { target, set: set(one), unset: Vec::new() },
            4 if exists.is_some() => {
                Op::Merge { target, set: State::new(), unset: vec![Path::constant(&one.0)] }
            }
            5 if exists.is_some() => merge(object, &[("/selector", selector)]),
            6..=7 if exists.is_some() => Op::Delete { object, force: false },
            _ => {
                let mut cfg = set(&first);
                cfg.put_all(&set(&second));
                cfg.put("/priority", Some(i64::from(priority).into()));
                cfg.put("/selector", (priority > 0).then(|| selector.into()));
                put(object, cfg)
            }
        }
    }
}
