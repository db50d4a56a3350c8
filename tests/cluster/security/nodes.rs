//! How nodes get a key, and how they lose it.

use std::fs;

use anyhow::Result;
use kraken_engine::model::security::Class;
use kraken_identity::token::JoinToken;
use kraken_testkit::{
    PATIENCE, clock,
    cluster::{Shape, TestCluster},
    job::Job,
    measured, needs,
};
use kraken_tls::{Options, Protocol, Tls};

use super::{BOUND, required};
use crate::KRAKEN;

/// Starts an agent beside those of the cluster, with the token in the file `token`.
fn agent(cluster: &TestCluster, name: &str, data: &str, labels: &str) -> Result<Job> {
    let (folder, parent) = (cluster.folder(), cluster.sync("m1")?);
    let (file, at) = (folder.join(format!("{data}.toml")), folder.display());
    fs::write(
        &file,
        format!(
            "[node]\nname = '{name}'\ndata = '{at}/{data}'\nlabels = {{ {labels} }}\n\
        [agent]\nparents = ['{parent}']\ntoken_file = '{at}/token'\n"
        ),
    )?;
    let mut job = Job::new(data, KRAKEN, folder)
        .args(["agent", "--exit-with-parent", "--config"])
        .args([file]);
    job.start()?;
    Ok(job)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_node_is_disconnected_also_behind_a_relay() -> Result<()> {
    let (cluster, shell) = required(&Shape { relays: 1, ..Shape::of(3, 2) }).await?;
    shell.says("kraken security status", "6 Active plain: none").await?;
    for node in ["n1", "r1"] {
        cluster.linked(&["n2"], "UP", BOUND).await?;
        shell.run(&format!("kraken node revoke {node}")).await?;
        let took = cluster.linked(&[node], "DOWN", PATIENCE).await?;
        measured(format!("{node} is off after its revocation"), took);
        shell.soon(&format!("cat {node}/{node}.err"), "revoked").await?;
    }
    shell.fails("kraken node revoke m2", "kraken cluster remove").await?;
    shell.run("kraken node reset n1,r1").await?;
    cluster.linked(&["r1", "n1", "n2"], "UP", BOUND).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_good_for_what_it_names_and_no_more() -> Result<()> {
    let (cluster, shell) = required(&Shape::of(1, 0)).await?;
    shell
        .run("kraken token create --for leaf --nodes 'c[1-2]' --labels rack=r1 --uses 1 > token")
        .await?;
    for (name, data, labels, expected) in [
        ("c3", "unnamed", "", "token_spent"),
        ("c1", "labelled", "team = 'db'", "team"),
        ("c1", "first", "", "attached"),
        ("c2", "second", "", "token_spent"),
    ] {
        let _agent = agent(&cluster, name, data, labels)?;
        shell.soon(&format!("cat {data}.err"), expected).await?;
    }
    shell.says("kraken get nodes @rack=r1", "c1").await?;
    shell.fails("grep -rF -e $(cut -d. -f3 token) m1", "").await?;

    let mut token: JoinToken = shell.run("kraken token create --for leaf").await?.parse()?;
    let right = token.to_string();
    token.ca = kraken_identity::fingerprint(b"another");
    fs::write(cluster.folder().join("token"), token.to_string())?;
    let _agent = agent(&cluster, "c4", "misled", "")?;
    shell.soon("cat misled.err", "wrong_ca").await?;
    fs::write(cluster.folder().join("token"), format!("\u{feff}{right}\r\n"))?;
    cluster.linked(&["c4"], "UP", BOUND).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn two_machines_never_share_a_name_or_a_key() -> Result<()> {
    let (cluster, shell) = required(&Shape::of(1, 1)).await?;
    shell.run("kraken token create --for leaf --nodes n1 > token; cp -a n1/data copy").await?;
    let copy = agent(&cluster, "n1", "copy", "")?;
    shell.soon("cat copy.err n1/n1.err", "identity_copied").await?;
    drop(copy);

    let _other = agent(&cluster, "n1", "other", "")?;
    shell.soon("cat other.err", "name_taken").await?;
    cluster.linked(&["n1"], "UP", BOUND).await?;
    shell
        .run("kraken node accept n1 --key $(kraken node keys | awk '/Duplicate/ { print $5 }')")
        .await?;
    shell.soon("cat other.err", "attached").await?;
    shell.soon("cat n1/n1.err", "name_taken").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn why_names_the_command_that_accepts_a_reinstalled_node() -> Result<()> {
    let (mut cluster, shell) = required(&Shape::of(1, 1)).await?;
    shell.run("kraken token create --for leaf --nodes n1 > token").await?;
    cluster.terminate("n1", BOUND).await?;
    let _reinstalled = agent(&cluster, "n1", "other", "")?;
    shell.soon("kraken why n1", "kraken node accept n1 --key").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_clock_and_no_expired_certificate_locks_a_node_out() -> Result<()> {
    const YEAR_S: i64 = 365 * 86_400;
    if !needs("libfaketime", clock::library().is_some())? {
        return Ok(());
    }
    let mut cluster = TestCluster::prepare(KRAKEN, &Shape::of(1, 3))?;
    cluster.set_clock("n1", -YEAR_S)?;
    cluster.set_clock("n2", YEAR_S)?;
    for node in ["m1", "n1", "n2", "n3"] {
        cluster.start_node(node)?;
    }
    cluster.ready().await?;
    cluster.require_security().await?;

    // A year passes for two of them, in which all certificates expire.
    let shell = cluster.shell()?;
    shell.run("cp n3/data/identity/certificate.pem expired.pem").await?;
    for node in ["m1", "n3"] {
        cluster.terminate(node, BOUND).await?;
        cluster.set_clock(node, YEAR_S)?;
        cluster.start_node(node)?;
    }
    shell.soon(r#"kraken set 'n[1-3]' execs/e/state=DONE execs/e/apply='["id"]'"#, "").await?;
    shell.run("kraken wait 'n[1-3]'").await?;
    shell.fails("cmp n3/data/identity/certificate.pem expired.pem", "differ").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_node_renews_its_certificate_after_twenty_days_and_keeps_its_key() -> Result<()> {
    if !needs("libfaketime", clock::library().is_some())? {
        return Ok(());
    }
    let mut cluster = TestCluster::prepare(KRAKEN, &Shape::of(1, 2))?;
    let clocks = [(cluster.clock_file("n1")?, "+21d"), (cluster.clock_file("n2")?, "+19d")];
    super::start_enabled(&mut cluster).await?;
    let shell = cluster.shell()?;
    shell.run("cp -a n1/data/identity old1; cp -a n2/data/identity old2").await?;
    clocks.iter().try_for_each(|(file, later)| fs::write(file, later))?;
    // It looks at the age every ten minutes, and whenever the mode changes.
    let looks = "kraken security disable; kraken security enable";
    shell
        .soon(&format!("{looks}; ! cmp n1/data/identity/certificate.pem old1/cert*"), "differ")
        .await?;
    shell.run("cmp n1/data/identity/key.pem old1/key.pem").await?;
    shell.run("cmp n2/data/identity/certificate.pem old2/cert*").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_cannot_pass_for_its_leaf() -> Result<()> {
    let (mut cluster, shell) = required(&Shape { relays: 1, ..Shape::of(1, 1) }).await?;
    shell.run("echo hush | kraken secret set db; kraken set n1 execs/e/secrets/PW=db").await?;
    cluster.kill9("n1")?;
    cluster.kill9("r1")?;
    let options = Options {
        folder: Some(cluster.data("r1")?.join("identity")),
        ..Options::new("r1", Class::Relay)
    };
    let (liar, member) = (Tls::open(options)?, cluster.sync("m1")?.to_string());
    drop(liar.dial(&member, Protocol::Sync, None).await?);
    let secret = liar.secret(&"db".parse()?).await.unwrap_err().to_string();
    assert!(secret.contains("nothing on r1 names the secret db"), "{secret}");
    assert!(liar.root_key(&member).await.unwrap_err().to_string().contains("only members"));
    shell.says("kraken audit --by node/r1", "refused: open secret db").await?;

    shell.run("mkdir liar; cp -a r1/data/identity liar/").await?;
    let _liar = agent(&cluster, "n1", "liar", "")?;
    // On a member's machine it may take the name once n1 is away, but only with a new key.
    shell.soon("cat liar.err", "attached").await?;
    shell.fails("cmp liar/identity/key.pem r1/data/identity/key.pem", "differ").await?;
    cluster.pass()
}
