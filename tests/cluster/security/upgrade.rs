//! The data of release d7cf694, on a network, comes to `required` while its clients write.

use anyhow::Result;
use kraken_http::client::Credentials;
use kraken_testkit::{
    edge::Edge,
    is_root, needs,
    process::Sweep,
    release::Release,
    writer::{Writers, registers},
};
use kraken_tls::web::Roots;

use super::{BOUND, has_clients};
use crate::KRAKEN;

const RELEASE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/releases/d7cf694");

/// Ends writers, of whom none may have gone without an answer, and looks for all that they wrote.
async fn settle(writers: Writers, edge: &Edge) -> Result<()> {
    writers.progress(20, BOUND).await?;
    assert_eq!(writers.lost(), 0);
    writers.stop().await?.check(&registers(edge, "linearizable").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_of_d7cf694_is_secured_without_a_failed_request() -> Result<()> {
    if !has_clients()? || !needs("root, to make network namespaces", is_root())? {
        return Ok(());
    }
    let place = tempfile::tempdir()?;
    let _sweep = Sweep::of(place.path());
    let mut cluster = Release::at(RELEASE).open(KRAKEN, place.path()).await?;
    let before = cluster.converged(&["n1"], BOUND).await?;
    let plain = Writers::start(2, |_| cluster.edge())?;
    for node in ["m1", "m2", "m3", "n1"] {
        plain.progress(20, BOUND).await?;
        cluster.terminate(node, kraken_testkit::PATIENCE).await?;
        cluster.start_node(node)?;
        cluster.ready().await?;
    }

    let socket = cluster.data("m1")?.join("kraken.sock");
    let remote = cluster.shell()?;
    let owner = remote.with("KRAKEN_SERVER", format!("unix:{}", socket.display()));
    remote.fails("kraken security enable", "admin").await?;
    for _ in 0..2 {
        owner.soon("kraken security disable || true; kraken security status", "mode: open").await?;
        plain.progress(20, BOUND).await?;
        owner.soon("kraken security enable", "").await?;
        owner.soon("kraken security status", "4 Active").await?;
        owner.soon("kraken security status", "plain: none").await?;
    }
    owner.says("kraken audit --by node/n1", "on trust in the network").await?;
    owner.fails("kraken security require", "would refuse anonymous").await?;
    settle(plain, &cluster.edge()?).await?;
    owner.run("kraken delete register[0-1] --force").await?;

    let mut credentials = Credentials::default();
    credentials.bearer = Some(owner.run("kraken token create --for program --role admin").await?);
    credentials.roots = Some(Roots::read(&cluster.data("m1")?.join("identity/ca.pem"))?);
    let edge = cluster.edge()?.with_tls(credentials)?;
    let secured = Writers::start(2, |_| Ok(edge.clone()))?;
    secured.progress(20, BOUND).await?;
    // The clients that have just moved are remembered for ten minutes.
    owner.run("kraken security require --force").await?;
    remote.says("curl -si $HTTP/v1/nodes", "426 Upgrade Required").await?;
    owner.fails("kraken security disable", "required").await?;
    settle(secured, &edge).await?;

    let after = edge.nodes().await?;
    for (name, node) in before {
        assert_eq!(
            (&after[&name].cfg, after[&name].revision),
            (&node.cfg, node.revision),
            "{name}"
        );
    }
    owner.run(r#"kraken set n1 execs/new/{state=DONE,apply='["id"]'}; kraken wait n1"#).await?;
    cluster.pass()
}
