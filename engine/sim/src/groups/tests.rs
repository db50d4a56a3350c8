//! Each rule of groups, and what is refused of them.

mod applications;
mod faults;
mod pauses;

use kraken_engine::model::manifest::{From, KindSpec, MutationSpec, To};

use super::*;

const WEB: &str = "group/web";
const TASKS: &str = "template/kind=task; template/cfg/command=v1";
const MACHINES: &str = "template/kind=machine; template/cfg/provider=p; template/cfg/image=a";

impl Fleet {
    /// Six nodes, and the group `web` after five seconds.
    fn with(template: &str, more: &str) -> Self {
        let mut fleet = Self::of(6).unwrap();
        fleet.write("provider/p", "module=command; command=[x]; zones=[a|b]").unwrap();
        fleet.link("provider/p", true);
        fleet.set(WEB, &format!("{template}; {more}"), 5);
        fleet
    }

    fn run(&mut self, seconds: u64) {
        (0..4 * seconds).for_each(|_| self.tick());
    }

    fn set(&mut self, object: &str, text: &str, seconds: u64) {
        self.write(object, text).unwrap();
        self.run(seconds);
    }

    fn delete(&mut self, object: ObjectRef) -> Result<(), Refusal> {
        self.transact(vec![Op::Delete { object, force: false }])
    }

    fn live(&self, kind: &str) -> Vec<Arc<Object>> {
        self.store.of_kind(kind).filter(|it| !it.deleting).cloned().collect()
    }

    /// What the objects of a kind have at a path, in order.
    fn all(&self, kind: &str, path: &str) -> String {
        let mut all: Vec<String> =
            self.live(kind).iter().filter_map(|it| Some(it.cfg.get(path)?.to_string())).collect();
        all.sort();
        all.join(" ")
    }

    fn has(&self, object: &Object) -> bool {
        self.store.object(object.uid).is_some_and(|it| !it.deleting)
    }

    fn break_one(&mut self) -> Arc<Object> {
        let task = self.live("task").remove(0);
        self.broken.insert(task.key.name.clone());
        self.undone.insert(task.uid);
        task
    }

    #[track_caller]
    fn says(&self, object: &str, expected: &str) {
        let status = self.status(self.store.find(&key(object)).unwrap()).unwrap();
        let said = format!("{}: {}", status.phase, status.reason.unwrap_or_default());
        assert!(said.contains(expected), "{said}");
    }

    fn racks(&self) -> [usize; 3] {
        let rack = |task: &Arc<Object>| self.store.node(&task.host()?)?.label("rack");
        ["r0", "r1", "r2"]
            .map(|it| self.live("task").iter().filter(|task| rack(task) == Some(it)).count())
    }

    fn plan(&self, object: &str) -> String {
        let world = World {
            store: &self.store,
            seen: &self.dsc,
            members: &BTreeMap::new(),
            now: self.now.into(),
        };
        Steward::foresee(&world, &[self.store.find(&key(object)).unwrap().uid])
            .into_values()
            .flatten()
            .collect::<Vec<_>>()
            .join("; ")
    }
}

#[test]
fn members_are_spread_as_they_come_and_as_they_go() {
    let mut fleet = Fleet::with(TASKS, "size=0; spread=[rack]");
    fleet.write("n4", "@rack=r2").unwrap();
    for (size, each) in [(3, 1), (9, 3), (6, 2)] {
        fleet.set(WEB, &format!("size={size}"), 3);
        assert_eq!(fleet.racks(), [each; 3]);
    }
    fleet.says(WEB, "Converged: 6 of 6 healthy");
    let (ill, kept) = (fleet.break_one(), fleet.live("task").remove(5));
    fleet.set(&format!("task/{}", kept.key.name), "@protect=true", 2);
    fleet.set(WEB, "size=5", 2);
    assert!(!fleet.has(&ill));
    fleet.set(WEB, "size=0", 2);
    assert!(fleet.has(&kept) && fleet.live("task").len() == 1);
    fleet.says(WEB, "is protected");
}

