//! A stopped rollout on the page: its banner, its author and diff, and its undo.

use anyhow::Result;
use kraken_testkit::{cluster::Shape, shell::Shell};
use serde_json::json;

use super::Scene;
use crate::manifests::CONVERGED_MAX;

const CONTENT: &str = "kraken get profile base -o json";

/// Rolls out a file that the canary's check refuses.
async fn stop_a_rollout(scene: &Scene) -> Result<Shell> {
    let shell = scene.cluster.shell()?;
    let check = ["grep", "-q", "port", "${file}"];
    let site = json!({ "path": "site", "content": "name web\nport 80\n", "check": check });
    let profile = json!({ "selector": "role=web", "node": { "files": { "site": site } } });
    shell.run("kraken label 'n[1-2]' role=web").await?;
    scene.post("/v1/apply", &json!({ "kind": "profile", "name": "base", "cfg": profile })).await?;
    scene.cluster.converged(&["n1", "n2"], CONVERGED_MAX).await?;
    let policy = json!({ "selector": "role=web", "scope": "all", "canary": "1 10m" });
    scene.post("/v1/apply", &json!({ "kind": "policy", "name": "web", "cfg": policy })).await?;
    shell.run(r"kraken set profile/base node/files/site/content=$'name web\n<b>prot 81\n'").await?;
    shell.soon("kraken rollout status", "Stopped").await?;
    Ok(shell)
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_rollout_is_shown_on_the_fleet_with_its_diff_and_is_undone() -> Result<()> {
    let Some(scene) = Scene::start(&Shape::of(1, 2)).await? else { return Ok(()) };
    let (page, shell) = (&scene.page, stop_a_rollout(&scene).await?);
    scene.open("").await?;
    page.shows("The rollout of policy web is stopped").await?;
    scene.pictures_if_axe("fleet-stopped").await?;
    page.click_text("Show the rollout").await?;
    for text in ["files/site", "-port 80", "+<b>prot 81", "the check failed", "0 of 2 updated"] {
        page.shows(text).await?;
    }
    let author = r"/^Revision \d+ by \S+/.test(document.querySelector('.write h3').innerText)";
    page.until("the author is named", author).await?;
    scene.pictures_if_axe("rollout-stopped").await?;

    page.click_text("Undo…").await?;
    page.shows("This takes back revision").await?;
    page.click_text("Cancel").await?;
    shell.says(CONTENT, "prot 81").await?;
    page.click_text("Undo…").await?;
    page.shows("+port 80").await?;
    scene.pictures_if_axe("undo").await?;
    // A write that leaves the plan as it is does not need another confirmation.
    shell.run("kraken label m1 room=a").await?;
    page.click_text("Undo").await?;
    page.shows("Undone: revision").await?;
    shell.says(CONTENT, "port 80").await?;
    shell.soon("kraken rollout status", "Done").await?;
    page.click_text("Undo…").await?;
    page.shows("nothing that an undo restores").await?;
    assert_eq!(page.eval("document.querySelector('dialog button.main').disabled").await?, true);
    scene.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_writes_nothing_if_another_operator_has_written_since_its_plan() -> Result<()> {
    let Some(scene) = Scene::start(&Shape::of(1, 2)).await? else { return Ok(()) };
    let (page, shell) = (&scene.page, stop_a_rollout(&scene).await?);
    scene.open("#/rollouts").await?;
    page.click_text("Undo…").await?;
    page.shows("This takes back revision").await?;
    shell.run(r"kraken set profile/base node/files/site/content=$'name web\nport 81\n'").await?;
    page.click_text("Undo").await?;
    page.shows("Nothing was undone, because the rollout has changed").await?;
    page.shows("-port 81").await?;
    shell.says(CONTENT, "port 81").await?;
    scene.pass()
}
