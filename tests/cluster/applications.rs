//! Applications on nodes, and on real API servers of Kubernetes, with a real Prometheus.

mod data;
mod manifests;
mod readiness;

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
const WAIT: &str = "kraken wait -k application default/shop --timeout 3m";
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
    unusable_samples(shell).await?;
    prometheus.kill9()?;
    shell.soon("kraken get metric", "Prometheus:").await?;
    shell.says(WHY, "READY on n2").await?;
    fleet.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_without_effect_are_reported_by_the_write_and_by_why() -> Result<()> {
    let fleet = Fleet::start(&Shape::of(1, 0)).await?;
    let manifest = format!("manifest: [{}],", core("PersistentVolumeClaim", "a", ""));
    let (kube, tasks) = (("application", &*manifest), ("application", "tasks: {a: {command: x}},"));
    let url = format!("url: 'http://{}',", ports::free()?);
    for ((kind, base), cfg, expected) in [
        (tasks, "adopt: true", "adopt has no effect"),
        (tasks, "constraints: {resources: [a]}", "matches no node"),
        (tasks, "migration: OFF, stickiness: 1", "migration is OFF"),
        (tasks, "migration: BREAK_FIRST, lostMs: 1", "lostMs has no effect"),
        (kube, "rescheduleMs: 1", "moves only if migration is set"),
        (kube, "onMembers: true", "onMembers has no effect"),
        (kube, "leave: [spec.replica]", "no effect for spec.replica"),
        (kube, "constraints: {labels: [zone = a]}", "matches no cluster"),
        (kube, "constraints: {metrics: [lod < 1]}", "no metric lod"),
        (("cluster", "secret: s,"), "metrics: {lod: 1}", "metrics/lod has no effect"),
        (("metricsProvider", &*url), "via: n9", "no node n9"),
        (("metric", ""), "value: 1, ttlMs: 1", "there is no query"),
        (("metric", ""), "values: {eats: 1}", "values names eats"),
        (("metric", "provider: a, query: q,"), "value: 1", "query has no effect"),
        (("metric", "provider: a, query: q,"), "ttlMs: 1", "less than intervalMs"),
    ] {
        let write = applying(&format!("{{kind: {kind}, name: a, cfg: {{{base} {cfg}}}}}"));
        fleet.shell.says(&write, expected).await?;
        fleet.shell.says(&format!("kraken why -k {kind} default/a"), expected).await?;
    }
    fleet.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_names_the_replicas_that_are_then_deleted() -> Result<()> {
    let fleet = Fleet::start(&Shape::of(1, 1)).await?;
    let template = "template: {kind: task, cfg: {command: sleep, args: ['600']}}";
    fleet.apply(&format!("{{kind: group, name: web, cfg: {{size: 3, {template}}}}}")).await?;
    let names = "kraken wait -k group default/web --timeout 3m &> /dev/null; \
                 kraken get task -o name | grep -o 'web-.*' | sort";
    for change in ["size=1", "update=REPLACE template/cfg/env/A=b"] {
        let set = format!("kraken set group/default/web {change}");
        let plan =
            format!("{names} > before; {set} --plan |& grep -oP 'deletes task/default/\\K.*'");
        let planned = fleet.shell.run(&plan).await?;
        fleet.shell.run(&set).await?;
        assert_eq!(fleet.shell.run(&format!("{names} | comm -23 before -")).await?, planned);
    }
    fleet.cluster.pass()
}

async fn unusable_samples(shell: &Shell) -> Result<()> {
    for (cfg, expected) in [
        ("query: '0/0'", "the query returns only NaN"),
        ("query: no_such_series", "the query returns no series"),
        ("query: '0/0', value: 1", "NaN or infinity for all places"),
    ] {
        shell
            .run(&applying(&format!("{{kind: metric, name: m, cfg: {{provider: p, {cfg}}}}}")))
            .await?;
        shell.soon("kraken why -k metric default/m", expected).await?;
    }
    Ok(())
}

/// An application that prefers the cluster `east`, by a metric of its own name.
struct App<'a> {
    shell: &'a Shell,
    name: &'a str,
}

