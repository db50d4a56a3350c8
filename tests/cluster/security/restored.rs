//! Credentials that a restore brings back count only after an admin has confirmed it.

use anyhow::Result;
use kraken_testkit::cluster::Shape;

use super::{required, user};
use crate::epochs::restore;

const DISABLED: &str = "kraken cluster confirm";

#[tokio::test(flavor = "multi_thread")]
async fn restored_tokens_and_logins_are_disabled_until_root_confirms() -> Result<()> {
    let (mut cluster, root) = required(&Shape::of(1, 0)).await?;
    let server = cluster.url("m1")?.replace("http:", "https:");
    let ca = cluster.folder().join("ca.pem");
    let program = async |name: &str, role: &str| -> Result<_> {
        let create = format!("kraken token create --for program --name {name} --role {role}");
        let shell = root.of(name).with("KRAKEN_TOKEN", root.run(&create).await?);
        Ok(shell.with("KRAKEN_SERVER", &server).with("KRAKEN_CA", &ca))
    };
    let (kept, leaked) = (program("kept", "admin").await?, program("leaked", "admin").await?);
    let ann = user(&root, "ann", "admin").await?;
    root.run("kraken token create --for user --user bob > bob.token").await?;
    root.run("kraken ca show > ca.pem; kraken ca recovery-key > key").await?;
    let log_in = "curl -fs --cacert ca.pem -c jar $(kraken login --browser)";
    let browse = "curl -s --cacert ca.pem -b jar https://$HTTP/v1/nodes";
    root.says(&format!("{log_in}; {browse}"), r#""m1""#).await?;
    root.run("kraken cluster snapshot save backup; kraken token delete leaked").await?;

    restore(&mut cluster).await?;
    root.soon("kraken ca recover < key", "").await?;
    // Load balancers have no credential.
    root.soon("curl -fsS --cacert ca.pem https://$HTTP/readyz", "leader").await?;
    let operator = program("new", "operator").await?;
    operator.soon("kraken get nodes", "m1").await?;
    operator.fails("kraken cluster confirm --yes", "may not").await?;
    // A thaw does not enable them.
    root.run("kraken thaw --all").await?;
    for shell in [&kept, &leaked, &ann] {
        shell.fails("kraken get nodes", DISABLED).await?;
    }
    kept.fails("kraken cluster confirm --yes", DISABLED).await?;
    root.of("bob").fails("kraken login < bob.token", "the token is disabled").await?;
    for listed in ["token leaked: role admin", "enrols a user", "user ann: key", "binding ann"] {
        root.says("kraken cluster confirm --plan", listed).await?;
    }

    root.run("kraken token delete leaked; kraken cluster confirm --yes").await?;
    kept.says("kraken get nodes", "m1").await?;
    ann.says("kraken get nodes", "m1").await?;
    root.of("bob").says("kraken login < bob.token", "logged in").await?;
    leaked.fails("kraken get nodes", "revoked").await?;
    // It may have been logged out after the backup.
    root.says(browse, "log in again").await?;
    root.says(&format!("{log_in}; {browse}"), r#""m1""#).await?;
    cluster.pass()
}
