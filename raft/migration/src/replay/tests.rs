//! Logs whose commands were answered under other rules than today's.

use kraken_engine::{
    model::{
        command::{Op, RequestId, Target, Txn},
        id::{ClusterId, Name},
        manifest::{Extension, Manifest, PathSpec, Type},
        object::ObjectRef,
        state::State,
        time::Millis,
    },
    store::history::{Changed, Record},
};

use super::*;

impl Recorded for Vec<Record> {
    fn after(&self) -> Revision {
        Revision::default()
    }

    fn each(&self, see: &mut dyn FnMut(Record) -> ControlFlow<()>) -> Result<(), String> {
        _ = self.iter().cloned().try_for_each(see);
        Ok(())
    }
}

fn proposal(index: u64, command: Command) -> Proposal {
    let request = Some(RequestId(index.to_string().into()));
    Proposal { request, by: None, author: "ann".to_owned(), at: Millis::new(index), command }
}

/// A store whose rules allow these paths.
fn store(paths: &[&str]) -> Store {
    let add = |all: Extension, path: &&str| all.path(PathSpec::input(path, Type::Text));
    let manifest = Manifest::new("m").extension(paths.iter().fold(Extension::new("e"), add));
    let mut store = Store::at_level(4);
    let cluster = ClusterId::new(1);
    let commands = [Command::Found { cluster }, Command::Declare { manifests: vec![manifest] }];
    for (index, command) in (1..).zip(commands) {
        store.replicate(Revision::new(index), Term::new(1), &proposal(index, command));
    }
    store
}

fn node(name: &str) -> ObjectRef {
    ObjectRef::of_fleet("node", Name::new(name).unwrap())
}

fn cfg(path: &str, value: &str) -> State {
    let mut cfg = State::new();
    cfg.put(path, Some(value.into()));
    cfg
}

fn put(name: &str, path: &str) -> Op {
    Op::Put { object: node(name), labels: None, owner: None, cfg: cfg(path, "put") }
}

fn merge(name: &str, path: &str) -> Op {
    Op::Merge { target: Target::One(node(name)), set: cfg(path, "merged"), unset: Vec::new() }
}

/// Runs writes under the `earlier` rules, and converts their log under `today`'s with the first
/// `kept` records of the history. Returns the store before the upgrade, and that after it.
fn upgrade(earlier: &[&str], today: &[&str], ops: Vec<Op>, kept: usize) -> (Store, Store) {
    let txn = |op| Command::Txn(Txn { ops: vec![op], ..Txn::default() });
    let log: Vec<_> = (3..).zip(ops).map(|it| (it.0, proposal(it.0, txn(it.1)))).collect();
    let (mut old, mut history, term) = (store(earlier), Vec::new(), Term::new(1));
    for (index, proposal) in &log {
        let (revision, at, author) = (Revision::new(*index), proposal.at, String::new());
        let applied = old.replicate(revision, term, proposal);
        let changes: Vec<_> = applied.changes.iter().map(Changed::of).collect();
        let record = Record { revision, at, author, by: None, note: None, changes, undone: None };
        history.extend(Some(record).filter(|it| !it.changes.is_empty()));
    }
    history.truncate(kept);
    let (mut replay, mut new) = (Replay::new(Some(store(today)), history).unwrap(), store(today));
    for (index, proposal) in &log {
        let effect = replay.next(Revision::new(*index), term, proposal).unwrap();
        new.apply(term, &Effect::decode(&effect.encode()).unwrap()).unwrap();
    }
    (old, new)
}

fn assert_same((old, new): (Store, Store)) {
    assert!(old.size() > 0);
    assert_eq!(Vec::from_iter(new.objects()), Vec::from_iter(old.objects()));
    assert_eq!(new.revision(), old.revision());
}

#[test]
fn writes_after_the_end_of_the_history_are_kept() {
    let ops = || vec![put("n1", "/a"), put("n2", "/typo"), merge("n1", "/a"), put("n3", "/a")];
    for kept in 0..=3 {
        assert_same(upgrade(&["/a"], &["/a"], ops(), kept));
    }
}

#[test]
fn an_acknowledged_write_is_kept_although_it_is_refused_today() {
    let delete = Op::Delete { object: node("n3"), force: true };
    for ops in [
        vec![put("n1", "/old")],
        vec![put("n1", "/a"), merge("n1", "/old")],
        vec![put("n1", "/old"), merge("n1", "/a"), merge("n1", "/old"), put("n3", "/old"), delete],
    ] {
        assert_same(upgrade(&["/a", "/old"], &["/a"], ops, usize::MAX));
    }
}

#[test]
fn a_refused_write_stays_refused_although_it_is_admitted_today() {
    let ops = vec![put("n1", "/new"), put("n2", "/a"), merge("n2", "/new"), put("n3", "/a")];
    assert_same(upgrade(&["/a"], &["/a", "/new"], ops, usize::MAX));
}

#[test]
fn a_kept_write_is_not_made_again_for_a_repeated_request() {
    let (old, new) = upgrade(&["/old"], &["/a"], vec![put("n1", "/old")], usize::MAX);
    let request = RequestId("3".into());
    assert!(matches!(old.answer(&request), Some(Outcome::Applied { .. })));
    assert_eq!(new.answer(&request), old.answer(&request));
}
