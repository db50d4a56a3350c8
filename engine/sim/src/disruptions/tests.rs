//! Seeded runs, and what an operator sees of single ones.

use kraken_engine::{
    decide::staging::RolloutState,
    model::{
        command::{Command, Op, Targets},
        id::Name,
    },
};

use super::{Machine, Step, World, check};
use crate::{
    log::{key, merge},
    shrink::check_seeds,
};

fn running(world: &World, behaviour: &str) -> usize {
    world
        .machines
        .values()
        .filter(|it| it.image.starts_with(char::is_numeric) && it.image.ends_with(behaviour))
        .count()
}

fn edit(behaviour: &'static str) -> Step {
    Step::Edit(vec![("compute", behaviour)])
}

#[test]
fn no_seed_breaks_an_invariant() {
    check_seeds(60, check);
}

#[test]
fn a_bad_image_stays_on_its_canary_whatever_else_is_written() {
    for behaviour in ["fails", "dies", "misfits"] {
        for later in [
            Step::Things,
            Step::Note("c2"),
            Step::Flash,
            Step::Retry,
            Step::LoseLeader,
            Step::Prune(("base", "good")),
        ] {
            let steps = [edit(behaviour), Step::Wait(50), later, Step::Wait(120)];
            let world = World::after(false, &steps).unwrap();
            let state = world.overviews()[0].state;
            assert_eq!(
                (running(&world, behaviour), state),
                (1, RolloutState::Stopped),
                "{steps:?}"
            );
        }
    }
}

#[test]
fn a_pause_outlasts_other_writes_and_an_undo_passes_it() {
    let paused = [edit("good"), Step::Wait(105), Step::Things, Step::Note("c1"), Step::Wait(105)];
    let world = World::after(true, &paused).unwrap();
    assert_eq!((running(&world, "good"), world.overviews()[0].state), (1, RolloutState::Paused));
    for (last, count) in [(Step::Undo, 0), (Step::Resume, 4)] {
        let world = World::after(true, &[&paused[..], &[last, Step::Wait(60)]].concat()).unwrap();
        assert_eq!(
            (running(&world, "good"), world.overviews()[0].state),
            (count, RolloutState::Done)
        );
        let things = |it: &Machine| if it.is_member() { 2 } else { 3 };
        assert!(world.machines.values().all(|it| it.things.len() == things(it) && !it.is_drained));
    }
}

#[test]
fn another_disruptive_change_carries_no_paused_one_along_and_is_not_undone_with_it() {
    let steps = [edit("good"), Step::Wait(105), Step::Flash, Step::Wait(120)];
    let mut world = World::after(true, &steps).unwrap();
    assert_eq!((running(&world, "good"), world.overviews()[0].state), (1, RolloutState::Paused));
    world.take(&Step::Undo).and_then(|()| world.pass(60)).unwrap();
    assert_eq!(running(&world, "good"), 0);
    assert!(world.log.store.objects().any(|it| it.cfg.get("/node/firmware").is_some()));
}

#[test]
fn an_operators_pause_holds_a_later_change_too() {
    let world = World::after(false, &[Step::Pause, edit("good"), Step::Wait(120)]).unwrap();
    assert_eq!((running(&world, "good"), world.overviews()[0].state), (0, RolloutState::Paused));
}

#[test]
fn a_write_that_deletes_the_policy_is_still_staged() {
    let world = World::after(false, &[Step::Prune(("compute", "dies")), Step::Wait(200)]).unwrap();
    assert_eq!(running(&world, "dies"), 1);
}

#[test]
fn a_new_leader_bakes_again() {
    let steps = [edit("good"), Step::Wait(30), Step::LoseLeader, Step::Wait(25)];
    assert_eq!(World::after(false, &steps).unwrap().overviews()[0].state, RolloutState::Baking);
}

#[test]
fn a_drained_node_that_has_left_its_scheduler_holds_up_no_rollout() {
    let prune = Step::Prune(("base", "good"));
    let steps = [prune, edit("fails"), Step::Wait(44), Step::Pause, Step::Mistype(22)];
    World::after(true, &steps).unwrap().settle().unwrap();
}

