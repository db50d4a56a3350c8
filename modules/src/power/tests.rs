//! The module against a program that switches a file, as operators would write one.

use std::{fs, path::Path, sync::Arc};

use kraken_actors::module::{
    ObjectView,
    conformance::{self, Case},
    fake,
    harness::{self, Harness, Time},
};
use kraken_engine::model::value::Value;
use serde_json::{Value as Json, json};

use super::*;
use crate::{base, node::thermal::Thermal};

/// Switches the file `power` beside it and writes down what it was told. A file `code` has it fail,
/// one called `once-ORDER` one time.
const PROGRAM: &str = r#"#!/bin/sh
cd "$(dirname "$0")" || exit 1
echo "$*" >>orders
[ -e code ] && { echo "the BMC says no"; exit "$(cat code)"; }
[ -e "once-$1" ] && { code=$(cat "once-$1"); rm "once-$1"; exit "$code"; }
read -r user && read -r password && echo "$user:$password" >secret
case $1 in
status) cat power ;;
on | reset | cycle) [ -e stuck ] || echo on >power ;;
off | shutdown) echo off >power ;;
measure) echo temperature inlet 43 - 42; seq -f 'temperature T%g 50' 400 ;;
netboot) exit 64 ;;
light-*) echo "$1" >light ;;
esac
"#;

struct Hardware(tempfile::TempDir);

impl Hardware {
    fn new(power: &str) -> Self {
        let hardware = Self(tempfile::tempdir().unwrap());
        hardware.put("power", power);
        hardware.put("program", PROGRAM);
        hardware.put("password", "hunter two");
        hardware
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.0.path().join(name)
    }

    fn put(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default().trim().to_owned()
    }

    fn config(&self) -> Json {
        let secret = json!({ "user": "admin", "password_file": self.path("password") });
        json!({ "command": ["sh", self.path("program")], "secrets": { "bmc-r1": secret } })
    }
}

fn node() -> Arc<ObjectView> {
    let asked = [(DRIVER, "command"), (ADDRESS, "10.1.0.7:623"), (SECRET, "bmc-r1")];
    asked.iter().fold(fake::node("n1"), |node, (path, value)| fake::asked(&node, path, *value))
}

#[test]
fn a_machine_is_switched_and_believed_only_when_read() {
    harness::run(Time::Real, async {
        let hardware = Hardware::new("off");
        let mut power = Harness::start(Power::factory(), hardware.config()).await.unwrap();
        let node = fake::seen(&node(), "/host/bootId", "before");
        power.mutate("Look", &[], &node).await.unwrap();
        assert_eq!(power.seen(&node, PHYS), Some(&"POWER_OFF".into()));
        assert_eq!(hardware.text("orders"), "status n1 10.1.0.7:623 n1");
        assert_eq!(hardware.text("secret"), "admin:hunter two");

        power.mutate("PowerOn", &[], &node).await.unwrap();
        let on: [(&str, Option<Value>); 4] = [
            (PHYS, Some("POWER_ON".into())),
            (RUN, Some("INIT".into())),
            (ENDED_BOOT, Some("before".into())),
            (BMC, Some("REACHED".into())),
        ];
        for (path, expected) in &on {
            assert_eq!(power.seen(&node, path), expected.as_ref(), "{path}");
        }
        power.mutate("Light", &[], &fake::asked(&node, LIGHT, "ON")).await.unwrap();
        assert_eq!(hardware.text("light"), "light-on");

        // Busy when it is asked, and confused when it is read.
        hardware.put("once-shutdown", "75");
        hardware.put("once-status", "1");
        power.mutate("PowerOff", &[], &node).await.unwrap();
        assert_eq!(power.seen(&node, PHYS), Some(&"POWER_OFF".into()));
        assert!(!hardware.text("orders").contains("\noff "), "its system ended by itself");
    });
}

#[test]
fn a_boot_ends_when_an_agent_comes_that_booted_after_the_order() {
    harness::run(Time::Real, async {
        let hardware = Hardware::new("off");
        let mut power = Harness::start(Power::factory(), hardware.config()).await.unwrap();
        let attached =
            |boot: &str| fake::seen(&fake::seen(&node(), "/link", "UP"), "/host/bootId", boot);
        power.mutate("PowerOn", &[], &attached("before")).await.unwrap();
        let boot = power.begin("Boot", &[], &attached("before"));
        power.poll(&[attached("before")]).await;
        power.until_seen(&node(), RUN, "INIT").await;
        power.poll(&[attached("after")]).await;
        power.end(boot).await.0.unwrap();
        assert_eq!(power.seen(&node(), RUN), Some(&"SYNC".into()));
    });
}

