//! The module with real files.

use std::{
    fs,
    io::{Read as _, Write as _},
    os::unix::fs::{MetadataExt, PermissionsExt, symlink},
    process::{Command, Stdio},
};

use kraken_actors::module::{
    ObjectView,
    conformance::{self, Case},
    fake,
    harness::{self, Harness, Time},
};
use kraken_engine::{
    model::{path::Path as StatePath, value::Value},
    plan::catalog::Catalog,
};
use kraken_needs::{is_root, needs};
use serde_json::json;

use super::*;
use crate::node::service::Service;

/// One node with one file, `motd`.
struct World {
    root: tempfile::TempDir,
    harness: Harness,
    node: Arc<ObjectView>,
}

impl World {
    async fn new(content: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let config = json!({ "root": root.path() });
        let harness = Harness::start(Files::factory(), config).await.unwrap();
        let node = fake::asked(&fake::node("n1"), "/files/motd/content", content);
        Self { root, harness, node }
    }

    fn ask(&mut self, key: &str, value: &str) {
        self.node = fake::asked(&self.node, &format!("/files/motd/{key}"), value);
    }

    fn path(&self) -> PathBuf {
        self.root.path().join("motd")
    }

    async fn mutate(&mut self, mutation: &str) -> Result<(), String> {
        let outcome = self.harness.mutate(mutation, &["motd"], &self.node).await;
        outcome.map_err(|error| error.to_string())
    }

    async fn look(&mut self) -> String {
        self.harness.poll(std::slice::from_ref(&self.node)).await;
        self.seen("state")
    }

    fn seen(&mut self, key: &str) -> String {
        let seen = self.harness.seen(&self.node, &format!("/files/motd/{key}"));
        seen.and_then(Value::as_str).unwrap_or_default().to_owned()
    }

    fn wanted_spec(&self) -> String {
        let catalog = Catalog::build(&[Files::manifest(), Service::manifest()]).unwrap();
        let schema = &catalog.kind(&Name::new("node").unwrap()).unwrap().schema;
        let mut cfg = self.node.cfg.clone();
        cfg.set(StatePath::new("/files/motd/state").unwrap(), "PRESENT".into()).unwrap();
        let goal = schema.goal(&cfg, false);
        goal.get("/files/motd/spec").and_then(Value::as_str).unwrap_or_default().to_owned()
    }
}

fn run<F: Future<Output = ()>>(test: F) {
    harness::run(Time::Real, test);
}

#[test]
fn a_file_is_made_changed_and_removed() {
    run(async {
        let mut world = World::new("hello\n").await;
        assert_eq!(world.look().await, "ABSENT");
        world.mutate("Create").await.unwrap();
        assert_eq!(world.look().await, "PRESENT");
        assert_eq!(world.seen("spec"), world.wanted_spec());
        assert_eq!(fs::read_to_string(world.path()).unwrap(), "hello\n");
        assert_eq!(fs::metadata(world.path()).unwrap().permissions().mode() & 0o7777, 0o644);

        let before = world.seen("spec");
        world.ask("content", "bye\n");
        world.ask("mode", "0600");
        assert_eq!((world.look().await, world.seen("spec")), ("PRESENT".to_owned(), before));
        world.mutate("Update").await.unwrap();
        assert_eq!(
            (world.look().await, world.seen("spec")),
            ("PRESENT".to_owned(), world.wanted_spec())
        );
        assert_eq!(fs::read_to_string(world.path()).unwrap(), "bye\n");
        assert_eq!(fs::metadata(world.path()).unwrap().permissions().mode() & 0o7777, 0o600);

        world.mutate("Remove").await.unwrap();
        assert_eq!(world.look().await, "ABSENT");
        assert!(!world.path().exists());
        assert!(world.harness.events().is_empty());
    });
}

#[test]
fn a_poll_with_an_earlier_cfg_does_not_record_a_file_that_has_left() {
    run(async {
        let mut world = World::new("hello\n").await;
        fs::write(world.path(), "hello\n").unwrap();
        world.node = fake::seen(&world.node, resource::REVISION, 1);
        assert_eq!(world.look().await, "PRESENT");
        let earlier = world.node.clone();
        world.node = fake::seen(&fake::node("n1"), resource::REVISION, 2);
        world.node = fake::asked(&world.node, &format!("/files/motd/{}", resource::LEAVING), true);
        world.ask("state", "ABSENT");
        world.mutate("Remove").await.unwrap();
        world.harness.poll(&[earlier]).await;
        assert_eq!(world.look().await, "ABSENT");
    });
}

