//! The commands for a site in a folder.

use std::fs;

use anyhow::Result;

use crate::{
    quorum::{Server, Stage},
    transcript::Book,
};

const SITE: &str = r#"kind: profile
name: base
cfg:
  node:
    vars: { site: Lab }
    files:
      motd: { template: "Welcome to {{ vars.site }}\nThis is {{ node.name }}\n" }
    services:
      web: { command: sh, args: [-c, "echo listening; touch ready; exec sleep 999"], ready: { exec: [test, -e, ready] } }
---
kind: policy
name: careful
cfg: { scope: all }
"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_site_is_validated_rolled_out_and_inspected() -> Result<()> {
    let stage = Stage::set()?;
    let server = Server::start_with("a", stage.folder.path(), "").await?;
    fs::write(stage.folder.path().join("a/site.yaml"), SITE)?;
    fs::write(stage.folder.path().join("a/next.yaml"), SITE.replace("Lab", "Campus"))?;
    fs::write(stage.folder.path().join("a/broken.yaml"), SITE.replace("name }}", "name"))?;
    let (cli, mut book) = (&server.cli, Book::new(stage.steady.clone()));
    cli.run(&["cluster", "init"]).await?;
    server.sees(1).await?;
    // Transcripts mask only revisions of two digits after --expect.
    for label in ["rack=r1", "row=a", "room=b"] {
        cli.run(&["label", "a", label]).await?;
    }
    for (line, code) in [
        ("validate site.yaml", 0),
        ("validate broken.yaml", 1),
        ("rollout status", 1),
        ("apply -f site.yaml", 0),
    ] {
        book.ends(cli, "site", line, code).await?;
    }
    cli.run(&["wait", "a"]).await?;
    for (line, code) in [
        ("rollout status --wait", 0),
        ("render a files/motd", 0),
        ("render a files/none", 1),
        ("render node a files/motd", 0),
        ("drift --exit-code", 0),
        ("resource saved a files/none", 1),
        ("logs a web", 0),
        ("logs -l rack=r1 web", 0),
        ("logs -l rack=r2 web", 1),
        ("logs a,b web", 2),
        ("run a -- echo hello", 0),
        ("run a -- false", 1),
        ("rollout pause", 0),
        ("plan -f next.yaml --exit-code", 5),
        ("apply -f next.yaml", 0),
        ("rollout status", 0),
        ("rollout resume", 0),
        ("rollout status --wait", 0),
        ("rollout undo --plan", 0),
    ] {
        book.ends(cli, "site", line, code).await?;
    }
    let old = stage.folder.path().join("old");
    fs::write(&old, "by hand\n")?;
    let path = format!("files/old/path={}", old.display());
    cli.run(&["set", "a", &path, "files/old/state=PRESENT", "files/old/content=ours"]).await?;
    cli.run(&["wait", "a"]).await?;
    book.ends(cli, "site", "resource saved a files/old 1", 0).await?;
    book.close()
}
