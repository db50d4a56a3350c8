//! Routes about the security of the cluster as a whole: its mode and its CA.

mod audit;
mod definitions;
mod keys;
mod login;
mod rights;
mod secrets;
pub(super) mod status;
mod tokens;

use bytes::Bytes;
use kraken_actors::registrar::Rotation;
use kraken_engine::model::{
    id::Name,
    security::{Mode, Operation},
};
use kraken_identity::{fingerprint, pem};
use kraken_manifest::parse;
use kraken_types::view::{
    List,
    security::{CaView, RecoveryKey},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use warp::{http::StatusCode, reply::Response};

pub(crate) use self::{
    audit::ENTRIES_MAX,
    keys::{AcceptBody, SubjectBody},
};
use super::Handlers;
use crate::{
    problem::{Noted, Problem},
    request::call::Call,
    wire::reply::{json, with_status},
};

type Answer = Result<Response, Problem>;

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("security.status", status::show);
    handlers.write("security.mode", set_mode);
    handlers.read("ca.show", |call| std::future::ready(show_ca(call)));
    handlers.write("ca.rotate", rotate);
    handlers.write("ca.recoveryKey", |call, _| recovery_key(call));
    handlers.write("ca.recover", recover);
    handlers.read("audit", audit::list);
    for routes in [
        definitions::routes,
        keys::routes,
        login::routes,
        rights::routes,
        secrets::routes,
        tokens::routes,
    ] {
        routes(handlers);
    }
}

/// The mode that is asked for.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NewMode")]
pub(crate) struct ModeBody {
    /// `open`, `enabled` or `required`.
    #[schemars(with = "String")]
    mode: Mode,
    /// Require it although somebody would be shut out.
    #[serde(default)]
    force: bool,
}

/// Why the CA is rotated.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "Rotation")]
pub(crate) struct RotateBody {
    /// The root key is replaced too, and the old CA ends at once.
    compromised: bool,
    /// With `compromised`: if the root key is lost, the secrets are given up.
    force: bool,
}

/// Refuses a query: these routes take none.
fn no_query(call: &mut Call) -> Result<(), Problem> {
    std::mem::take(&mut call.query).done()
}

fn body<T: DeserializeOwned>(call: &mut Call, bytes: &[u8]) -> Result<T, Problem> {
    no_query(call)?;
    Ok(parse::json(bytes)?)
}

/// The name in the path.
fn name(call: &Call) -> Result<Name, Problem> {
    Name::new(call.name()).map_err(|error| Problem::NoSuchThing(format!("such name: {error}")))
}

fn noted(mut response: Response, action: String) -> Response {
    response.extensions_mut().insert(Noted(action));
    response
}

/// The answer to a change, with what the audit says of it.
fn done(action: String) -> Response {
    noted(with_status(Response::default(), StatusCode::NO_CONTENT), action)
}

async fn change(mut call: Call, action: String, operation: Operation) -> Answer {
    no_query(&mut call)?;
    call.shared.api.registrar.change(&call.caller.by, operation).await?;
    Ok(done(action))
}

fn listed<T: Serialize>(call: &Call, items: impl IntoIterator<Item = T>) -> Answer {
    let revision = call.shared.api.quorum.status().revision.get();
    json(&List { revision, items: items.into_iter().collect(), r#continue: None })
}

async fn set_mode(mut call: Call, bytes: Bytes) -> Answer {
    let ModeBody { mode, force } = body(&mut call, &bytes)?;
    let action = format!("set security to {mode}");
    if mode == Mode::Enabled {
        call.shared.api.registrar.enable(&call.caller.by).await?;
        return Ok(done(action));
    }
    if mode == Mode::Required && call.security().await?.mode() == Mode::Enabled {
        let status = status::with_root_keys(&call).await?;
        let needed = status.members.len() / 2 + 1;
        // Not even by force: the quorum could never again agree on a key for the others.
        let keeps_quorum = status.members.iter().filter(|it| it.has_root_key).count() >= needed;
        if !keeps_quorum || !force && !status.obstacles.is_empty() {
            let why = status.obstacles.join("; ");
            return Err(Problem::SecurityRefused(format!(
                "security cannot be required yet: {why}"
            )));
        }
    }
    change(call, action, Operation::Mode(mode)).await
}

fn show_ca(mut call: Call) -> Answer {
    no_query(&mut call)?;
    let ca = &call.shared.api.registrar.tls().anchors().ca;
    if ca.is_empty() {
        return Err(Problem::NoSuchThing("CA; run kraken security enable".to_owned()));
    }
    json(&CaView { certificate: pem("CERTIFICATE", ca), fingerprint: fingerprint(ca).to_string() })
}

async fn rotate(mut call: Call, bytes: Bytes) -> Answer {
    let (rotation, action) = match body(&mut call, &bytes)? {
        RotateBody { compromised: false, .. } => (Rotation::Planned, "rotate the CA"),
        RotateBody { force: false, .. } => {
            (Rotation::Compromised, "replace the CA and the root key")
        }
        RotateBody { .. } => (Rotation::Lost, "replace the CA and the root key, by force"),
    };
    call.shared.api.registrar.rotate(&call.caller.by, rotation).await?;
    Ok(done(action.to_owned()))
}

async fn recovery_key(mut call: Call) -> Answer {
    no_query(&mut call)?;
    let key = call.shared.api.registrar.recovery_key(&call.caller.by).await?;
    Ok(noted(json(&RecoveryKey { key })?, "see the recovery key".to_owned()))
}

async fn recover(mut call: Call, bytes: Bytes) -> Answer {
    let RecoveryKey { key } = body(&mut call, &bytes)?;
    call.shared.api.registrar.recover(&key).await?;
    Ok(done("recover the root key".to_owned()))
}
