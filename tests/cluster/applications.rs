//! Applications on nodes, and on real API servers of Kubernetes, with a real Prometheus.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kraken_testkit::{
    cluster::Shape,
    job::Job,
    kube::{self, Kube},
    measured, needs, ports,
    shell::Shell,
    tool,
};
use tokio::net::UnixStream;

use crate::groups::{Fleet, applying};

const WHY: &str = "kraken why -k application default/shop";
const WAIT: &str = "kraken wait -k application default/shop --timeout 1m";
const SHOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/shop.yaml");
const SERVER: &str = "import socket, os; s = socket.socket(socket.AF_UNIX); \
    s.bind(os.environ['AT']); s.listen(4096); [s.accept()[0].close() for _ in iter(int, 1)]";

#[tokio::test(flavor = "multi_thread")]
async fn tasks_follow_a_metric_of_prometheus_and_no_request_is_missed() -> Result<()> {
    let Some(programs) = kube::programs()? else { return Ok(()) };
    let fleet = Fleet::start(&Shape::of(1, 2)).await?;
    let (shell, at, folder) = (&fleet.shell, ports::free()?, fleet.cluster.folder().to_owned());
    let mut prometheus = Job::new("prometheus", programs.join("prometheus"), &folder).args([
        "--config.file=/dev/null".to_owned(),
        format!("--web.listen-address={at}"),
        format!("--storage.tsdb.path={}/tsdb", folder.display()),
    ]);
    prometheus.start()?;
    let series = |node, value| format!(r#"label_replace(vector({value}), "at", "{node}", "", "")"#);
    let metric = |best, other| {
        format!(
            "{{kind: metric, name: sun, \
             cfg: {{provider: p, by: at, intervalMs: 1, query: '{} or {}'}}}}",
            series(best, 1),
            series(other, 0)
        )
    };
    fleet
        .apply(&format!(
            "{{kind: metricsProvider, name: p, cfg: {{url: 'http://{at}'}}}}\n---\n{}",
            metric("n1", "n2")
        ))
        .await?;
    let env = r"env: {AT: '$PWD/\${node.name}.sock'}, ready: {exec: [sh, -c, 'test -S \$AT']}";
    let cfg = format!(
        r#"rescheduleMs: 0, tasks: {{web: {{command: python3, args: [-c, "{SERVER}"], {env}}}}}"#
    );
    shell.run("kraken wait -k metric default/sun").await?;
    fleet
        .apply(&format!("{{kind: application, name: shop, cfg: {{metrics: {{sun: 1}}, {cfg}}}}}"))
        .await?;
    shell
        .says(&format!("{WAIT}; {WHY}"), "READY on n1; chose n1; scores: n1 0.91, n2 0.00")
        .await?;

    let answers =
        async |node| UnixStream::connect(folder.join(format!("{node}.sock"))).await.is_ok();
    let client = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(10));
        while answers("n1").await || answers("n2").await {
            ticks.tick().await;
        }
    };
    let moved = async {
        fleet.apply(&metric("n2", "n1")).await?;
        shell.soon(WHY, "READY on n2; chose n2").await
    };
    tokio::select! { () = client => anyhow::bail!("a request was missed"), moved = moved => moved? }
    ensure!(!answers("n1").await, "the old copy runs");
    prometheus.kill9()?;
    shell.soon("kraken get metric", "Prometheus:").await?;
    shell.says(WHY, "READY on n2").await?;
    fleet.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_application_is_deployed_repaired_and_moved_on_kubernetes() -> Result<()> {
    let Some(programs) = kube::programs()? else { return Ok(()) };
    if !needs("etcd, openssl and curl", ["etcd", "openssl", "curl"].into_iter().all(tool::has))? {
        return Ok(());
    }
    let fleet = Fleet::start(&Shape::of(1, 1)).await?;
    fleet.cluster.require_security().await?;
    let (mut kube, shell) = (Kube::start(&programs, &fleet.cluster).await?, &fleet.shell);
    for (name, more) in [("east", ""), ("west", ", via: n1")] {
        shell.run(&format!("kraken secret set {name} < {name}.yaml")).await?;
        fleet
            .apply(&format!(
                "{{kind: cluster, name: {name}, labels: {{location: DE}}, \
                 cfg: {{secret: {name}{more}}}}}"
            ))
            .await?;
    }
    fleet.apply("{kind: metric, name: green, cfg: {values: {east: 1, west: 0}}}").await?;
    shell.run("kraken wait -k cluster default/east default/west --timeout 1m").await?;
    shell.says(&format!("kraken plan -f {SHOP}"), "chose default/east").await?;
    shell.says("kraken get placement", "no objects").await?;
    shell.run(&format!("kraken apply -f {SHOP}")).await?;
    shell.soon(WHY, "Deployment shop: 0 of 2 are ready").await?;
    shell
        .soon(
            &format!("./kubelet east; {WHY}"),
            "READY on default/east; chose default/east; scores:",
        )
        .await?;
    drift(shell).await?;
    manifests(shell).await?;
    moves(shell).await?;
    outages(shell, &mut kube).await?;
    shell.run(&format!("kraken delete -k application default/shop; {WAIT} --for deleted")).await?;
    shell.says("./west get deploy,svc,cm -l kraken/placement", "No resources").await?;
    shell.fails(&format!("grep -r {} m1* n1*", kube::TOKEN), "").await?;
    drop(kube);
    fleet.cluster.pass()
}