#[test]
fn an_unwell_member_is_replaced_in_the_order_that_is_asked() {
    for (order, counts) in [("NEW_FIRST", [3, 4]), ("OLD_FIRST", [2, 3])] {
        let mut fleet = Fleet::with(TASKS, &format!("size=3; replace={order}"));
        let ill = fleet.break_one();
        fleet.run(58);
        fleet.says(WEB, "exit 1; replaced in");
        let met: BTreeSet<usize> = (0..40)
            .map(|_| {
                fleet.tick();
                fleet.live("task").len()
            })
            .collect();
        assert!(
            met == counts.into() && !fleet.has(&ill) && fleet.has_converged(),
            "{order}: {met:?}"
        );
    }
}

#[test]
fn the_old_one_stays_where_its_successor_fails_and_tries_outlive_the_leader() {
    let mut fleet = Fleet::with(TASKS, "size=1; graceMs=1000");
    let ill = fleet.break_one();
    fleet.broken.extend((1..=6).map(|it| Name::constant(&format!("n{it}"))));
    fleet.run(10);
    fleet.fail_over();
    fleet.run(5);
    fleet.says(WEB, "3 tries: exit 1; again in 4");
    fleet.run(60);
    fleet.says(WEB, "6 tries: exit 1; again in 11");
    assert_eq!(fleet.live("task"), std::slice::from_ref(&ill));
    fleet.broken.retain(|it| *it == ill.key.name);
    fleet.set(WEB, "triesMax=4", 5);
    assert!(fleet.has_converged() && fleet.all("group", "/tries/count").is_empty());
}

#[test]
fn a_lost_node_is_replaced_unless_it_is_the_network() {
    let mut fleet = Fleet::with(TASKS, "size=6");
    fleet.link("n1", false);
    fleet.run(41);
    fleet.says(WEB, "on n1 no report for 41 s; replaced in 80 s");
    fleet.run(90);
    assert!(fleet.has_converged() && fleet.store.of_kind("task").count() == 7);
    fleet.delete(key("n1")).unwrap();
    fleet.run(2);
    assert_eq!(fleet.store.of_kind("task").count(), 6);
    let before = fleet.live("task");
    (2..=5).for_each(|it| fleet.link(&format!("n{it}"), false));
    fleet.run(200);
    fleet.says(WEB, "held by maxLost: 4 of 5 nodes");
    assert_eq!(fleet.live("task"), before);
}

#[test]
fn a_node_is_drained_also_while_a_protected_member_is_outdated() {
    let mut fleet = Fleet::with(TASKS, "size=3");
    let tasks = fleet.live("task");
    fleet.set(&format!("task/{}", tasks[0].key.name), "@protect=true", 1);
    fleet.set(WEB, "template/cfg/command=v2", 10);
    fleet.set(tasks[1].host().unwrap().as_str(), "@drain=true", 10);
    assert!(fleet.has(&tasks[0]) && !fleet.has(&tasks[1]));
    assert_eq!(fleet.all("task", "/command"), "v1 v2 v2");
}

#[test]
fn each_switch_holds_what_it_names() {
    for (activity, change) in [
        ("raise", "size=4"),
        ("retire", "size=1"),
        ("roll", "template/cfg/command=v2"),
        ("heal", "graceMs=1"),
        ("scale", "schedule/a/size=9; schedule/a/window=daily 00:00-24:00"),
    ] {
        let mut fleet = Fleet::with(TASKS, "size=3");
        let before = fleet.live("task");
        (activity == "heal").then(|| fleet.break_one());
        fleet.set(WEB, &format!("suspend=[{activity}]; {change}"), 10);
        fleet.says(WEB, &format!("suspend: {activity} is set"));
        assert_eq!(fleet.live("task"), before);
        fleet.set(WEB, "suspend=[]", 10);
        assert!(fleet.has_converged() && fleet.live("task") != before, "{activity}");
    }
}

