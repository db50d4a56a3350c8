//! A write has the effect that it describes, or it is refused, or its caller is warned.

mod paths;
mod refusals;

use anyhow::{Result, ensure};
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    shell::Shell,
    wait_until,
};

use crate::{
    KRAKEN,
    manifests::{CONVERGED_MAX, web},
};

async fn start(leaves: usize) -> Result<(TestCluster, Shell)> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, leaves)).await?;
    let shell = cluster.shell()?;
    Ok((cluster, shell))
}

/// The command that applies a manifest; options may be appended.
fn apply(manifest: &str) -> String {
    format!("cat > manifest.yaml <<'END'\n{manifest}\nEND\nkraken apply -f manifest.yaml")
}

async fn quiet(shell: &Shell, line: &str) -> Result<()> {
    let output = shell.run(line).await?;
    ensure!(!output.contains("warning"), "{line}: {output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn removals_are_named_and_a_removed_service_is_reported_until_it_stops() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    quiet(&shell, &(apply(&web("n1")) + "; kraken label n1 rack=r1; kraken wait n1")).await?;
    let labels_only = apply("{kind: node, name: n1, labels: {role: web}}");
    for line in [format!("{labels_only} --plan"), labels_only] {
        let errors = shell.run(&format!("{line} > /dev/null")).await?;
        for text in ["all desired state: /services/web", "labels: rack", "keeps running"] {
            ensure!(errors.contains(text), "{line}: {errors}");
        }
    }
    shell.says("kraken wait n1; kraken why n1", "still running, unsupervised: web").await?;
    quiet(&shell, "kraken set n1 services/web/state=STOP; kraken wait n1; kraken why n1").await?;
    shell.fails("kraken set n1 servces/web-", "no extension declares").await?;

    let declare = |path| {
        apply(&format!("{{kind: extension, name: site, paths: [{{path: {path}, type: text}}]}}"))
    };
    quiet(&shell, &declare("/room")).await?;
    for option in [" --plan", ""] {
        shell.says(&(declare("/hall") + option), "module site and removes node path /room").await?;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn selectors_and_policies_warn_once_for_all_nodes() -> Result<()> {
    let (cluster, shell) = start(0).await?;
    let nodes = "{kind: node, name: 'c[1-200]', labels: {role: web}, cfg: {files/a/content: x}}";
    shell.says(&apply(nodes), "warning: node c[1-200]: /files/a has no effect without").await?;
    quiet(&shell, "kraken set @role=web files/b/state=ABSENT").await?;
    for (line, warning) in [
        ("set @rol!=head files/b/state=ABSENT", "201 of 201: no node has the label rol (did"),
        ("label '@!rol' a=b", "has the label rol"),
        ("set @role!=wbe files/b/state=ABSENT --plan", "has the label role=wbe"),
        ("get nodes @rol!=head", "has the label rol"),
        ("retry @rol!=head", "has the label rol"),
    ] {
        shell.says(&format!("kraken {line}"), warning).await?;
    }
    for (cfg, warning) in [
        ("selector: rol=web, maxInFlight: 1", "selects nothing"),
        ("selector: role=web", "sets no limit"),
        ("kind: image, maxInFlight: 1", "no step of the kind image"),
        ("per: rakc, maxInFlight: 1", "no node has that label"),
        ("selector: role=web, resume: 1, maxInFlight: 1", "has no canary"),
    ] {
        shell.says(&apply(&format!("{{kind: policy, name: p, cfg: {{{cfg}}}}}")), warning).await?;
        shell.says("kraken why -k policy p", warning).await?;
    }
    let uncovered = "node c[1-200]: policy p does not cover changes of /services";
    shell.says("kraken set @role=web services/web/state=STOP", uncovered).await?;
    shell.says("kraken why c1", "policy p does not cover").await?;
    quiet(&shell, "kraken set c1 physState=POWER_OFF; kraken set m1 services/a/state=STOP").await?;
    shell.says("kraken delete @role=web,rakc!=r1 --force", "has the label rakc").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn history_names_the_credential_and_warnings_name_nothing_hidden() -> Result<()> {
    let (cluster, shell) = start(0).await?;
    cluster.require_security().await?;
    let fleet = "[{kind: node, name: c1, labels: {team: web}}, {kind: node, name: c2, labels: \
                 {hush: x}}, {kind: policy, name: hush, cfg: {maxInFlight: 1}}]";
    shell.run(&apply(fleet)).await?;
    shell.run("kraken role set web --verbs read,update,freeze -l team=web").await?;
    let token = shell.run("kraken token create --for program --name ci --role web").await?;
    let program = shell.with("KRAKEN_TOKEN", token);
    let output = program.run("kraken set '@!husk' services/a/state=STOP; kraken why c1").await?;
    ensure!(output.contains("selects 1 of 1") && !output.contains("hush"), "{output}");
    for line in ["history", "history c1", "history c1 --blame", "history c1 -o json"] {
        shell.says(&format!("kraken {line}"), "token/ci").await?;
    }
    program.says("kraken freeze c1; kraken why c1", "by token/ci (c1)").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_program_needs_an_operator_and_retries_keep_the_time() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    shell.run("kraken set n1 services/web/state=RUN services/web/command=slep").await?;
    let edge = cluster.edge()?;
    let after = async |failures| {
        wait_until("the start has failed", 2 * CONVERGED_MAX, async || {
            let why = serde_json::to_value(edge.client().why("node", "n1").await?)?;
            let attempts = why["status"]["attempts"].as_u64().unwrap_or_default();
            ensure!(why["status"]["phase"] == "BackingOff" && attempts > failures, "{why}");
            Ok((attempts, why["status"]["since"].clone()))
        })
        .await
    };
    let (failures, since) = after(0).await?;
    assert_eq!(after(failures).await?.1, since);
    shell.soon("kraken why n1", "an operator, if the error lasts").await?;
    shell.run("kraken set n1 services/web- files/a/state=PRESENT files/a/secret=none").await?;
    shell.soon("kraken why n1", "correct Cfg; file/").await?;
    cluster.pass()
}
