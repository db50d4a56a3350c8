//! Each rule of placing and moving.

use super::*;

pub(super) const SHOP: &str = "application/shop";
const GREEN: &str = "metric/green";

/// Two clusters, and the application on the greener.
pub(super) fn shop(more: &str) -> Fleet {
    let mut fleet = Fleet::of(6).unwrap();
    for (cluster, location) in [("cluster/east", "DE"), ("cluster/west", "SK")] {
        fleet.write(cluster, &format!("secret=k; @location={location}")).unwrap();
        fleet.link(cluster, true);
    }
    fleet.write(GREEN, "values/east=0.8; values/west=0.2").unwrap();
    fleet.set(SHOP, &format!("manifest=[x]; metrics/green=1; {more}"), 3);
    fleet
}

#[test]
fn it_moves_for_what_is_better_by_more_than_the_stickiness_and_not_too_soon() {
    let mut fleet = shop("");
    fleet.says(
        SHOP,
        "READY on default/east; chose default/east; scores: default/east 0.73, default/west 0.18",
    );
    fleet.set(GREEN, "values/west=1", 30);
    fleet.says(SHOP, "default/west is better; it moves in 2");
    fleet.set(GREEN, "values/west=0.89", 100);
    fleet.set(SHOP, "manifest=[y]", 5);
    fleet.says(SHOP, "Converged: READY on default/east");
    fleet.set(GREEN, "values/west=0.91", 5);
    fleet.says(SHOP, "Converged: READY on default/west");
    fleet.set(SHOP, "constraints/labels=[location is DE]", 5);
    fleet.says(SHOP, "Converged: READY on default/east");
}

#[test]
fn where_nothing_fits_it_runs_on_and_says_what_was_left_out() {
    for (change, expected) in [
        ("constraints/labels=[location in (FR)]", "2 without location in (FR)"),
        ("constraints/resources=[a.example.org]", "2 without a.example.org"),
        ("constraints/metrics=[green > 0.9]", "2 at 0.8, not green > 0.9"),
        ("needs/cpu=5", "2 without room"),
        ("constraints/metrics=[load < 1]", "Converged"),
        ("constraints/labels=[location = SK]; migration=OFF", "Converged"),
    ] {
        let mut fleet = shop("");
        fleet.set(SHOP, change, 100);
        fleet.says(SHOP, expected);
        assert_eq!(fleet.all("placement", "/cluster"), "default/east");
    }
    shop("constraints/metrics=[load < 1]")
        .says(SHOP, "PENDING; no place fits; left out: 2 with load unknown");
}

#[test]
fn what_one_round_gives_away_is_taken() {
    let mut fleet = shop("needs/cpu=2");
    fleet
        .write_all((0..5).map(|it| {
            (format!("application/a{it}"), "manifest=[x]; metrics/green=1; needs/cpu=2".to_owned())
        }))
        .unwrap();
    fleet.run(3);
    assert_eq!(fleet.all("placement", "/cluster").replace("default/", ""), "east east west west");
}

#[test]
fn a_lost_cluster_is_unknown_and_only_make_first_leaves_it() {
    for (migration, then) in
        [("MAKE_FIRST", "READY on default/west"), ("BREAK_FIRST", "UNKNOWN"), ("OFF", "UNKNOWN")]
    {
        let mut fleet = shop(&format!("migration={migration}; stickiness=9"));
        fleet.link("cluster/east", false);
        fleet.run(61);
        fleet.says(SHOP, "no report for 61 s, and was READY");
        fleet.run(250);
        fleet.says(SHOP, then);
        fleet.link("cluster/east", true);
        fleet.run(3);
        assert!(fleet.has_converged() && fleet.store.of_kind("placement").count() == 1);
    }
}

#[test]
fn a_move_that_fails_strands_nothing() {
    let mut fleet = shop("rescheduleMs=0");
    let before = fleet.live("placement");
    fleet.broken.insert(Name::constant("west"));
    fleet.set(GREEN, "values/west=1", 10);
    fleet.says(SHOP, "3 tries: exit 1; again in");
    assert_eq!(fleet.live("placement"), before);
    assert!(fleet.delete(key("cluster/east")).is_ok());
    fleet.set(GREEN, "values/west=0", 10);
    assert_eq!(fleet.live("placement"), before);
}

#[test]
fn a_takeover_that_fails_starts_no_copy_elsewhere() {
    let mut fleet = shop("adopt=true; startsOn=default/nowhere; graceMs=1000");
    fleet.says(SHOP, "startsOn is default/nowhere");
    fleet.broken.insert(Name::constant("west"));
    fleet.set(SHOP, "startsOn=default/west", 60);
    fleet.says(SHOP, "it stays until it has adopted");
    assert_eq!(fleet.all("placement", "/cluster"), "default/west");
}