#[test]
fn a_template_is_rolled_out_as_planned_and_in_the_stages_of_a_policy() {
    for (how, plan) in [
        ("", "5 in place"),
        ("update=REPLACE", "5 replaced"),
        ("update=REPLACE; replace=OLD_FIRST", "5 replaced"),
    ] {
        let mut fleet = Fleet::with(TASKS, &format!("size=5; {how}"));
        let first = fleet.live("task");
        fleet.write("policy/slow", "kind=task; canary=1 pause").unwrap();
        fleet.set(WEB, "template/cfg/command=bad", 30);
        assert!(fleet.all("task", "/command").ends_with("v1 v1 v1 v1"), "{how}");
        fleet.set(WEB, "template/cfg/command=v1", 10);
        fleet.says(WEB, "Converged");
        fleet.write(WEB, "template/cfg/command=v2").unwrap();
        assert!(fleet.plan(WEB).starts_with(&format!("{plan}, 1 at a time; under policy slow")));
        fleet.run(10);
        fleet.fail_over();
        fleet.run(10);
        assert_eq!(fleet.all("task", "/command"), "v1 v1 v1 v1 v2", "{how}");
        fleet.says(WEB, "held by policy slow: resume");
        fleet.set("policy/slow", "resume=1", 20);
        assert!(fleet.has_converged() && first.iter().all(|it| fleet.has(it) == how.is_empty()));
    }
}

#[test]
fn other_limits_of_a_policy_hold_too() {
    for (limit, change, left) in [
        ("minHealthy=3", "template/cfg/command=v2", "v1 v1 v1"),
        ("ratePerMinute=1", "size=0", "v1 v1"),
        ("windows=Sun 02:00-03:00", "size=1", "v1 v1 v1"),
        ("canary=1 pause", "size=0", ""),
    ] {
        let mut fleet = Fleet::with(TASKS, "size=3");
        fleet.write("policy/p", &format!("kind=task; {limit}")).unwrap();
        fleet.set(WEB, change, 30);
        assert_eq!(fleet.all("task", "/command"), left, "{limit}");
    }
}

#[test]
fn a_window_goes_before_a_metric_and_that_before_the_hand() {
    let mut fleet = Fleet::with(TASKS, "size=2; sizeMax=8; track/metric=jobs; track/perMember=10");
    fleet.says(WEB, "2 of 2 healthy; the metric jobs is unknown");
    for (object, change, seconds, size) in [
        ("metric/jobs", "value=41", 3, 5),
        ("metric/jobs", "value=900", 3, 8),
        ("metric/jobs", "value=10", 290, 8),
        ("metric/jobs", "value=30", 20, 3),
        (WEB, "schedule/a/size=6; schedule/a/window=Tue 22:00-22:20", 3, 6),
        (WEB, "", 420, 3),
    ] {
        fleet.set(object, change, seconds);
        assert_eq!(fleet.live("task").len(), size, "{change}");
    }
}

#[test]
fn flavours_are_laid_in_order_and_one_member_runs_once() {
    let mut fleet = Fleet::with(TASKS, "size=0");
    fleet.write("flavour/a", "command=a; once/exec=[init]").unwrap();
    fleet.write("flavour/b", "command=b").unwrap();
    fleet.set(WEB, "size=2; flavours=[a|b]", 3);
    fleet.set("flavour/b", "command=c", 5);
    assert_eq!([fleet.all("task", "/command"), fleet.all("task", "/once/exec")], ["c c", "[init]"]);
    assert!(
        fleet.write("flavour/b", "comand=d").is_err() && fleet.delete(key("flavour/b")).is_err()
    );
    fleet.set(WEB, "size=0", 2);
    fleet.set(WEB, "size=2", 2);
    assert_eq!(fleet.all("task", "/once/exec"), "");
}

#[test]
fn a_group_of_groups_is_as_well_as_its_worst_and_takes_all_along() {
    let inner = format!("size=2; {TASKS}").replace("; ", "; template/cfg/");
    for (members, left) in [("DELETE", 0), ("KEEP", 4)] {
        let mut fleet = Fleet::with(
            &format!("template/kind=group; template/cfg/{inner}"),
            &format!("size=2; members={members}"),
        );
        assert!(fleet.has_converged());
        fleet.break_one();
        fleet.run(2);
        fleet.says(WEB, "exit 1");
        fleet.delete(key(WEB)).unwrap();
        fleet.run(2);
        assert_eq!(["group", "task"].map(|it| fleet.store.of_kind(it).count()), [left / 2, left]);
    }
}

