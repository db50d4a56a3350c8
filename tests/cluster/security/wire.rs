//! What each port takes, and from whom.

use anyhow::Result;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    is_root, needs,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::{BOUND, NOBODY, has_clients, required, start_enabled, user};
use crate::KRAKEN;

#[tokio::test(flavor = "multi_thread")]
async fn ports_speak_tls_13_and_want_a_key_that_fits() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let (cluster, shell) = required(&Shape::of(1, 1)).await?;
    let leaf = "-cert n1/data/identity/certificate.pem -key n1/data/identity/key.pem";
    let foreign = "-cert own.pem -key own.key";
    shell.run(SELF_SIGNED).await?;
    for (to, expected) in [
        ("$SYNC -alpn kraken-sync/1", "alert certificate required"),
        ("$RAFT -alpn kraken-raft/1", "alert certificate required"),
        (&format!("$SYNC -alpn kraken-sync/1 {foreign}"), "SSL alert number"),
        (&format!("$RAFT -alpn kraken-raft/1 {leaf}"), "SSL alert number"),
        ("$SYNC -alpn h2", "no application protocol"),
        ("$HTTP -tls1_2", "alert protocol version"),
    ] {
        shell.fails(&format!("openssl s_client -quiet -connect {to}"), expected).await?;
    }
    let said = shell
        .run(
            "printf 'GET /healthz HTTP/1.0\\r\\n\\r\\n' | openssl s_client -ign_eof -connect $HTTP \
         -CAfile $CURL_CA_BUNDLE -x509_strict -verify_return_error -verify_ip 127.0.0.1",
        )
        .await?;
    assert!(
        said.contains("TLSv1.3") && said.contains("200 OK") && !said.contains("Session Ticket"),
        "{said}"
    );
    shell.says("openssl x509 -text -in n1/data/identity/certificate.pem", "/node/n1").await?;
    shell.says("stat -c %a n1/data/identity/key.pem m1/data/kraken.sock", "600 660").await?;
    let as_leaf = format!("curl -s {} https://$HTTP/v1/nodes", leaf.replace('-', "--"));
    shell.says(&as_leaf, "unauthenticated").await?;
    shell.says("curl -s https://$HTTP/v1/nodes", "unauthenticated").await?;
    shell.says("kraken --server unix:$PWD/m1/data/kraken.sock get nodes", "n1").await?;
    shell.says("curl -s $HTTP/metrics", "kraken_certificate_seconds_left 259").await?;
    cluster.pass()
}

const SELF_SIGNED: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
    -keyout own.key -out own.pem -subj /CN=n1 -addext subjectAltName=DNS:localhost";

#[tokio::test(flavor = "multi_thread")]
async fn a_public_certificate_is_shown_to_strangers_and_renewed_without_a_restart() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let mut cluster = TestCluster::prepare(KRAKEN, &Shape::of(1, 0))?;
    let shell = cluster.shell()?;
    shell.run(SELF_SIGNED).await?;
    let keys = r"certificate = '$PWD/own.pem'\nkey = '$PWD/own.key'";
    shell.run(&format!(r#"sed -i "/^.http/a {keys}" m1/kraken.toml"#)).await?;
    cluster.start_node("m1")?;
    cluster.require_security().await?;
    for _ in 0..2 {
        shell.run("curl -fsS --cacert own.pem https://localhost:${HTTP#*:}/healthz").await?;
        shell.run(SELF_SIGNED).await?;
    }
    user(&shell, "ann", "viewer").await?.run("kraken get nodes").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_stall_in_their_handshake_are_closed_and_others_are_served() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let (cluster, shell) = required(&Shape::of(1, 0)).await?;
    let (address, mut stalled) = (cluster.url("m1")?.replace("http://", ""), Vec::new());
    for _ in 0..2 * kraken_tls::HANDSHAKES_MAX {
        let mut stream = TcpStream::connect(&address).await?;
        stream.write_all(&[0x16, 3, 1, 1]).await?;
        stalled.push(stream);
    }
    shell.run("curl -fsS https://$HTTP/healthz").await?;
    for mut stream in stalled {
        timeout(BOUND, stream.read_to_end(&mut Vec::new())).await??;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_of_other_sites_cannot_use_a_browser_on_a_member() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let mut cluster = TestCluster::prepare(KRAKEN, &Shape::of(1, 0))?;
    start_enabled(&mut cluster).await?;
    let shell = cluster.shell()?;
    for (request, expected) in [
        ("-H 'Host: evil.example' $HTTP/v1/nodes", "421 Misdirected"),
        ("-H 'Host: evil.example' $HTTP/cfg/nodes", "wrong_host"),
        ("-H 'Origin: http://evil.example' -X POST $HTTP/v1/freeze", "foreign_origin"),
        ("-H 'Origin: http://evil.example' -d {} $HTTP/cfg/node", "foreign_origin"),
        ("-H 'Sec-Fetch-Site: cross-site' $HTTP/sme/freeze", "foreign_origin"),
        ("-H 'Origin: http://localhost' $HTTP/cfg/nodes", "allow-origin: http://localhost"),
        ("-H 'Host: short' -u proxy:password $HTTP/v1/nodes", "200 OK"),
        ("$HTTP/sme/frozen", "false"),
    ] {
        shell.says(&format!("curl -si {request}"), expected).await?;
    }
    let read = shell.run("curl -si -H 'Origin: http://evil.example' $HTTP/cfg/nodes").await?;
    assert!(!read.contains("allow-origin"), "{read}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_user_is_counted_and_then_needs_a_binding() -> Result<()> {
    if !has_clients()? || !needs("root, to be somebody else", is_root())? {
        return Ok(());
    }
    let mut cluster = TestCluster::prepare(KRAKEN, &Shape::of(1, 1))?;
    start_enabled(&mut cluster).await?;
    let (shell, list) = (cluster.shell()?, format!("{NOBODY} curl -s $HTTP/v1/nodes"));
    shell.says(&list, r#""n1""#).await?;
    shell
        .says(&format!("{NOBODY} curl -s -X POST $HTTP/v1/security/ca/recovery-key"), "forbidden")
        .await?;
    shell.fails("kraken security require", "m1 would refuse local/nobody").await?;
    shell.run("kraken security require --force").await?;
    shell.says(&list, r#""items":[]"#).await?;
    shell.says("curl -s -H 'Via: 1.1 proxy' $HTTP/v1/nodes", "unauthenticated").await?;
    shell.says("curl -s -H 'Authorization: Bearer x' $HTTP/v1/nodes", "unauthenticated").await?;

    // The kernel says uid 0 of a socket that was closed before it is accepted.
    cluster.pause("m1")?;
    let request = r"DELETE /v1/nodes/n1?force=true HTTP/1.1\r\nhost: localhost\r\n\r\n";
    shell
        .run(&format!(r#"{NOBODY} bash -c 'printf "{request}" > /dev/tcp/${{HTTP/://}}'"#))
        .await?;
    cluster.resume("m1")?;
    shell.run("kraken binding set guests local/nobody --role viewer").await?;
    shell.says(&list, r#""n1""#).await?;
    assert!(!shell.run("kraken audit").await?.contains("delete node/n1"));
    cluster.pass()
}
