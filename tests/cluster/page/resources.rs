//! The resources of a node, on the page and in `kraken describe`, and the drift view.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    wait_until,
};
use serde_json::{Map, Value as Json, json};

use super::Scene;
use crate::{KRAKEN, manifests::CONVERGED_MAX};

const ROWS: &str = "[...document.querySelectorAll('.rows tbody[data-name]')]";

/// Gives n1 a profile with this many files, and then two more files that fail.
async fn files_and_two_failures(cluster: &TestCluster, count: usize) -> Result<()> {
    let file = |number: usize| {
        let name = format!("conf{number}");
        (name.clone(), json!({ "path": name, "content": "port 80\n" }))
    };
    let files: Map<String, Json> = (1..=count).map(file).collect();
    let cfg = json!({ "selector": "role=web", "node": { "files": files } });
    let edge = cluster.edge()?;
    edge.apply(&json!({ "kind": "profile", "name": "base", "cfg": cfg }).to_string()).await?;
    cluster.cli().run(&["label", "n1", "role=web"]).await?;
    cluster.converged(&["n1"], CONVERGED_MAX).await?;
    let check = ["false", "${file}"];
    let refused = json!({ "state": "PRESENT", "content": "<b>new\n", "check": check });
    edge.patch("n1", &json!({ "files": { "y": refused, "z": refused } })).await?;
    Ok(())
}

/// Edits a file of a node by hand.
async fn edit(cluster: &TestCluster, node: &str, file: &str, content: &str) -> Result<()> {
    let path = wait_until("the node reports where the file is", PATIENCE, async || {
        let dsc = cluster.edge()?.node(node).await?.dsc.context("it has no actual state")?;
        Ok(dsc["files"][file]["at"].as_str().context("it has no path")?.to_owned())
    })
    .await?;
    fs::write(&path, content).with_context(|| path.clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_300_files_has_a_short_page_with_failures_first() -> Result<()> {
    let Some(scene) = Scene::start(&Shape::of(1, 1)).await? else { return Ok(()) };
    let page = &scene.page;
    files_and_two_failures(&scene.cluster, 300).await?;
    scene.open("#/node/n1").await?;
    for text in ["302 resources", "Failed 2", "Converged 300", "profile/base"] {
        page.shows(text).await?;
    }
    let first = format!("{ROWS}.slice(0, 3).map((it) => it.dataset.name).join()");
    assert_eq!(page.eval(&first).await?, "files/y,files/z,files/conf1");
    assert_eq!(page.eval("document.documentElement.scrollHeight < 3000").await?, true);
    let graphs = "performance.getEntriesByType('resource').some((it) => \
                  it.name.includes('/v1/graph'))";
    assert_eq!(page.eval(graphs).await?, false);

    page.click("[aria-label='Diff of files/z']").await?;
    page.shows("<b>new").await?;
    page.shows("Compared at").await?;
    scene.pictures_if_axe("resources").await?;
    page.click_text("Show 277 more").await?;
    page.until("each resource has a row", &format!("{ROWS}.length === 302")).await?;

    page.fill("[aria-label='Search resources']", "conf217 profile/base").await?;
    page.shows("1 of 302 resources").await?;
    page.shows("/files/conf217/content").await?;
    // Each retry of the failing files resizes the card above, which can move the button.
    page.eval("document.querySelector(\"[aria-label='Graph of files/conf217']\").focus()").await?;
    page.press("Enter").await?;
    let frames = "document.querySelectorAll('svg.graph .frame').length === 1";
    page.until("only its own graph is drawn", frames).await?;
    page.reload().await?;
    page.shows("1 of 302 resources").await?;

    scene.turn("#/profiles/base").await?;
    page.shows("300 resources").await?;
    assert_eq!(page.eval("document.documentElement.scrollHeight < 3000").await?, true);
    scene.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn drift_view_groups_nodes_and_shows_diffs_but_no_secret() -> Result<()> {
    let Some(mut scene) = Scene::start(&Shape::of(1, 2)).await? else { return Ok(()) };
    scene.open("#/drift").await?;
    scene.page.shows("No drift").await?;
    scene.cluster.shell()?.run("printf hunter2 | kraken secret set db").await?;
    let files = json!({
        "motd": { "state": "PRESENT", "content": "hello\n", "onDrift": "REPORT" },
        "key": { "state": "PRESENT", "secret": "db", "onDrift": "REPORT" },
    });
    for node in ["n1", "n2"] {
        scene.cluster.edge()?.patch(node, &json!({ "files": files })).await?;
    }
    scene.cluster.converged(&["n1", "n2"], CONVERGED_MAX).await?;
    for node in ["n1", "n2"] {
        edit(&scene.cluster, node, "motd", "<b>edited\n").await?;
    }
    edit(&scene.cluster, "n1", "key", "hunter3").await?;

    scene.page.click_text("Compare").await?;
    for text in ["2 differences", "n[1-2]"] {
        scene.page.shows(text).await?;
    }
    for resource in ["files/key", "files/motd"] {
        scene.page.click_text(resource).await?;
    }
    for text in ["-<b>edited", "+hello", "There is no diff"] {
        scene.page.shows(text).await?;
    }
    assert_eq!(scene.page.eval("document.body.textContent.includes('hunter')").await?, false);
    scene.pictures_if_axe("drift").await?;

    scene.cluster.kill9("n2")?;
    scene.cluster.linked(&["n2"], "DOWN", CONVERGED_MAX).await?;
    scene.page.fill("[name=nodes]", "n2").await?;
    scene.page.press("Enter").await?;
    scene.page.shows("as last reported, without diffs: not connected").await?;
    scene.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn describe_lists_resources_on_a_terminal_and_paths_in_a_pipe() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let (cli, shell) = (cluster.cli(), cluster.shell()?);
    files_and_two_failures(&cluster, 3).await?;
    shell.soon("kraken describe n1 --resources", "5 resources: 2 failed, 3 converged").await?;
    shell.says("kraken describe n1", "/files/conf1/state PRESENT PRESENT").await?;
    let row = "files/conf2 Converged PRESENT profile/base";
    shell.says("kraken describe n1 --search conf2", row).await?;
    shell.says("kraken describe n1 --search files/z --diff", "n1: files/z:").await?;
    shell.fails("kraken describe n1 --paths --resources", "cannot be used with").await?;

    let screen = async |args: &[&str]| {
        let mut terminal = cli.terminal(cluster.folder(), args).start(400, 160)?;
        ensure!(terminal.end_within(CONVERGED_MAX).await?.success(), "{}", terminal.screen());
        anyhow::Ok(terminal.screen())
    };
    let shown = screen(&["describe", "n1"]).await?;
    let names = shown.lines().filter_map(|it| it.strip_prefix("files/")?.split(' ').next());
    assert_eq!(names.collect::<Vec<_>>(), ["y", "z", "conf1", "conf2", "conf3"], "{shown}");
    assert!(shown.contains("/link") && !shown.contains("/modules/file/state"), "{shown}");
    let shown = screen(&["describe", "n1", "--paths"]).await?;
    assert!(shown.contains("/files/conf1/state") && !shown.contains("RESOURCE"), "{shown}");
    cluster.pass()
}
