//! The steps by which a node's program is replaced.

use hyper::Method;
use kraken_types::{
    blob::Blob,
    view::upgrade::{SendBody, UpgradeStep, UpgradeView},
};
use serde_json::json;

use super::{Call, Client, Error, encode};

impl Client {
    /// The program that a node runs.
    pub async fn upgrade_state(&self, node: &str) -> Result<UpgradeView, Error> {
        self.raw_get(&format!("/v1/upgrade/{}", encode(node))).await?.json()
    }

    /// Has a member send more of an uploaded program to a node.
    pub async fn upgrade_send(&self, node: &str, program: &Blob) -> Result<UpgradeView, Error> {
        let body = SendBody { sha256: program.digest.to_string(), bytes: program.bytes };
        self.raw_post(&format!("/v1/upgrade/{}/send", encode(node)), &json!(body)).await?.json()
    }

    /// Has a node take a step. The request goes to one member, once.
    pub async fn upgrade_step(&self, node: &str, step: &UpgradeStep) -> Result<UpgradeView, Error> {
        let call = Call::new(Method::POST, format!("/v1/upgrade/{}", encode(node)));
        self.once().await?.send(call.json(&json!(step))).await?.json()
    }
}
