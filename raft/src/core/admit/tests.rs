//! The log holds results: what members store depends neither on rules nor on a leader's copy.

use std::net::{Ipv4Addr, SocketAddr};

use kraken_engine::model::{
    command::{Op, Refusal, RequestId, Target, Targets, Txn},
    id::Name,
    manifest::{Extension, Manifest, PathSpec, Type},
    object::ObjectRef,
    quorum::Consistency,
    security::{By, Proof},
    state::State as Cfg,
};
use tempfile::TempDir;

use super::*;
use crate::{Bootstrap, Handle, Options};

fn proposal(command: Command) -> Proposal {
    Proposal { request: None, by: None, author: "test".to_owned(), at: Millis::ZERO, command }
}

fn node(name: &str) -> ObjectRef {
    ObjectRef::of_fleet("node", Name::new(name).unwrap())
}

fn cfg(path: &str) -> Cfg {
    let mut cfg = Cfg::new();
    cfg.put(path, Some("x".into()));
    cfg
}

fn put(name: &str, path: &str) -> Proposal {
    let ops = vec![Op::Put { object: node(name), labels: None, owner: None, cfg: cfg(path) }];
    proposal(Command::Txn(Txn { ops, ..Txn::default() }))
}

fn declare(paths: &[&str]) -> Proposal {
    let add = |all: Extension, path: &&str| all.path(PathSpec::input(path, Type::Text));
    let manifest = Manifest::new("m").extension(paths.iter().fold(Extension::new("e"), add));
    proposal(Command::Declare { manifests: vec![manifest] })
}

/// Starts members, or starts them again at the same addresses.
async fn start(folder: &TempDir, addresses: &[SocketAddr]) -> Vec<Handle> {
    let mut members: Vec<Handle> = Vec::new();
    for (number, address) in addresses.iter().enumerate() {
        let name = Name::new(format!("m{number}")).unwrap();
        let mut options = Options::new(folder.path().join(name.as_str()), *address, name);
        options.bootstrap = match members.first() {
            None => Bootstrap::Init,
            Some(first) => Bootstrap::Join(vec![first.local_addr().to_string()]),
        };
        members.push(Handle::start(options).await.unwrap());
    }
    members
}

async fn quorum(folder: &TempDir, size: usize) -> Vec<Handle> {
    let members = start(folder, &vec![(Ipv4Addr::LOCALHOST, 0).into(); size]).await;
    members[0].propose(declare(&["/note"])).await.unwrap();
    members
}

