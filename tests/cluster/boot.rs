//! What members and relays answer to machines that boot, with the test in the place of the machine:
//! tokens, frozen nodes, and files that are damaged or whose members are gone.

use std::{collections::BTreeMap, fs, os::unix::fs::FileExt as _, time::Duration};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use kraken_http::{
    blobs::{Blob, CHUNK_BYTES, Digest, PIECE_BYTES_MAX},
    boot::protocol::Mirrors,
    client::{Client, Settings},
};
use kraken_testkit::{
    cluster::{Shape, TestCluster, text},
    needs, ports, wait_until,
};
use regex::Regex;
use serde_json::{Value as Json, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::KRAKEN;

const BOUND: Duration = Duration::from_mins(1);
const MAC: &str = "02:00:00:00:00:01";

/// Three members and a relay, the images `a-1` and `a-2` of one file of three chunks, and a node.
struct Rack {
    cluster: TestCluster,
    /// Where each serves machines.
    at: BTreeMap<&'static str, String>,
    content: Vec<u8>,
    file: Digest,
}

impl Rack {
    async fn start() -> Result<Self> {
        let (mut shape, mut at) = (Shape { relays: 1, ..Shape::of(3, 0) }, BTreeMap::new());
        for node in ["m1", "m2", "m3", "r1"] {
            let listen = ports::free()?.to_string();
            let upstream: Vec<&String> = at.values().filter(|_| node == "r1").collect();
            let log = "[log]\nlevel = \"info,kraken_http::boot=debug\"\n";
            let attest = "[attest]\ncommand = ['grep', '-qv', 'forged']\n";
            shape.config.insert(
                node.to_owned(),
                format!("{log}{attest}[boot]\nlisten = {listen:?}\nupstream = {upstream:?}\n"),
            );
            at.insert(node, listen);
        }
        let cluster = TestCluster::start(KRAKEN, &shape).await?;
        let content: Vec<u8> = (0..=250).cycle().take(2 * PIECE_BYTES_MAX + 7).collect();
        let blob = Blob { digest: Digest::of_bytes(&content), bytes: content.len() as u64 };
        let (edge, mut held) = (cluster.edge_of("m1")?, 0);
        for piece in content.chunks(PIECE_BYTES_MAX) {
            held = edge.client().add_to_blob(&blob, held, Bytes::copy_from_slice(piece)).await?;
        }
        let file = json!({ "sha256": blob.digest, "bytes": blob.bytes });
        let cfg = json!({ "kernel": file, "initrd": file });
        let image = |name| json!({ "kind": "image", "name": name, "cfg": cfg });
        let node = json!({ "kind": "node", "name": "c1", "cfg": {
            "image": "a-1", "boot": { "relay": "r1", "args": { "quiet": "" } },
            "ipv4": { "ifaces": { "eth0": { "eth": { "mac": MAC } } } },
            "files": { "key": { "state": "PRESENT", "content": "hush" } },
        }});
        edge.apply(&json!([image("a-1"), image("a-2"), node]).to_string()).await?;
        let rack = Self { cluster, at, content, file: blob.digest };
        rack.all_hold_it().await?;
        Ok(rack)
    }

    async fn all_hold_it(&self) -> Result<()> {
        wait_until("all members hold the file", BOUND, async || {
            for member in self.cluster.members() {
                ensure!(fs::read(self.copy_of(&member))? == self.content, "{member}");
            }
            Ok(())
        })
        .await
    }

    fn copy_of(&self, member: &str) -> std::path::PathBuf {
        self.cluster.folder().join(member).join("data/blobs").join(self.file.as_str())
    }

    fn client(&self, node: &str) -> Result<Client> {
        Ok(Client::new(&[format!("http://{}", self.at[node])])?)
    }

    async fn get(&self, node: &str, path: &str) -> Result<Bytes> {
        Ok(self.client(node)?.raw_get(&format!("/boot/{path}")).await?.body)
    }

    /// Waits until an answer has a match of a pattern; tells its last group.
    async fn find(&self, path: &str, pattern: &str) -> Result<String> {
        let regex = Regex::new(pattern)?;
        wait_until(pattern, BOUND, async || {
            let answer = String::from_utf8_lossy(&self.get("m1", path).await?).into_owned();
            let found = regex.captures(&answer).with_context(|| answer.clone())?;
            Ok(found[found.len() - 1].to_owned())
        })
        .await
    }

    async fn token(&self) -> Result<String> {
        self.find(&format!("{MAC}/token"), "token\0+([0-9a-f]{64})").await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_spent_once_among_all_members_and_a_frozen_node_boots_what_it_ran() -> Result<()>
{
    let rack = Rack::start().await?;
    let (cli, edge) = (rack.cluster.cli(), rack.cluster.edge()?);
    assert!(rack.get("m1", "02:00:00:00:00:02").await.is_err(), "nothing is discovered unasked");
    let spec = rack.find(MAC, "kraken.spec=([0-9a-f]+)").await?;
    // A kernel that panics.
    rack.token().await?;
    rack.token().await?;
    let token = rack.token().await?;
    assert!(text(&edge.node("c1").await?, "/boot/problem").starts_with("2 boots in a row"));
    let issued = edge.client().get("bootrecord", "c1").await?.revision.to_string();

    let claim = async |member: &str, nonce: &str| {
        let mut claim = json!({ "token": token, "nonce": nonce, "image": "a-1", "spec": spec });
        claim["level"] = kraken_engine::store::LEVEL.into();
        anyhow::Ok(
            rack.client(member)?
                .raw_post(&format!("/boot/{MAC}/claim"), &claim)
                .await?
                .json::<Json>()?,
        )
    };
    let forged = json!({ "token": token, "nonce": "0", "image": "forged", "spec": spec });
    let refusal =
        rack.client("m1")?.raw_post(&format!("/boot/{MAC}/claim"), &forged).await.unwrap_err();
    assert!(refusal.to_string().contains("attest.command failed"), "{refusal}");
    let claims: [_; 3] = tokio::join!(claim("m1", "1"), claim("m2", "2"), claim("m3", "3")).into();
    let content = |it: Json| it["setup"]["cfg"]["/files/key/content"].clone();
    let granted: Vec<Json> = claims.into_iter().flatten().map(content).collect();
    assert_eq!(granted, ["hush"]);
    cli.run(&["rollback", &issued, "--all"]).await?;
    assert!(claim("m1", "4").await.unwrap_err().to_string().contains("it was used before"));

    cli.run(&["freeze", "c1"]).await?;
    cli.run(&["set", "c1", "image=a-2", "boot/args/quiet-"]).await?;
    rack.cluster.edge_of("m1")?.node("c1").await?;
    rack.find(MAC, &format!(" quiet .*kraken.spec={spec} .*kraken.image=a-1 ")).await?;
    cli.run(&["thaw", "c1"]).await?;
    rack.find(MAC, "kraken.image=a-2 ").await?;
    cli.run(&["set", "c1", "image=a-3"]).await?;
    rack.find(MAC, "echo Kraken: there is no image a-3").await?;

    cli.run(&["delete", "c1", "--force"]).await?;
    cli.run(&["set", "r1", &format!("ipv4/ifaces/eth0/eth/mac={MAC}")]).await?;
    wait_until(
        "a record goes with its node, and a running machine gets no token",
        BOUND,
        async || {
            ensure!(edge.client().get("bootrecord", "c1").await.is_err(), "the record is there");
            let refusal = rack.get("m1", &format!("{MAC}/token")).await.err().context("a token")?;
            ensure!(refusal.to_string().contains("its machine is running"), "{refusal}");
            Ok(())
        },
    )
    .await?;
    rack.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_boot_script_does_not_wait_behind_downloads() -> Result<()> {
    let descriptors = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    if !needs("8,192 file descriptors", descriptors.is_none_or(|it| it >= 8_192))? {
        return Ok(());
    }
    let (rack, mut machines) = (Rack::start().await?, Vec::new());
    for _ in 0..1_100 {
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(4_096)?;
        let mut machine = socket.connect(rack.at["m1"].parse()?).await?;
        let request = format!("GET /boot/files/{}/0 HTTP/1.1\r\nhost: m1\r\n\r\n", rack.file);
        machine.write_all(request.as_bytes()).await?;
        machines.push(machine);
    }
    rack.get("m1", MAC).await?;
    for machine in &mut machines {
        let mut status = [0; 12];
        machine.read_exact(&mut status).await?;
        assert_eq!(&status, b"HTTP/1.1 200");
    }
    rack.cluster.pass()
}

#[tokio::test]
async fn a_slow_download_ends_only_on_silence() -> Result<()> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let settings = Settings { timeout: Duration::from_secs(4), ..Settings::default() };
    let client = Client::with(&[format!("http://{}", listener.local_addr()?)], settings)?;
    for (sent, is_complete) in [(50, true), (1, false)] {
        let server = async {
            let mut stream = listener.accept().await?.0;
            stream.read_u8().await?;
            let head = b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 50\r\n\r\n";
            stream.write_all(head).await?;
            for _ in 0..sent {
                tokio::time::sleep(Duration::from_millis(100)).await;
                stream.write_all(b"x").await?;
            }
            anyhow::Ok(stream)
        };
        let (stream, bytes) = tokio::join!(server, client.download_from(0, "/"));
        assert_eq!(bytes.is_ok(), is_complete, "{bytes:?}");
        stream?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_chunk_comes_from_elsewhere_and_a_relay_fetches_each_once() -> Result<()> {
    let mut rack = Rack::start().await?;
    let [m1, m2, r1] = ["m1", "m2", "r1"].map(|node| rack.at[node].clone());
    rack.find(MAC, &format!("\nkernel [^|]*{r1}.*{m1}.*{m2}")).await?;
    let whole = format!("files/{}", rack.file);
    let damage = || {
        fs::File::options().write(true).open(rack.copy_of("m1"))?.write_all_at(b"rot", CHUNK_BYTES)
    };

    damage()?;
    let mirrors = Mirrors::new([m1.as_str(), &m2])?;
    let chunks = mirrors.chunks(&rack.file).await.unwrap();
    let fetched = mirrors.chunk(&rack.file, (1, &chunks[1]), &mut 0).await.unwrap();
    assert!(fetched.bytes == rack.content[PIECE_BYTES_MAX..2 * PIECE_BYTES_MAX]);
    assert_eq!(
        fetched.detour,
        Some(format!("a chunk from http://{m1} was corrupt, now from http://{m2}"))
    );
    rack.all_hold_it().await?;
    for image in ["a-1", "a-2"] {
        rack.cluster.edge()?.client().delete("image", image, true).await?;
    }
    damage()?;
    let for_a_loader = wait_until("it is repaired", BOUND, async || rack.get("m1", &whole).await);
    assert!(for_a_loader.await? == rack.content);

    rack.cluster.kill9("m1")?;
    let machines = try_join_all((0..8).map(|_| rack.get("r1", &whole))).await?;
    assert!(machines.iter().all(|got| *got == rack.content));
    assert_eq!(rack.cluster.job("r1")?.errors().matches("fetched a chunk").count(), 3);
    rack.cluster.kill9("m2")?;
    rack.cluster.kill9("m3")?;
    assert!(rack.get("r1", &whole).await? == rack.content);
    rack.cluster.pass()
}