#[test]
fn a_busy_node_is_never_listed_by_a_label_that_has_been_corrected() {
    let steps = [Step::Prune(("compute", "good")), Step::Relabel("c4", 7), Step::Mistype(56)];
    World::after(true, &steps).unwrap().settle().unwrap();
}

#[test]
fn an_urgent_write_skips_the_stages_but_takes_no_other_change_along() {
    let urgent = [Step::Urgent("compute"), Step::Wait(40)];
    assert_eq!(running(&World::after(true, &urgent).unwrap(), "urgent good"), 4);
    let corrects = [&[edit("fails"), Step::Wait(50)], &urgent[..]].concat();
    assert_eq!(running(&World::after(true, &corrects).unwrap(), "urgent good"), 4);
    let other = [edit("dies"), Step::Wait(50), Step::Urgent("base"), Step::Wait(120)];
    assert_eq!(running(&World::after(true, &other).unwrap(), "dies"), 1);
    let both = Step::Edit(vec![("compute", "good"), ("base", "dies")]);
    let replaces_one = [both, Step::Wait(58), Step::Urgent("compute"), Step::Wait(120)];
    assert!(running(&World::after(true, &replaces_one).unwrap(), "dies") <= 1);
}

#[test]
fn a_label_does_not_take_a_waiting_node_past_a_pause() {
    let paused = [edit("good"), Step::Wait(105)];
    let mut world = World::after(true, &paused).unwrap();
    let is_waiting = |name: &&str| {
        world.machines.values().any(|it| it.name.as_str() == *name && it.image == "compute good")
    };
    let node = ["c1", "c2"].into_iter().find(is_waiting).unwrap();
    world.take(&Step::Relabel(node, 30)).and_then(|()| world.pass(30)).unwrap();
    assert_eq!((running(&world, "good"), world.overviews()[0].state), (1, RolloutState::Paused));
}

#[test]
fn a_write_that_waits_behind_a_pause_is_in_the_history_and_can_be_undone() {
    let steps = [edit("good"), Step::Wait(105), Step::Edit(vec![("base", "dies")]), Step::Wait(5)];
    let mut world = World::after(true, &steps).unwrap();
    let store = world.log.store.clone();
    let policy = store.of_kind("policy").next().unwrap().uid;
    let history: Vec<_> = store.rollout_history(policy).map(|it| it.revision).collect();
    assert_eq!(history.len(), 2);
    let txn = store.undo_write(policy, store.undoable_write(policy, history[0])).unwrap();
    world.apply(Command::Txn(txn)).and_then(|()| world.pass(60)).unwrap();
    assert_eq!((running(&world, "good"), world.overviews()[0].state), (1, RolloutState::Paused));
    world.take(&Step::Resume).and_then(|()| world.pass(120)).unwrap();
    assert_eq!((running(&world, "good"), running(&world, "dies")), (4, 0));
    assert_eq!(world.log.store.undoable_write(policy, history[1]), Some(history[1]));
}

#[test]
fn a_change_whose_steps_the_quorum_guard_holds_keeps_its_bake_and_its_pause() {
    let members = Step::Edit(vec![("base", "good")]);
    let steps = [members, edit("good"), Step::Wait(25), edit("dies"), Step::Wait(90)];
    let world = World::after(true, &steps).unwrap();
    assert_eq!((running(&world, "good"), world.overviews()[0].state), (1, RolloutState::Paused));
    let members = Step::Edit(vec![("base", "fails")]);
    let steps = [members, Step::Wait(10), Step::Own("m3"), Step::LoseLeader, Step::Wait(120)];
    assert!(running(&World::after(false, &steps).unwrap(), "fails") <= 1);
}

#[test]
fn a_node_that_has_lost_its_scheduler_is_drained_for_a_later_write() {
    let mut world = World::after(false, &[Step::Own("c3"), Step::Wait(60)]).unwrap();
    let typo = merge(key("profile", "compute"), &[("/selector", "role=x")]);
    world.write(vec![typo]).and_then(|()| world.pass(200)).unwrap();
    world.take(&Step::Own("c3")).and_then(|()| world.pass(60)).unwrap();
    let c3 = world.machines.values().find(|it| it.name.as_str() == "c3").unwrap();
    assert!(c3.is_drained && c3.image.ends_with(".1 good"), "{}", c3.image);
    assert!(!kraken_engine::decide::staging::is_pending(&world.log.store));
}

