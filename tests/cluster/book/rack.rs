//! What the pages about machines have an operator type for a rack. One member, and no machine.

use std::fs;

use anyhow::{Context as _, Result};
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    needs, tool,
};

use super::{block, text};
use crate::{KRAKEN, machines::kernel};

/// Forty scouts have reported, the last one from the first port.
const DISCOVERED: &str = r#"for n in {1..40}; do
  printf -- '--- {kind: discovery, name: 52-54-00-00-01-%02x, ' $n
  echo "cfg: {inventory: {image: demo-1, serial: s$n, switch: sw1, port: Eth1/$((41 - n))}}}"
done | kraken apply -f -"#;

#[tokio::test(flavor = "multi_thread")]
async fn images_are_added_and_a_rack_is_described() -> Result<()> {
    let has_tools = ["busybox", "mksquashfs"].into_iter().all(tool::has);
    if !needs("busybox-static, squashfs-tools and a kernel", has_tools && kernel().is_some())? {
        return Ok(());
    }
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let shell = cluster.shell()?.with("KERNEL", kernel().context("there is one")?);
    let with_kernel = |block: String| block.replace("image add", "image add --kernel $KERNEL");
    // `.ci/run` has installed the packages.
    let first = with_kernel(block("machines", "image add demo")?).replace("apt-get", ":");
    shell.says(&first, "demo-1 is added").await?;

    let page = text("docs/machines.md")?;
    let described = page.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next());
    fs::write(cluster.folder().join("c1.yaml"), described.context("the page describes c1")?)?;
    shell.says(&block("machines", "apply -f c1.yaml")?, "c1").await?;
    shell
        .run("kraken label c1 rack=r1; echo hello > index.html; tar cf web.tar index.html")
        .await?;
    shell.says(&with_kernel(block("images", "image add web")?), "web-1 is added").await?;
    shell.says("kraken get nodes c1 -o yaml", "image: web-1").await?;

    shell.run(&format!("kraken delete c1 --force\n{DISCOVERED}")).await?;
    shell.run(&block("discovery", "--sort port")?).await?;
    for expected in ["52:54:00:00:01:01", "10.1.0.140", "driver: ipmi"] {
        shell.says("kraken get nodes c40 -o yaml", expected).await?;
    }
    shell.says(&block("troubleshooting", "debug bundle")?, "review it").await?;
    cluster.pass()
}
