//! The least HTTP that takes a put: one route of warp, on one thread.

use std::{
    net::SocketAddr,
    thread::{JoinHandle, spawn},
};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use futures_util::FutureExt as _;
use serde::Deserialize;
use tokio::{
    net::{TcpListener, TcpSocket},
    sync::oneshot,
};
use warp::{Filter as _, http::StatusCode};

use super::{ANY_PORT, Meter, Part, Spent, WAITING_MAX};

/// A server for `PUT /v1/objects/blob/NAME`.
pub struct Edge {
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Result<Spent>>,
}

impl Edge {
    /// Starts one that hands `put` each name and body.
    pub fn start<F>(
        put: impl Fn(String, Bytes) -> F + Clone + Send + Sync + 'static,
    ) -> Result<Self>
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let socket = TcpSocket::new_v4()?;
        socket.bind(ANY_PORT.parse()?)?;
        let (address, (stop, stopped)) = (socket.local_addr()?, oneshot::channel());
        let listener = socket.listen(u32::try_from(WAITING_MAX)?)?.into_std()?;
        let status =
            |done: Result<()>| done.map_or(StatusCode::SERVICE_UNAVAILABLE, |()| StatusCode::OK);
        let route = warp::path!("v1" / "objects" / "blob" / String)
            .and(warp::body::bytes())
            .then(move |name, body| put(name, body).map(status));
        let thread = spawn(move || {
            let mut meter = Meter::start();
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
                let server = warp::serve(route).incoming(TcpListener::from_std(listener)?);
                tokio::select! {
                    () = server.run() => {}
                    _ = stopped => {}
                }
                meter.lap(Part::Http);
                Ok(meter.spent)
            })
        });
        Ok(Self { address, stop, thread })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Ends it, and says what its thread has spent.
    pub fn end(self) -> Result<Spent> {
        drop(self.stop);
        self.thread.join().map_err(|_| anyhow!("the server panicked"))?
    }
}

#[derive(Deserialize)]
struct Body {
    cfg: Cfg,
}

#[derive(Deserialize)]
struct Cfg {
    data: String,
}

/// The value in the body of a put.
pub fn value_of(body: &[u8]) -> Result<String> {
    Ok(serde_json::from_slice::<Body>(body)?.cfg.data)
}
