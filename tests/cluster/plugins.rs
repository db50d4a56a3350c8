//! A binary with a tracker, a power driver and a provider of its own: `examples/plugins.rs`.

use std::path::Path;

use anyhow::Result;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    needs,
};

use crate::KRAKEN;

#[tokio::test(flavor = "multi_thread")]
async fn plugins_act_on_what_users_declare() -> Result<()> {
    let program = Path::new(KRAKEN).with_file_name("examples/plugins");
    if !needs("cargo build --example plugins", program.is_file())? {
        return Ok(());
    }
    let cluster = TestCluster::start(&program.to_string_lossy(), &Shape::of(1, 1)).await?;
    let shell = cluster.shell()?;

    shell.run("plugins set n1 display=hello; plugins wait n1").await?;
    shell.says("cat n1/data/modules/display/panel", "hello").await?;

    shell.run("mkdir cloud; echo off > c1.outlet").await?;
    let node = "{kind: node, name: c1, \
                cfg: {physState: POWER_ON, power: {driver: outlets, address: $PWD}}}";
    shell.run(&format!("plugins apply -f - <<< \"{node}\"; plugins wait c1")).await?;
    shell.says("cat c1.outlet", "on").await?;
    shell.fails("plugins set c1 power/driver=outlet", "outlets").await?;

    for object in [
        "{kind: provider, name: east, cfg: {module: cloud, command: [$PWD/cloud], via: n1}}",
        "{kind: machine, name: web, cfg: {provider: east}}",
    ] {
        shell.run(&format!("plugins apply -f - <<< \"{object}\"")).await?;
    }
    shell.run("plugins wait -k machine default/web").await?;
    assert_eq!(shell.run("ls cloud | wc -l").await?, "1");
    shell.run("plugins delete -k machine default/web").await?;
    shell.soon("ls cloud | wc -l", "0").await?;
    cluster.pass()
}
