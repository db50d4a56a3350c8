//! Clients keep copies of lists through random writes, breaks and faults of members. After each
//! round every copy must equal a fresh list. `KRAKEN_WATCH_SEED` chooses other rounds.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use kraken_testkit::{
    PATIENCE,
    chance::Chance,
    cluster::{Shape, TestCluster},
    edge::{Edge, call},
    is_root, needs, wait_until,
};
use serde_json::{Value as Json, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    net::TcpStream,
    time::timeout,
};

use crate::KRAKEN;

/// Selectors as a query has them. Each matches [`LAST`].
const SELECTORS: [&str; 4] = ["pool", "pool=a", "pool!=b", "pool+in+(a,c)"];
/// The node that is written at the end of each round.
const LAST: &str = "wlast";
/// Rounds before each fault, and after the last one.
const ROUNDS: usize = 6;
/// How often one client breaks its stream in one round, at most.
const BREAKS_MAX: usize = 4;

type Stream = Lines<BufReader<TcpStream>>;
/// The nodes of this test by name, which is how most programs keep them.
type Nodes = BTreeMap<String, Json>;

/// Opens a watch. Returns its status and its lines.
async fn open(url: &str, query: &str) -> Result<(u16, Stream)> {
    let host = url.trim_start_matches("http://");
    let mut stream = TcpStream::connect(host).await?;
    // HTTP/1.0 has no chunks.
    let head = format!("GET /v1/watch?{query} HTTP/1.0\r\nhost: {host}\r\n\r\n");
    stream.write_all(head.as_bytes()).await?;
    let mut lines = BufReader::new(stream).lines();
    let first = lines.next_line().await?.context("a status line")?;
    while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
    Ok((first.split(' ').nth(1).context("a status")?.parse()?, lines))
}

/// The name and the compared fields of a node of this test.
fn entry(object: &Json) -> Option<(String, Json)> {
    let name = object["name"].as_str().filter(|name| name.starts_with('w'))?;
    let fields = ["uid", "revision", "labels", "owner", "cfg"].map(|it| object[it].clone());
    Some((name.to_owned(), json!(fields)))
}

/// A program that keeps a copy of a list.
struct Mirror {
    selector: &'static str,
    /// `cfg` or `dsc`.
    state: &'static str,
    nodes: Nodes,
    from: String,
    stream: Option<Stream>,
}

impl Mirror {
    /// A fresh list, and its revision.
    async fn list(&self, edge: &Edge) -> Result<(Nodes, String)> {
        let path = format!("/v1/nodes?selector={}&view={}", self.selector, self.state);
        let list: Json = edge.client().raw_get(&path).await?.json()?;
        let items = list["items"].as_array().context("items")?;
        Ok((items.iter().filter_map(entry).collect(), list["revision"].to_string()))
    }

    async fn resume(&mut self, url: &str) -> Result<()> {
        let Self { selector, state, from, .. } = self;
        let query = format!("kinds=node&selector={selector}&states={state}&from={from}");
        let opened = wait_until("the member serves a watch", PATIENCE, async || {
            let (status, stream) = open(url, &query).await?;
            ensure!(status != 503, "it has no quorum");
            Ok((status, stream))
        });
        let (status, stream) = opened.await?;
        // The history is short, so nothing here excuses a 410.
        ensure!(status == 200, "{query}: {status}");
        self.stream = Some(stream);
        Ok(())
    }

    /// Applies lines until it has the last write, and then must have what a fresh list has.
    async fn follow(&mut self, urls: &[String], chance: &mut Chance) -> Result<()> {
        let (fresh, _) = self.list(&Edge::new(urls)?).await?;
        let mut breaks = 0;
        // The lines of Dsc have no order, so they only have to arrive.
        while self.nodes.get(LAST) != fresh.get(LAST) || self.state == "dsc" && self.nodes != fresh
        {
            let Some(stream) = &mut self.stream else {
                self.resume(chance.of(urls).context("a member")?).await?;
                continue;
            };
            let Ok(Some(line)) = stream.next_line().await else {
                self.stream = None;
                continue;
            };
            let line: Json = serde_json::from_str(&line)?;
            line["resume"].as_str().with_context(|| line.to_string())?.clone_into(&mut self.from);
            match entry(&line["object"]) {
                Some((name, _)) if line["type"] == "DELETE" => self.nodes.remove(&name),
                Some((name, fields)) => self.nodes.insert(name, fields),
                None => None,
            };
            if breaks < BREAKS_MAX && chance.below(4) == 0 {
                (self.stream, breaks) = (None, breaks + 1);
            }
        }
        ensure!(self.nodes == fresh, "the copy has {:#?}\nthe list has {fresh:#?}", self.nodes);
        Ok(())
    }
}

