//! Reaction times of three members, each with its target.

use std::{
    num::NonZero,
    time::{Duration, Instant},
};

use anyhow::Result;
use kraken::Figure;
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    wait_until,
};
use serde_json::json;
use tokio::{io::AsyncWriteExt as _, net::TcpStream};

/// The rows, with their targets in seconds.
const ROWS: [(&str, f64); 6] = [
    ("stuck_watcher", 2.0),
    ("stalled_handshakes", 1.0),
    ("agent_lost", 6.0),
    ("revoked", 1.0),
    ("leader_stopped", 3.0),
    ("leader_killed", 2.0),
];
/// Writes of 32 KiB that fill the socket buffers of a watcher that does not read.
const WRITES: usize = 300;

/// Measures how soon members react
#[derive(Debug, clap::Parser)]
pub(crate) struct Args {
    /// Print one JSON object for each row
    #[arg(long)]
    pub(crate) json: bool,
    /// How many clusters to measure
    #[arg(long, default_value = "5")]
    runs: NonZero<usize>,
    /// Passed by cargo
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

pub(crate) async fn measure(args: &Args, program: &str) -> Result<Vec<Figure>> {
    let mut runs = Vec::new();
    for _ in 0..args.runs.get() {
        runs.push(run(program).await?);
    }
    let figure = |(row, (name, target)): (usize, (&str, f64))| {
        Figure::of(
            format!("reaction.{name}"),
            "s",
            Some(target),
            runs.iter().map(|run| run[row].as_secs_f64()),
        )
    };
    Ok(ROWS.into_iter().enumerate().map(figure).collect())
}

/// Opens a connection to m1, sends `bytes`, and never reads.
async fn stall(cluster: &TestCluster, bytes: &[u8]) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(cluster.url("m1")?.replace("http://", "")).await?;
    stream.write_all(bytes).await?;
    Ok(stream)
}

/// The time until each member but `lost` has taken a write.
async fn first_writes(cluster: &TestCluster, lost: &str) -> Result<Duration> {
    let since = Instant::now();
    for member in cluster.members().into_iter().filter(|member| member != lost) {
        let (edge, change) = (cluster.edge_of(&member)?, json!({ "vars": { "via": member } }));
        wait_until("a write", PATIENCE, async || edge.patch("w", &change).await).await?;
    }
    Ok(since.elapsed())
}

async fn run(program: &str) -> Result<[Duration; 6]> {
    let mut cluster =
        TestCluster::start(program, &Shape { relays: 1, alone: true, ..Shape::of(3, 2) }).await?;
    cluster.require_security().await?;
    let (shell, edge) = (cluster.shell()?, cluster.edge_of("m1")?);

    edge.apply("{kind: node, name: w}").await?;
    let mut stalled = vec![stall(&cluster, b"GET /v1/watch HTTP/1.1\r\nhost: m1\r\n\r\n").await?];
    let mut slowest_write = Duration::ZERO;
    for write in 0..WRITES {
        let (value, since) = (format!("{write:032768}"), Instant::now());
        edge.patch("w", &json!({ "services": { "w": { "env": { "BIG": value } } } })).await?;
        slowest_write = slowest_write.max(since.elapsed());
    }

    for _ in 0..2 * kraken_tls::HANDSHAKES_MAX {
        stalled.push(stall(&cluster, &[0x16, 3, 1, 1]).await?);
    }
    let since = Instant::now();
    shell.run("curl -fsS https://$HTTP/healthz").await?;
    let request = since.elapsed();
    drop(stalled);

    cluster.pause("n1")?;
    let lost = cluster.linked(&["n1"], "DOWN", PATIENCE).await?;
    cluster.kill9("n1")?;
    let since = Instant::now();
    shell.run("kraken node revoke n2").await?;
    cluster.linked(&["n2"], "DOWN", PATIENCE).await?;
    let revoked = since.elapsed();

    let leader = cluster.leader().await?;
    cluster.pause(&leader)?;
    let stopped = first_writes(&cluster, &leader).await?;
    cluster.resume(&leader)?;
    // It has caught up once it answers a linearizable read.
    wait_until("a read", PATIENCE, async || cluster.edge_of(&leader)?.node("w").await).await?;
    let leader = cluster.leader().await?;
    cluster.kill9(&leader)?;
    let killed = first_writes(&cluster, &leader).await?;
    let times = [slowest_write, request, lost, revoked, stopped, killed];
    cluster.pass().map(|()| times)
}
