//! How a machine that has booted gets its key.
//!
//! The boot network has no TLS. So the machine makes a join token itself, and claims its boot with
//! the public half: who listens learns nothing that would enrol another key.

use std::{process::Stdio, time::Duration};

use kraken_engine::model::{
    object::Object,
    security::{By, Fingerprint, Mode, Operation, Purpose, Token},
};
use kraken_identity::fingerprint;
use kraken_provision::protocol::Claim;
use kraken_types::address::Mac;
use serde_json::json;
use tokio::{io::AsyncWriteExt as _, process::Command, time::timeout};

use crate::{api::Api, problem::Problem};

/// How long a machine has from its claim until its agent enrols.
const ENROL_WITHIN: Duration = Duration::from_mins(15);
/// How long the command that attests may take.
const ATTEST_WITHIN: Duration = Duration::from_secs(10);

/// Asks the operator's command, if there is one, whether a machine is what it claims.
pub(super) async fn attest(
    command: &[String],
    node: &Object,
    mac: Mac,
    claim: &Claim,
) -> Result<(), String> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let told = json!({ "node": node.key.name, "mac": mac.to_string(), "image": claim.image });
    let run = async {
        let mut command = Command::new(program);
        let mut child = command
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        if let Some(mut input) = child.stdin.take() {
            // It may decide without reading.
            drop(input.write_all(format!("{told}\n").as_bytes()).await);
        }
        child.wait().await
    };
    match timeout(ATTEST_WITHIN, run).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(format!("attest.command failed: {status}")),
        Ok(Err(error)) => Err(format!("attest.command cannot be run: {error}")),
        Err(_) => Err(format!("attest.command did not exit within {ATTEST_WITHIN:?}")),
    }
}

/// Registers the machine's token in the place of its last key. Answers the hash of the CA.
pub(super) async fn invite(
    api: &Api,
    node: &Object,
    claim: &Claim,
) -> Result<Option<Fingerprint>, Problem> {
    let anchors = api.registrar.tls().anchors();
    if anchors.mode == Mode::Open {
        return Ok(None);
    }
    // An image of an older release makes no token. Its last key ends all the same.
    let hash = claim.nonce.parse().unwrap_or_else(|_| fingerprint(claim.token.as_bytes()));
    let (name, maker) = (node.key.name.clone(), By::engine(&api.node));
    let purpose = Purpose::for_leaf(name.clone());
    let token = Token {
        hash,
        expires: api.clock.wall().after(ENROL_WITHIN),
        maker: maker.clone(),
        purpose,
    };
    api.registrar.change(&maker, Operation::Boot(name, token)).await?;
    Ok(Some(fingerprint(&anchors.ca)))
}