async fn drift(shell: &Shell) -> Result<()> {
    let map = "./east-http api/v1/namespaces/default/configmaps/shop";
    let edit = r#"-X PATCH -d '{"data": {"motto": "theirs", "more": "stays"}}'"#;
    let since = Instant::now();
    shell
        .run(&format!("{map} {edit}; while [[ $({map}) = *theirs* ]]; do sleep 0.01; done"))
        .await?;
    measured("a field of Kubernetes, changed and repaired", since.elapsed());
    shell.says(map, "stays").await?;
    shell.run("./east scale deploy shop --replicas 1; ./east delete svc shop --wait=false").await?;
    shell.soon("./east get svc shop", "ClusterIP").await?;
    let fields = "{.spec.replicas} {..requests.cpu} {..defaultMode}";
    shell.says(&format!("{WAIT}; ./east get deploy shop -o jsonpath='{fields}'"), "1 1 256").await
}

/// What is foreign, what the server refuses, a kind of its own, and what leaves a manifest.
async fn manifests(shell: &Shell) -> Result<()> {
    let other = |objects: &str, more| {
        applying(&format!(
            "{{kind: application, name: other, cfg: {{manifest: [{objects}], \
    migration: OFF, metrics: {{green: 1}}, {more}}}}}"
        ))
    };
    let map = |name| format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}}}}}");
    let (why, wait) = (WHY.replace("shop", "other"), WAIT.replace("shop", "other"));
    shell.fails(&other("{kind: Pod}", ""), "needs a text at apiVersion").await?;
    shell.run(&format!("./east create cm theirs\n{}", other(&map("theirs"), ""))).await?;
    shell.soon(&why, "ConfigMap theirs: it exists; adopt: true").await?;
    shell.run(&other(&map("No_Name"), "")).await?;
    shell.soon(&why, "ConfigMap No_Name: 422").await?;
    let since = Instant::now();
    shell.run(&format!("{}\n{wait}", other(&map("theirs"), "adopt: true"))).await?;
    measured("a manifest, until it is applied and has converged", since.elapsed());
    let kind = "{apiVersion: example.org/v1, kind: Cat, metadata: {name: tom}}, \
    {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, \
    metadata: {name: cats.example.org}, spec: {group: example.org, scope: Namespaced, \
    names: {plural: cats, kind: Cat}, versions: [{name: v1, served: true, storage: true, \
    schema: {openAPIV3Schema: {type: object}}}]}}";
    shell.says(&format!("{}\n{wait}; ./east get cats.example.org", other(kind, "")), "tom").await?;
    shell.fails("./east get cm theirs", "not found").await?;

    let job = "{apiVersion: batch/v1, kind: Job, metadata: {name: once}, spec: {\
    ttlSecondsAfterFinished: 0, template: {spec: {restartPolicy: Never, \
    containers: [{name: c, image: i}]}}}}";
    shell.run(&other(&format!("{job}, {}", map("ours")), "")).await?;
    shell.soon(&why, "Job once").await?;
    shell.run("./east delete job once; ./east label cm ours kraken/placement-").await?;
    shell.soon("./east get cm -l kraken/placement", "ours").await?;
    shell.says(&format!("{wait}; ./east get job"), "No resources").await?;
    shell
        .says(
            &format!(
                "kraken delete -k application default/other; {wait} --for deleted; ./east get crd"
            ),
            "No resources",
        )
        .await
}

