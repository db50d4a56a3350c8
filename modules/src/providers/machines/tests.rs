//! Each machine is made once, whatever becomes of answers and of the module.

use std::{path::Path, process::Command, sync::Arc};

use kraken_actors::module::{
    Module as _, fake,
    harness::{self, Harness, Time},
};
use serde_json::json;

use super::*;
use crate::runtime::{processes, tracker::Tracker};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/provider.sh");
const BOUND: Duration = Duration::from_mins(1);

fn has(tool: &str) -> bool {
    let is_there = Command::new(tool).arg("--version").output().is_ok();
    kraken_needs::needs(tool, is_there).unwrap()
}

fn machine(name: &str, settle_ms: i64, (path, value): (&str, Value)) -> Arc<ObjectView> {
    let cfg = [
        (DIGEST, "d".into()),
        ("/tag", name.into()),
        ("/provider", "p".into()),
        ("/size", "16M".into()),
        ("/access/settleMs", settle_ms.into()),
        (path, value),
    ];
    cfg.into_iter()
        .fold(fake::object("machine", name), |it, (path, value)| fake::asked(&it, path, value))
}

/// Of a provider that does something else for `create`, where `make` is the real thing.
fn scripted(folder: &Path, create: &str) -> Arc<ObjectView> {
    let script = format!(r#"r=$(cat); make() {{ echo "$r" | {SCRIPT} {} $0; }}"#, folder.display());
    let script = format!("{script}; if [ $0 = create ]; then {create}; else make; fi");
    machine(
        "a",
        30_000,
        ("/access/command", ["sh", "-c", &script].into_iter().map(Value::from).collect()),
    )
}

fn files(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder)
        .unwrap()
        .flatten()
        .map(|it| it.path())
        .filter(|it| it.extension().is_some())
        .collect()
}

#[test]
fn a_lost_answer_or_a_late_listing_makes_no_second_machine() {
    let late = "(sleep 1; make) >/dev/null 2>&1 & exit";
    for (create, made) in [
        ("make; exit 75", 1),
        ("make; kill -9 $$", 1),
        (&format!("{late} 75"), 1),
        (&format!("{late} 0"), 1),
        ("make; echo full >&2; exit 1", 0),
    ]
    .into_iter()
    .filter(|_| has("jq"))
    {
        let folder = tempfile::tempdir().unwrap();
        let machine = scripted(folder.path(), create);
        harness::run(Time::Real, async {
            let mut module =
                Harness::start(Tracker::<Machines>::factory(), json!({})).await.unwrap();
            for _ in 0..2 {
                let error = module.mutate("Create", &[], &machine).await.err().map(|it| it.text);
                assert_eq!(
                    (files(folder.path()).len(), error.as_deref()),
                    (made, (made == 0).then_some("create: full")),
                    "{create}"
                );
                module.crash().await.unwrap();
            }
        });
    }
}

