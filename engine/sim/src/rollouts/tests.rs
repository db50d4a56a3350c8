//! Seeded runs, and the sequences that reviews have found.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::{
    decide::{
        admission::{Observations, rehearse},
        staging::{Facts, Overview, RolloutState, is_pending},
    },
    model::{
        command::{Command, Op, Outcome, Refusal, Target, Txn},
        dsc::{Observed, Stamp},
        id::Name,
        inherit::CONFIRM,
        mutation::Lane,
        state::State,
        status::{PhaseName, Status},
        value::Value,
    },
    store::staging::Ending,
};

use super::{Rules, Step, World, check};
use crate::{
    log::{key, label, merge, millis, put, state},
    shrink::check_seeds,
};

#[test]
fn no_seed_breaks_an_invariant() {
    check_seeds(300, check);
}

fn set_policy(world: &mut World, path: &str, value: Value) {
    let mut set = State::new();
    set.put(path, Some(value));
    let target = Target::One(world.log.store.of_kind("policy").next().unwrap().key.clone());
    world.write(vec![Op::Merge { target, set, unset: Vec::new() }]).unwrap();
}

/// How many machines run a version of a behaviour after these steps and three minutes.
fn running(reverts: bool, steps: &[Step], behaviour: &str) -> usize {
    let mut world =
        World::new(Rules { pauses: false, reverts, guards: false, inputs: false }).unwrap();
    for step in steps.iter().chain([&Step::Wait(180)]) {
        world.take(step).and_then(|()| world.pass(1)).unwrap();
    }
    world.machines.values_mut().for_each(|it| it.has_console = true);
    world.pass(2).unwrap();
    world.machines.values().filter(|it| it.runs(behaviour)).count()
}