/// A metric is swapped, and back. At each moment one cluster has pods that are ready.
async fn moves(shell: &Shell) -> Result<()> {
    let client = r"serves() {
      ./$1-http apis/apps/v1/namespaces/default/deployments/shop |
        jq -en 'input | .status.readyReplicas > 0 and (.metadata.deletionTimestamp | not)'
    }
    while [[ ! -e moved ]]; do serves $FROM || serves $TO; sleep 0.01; done &> /dev/null
    rm moved; ! serves $FROM";
    shell.run("kraken set application/default/shop rescheduleMs=0").await?;
    for (from, to) in [("east", "west"), ("west", "east")] {
        let shell = shell.with("FROM", from).with("TO", to);
        let swapped = async {
            let values = format!("{{{from}: 0, {to}: 1}}");
            shell
                .run(&applying(&format!(
                    "{{kind: metric, name: green, cfg: {{values: {values}}}}}"
                )))
                .await?;
            shell.soon("./$TO get pods", "Pending").await?;
            shell
                .soon(&format!("./kubelet $TO; {WHY}"), &format!("READY on default/{to}; chose"))
                .await?;
            shell.soon("./$FROM get deploy,svc,cm -l kraken/placement", "No resources").await?;
            shell.run("touch moved").await
        };
        tokio::try_join!(shell.run(client), swapped).context("a request was missed")?;
    }
    Ok(())
}

async fn outages(shell: &Shell, kube: &mut Kube) -> Result<()> {
    let versions = "./east get svc,cm,deploy -l kraken/placement \
                    -o jsonpath='{.items[*].metadata.resourceVersion}'";
    let before = shell.run(versions).await?;
    kube.east().kill9()?;
    shell.soon(WHY, "UNKNOWN on default/east").await?;
    shell.says(WHY, "and was READY").await?;
    kube.east().start()?;
    shell.run(WAIT).await?;
    assert_eq!(shell.run(versions).await?, before);

    let hold =
        |held| format!(r#"./east patch deploy shop -p '{{"metadata": {{"finalizers": {held}}}}}'"#);
    shell.run(&hold(r#"["example.org/hold"]"#)).await?;
    shell.run("kraken set application/default/shop lostMs=1000 stickiness=9").await?;
    kube.east().signal(nix::sys::signal::Signal::SIGSTOP)?;
    shell.soon(&format!("./kubelet west; {WHY}"), "READY on default/west; chose").await?;
    shell.run("kraken set application/default/shop lostMs-").await?;
    kube.east().signal(nix::sys::signal::Signal::SIGCONT)?;
    // The deployment was made last, so nothing else goes before it has.
    shell.soon("./east get deploy shop -o yaml", "deletionTimestamp").await?;
    shell.soon("./east get pods", "No resources").await?;
    shell.run(&format!("./east get svc/shop cm/shop; {}", hold("null"))).await?;
    shell.run("kraken wait -k placement @application=shop --timeout 2m").await?;
    shell.says("./east get deploy,svc,cm -l kraken/placement", "No resources").await?;
    shell.run("sed s/token:.*}}/'token: old}}'/ east.yaml | kraken secret set old").await?;
    shell.run("kraken set cluster/default/east secret=old").await?;
    shell.soon("kraken get cluster", "401; set the secret old anew").await
}
