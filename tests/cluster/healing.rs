//! Managed processes that die: seen, started again and put on record; also while nobody leads.

use std::{collections::BTreeMap, time::Instant};

use anyhow::{Context as _, Result, ensure};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster, text},
    measured,
    process::Process,
    wait_until,
};

use crate::{
    KRAKEN,
    manifests::{CONVERGED_MAX, web},
};

type Services = BTreeMap<(String, String), Process>;

fn web_of(node: &str) -> (String, String) {
    (node.to_owned(), "web".to_owned())
}

fn of(services: &Services, node: &str) -> Result<Process> {
    services.get(&web_of(node)).copied().with_context(|| format!("{node} has no web: {services:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_process_is_seen_started_again_and_on_record() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(3, 2)).await?;
    let edge = cluster.edge()?;
    edge.apply(&web("n[1-2]")).await?;
    cluster.converged(&["n1", "n2"], CONVERGED_MAX).await?;
    let before = cluster.services().await?;
    let events_before = edge.events("n2").await?.len();

    let (killed, since) = (of(&before, "n2")?, Instant::now());
    killed.kill9()?;
    let again = wait_until("n2 tells of another process", CONVERGED_MAX, async || {
        let now = of(&cluster.services().await?, "n2")?;
        ensure!(now != killed, "it tells of the one that was killed");
        Ok(now)
    })
    .await?;
    measured("killed managed process seen, started again and told", since.elapsed());
    assert_eq!(again.command(), "sleep 100000");
    let nodes = cluster.converged(&["n1", "n2"], CONVERGED_MAX).await?;
    let node = nodes.get("n2").context("n2")?;
    assert_eq!(text(node, "/services/web/restarts"), "1");
    assert!(text(node, "/services/web/exit").contains("SIGKILL"), "{:?}", node.dsc);
    assert_eq!(of(&cluster.services().await?, "n1")?, of(&before, "n1")?, "n1 was left alone");

    let kinds = wait_until("the record tells the whole of it", CONVERGED_MAX, async || {
        let events = edge.events("n2").await?;
        let told: Vec<(&str, &str)> =
            events.iter().map(|event| (event.kind.as_str(), event.text.as_str())).collect();
        ensure!(events.len() > events_before, "nothing was added");
        let last = told.iter().rposition(|(_, text)| text.contains("SIGKILL"));
        let last = last.with_context(|| format!("nothing of the kill: {told:#?}"))?;
        let after: Vec<&str> = told.iter().skip(last).map(|(kind, _)| *kind).collect();
        ensure!(after.contains(&"converged"), "after the kill: {after:?}");
        Ok(after.len())
    });
    assert!(kinds.await? >= 2);
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_has_ended_for_good_says_what_to_do() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let service = "{state: RUN, command: sleep, args: ['1'], restart: ON_FAILURE}";
    let node = format!("{{kind: node, name: m1, cfg: {{services: {{once: {service}}}}}}}");
    cluster.edge()?.apply(&node).await?;
    let shell = cluster.shell()?;
    shell.soon("kraken why m1 || true", "does not start it again; set its state to STOP").await?;
    shell.run("kraken set m1 services/once/state=STOP; kraken wait m1").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn leaves_heal_while_all_members_are_away() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 2)).await?;
    cluster.edge()?.apply(&web("n[1-2]")).await?;
    cluster.converged(&["n1", "n2"], CONVERGED_MAX).await?;
    let before = cluster.services().await?;
    for member in cluster.members() {
        cluster.kill9(&member)?;
    }

    let (killed, since) = (of(&before, "n1")?, Instant::now());
    killed.kill9()?;
    let folder = cluster.folder().join("n1");
    let again = wait_until("n1 runs another process by itself", CONVERGED_MAX, async || {
        let own = Process::within(&folder);
        let web = own.into_iter().find(|process| process.command() == "sleep 100000");
        web.filter(|web| *web != killed).context("there is none")
    })
    .await?;
    measured("killed managed process started again without any member", since.elapsed());

    for member in cluster.members() {
        cluster.start_node(&member)?;
    }
    cluster.ready().await?;
    let nodes = cluster.converged(&["n1", "n2"], CONVERGED_MAX).await?;
    assert_eq!(text(nodes.get("n1").context("n1")?, "/services/web/restarts"), "1");
    let told = wait_until("the members tell what runs", PATIENCE, async || {
        let told = cluster.services().await?;
        ensure!(of(&told, "n1")? == again, "{told:?}, {again:?} runs");
        Ok(told)
    })
    .await?;
    assert_eq!(of(&told, "n2")?, of(&before, "n2")?, "n2 was left alone");
    members_agree(&cluster).await?;
    cluster.pass()
}