#[test]
fn each_kind_of_drift_is_seen_told_once_and_repaired() {
    type Damage = fn(&std::path::Path);
    let damages: [(&str, Damage); 5] = [
        ("content", |path| fs::write(path, "odd").unwrap()),
        ("mode", |path| fs::set_permissions(path, PermissionsExt::from_mode(0o777)).unwrap()),
        ("removed", |path| fs::remove_file(path).unwrap()),
        ("symbolic link", |path| {
            fs::remove_file(path).unwrap();
            symlink("/etc/passwd", path).unwrap();
        }),
        ("not a regular file", |path| {
            fs::remove_file(path).unwrap();
            nix::unistd::mkfifo(path, nix::sys::stat::Mode::S_IRWXU).unwrap();
        }),
    ];
    for (word, damage) in damages {
        run(async {
            let mut world = World::new("hello").await;
            world.ask("mode", "0644");
            world.mutate("Create").await.unwrap();
            damage(&world.path());
            assert_eq!(world.look().await, "DRIFTED", "{word}");
            assert!(world.seen("drift").contains(word), "{}", world.seen("drift"));
            world.look().await;
            assert_eq!(world.harness.events().len(), 1, "{word}");
            world.mutate("Repair").await.unwrap();
            assert_eq!(world.look().await, "PRESENT", "{word}");
            assert_eq!(fs::read_to_string(world.path()).unwrap(), "hello");
            assert!(!fs::symlink_metadata(world.path()).unwrap().is_symlink());
        });
    }
}

#[test]
fn drift_that_is_only_reported_is_left() {
    run(async {
        let mut world = World::new("hello").await;
        world.ask("onDrift", "REPORT");
        world.mutate("Create").await.unwrap();
        // A change of Cfg is no drift.
        world.ask("content", "hello again");
        world.mutate("Update").await.unwrap();
        fs::write(world.path(), "mine").unwrap();
        assert_eq!(world.look().await, "DRIFTED");
        for mutation in ["Repair", "Update", "Discard"] {
            let error = world.mutate(mutation).await.unwrap_err();
            assert!(error.contains("onDrift is REPORT"), "{error}");
        }
        assert_eq!(fs::read_to_string(world.path()).unwrap(), "mine");
        fs::write(world.path(), "hello again").unwrap();
        assert_eq!(world.look().await, "PRESENT");
    });
}

#[test]
fn what_was_there_before_is_drift_unless_it_is_as_asked() {
    for (content, state) in [("hello", "PRESENT"), ("other", "DRIFTED")] {
        run(async {
            let mut world = World::new("hello").await;
            fs::write(world.path(), content).unwrap();
            assert_eq!(world.look().await, state);
        });
    }
}

#[test]
fn a_moved_file_leaves_its_old_place_unless_somebody_changed_it() {
    for changed in [false, true] {
        run(async {
            let mut world = World::new("hello").await;
            world.mutate("Create").await.unwrap();
            if changed {
                fs::write(world.path(), "mine").unwrap();
            }
            world.ask("path", "deep/er/motd");
            assert_eq!(world.look().await, "ABSENT");
            world.mutate("Create").await.unwrap();
            assert_eq!(world.look().await, "PRESENT");
            assert!(world.seen("at").ends_with("deep/er/motd"));
            assert_eq!(world.path().exists(), changed);
        });
    }
}

#[test]
fn a_restarted_module_still_tells_drift_from_a_change_of_cfg() {
    run(async {
        let mut world = World::new("hello").await;
        world.mutate("Create").await.unwrap();
        world.harness.crash().await.unwrap();
        world.ask("content", "new");
        assert_eq!(world.look().await, "PRESENT");
        fs::write(world.path(), "odd").unwrap();
        assert_eq!(world.look().await, "DRIFTED");
    });
}

