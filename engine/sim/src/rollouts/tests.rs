//! Seeded runs, and the sequences that reviews have found.

use super::{Rules, Step, World, check};

#[test]
fn no_seed_breaks_an_invariant() {
    let seeds = std::env::var("KRAKEN_ROLLOUT_SEEDS").map_or(300, |it| it.parse().unwrap());
    let broken: Vec<String> =
        (0..seeds).filter_map(|it| check(it).err()).take(8).map(|it| it.to_string()).collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

/// How many machines run a version of a behaviour after these steps and three minutes.
fn running(reverts: bool, steps: &[Step], behaviour: &str) -> usize {
    let mut world = World::new(Rules { pauses: false, reverts }).unwrap();
    for step in steps.iter().chain([&Step::Wait(180)]) {
        world.take(step).and_then(|()| world.pass(1)).unwrap();
    }
    world.machines.values_mut().for_each(|it| it.has_console = true);
    world.pass(2).unwrap();
    world.machines.values().filter(|it| it.runs(behaviour)).count()
}

#[test]
fn a_bad_version_stays_on_its_canary_or_is_reverted() {
    for behaviour in ["fails", "crashes", "cuts"] {
        let edit = Step::Edit(vec![(2, true, behaviour)]);
        for later in [
            Step::Wait(0),
            Step::RenamePolicy,
            Step::Join("web"),
            Step::Set(4, false),
            Step::LoseLeader(60),
        ] {
            let steps = [edit.clone(), Step::Wait(5), later];
            let counts = [false, true].map(|reverts| running(reverts, &steps, behaviour));
            assert_eq!(counts, [1, 0], "{steps:?}");
        }
    }
}

#[test]
fn an_undo_takes_back_the_failed_write_and_keeps_a_later_one() {
    let mut world = World::new(Rules { pauses: false, reverts: false }).unwrap();
    let edits = [(2, true, "fails"), (2, false, "good")].map(|it| Step::Edit(vec![it]));
    for step in edits.iter().chain(&[Step::Undo]) {
        world.take(step).and_then(|()| world.pass(5)).unwrap();
    }
    world.pass(90).unwrap();
    assert!(world.machines.values().all(|it| !it.is_bad() && it.running.contains("7 good")));
}
