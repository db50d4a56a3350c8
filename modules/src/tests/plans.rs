//! What the engine plans with the built-in modules: their manifests, tried together.

use std::collections::BTreeMap;

use kraken_actors::module::Factory;
use kraken_engine::{
    model::{id::Name, path::Path, predicate::On, schema::Schema, state::State, value::Value},
    plan::{
        catalog::Catalog,
        planner::{Facts, Planner, Question},
    },
};

use crate::{base, builtin, on_request, with_system};

struct Seen<'a> {
    schema: &'a Schema,
    cfg: &'a State,
    values: BTreeMap<Path, Value>,
}

impl Facts for Seen<'_> {
    fn value(&self, path: &Path) -> Option<&Value> {
        let discovered = self.schema.rule(path).is_some_and(|(rule, _)| rule.discovered);
        if discovered { self.values.get(path) } else { self.cfg.get(path.as_str()) }
    }

    fn related(&self, _: &On, _: &Path) -> Option<Value> {
        None
    }
}

fn value(text: &str) -> Value {
    Value::from_text(text)
}

/// The names of the steps from what is seen to what is asked; `spec` as a value stands for the
/// digest that Cfg asks for.
fn plan(asked: &[(&str, &str)], seen: &[(&str, &str)]) -> Vec<String> {
    plan_with(&[builtin(), on_request()].concat(), asked, seen)
}

fn plan_with(modules: &[Factory], asked: &[(&str, &str)], seen: &[(&str, &str)]) -> Vec<String> {
    let mut manifests = vec![base()];
    manifests.extend(modules.iter().map(|factory| factory.manifest().clone()));
    let catalog = Catalog::build(&manifests).unwrap();
    let kind = catalog.kind(&Name::new("node").unwrap()).unwrap();
    let mut cfg = State::new();
    for (path, text) in asked {
        cfg.set(Path::new(path).unwrap(), value(text)).unwrap();
    }
    let goal = kind.schema.goal(&cfg, false);
    let mut values = BTreeMap::new();
    for (path, text) in seen {
        let path = Path::new(path).unwrap();
        let seen = if *text == "spec" { goal[&path].clone() } else { value(text) };
        values.insert(path, seen);
    }
    let facts = Seen { schema: &kind.schema, cfg: &cfg, values };
    let question = Question { kind, goal: &goal, cfg: &cfg, facts: &facts };
    match Planner::new().plan(&question) {
        Ok(plan) if plan.blocked.is_empty() => {
            plan.steps.iter().map(|step| step.instance.to_string()).collect()
        }
        Ok(_) | Err(_) => vec!["none".to_owned()],
    }
}

#[test]
fn services_are_planned_as_their_table_says() {
    let (state, spec, held) = ("/services/web/state", "/services/web/spec", "/services/web/held");
    let (look, start, stop) = ("service/Look(web)", "service/Start(web)", "service/Stop(web)");
    let (restart, refresh) = ("service/Restart(web)", "service/Refresh(web)");
    let run = [(state, "RUN"), ("/services/web/command", "sh")];
    let none = "none";
    for (seen, expected) in [
        (&[][..], &[look, start][..]),
        (&[(state, "STOP")], &[start]),
        (&[(state, "INIT"), (spec, "spec")], &[start]),
        (&[(state, "RUN"), (spec, "spec")], &[]),
        (&[(state, "RUN"), (spec, "old")], &[stop, start]),
        (&[(state, "FAILED"), (held, "false")], &[start]),
        (&[(state, "DONE"), (held, "false")], &[start]),
        (&[(state, "FAILED"), (held, "true")], &[none]),
        (&[(state, "DONE"), (held, "true")], &[none]),
        (&[(state, "OUTDATED"), (spec, "spec")], &[refresh]),
        (&[(state, "OUTDATED"), (spec, "old")], &[stop, start]),
    ] {
        assert_eq!(plan(&run, seen), expected, "{seen:?}");
    }
    let restarted = "/services/web/restarted";
    let again = [run[0], run[1], ("/services/web/restartedAt", "now")];
    for (seen, expected) in [
        (&[(state, "RUN"), (spec, "spec")][..], &[restart][..]),
        (&[(state, "RUN"), (spec, "spec"), (restarted, "old")], &[restart]),
        (&[(state, "RUN"), (spec, "old"), (restarted, "old")], &[restart]),
        // The first takes up both.
        (&[(state, "OUTDATED"), (spec, "spec"), (restarted, "old")], &[refresh, restart]),
        (&[(state, "RUN"), (spec, "spec"), (restarted, "spec")], &[]),
        (&[(state, "STOP")], &[start, restart]),
    ] {
        assert_eq!(plan(&again, seen), expected, "{seen:?}");
    }
    let stopped = [(state, "STOP"), again[2]];
    assert_eq!(plan(&stopped, &[(state, "STOP")]), [""; 0], "what is not to run is not restarted");
    for (seen, expected) in [
        (&[][..], &[look][..]),
        (&[(state, "STOP")], &[]),
        (&[(state, "RUN"), (spec, "old")], &[stop]),
        (&[(state, "INIT"), (spec, "old")], &[stop]),
        (&[(state, "OUTDATED"), (spec, "old")], &[stop]),
        (&[(state, "FAILED"), (held, "true")], &[stop]),
        (&[(state, "DONE")], &[stop]),
    ] {
        assert_eq!(plan(&[(state, "STOP")], seen), expected, "{seen:?}");
    }
}

