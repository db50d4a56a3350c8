//! A tenant of one object asks every route, and learns nothing of the others.

use std::{fs, time::Duration};

use anyhow::{Context as _, Result};
use kraken_testkit::cluster::Shape;
use serde_json::Value as Json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::{BOUND, required};

/// All that the tenant must not see has `hush` in it. Objects of both sides refer to each other.
const FLEET: &str = "
kind: node
name: hush1
labels: { team: hush }
cfg: { execs: { hush: { state: DONE, apply: [hush] } } }
---
kind: node
name: mine
labels: { team: web }
owner: hush1
cfg: { physState: POWER_ON }
---
kind: node
name: hush2
owner: mine
---
kind: policy
name: hush-policy
cfg: { selector: team=web, maxInFlight: 0 }
";

const SETUP: &str = "
kraken apply -f fleet.yaml
kraken wait mine
kraken set mine physState=POWER_OFF
kraken freeze hush1
echo hush | kraken secret set hush
kraken token create --for leaf --name hush --nodes hush3
kraken role set hush --verbs read
kraken role set web --verbs read,update,freeze,retry -l team=web
";

/// Other ways to ask a route, each for those that have its parameter.
const QUERIES: [(&str, &str); 13] = [
    ("view", "view=merged"),
    ("names", "names=NAME"),
    ("selector", "selector=team!=web"),
    ("limit", "limit=1"),
    ("atRevision", "atRevision=REVISION"),
    ("from", "from=1"),
    ("diffFrom", "from=1"),
    ("follow", "follow=true"),
    ("object", "object=node/NAME"),
    ("node", "node=NAME"),
    ("node", "node=NAME&format=svg"),
    ("dryRun", "dryRun=plan"),
    ("verb", "verb=read&object=node/NAME"),
];

/// What no example of the document does.
const MORE: [(&str, &str, &str); 5] = [
    (
        "POST",
        "/v1/txn",
        r#"{"preconditions": [{"kind": "node", "name": "NAME", "is": "exists"}],
        "ops": [{"op": "merge", "kind": "node", "name": "mine", "cfg": {}}]}"#,
    ),
    ("POST", "/v1/rollback?dryRun=plan", r#"{"to": REVISION, "all": true}"#),
    ("PATCH", "/v1/nodes/NAME?dryRun=plan", r#"{"physState": "POWER_OFF"}"#),
    ("GET", "/cfg/nodes", ""),
    ("GET", "/graph/json", ""),
];

/// Method, target and body of each operation, with the words `NAME` and `REVISION` in them.
fn requests(document: &Json) -> Vec<[String; 3]> {
    let entries = |json: &Json| json.as_object().cloned().unwrap_or_default();
    let mut all =
        Vec::from(MORE.map(|(method, target, body)| [method, target, body].map(str::to_owned)));
    for (path, operations) in entries(&document["paths"]) {
        let parts = path.split('/').map(|part| match part {
            "{kind}" => "node",
            "{revision}" => "REVISION",
            "{part}" => "state",
            "{module}" => "exec",
            part if part.starts_with('{') => "NAME",
            part => part,
        });
        let path = parts.collect::<Vec<_>>().join("/");
        for (method, operation) in entries(&operations) {
            let example = operation.pointer("/requestBody/content/application~1json/example");
            let body = example.map_or_default(Json::to_string);
            let body =
                ["n[1-2]", "n[7-8]", "n1"].iter().fold(body, |body, it| body.replace(it, "NAME"));
            let taken = operation["parameters"].to_string();
            let queries = QUERIES.iter().filter(|(name, _)| taken.contains(&format!("/{name}\"")));
            let targets = queries.map(|(_, query)| format!("{path}?{query}")).chain([path.clone()]);
            all.extend(targets.map(|target| [method.to_uppercase(), target, body.clone()]));
        }
    }
    all
}

struct Tenant {
    address: String,
    token: String,
    revision: String,
}

impl Tenant {
    /// The status and the whole answer; of a stream, what it says at once.
    async fn ask(&self, request: &[String; 3], name: &str) -> Result<(String, String)> {
        let [method, target, body] =
            request.clone().map(|it| it.replace("NAME", name).replace("REVISION", &self.revision));
        let head =
            format!("authorization: Bearer {}\r\ncontent-length: {}", self.token, body.len());
        let (mut stream, mut answer) = (TcpStream::connect(&self.address).await?, Vec::new());
        stream
            .write_all(format!("{method} {target} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes())
            .await?;
        timeout(BOUND, stream.read_buf(&mut answer)).await??;
        let has_length = String::from_utf8_lossy(&answer).contains("content-length: ");
        let silence = if has_length { BOUND } else { Duration::from_millis(200) };
        while let Ok(Ok(1..)) = timeout(silence, stream.read_buf(&mut answer)).await {}
        let answer = String::from_utf8_lossy(&answer).into_owned();
        Ok((answer.split(' ').nth(1).context("no status")?.to_owned(), answer))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_tells_of_what_is_hidden() -> Result<()> {
    let (cluster, shell) = required(&Shape::of(1, 0).simulated()).await?;
    fs::write(cluster.folder().join("fleet.yaml"), FLEET)?;
    shell.run(SETUP).await?;
    shell.soon("kraken why mine || true", "hush-policy").await?;
    let edge = cluster.edge()?;
    let tenant = Tenant {
        address: cluster.url("m1")?.replace("http://", ""),
        token: shell.run("kraken token create --for program --role web").await?,
        revision: edge.node("hush2").await?.revision.to_string(),
    };
    let requests = requests(&edge.client().raw_get("/openapi.json").await?.json()?);
    for (_, query) in QUERIES {
        assert!(
            requests.iter().any(|[_, target, _]| target.ends_with(query)),
            "no route takes {query}"
        );
    }
    let (before, mut leaks, mut shown) = (edge.node("hush1").await?.revision, Vec::new(), 0);
    for request in &requests {
        let (status, own) = tenant.ask(request, "mine").await?;
        shown += usize::from(status == "200" && own.contains("mine"));
        if own.contains("hush") || status == "500" {
            leaks.push(format!("{request:?}: {own}"));
        }
        if request.concat().contains("NAME") {
            let (hidden, absent) =
                tokio::try_join!(tenant.ask(request, "hush1"), tenant.ask(request, "hush9"))?;
            let told = hidden.1.replace("hush1", "") + &absent.1.replace("hush9", "");
            if hidden.0 != absent.0 || told.contains("hush") {
                leaks.push(format!("{request:?}: {hidden:?} beside {absent:?}"));
            }
        }
    }
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
    assert!(shown >= 30, "only {shown} answers show the tenant's own");
    assert_eq!(edge.node("hush1").await?.revision, before);
    cluster.pass()
}
