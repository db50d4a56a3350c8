//! The quickstarts of Krake, Kadende and hpc/kraken, with Krake itself, its client, Kubernetes,
//! Infrastructure Manager, moto and InfluxDB. The steps are functions of the scripts beside this.

use std::path::Path;

use anyhow::{Context as _, Result};
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    is_root,
    job::Job,
    kube::{self, Kube},
    needs, ports,
    shell::Shell,
    tool,
};

use crate::{KRAKEN, groups::Fleet};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const TOOLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/predecessors");

fn has_tool(name: &str) -> Result<bool> {
    needs(format!("target/predecessors/{name} from .ci/run"), Path::new(TOOLS).join(name).is_dir())
}

/// Runs functions of a script one after the other, each with three free ports.
async fn steps(shell: &Shell, script: &str, functions: &[&str]) -> Result<()> {
    for function in functions {
        let mut shell = shell.with("ROOT", ROOT).with("TOOLS", TOOLS);
        for name in ["PORT1", "PORT2", "PORT3"] {
            shell = shell.with(name, ports::free()?.port().to_string());
        }
        shell
            .run(&format!("bash \"$ROOT/tests/cluster/predecessors/{script}.sh\" {function}"))
            .await?;
    }
    Ok(())
}

async fn kill_leader(cluster: &mut TestCluster) -> Result<()> {
    let leader = cluster.leader().await?;
    cluster.kill9(&leader)?;
    cluster.leader().await?;
    cluster.start_node(&leader).map(drop)
}

fn with_clouds(members: usize) -> Shape {
    Shape {
        more: format!("[modules.machines]\npython = \"{TOOLS}/cloud/bin/python\"\n"),
        ..Shape::of(members, 0)
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long predecessors"]
async fn krakes_client_runs_its_quickstart_and_a_running_krake_is_taken_over() -> Result<()> {
    let Some(programs) = kube::programs()? else { return Ok(()) };
    if !has_tool("krake")? || !has_tool("im")? {
        return Ok(());
    }
    let (listen, mut shape) = (ports::free()?, with_clouds(1));
    shape.more.push_str(&["[krake]\nlisten = \"", &listen.to_string(), "\"\n"].concat());
    let fleet = Fleet::start(&shape).await?;
    fleet.cluster.require_security().await?;
    let kube = Kube::start(&programs, &fleet.cluster).await?;
    let shell = fleet.shell.with("KRAKE", listen.to_string()).with("TOKEN", kube::TOKEN);
    steps(
        &shell,
        "krake",
        &[
            "take_over",
            "same_transcript",
            "metrics",
            "infrastructure",
            "roles",
            "hooks",
            "no_token_leaks",
        ],
    )
    .await?;
    drop(kube);
    fleet.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn krakes_api_does_not_delete_a_protected_application() -> Result<()> {
    let listen = ports::free()?;
    let shape = Shape { more: format!("[krake]\nlisten = \"{listen}\"\n"), ..Shape::of(1, 0) };
    let cluster = TestCluster::start(KRAKEN, &shape).await?;
    cluster.require_security().await?;
    let shell = cluster.shell()?;
    let application = "{kind: application, name: shop, labels: {protect: 'true'}, \
        cfg: {tasks: {web: {command: sleep, args: ['600']}}}}";
    shell.run(&format!("echo \"{application}\" | kraken apply -f -")).await?;
    let token = shell.run("kraken token create --for program --role admin").await?;
    let delete = format!(
        "curl -sS -X DELETE -H 'Authorization: Bearer {token}' \
         https://{listen}/kubernetes/namespaces/default/applications/shop"
    );
    shell.says(&delete, "has the label protect=true").await?;
    shell.run(&format!("kraken label application/default/shop protect-; {delete}")).await?;
    shell.run("kraken wait -k application default/shop --for deleted --timeout 2m").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long predecessors"]
async fn clusters_are_registered_created_and_deleted_while_leaders_die() -> Result<()> {
    let Some(programs) = kube::programs()? else { return Ok(()) };
    if !has_tool("im")? {
        return Ok(());
    }
    let mut shape = with_clouds(3);
    shape.more.push_str("[modules.kubernetes]\nexec = [[\"cat\", \"*\"]]\n");
    let Fleet { mut cluster, shell } = Fleet::start(&shape).await?;
    cluster.require_security().await?;
    let (kube, shell) = (Kube::start(&programs, &cluster).await?, shell.with("TOKEN", kube::TOKEN));
    steps(&shell, "kube", &["register", "files"]).await?;
    for step in ["begin_move", "await_successor", "await_removal"] {
        steps(&shell, "kube", &[step]).await?;
        kill_leader(&mut cluster).await?;
    }
    steps(&shell, "kube", &["finish_move", "create_cluster"]).await?;
    drop(kube);
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long predecessors"]
async fn an_imported_group_on_ec2_replaces_an_instance_once_while_the_leader_dies() -> Result<()> {
    if !has_tool("cloud")? || !needs("root", is_root())? {
        return Ok(());
    }
    let Fleet { mut cluster, shell } = Fleet::start(&with_clouds(3)).await?;
    cluster.require_security().await?;
    let (ec2, script) = (ports::free()?, format!("{ROOT}/tests/cluster/predecessors/ec2.py"));
    let mut moto = Job::new("moto", format!("{TOOLS}/cloud/bin/python"), cluster.folder())
        .args([script, ec2.port().to_string()]);
    moto.start()?;
    let shell = shell.with("EC2", format!("http://{ec2}"));
    steps(&shell, "kadende", &["quickstart", "terminate_one"]).await?;
    kill_leader(&mut cluster).await?;
    steps(&shell, "kadende", &["replaced_once", "join"]).await?;
    drop(moto);
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_clouds_work_with_the_responses_that_libcloud_has_recorded() -> Result<()> {
    if !has_tool("cloud")? {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    steps(&Shell::new(KRAKEN.as_ref(), folder.path())?, "kadende", &["recorded_clouds"]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long predecessors"]
async fn metrics_come_from_influxdb_and_ksqldb_by_the_example_commands() -> Result<()> {
    if !has_tool("influxdb")? {
        return Ok(());
    }
    let fleet = Fleet::start(&Shape::of(1, 0)).await?;
    steps(&fleet.shell, "metrics", &["influxdb", "ksqldb"]).await?;
    fleet.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_generators_of_hpc_kraken_produce_builds_and_runs() -> Result<()> {
    if !needs("rustc and cargo", tool::has("rustc") && tool::has("cargo"))? {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let shell = Shell::new(KRAKEN.as_ref(), folder.path())?
        .with("BUILD", Path::new(KRAKEN).with_file_name("build"));
    steps(&shell, "generators", &["quickstart"]).await?;
    let program = folder.path().join("tester/kraken");
    let cluster =
        TestCluster::start(program.to_str().context("the path")?, &Shape::of(1, 1)).await?;
    steps(&cluster.shell()?, "generators", &["converge"]).await?;
    cluster.pass()
}