#[test]
fn what_goes_wrong_is_told_and_who_refuses_is_left_alone() {
    harness::run(Time::Real, async {
        let hardware = Hardware::new("off");
        let mut power = Harness::start(Power::factory(), hardware.config()).await.unwrap();
        hardware.put("code", "69");
        for bmc in [None, None, Some(&Value::from("SILENT"))] {
            let error = power.mutate("Look", &[], &node()).await.unwrap_err();
            assert!(error.to_string().contains("the BMC says no"), "{error}");
            assert_eq!(power.seen(&node(), BMC), bmc);
        }
        hardware.put("code", "77");
        power.mutate("Look", &[], &node()).await.unwrap_err();
        assert_eq!(power.seen(&node(), BMC), Some(&"REFUSED".into()));
        let orders = hardware.text("orders");
        power.mutate("Look", &[], &node()).await.unwrap_err();
        assert_eq!(hardware.text("orders"), orders, "it is not asked again");
        let wrong = power.mutate("Look", &[], &fake::asked(&node(), SECRET, "other")).await;
        let wrong = wrong.unwrap_err().to_string();
        assert!(wrong.contains("there is no [modules.power.secrets.other]"), "{wrong}");
    });
}

#[test]
fn an_order_is_repeated_only_where_that_is_safe_and_can_help() {
    for (power, mutation, order, code, expected) in [
        ("on", "PowerOff", "shutdown", "1", "shutdown shutdown"),
        ("on", "PowerOff", "shutdown", "64", "shutdown off"),
        ("off", "PowerOn", "on", "69", "on on"),
        ("on", "PowerCycle", "cycle", "75", "cycle cycle"),
        ("on", "PowerCycle", "cycle", "69", "cycle"),
    ] {
        harness::run(Time::Real, async {
            let hardware = Hardware::new(power);
            hardware.put(&format!("once-{order}"), code);
            let mut power = Harness::start(Power::factory(), hardware.config()).await.unwrap();
            power.mutate(mutation, &[], &node()).await.unwrap();
            let calls = hardware.text("orders");
            let words = calls.lines().filter_map(|line| line.split(' ').next());
            let orders: Vec<_> = words.filter(|it| !["status", "netboot"].contains(it)).collect();
            assert_eq!(orders.join(" "), expected, "{mutation} after status {code}");
        });
    }
}

#[test]
fn the_first_of_many_sensors_of_a_program_is_assessed_by_its_limit() {
    harness::run(Time::Real, async {
        let hardware = Hardware::new("on");
        let mut power = Harness::start(Power::factory(), hardware.config()).await.unwrap();
        power.poll(&[node()]).await;
        assert!(power.until_seen(&node(), "/bmc/thermal/sensors/inlet", "CRITICAL").await);
    });
}

/// How many of twelve machines are spoken with at once, at most.
fn at_once(placed: impl Fn(Arc<ObjectView>) -> Arc<ObjectView>) -> usize {
    let node = |number| placed(fake::asked(&fake::node(&format!("n{number}")), DRIVER, "command"));
    let nodes: Vec<Arc<ObjectView>> = (1..=12).map(node).collect();
    harness::run(Time::Real, async {
        let hardware = Hardware::new("off");
        let program = "cd \"${0%/*}\"; [ $1 = status ] || exit 64; mkdir -p busy/$2; \
                       ls busy | wc -l >>counts; sleep 0.1; echo off; rmdir busy/$2";
        hardware.put("program", program);
        let mut power = Harness::start(Power::factory(), hardware.config()).await.unwrap();
        power.poll(&nodes).await;
        for node in &nodes {
            assert!(power.until_seen(node, PHYS, "POWER_OFF").await, "{}", node.key.name);
        }
        hardware.text("counts").lines().map(|count| count.parse().unwrap()).max().unwrap()
    })
}

#[test]
fn machines_behind_one_bmc_take_turns_and_four_of_a_chassis_go_at_once() {
    assert_eq!(at_once(|node| fake::asked(&node, ADDRESS, "10.1.0.7:623")), 1);
    let labels = || [("chassis".parse().unwrap(), "c1".to_owned())].into();
    assert!(at_once(|node| Arc::new(ObjectView { labels: labels(), ..(*node).clone() })) <= 4);
}

#[test]
fn the_module_keeps_the_rules() {
    let hardware = Hardware::new("off");
    let power = hardware.path("power");
    let off = move || fs::write(Path::new(&power), "off").unwrap();
    let case = Case::new(Power::factory(), node(), "PowerOn");
    let case =
        case.config(hardware.config()).beside(base()).beside(Thermal::manifest()).before_each(off);
    assert_eq!(harness::run(Time::Real, conformance::check(&case)), []);
}