/// Waits until all members tell the same of the services.
async fn members_agree(cluster: &TestCluster) -> Result<()> {
    wait_until("all members tell the same", PATIENCE, async || {
        let mut told = Vec::new();
        for member in cluster.members() {
            let nodes = cluster.edge_of(&member)?.nodes().await?;
            let of_leaves =
                ["n1", "n2"].map(|leaf| nodes.get(leaf).map(|node| text(node, "/services/web")));
            told.push(format!("{of_leaves:?}"));
        }
        ensure!(told.windows(2).all(|pair| pair[0] == pair[1]), "{told:#?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_does_not_accept_the_status_of_an_agent_before_its_restart() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape { relays: 1, ..Shape::of(1, 1) }).await?;
    restart_without_files(&mut cluster).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_does_not_accept_the_status_of_a_node_that_died_with_its_parent() -> Result<()> {
    for relays in [0, 1] {
        let mut cluster = TestCluster::start(KRAKEN, &Shape { relays, ..Shape::of(3, 1) }).await?;
        let node = "{kind: node, name: n1, cfg: {files: {a: {state: PRESENT, content: x}}}}";
        cluster.edge()?.apply(node).await?;
        let file = cluster.data("n1")?.join("modules/file/files/a");
        for member in cluster.members() {
            let wait = format!("kraken --server {} wait n1", cluster.url(&member)?);
            cluster.shell()?.run(&wait).await?;
        }
        let parent = if relays == 1 {
            "r1".to_owned()
        } else {
            let (shell, events) = (cluster.shell()?, "kraken events n1 --type link");
            shell.soon(events, "n1 attached to ").await?;
            shell.run(events).await?.rsplit("n1 attached to ").next().unwrap()[..2].to_owned()
        };
        cluster.kill9(&parent)?;
        cluster.kill9("n1")?;
        std::fs::remove_file(&file)?;
        cluster.start_node(&parent)?;
        let (shell, others) = (cluster.shell()?, cluster.members());
        let urls = others.iter().filter(|it| **it != parent).map(|it| cluster.url(it).unwrap());
        let urls: Vec<_> = urls.collect();
        for url in &urls {
            let wait = format!("kraken --server {url} wait n1 --timeout 2s 2>/dev/null || echo $?");
            assert_eq!(shell.run(&wait).await?, "3", "with {parent}, at {url}");
        }
        cluster.start_node("n1")?;
        for url in &urls {
            shell.run(&format!("kraken --server {url} wait n1")).await?;
            assert!(file.exists());
        }
        cluster.pass()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_stopped_catches_up_before_it_answers() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let shell = cluster.shell()?;
    shell.run("kraken wait n1 && sleep 2").await?;
    let member = shell.run(r#"pgrep -f "server --exit-with-parent --config $PWD/m[1]/""#).await?;
    shell.run(&format!("kill -STOP {member}")).await?;
    cluster.kill9("n1")?;
    let thaw = format!("(sleep 4; kill -CONT {member}) &");
    let wait = format!("{thaw} sleep 3; kraken wait n1 --timeout 3s 2>/dev/null || echo $?");
    assert_eq!(shell.run(&wait).await?, "3");
    cluster.start_node("n1")?;
    shell.run("kraken wait n1").await?;
    cluster.pass()
}

/// Starts n1 again without its files, and checks that `kraken wait` returns only once it has them.
pub(crate) async fn restart_without_files(cluster: &mut TestCluster) -> Result<()> {
    let files = (0..100).map(|it| format!("f{it}: {{state: PRESENT, content: x}}"));
    let files = files.collect::<Vec<_>>().join(", ");
    cluster
        .edge()?
        .apply(&format!("{{kind: node, name: n1, cfg: {{files: {{{files}}}}}}}"))
        .await?;
    let (shell, folder) = (cluster.shell()?, cluster.data("n1")?.join("modules/file/files"));
    shell.run("kraken wait n1").await?;
    for _ in 0..2 {
        cluster.kill9("n1")?;
        cluster.linked(&["n1"], "DOWN", CONVERGED_MAX).await?;
        std::fs::remove_dir_all(&folder)?;
        cluster.start_node("n1")?;
        let count = format!("kraken wait n1 >/dev/null 2>&1 && ls {} | wc -l", folder.display());
        assert_eq!(shell.run(&count).await?, "100");
    }
    Ok(())
}