#[test]
fn limits_are_held_without_a_restart() {
    let (state, spec, limits) =
        ("/services/web/state", "/services/web/spec", "/services/web/limits");
    let (start, limit) = ("service/Start(web)", "service/Limit(web)");
    let run = [(state, "RUN"), ("/services/web/command", "sh"), ("/services/web/tasksMax", "9")];
    for (seen, expected) in [
        (&[(state, "STOP")][..], &[start, limit][..]),
        (&[(state, "RUN"), (spec, "spec")], &[limit]),
        (&[(state, "RUN"), (spec, "spec"), (limits, "old")], &[limit]),
        (&[(state, "RUN"), (spec, "spec"), (limits, "spec")], &[]),
    ] {
        assert_eq!(plan(&run, seen), expected, "{seen:?}");
    }
    // What does not run has nothing to be held to.
    let stop = [(state, "STOP"), ("/services/web/tasksMax", "9")];
    assert_eq!(plan(&stop, &[(state, "STOP")]), [""; 0]);
}

#[test]
fn files_are_planned_as_their_table_says() {
    let (state, spec) = ("/files/motd/state", "/files/motd/spec");
    let step = |name: &str| format!("file/{name}(motd)");
    let present = [(state, "PRESENT"), ("/files/motd/content", "hello")];
    let report = [present[0], present[1], ("/files/motd/onDrift", "REPORT")];
    for (asked, seen, expected) in [
        (&present[..], &[][..], vec![step("Look"), step("Create")]),
        (&present, &[(state, "ABSENT")], vec![step("Create")]),
        (&present, &[(state, "PRESENT"), (spec, "spec")], vec![]),
        (&present, &[(state, "PRESENT"), (spec, "old")], vec![step("Update")]),
        (&present, &[(state, "DRIFTED")], vec![step("Repair")]),
        (&report, &[(state, "PRESENT"), (spec, "old")], vec![step("Update")]),
        (&report, &[(state, "ABSENT")], vec![step("Create")]),
        (&[(state, "ABSENT")], &[(state, "PRESENT"), (spec, "old")], vec![step("Remove")]),
        (&[(state, "ABSENT")], &[(state, "DRIFTED")], vec![step("Discard")]),
    ] {
        assert_eq!(plan(asked, seen), expected, "{asked:?} {seen:?}");
    }
    // Drift that is only reported must not be removed and created anew.
    assert_eq!(plan(&report, &[(state, "DRIFTED")]), ["none"]);
}

#[test]
fn machines_are_planned_as_their_table_says() {
    let (phys, run) = ("/physState", "/runState");
    for (seen, expected) in [
        (&[][..], &["Look", "PowerOn", "Boot"][..]),
        (&[(phys, "POWER_OFF")], &["PowerOn", "Boot"]),
        (&[(phys, "POWER_ON"), (run, "INIT")], &["Boot"]),
        (&[(phys, "POWER_ON")], &["LookInside", "Boot"]),
        (&[(phys, "POWER_ON"), (run, "ERROR")], &["Reset", "Boot"]),
        (&[(phys, "POWER_CYCLE")], &["AwaitCycle", "Boot"]),
        (&[(phys, "PHYS_HANG")], &["PowerCycle", "Boot"]),
        (&[(phys, "PHYS_ERROR")], &["PowerCycle", "Boot"]),
    ] {
        let expected: Vec<_> = expected.iter().map(|name| format!("sim/{name}")).collect();
        assert_eq!(plan(&[(run, "SYNC")], seen), expected, "{seen:?}");
    }
    for (seen, expected) in [
        (&[(phys, "POWER_ON"), (run, "SYNC")][..], &["PowerOff"][..]),
        (&[(phys, "PHYS_HANG")], &["PowerCycle", "PowerOff"]),
        (&[(phys, "POWER_OFF")], &[]),
    ] {
        let expected: Vec<_> = expected.iter().map(|name| format!("sim/{name}")).collect();
        assert_eq!(plan(&[(phys, "POWER_OFF")], seen), expected, "{seen:?}");
    }
}

