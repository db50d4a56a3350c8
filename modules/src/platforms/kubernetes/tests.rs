//! What a real server does seldom: one that answers by a script closes, throttles and forgets.

use std::{cell::RefCell, collections::VecDeque, rc::Rc, time::Duration};

use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
    sync::Notify,
    time::{Instant, timeout},
};

use super::{api::Api, config::Config};

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
const CHUNKED: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n";
const LAST: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}";
const CUT: &str = "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{}";
/// Closes the connection without an answer.
const NOTHING: &str = "";
const EXPIRED: &str = "HTTP/1.1 200 OK\r\n\r\n{\"type\":\"ERROR\",\"object\":{\"code\":410}}\n";
const CHANGED: &str =
    "HTTP/1.1 200 OK\r\n\r\n{\"type\":\"ADDED\",\"object\":{\"metadata\":{\"name\":\"shop\"}}}\n";

/// Each request so far: the number of its connection, and its first line.
type Asked = Rc<RefCell<Vec<(usize, String)>>>;

fn throttled(seconds: u8) -> &'static str {
    let head = format!("HTTP/1.1 429 Slow\r\naudit-id: 1\r\nretry-after: {seconds}\r\n");
    format!("{head}content-length: 0\r\n\r\n").leak()
}

/// A server that gives these answers in turn, to requests without a body.
async fn serving(answers: &[&'static str]) -> (Rc<Api>, Asked) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!("http://{}/k8s", listener.local_addr().unwrap());
    let (mut answers, asked) = (VecDeque::from(answers.to_vec()), Asked::default());
    let noted = asked.clone();
    actix::spawn(async move {
        for number in 0.. {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap_or(0) > 0 {
                if !head.ends_with("\r\n\r\n") {
                    continue;
                }
                assert!(head.contains("\r\nhost: 127.0.0.1:"), "{head}");
                noted.borrow_mut().push((number, head.lines().next().unwrap().to_owned()));
                head.clear();
                let answer = answers.pop_front().unwrap();
                stream.write_all(answer.as_bytes()).await.unwrap();
                if [NOTHING, CUT].contains(&answer) {
                    break;
                }
            }
        }
    });
    let config = Config { client: kube_client::Config::new(server.parse().unwrap()), plugin: None };
    (Rc::new(Api::new(config, "east").unwrap()), asked)
}

fn connections(asked: &Asked) -> Vec<usize> {
    asked.borrow().iter().map(|(number, _)| *number).collect()
}

#[actix::test]
async fn a_connection_is_kept_until_the_server_is_done_with_it() {
    let (api, asked) = serving(&[OK, CHUNKED, LAST, OK, NOTHING, OK, CUT, NOTHING]).await;
    for _ in 0..5 {
        api.ping().await.unwrap();
    }
    assert_eq!(connections(&asked), [0, 0, 0, 1, 1, 2], "one is sent again");
    assert_eq!(asked.borrow()[0].1, "GET /k8s/readyz HTTP/1.1");
    assert!(api.ping().await.is_err(), "half an answer");
    assert!(api.ping().await.is_err(), "a new connection is tried once");
    assert_eq!(connections(&asked)[6..], [2, 3]);
}

#[actix::test]
async fn a_throttled_request_waits_as_long_as_it_is_told_but_not_for_ever() {
    let (api, _) = serving(&[throttled(1), OK]).await;
    let since = Instant::now();
    assert!(api.get("/api").await.unwrap().is_some());
    assert!(since.elapsed() >= Duration::from_secs(1));

    let (api, asked) = serving(&[throttled(0); 6]).await;
    assert_eq!(api.get("/api").await.unwrap_err().status, 429);
    assert_eq!(asked.borrow().len(), 6);
}

#[actix::test]
async fn a_watch_that_has_expired_begins_anew_and_has_all_read_again() {
    let ((api, asked), wake) = (serving(&[EXPIRED, CHANGED]).await, Rc::new(Notify::new()));
    let [shop, other] = ["shop", "other"].map(|it| api.watch(&format!("/api/v1/pods/{it}"), &wake));
    while shop.news.get() < 3 {
        timeout(Duration::from_mins(1), wake.notified()).await.unwrap();
    }
    assert_eq!(other.news.get(), 2, "once for each beginning");
    assert_eq!(connections(&asked), [0, 1]);
    assert!(asked.borrow()[1].1.starts_with("GET /k8s/api/v1/pods?watch=true&resourceVersion=0"));
}

#[actix::test]
async fn a_throttled_watch_waits_as_long_as_it_is_told() {
    let ((api, _), wake) = (serving(&[throttled(2), CHANGED]).await, Rc::new(Notify::new()));
    let (shop, since) = (api.watch("/api/v1/pods/shop", &wake), Instant::now());
    while shop.news.get() < 3 {
        timeout(Duration::from_mins(1), wake.notified()).await.unwrap();
        assert!(since.elapsed() >= Duration::from_secs(2), "nothing is read meanwhile");
    }
}