#[test]
fn a_failure_stands_when_its_canary_gets_an_image_of_its_own() {
    let both = Step::Edit(vec![("compute", "fails"), ("base", "fails")]);
    let steps = [both, Step::Flash, Step::Wait(41), Step::Own("m2"), Step::Wait(120)];
    assert!(running(&World::after(false, &steps).unwrap(), "fails") <= 1);
}

#[test]
fn a_write_that_replaces_one_of_several_baking_changes_takes_no_second_canary() {
    let steps = [
        Step::Urgent("compute"),
        Step::Note("c4"),
        Step::Wait(5),
        Step::Urgent("base"),
        Step::Edit(vec![("compute", "dies"), ("compute", "good")]),
        Step::Flash,
        Step::Prune(("compute", "good")),
        Step::Flash,
        Step::Wait(54),
        Step::Flash,
        Step::Wait(34),
    ];
    World::after(true, &steps).unwrap();
}

#[test]
fn a_write_that_follows_an_unfinished_first_stage_keeps_its_canary_after_an_election() {
    let flashes = [Step::Wait(22), Step::Flash, Step::Wait(38), Step::Flash, Step::LoseLeader];
    let steps = [&[Step::Urgent("base")], &flashes[..]].concat();
    World::after(true, &steps).unwrap().settle().unwrap();
    let both = Step::Edit(vec![("base", "good"), ("compute", "good")]);
    let steps =
        [Step::LoseLeader, Step::Flash, Step::Mistype(46), both, Step::LoseLeader, Step::Flash];
    World::after(false, &steps).unwrap().settle().unwrap();
}

#[test]
fn a_new_version_of_what_an_undo_has_left_over_takes_no_second_canary() {
    let steps = [Step::Urgent("compute"), Step::Flash, Step::Undo, Step::Wait(2)];
    World::after(false, &steps).unwrap().settle().unwrap();
}

#[test]
fn an_urgent_write_takes_no_correction_along_whose_rollout_has_yet_to_begin() {
    super::check(44_550).unwrap();
}

#[test]
fn an_idle_node_is_the_canary_before_busy_ones() {
    for idle in ["c1", "c2", "c3", "c4"] {
        let mut world = World::after(true, &[]).unwrap();
        world.machines.values_mut().for_each(|it| it.gets_jobs = it.name.as_str() != idle);
        for step in [Step::Wait(20), edit("good"), Step::Wait(40)] {
            world.take(&step).unwrap();
        }
        let switched = world.machines.values().filter(|it| it.image.starts_with(char::is_numeric));
        assert_eq!(switched.map(|it| it.name.as_str()).collect::<Vec<_>>(), [idle]);
    }
}

#[test]
fn a_held_node_whose_image_fails_does_not_block_the_canary_of_its_correction() {
    let steps = [
        Step::Relabel("c3", 14),
        Step::Undo,
        Step::Prune(("compute", "good")),
        Step::Wait(43),
        Step::LoseLeader,
        Step::Resume,
        Step::Edit(vec![("base", "dies"), ("base", "fails")]),
    ];
    World::after(true, &steps).and_then(World::settle).unwrap();
}

#[test]
fn an_urgent_write_takes_no_change_along_that_has_yet_to_get_its_canary() {
    check(6_031).unwrap();
}

#[test]
fn a_node_that_a_person_has_drained_is_not_the_canary() {
    for held in ["c1", "c2", "c3", "c4"] {
        let mut world = World::after(false, &[]).unwrap();
        world.machines.values_mut().for_each(|it| it.is_held = it.name.as_str() == held);
        for step in [Step::Wait(20), edit("misfits"), Step::Wait(200)] {
            world.take(&step).unwrap();
        }
        let state = world.overviews()[0].state;
        assert_eq!((running(&world, "misfits"), state), (1, RolloutState::Stopped), "{held}");
    }
}