async fn store_of(member: &Handle) -> Store {
    member.read_with(Consistency::Linearizable, Store::clone).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_other_rules_have_admitted_is_there_after_a_restart() {
    let folder = TempDir::new().unwrap();
    let members = quorum(&folder, 3).await;
    let (write, store) = (put("n1", "/former"), store_of(&members[0]).await);
    // A leader under whose rules this path exists.
    let (index, mut other) = (Revision::new(store.sequence().get() + 1), store.clone());
    other.admit(index, Term::default(), &declare(&["/note", "/former"]));
    let before = other.clone();
    let applied = other.admit(index, Term::default(), &write);
    let effect = Effect::between(&before, &other, index, &write, &applied);
    let leader = members[0].core().node().unwrap();
    leader.raft.client_write(Data::of(effect)).await.unwrap();
    let refusal = members[0].propose(put("n2", "/former")).await.unwrap();
    assert!(matches!(refusal, Outcome::Refused(Refusal::Invalid { .. })), "{refusal:?}");

    let addresses: Vec<_> = members.iter().map(Handle::local_addr).collect();
    for member in members {
        member.shutdown().await;
    }
    for member in &start(&folder, &addresses).await {
        assert_eq!(store_of(member).await.find(&node("n1")), other.find(&node("n1")));
        assert_eq!(member.core().node().unwrap().metrics().snapshot, None, "it has read the log");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_never_reached_the_log_decides_no_answer() {
    let folder = TempDir::new().unwrap();
    let member = quorum(&folder, 1).await.remove(0);
    let leader = member.core().node().unwrap();
    let lose = async |write: Proposal| {
        let mut state = leader.admission.state.lock().await;
        let mut copy = leader.take_copy(&mut state).unwrap();
        state.index += 1;
        copy.store.prepare(Revision::new(state.index), Term::new(copy.term), &write);
        state.copy = Some(copy);
    };
    lose(put("ghost", "/note")).await;
    let (target, unset) = (Target::One(node("ghost")), Vec::new());
    let ops = vec![Op::Merge { target, set: cfg("/note"), unset }];
    let merged = member.propose(proposal(Command::Txn(Txn { ops, ..Txn::default() }))).await;
    assert_eq!(merged, Ok(Outcome::Refused(Refusal::NoSuchObject(node("ghost")))));

    let freeze = || proposal(Command::Freeze { targets: Targets::All });
    let thaw = || proposal(Command::Thaw { targets: Targets::All });
    member.propose(freeze()).await.unwrap();
    lose(thaw()).await;
    let thawed = member.propose(thaw()).await.unwrap();
    assert!(matches!(thawed, Outcome::Applied { .. }), "{thawed:?}");
    let store = store_of(&member).await;
    assert_eq!((store.size(), store.freezes().len()), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_or_read_comes_before_the_cluster_has_its_id() {
    let folder = TempDir::new().unwrap();
    let name = Name::new("m").unwrap();
    let options = Options::new(folder.path(), (Ipv4Addr::LOCALHOST, 0).into(), name);
    let member = Handle::start(options).await.unwrap();
    let early = (0..50).map(async |number| {
        tokio::time::sleep(Duration::from_millis(number)).await;
        let is_write = number % 2 == 0;
        if is_write {
            member.propose(declare(&["/note"])).await.unwrap();
        }
        let consistency = if is_write { Consistency::Stale } else { Consistency::Linearizable };
        member.read_with(consistency, Store::cluster).await.unwrap()
    });
    let (founded, seen) = tokio::join!(member.init(), futures_util::future::join_all(early));
    founded.unwrap();
    assert!(!seen.contains(&ClusterId::default()));
}

/// Proposes both in one batch, and returns the outcome of the second.
async fn race(member: &Handle, first: Proposal, second: Proposal) -> Outcome {
    let (first, second) = tokio::join!(member.propose(first), member.propose(second));
    assert!(matches!(first, Ok(Outcome::Applied { .. })), "{first:?}");
    second.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guards_judge_a_write_by_the_uncommitted_ones_before_it() {
    let folder = TempDir::new().unwrap();
    let member = quorum(&folder, 1).await.remove(0);
    member.observe_with(std::sync::Arc::new(|| Box::pin(async { Some(<_>::default()) })));
    let files = ["/kernel/sha256", "/initrd/sha256"];
    let add = |all: Extension, path| all.path(PathSpec::input(path, Type::Text));
    let images = files.into_iter().fold(Extension::new("images").kind("image"), add);
    let manifests = vec![Manifest::new("images").extension(images)];
    member.propose(proposal(Command::Declare { manifests })).await.unwrap();
    let object = ObjectRef::of_fleet("image", Name::new("a").unwrap());
    let write = |digest: &str| {
        let mut cfg = Cfg::new();
        for file in files {
            cfg.put(file, Some(digest.into()));
        }
        let ops = vec![Op::Put { object: object.clone(), labels: None, owner: None, cfg }];
        let by = Some(By::new("ann", Proof::Owner));
        Proposal { by, ..proposal(Command::Txn(Txn { ops, ..Txn::default() })) }
    };
    let second = race(&member, write("1"), write("2")).await;
    assert_eq!(second, Outcome::Refused(Refusal::ImageChanged(object.clone())));
    assert_eq!(store_of(&member).await.find(&object).unwrap().cfg.text(files[0]), Some("1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_requests_with_one_id_only_the_first_is_applied() {
    let folder = TempDir::new().unwrap();
    let member = quorum(&folder, 1).await.remove(0);
    let write = |name, fingerprint, part| Proposal {
        request: Some(RequestId::keyed(7, fingerprint, part)),
        ..put(name, "/note")
    };
    let second = race(&member, write("n1", 1, 0), write("n2", 2, 0)).await;
    assert_eq!(second, Outcome::Refused(Refusal::RequestReused));
    let next_part = race(&member, write("n1", 1, 0), write("n3", 1, 1)).await;
    assert!(matches!(next_part, Outcome::Applied { .. }), "{next_part:?}");
    assert_eq!(store_of(&member).await.find(&node("n2")), None);
}