#[test]
fn hot_machines_are_throttled_and_too_hot_ones_switched_off_until_they_are_cool() {
    let (state, governor) = ("/thermal/state", "/thermal/governor");
    let (driver, phys) = (("/power/driver", "ipmi"), "/physState");
    let asked = [driver, (phys, "POWER_ON"), (state, "NORMAL")];
    let (throttle, cool, off, cool_off, on) = (
        "thermal/Throttle",
        "thermal/CoolDown",
        "power/PowerOff",
        "thermal/CoolOff",
        "power/PowerOn",
    );
    for (heat, running, expected) in [
        ("NORMAL", "performance", &[][..]),
        ("HIGH", "performance", &[throttle, cool]),
        ("HIGH", "powersave", &[cool]),
        ("CRITICAL", "performance", &[off, cool_off, on]),
    ] {
        let seen = [(phys, "POWER_ON"), (state, heat), (governor, running)];
        assert_eq!(plan(&asked, &seen), expected, "{heat} {running}");
    }
    let fast = [asked.as_slice(), &[(governor, "performance")]].concat();
    let seen = [(phys, "POWER_ON"), (state, "HIGH"), (governor, "performance")];
    assert_eq!(plan(&fast, &seen), [throttle, cool, "thermal/Govern"], "as fast as before");
    let seen = [(phys, "POWER_OFF"), (state, "CRITICAL"), (governor, "performance")];
    assert_eq!(plan(&asked, &seen), [cool_off, on]);
    let unknown = plan(&asked, &[(phys, "POWER_OFF")]);
    assert_eq!(unknown, [on, "thermal/Look"], "some sensors work only with power");
}

#[test]
fn a_real_machine_that_should_be_off_is_never_started() {
    let asked = |state| [("/power/driver", "ipmi"), ("/physState", state)];
    for state in ["POWER_ON", "POWER_CYCLE", "PHYS_HANG", "PHYS_ERROR"] {
        assert_eq!(plan(&asked("POWER_OFF"), &[("/physState", state)]), ["power/PowerOff"]);
    }
    assert_eq!(plan(&asked("POWER_ON"), &[("/physState", "PHYS_HANG")]), ["power/PowerCycle"]);
}

#[test]
fn a_machine_with_an_outdated_agent_gets_its_new_image_by_a_power_cycle() {
    let running = [("/physState", "POWER_ON"), ("/runState", "SYNC")];
    let asked = [&running[..], &[("/power/driver", "ipmi"), ("/image", "a-2")]].concat();
    let modules = with_system(builtin());
    for (next, mark, first) in [
        ("NONE", None, "boot/Prefetch"),
        ("NONE", Some(("/agentOutdated", "true")), "power/PowerOff"),
        ("READY", Some(("/agentOutdated", "true")), "power/PowerOff"),
    ] {
        let mut seen = vec![("/link", "UP"), ("/image", "a-1"), ("/boot/next", next)];
        seen.extend(running.into_iter().chain([("/power/hold", "NONE")]).chain(mark));
        assert_eq!(plan_with(&modules, &asked, &seen)[0], first, "{next} {mark:?}");
    }
}

#[test]
fn a_machine_boots_again_for_another_image_or_when_asked_unless_it_is_busy() {
    let on = ("/physState", "POWER_ON");
    let asked = [("/power/driver", "ipmi"), on, ("/image", "a-2"), ("/boot/rebootedAt", "now")];
    let again = ["PowerOff", "PowerOn", "Boot", "LookImage", "LookSpec"]
        .map(|step| format!("power/{step}"));
    for (image, spec, hold, expected) in [
        ("a-2", "spec", "NONE", &[][..]),
        ("a-1", "spec", "NONE", &again),
        ("a-2", "old", "NONE", &again),
        ("a-1", "spec", "BUSY", &["none".to_owned()]),
    ] {
        let seen = [
            on,
            ("/runState", "SYNC"),
            ("/image", image),
            ("/boot/spec", spec),
            ("/power/hold", hold),
        ];
        assert_eq!(plan(&asked, &seen), expected, "{image} {spec} {hold}");
    }
}
