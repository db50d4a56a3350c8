//! Tests of the versions that an entry keeps, and of those that an undo goes back to.

use super::*;

fn claim(keys: &[&str]) -> Claim {
    let keys = keys.iter().chain(&[STATE]).map(|it| (*it).to_owned()).collect();
    Claim { name: "a".to_owned(), identity: "/a".to_owned(), keys, ..Claim::default() }
}

fn change(entry: &mut Entry, keys: &[&str], before: u8) {
    let mut roster = Roster::default();
    roster.claims.insert("/a".to_owned(), claim(keys));
    *entry = entry.following(&roster, |_| false).unwrap_or(entry.clone());
    let snapshot = Snapshot { exists: true, data: vec![before], ..Snapshot::default() };
    entry.save(&claim(keys), Version::of(&snapshot, Millis::ZERO), false, before.into());
    entry.trim();
}

fn originals(entry: &Entry, since: Since) -> Vec<u32> {
    entry.whole_reverts(since, None).map(|it| it.versions["x"]).collect()
}

#[test]
fn originals_outlast_any_number_of_changes() {
    let mut entry = Entry::new("/a");
    for (keys, before) in [(&["x"][..], 1), (&[], 2), (&["x"], 3), (&["x"], 3)] {
        change(&mut entry, keys, before);
    }
    (4..=20).for_each(|before| change(&mut entry, &["x"], before));
    assert_eq!(entry.versions.keys().copied().collect::<Vec<_>>(), [1, 3, 17, 18, 19, 20]);
    assert_eq!(originals(&entry, Since::Declared), [1]);
    assert_eq!(entry.reverts_of(&["x"], None).next().unwrap().versions["x"], 3);
}

#[test]
fn a_second_takeover_has_its_own_original() {
    let mut entry = Entry::new("/a");
    change(&mut entry, &["x"], 1);
    entry = entry.following(&Roster::default(), |_| false).unwrap();
    assert_eq!(entry.existed(), None);
    change(&mut entry, &["x"], 2);
    assert_eq!(originals(&entry, Since::Declared), [2]);
    let back_to = |to| entry.whole_reverts(Since::Declared, Some(to)).next().unwrap();
    assert_eq!([0, 1].map(|to| back_to(to).versions["x"]), [1, 2]);
}

#[test]
fn observe_mode_keeps_the_original() {
    let (mut entry, mut roster) = (Entry::new("/a"), Roster::default());
    change(&mut entry, &["x"], 1);
    roster.observed.insert("/a".to_owned(), "a".to_owned());
    entry = entry.following(&roster, |_| false).unwrap();
    change(&mut entry, &["x"], 2);
    assert_eq!([Since::Declared, Since::Enforced].map(|it| originals(&entry, it)), [[1], [2]]);
}

#[test]
fn a_finished_rollback_leaves_nothing_to_repeat() {
    let (mut entry, mut roster) = (Entry::new("/a"), Roster::default());
    let present = Snapshot { exists: true, ..Snapshot::default() };
    entry.save(&claim(&[]), Version::of(&present, Millis::ZERO), true, 1);
    change(&mut entry, &["x"], 2);
    roster.observed.insert("/a".to_owned(), "a".to_owned());
    entry = entry.following(&roster, |_| false).unwrap();
    let revert = |entry: &Entry| entry.whole_reverts(Since::Declared, Some(0)).next().unwrap();
    assert_eq!((revert(&entry).base(), revert(&entry).versions["x"]), (Some(1), 1));
    entry.finish(&revert(&entry));
    assert_eq!(revert(&entry).versions, BTreeMap::new());
}

#[test]
fn the_first_and_the_latest_locations_keep_their_originals() {
    let mut entry = Entry::new("/a");
    for number in 1..=9 {
        let claim = Claim { location: number.to_string(), ..claim(&["x"]) };
        let snapshot = Snapshot { data: vec![number], ..Snapshot::default() };
        entry.save(&claim, Version::of(&snapshot, Millis::ZERO), false, 1);
        entry.trim();
    }
    assert_eq!(originals(&entry, Since::Declared), [1, 3, 4, 5, 6, 7, 8, 9]);
}
