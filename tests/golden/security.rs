//! What people are told of logins, roles, tokens and keys.

use std::time::Duration;

use anyhow::Result;
use kraken_testkit::{cli::Cli, wait_until};

use crate::{
    KRAKEN,
    quorum::{Server, Stage},
    transcript::Book,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_team_gets_its_roles() -> Result<()> {
    let stage = Stage::set()?;
    let server = Server::start("a", stage.folder.path()).await?;
    let owner = &server.cli;
    owner.run(&["cluster", "init"]).await?;
    let require = async || owner.run(&["security", "require"]).await;
    wait_until("security is required", Duration::from_mins(1), require).await?;
    let token = owner
        .run(&["token", "create", "--for", "user", "--user", "ann", "--name", "first"])
        .await?;
    let home = format!("XDG_CONFIG_HOME={}", stage.folder.path().join("ann").display());
    let input = ["env", &home, "sh", "-c", r#"echo "$0" | "$@""#, token.trim()];
    let servers: Vec<String> =
        server.edge.client().servers().iter().map(ToString::to_string).collect();
    let ann = &Cli::new(KRAKEN, &servers).through(&input);
    let mut book = Book::new(stage.steady.clone());
    for (who, line) in [
        (owner, "role set web --verbs read,seal --secrets web.*"),
        (owner, "role set web --verbs seal --secrets web.*"),
        (owner, "role set admin --verbs read"),
        (owner, "role list"),
        (owner, "binding set web ann --role web"),
        (owner, "binding set web user/ann --role wbe"),
        (owner, "binding set web user/ann --role web"),
        (owner, "binding list"),
        (owner, "issuer set corp --url http://id.example --client-id kraken"),
        (owner, "issuer list"),
        (owner, "token create --for program --nodes n1"),
        (owner, "login"),
        (ann, "login"),
        (ann, "whoami"),
        (ann, "can update node/a"),
        (ann, "can seal web.db"),
        (ann, "secret set web.db"),
        (ann, "secret set db"),
        (ann, "secret list"),
        (ann, "token list"),
        (ann, "security status"),
        (ann, "logout"),
        (owner, "audit --by user/ann"),
        (owner, "user revoke ann"),
        (owner, "node keys"),
        (owner, "node revoke a"),
        (owner, "security disable"),
        (owner, "security status"),
        (owner, "ca rotate"),
    ] {
        book.run(who, "security", line).await?;
    }
    book.close()
}
