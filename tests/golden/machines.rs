//! What people are told of discovered machines, reboots and consoles. One server and no machine.

use std::{fs, time::Duration};

use anyhow::Result;
use kraken_testkit::wait_until;

use crate::{
    quorum::{Server, Stage},
    transcript::Book,
};

const PAGE: &str = "machines";
const DISCOVERED: &str = "\
kind: discovery
name: 52-54-00-00-00-0a
cfg:
  ip: { ip: 10.1.9.7, subnet: 255.255.0.0 }
  inventory:
    { image: demo-1, serial: CZ01, switch: sw1, port: Eth1/10, bmc: 10.2.0.10, cpus: 64,
      memoryBytes: 274877906944, disks: [sda 960197124096 MZ7L3960] }
---
kind: discovery
name: 52-54-00-00-00-0b
cfg:
  inventory: { image: demo-1, serial: CZ02, switch: sw1, port: Eth1/9 }
---
kind: discovery
name: 02-00-00-00-00-0c
";

#[tokio::test(flavor = "multi_thread")]
async fn machines_become_nodes() -> Result<()> {
    let stage = Stage::set()?;
    let machines = stage.folder.path().join("qemu");
    fs::create_dir_all(machines.join("c1"))?;
    fs::write(machines.join("c1/console"), "\x1b[2JSeaBIOS\r\nKernel panic\r\n")?;
    let config = format!("[modules.power.qemu]\nfolder = \"{}\"\n", machines.display());
    let server = Server::start_with("a", stage.folder.path(), &config).await?;
    server.cli.run(&["cluster", "init"]).await?;
    fs::write(stage.folder.path().join("a/discovered.yaml"), DISCOVERED)?;
    wait_until("the member is a node", Duration::from_mins(1), async || {
        server.cli.run(&["discoveries"]).await?;
        server.edge.node("a").await
    })
    .await?;
    let mut book = Book::new(stage.steady.clone());
    for (line, code) in [
        ("discoveries", 0),
        ("apply -f discovered.yaml", 0),
        ("discoveries", 0),
        ("accept 53-* --as c1", 1),
        ("accept 52-54-* --as c1", 1),
        ("accept * --as c[1-3] --sort port", 1),
        ("accept 02:00:00:00:00:0C --as c3", 1),
        ("accept 02:00:00:00:00:0C --as c3 --image demo-9", 1),
        ("accept 52-54-* --as c[1-2] --ip 10.1.0.254/24", 2),
        ("accept 52-54-* --as a,c2", 4),
        ("accept 52-54-* --as c[1-2] --plan", 0),
        ("accept 52-54-* --as c[1-2] --sort port --ip 10.1.0.101/16", 0),
        ("discoveries -o name", 0),
        ("get nodes @switch=sw1 -o name", 0),
        ("reboot c[1-2]", 1),
        ("set c1 power/driver=command physState=POWER_ON", 0),
        ("reboot c1", 0),
        ("console c1", 0),
        ("console node c1", 0),
        ("console c2", 1),
        ("console -l switch=sw1", 2),
    ] {
        book.ends(&server.cli, PAGE, line, code).await?;
    }
    book.close()
}