#[test]
fn mistakes_say_what_is_wrong() {
    for (key, value, expected) in [
        ("mode", "rw-r--r--", "octal"),
        ("owner", "nobody-of-this-name", "does not exist"),
        ("path", "../../etc/motd", "must not contain `..`"),
        ("path", "/proc/no/such", "cannot create the folder of"),
    ] {
        run(async {
            let mut world = World::new("hello").await;
            world.ask(key, value);
            let error = world.mutate("Create").await.unwrap_err();
            assert!(error.contains(expected), "{error}");
        });
    }
    run(async {
        let mut world = World::new("hello").await;
        fs::create_dir(world.path()).unwrap();
        assert_eq!(world.look().await, "DRIFTED");
        for mutation in ["Repair", "Discard"] {
            let outcome = world.harness.mutate(mutation, &["motd"], &world.node).await;
            let error = outcome.unwrap_err();
            assert!(!error.permanent && error.text.contains("is a folder"), "{error:?}");
        }
    });
}

#[test]
fn the_owner_is_set_and_looked_at() {
    if !needs("root", is_root()).unwrap() {
        return;
    }
    run(async {
        let mut world = World::new("hello").await;
        world.ask("owner", "1234:5678");
        world.mutate("Create").await.unwrap();
        let found = fs::metadata(world.path()).unwrap();
        assert_eq!((found.uid(), found.gid()), (1234, 5678));
        std::os::unix::fs::chown(world.path(), Some(0), None).unwrap();
        assert_eq!(world.look().await, "DRIFTED");
        assert_eq!(world.seen("drift"), "its owner is user 0, not 1234");
    });
}

/// What a file has that nobody asks for: permissions, owner, an attribute, an access list.
fn beside(path: &std::path::Path) -> (u32, u32, u32, Option<Vec<u8>>, Option<Vec<u8>>) {
    let found = fs::metadata(path).unwrap();
    let attribute = |name: &str| {
        let mut value = vec![0; 100];
        let length = rustix::fs::getxattr(path, name, value.as_mut_slice()).ok()?;
        Some(value[..length].to_vec())
    };
    let (note, list) = (attribute("user.note"), attribute("system.posix_acl_access"));
    (found.mode() & 0o7777, found.uid(), found.gid(), note, list)
}

#[test]
fn a_new_content_leaves_what_is_not_asked_for() {
    // For user 7 to read, with the mask that the mode 0640 speaks of.
    let list = [
        (0x01, 6, u32::MAX),
        (0x02, 4, 7),
        (0x04, 4, u32::MAX),
        (0x10, 4, u32::MAX),
        (0x20, 0, u32::MAX),
    ];
    let entry = |(tag, may, id): (u16, u16, u32)| {
        [&tag.to_le_bytes()[..], &may.to_le_bytes(), &id.to_le_bytes()].concat()
    };
    let list = [2_u32.to_le_bytes().to_vec(), list.map(entry).concat()].concat();
    run(async {
        let mut world = World::new("one").await;
        let path = world.path();
        fs::write(&path, "old").unwrap();
        fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
        if needs("root", is_root()).unwrap() {
            std::os::unix::fs::chown(&path, Some(1234), Some(5678)).unwrap();
        }
        // Not every file system has them.
        for (name, value) in [("user.note", &b"mine"[..]), ("system.posix_acl_access", &list)] {
            let set = rustix::fs::setxattr(&path, name, value, rustix::fs::XattrFlags::empty());
            set.unwrap_or_default();
        }
        let before = beside(&path);
        assert_eq!(before.0, 0o640);
        world.mutate("Repair").await.unwrap();
        assert_eq!((fs::read_to_string(&path).unwrap().as_str(), beside(&path)), ("one", before));

        // What somebody sets later stays as well, and is no drift.
        fs::set_permissions(&path, PermissionsExt::from_mode(0o4750)).unwrap();
        let before = beside(&path);
        assert_eq!(world.look().await, "PRESENT");
        world.ask("content", "two");
        world.mutate("Update").await.unwrap();
        assert_eq!((fs::read_to_string(&path).unwrap().as_str(), beside(&path)), ("two", before));

        // Also where somebody has removed the file, as far as it was seen.
        assert_eq!(world.look().await, "PRESENT");
        fs::remove_file(&path).unwrap();
        world.mutate("Repair").await.unwrap();
        let found = fs::metadata(&path).unwrap();
        assert_eq!(found.mode() & 0o7777, 0o4750);

        // What is asked for holds, and for whoever is on the list, too.
        world.ask("mode", "0600");
        world.mutate("Update").await.unwrap();
        assert_eq!(beside(&path).0, 0o600);
    });
}