#[test]
fn a_move_that_breaks_first_and_fails_goes_back() {
    let mut fleet = shop("rescheduleMs=0; migration=BREAK_FIRST");
    fleet.broken.insert(Name::constant("west"));
    fleet.set(GREEN, "values/west=1", 20);
    fleet.says(SHOP, "READY on default/east");
}

#[test]
fn an_update_that_fails_moves_nothing() {
    let mut fleet = shop("graceMs=1000");
    fleet.broken.insert(Name::constant("east"));
    fleet.set(SHOP, "manifest=[y]", 60);
    fleet.says(SHOP, "exit 1");
    assert_eq!(fleet.all("placement", "/cluster"), "default/east");
}

#[test]
fn an_application_with_claims_moves_only_if_migration_is_set() {
    let causes: [fn(&mut Fleet); 6] = [
        |fleet| fleet.set(GREEN, "values/west=1", 0),
        |fleet| fleet.set("cluster/east", "drain=true", 0),
        |fleet| fleet.set(SHOP, "constraints/labels=[location = SK]", 0),
        |fleet| fleet.set(SHOP, "constraints/labels=[location = SK]; manifest=[y]", 0),
        |fleet| fleet.link("cluster/east", false),
        |fleet| fleet.see(&fleet.live("placement")[0].key.clone(), "check=0 of 1 are ready"),
    ];
    for cause in causes {
        let mut fleet = shop(r#"manifest=[{"kind": "PersistentVolumeClaim"}]"#);
        let before = fleet.live("placement");
        cause(&mut fleet);
        fleet.run(400);
        fleet.says(SHOP, "it does not move because it has volume claims");
        assert_eq!(fleet.live("placement"), before);
        fleet.set(SHOP, "migration=MAKE_FIRST", 5);
        fleet.says(SHOP, "READY on default/west");
    }
}

#[test]
fn a_drained_cluster_is_left_and_can_then_be_deleted() {
    let mut fleet = shop("");
    fleet.set("cluster/east", "drain=true", 10);
    fleet.says(SHOP, "Converged: READY on default/west");
    fleet.delete(key("cluster/east")).unwrap();
}

#[test]
fn a_metric_that_has_expired_moves_nothing() {
    let mut fleet = shop("rescheduleMs=0");
    fleet.write("metricsProvider/p", "url=http://p").unwrap();
    fleet.write("metric/sun", "provider=p; query=sun; ttlMs=20000").unwrap();
    fleet.see(
        &key("metric/sun"),
        &format!("samples=[0 east|1 west]; fetchedMs={}", fleet.now.get()),
    );
    fleet.set(SHOP, "metrics/sun=2", 100);
    fleet.says(SHOP, "Converged: READY on default/west");
    fleet.set("application/new", "manifest=[x]; constraints/metrics=[sun > 0]", 1);
    fleet.says("application/new", "2 with sun unknown");
}

#[test]
fn tasks_go_together() {
    let mut fleet = Fleet::of(3).unwrap();
    fleet.set(SHOP, "tasks/a/command=x; tasks/b/command=y; constraints/labels=[rack = r1]", 3);
    fleet.delete(fleet.live("task")[0].key.clone()).unwrap();
    fleet.run(3);
    assert_eq!(fleet.all("task", "/host"), "n1 n1");
    fleet.set(SHOP, "tasks/b/command=z; constraints/labels=[rack = r2]", 8);
    assert_eq!([fleet.all("task", "/host"), fleet.all("task", "/command")], ["n2 n2", "x z"]);
    fleet.delete(key(SHOP)).unwrap();
    fleet.run(1);
    assert_eq!(fleet.store.objects().count(), 3);
}

#[test]
fn a_new_copy_that_has_drifted_has_its_grace_to_be_repaired() {
    let mut fleet = shop("steadyMs=60000; graceMs=30000");
    let (before, copy) = (fleet.live("placement"), fleet.store.of_kind("placement").next());
    let copy = copy.unwrap().clone();
    fleet.broken.insert(copy.key.name.clone());
    fleet.host(&copy);
    fleet.see(&copy.key, "presence=DRIFTED");
    fleet.run(25);
    assert_eq!(fleet.live("placement"), before);
    fleet.run(10);
    fleet.says(SHOP, "READY on default/west");
}

#[test]
fn a_new_copy_stays_when_its_retry_has_succeeded() {
    let mut fleet = shop("steadyMs=60000");
    let before = fleet.live("placement");
    let done = fleet.status(&before[0]).unwrap();
    let retry = Status { phase: PhaseName::InFlight, last_error: Some("busy".to_owned()), ..done };
    fleet.tell(before[0].uid, retry.to_values(Lane::Itself));
    fleet.run(5);
    assert_eq!(fleet.live("placement"), before);
}
