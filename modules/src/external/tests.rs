//! Programs that behave and programs that do not, under a real module host.

use std::{fs, os::unix::fs::PermissionsExt as _, sync::Arc, time::Duration};

use kraken_actors::{
    clock::{Clock, Stamps},
    host::{HostHandle, HostOptions},
    module::{
        Factory, Home, Report, Stopping,
        attempt::{Conduct, Fault},
        conformance::{self, Case},
        fake,
        harness::{self, Harness, Time},
        reporter::REPORTS_MAX,
        secrets::Secrets,
    },
};
use kraken_engine::model::{
    id::Name,
    manifest::{Extension, Manifest, MutationSpec, PathSpec, Type},
    program::{Program, ProgramSpec},
    value::Value,
};
use kraken_module::{Agent, Error, Object, Seen};
use kraken_needs::{is_root, needs};
use serde_json::json;
use tempfile::TempDir;
use tokio::{io::AsyncWriteExt as _, sync::mpsc, time::timeout};

use super::{Launch, archive, embedded};
use crate::runtime::{processes, shim};

#[expect(dead_code, reason = "a program of its own, of which the module is wanted")]
#[path = "../../../examples/thermostat/thermostat.rs"]
mod thermostat;

const BOUND: Duration = Duration::from_mins(1);
const PATH: &str = "/thermostat";
/// What comes before each script. `raw` writes past the SDK.
const HEAD: &str = r#"#!/usr/bin/env python3
import os, signal, subprocess, sys, threading, time
from kraken_module import *
m = Module()
WARM = {"/thermostat": "WARM"}
m.discover(lambda node: WARM)
def raw(data): m._output.write(data); m._output.flush()
"#;

fn program() -> Program {
    let change = |name, from, to| MutationSpec::new(name).changes(PATH, from, to).cancellable();
    let paths = Extension::new("t")
        .path(PathSpec::new(PATH, Type::enum_of(["COLD", "WARM"])))
        .path(PathSpec::fact("/note", Type::Text));
    let manifest = Manifest::new("t").extension(paths).discovers(PATH).discovers("/note");
    let manifest =
        manifest.mutation(change("Heat", "COLD", "WARM")).mutation(change("Cool", "WARM", "COLD"));
    let config = ["warm", "sensor", "heater"].map(|key| (Name::constant(key), None)).into();
    let mut program = Program { manifest, config, ..Program::default() };
    program.reach.secrets.push("db".to_owned());
    program
}