#[test]
fn other_zones_take_over_and_a_provider_that_is_away_changes_nothing() {
    let mut fleet = Fleet::with(MACHINES, "size=2");
    assert_eq!(fleet.all("machine", "/zone"), "a b");
    fleet.broken.insert(Name::constant("a"));
    fleet.set(WEB, "size=6", 10);
    assert_eq!(fleet.all("machine", "/zone"), "a b b b b b");
    fleet.write(WEB, "template/cfg/params/x=y").unwrap();
    assert!(fleet.plan(WEB).starts_with("6 in place"));
    fleet.link("provider/p", false);
    fleet.set(WEB, "template/cfg/image=b", 500);
    assert!(
        fleet.plan(WEB).starts_with("6 replaced")
            && fleet.all("machine", "/image") == "a a a a a a"
    );
    fleet.says(WEB, "provider p is unreachable");
}

#[test]
fn a_solo_on_a_lost_node_is_moved_under_its_lease() {
    let mut fleet = Fleet::with(&TASKS.replace("=task", "=solo"), "size=1");
    let host = fleet.all("solo", "/host");
    fleet.link(&host, false);
    fleet.run(300);
    let solos: Vec<_> = fleet.store.of_kind("solo").collect();
    assert!(solos.len() == 1 && solos[0].former() == Some(&Name::constant(&host)));
}

#[test]
fn what_cannot_be_is_refused_with_its_path() {
    let mut fleet = Fleet::with(TASKS, "size=3");
    fleet.write("quota/default", "kinds/task=4").unwrap();
    let deep: Vec<_> = (0..4)
        .map(|depth| format!("{}template/kind=group", "template/cfg/".repeat(depth)))
        .collect();
    for (object, change, expected) in [
        (WEB, "size=10001", "to 10000"),
        (WEB, "size=5", "quota default: 5 of 4 tasks"),
        (WEB, "sizeMax=2", "sizeMax 2"),
        (WEB, "template/cfg/comand=x", "/template/cfg/comand"),
        (WEB, "template/kind=tsak", "did you mean task"),
        (WEB, "template/kind=node", "must have a namespace"),
        (WEB, "suspend=[healing]", "not one of"),
        (WEB, "schedule/a/size=1", "both window and size"),
        (WEB, "track/metric=x", "perMember"),
        (WEB, "target=1", "decided by the engine"),
        (WEB, "constraints/labels=[rack]", "no constraint"),
        (WEB, &format!("template/cfg/command={}", "x".repeat(1 << 20)), "limited to 1048576"),
        ("group/g", "size=1", "/template/kind"),
        ("group/g", &deep.join(";"), "4 deep"),
        ("task/t", "host=n1", "/command"),
        ("machine/m", "provider=q", "/provider"),
        ("placement/p", "node=n1", "the scheduler writes it"),
        ("application/a", "migration=OFF", "either manifest or tasks"),
        ("metric/m", "min=1", "differ"),
    ] {
        let why = fleet.write(object, change).unwrap_err().to_string();
        assert!(why.contains(expected), "{why:.300}");
    }
    fleet.set(WEB, "schedule/a/size=9; schedule/a/window=daily 00:00-24:00", 3);
    fleet.says(WEB, "quota default: 4 of 4 tasks");
    assert!(fleet.write("task/t", "command=x").is_err());
}

#[test]
fn a_task_keeps_its_place_and_its_revision_when_it_is_applied_again() {
    let mut fleet = Fleet::of(3).unwrap();
    fleet.set("task/t", "command=x; needs/cpu=5", 1);
    fleet.says("task/t", "3 without room");
    fleet.set("task/t", "needs/cpu=4", 2);
    fleet.says("task/t", "Converged");
    let before = fleet.live("task");
    fleet
        .transact(vec![Op::Put {
            object: key("task/t"),
            labels: None,
            owner: None,
            cfg: read("command=x; needs/cpu=4").1,
        }])
        .unwrap();
    assert_eq!(fleet.live("task"), before);
}

