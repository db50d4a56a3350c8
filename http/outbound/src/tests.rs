//! The client against scripted servers and proxies on loopback.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use hyper::Request;
use hyper_util::client::proxy::matcher::Matcher;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
};

use crate::{Client, Options, Proxies, read_body, root_cause};

/// Linux connects this address to loopback, but a proxy applies to it.
const REMOTE: &str = "0.0.0.0";

/// Serves one connection at a time. Returns the port and the request heads received so far.
async fn server(status: u16) -> (u16, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, heads) = (listener.local_addr().unwrap().port(), Arc::new(Mutex::new(Vec::new())));
    let received = heads.clone();
    tokio::spawn(async move {
        loop {
            let (mut stream, mut head) =
                (BufReader::new(listener.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap_or(0) > 0 {
                if head.ends_with("\r\n\r\n") {
                    received.lock().unwrap().push(std::mem::take(&mut head));
                    let response = format!("HTTP/1.1 {status} X\r\ncontent-length: 2\r\n\r\nok");
                    stream.write_all(response.as_bytes()).await.unwrap();
                }
            }
        }
    });
    (port, heads)
}

fn client(proxy: u16, except: &str) -> Client {
    let matcher = Matcher::builder().all(format!("http://ann:hush@127.0.0.1:{proxy}")).no(except);
    let proxies = Some(Proxies(matcher.build_strict().unwrap().into()));
    Client::new(Options { proxies, ..Options::direct(Duration::from_mins(1)) })
}

async fn get(client: &Client, url: &str, limit: usize) -> Result<u16, String> {
    let response = client.send(Request::get(url).body(Bytes::new()).unwrap()).await;
    let (head, body) = response.map_err(|error| root_cause(&error))?.into_parts();
    read_body(body, limit).await.map_err(|error| error.to_string())?;
    Ok(head.status.as_u16())
}

#[tokio::test]
async fn the_proxy_is_used_except_for_loopback_and_listed_hosts() {
    for (host, except, status) in
        [(REMOTE, "", 202), (REMOTE, "0.0.0.0/8", 200), ("127.0.0.1", "", 200)]
    {
        let ((proxy, heads), (port, _)) = (server(202).await, server(200).await);
        let url = format!("http://{host}:{port}/a");
        assert_eq!(get(&client(proxy, except), &url, 2).await, Ok(status));
        let head = heads.lock().unwrap().concat();
        let is_forwarded =
            head.starts_with(&format!("GET {url} ")) && head.contains("YW5uOmh1c2g=");
        assert_eq!(is_forwarded, status == 202, "{head}");
    }
}

#[tokio::test]
async fn a_server_that_the_proxy_refuses_is_reached_without_the_proxy_credentials() {
    let ((proxy, refused), (port, served)) = (server(403).await, server(200).await);
    let client = client(proxy, "");
    for _ in 0..3 {
        assert_eq!(get(&client, &format!("http://{REMOTE}:{port}/"), 2).await, Ok(200));
    }
    assert_eq!(refused.lock().unwrap().len(), 1);
    assert!(!served.lock().unwrap().concat().contains("authorization"));
}

#[tokio::test]
async fn a_refused_tunnel_names_the_proxy_but_not_its_password() {
    let (proxy, heads) = server(407).await;
    let error = get(&client(proxy, ""), &format!("https://{REMOTE}:0/"), 2).await.unwrap_err();
    assert!(error.starts_with(&format!("proxy 127.0.0.1:{proxy}: ")), "{error}");
    assert!(error.contains("authorization required") && !error.contains("hush"), "{error}");
    assert!(heads.lock().unwrap()[0].starts_with("CONNECT 0.0.0.0:0 "));
}

#[tokio::test]
async fn a_body_over_the_limit_is_refused() {
    let url = format!("http://127.0.0.1:{}/", server(200).await.0);
    assert_eq!(get(&client(0, ""), &url, 1).await.unwrap_err(), "a response is limited to 1 bytes");
}

#[tokio::test]
async fn a_failing_server_does_not_disable_the_proxy_and_tokens_are_kept_from_it() {
    let ((proxy, forwarded), (port, _)) = (server(503).await, server(503).await);
    let (client, url) = (client(proxy, ""), format!("http://{REMOTE}:{port}/"));
    for _ in 0..2 {
        assert_eq!(get(&client, &url, 2).await, Ok(503));
    }
    let request = Request::get(url).header("authorization", "Bearer hush").body(Bytes::new());
    client.send(request.unwrap()).await.unwrap();
    assert_eq!(forwarded.lock().unwrap().len(), 2);
}