#[test]
fn a_bad_version_stays_on_its_canary_or_is_reverted() {
    for behaviour in ["fails", "crashes", "seldom", "cuts"] {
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
fn machines_that_a_version_does_not_alter_are_no_canaries() {
    for (joining, immune) in [(0, 1), (0, 4), (0, 6), (120, 100), (120, 126)] {
        for behaviour in ["fails", "seldom", "good"] {
            let mut world = World::new(Rules::default()).unwrap();
            for step in vec![Step::Join("web"); joining].iter().chain([&Step::Wait(90)]) {
                world.take(step).unwrap();
            }
            let mut nodes: Vec<_> = world.log.store.of_kind("node").collect();
            nodes.sort_by_key(|it| &it.key.name);
            let (total, uids) = (nodes.len(), nodes.iter().map(|it| it.uid));
            for uid in uids.take(immune).collect::<Vec<_>>() {
                world.machines.get_mut(&uid).unwrap().is_immune = true;
            }
            world.take(&Step::Edit(vec![(2, true, behaviour)])).unwrap();
            let before: Vec<_> = world.machines.values().map(|it| it.running.clone()).collect();
            world.pass(150).unwrap();
            let altered = world.machines.values().zip(before).filter(|it| it.0.running != it.1);
            let rest = total.saturating_sub(immune);
            let expected = if behaviour == "good" { rest } else { rest.min(1) };
            assert_eq!(altered.count(), expected, "{behaviour}, {immune} of {total}");
            assert_eq!(is_pending(&world.log.store), behaviour != "good" && rest > 0);
        }
    }
}

#[test]
fn a_correction_that_alters_no_failed_machine_reaches_no_further_one() {
    let mut world = World::new(Rules::default()).unwrap();
    world.pass(5).unwrap();
    let first = world.log.store.of_kind("node").min_by_key(|it| &it.key.name).unwrap().uid;
    world.machines.get_mut(&first).unwrap().is_immune = true;
    for _ in 0..2 {
        world.take(&Step::Edit(vec![(2, true, "crashes")])).unwrap();
        world.pass(120).unwrap();
        assert_eq!(world.machines.values().filter(|it| it.is_bad()).count(), 1);
        world.machines.values_mut().for_each(|it| it.is_immune |= it.is_bad());
    }
}

#[test]
fn an_undo_takes_back_the_failed_write_and_keeps_a_later_one() {
    let mut world =
        World::new(Rules { pauses: false, reverts: false, guards: false, inputs: false }).unwrap();
    let edits = [(2, true, "fails"), (2, false, "good")].map(|it| Step::Edit(vec![it]));
    for step in edits.iter().chain(&[Step::Undo]) {
        world.take(step).and_then(|()| world.pass(5)).unwrap();
    }
    world.pass(90).unwrap();
    assert!(world.machines.values().all(|it| !it.is_bad() && it.running.contains("7 good")));
}

#[test]
fn a_machine_that_is_cut_off_returns_by_itself_and_stays_there() {
    for reverts in [false, true] {
        let mut world =
            World::new(Rules { pauses: false, reverts, guards: true, inputs: false }).unwrap();
        for step in [Step::Edit(vec![(2, true, "cuts")]), Step::Wait(60)] {
            world.take(&step).unwrap();
        }
        for _ in 0..120 {
            world.pass(1).unwrap();
            assert!(world.machines.values().all(|it| !it.is_bad() && it.cut_since.is_none()));
        }
        assert!(is_pending(&world.log.store));
    }
}

#[test]
fn machines_on_a_proven_version_keep_it_without_a_network() {
    let mut world =
        World::new(Rules { pauses: false, reverts: false, guards: true, inputs: false }).unwrap();
    for step in [Step::Edit(vec![(2, true, "good")]), Step::Wait(60)] {
        world.take(&step).unwrap();
    }
    assert!(world.log.store.objects().all(|it| it.cfg.get(CONFIRM).is_none()));
    world.machines.values_mut().for_each(|it| it.down_until = u64::MAX);
    world.pass(120).unwrap();
    assert!(world.machines.values().all(|it| it.running.contains("6 good")));
}

#[test]
fn a_late_failure_reverts_the_healthy_machines_one_by_one() {
    let mut world =
        World::new(Rules { pauses: false, reverts: true, guards: false, inputs: false }).unwrap();
    set_policy(&mut world, "/maxInFlight", 1.into());
    set_policy(&mut world, "/canary", "1 30s, 100% 1h".into());
    for step in [Step::Edit(vec![(2, true, "good")]), Step::Wait(90), Step::Unplug(0, 600)] {
        world.take(&step).unwrap();
    }
    let count =
        |world: &World| world.machines.values().filter(|it| it.running.contains("6 good")).count();
    let mut last = count(&world);
    assert_eq!(last, 6);
    for _ in 0..90 {
        world.pass(1).unwrap();
        assert!(last - count(&world) <= 1);
        last = count(&world);
    }
    assert_eq!(last, 1);
}

#[test]
fn a_shortened_bake_still_ends_with_a_comparison() {
    let mut world =
        World::new(Rules { pauses: false, reverts: false, guards: false, inputs: false }).unwrap();
    set_policy(&mut world, "/canary", "1 1h".into());
    for step in [Step::Edit(vec![(2, true, "good")]), Step::Wait(120)] {
        world.take(&step).unwrap();
    }
    let canary = world.machines.values_mut().find(|it| it.running.contains("6 good")).unwrap();
    canary.crashed_at = Some(u64::MAX / 2);
    set_policy(&mut world, "/canary", "1 30s".into());
    world.pass(90).unwrap();
    assert_eq!(world.machines.values().filter(|it| it.running.contains("6 good")).count(), 1);
}

#[test]
fn a_relabelled_canary_keeps_its_place_until_it_has_given_the_version_up() {
    let steps = [Step::Edit(vec![(0, true, "seldom")]), Step::Label(0, "db"), Step::Freeze(0)];
    assert_eq!(running(false, &steps, "seldom"), 1);
}

#[test]
fn of_two_writes_that_fail_together_either_can_be_undone_and_the_other_goes_on() {
    for reverts in [false, true] {
        for (order, undo) in
            [(["good", "fails"], Step::Undo), (["fails", "good"], Step::UndoEarlier)]
        {
            let mut world = World::new(Rules { reverts, ..Rules::default() }).unwrap();
            let edits = [(2, true, order[0]), (2, false, order[1])].map(|it| Step::Edit(vec![it]));
            for step in edits.iter().chain(&[Step::Wait(10)]) {
                world.take(step).unwrap();
            }
            let policy = world.log.store.governors()[0].uid;
            let reason = world.log.store.rollout_obstacle(policy, |_| true).unwrap();
            assert!(reason.contains("which also had the change of revision"), "{reason}");
            world.take(&undo).and_then(|()| world.pass(120)).unwrap();
            let good = if order[0] == "good" { "6 good" } else { "7 good" };
            assert!(world.machines.values().all(|it| !it.is_bad() && it.running.contains(good)));
        }
    }
}

#[test]
fn a_pause_is_not_done_while_a_new_leader_knows_no_link() {
    let mut world = World::new(Rules { pauses: true, ..Rules::default() }).unwrap();
    for step in [Step::Edit(vec![(2, true, "good")]), Step::Wait(60)] {
        world.take(&step).unwrap();
    }
    let (store, seen, now) = (&world.log.store, &<_>::default(), millis(world.now));
    let facts = Facts { store, seen, checks: &world.checks, now, watched_since: now };
    assert_eq!(Overview::all(facts)[0].state, RolloutState::Paused);
}

#[test]
fn status_names_a_frozen_canary_and_the_latest_correction() {
    let reason = |steps: &[Step]| {
        let mut world = World::new(Rules::default()).unwrap();
        steps.iter().try_for_each(|it| world.take(it).and_then(|()| world.pass(5))).unwrap();
        let seen = &world.machines.iter().map(|it| (*it.0, it.1.reported.clone())).collect();
        let (store, now) = (&world.log.store, millis(world.now));
        let facts = Facts { store, seen, checks: &world.checks, now, watched_since: millis(0) };
        let latest = store.rollout_history(store.governors()[0].uid).next().unwrap().revision;
        (Overview::all(facts).remove(0).reason.unwrap(), latest)
    };
    let [good, bad] = ["good", "fails"].map(|it| Step::Edit(vec![(2, true, it)]));
    assert!(reason(&[good, Step::Freeze(0)]).0.contains("kraken thaw n"));
    let (text, latest) = reason(&[bad.clone(), bad, Step::Wait(30)]);
    assert!(text.contains(&format!("revision {latest} has failed")), "{text}");
}

#[test]
fn a_second_undo_finds_only_a_bystander() {
    let mut world = World::new(Rules::default()).unwrap();
    let edits = [(2, true, "fails"), (2, false, "good")].map(|it| Step::Edit(vec![it]));
    let policy = world.log.store.governors()[0].uid;
    for (step, is_bystander) in edits.iter().chain(&[Step::Undo]).zip([false, false, true]) {
        world.take(step).and_then(|()| world.pass(5)).unwrap();
        let write = world.log.store.undone_write(policy).unwrap();
        assert_eq!(world.log.store.bystander(policy, write).is_some(), is_bystander);
    }
}

#[test]
fn a_selector_that_is_mistyped_for_a_while_passes_no_pause() {
    let mut world = World::new(Rules { pauses: true, guards: true, ..Rules::default() }).unwrap();
    let edit = Step::Edit(vec![(2, false, "good")]);
    for step in [edit, Step::Wait(9), Step::Mistype(2, 22), Step::Wait(90)] {
        world.take(&step).and_then(|()| world.pass(1)).unwrap();
    }
    assert_eq!(world.machines.values().filter(|it| it.running.contains("6 good")).count(), 1);
}

#[test]
fn a_revert_brings_back_no_write_that_was_undone() {
    let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
    let [first, second] = [(2, true, "good"), (0, true, "seldom")].map(|it| Step::Edit(vec![it]));
    for step in [first, second, Step::UndoEarlier, Step::Wait(120)] {
        world.take(&step).and_then(|()| world.pass(1)).unwrap();
    }
    assert!(world.machines.values().all(|it| !it.is_bad() && !it.running.contains("6 good")));
}

#[test]
fn a_correction_gives_waiting_nodes_no_list_that_was_undone() {
    let rules = Rules { pauses: true, reverts: true, guards: true, inputs: true };
    let edit = Step::Edit(vec![(0, true, "good")]);
    super::run(rules, &[Step::Secret("seldom"), Step::List("good"), edit, Step::UndoEarlier])
        .unwrap();
}

#[test]
fn a_revert_heals_a_canary_that_has_got_another_write_and_a_correction_goes_on() {
    let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
    let [bad, other, fix] =
        [(2, true, "crashes"), (0, true, "good"), (2, true, "good")].map(|it| Step::Edit(vec![it]));
    for step in [bad, Step::Wait(3), other, Step::Wait(90)] {
        world.take(&step).unwrap();
    }
    assert!(world.machines.values().all(|it| !it.is_bad()));
    world.take(&fix).and_then(|()| world.pass(180)).unwrap();
    assert!(!is_pending(&world.log.store));
}

#[test]
fn a_canary_proves_only_the_part_of_a_change_that_it_runs() {
    let rules = Rules { guards: true, ..Rules::default() };
    let both = |profile| Step::Edit(vec![(profile, true, "fails"), (profile, false, "good")]);
    let first = Step::Edit(vec![(2, false, "good")]);
    super::run(rules, &[first, both(1), Step::Set(1, true)]).unwrap();
    super::run(rules, &[both(0), Step::Set(0, true), Step::Mistype(0, 35)]).unwrap();
}

#[test]
fn a_node_that_has_lost_its_template_proves_no_input() {
    for input in [Step::Secret("good"), Step::List("good")] {
        for seconds in [5, 35, 55, 120] {
            let steps = [input.clone(), Step::Join("typo"), Step::Mistype(2, seconds)];
            super::run(Rules { inputs: true, ..Rules::default() }, &steps).unwrap();
        }
    }
}

#[test]
fn a_frozen_canary_still_counts_after_a_selector_was_mistyped() {
    for first in [Step::Wait(0), Step::Label(2, "typo")] {
        let edit = Step::Edit(vec![(0, true, "crashes")]);
        let steps = [edit, first, Step::Freeze(0), Step::Mistype(0, 42)];
        super::run(Rules { reverts: true, ..Rules::default() }, &steps).unwrap();
    }
}

#[test]
fn the_undo_of_a_label_stages_what_its_profile_has_got_since() {
    let mut world = World::new(Rules::default()).unwrap();
    let relabel = |number| Op::Label {
        target: Target::One(world.node(number).unwrap().1),
        set: label("role", "db"),
        unset: Vec::new(),
    };
    world.write([0, 2, 4].map(relabel).into()).unwrap();
    for step in [Step::Wait(60), Step::Edit(vec![(0, true, "crashes")])] {
        world.take(&step).unwrap();
    }
    let undo = world.log.store.undo_rollout(world.log.store.governors()[0].uid).unwrap();
    world.apply(Command::Txn(undo)).and_then(|()| world.pass(120)).unwrap();
    assert_eq!(world.machines.values().filter(|it| it.runs("crashes")).count(), 1);
}

#[test]
fn changes_that_fail_on_different_nodes_are_all_reverted() {
    for behaviour in ["fails", "crashes", "seldom", "cuts"] {
        let steps = [0, 1].map(|profile| Step::Edit(vec![(profile, true, behaviour)]));
        assert_eq!(running(true, &steps, behaviour), 0, "{behaviour}");
    }
}

#[test]
fn a_change_that_was_taken_from_a_failed_canary_starts_at_the_first_stage() {
    let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
    set_policy(&mut world, "/canary", "1 pause".into());
    let [first, second] = [(2, true, "good"), (0, true, "good")].map(|it| Step::Edit(vec![it]));
    for step in [first, second, Step::Unplug(0, 40), Step::Wait(60)] {
        world.take(&step).and_then(|()| world.pass(4)).unwrap();
    }
    for step in [Step::Undo, Step::Resume, Step::Wait(5)] {
        world.take(&step).unwrap();
    }
    assert_eq!(world.machines.values().filter(|it| it.running.contains("6 good")).count(), 1);
}

#[test]
fn labels_that_extend_a_failed_change_are_in_the_history_and_are_undone_in_turn() {
    let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
    let profile = [("/selector", "role=new"), ("/node/things/new/version", "9 fails")];
    world.write(vec![put(key("profile", "new"), state(&profile))]).unwrap();
    for node in [0, 2, 4] {
        world.take(&Step::Label(node, "new")).and_then(|()| world.pass(10)).unwrap();
    }
    let policy = world.log.store.governors()[0].uid;
    assert_eq!(world.log.store.rollout_history(policy).count(), 3);
    for _ in 0..3 {
        let undo = world.log.store.undo_rollout(policy).unwrap();
        world.apply(Command::Txn(undo)).and_then(|()| world.pass(10)).unwrap();
    }
    world.pass(60).unwrap();
    assert!(world.log.store.objects().all(|it| it.labels.values().all(|it| it != "new")));
    assert!(!is_pending(&world.log.store));
}

#[test]
fn a_canary_that_has_recovered_on_a_change_fails_at_once_during_a_pause() {
    let mut world = World::new(Rules::default()).unwrap();
    set_policy(&mut world, "/canary", "1 pause".into());
    let broken = merge(key("profile", "base"), &[("/node/things/c/version", "99 fails")]);
    world.write(vec![Op::Now, broken]).and_then(|()| world.pass(5)).unwrap();
    let fix = merge(key("profile", "base"), &[("/node/things/c/version", "100 good")]);
    world.write(vec![fix]).and_then(|()| world.pass(5)).unwrap();

    let mut seen: BTreeMap<_, _> =
        world.machines.iter().map(|it| (*it.0, it.1.reported.clone())).collect();
    let canary = world.machines.iter().find(|it| !it.1.is_bad()).unwrap().0;
    let dsc = Arc::make_mut(seen.get_mut(canary).unwrap());
    let status = Status { phase: PhaseName::BackingOff, attempts: 1, ..Status::of(dsc).unwrap() };
    let (store, now) = (&world.log.store, millis(world.now));
    for (path, value) in status.to_values(Lane::Itself) {
        let stamp = Stamp { ms: 99, counter: 0, writer: Name::constant("m1") };
        dsc.merge(path, Observed { value, stamp, seen_at: now });
    }
    let facts = Facts { store, seen: &seen, checks: &world.checks, now, watched_since: millis(0) };
    assert_eq!(Overview::all(facts)[0].state, RolloutState::Stopped);
}

#[test]
fn a_renamed_policy_reverts_to_before_the_failure_under_its_former_name() {
    let correction = Step::Edit(vec![(2, false, "good"), (0, true, "seldom")]);
    let steps = [Step::Prune((0, true, "fails")), correction];
    super::run(Rules { reverts: true, ..Rules::default() }, &steps).unwrap();
    let steps = [
        Step::Unplug(1, 21),
        Step::Label(1, "typo"),
        Step::Prune((2, true, "fails")),
        Step::Unset(2),
        Step::Edit(vec![(2, true, "crashes")]),
        Step::Label(1, "db"),
    ];
    super::run(Rules { reverts: true, ..Rules::default() }, &steps).unwrap();
}

#[test]
fn a_frozen_canary_is_still_reverted_after_a_selector_was_mistyped() {
    for guards in [false, true] {
        let edit = Step::Edit(vec![(0, false, "fails")]);
        let steps = [edit, Step::Freeze(0), Step::Freeze(1), Step::Mistype(0, 46)];
        super::run(Rules { reverts: true, guards, ..Rules::default() }, &steps).unwrap();
    }
}

#[test]
fn a_label_that_outlasts_the_undo_of_a_change_ends_as_done() {
    let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
    world.take(&Step::Edit(vec![(0, true, "fails")])).and_then(|()| world.pass(10)).unwrap();
    world.take(&Step::Label(1, "web")).unwrap();
    let (policy, label) = (world.log.store.governors()[0].uid, world.log.store.revision());
    world.take(&Step::Undo).and_then(|()| world.pass(180)).unwrap();
    let record = world.log.store.rollout_history(policy).find(|it| it.revision == label).unwrap();
    assert_eq!(record.ending, kraken_engine::store::staging::Ending::Done);
}

#[test]
fn a_frozen_canary_is_not_done_while_a_new_leader_knows_no_link() {
    let mut world = World::new(Rules::default()).unwrap();
    for step in [Step::Edit(vec![(2, true, "good")]), Step::Wait(5), Step::Freeze(0)] {
        world.take(&step).unwrap();
    }
    let (store, seen, now) = (&world.log.store, &BTreeMap::new(), millis(world.now));
    let facts = Facts { store, seen, checks: &world.checks, now, watched_since: now };
    assert_eq!(Overview::all(facts)[0].state, RolloutState::Running);
}

#[test]
fn retries_and_new_versions_do_not_cut_off_one_machine_after_another() {
    let cuts = || Step::Edit(vec![(2, true, "cuts")]);
    for (guards, again, most) in [(false, Step::Retry, 1), (false, cuts(), 2), (true, cuts(), 1)] {
        let mut world = World::new(Rules { reverts: true, guards, ..Rules::default() }).unwrap();
        world.take(&cuts()).unwrap();
        for second in 1..200 {
            world.pass(1).unwrap();
            if second % if guards { 17 } else { 50 } == 0 {
                world.take(&again).unwrap();
            }
            let count = world.machines.values().filter(|it| it.cut_since.is_some()).count();
            assert!(count <= most, "{again:?}: {count} at {second}");
        }
    }
}

#[test]
fn machines_that_stay_lost_after_undone_changes_stop_the_next_until_a_resume() {
    let mut world = World::new(Rules { guards: true, ..Rules::default() }).unwrap();
    let has = |world: &World, version| world.machines.values().any(|it| it.runs(version));
    for _ in 0..2 {
        world.take(&Step::Edit(vec![(2, true, "crashes")])).and_then(|()| world.pass(3)).unwrap();
        let canary = world.machines.values_mut().find(|it| it.is_bad() && it.cut_since.is_none());
        canary.unwrap().down_until = u64::MAX;
        world.pass(10).and_then(|()| world.take(&Step::Undo)).unwrap();
        world.pass(120).unwrap();
    }
    world.take(&Step::Edit(vec![(2, true, "seldom")])).and_then(|()| world.pass(10)).unwrap();
    assert!(!has(&world, "seldom"));
    world.take(&Step::Resume).and_then(|()| world.pass(3)).unwrap();
    assert!(has(&world, "seldom"));
}

#[test]
fn a_corrected_selector_does_not_try_a_version_again_while_its_canary_is_lost() {
    check(43_237).unwrap();
}

#[test]
fn a_node_that_joins_during_an_undo_gets_nothing_that_was_undone() {
    check(41_056).unwrap();
}

fn take_all(world: &mut World, steps: &[Step]) {
    for step in steps {
        world.take(step).and_then(|()| world.pass(1)).unwrap();
    }
}

#[test]
fn a_mistyped_label_gives_no_waiting_node_an_unproven_input() {
    for input in [Step::Secret("fails"), Step::List("fails")] {
        let mut world = World::new(Rules { inputs: true, ..Rules::default() }).unwrap();
        set_policy(&mut world, "/selector", "role!=typo".into());
        let [typo, corrected] = ["typo", "web"].map(|it| Step::Label(2, it));
        take_all(
            &mut world,
            &[input, Step::Wait(20), typo, Step::Wait(5), corrected, Step::Wait(60)],
        );
        assert_eq!(world.machines.values().filter(|it| it.is_bad()).count(), 1);
    }
}

#[test]
fn the_undo_of_a_reverted_change_keeps_a_later_write_to_its_profile() {
    let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
    let [bad, other] = [(2, true, "fails"), (2, false, "good")].map(|it| Step::Edit(vec![it]));
    take_all(&mut world, &[bad, Step::Wait(20), other, Step::Wait(20)]);
    let store = world.log.store.clone();
    let policy = store.governors()[0].uid;
    let first = store.rollout_history(policy).last().unwrap().revision;
    let undo = store.undo_write(policy, store.undoable_write(policy, first)).unwrap();
    world.apply(Command::Txn(undo)).and_then(|()| world.pass(180)).unwrap();
    assert!(world.machines.values().all(|it| !it.is_bad() && it.running.contains("7 good")));
}

#[test]
fn an_urgent_write_does_not_retry_a_reverted_change() {
    let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
    take_all(&mut world, &[Step::Edit(vec![(2, true, "fails")]), Step::Wait(20)]);
    let edit = merge(key("profile", "base"), &[("/node/things/d/version", "9 urgent good")]);
    world.write(vec![Op::Now, edit]).unwrap();
    for _ in 0..20 {
        world.pass(1).unwrap();
        assert!(world.machines.values().all(|it| !it.is_bad()));
    }
}

#[test]
fn an_undo_after_the_old_values_were_written_spares_another_write() {
    let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
    let bad = Step::Edit(vec![(2, true, "fails")]);
    take_all(&mut world, &[bad, Step::Wait(20), Step::Urgent, Step::Wait(5)]);
    let old = merge(key("profile", "base"), &[("/node/things/c/version", "4 good")]);
    world.write(vec![old]).and_then(|()| world.pass(60)).unwrap();
    let (store, policy) = (&world.log.store, world.log.store.governors()[0].uid);
    assert!(store.bystander(policy, store.undone_write(policy).unwrap()).is_some());
}

#[test]
fn nodes_that_fail_on_an_urgent_write_get_the_next_one_in_stages() {
    let mut world = World::new(Rules::default()).unwrap();
    let urgent = |version| {
        vec![Op::Now, put(key("profile", "u"), state(&[("/node/things/u/version", version)]))]
    };
    world.write(urgent("9 urgent fails")).unwrap();
    take_all(&mut world, &[Step::Wait(10), Step::Edit(vec![(2, true, "crashes")]), Step::Wait(20)]);
    assert!(world.machines.values().filter(|it| it.runs("crashes")).count() <= 1);
    assert!(overview(&world).reason.unwrap().contains("has failed on"));
    let corrected = urgent("10 urgent good").split_off(1);
    take_all(&mut world, &[Step::Edit(vec![(2, true, "good")])]);
    world.write(corrected).and_then(|()| world.pass(180)).unwrap();
    assert!(world.machines.values().all(|it| !it.is_bad()));
}

#[test]
fn a_good_correction_is_never_shown_as_stopped() {
    let mut world = World::new(Rules::default()).unwrap();
    let both = Step::Edit(vec![(2, true, "fails"), (0, true, "good")]);
    take_all(
        &mut world,
        &[both, Step::Wait(10), Step::Edit(vec![(0, true, "good")]), Step::Wait(9)],
    );
    world.take(&Step::Edit(vec![(2, true, "good")])).unwrap();
    for _ in 0..120 {
        assert_ne!(overview(&world).state, RolloutState::Stopped, "at {}", world.now);
        world.pass(1).unwrap();
    }
    assert!(!is_pending(&world.log.store));
}

#[test]
fn a_finished_correction_is_later_than_a_write_before_it() {
    let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
    let [bad, good] = ["fails", "good"].map(|it| Step::Edit(vec![(2, true, it)]));
    take_all(&mut world, &[bad, Step::Wait(20), Step::Urgent, Step::Wait(5), good]);
    world.pass(180).unwrap();
    let (store, policy) = (&world.log.store, world.log.store.governors()[0].uid);
    let latest = store.rollout_history(policy).map(|it| it.revision).max().unwrap();
    let latest = store.undoable_write(policy, latest);
    assert_eq!((store.undone_write(policy), is_pending(store)), (latest, false));
}

fn overview(world: &World) -> Overview {
    let seen = world.machines.iter().map(|(uid, it)| (*uid, it.reported.clone())).collect();
    let (store, now) = (&world.log.store, millis(world.now));
    let facts = Facts { store, seen: &seen, checks: &world.checks, now, watched_since: millis(0) };
    Overview::all(facts).remove(0)
}

fn write_now(world: &mut World, path: &str, value: &str) {
    let edit = merge(key("profile", "base"), &[(path, value)]);
    world.write(vec![Op::Now, edit]).and_then(|()| world.pass(3)).unwrap();
}

fn count_running(world: &World, behaviour: &str) -> usize {
    world.machines.values().filter(|it| it.runs(behaviour)).count()
}

#[test]
fn an_urgent_edit_passes_a_change_of_its_profile_and_outlasts_the_revert() {
    for (bad, wait) in [("crashes", 3), ("fails", 20)] {
        let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
        take_all(&mut world, &[Step::Edit(vec![(2, true, bad)]), Step::Wait(wait)]);
        write_now(&mut world, "/node/things/d/version", "90 first good");
        write_now(&mut world, "/node/things/d/version", "91 urgent good");
        assert_eq!(count_running(&world, "urgent good"), 6);
        take_all(&mut world, &[Step::LoseLeader(1), Step::Join("web"), Step::Wait(120)]);
        assert_eq!([bad, "urgent good"].map(|it| count_running(&world, it)), [0, 7]);
        let (store, policy) = (&world.log.store, world.log.store.governors()[0].uid);
        let endings: Vec<_> = store.rollout_history(policy).map(|it| it.ending).collect();
        assert_eq!((endings[0], endings[2]), (Ending::Done, Ending::Reverted));
        take_all(&mut world, &[Step::Undo, Step::Wait(10)]);
        assert_eq!([bad, "urgent good"].map(|it| count_running(&world, it)), [0, 7]);
        assert!(!is_pending(&world.log.store));
    }
}

#[test]
fn an_urgent_edit_leaves_the_unproven_settings_of_its_resource_behind() {
    let mut world = World::new(Rules::default()).unwrap();
    take_all(&mut world, &[Step::Edit(vec![(2, true, "fails")]), Step::Wait(10)]);
    write_now(&mut world, "/node/things/c/state", "PRESENT");
    world.pass(90).unwrap();
    assert_eq!(count_running(&world, "fails"), 1);
}

#[test]
fn the_undo_of_an_urgent_edit_passes_a_change_of_its_profile() {
    let mut world = World::new(Rules { pauses: true, ..Rules::default() }).unwrap();
    take_all(&mut world, &[Step::Edit(vec![(2, true, "good")]), Step::Wait(5)]);
    write_now(&mut world, "/node/things/d/version", "90 urgent fails");
    let urgent = world.log.store.rollout_history(world.log.store.governors()[0].uid).next();
    let (policy, write) = (world.log.store.governors()[0].uid, urgent.unwrap().revision);
    let undo = world.log.store.undo_write(policy, Some(write)).unwrap();
    world.apply(Command::Txn(undo)).and_then(|()| world.pass(5)).unwrap();
    assert_eq!(["fails", "6 good"].map(|it| count_running(&world, it)), [0, 1]);
}

#[test]
fn a_node_that_fails_after_its_rollout_is_reported() {
    let mut world = World::new(Rules::default()).unwrap();
    write_now(&mut world, "/node/things/d/version", "90 urgent good");
    assert_eq!(overview(&world).reason, None);
    let dsc = Arc::make_mut(&mut world.machines.values_mut().next().unwrap().reported);
    let status = Status { phase: PhaseName::BackingOff, attempts: 1, ..Status::of(dsc).unwrap() };
    for (path, value) in status.to_values(Lane::Itself) {
        let stamp = Stamp { ms: 99, counter: 0, writer: Name::constant("m1") };
        dsc.merge(path, Observed { value, stamp, seen_at: millis(world.now) });
    }
    assert!(overview(&world).reason.unwrap().contains("failed after the rollout"));
}

#[test]
fn an_urgent_write_that_repeats_a_staged_one_is_found() {
    let mut world = World::new(Rules { pauses: true, ..Rules::default() }).unwrap();
    let write = |path| merge(key("profile", "base"), &[(path, "90 good")]);
    let [staged, other] = ["/node/things/c/version", "/node/things/d/version"];
    world.write(vec![write(staged)]).and_then(|()| world.pass(5)).unwrap();
    let seen = world.machines.iter().map(|(uid, it)| (*uid, it.reported.clone())).collect();
    let observed = Observations { seen, ..<_>::default() };
    let found = [vec![staged], vec![staged, other], vec![other]].map(|paths| {
        let ops = [Op::Now].into_iter().chain(paths.into_iter().map(write)).collect();
        let (mut copy, txn) = (world.log.store.clone(), Txn { ops, ..Txn::default() });
        match rehearse(&mut copy, &observed, Command::Txn(txn), millis(world.now)).outcome {
            Outcome::Applied { warnings, .. } => warnings.first().map(|_| true),
            Outcome::Refused(refusal) => matches!(refusal, Refusal::Hazard(_)).then_some(false),
        }
    });
    assert_eq!(found, [Some(false), Some(true), None]);
}

#[test]
fn held_nodes_that_fail_on_an_urgent_write_are_reported() {
    let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
    take_all(&mut world, &[Step::Edit(vec![(2, true, "fails")]), Step::Wait(20)]);
    write_now(&mut world, "/node/things/d/version", "90 urgent fails");
    assert_eq!(overview(&world).failed.len(), 6);
    take_all(&mut world, &[Step::Undo, Step::Wait(60)]);
    let Overview { failed, reason, .. } = overview(&world);
    assert_eq!((failed.len(), reason.is_some()), (6, true));
}

fn undo_latest(world: &mut World) {
    let policy = world.log.store.governors()[0].uid;
    let write = world.log.store.rollout_history(policy).next().unwrap().revision;
    let undo = world.log.store.undo_write(policy, Some(write)).unwrap();
    world.apply(Command::Txn(undo)).unwrap();
}

#[test]
fn the_undo_of_an_urgent_profile_reaches_held_nodes_and_takes_nothing_along() {
    for (staged, reverts) in [("crashes", false), ("good", false), ("good", true)] {
        for urgent in ["90 urgent fails", "90 urgent good"] {
            let mut world =
                World::new(Rules { pauses: true, reverts, ..Rules::default() }).unwrap();
            take_all(&mut world, &[Step::Edit(vec![(2, true, staged)]), Step::Wait(40)]);
            let profile = put(key("profile", "u"), state(&[("/node/things/u/version", urgent)]));
            world.write(vec![Op::Now, profile]).and_then(|()| world.pass(5)).unwrap();
            assert_eq!(count_running(&world, urgent), 6);
            undo_latest(&mut world);
            world.pass(90).unwrap();
            let counts = [urgent, &format!("6 {staged}")].map(|it| count_running(&world, it));
            assert_eq!(counts, [0, 1], "{staged} {reverts} {urgent}");
        }
    }
}

#[test]
fn the_undo_of_an_urgent_deletion_takes_no_held_change_to_failing_nodes() {
    let mut world = World::new(Rules { pauses: true, ..Rules::default() }).unwrap();
    let [mut upper, lower] =
        ["91 upper good", "90 lower fails"].map(|it| state(&[("/node/things/u/version", it)]));
    upper.put("/priority", Some(1.into()));
    let profiles =
        vec![Op::Now, put(key("profile", "upper"), upper), put(key("profile", "lower"), lower)];
    world.write(profiles).and_then(|()| world.pass(5)).unwrap();
    take_all(&mut world, &[Step::Edit(vec![(2, true, "good")]), Step::Wait(40)]);
    let deletion = Op::Delete { object: key("profile", "upper"), force: true };
    world.write(vec![Op::Now, deletion]).and_then(|()| world.pass(5)).unwrap();
    undo_latest(&mut world);
    world.pass(60).unwrap();
    assert_eq!(count_running(&world, "6 good"), 1);
}

#[test]
fn a_staged_change_goes_on_once_a_failing_urgent_write_is_corrected_or_undone() {
    for is_undone in [false, true] {
        let mut world = World::new(Rules { reverts: true, ..Rules::default() }).unwrap();
        take_all(&mut world, &[Step::Edit(vec![(2, true, "good")]), Step::Wait(3)]);
        write_now(&mut world, "/node/things/u/version", "90 urgent fails");
        if is_undone {
            undo_latest(&mut world);
        } else {
            write_now(&mut world, "/node/things/u/version", "91 urgent good");
        }
        world.pass(120).unwrap();
        assert_eq!(["6 good", "fails"].map(|it| count_running(&world, it)), [6, 0]);
        let (store, policy) = (&world.log.store, world.log.store.governors()[0].uid);
        let staged = store.rollout_history(policy).find(|it| it.paths != ["things/u"]).unwrap();
        assert_eq!((staged.ending, &staged.failure), (Ending::Done, &None));
    }
}

#[test]
fn a_canary_that_has_lost_its_parent_does_not_count_as_healthy() {
    let mut world = World::new(Rules::default()).unwrap();
    for step in [Step::Edit(vec![(2, true, "good")]), Step::Wait(5)] {
        world.take(&step).unwrap();
    }
    for is_orphaned in [false, true] {
        let mut seen: BTreeMap<_, _> =
            world.machines.iter().map(|it| (*it.0, it.1.reported.clone())).collect();
        for dsc in seen.values_mut() {
            Arc::make_mut(dsc).set_orphaned(is_orphaned);
        }
        let (store, checks, now) = (&world.log.store, &world.checks, millis(world.now));
        let facts = Facts { store, seen: &seen, checks, now, watched_since: millis(0) };
        let overview = &Overview::all(facts)[0];
        let counts = (overview.updated.len(), overview.in_flight.len(), overview.failed.len());
        assert_eq!(counts, if is_orphaned { (0, 1, 0) } else { (1, 0, 0) });
    }
}
