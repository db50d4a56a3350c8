//! Requests as other programs than ours make them, and as the standards allow them.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use super::kit::{BOUND, exchange, fleet, raw};

/// A path with each character escaped.
fn escaped(path: &str) -> String {
    let escape = |byte: u8| if byte == b'/' { "/".to_owned() } else { format!("%{byte:02x}") };
    path.bytes().map(escape).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_path_is_the_same_with_escapes_and_without() {
    let (fixture, _client) = fleet().await;
    let n1 = exchange(&fixture, "GET /v1/nodes/n1", &[], "").await.json();
    let old = format!("/cfg/node/{}", n1["uid"].as_str().unwrap());
    for path in [
        "/v1/nodes",
        "/v1/nodes/n1",
        "/v1/nodes/n1/why",
        "/v1/nodes/n1/plan",
        "/v1/nodes/n1/events",
        "/v1/nodes/n1/history",
        "/v1/objects/node/n1",
        "/v1/revisions/3",
        "/v1/modules/sim",
        "/v1/debug/state",
        "/page/main.js",
        &old,
        &old.replace("/cfg", "/dsc"),
        &format!("{}/json", old.replace("/cfg", "/graph")),
    ] {
        let plain = exchange(&fixture, &format!("GET {path}"), &[], "").await;
        assert_eq!(plain.status, 200, "{path}");
        let same = exchange(&fixture, &format!("GET {}", escaped(path)), &[], "").await;
        assert_eq!((same.status, same.body), (200, plain.body), "{path}");
    }
    for (line, status, detail) in [
        ("GET /v1/nodes/n1%2Fwhy", 404, "there is no node n1/why"),
        ("GET /v1/modules/a%2fb%20%C3%BC", 404, "there is no module a/b ü"),
        ("GET /v1/nodes/n%3", 400, "the path /v1/nodes/n%3 has an invalid escape"),
        ("PATCH /v1/nodes/%FF", 400, "the path /v1/nodes/%FF has an invalid escape"),
        ("GET /v1/nodes?names=%ff", 400, "query parameter query: it is not UTF-8"),
        ("GET /cfg/node/%", 400, "the path /cfg/node/% has an invalid escape"),
    ] {
        let said = exchange(&fixture, line, &[], "").await;
        let told = said.json()["detail"].as_str().unwrap().to_owned();
        assert!(said.status == status && told.starts_with(detail), "{line}: {said:?}");
    }
    for path in ["/sme/freeze", "/sme/freeze/", "/sme/%66reeze"] {
        let head = exchange(&fixture, &format!("HEAD {path}"), &[], "").await;
        assert_eq!(head.status, 405, "{path}: only asking for the head freezes nothing");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_says_once_to_whom_it_speaks() {
    let (fixture, _client) = fleet().await;
    for (version, hosts, status) in [
        ("1.1", "", 400),
        ("1.1", "host: x\r\n", 200),
        ("1.1", "host: [::1]:3141\r\n", 200),
        ("1.1", "host:\r\n", 200),
        ("1.1", "host: x\r\nhost: x\r\n", 400),
        ("1.1", "host: a b\r\n", 400),
        ("1.1", "host: a/b\r\n", 400),
        ("1.1", "host: me@x\r\n", 400),
        ("1.0", "", 200),
    ] {
        let ask = format!("GET /healthz HTTP/{version}\r\n{hosts}connection: close\r\n\r\n");
        let answer = raw(&fixture, ask.as_bytes()).await;
        let found = answer.split(' ').nth(1);
        assert_eq!(found, Some(status.to_string().as_str()), "{version} {hosts:?}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_has_asked_may_close_its_own_direction() {
    let (fixture, _client) = fleet().await;
    let old = fixture.server.old_addr.unwrap();
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n");
    let body = "kind: node\nname: n9\n";
    let head = format!("POST /v1/apply HTTP/1.1\r\nhost: x\r\ncontent-length: {}", body.len());
    for (address, ask, expected) in [
        (fixture.address, get("/v1/nodes"), "\"name\":\"n4\""),
        (fixture.address, format!("{head}\r\n\r\n{body}"), "\"changed\":1"),
        (fixture.address, get("/v1/watch"), "BOOKMARK"),
        (old, get("/ws"), "request a WebSocket"),
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(ask.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut answer = Vec::new();
        while !String::from_utf8_lossy(&answer).contains(expected) {
            let read = timeout(BOUND, stream.read_buf(&mut answer)).await.expect("in time");
            assert_ne!(read.unwrap(), 0, "{ask}: {}", String::from_utf8_lossy(&answer));
        }
    }
}
