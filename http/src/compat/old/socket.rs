//! The WebSocket of the old surface. A client says what it wants to hear of, and hears of it from
//! then on: changes of state, mutations that begin, discoveries.
//!
//! One task a client, which reads what it tells from the same places as `/v1/watch`: Cfg from the
//! last commits, each in order; what is seen as it is now; mutations from the events. What waits
//! for a client is a position and the names of nodes: one that does not read is closed after a
//! while, and one that has fallen behind the last commits too, so that it connects again and lists.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{
    SinkExt, StreamExt,
    stream::{SplitSink, SplitStream},
};
use serde::Deserialize;
use serde_json::Value as Json;
use tokio::sync::OwnedSemaphorePermit;
use warp::{
    Filter, Reply,
    reply::Response,
    ws::{Message, WebSocket, Ws},
};

use super::news::{Lagged, News, Notice, Topic};
use crate::{
    problem::Problem,
    request::{Shared, access::Caller, metrics::Alive},
    v1::routes::{Routes, named, or_unknown},
};

/// Largest message of a client in bytes.
const MESSAGE_BYTES_MAX: usize = 4 << 10;
/// Most bytes that are written for one client and that it has not taken: what is over that waits.
/// Room for the largest message, a value of 1 MiB that is told twice in it.
const WRITE_BYTES_MAX: usize = 4 << 20;
/// Why a connection is closed, as RFC 6455 and its registry number it: the server stops.
const GOING_AWAY: u16 = 1_001;
/// The same: connect again.
const TRY_AGAIN: u16 = 1_013;

/// The routes of the WebSocket's own port.
pub(crate) fn routes(shared: &Arc<Shared>) -> Routes {
    let open = {
        let shared = shared.clone();
        warp::path!("ws")
            .and(warp::ws())
            .and(warp::ext::get())
            .map(move |ws, caller| named("old.stream", open(ws, caller, &shared)))
    };
    let plain = warp::path!("ws").and(warp::get()).map(|| {
        let why = "request a WebSocket: `upgrade: websocket`".to_owned();
        let problem = Problem::BadHeader { name: "upgrade".to_owned(), why };
        named("old.stream", Err(problem))
    });
    or_unknown(open.or(plain).unify().boxed())
}

fn open(ws: Ws, caller: Arc<Caller>, shared: &Arc<Shared>) -> Result<Response, Problem> {
    let permit = shared.streams.clone().try_acquire_owned().map_err(|_| {
        let max = shared.limits.streams_max;
        Problem::Overloaded(format!("{max} streams are open, which is the limit"))
    })?;
    let shared = shared.clone();
    let ws = ws.max_message_size(MESSAGE_BYTES_MAX).max_frame_size(MESSAGE_BYTES_MAX);
    let ws = ws.max_write_buffer_size(WRITE_BYTES_MAX);
    let ends = caller.until_changed(&shared);
    let serve = move |socket| async move {
        tokio::select! {
            () = Client::serve(socket, shared, permit) => {}
            () = ends => {}
        }
    };
    Ok(ws.on_upgrade(serve).into_response())
}

/// What a client may say; what else it says is let be.
#[derive(Debug, Deserialize)]
struct Command {
    command: Json,
    r#type: Json,
}

/// What it asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Subscribe {
    subscribe: bool,
    topics: Vec<Topic>,
}

/// Types by the numbers that clients know. Of those that are no topic there is nothing to tell.
const TYPES: [&str; 7] =
    ["CONTROL", "STATE_CHANGE", "STATE_MUTATION", "STATE_SYNC", "API", "DISCOVERY", ALL];
/// Stands for every topic.
const ALL: &str = "ALL";

impl Subscribe {
    fn read(text: &str) -> Result<Self, String> {
        let Command { command, r#type } =
            serde_json::from_str(text).map_err(|_| "send an object with a command and a type")?;
        let subscribe = match (command.as_str(), command.as_u64()) {
            (Some("SUBSCRIBE"), _) | (_, Some(0)) => true,
            (Some("UNSUBSCRIBE"), _) | (_, Some(1)) => false,
            _ => return Err(format!("command {command} is neither SUBSCRIBE nor UNSUBSCRIBE")),
        };
        let number = r#type.as_u64().and_then(|number| usize::try_from(number).ok());
        let name = r#type.as_str().or_else(|| TYPES.get(number?).copied());
        let name = name.filter(|name| TYPES.contains(name));
        let name = name.ok_or_else(|| format!("type {type} is not one of {}", TYPES.join(", ")))?;
        let topics = Topic::ALL.into_iter().filter(|topic| [ALL, topic.as_str()].contains(&name));
        Ok(Self { subscribe, topics: topics.collect() })
    }
}

/// The connection is over.
struct Gone;

/// One client.
struct Client {
    to: SplitSink<WebSocket, Message>,
    shared: Arc<Shared>,
    news: News,
    _permit: OwnedSemaphorePermit,
    _alive: Alive,
}

impl Client {
    async fn serve(socket: WebSocket, shared: Arc<Shared>, permit: OwnedSemaphorePermit) {
        let (to, from) = socket.split();
        let alive = Alive::stream();
        let news = News::new(shared.clone());
        let mut client = Self { to, shared, news, _permit: permit, _alive: alive };
        let shutdown = client.shared.shutdown.clone();
        let ended = shutdown.run_until_cancelled(client.run(from)).await;
        if ended.is_none() {
            client.close(GOING_AWAY, "the server is stopping").await;
        }
    }

