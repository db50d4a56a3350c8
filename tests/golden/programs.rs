//! What the author of a module is told, also of each mistake.

use std::fs;

use anyhow::Result;
use kraken_testkit::{needs, tool};

use crate::{
    quorum::{Server, Stage},
    transcript::Book,
};

/// A module for hpc/kraken that switches machines, in the form that its README describes.
const OLD_POWER: &str = r"
package_url: example.org/site/modules/power
with_polling: true
with_config: true
discoveries: [/RunState]
mutations:
  Discover:
    mutates: { /PhysState: { from: PHYS_UNKNOWN, to: POWER_OFF } }
    requires: { /Platform: pdu }
    timeout: 10s
    fail_to: { url: /PhysState, value: PHYS_ERROR }
  PowerON:
    mutates: { /PhysState: { from: POWER_OFF, to: POWER_ON } }
    requires: { /Platform: pdu }
    excludes: { type.googleapis.com/PDU.Outlet/Fuse: BLOWN }
    context: CHILD
    timeout: 1m30s
    fail_to: { url: /PhysState, value: PHYS_ERROR }
";

#[tokio::test(flavor = "multi_thread")]
async fn a_program_is_made_checked_tested_and_added() -> Result<()> {
    if !needs("python3", tool::has("python3"))? {
        return Ok(());
    }
    let stage = Stage::set()?;
    let server = Server::start("a", stage.folder.path()).await?;
    let (cli, page, at) =
        (&server.cli, "programs", |name: &str| stage.folder.path().join("a").join(name));
    let mut book = Book::new(stage.steady.clone());
    cli.run(&["cluster", "init"]).await?;
    server.sees(1).await?;
    for line in [
        "module new t --lang python",
        "module check t",
        "module test t",
        "extension new site",
        "module check site.yaml",
    ] {
        book.ends(cli, page, line, 0).await?;
    }
    book.ends(cli, page, "module add t", 0).await?;
    cli.run(&["wait", "a"]).await?;
    for line in ["module logs t", "module list", "module remove t"] {
        book.ends(cli, page, line, 0).await?;
    }
    let manifest = fs::read_to_string(at("t/module.yaml"))?;
    for (right, wrong) in [
        ("version: 1.0.0", ""),
        ("default: 19", "default: cosy"),
        ("memoryMiB", "memoryMB"),
        ("./main.py", "./mian.py"),
        ("./main.py", "./sensor"),
        ("  run:", "  url: https://example.org/t.tgz\n  run:"),
        ("  run:", "  listens: 67\n  run:"),
        ("  run:", "  batch: 257\n  run:"),
        ("  run:", "  files: ../site.yaml\n  run:"),
        ("config:", "reach: { owns: node }\nconfig:"),
    ] {
        fs::write(at("t/module.yaml"), manifest.replace(right, wrong))?;
        book.ends(cli, page, "module test t", 1).await?;
    }

    fs::write(at("old.yaml"), OLD_POWER)?;
    fs::write(at("new.yaml"), book.ends(cli, page, "module convert old.yaml", 0).await?.out)?;
    book.ends(cli, page, "module check new.yaml", 0).await?;
    fs::write(at("old.yaml"), "package_url: example.org/fan\nname: Fan\ncustom_types: [Rpm]\n")?;
    book.ends(cli, page, "module convert old.yaml", 1).await?;
    book.close()
}