/// Does what only root can, with the words of a shell; tells whether it could be done.
fn as_root(script: &str) -> bool {
    let done = std::process::Command::new("sh").args(["-ec", script]).output().unwrap();
    needs(format!("root, to run {script}"), done.status.success()).unwrap()
}

/// A mount that goes with the test.
struct Mounted(String);

impl Drop for Mounted {
    fn drop(&mut self) {
        as_root(&format!("umount -l {}", self.0));
    }
}

#[test]
fn a_file_that_is_a_mount_is_written_to_where_it_is() {
    run(async {
        let mut world = World::new("hello").await;
        world.ask("mode", "0600");
        let (path, real) = (world.path(), world.root.path().join("real"));
        fs::write(&path, "").unwrap();
        fs::write(&real, "much longer than what is asked for").unwrap();
        let at = path.display().to_string();
        if !as_root(&format!("mount --bind {} {at}", real.display())) {
            return;
        }
        let _mounted = Mounted(at);
        assert_eq!(world.look().await, "DRIFTED");
        world.mutate("Repair").await.unwrap();
        assert_eq!(world.look().await, "PRESENT");
        assert_eq!(fs::read_to_string(&real).unwrap(), "hello");
        assert_eq!(fs::metadata(&real).unwrap().mode() & 0o7777, 0o600);
        assert_eq!(fs::read_dir(world.root.path()).unwrap().count(), 2);
    });
}

#[test]
fn a_write_that_was_cut_short_is_finished_also_where_drift_is_only_reported() {
    run(async {
        let mut world = World::new("hello").await;
        world.ask("onDrift", "REPORT");
        world.mutate("Create").await.unwrap();
        // As an agent leaves it that dies while it writes to the file.
        let record = world.harness.data().join("records/motd.json");
        let text = fs::read_to_string(&record).unwrap();
        fs::write(&record, text.replacen('{', "{\"unfinished\":true,", 1)).unwrap();
        fs::write(world.path(), "hel").unwrap();
        assert_eq!((world.look().await.as_str(), world.seen("spec").as_str()), ("PRESENT", ""));
        world.mutate("Update").await.unwrap();
        assert_eq!(
            (world.look().await, world.seen("spec")),
            ("PRESENT".to_owned(), world.wanted_spec())
        );
        assert_eq!(fs::read_to_string(world.path()).unwrap(), "hello");
    });
}

#[test]
fn a_file_system_that_does_not_answer_holds_up_no_other_file() {
    run(async {
        let mut world = World::new("hello").await;
        let hung = world.root.path().join("hung");
        if !needs("/dev/fuse", std::path::Path::new("/dev/fuse").exists()).unwrap() {
            return;
        }
        fs::create_dir(&hung).unwrap();
        let at = hung.display().to_string();
        // Nobody serves it, and it is there as long as somebody could.
        let options = "fd=9,rootmode=40000,user_id=0,group_id=0";
        let script =
            format!("exec 9<>/dev/fuse; mount -i -t fuse -o {options} hung {at}; read end");
        let mut server = std::process::Command::new("sh");
        let mut server = server.args(["-ec", &script]).stdin(std::process::Stdio::piped()).spawn();
        let mounted = || fs::read_to_string("/proc/self/mountinfo").unwrap().contains(&at);
        let server = server.as_mut().unwrap();
        while !mounted() {
            if !needs("root, to mount FUSE", server.try_wait().unwrap().is_none()).unwrap() {
                return;
            }
            tokio::task::yield_now().await;
        }
        let _mounted = Mounted(at.clone());
        for (key, value) in [("state", "PRESENT"), ("path", "hung/far")] {
            world.node = fake::asked(&world.node, &format!("/files/far/{key}"), value);
        }
        world.mutate("Create").await.unwrap();
        for _ in 0..2 {
            fs::write(world.path(), "odd").unwrap();
            assert_eq!(world.look().await, "DRIFTED");
            world.mutate("Repair").await.unwrap();
            let error = world.harness.seen(&world.node, "/files/far/error").cloned();
            assert_eq!(error, Some(format!("the file system at {at} does not answer").into()));
            assert_eq!(world.harness.seen(&world.node, "/files/far/state"), None);
        }
        let looked = world.harness.mutate("Look", &["far"], &world.node).await.unwrap_err();
        assert!(!looked.permanent && looked.text.contains("does not answer"), "{looked:?}");
        drop(server.stdin.take());
        server.wait().unwrap();
    });
}