#[test]
fn a_request_outlives_the_module_and_of_two_the_known_one_stays() {
    if !has("jq") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (at, machine) =
        (|name| folder.path().join(name), scripted(folder.path(), "echo >> asked; exit 75"));
    harness::run(Time::Real, async {
        let mut module = Harness::start(Tracker::<Machines>::factory(), json!({})).await.unwrap();
        let (asked, _lost) = (module.data().join("asked"), module.begin("Create", &[], &machine));
        let since = Instant::now();
        while !fs::read(&asked).is_ok_and(|it| it == b"\n") {
            assert!(since.elapsed() < BOUND, "it was never asked");
            module.pass(PAUSES.0).await;
        }
        module.crash().await.unwrap();
        let again = module.begin("Create", &[], &machine);
        module.pass(Duration::from_secs(1)).await;
        fs::write(at("z.json"), r#"{"id": "z", "tag": "a"}"#).unwrap();
        module.end(again).await.0.unwrap();
        assert_eq!(fs::read(asked).unwrap(), b"\n");
        fs::write(at("b.json"), r#"{"id": "b", "tag": "a"}"#).unwrap();
        let kept = module.mutate("Trim", &[], &machine).await.unwrap_err().text;
        assert!(kept.contains("b may hold data") && at("b.json").exists(), "{kept}");
        let machine = fake::asked(&machine, "/access/duplicates", "DELETE");
        module.mutate("Trim", &[], &machine).await.unwrap();
        assert_eq!(files(folder.path()), [at("z.json")]);
    });
}

#[test]
fn a_creation_that_is_refused_because_the_original_exists_does_not_destroy_it() {
    if !has("jq") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (listed, hidden) = (folder.path().join("z.json"), folder.path().join("hidden"));
    let conflict = format!("mv {} {}; echo exists >&2; exit 1", hidden.display(), listed.display());
    let machine = scripted(folder.path(), &conflict);
    fs::write(&listed, r#"{"id": "z", "tag": "a"}"#).unwrap();
    harness::run(Time::Real, async {
        let mut module = Harness::start(Tracker::<Machines>::factory(), json!({})).await.unwrap();
        module.mutate("Look", &[], &machine).await.unwrap();
        fs::rename(&listed, &hidden).unwrap();
        let allowed = fake::asked(&machine, "/recreate", "z");
        assert_eq!(
            module.mutate("Create", &[], &allowed).await.unwrap_err().text,
            "create: exists"
        );
        assert!(listed.exists());
    });
}

#[test]
fn nothing_is_created_or_destroyed_while_the_history_is_unknown() {
    if !has("jq") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let machine = fake::asked(&scripted(folder.path(), "make"), "/access/duplicates", "DELETE");
    harness::run(Time::Real, async {
        let mut module = Harness::start(Tracker::<Machines>::factory(), json!({})).await.unwrap();
        let history = module.data().join(format!("{}.history", machine.uid));
        fs::write(&history, "{").unwrap();
        for (mutation, ids) in
            [("Create", &[][..]), ("Trim", &["b", "z"]), ("Destroy", &["b", "z"])]
        {
            for id in ids {
                let resource = json!({ "id": id, "tag": "a" }).to_string();
                fs::write(folder.path().join(format!("{id}.json")), resource).unwrap();
            }
            let why = module.mutate(mutation, &[], &machine).await.unwrap_err().text;
            assert!(why.contains("restore or remove the file"), "{mutation}: {why}");
            assert_eq!(files(folder.path()).len(), ids.len(), "{mutation}");
            assert_eq!(fs::read(&history).unwrap(), b"{");
        }
        fs::write(&history, r#"{"current": "z", "ids": ["z"]}"#).unwrap();
        module.mutate("Trim", &[], &machine).await.unwrap();
        assert_eq!(files(folder.path()), [folder.path().join("z.json")]);
    });
}

#[test]
fn three_virtual_machines_are_three_after_a_hundred_crashes() {
    if !has(qemu::PROGRAM) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let is_ours = |pid| {
        fs::read_to_string(format!("/proc/{pid}/cmdline"))
            .is_ok_and(|it| it.contains(&*folder.path().to_string_lossy()))
    };
    harness::run(Time::Real, async {
        let config = json!({ "qemu": { "folder": folder.path(), "boot": ["none"] } });
        let mut module = Harness::start(Tracker::<Machines>::factory(), config).await.unwrap();
        let since = Instant::now();
        for round in 0..100 {
            let machine =
                machine(&format!("m{}", round % 3), 50, ("/access/module", "qemu".into()));
            let _lost = module.begin("Create", &[], &machine);
            while module.seen(&machine, PRESENCE).is_none_or(|it| *it == "ABSENT".into()) {
                assert!(since.elapsed() < 5 * BOUND, "it was never begun");
                module.pass(Duration::from_millis(1)).await;
            }
            module.pass(Duration::from_millis(round % 20)).await;
            module.crash().await.unwrap();
            while let Err(why) = module.mutate("Create", &[], &machine).await {
                assert!(since.elapsed() < 5 * BOUND, "{why}");
            }
            // A start that was cut short ends by itself, when it finds the machine's lock taken.
            let running = || processes::running().filter(|it| is_ours(it.pid)).count() as u64;
            let asked = Instant::now();
            while running() != round.saturating_sub(97) + 1 {
                assert!(asked.elapsed() < BOUND, "{} run in round {round}", running());
                module.pass(PAUSES.0).await;
            }
            if round < 97 {
                module.mutate("Destroy", &[], &machine).await.unwrap();
            }
        }
        assert_eq!(qemu::end_all(folder.path()).await.unwrap(), 3);
    });
}