impl<'a> App<'a> {
    async fn new(shell: &'a Shell, name: &'a str) -> Result<Self> {
        let metric =
            format!("{{kind: metric, name: {name}, cfg: {{values: {{east: 0.5, west: 0}}}}}}");
        shell.run(&applying(&metric)).await?;
        Ok(Self { shell, name })
    }

    /// The command that applies it.
    fn applying(&self, objects: &[&str], cfg: &str) -> String {
        let (name, objects) = (self.name, objects.join(", "));
        applying(&format!(
            "{{kind: application, name: {name}, cfg: {{metrics: {{{name}: 1}}, steadyMs: 0, \
             manifest: [{objects}], {cfg}}}}}"
        ))
    }

    async fn deploy(&self, objects: &[&str], cfg: &str) -> Result<()> {
        self.shell.run(&self.applying(objects, cfg)).await?;
        self.shell.run(&WAIT.replace("shop", self.name)).await.map(drop)
    }

    /// Applies it, and waits until `why` has a message.
    async fn apply_until(&self, objects: &[&str], cfg: &str, expected: &str) -> Result<()> {
        self.shell.run(&self.applying(objects, cfg)).await?;
        self.reports(expected).await
    }

    async fn reports(&self, expected: &str) -> Result<()> {
        self.shell.soon(&WHY.replace("shop", self.name), expected).await
    }

    async fn delete(&self) -> Result<()> {
        let line = format!("kraken delete -k application default/shop; {WAIT} --for deleted");
        self.shell.run(&line.replace("shop", self.name)).await.map(drop)
    }
}

/// `name` may be followed by more metadata.
fn core(kind: &str, name: &str, rest: &str) -> String {
    format!("{{apiVersion: v1, kind: {kind}, metadata: {{name: {name}}}, {rest}}}")
}

/// The definition of a kind in `example.com`.
fn definition(kind: &str, properties: &str) -> String {
    let plural = format!("{}s", kind.to_lowercase());
    format!(
        "{{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, \
         metadata: {{name: {plural}.example.com}}, spec: {{group: example.com, scope: Namespaced, \
         names: {{plural: {plural}, kind: {kind}}}, versions: [{{name: v1, served: true, \
         storage: true, schema: {{openAPIV3Schema: {{type: object, \
         properties: {{{properties}}}}}}}}}]}}}}"
    )
}

fn custom(kind: &str, name: &str, rest: &str) -> String {
    core(kind, name, rest).replacen("v1", "example.com/v1", 1)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_application_is_deployed_repaired_and_moved_on_kubernetes() -> Result<()> {
    let Some(programs) = kube::programs()? else { return Ok(()) };
    if !needs(
        "etcd, jq, openssl and curl",
        ["etcd", "jq", "openssl", "curl"].into_iter().all(tool::has),
    )? {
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
    shell.run("kraken wait -k cluster default/east default/west --timeout 3m").await?;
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
    tokio::try_join!(
        Box::pin(data::check(shell)),
        Box::pin(manifests::check(shell)),
        Box::pin(readiness::check(shell))
    )?;
    readiness::a_cluster_needs_a_ready_node(shell).await?;
    readiness::a_running_job_stays_on_a_lost_cluster(shell).await?;
    data::a_namespace_stays_if_its_contents_cannot_be_listed(shell).await?;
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
    shell.fails(&other("{kind: Pod}", ""), "needs a string at apiVersion").await?;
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
    shell.says("./east get cm -l kraken/kept", "theirs").await?;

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
    shell.run("kraken wait -k placement @application=shop --timeout 3m").await?;
    shell.says("./east get deploy,svc,cm -l kraken/placement", "No resources").await?;
    shell.run("sed s/token:.*}}/'token: old}}'/ east.yaml | kraken secret set old").await?;
    shell.run("kraken set cluster/default/east secret=old").await?;
    shell.soon("kraken get cluster", "401; set the secret old again").await
}
