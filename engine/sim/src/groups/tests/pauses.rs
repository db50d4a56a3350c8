//! When healing pauses, and which machines are destroyed.

use super::{
    applications::{SHOP, shop},
    *,
};

impl Fleet {
    fn set_broken(&mut self, objects: &[Arc<Object>], is_broken: bool) {
        for object in objects {
            self.broken.remove(&object.key.name);
            self.broken.extend(is_broken.then(|| object.key.name.clone()));
            self.undone.insert(object.uid);
        }
    }
}

#[test]
fn healing_pauses_when_more_than_one_and_more_than_half_fail() {
    for (cfg, failed, pauses) in [
        ("size=1", 1, false),
        ("size=2", 1, false),
        ("size=2", 2, true),
        ("size=3", 2, true),
        ("size=4", 2, false),
        ("size=5; replace=OLD_FIRST", 5, true),
        ("size=5; maxUnhealthy=1", 2, true),
    ] {
        let mut fleet = Fleet::with(TASKS, cfg);
        let before = fleet.live("task");
        fleet.set_broken(&before[..failed], true);
        fleet.run(100);
        fleet.fail_over();
        fleet.run(100);
        fleet.says(WEB, if pauses { "healing is paused" } else { "Converged" });
        assert_eq!(fleet.live("task") == before, pauses, "{cfg}");
        fleet.set(WEB, "maxUnhealthy=100%", 30);
        fleet.says(WEB, "Converged");
    }
}

#[test]
fn the_last_to_recover_from_a_mass_failure_gets_a_new_grace_period() {
    let mut fleet = Fleet::with(TASKS, "size=3");
    let before = fleet.live("task");
    fleet.set_broken(&before, true);
    fleet.run(100);
    fleet.set_broken(&before[1..], false);
    fleet.run(50);
    fleet.says(WEB, "healing resumes in");
    assert_eq!(fleet.live("task"), before);
    fleet.run(20);
    fleet.says(WEB, "Converged");
}

#[test]
fn one_lost_node_is_no_mass_failure_but_most_clusters_are() {
    let mut fleet = Fleet::of(2).unwrap();
    fleet.link("n2", false);
    fleet.set(WEB, &format!("{TASKS}; size=3"), 5);
    fleet.link("n2", true);
    fleet.link("n1", false);
    fleet.run(140);
    assert_eq!(fleet.all("task", "/host"), "n2 n2 n2");

    let mut fleet = shop("");
    fleet.write("cluster/north", "secret=k").unwrap();
    for cluster in ["north", "east", "west"] {
        fleet.link(&format!("cluster/{cluster}"), cluster == "north");
    }
    fleet.run(400);
    fleet.says(SHOP, "healing is paused: 2 of 3 clusters");
    fleet.set(SHOP, "maxUnhealthy=100%", 5);
    fleet.says(SHOP, "READY on default/north");
}

#[test]
fn healing_pauses_when_replacements_fail_soon_after_each_other() {
    for (owner, kind) in [(WEB, "task"), (SHOP, "placement")] {
        for (seconds, expected) in [(20, "3 replacements have failed too"), (1_000, "Converged")] {
            let mut fleet = shop("graceMs=5000; stickiness=9");
            fleet.set(WEB, &format!("{TASKS}; size=1; graceMs=5000"), 5);
            for _ in 0..4 {
                fleet.set_broken(&fleet.live(kind), true);
                fleet.run(seconds);
                fleet.fail_over();
            }
            fleet.run(1_000);
            fleet.says(owner, expected);
        }
    }
}

#[test]
fn a_replaced_machine_is_destroyed_only_on_request() {
    for (cfg, is_unhealthy, is_kept) in [
        ("", true, true),
        ("replaced=DELETE", true, false),
        ("replace=OLD_FIRST", true, false),
        ("replace=OLD_FIRST; replaced=KEEP", true, true),
        ("template/cfg/image=b", false, false),
        ("template/cfg/image=b; replaced=KEEP", false, true),
        ("template/cfg/image=b; suspend=[roll]", true, true),
    ] {
        let mut fleet = Fleet::with(MACHINES, "size=1");
        let old = fleet.live("machine").remove(0);
        is_unhealthy.then(|| fleet.see(&old.key, "check=disk full"));
        fleet.set(WEB, cfg, 100);
        fleet.fail_over();
        fleet.run(100);
        fleet.says(WEB, "Converged: 1 of 1 healthy");
        assert_eq!(fleet.has(&old), is_kept, "{cfg}");
        fleet.set(WEB, "replaced=DELETE", 5);
        assert!(fleet.live("machine").len() == 1 && fleet.all("group", "/retained").is_empty());
    }
}

#[test]
fn a_machine_with_a_health_check_stays_until_a_successor_passes_it() {
    for (size, why) in [(1, "health check: refused"), (3, "it is stopped")] {
        let cfg = format!("size={size}; replace=OLD_FIRST; template/cfg/health/tcp=a:22");
        let mut fleet = Fleet::with(MACHINES, &cfg);
        let old = fleet.live("machine").remove(0);
        fleet.see(&old.key, &format!("check={why}"));
        for _ in 0..100 {
            if fleet.live("machine").len() == size {
                fleet.run(1);
            }
        }
        assert!(fleet.all("group", "/retained").is_empty());
        fleet.run(100);
        fleet.says(WEB, "1 replaced and retained");
        assert!(fleet.has(&old) && fleet.live("machine").len() == size + 1);
    }
}

#[test]
fn a_group_retains_up_to_a_hundred_machines() {
    for (size, expected) in [(100, "Converged"), (101, "retains up to 100")] {
        let mut fleet = Fleet::with(MACHINES, &format!("size={size}; surge=200; replaced=KEEP"));
        fleet.set(WEB, "template/cfg/image=b", 10);
        fleet.says(WEB, expected);
        assert_eq!(fleet.live("machine").len(), 2 * size);
    }
}