#[test]
fn a_correction_follows_a_bad_image_that_takes_the_same_power_cycle() {
    let mut world = World::run((false, true), &[edit("fails"), Step::Wait(90)]).unwrap();
    assert_eq!(running(&world, "fails"), 1);
    world.take(&edit("good")).and_then(|()| world.pass(200)).unwrap();
    assert_eq!((running(&world, "good"), world.overviews()[0].state), (4, RolloutState::Done));
}

#[test]
fn a_failure_stands_when_its_canary_is_drained_or_gets_another_bad_image() {
    for drains in [true, false] {
        let mut world = World::after(false, &[edit("misfits"), Step::Wait(50)]).unwrap();
        let canary = world.machines.values().find(|it| it.image.ends_with("misfits")).unwrap();
        let drain = merge(key("node", canary.name.as_str()), &[("/drainState", "DRAINED")]);
        if drains { world.write(vec![drain]) } else { world.take(&edit("misfits")) }.unwrap();
        world.pass(200).unwrap();
        let state = world.overviews()[0].state;
        assert_eq!((running(&world, "misfits"), state), (1, RolloutState::Stopped), "{drains}");
        world.take(&edit("good")).and_then(|()| world.pass(300)).unwrap();
        assert_eq!(running(&world, "good"), 4, "{drains}");
    }
}

#[test]
fn an_urgent_write_takes_nothing_along_that_frozen_nodes_have_missed() {
    let targets = || Targets::Names(["c1", "c2", "c3", "c4"].map(Name::constant).into());
    let mut world = World::after(false, &[]).unwrap();
    world.apply(Command::Freeze { targets: targets() }).unwrap();
    world.take(&edit("fails")).and_then(|()| world.pass(70)).unwrap();
    let flash = merge(key("profile", "base"), &[("/node/firmware", "second")]);
    world.write(vec![Op::Now, flash]).and_then(|()| world.pass(20)).unwrap();
    world.apply(Command::Thaw { targets: targets() }).and_then(|()| world.pass(120)).unwrap();
    assert_eq!(running(&world, "fails"), 1);
}

#[test]
fn an_urgent_drain_skips_the_stages() {
    let mut world = World::after(true, &[]).unwrap();
    let drain = merge(key("profile", "compute"), &[("/node/drainState", "DRAINED")]);
    world.write(vec![Op::Now, drain]).and_then(|()| world.pass(20)).unwrap();
    assert_eq!(world.machines.values().filter(|it| it.is_drained).count(), 4);
}

#[test]
fn corrections_stay_on_one_canary() {
    let steps = vec![[Step::Flash, Step::Wait(15)]; 4].concat();
    let world = World::after(true, &steps).unwrap();
    let is_flashed = |it: &&Machine| it.dsc.value("/firmware") != Some(&"first".into());
    assert_eq!(world.machines.values().filter(is_flashed).count(), 1);
}

#[test]
fn an_undo_takes_the_write_that_has_failed_on_nodes_which_were_frozen() {
    let targets = || Targets::Names(["c1", "c2"].map(Name::constant).into());
    let set = |nodes: [&str; 2], value| nodes.map(|it| merge(key("node", it), &[value])).to_vec();
    let mut world = World::after(false, &[]).unwrap();
    world.apply(Command::Freeze { targets: targets() }).unwrap();
    world.write(set(["c1", "c2"], ("/image", "9 fails"))).unwrap();
    world.write(set(["c3", "c4"], ("/firmware", "second"))).and_then(|()| world.pass(200)).unwrap();
    world.apply(Command::Thaw { targets: targets() }).and_then(|()| world.pass(60)).unwrap();
    assert_eq!(running(&world, "fails"), 1);
    world.take(&Step::Undo).and_then(|()| world.pass(200)).unwrap();
    let is_flashed = |it: &&Machine| it.dsc.value("/firmware") == Some(&"second".into());
    let flashed = world.machines.values().filter(is_flashed).count();
    assert_eq!((running(&world, "fails"), flashed), (0, 2));
}
