//! Services that are restarted because somebody asks, and that follow files.

use super::*;

/// A service that waits, and notes in its folder how often it was reloaded.
fn following(key: &str) -> World {
    let mut world = World::script("exec sleep 1000");
    world.set(key, texts(&["conf"]));
    world.set("reload/exec", texts(&["sh", "-c", "echo again >>reloads"]));
    world
}

impl World {
    /// What the module `file` has put into the place of `conf`.
    fn put(&self, content: &str) {
        let records = self.top.path().join("file/records");
        fs::create_dir_all(&records).unwrap();
        let written = serde_json::json!({
            "at": "/x", "content": content, "mode": 420, "uid": null, "gid": null, "spec": "",
        });
        let record = serde_json::json!({ "version": 1, "written": written });
        fs::write(records.join("conf.json"), record.to_string()).unwrap();
    }

    fn unset(&mut self, key: &str) {
        self.cfg.unset(&Path::new(format!("/services/web/{key}")).unwrap());
    }

    fn reloads(&self) -> usize {
        fs::read_to_string(self.path("work/reloads")).unwrap_or_default().lines().count()
    }

    /// What is seen once everything was looked at.
    async fn looked(&mut self) -> Seen {
        self.seen.borrow_and_update();
        self.poll().await;
        self.seen.changed().await.unwrap();
        self.seen.borrow().clone()
    }
}

#[tokio::test]
async fn a_restart_that_is_asked_for_is_one() {
    let mut world = World::script("exec sleep 1000");
    world.mutate("Start").await.unwrap();
    let first = world.state("RUN").await.int("pid");
    // Also of a service that was started before there was anything to follow.
    world.set("restartedAt", "now".into());
    assert_eq!(world.looked().await.text("restarted"), "");
    world.mutate("Restart").await.unwrap();
    let second = world.until("restarted", |seen| !seen.text("restarted").is_empty()).await;
    assert_eq!(second.text("state"), "RUN");
    assert_ne!(second.int("pid"), first);
    world.mutate("Restart").await.unwrap();
    world.restart_agent();
    assert_eq!(world.looked().await.int("pid"), second.int("pid"), "it has taken that up");
    // Somebody applies a file that does not speak of it.
    world.unset("restartedAt");
    let after = world.looked().await;
    assert_eq!((after.text("state"), after.int("pid")), ("RUN", second.int("pid")));
}

#[tokio::test]
async fn what_was_held_is_started_by_a_restart_that_is_asked_for() {
    let mut world = World::script("exit 0");
    world.set("restart", "NEVER".into());
    drop(world.mutate("Start").await);
    world.until("held", |seen| seen.values.get("/services/web/held") == Some(&true.into())).await;
    world.set("restartedAt", "now".into());
    assert_eq!(world.looked().await.values["/services/web/held"], false.into());
}

#[tokio::test]
async fn a_file_that_changes_restarts_once_and_only_when_it_is_in_place() {
    let mut world = following("watch/restart");
    world.put("one");
    world.mutate("Start").await.unwrap();
    let first = world.state("RUN").await.int("pid");
    world.put("one");
    assert_eq!(world.looked().await.text("state"), "RUN", "it holds the same");
    world.put("two");
    assert_eq!(world.looked().await.text("state"), "OUTDATED");
    world.mutate("Refresh").await.unwrap();
    let second = world.state("RUN").await;
    assert_ne!(second.int("pid"), first);
    world.restart_agent();
    let after = world.looked().await;
    assert_eq!((after.text("state"), after.int("pid")), ("RUN", second.int("pid")));
    assert_eq!(world.reloads(), 0);
}

#[tokio::test]
async fn a_file_that_changes_is_read_again_by_the_same_process() {
    let mut world = following("watch/reload");
    world.mutate("Start").await.unwrap();
    let pid = world.state("RUN").await.int("pid");
    world.put("one");
    assert_eq!(world.looked().await.text("state"), "OUTDATED", "there was none");
    world.mutate("Refresh").await.unwrap();
    let after = world.state("RUN").await;
    assert_eq!((after.int("pid"), world.reloads()), (pid, 1));

    world.put("two");
    world.set("reload/exec", texts(&["false"]));
    let error = world.mutate("Refresh").await.unwrap_err().to_string();
    assert!(error.contains("not reloaded"), "{error}");
    assert_eq!(world.looked().await.text("state"), "OUTDATED");
    // A signal that it does not know ends it, as it would at a shell.
    world.unset("reload/exec");
    world.mutate("Refresh").await.unwrap();
    let ended = world.state("FAILED").await;
    assert!(ended.text("exit").contains("SIGHUP"), "{ended:?}");
}