    async fn run(&mut self, mut from: SplitStream<WebSocket>) {
        loop {
            let heartbeat = self.shared.limits.heartbeat;
            let done = tokio::select! {
                said = from.next() => self.heard(said).await,
                () = self.news.come() => self.tell().await,
                () = tokio::time::sleep(heartbeat) => self.send(Message::ping(Bytes::new())).await,
            };
            if done.is_err() {
                return;
            }
        }
    }

    /// Takes what the client has said, and says what was wrong with it.
    async fn heard(&mut self, said: Option<Result<Message, warp::Error>>) -> Result<(), Gone> {
        let said = said.ok_or(Gone)?.map_err(|_| Gone)?;
        if said.is_close() {
            return Err(Gone);
        }
        if said.is_ping() || said.is_pong() {
            return Ok(());
        }
        let subscribe =
            said.to_str().map_err(|()| "send text".to_owned()).and_then(Subscribe::read);
        match subscribe {
            Ok(Subscribe { subscribe, topics }) => {
                for topic in topics {
                    if subscribe {
                        self.news.add(topic).await.map_err(|_| Gone)?;
                    } else {
                        self.news.remove(topic);
                    }
                }
                Ok(())
            }
            Err(why) => self.send(Message::text(Notice::refusal(&why).to_json())).await,
        }
    }

    /// Tells all that has come.
    async fn tell(&mut self) -> Result<(), Gone> {
        loop {
            let notices = match self.news.take().await {
                Ok(Some(notices)) => notices,
                Ok(None) => return self.to.flush().await.map_err(|_| Gone),
                Err(Lagged) => {
                    self.close(TRY_AGAIN, "fell behind: connect again").await;
                    return Err(Gone);
                }
            };
            for notice in notices {
                self.to.feed(Message::text(notice.to_json())).await.map_err(|_| Gone)?;
            }
        }
    }

    async fn send(&mut self, message: Message) -> Result<(), Gone> {
        self.to.send(message).await.map_err(|_| Gone)
    }

    /// Closes the connection; where the client has gone already, that is all there is to do.
    async fn close(&mut self, code: u16, why: &'static str) {
        drop(self.to.send(Message::close_with(code, why)).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_and_types_come_as_names_or_numbers() {
        for (text, subscribe, topics) in [
            (r#"{"command":"SUBSCRIBE","type":"STATE_CHANGE"}"#, true, &[Topic::Change][..]),
            (r#"{"command":0,"type":"STATE_MUTATION"}"#, true, &[Topic::Mutation]),
            (r#"{"command":1,"type":5}"#, false, &[Topic::Discovery]),
            (r#"{"type":"DISCOVERY","command":"UNSUBSCRIBE"}"#, false, &[Topic::Discovery]),
            (r#"{"command":0,"type":1,"also":1}"#, true, &[Topic::Change]),
            (r#"{"command":0,"type":"ALL"}"#, true, &Topic::ALL),
            (r#"{"command":1,"type":6}"#, false, &Topic::ALL),
            (r#"{"command":0,"type":"API"}"#, true, &[]),
            (r#"{"command":0,"type":3}"#, true, &[]),
        ] {
            let topics = topics.to_vec();
            assert_eq!(Subscribe::read(text), Ok(Subscribe { subscribe, topics }), "{text}");
        }
        for text in [
            "",
            "[]",
            r#"{"command":2,"type":"DISCOVERY"}"#,
            r#"{"command":0}"#,
            r#"{"command":0,"type":"WEATHER"}"#,
            r#"{"command":0,"type":7}"#,
            r#"{"command":0,"type":-1}"#,
        ] {
            assert!(Subscribe::read(text).is_err(), "{text}");
        }
    }
}
