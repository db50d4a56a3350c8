//! `cargo bench --bench kube`: groups and applications beside a real Kubernetes, each driven by its
//! command line. What it measures is told in docs/benchmarks.md.

#[path = "../told.rs"]
mod told;

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use clap::Parser;
use kraken::Figure;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    kube::{self, Kube},
    shell::Shell,
};
use tokio::time::sleep;

const RUNS: usize = 5;
const OUTAGE: Duration = Duration::from_mins(1);
/// With `east`, as many as a fleet may have.
const CLUSTERS: u32 = 999;
/// Until memory that was needed only for the start is given back.
const SETTLE: Duration = Duration::from_secs(20);

const SETUP: &str = "kraken secret set east < east.yaml
kraken apply -f - <<< '{kind: cluster, name: east, cfg: {secret: east}}'
kraken wait -k cluster default/east";
const APPLY: &str = r#"
map="{apiVersion: v1, kind: ConfigMap, metadata: {name: $N}, data: {a: ours}}"
kraken apply -f - <<< "{kind: application, name: $N, cfg: {manifest: [$map]}}"
kraken wait -k application default/$N"#;
const APPLY_PEER: &str = r#"./west apply --server-side -f - <<< "---
{apiVersion: v1, kind: ConfigMap, metadata: {name: $N}, data: {a: ours}}""#;
const REPAIR: &str = r#"map="./east-http api/v1/namespaces/default/configmaps/$N"
$map -X PATCH -d '{"data": {"a": "theirs"}}'
while [[ $($map) = *theirs* ]]; do :; done"#;
/// Members that start nothing, as pods without a kubelet.
const GROW: &str = r#"kraken apply -f - <<< "{kind: group, name: $N, cfg: {size: 1000,
  template: {kind: group, cfg: {size: 0, template: {kind: task, cfg: {command: sleep}}}}}}"
until [[ $(kraken get group @group=$N -o name | wc -l) = 1000 ]]; do sleep 0.02; done"#;
const GROW_PEER: &str = r#"./west create --validate=false -f - <<< "---
{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: $N}, spec: {replicas: 1000,
  selector: {matchLabels: {a: $N}},
  template: {metadata: {labels: {a: $N}}, spec: {containers: [{name: a, image: a}]}}}}"
./west wait rs/$N --for 'jsonpath={.status.replicas}=1000' --timeout 2m"#;
const CLUSTERS_MANY: &str = r#"for name in $(seq -f c%g $CLUSTERS); do
  sed "s/user: c}/user: c, namespace: $name}/" east.yaml | kraken secret set $name >&2
  echo "--- {kind: cluster, name: $name, labels: {a: idle, is: $name}, cfg: {secret: $name}}"
done > idle.yaml
kraken apply -f idle.yaml
kraken wait -k cluster @a=idle --timeout 2m"#;
const APPLICATION_EACH: &str = r#"seq -f $'---\n{apiVersion: v1, kind: Namespace,
  metadata: {name: c%g}}' $CLUSTERS | ./east create --validate=false -f -
for name in $(seq -f c%g $CLUSTERS); do
  echo "--- {kind: application, name: $name, labels: {a: idle}, cfg: {
    constraints: {labels: [is=$name]},
    manifest: [{apiVersion: v1, kind: ConfigMap, metadata: {name: $name}}]}}"
done | kraken apply -f -
kraken wait -k application @a=idle --timeout 4m"#;
const VERSIONS: &str = "./east get cm -l kraken/placement \
                        -o jsonpath='{.items[*].metadata.resourceVersion}'";

/// Measures groups and applications beside the Kubernetes in KRAKEN_KUBE
#[derive(Parser)]
struct Args {
    /// One object a line
    #[arg(long)]
    json: bool,
    /// Only the memory of idle clusters
    #[arg(long)]
    idle: bool,
    /// Cargo says so.
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    told::tell("kube", args.json, async |take| {
        let programs = kube::programs()?.context("set KRAKEN_KUBE; see CONTRIBUTING.md")?;
        let shape = Shape::of(3, 0).measured();
        let cluster = TestCluster::start(env!("CARGO_BIN_EXE_kraken"), &shape).await?;
        cluster.require_security().await?;
        let (mut kube, shell) = (Kube::start(&programs, &cluster).await?, cluster.shell()?);
        shell.run(SETUP).await?;
        if !args.idle {
            let [ours, peer, repair] = by_turns(&shell, [APPLY, APPLY_PEER, REPAIR]).await?;
            take(vec![Figure::of("kube.apply", "s", Some(0.3), ours).beside("kubectl", peer)]);
            take(vec![Figure::of("kube.repair", "s", Some(0.5), repair)]);
            take(vec![outage(&shell, &mut kube).await?]);
            let [ours, peer] = by_turns(&shell, [GROW, GROW_PEER]).await?;
            take(vec![Figure::of("kube.grow.1k", "s", Some(0.5), ours).beside("replicaset", peer)]);
        }
        take(idle(&shell, &cluster).await?);
        drop(kube);
        cluster.pass()
    })
}

/// The seconds that each script takes, with another name in each run.
async fn by_turns<const N: usize>(shell: &Shell, scripts: [&str; N]) -> Result<[Vec<f64>; N]> {
    let mut seconds = [const { Vec::new() }; N];
    for run in 0..RUNS {
        for (script, seconds) in scripts.iter().zip(&mut seconds) {
            let since = Instant::now();
            shell.with("N", format!("a{run}")).run(script).await?;
            seconds.push(since.elapsed().as_secs_f64());
        }
    }
    Ok(seconds)
}

async fn outage(shell: &Shell, kube: &mut Kube) -> Result<Figure> {
    let before = shell.run(VERSIONS).await?;
    kube.east().kill9()?;
    sleep(OUTAGE).await;
    shell.says("kraken why -k application default/a0", "UNKNOWN on default/east").await?;
    kube.east().start()?;
    by_turns(shell, ["kraken wait -k application default/$N --timeout 2m"]).await?;
    let after = shell.run(VERSIONS).await?;
    let touched = before.split(' ').filter(|version| after.split(' ').all(|it| it != *version));
    Ok(Figure::count("kube.outage.touched", touched.count()))
}

/// Memory of all members for a cluster: the same server under many names, each with a namespace
/// and a connection of its own. Then what an application on each adds, with its watch.
async fn idle(shell: &Shell, cluster: &TestCluster) -> Result<Vec<Figure>> {
    let kib = async || -> Result<f64> {
        sleep(SETTLE).await;
        let each = ["m1", "m2", "m3"].map(|member| cluster.job(member)?.process()?.memory());
        Ok(u32::try_from(each.into_iter().sum::<Result<u64>>()? >> 10)?.into())
    };
    let (shell, before) = (shell.with("CLUSTERS", CLUSTERS.to_string()), kib().await?);
    shell.run(CLUSTERS_MANY).await?;
    let empty = kib().await?;
    shell.run(APPLICATION_EACH).await?;
    let each = |more: f64| [more * 1_024.0 / f64::from(CLUSTERS)];
    Ok(vec![
        Figure::of("kube.idle.memory", "bytes", Some(65_536.0), each(empty - before)),
        Figure::of("kube.idle.application", "bytes", None, each(kib().await? - empty)),
    ])
}
