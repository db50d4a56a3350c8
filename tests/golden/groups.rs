//! What people are told of groups, also of their mistakes.

use std::fs;

use anyhow::Result;

use crate::{
    quorum::{Server, Stage},
    transcript::Book,
};

const WEB: &str = "kind: group\nname: web\ncfg:\n  size: 2\n  template:\n    \
    kind: task\n    cfg: {command: sleep}\n";
const POOL: &str = "{kind: provider, name: p, cfg: {module: command, command: ['false']}}\n---\n\
    {kind: group, name: pool, cfg: {template: {kind: machine, cfg: {provider: p}}}}";

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_planned_refused_and_given_a_machine() -> Result<()> {
    let stage = Stage::set()?;
    let server = Server::start("a", stage.folder.path()).await?;
    let (cli, file, mut book) =
        (&server.cli, stage.folder.path().join("a/web.yaml"), Book::new(stage.steady.clone()));
    cli.run(&["cluster", "init"]).await?;
    server.sees(1).await?;
    for (right, wrong) in [
        ("command", "comand"),
        ("sleep", ""),
        ("sleep", "1.10"),
        ("task", "tasks"),
        ("size: 2", "suspend: [healing]"),
    ] {
        fs::write(&file, WEB.replace(right, wrong))?;
        book.ends(cli, "groups", "apply -f web.yaml", 1).await?;
    }
    server.edge.apply(POOL).await?;
    cli.run(&["wait", "-k", "group", "default/pool"]).await?;
    for (line, code) in [
        ("why -k group default/pool", 0),
        ("set group/default/pool size=2 --plan", 0),
        ("adopt default/pool --resource i-7", 0),
        ("adopt default/loop --resource i-7", 1),
    ] {
        book.ends(cli, "groups", line, code).await?;
    }
    book.close()
}