#[test]
fn these_kinds_give_way_to_a_users_unless_they_are_in_use() {
    let theirs = Manifest::new("todo")
        .kind(KindSpec::new("task").namespaced())
        .extension(Extension::new("todo").kind("task").path(PathSpec::input("/title", Type::Text)));
    let (add, mut fleet) = (Command::Add { manifests: vec![theirs] }, Fleet::of(1).unwrap());
    let ours = fleet.store.catalog().manifests().to_vec();
    assert!(Fleet::with(TASKS, "").order(add.clone()).is_err());
    fleet.order(add).unwrap();
    fleet.set("task/t", "title=x", 1);
    assert!(fleet.store.to_bring(&ours).is_none() && fleet.live("task")[0].cfg.len() == 1);
}

#[test]
fn a_users_kind_is_updated_in_place_where_the_planner_finds_a_way() {
    let paths = vec![
        PathSpec::input("/host", Type::Text),
        PathSpec::new("/on", Type::Bool).absent(false),
        PathSpec::new("/hue", Type::Text),
        PathSpec::new("/bulb", Type::Text),
    ];
    let step = |name, path| MutationSpec::new(name).kind("lamp").changes(path, From::Any, To::Cfg);
    let switch =
        |name, to: bool| MutationSpec::new(name).kind("lamp").changes("/on", From::Any, to);
    let lamps = Manifest {
        mutations: vec![
            switch("On", true),
            switch("Off", false),
            step("Tint", "/hue"),
            step("Swap", "/bulb").requires("/on = false"),
        ],
        ..Manifest::new("lamps")
    };
    let lamps = lamps
        .extension(Extension { paths, ..Extension::new("lamps").kind("lamp") })
        .kind(KindSpec::new("lamp").namespaced())
        .discovers("/on")
        .discovers("/hue")
        .discovers("/bulb");
    let mut fleet = Fleet::of(2).unwrap();
    fleet.order(Command::Add { manifests: vec![lamps] }).unwrap();
    fleet.set(WEB, "size=2; template/kind=lamp; template/cfg/on=true", 3);
    for (path, plan) in [("hue", "2 in place"), ("bulb", "2 replaced")] {
        fleet.write(WEB, &format!("template/cfg/{path}=x")).unwrap();
        assert!(fleet.plan(WEB).starts_with(plan), "{}", fleet.plan(WEB));
    }
}

#[test]
fn a_moment_of_illness_does_not_spread_a_bad_template() {
    let mut fleet = Fleet::with(TASKS, "size=3");
    fleet.set(WEB, "template/cfg/command=bad", 3);
    for task in fleet.live("task") {
        fleet.see(&task.key, "engine/self/phase=BackingOff");
    }
    fleet.run(10);
    assert_eq!(fleet.all("task", "/command"), "bad v1 v1");
}

#[test]
fn a_provider_stays_until_its_machines_are_gone_and_what_goes_is_not_changed() {
    let mut fleet = Fleet::with(MACHINES, "size=1");
    assert!(fleet.write("provider/p", "module=qemu; via=n1").is_err());
    let object = fleet.live("machine")[0].key.clone();
    let change = Op::Merge {
        target: Target::One(object.clone()),
        set: read("adopts=theirs").1,
        unset: Vec::new(),
    };
    assert!(fleet.transact(vec![change, Op::Delete { object, force: false }]).is_err());
    fleet.delete(key(WEB)).unwrap();
    assert!(fleet.delete(key("provider/p")).is_err());
    fleet.run(1);
    fleet.delete(key("provider/p")).unwrap();
}

#[test]
fn a_new_task_stays_when_its_retry_has_succeeded() {
    let mut fleet = Fleet::with(TASKS, "size=1; steadyMs=60000");
    let before = fleet.live("task");
    let done = fleet.status(&before[0]).unwrap();
    let retry = Status { phase: PhaseName::InFlight, last_error: Some("busy".to_owned()), ..done };
    fleet.see(&before[0].key, "state=RUN");
    fleet.tell(before[0].uid, retry.to_values(Lane::Itself));
    fleet.run(5);
    assert_eq!(fleet.live("task"), before);
}