/// A program in Python; none on a machine without that.
fn python(script: &str, adjust: impl FnOnce(&mut ProgramSpec)) -> Option<(Factory, TempDir)> {
    let is_there = std::process::Command::new("python3").arg("-V").output().is_ok();
    needs("python3", is_there).unwrap();
    let (place, mut program) = (tempfile::tempdir().unwrap(), program());
    let at = |name: &str| place.path().join(name);
    fs::write(at("main.py"), format!("{HEAD}{script}\nm.run()\n")).unwrap();
    fs::write(at("kraken_module.py"), include_str!("../../sdk/python/kraken_module.py")).unwrap();
    for name in ["", "main.py"] {
        fs::set_permissions(at(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let packed =
        archive::pack(place.path(), &["main.py".into(), "kraken_module.py".into()]).unwrap();
    fs::write(at("archive"), &packed).unwrap();
    (program.spec.run, program.spec.sha256) =
        (vec!["./main.py".to_owned()], archive::checksum(&packed[..]).ok());
    adjust(&mut program.spec);
    let launch = Launch { program: Arc::new(program), archive: at("archive"), folder: at("files") };
    is_there.then(|| (launch.through(shim::tests::command()), place))
}

/// Hosts a program until the host reports a text at `/modules/t/KEY`. Then nothing of it is left.
fn hosted(script: &str, adjust: impl FnOnce(&mut ProgramSpec), key: &str, expected: &str) {
    let Some((factory, place)) = python(script, adjust) else { return };
    harness::run(Time::Real, async {
        let ((reports, mut reported), node, clock) =
            (mpsc::channel(REPORTS_MAX), Name::constant("n1"), Clock::new());
        let host = HostHandle::start(HostOptions {
            stamps: Stamps::new(node.clone(), clock),
            data: place.path().to_owned(),
            factories: vec![factory],
            base: Vec::new(),
            configs: [].into(),
            ends: mpsc::channel(1).0,
            home: Home::Current,
            seed: 1,
            spans: <_>::default(),
            secrets: Secrets::fixed(&[(Name::constant("db"), "hunter2\n".to_owned())].into()),
            upstream: <_>::default(),
            node,
            clock,
            reports,
        });
        let (host, mut told) = (host.await.unwrap(), String::new());
        host.object_changed(fake::node("n1"));
        let hear = async {
            while !told.contains(expected) {
                let Some(Report::Seen(seen)) = reported.recv().await else { continue };
                assert!(!format!("{seen:?}").contains("hunter2"), "{seen:?}");
                let values = seen.values.iter().filter(|(path, _)| path.as_str().ends_with(key));
                told.extend(values.filter_map(|(_, value)| value.as_ref().map(Value::to_string)));
            }
        };
        assert!(timeout(BOUND, hear).await.is_ok(), "{script}: no {expected:?} in {told:.2000}");
        host.stop(Duration::from_millis(100)).await;
    });
    let is_its = |pid| {
        fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|it| it.starts_with(place.path()))
    };
    assert_eq!(processes::running().filter(|it| is_its(it.pid)).count(), 0, "{script}");
}

fn looking(body: &str) -> String {
    format!("@m.discover\ndef look(node):\n  {body}")
}

#[test]
fn a_program_that_breaks_the_protocol_is_killed_and_the_host_says_why() {
    let daemon = "subprocess.Popen(['sleep', '600'], start_new_session=True)";
    for (body, expected) in [
        (
            format!("{daemon}; sys.exit('no sensor')").as_str(),
            "it exited (exit status: 1): no sensor",
        ),
        ("os.kill(os.getpid(), signal.SIGSEGV)", "SIGSEGV"),
        ("raw(b'x' * (8 << 20))", "more than 8388608 bytes: xxx"),
        (r#"raw(b'{"hello": 1}\n')"#, r#"{"hello": 1}"#),
        (r#"raw(b'{"jsonrpc": "2.0", "id": 2,\n')"#, "not a protocol message"),
        ("m._send(id=99, result={})", "no request has its id"),
        ("return {'thermostat': 'WARM'}", "its response to discover is invalid"),
        ("m._output.close(); time.sleep(600)", "closed its standard output"),
    ] {
        hosted(&looking(body), |_| {}, "error", expected);
    }
    hosted("m.discover_all(lambda them: [])", |_| {}, "error", "but reported 0");
    hosted(&looking("1 / 0"), |_| {}, "error", "its poll fails");
    hosted("sys.exit()", |_| {}, "error", "as the SDK's run does");
    hosted("m.data / 'early'", |_| {}, "error", "module.data is known once run() has begun");
    hosted("def (", |_| {}, "error", "SyntaxError");
    hosted("", |spec| spec.run = vec!["cobol".to_owned()], "error", "cannot run cobol");
    hosted("", |spec| spec.sha256 = Some("0".repeat(64)), "error", "its SHA-256 is");
}

#[test]
fn a_program_that_hangs_while_idle_is_found_by_a_ping() {
    let script = looking("threading.Timer(1, os.kill, [os.getpid(), signal.SIGSTOP]).start()");
    hosted(&script, |_| {}, "error", "it has not answered ping");
}

#[test]
fn what_else_goes_wrong_is_log() {
    for (body, expected) in [
        (
            r#"raw(b"\xff\xfe\n{'a': 1}\n[1]\n" + b'y' * ((8 << 20) - 1) + b'\n'); print('lives')"#,
            "{'a': 1}",
        ),
        ("for _ in range(500): print('chatter')", "lines were dropped"),
        ("return {'/thermostat': 'HOT'}", "HOT is not one of COLD, WARM"),
        ("print('it is', m.secret('db'))", "it is (secret)"),
        ("return {'/note': m.secret('db')}", "it contains a secret"),
        ("m.secret('other')", "other is not in reach.secrets"),
        ("return {'/noet': 'x'}", "/noet is not reported"),
        ("pass", "look has returned None"),
        ("m.propose(node, '/note', m.secret('db'), '')", "it contains a secret"),
        ("m._notify('metric', name='x', value=None)", "the metric x is dropped"),
        ("m._ask('fly')", "there is no method fly"),
        (
            "print(os.environ.get('CARGO', 'clean'), \
             open('/proc/self/status').read().count('Privs:\\t1'))",
            "clean 1",
        ),
        ("print([it.type.name for it in m.sockets])", "['SOCK_DGRAM', 'SOCK_STREAM']"),
    ] {
        let listens = ["udp/127.0.0.1:0", "tcp/127.0.0.1:0"].map(str::to_owned).into();
        hosted(&looking(body), |spec| spec.listens = listens, "log", expected);
    }
}

#[test]
fn a_memory_hog_and_a_fork_bomb_are_stopped() {
    // A control group kills, and an rlimit refuses.
    let hog = "try: b'x' * (200 << 20)\nexcept MemoryError: os.kill(os.getpid(), signal.SIGKILL)";
    hosted(hog, |spec| spec.limits.memory_mib = 64, "error", "SIGKILL");
    // Of 64 processes, so that it harms nobody where it is not stopped.
    let bomb = "main = os.getpid()\ntry:\n  for _ in range(6): os.fork()\n\
        except OSError: print('no more processes', file=sys.stderr); os.kill(main, 9)\n\
        time.sleep(60)";
    hosted(bomb, |spec| spec.limits.processes = 8, "error", "processes");
    if needs("root", is_root()).unwrap() {
        let as_daemon = |spec: &mut ProgramSpec| {
            (spec.user, spec.limits.processes) = (Some("daemon".to_owned()), 8);
        };
        hosted(bomb, as_daemon, "error", "no more processes");
    }
}

/// Runs a test with a program in the harness.
fn harnessed(
    script: &str,
    adjust: impl FnOnce(&mut ProgramSpec),
    test: impl AsyncFnOnce(&mut Harness),
) {
    let Some((factory, _place)) = python(script, adjust) else { return };
    harness::run(Time::Real, async {
        let mut module = Harness::start(factory, json!({})).await.unwrap();
        timeout(BOUND, test(&mut module)).await.unwrap();
        module.stop(Stopping::Node).await;
    });
}

#[test]
fn what_was_seen_counts_no_more_after_three_looks_that_fail() {
    let script = "looks = [WARM]\nm.discover(lambda _: looks.pop())";
    harnessed(
        script,
        |_| {},
        async |module| {
            let mut node = fake::node("n1");
            for is_known in [true, true, true, false] {
                module.poll(&[node.clone()]).await;
                assert_eq!(module.seen(&node, PATH).is_some(), is_known);
                Arc::make_mut(&mut node).dsc = module.seen_of(&node);
            }
        },
    );
}

#[test]
fn a_program_that_floods_waits_and_loses_nothing() {
    let script =
        "@m.mutate('Heat')\ndef heat(node, task):\n  for n in range(10_000): m.event(node, str(n))";
    harnessed(
        script,
        |_| {},
        async |module| {
            module.mutate("Heat", &[], &fake::node("n1")).await.unwrap();
            assert!(
                module
                    .events()
                    .iter()
                    .map(|(_, text)| text.clone())
                    .eq((0..10_000).map(|n| n.to_string()))
            );
        },
    );
}

#[test]
fn a_program_that_overruns_its_deadline_is_lost_and_one_that_heeds_it_is_not() {
    let script = "m.mutate('Heat')(lambda _, task: task.sleep(600))\n\
                  m.mutate('Cool')(lambda *_: time.sleep(600))";
    harnessed(
        script,
        |_| {},
        async |module| {
            for (mutation, lives) in [("Heat", true), ("Cool", false)] {
                let begun = module.begin_again(
                    mutation,
                    &[],
                    &fake::node("n1"),
                    Duration::from_millis(200),
                );
                let fault = module.end(begun).await.0.unwrap_err().fault;
                assert!(
                    fault == Fault::Deadline || fault == Fault::ModuleLost && !lives,
                    "{fault:?}"
                );
                assert_eq!(module.poll(&[fake::node("n1")]).await == Conduct::Answered, lives);
            }
        },
    );
}

#[test]
fn attempts_come_in_batches_and_each_has_its_own_end() {
    let script = "@m.mutate_all('Heat')\ndef heat(tasks):\n  \
                  tasks[0].end(Permanent(f'first of {len(tasks)}'))\n\
                  m.discover_all(lambda them: [{'/note': f'{len(them)} {it.cfg}'} for it in them])";
    harnessed(
        script,
        |spec| spec.batch = Some(4),
        async |module| {
            let nodes: Vec<_> = (0..257)
                .map(|n| fake::asked(&fake::node(&format!("n{n}")), "/foreign", "x"))
                .collect();
            let (begun, mut errors): (Vec<_>, _) =
                (nodes[..6].iter().map(|it| module.begin("Heat", &[], it)).collect(), Vec::new());
            for begun in begun {
                errors.extend(
                    module.end(begun).await.0.err().filter(|it| it.permanent).map(|it| it.text),
                );
            }
            assert_eq!(errors, ["first of 4", "first of 2"]);
            assert_eq!(module.seen(&nodes[1], "/note"), Some(&"4 {}".into()));
            module.poll(&nodes).await;
            assert_eq!(
                nodes
                    .iter()
                    .filter(|it| module.seen(it, "/note") == Some(&"256 {}".into()))
                    .count(),
                256
            );
        },
    );
}

#[test]
fn neither_a_slow_look_nor_the_rest_of_its_batch_holds_up_an_attempt_that_is_late() {
    let slow_look = "m.mutate('Heat')(lambda _, task: task.sleep(600))\n\
                     m.discover(lambda _: time.sleep(3) or WARM)";
    let slow_second = "m.mutate('Heat')(lambda node, task: task.sleep(3 * (node.name == 'n2')))";
    for (script, nodes) in [(slow_look, &["n1"][..]), (slow_second, &["n1", "n2"])] {
        let test = async |module: &mut Harness| {
            let begin = |(name, within)| module.begin_again("Heat", &[], &fake::node(name), within);
            let limits = [Duration::from_millis(500), BOUND];
            let begun: Vec<_> = nodes.iter().copied().zip(limits).map(begin).collect();
            for begun in begun {
                assert_eq!(module.end(begun).await.1, Conduct::Answered, "{script}");
            }
            assert_eq!(module.poll(&[fake::node("n1")]).await, Conduct::Answered, "{script}");
        };
        harnessed(script, |spec| spec.batch = Some(2), test);
    }
}

#[test]
fn a_file_among_the_arguments_is_found_from_any_working_folder() {
    let elsewhere = |spec: &mut ProgramSpec| {
        spec.run.insert(0, "python3".to_owned());
        spec.workdir = Some("/".to_owned());
    };
    hosted(&looking("print('in', os.getcwd(), '.')"), elsewhere, "log", "in / .");
}

#[test]
fn a_panic_beside_the_requests_ends_a_module_in_rust() {
    #[derive(serde::Deserialize)]
    struct Panics {}
    impl kraken_module::Simple for Panics {
        async fn start(&self, agent: &Agent) -> Result<(), Error> {
            agent.spawn(async { panic!("its loop is over") });
            Ok(())
        }
        async fn discover(&self, _: &Object, _: &Agent) -> Result<Seen, Error> {
            Err(Error::transient("it is not asked"))
        }
    }
    harness::run(Time::Paused, async {
        let (mut agent, module) = tokio::io::duplex(1_024);
        agent
            .write_all(b"{\"id\":1,\"method\":\"initialize\",\"params\":{\"config\":{}}}\n")
            .await
            .unwrap();
        let (input, output) = tokio::io::split(module);
        let ended = timeout(BOUND, kraken_module::serve_on::<Panics>(input, output)).await;
        assert!(ended.unwrap().is_err());
    });
}

#[test]
fn a_parallel_program_is_asked_several_things_at_once() {
    let script = "both = threading.Barrier(2)\n@m.mutate('Heat')\ndef heat(node, task):\n  \
                  task.progress('waits'); both.wait(20); m.observe(node, {'/note': 'new'})\n  \
                  m.observe(node, {'/note': 'old'}, age=60)";
    harnessed(
        script,
        |spec| spec.parallel = Some(2),
        async |module| {
            for begun in ["n1", "n2"].map(|name| module.begin("Heat", &[], &fake::node(name))) {
                module.end(begun).await.0.unwrap();
            }
            assert_eq!(module.progress().len(), 2);
            assert_eq!(module.seen(&fake::node("n1"), "/note"), Some(&"new".into()));
        },
    );
}

#[test]
fn the_thermostat_in_rust_conforms_when_it_is_compiled_in() {
    let place = tempfile::tempdir().unwrap();
    let [sensor, heater] = ["sensor", "heater"].map(|name| place.path().join(name));
    fs::write(&sensor, "20").unwrap();
    let case = Case::new(embedded::<thermostat::Thermostat>(program()), fake::node("n1"), "Heat");
    let case = case.config(json!({ "warm": 19, "sensor": sensor, "heater": heater }));
    assert_eq!(harness::run(Time::Paused, conformance::check(&case)), []);
}
