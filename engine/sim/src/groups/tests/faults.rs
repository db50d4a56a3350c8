//! Seeded faults: commands that come late, twice or never, leaders that change, sites that vanish.

use super::{
    applications::{SHOP, shop},
    *,
};
use crate::chance::Chance;

fn disturb(fleet: &mut Fleet, chance: &mut Chance) {
    let number = chance.between(1, 6);
    match chance.between(0, 60) {
        0 => fleet.fail_over(),
        1 => fleet.link(&format!("n{number}"), chance.percent(60)),
        2 => {
            fleet.link(chance.pick(&["cluster/east", "cluster/west"]).unwrap(), chance.percent(70));
        }
        3 => fleet
            .write(
                WEB,
                &format!("template/cfg/command={}", chance.pick(&["v1", "v2", "bad"]).unwrap()),
            )
            .unwrap(),
        4 => fleet.write("metric/green", &format!("values/west={}", number % 2)).unwrap(),
        5 if !fleet.live("task").is_empty() => drop(fleet.break_one()),
        6 => fleet
            .live("task")
            .pop()
            .into_iter()
            .for_each(|it| fleet.delete(it.key.clone()).unwrap()),
        _ => {}
    }
}

fn heard_of(fleet: &Fleet, lost: &BTreeSet<Uid>) -> usize {
    fleet.store.of_kind("task").filter(|it| !lost.contains(&it.uid)).count()
}

/// Replacements that kept failing pause healing until an operator runs the command that the status
/// names. The limits keep their defaults, and a group that asks for nothing gets no help.
fn reset_failed_replacements(fleet: &mut Fleet) {
    let status = fleet.status(fleet.store.find(&key(WEB)).unwrap()).unwrap();
    if status.reason.unwrap().contains("run kraken set group/default/web healing-") {
        let (target, unset) = (Target::One(key(WEB)), vec![Path::constant("/healing")]);
        fleet.transact(vec![Op::Merge { target, set: State::new(), unset }]).unwrap();
        fleet.run(60);
    }
}

#[test]
fn no_group_outgrows_its_surge_and_all_is_well_when_faults_end() {
    let seeds = std::env::var("PROPTEST_CASES").map_or(48, |it| it.parse().unwrap());
    for seed in 0..seeds {
        let (mut chance, makes_first) = (Chance::new(seed), seed % 2 == 0);
        let (migration, order) =
            if makes_first { ("MAKE_FIRST", "NEW_FIRST") } else { ("BREAK_FIRST", "OLD_FIRST") };
        let (mut fleet, update) = (
            shop(&format!("migration={migration}; rescheduleMs=0; lostMs=3000")),
            chance.pick(&["IN_PLACE", "REPLACE"]).unwrap(),
        );
        fleet.set(
            WEB,
            &format!(
                "{TASKS}; size=4; graceMs=2000; unreachableMs=3000; \
                 replace={order}; update={update}"
            ),
            1,
        );
        let (mut late, mut lost) = (Vec::new(), BTreeSet::new());
        for _ in 0..400 {
            disturb(&mut fleet, &mut chance);
            lost.extend(
                fleet
                    .store
                    .of_kind("task")
                    .filter(|it| fleet.away.contains(&site_of("task", &it.cfg).unwrap()))
                    .map(|it| it.uid),
            );
            fleet.now = fleet.now.after_ms(250);
            for (uid, command) in fleet.decide() {
                let outcome = chance.percent(80).then(|| fleet.apply(command.clone()));
                fleet.answer(uid, outcome.as_ref().filter(|_| chance.percent(80)));
                late.push(command);
            }
            for command in late.extract_if(.., |_| chance.percent(30)) {
                fleet.apply(command);
            }
            assert!(heard_of(&fleet, &lost) <= 4 + usize::from(makes_first), "seed {seed}");
            assert!(
                if makes_first {
                    !fleet.live("placement").is_empty()
                } else {
                    fleet.store.of_kind("placement").count() <= 1
                },
                "seed {seed}"
            );
            chance.percent(60).then(|| fleet.hosts());
        }
        for site in fleet.away.clone() {
            fleet.link(&format!("{}/{}", site.kind, site.name), true);
        }
        fleet.set(WEB, "template/cfg/command=v3", 60);
        reset_failed_replacements(&mut fleet);
        fleet.says(WEB, "Converged");
        fleet.says(SHOP, "Converged");
        assert_eq!(
            (fleet.all("task", "/command").as_str(), fleet.store.of_kind("placement").count()),
            ("v3 v3 v3 v3", 1),
            "seed {seed}"
        );
    }
}