#[test]
fn services_that_follow_a_file_are_outdated_with_its_new_content_alone() {
    run(async {
        let mut world = World::new("one").await;
        let state = "/services/web/state";
        for (path, value) in [
            ("/services/web/watch/reload", Value::from_iter(["motd".into()])),
            ("/services/db/watch/reload", Value::from_iter(["other".into()])),
        ] {
            world.node = fake::asked(&world.node, path, value);
        }
        for service in ["web", "db", "old"] {
            world.node = fake::seen(&world.node, &format!("/services/{service}/state"), "RUN");
        }
        world.mutate("Create").await.unwrap();
        let seen = |world: &mut World| world.harness.seen(&world.node, state).cloned();
        assert_eq!(seen(&mut world), None);
        fs::remove_file(world.path()).unwrap();
        world.mutate("Repair").await.unwrap();
        assert_eq!(seen(&mut world), None, "it holds what it held");
        world.ask("content", "two");
        world.look().await;
        assert_eq!(seen(&mut world), None, "it is not there yet");
        world.mutate("Update").await.unwrap();
        assert_eq!(seen(&mut world), Some("OUTDATED".into()));
        assert_eq!(world.harness.seen(&world.node, "/services/db/state"), None);
    });
}

#[test]
fn what_is_not_asked_for_any_more_is_forgotten_and_left() {
    run(async {
        let mut world = World::new("hello").await;
        world.mutate("Create").await.unwrap();
        let seen = world.harness.seen_of(&world.node);
        assert!(!seen.is_empty());
        let bare = fake::node("n1");
        let bare = seen
            .iter()
            .fold(bare, |node, (path, value)| fake::seen(&node, path.as_str(), value.clone()));
        world.harness.poll(&[bare]).await;
        assert_eq!(world.seen("state"), "");
        assert!(world.path().exists());
    });
}

#[test]
fn a_name_that_is_no_name_touches_nothing() {
    run(async {
        let mut world = World::new("hello").await;
        let node = fake::asked(&fake::node("n1"), "/files/../content", "x");
        world.harness.poll(std::slice::from_ref(&node)).await;
        let state = world.harness.seen(&node, "/files/../state").cloned();
        assert_eq!(state, Some("DRIFTED".into()));
        let outcome = world.harness.mutate("Create", &[".."], &node).await;
        assert!(outcome.is_err());
        assert_eq!(fs::read_dir(world.root.path()).unwrap().count(), 0);
    });
}

#[test]
fn the_module_keeps_the_rules_of_modules() {
    for mutation in ["Create", "Remove", "Look"] {
        let root = tempfile::tempdir().unwrap();
        let node = fake::asked(&fake::node("n1"), "/files/motd/content", "hello");
        let case = Case::new(Files::factory(), node, mutation)
            .bindings(&["motd"])
            .beside(Service::manifest())
            .config(json!({ "root": root.path() }));
        assert_eq!(harness::run(Time::Real, conformance::check(&case)), [], "{mutation}");
    }
}

#[test]
fn a_write_that_changes_no_timestamp_is_found() {
    // Only the first write to a mapped page updates the times of its file.
    const WRITER: &str = "import mmap, sys\n\
        file = open(sys.argv[1], 'r+b'); page = mmap.mmap(file.fileno(), 0)\n\
        for line in sys.stdin: page[0] = ord(line[0]); print(flush=True)";
    run(async {
        let mut world = World::new("hello\n").await;
        world.mutate("Create").await.unwrap();
        let mut writer = Command::new("python3");
        writer.args(["-c", WRITER]).arg(world.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut writer = writer.spawn().unwrap();
        let mut write = |line: &[u8]| {
            writer.stdin.as_mut().unwrap().write_all(line).unwrap();
            writer.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        };
        write(b"h\n");
        tokio::time::sleep(Duration::from_millis(50)).await;
        for _ in 0..4 {
            assert_eq!(world.look().await, "PRESENT");
        }
        write(b"j\n");
        assert_eq!(world.look().await, "DRIFTED");
        writer.wait().unwrap();
    });
}