/// A write of one or many objects: its route and its body.
fn random_write(chance: &mut Chance) -> (&'static str, Json) {
    let mut pool = || chance.of(&["a", "b", "c"]).copied().unwrap_or_default();
    let (selector, labels) = (format!("pool={}", pool()), json!({ "pool": pool() }));
    let (first, cfg) = (chance.below(6), json!({ "vars": { "n": chance.below(1_000) } }));
    let name = format!("w{first}");
    let delete = json!({ "op": "delete", "kind": "node", "name": name, "force": true });
    let put = json!({ "op": "put", "kind": "node", "name": name, "labels": labels, "cfg": cfg });
    let ops = match chance.below(7) {
        0 => json!([{ "op": "label", "kind": "node", "selector": selector, "labels": labels }]),
        1 => json!([{ "op": "label", "kind": "node", "name": name, "labels": { "pool": null } }]),
        2 => json!([{ "op": "merge", "kind": "node", "selector": selector, "cfg": cfg }]),
        3 => json!([delete]),
        4 => json!([delete, put]),
        _ => {
            let names = format!("w[{first}-{}]", first + 1 + chance.below(4));
            return (
                "apply",
                json!({ "kind": "node", "name": names, "labels": labels, "cfg": cfg }),
            );
        }
    };
    ("txn", json!({ "ops": ops }))
}

/// The clients, and the members that are sound.
struct Scene {
    mirrors: Vec<Mirror>,
    urls: Vec<String>,
    chance: Chance,
    round: u64,
}

impl Scene {
    async fn rounds(&mut self, count: usize) -> Result<()> {
        let edge = Edge::new(&self.urls)?;
        for _ in 0..count {
            self.round += 1;
            let last = json!({
                "kind": "node", "name": LAST, "labels": { "pool": "a" },
                "cfg": { "vars": { "round": self.round } },
            });
            let writes = Vec::from_iter((0..4).map(|_| random_write(&mut self.chance)));
            for (route, body) in writes.into_iter().chain([("apply", last)]) {
                let call = call("POST", &format!("/v1/{route}"))?.json(&body);
                let write = async || edge.ask(call.clone()).await;
                let answer = wait_until("the write is answered", PATIENCE, write).await?;
                ensure!(answer.is_success() || answer.status == 404, "{body}: {answer:?}");
            }
            for mirror in &mut self.mirrors {
                let what = format!("round {}: {} {}", self.round, mirror.selector, mirror.state);
                let followed = timeout(PATIENCE, mirror.follow(&self.urls, &mut self.chance)).await;
                followed.with_context(|| format!("{what}: it never caught up"))?.context(what)?;
            }
        }
        Ok(())
    }

    /// Moves all clients to a member that is about to fail, and counts it as sound no longer.
    async fn choose_victim(&mut self, cluster: &TestCluster) -> Result<(String, String)> {
        let victim = self.chance.of(&cluster.members()).context("a member")?.clone();
        let url = cluster.url(&victim)?;
        for mirror in &mut self.mirrors {
            mirror.resume(&url).await?;
        }
        self.urls.retain(|it| *it != url);
        Ok((victim, url))
    }
}

async fn run(seed: u64) -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape { apart: true, ..Shape::of(3, 0) }).await?;
    let urls = cluster.members().iter().map(|it| cluster.url(it)).collect::<Result<_>>()?;
    let mut scene = Scene { mirrors: Vec::new(), urls, chance: Chance::new(seed), round: 0 };
    for (selector, state) in SELECTORS.into_iter().flat_map(|it| [(it, "cfg"), (it, "dsc")]) {
        let mut mirror =
            Mirror { selector, state, nodes: Nodes::new(), from: String::new(), stream: None };
        (mirror.nodes, mirror.from) = mirror.list(&cluster.edge()?).await?;
        scene.mirrors.push(mirror);
    }
    scene.rounds(ROUNDS).await?;

    let (victim, url) = scene.choose_victim(&cluster).await?;
    let others = Vec::from_iter(cluster.members().into_iter().filter(|it| *it != victim));
    cluster.lab()?.part(&[victim], &others)?;
    let ((), (status, _)) = tokio::try_join!(scene.rounds(1), open(&url, ""))?;
    ensure!(status == 503, "a member without a quorum answered {status}");
    cluster.lab()?.heal();
    scene.urls.push(url);
    scene.rounds(ROUNDS).await?;

    let (victim, url) = scene.choose_victim(&cluster).await?;
    cluster.kill9(&victim)?;
    scene.rounds(1).await?;
    cluster.start_node(&victim)?;
    scene.urls.push(url);
    cluster.ready().await?;
    scene.rounds(ROUNDS).await?;

    let (victim, url) = scene.choose_victim(&cluster).await?;
    let remove = async || cluster.cli().run(&["cluster", "remove", &victim]).await;
    wait_until("the member is removed", PATIENCE, remove).await?;
    scene.rounds(ROUNDS).await?;
    let status = open(&url, "").await.map(|(status, _)| status).ok();
    ensure!(status != Some(200), "a removed member accepts a watch");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_and_its_watch_equal_a_fresh_list() -> Result<()> {
    if !needs("root", is_root())? {
        return Ok(());
    }
    let seed = std::env::var("KRAKEN_WATCH_SEED").map_or(Ok(1), |it| it.parse())?;
    run(seed).await.with_context(|| format!("KRAKEN_WATCH_SEED={seed}"))
}
