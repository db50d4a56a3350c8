//! The record of applied commits.

use super::kit::Fleet;
use crate::model::{
    checkout::{APPLIES_MAX, Checkout, REPOSITORIES_MAX, Source},
    command::{Command, Refusal, Txn},
    time::Millis,
};

/// A write of one node from a commit. Commits that end with `f` apply a single file.
fn apply(repository: &str, commit: &str, follows: Option<u64>) -> Command {
    let (commit, is_partial) = (commit.to_owned(), commit.ends_with('f'));
    let source = Source { commit, committed: Millis::ZERO, is_partial, modified_in: None };
    let checkout = Checkout { repository: repository.to_owned(), source, follows };
    let ops = vec![Fleet::put("n1", &[])];
    Command::Txn(Txn { ops, checkout: Some(Box::new(checkout)), ..Txn::default() })
}

fn commits(fleet: &Fleet) -> Vec<&str> {
    fleet.store.repositories()["site"].applies.iter().map(|it| it.source.commit.as_str()).collect()
}

#[test]
fn of_two_commits_that_follow_the_same_record_only_the_first_is_written() {
    let mut fleet = Fleet::new();
    fleet.try_command(apply("site", "a", Some(0))).unwrap();
    let (revision, version) = (fleet.store.revision(), fleet.store.repositories()["site"].version);
    fleet.try_command(apply("site", "b", Some(version))).unwrap();
    assert_eq!((fleet.store.revision(), commits(&fleet)), (revision, vec!["b"]));
    for (commit, follows) in [("c", version), ("a", version), ("c", 0)] {
        let refusal = fleet.try_command(apply("site", commit, Some(follows))).unwrap_err();
        assert!(matches!(refusal, Refusal::Overtaken { commit, .. } if commit == "b"));
    }
    fleet.try_command(apply("site", "b", Some(version))).unwrap();
    fleet.try_command(apply("other", "c", Some(0))).unwrap();
    fleet.try_command(apply("site", "a", None)).unwrap();
    assert_eq!(commits(&fleet), ["a"]);
}

#[test]
fn single_files_add_to_the_record_and_a_folder_replaces_it() {
    let mut fleet = Fleet::new();
    for commit in ["a", "1f", "2f", "1f"] {
        fleet.try_command(apply("site", commit, None)).unwrap();
    }
    assert_eq!(commits(&fleet), ["1f", "2f", "a"]);
    for number in 0..=APPLIES_MAX {
        fleet.try_command(apply("site", &format!("{number}0f"), None)).unwrap();
    }
    assert_eq!(commits(&fleet).len(), APPLIES_MAX);
    fleet.try_command(apply("site", "b", None)).unwrap();
    assert_eq!(commits(&fleet), ["b"]);
}

#[test]
fn the_repository_that_was_applied_longest_ago_makes_room() {
    let mut fleet = Fleet::new();
    for number in 0..REPOSITORIES_MAX {
        fleet.try_command(apply(&number.to_string(), "a", None)).unwrap();
    }
    fleet.try_command(apply("0", "b", None)).unwrap();
    fleet.try_command(apply("site", "a", None)).unwrap();
    let known = fleet.store.repositories();
    assert_eq!(known.len(), REPOSITORIES_MAX);
    assert!(known.contains_key("0") && known.contains_key("site") && !known.contains_key("1"));
}
