//! Routes about the keys of nodes and users.

use std::collections::BTreeMap;

use bytes::Bytes;
use kraken_engine::{
    fleet::{Fleet, LINK_PATH},
    model::{
        id::Name,
        namesake::namesake_of,
        security::{Class, Fingerprint, Identity, NodeKey, Operation},
    },
};
use kraken_types::{
    time,
    view::security::{KeyState, KeyView},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{Answer, body, change, listed, name, no_query};
use crate::{problem::Problem, request::call::Call, v1::routes::Handlers};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("keys.list", list);
    handlers.write("keys.revoke", |call, _| end(call, "revoke", Operation::Revoke));
    handlers.write("keys.reset", |call, _| end(call, "reset", Operation::Reset));
    handlers.write("keys.accept", accept);
    handlers.write("keys.revokeUser", revoke_user);
}

/// Which key is to have the name.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "AcceptedKey")]
pub(crate) struct AcceptBody {
    /// Its fingerprint.
    #[schemars(with = "String")]
    key: Fingerprint,
}

/// Who is revoked.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RevokedSubject")]
pub(crate) struct SubjectBody {
    /// `user/NAME` or `local/NAME`.
    subject: String,
}

fn active(key: Fingerprint, identity: &Identity) -> KeyView {
    KeyView {
        name: identity.name.clone(),
        class: Some(identity.class.to_string()),
        state: KeyState::Active,
        key: Some(key.to_string()),
        since: Some(time::format(identity.since)),
        ..KeyView::default()
    }
}

/// All nodes that are in Cfg or have enrolled.
pub(super) async fn of_nodes(call: &Call) -> Result<Vec<KeyView>, Problem> {
    let (security, now) = (call.security().await?, call.shared.api.clock.steady());
    let look = move |fleet: &Fleet| -> BTreeMap<Name, (bool, bool)> {
        let nodes = fleet.objects().filter(|object| object.key.is_node());
        let seen = nodes.map(|node| {
            let dsc = fleet.dsc(node.uid);
            (
                node.key.name.clone(),
                (dsc.get(LINK_PATH).is_some(), namesake_of(&dsc, now).is_some()),
            )
        });
        seen.collect()
    };
    let mut nodes = call.shared.api.state.read(look).await?;
    for (name, _) in security.nodes.iter().filter(|(_, it)| it.key.is_some() || it.is_revoked) {
        nodes.entry(name.clone()).or_default();
    }
    let view = |(name, (was_attached, is_copied)): (Name, (bool, bool))| {
        let NodeKey { is_revoked, claimant, .. } =
            security.nodes.get(&name).cloned().unwrap_or_default();
        let view = security.key_of(&name).map_or_default(|(key, of)| active(key, of));
        let state = match view.state {
            _ if is_revoked => KeyState::Revoked,
            KeyState::Active if is_copied || claimant.is_some() => KeyState::Duplicate,
            state => state,
        };
        let claimant = claimant.map(|(key, _)| key.to_string());
        KeyView { name: name.into(), state, claimant, was_attached, ..view }
    };
    Ok(nodes.into_iter().map(view).collect())
}

async fn list(mut call: Call) -> Answer {
    no_query(&mut call)?;
    let (nodes, security) = (of_nodes(&call).await?, call.shared.api.registrar.tls().registry());
    let users = security.keys.iter().filter(|(_, identity)| identity.class == Class::User);
    listed(&call, nodes.into_iter().chain(users.map(|(key, of)| active(*key, of))))
}

async fn end(call: Call, verb: &str, operation: fn(Name) -> Operation) -> Answer {
    let node = name(&call)?;
    if call.shared.api.quorum.status().members.iter().any(|member| member.name == node) {
        return Err(Problem::SecurityRefused(format!(
            "{node} is a member; kraken cluster remove removes it from the quorum and revokes its \
             key"
        )));
    }
    change(call, format!("{verb} node {node}"), operation(node)).await
}

async fn accept(mut call: Call, bytes: Bytes) -> Answer {
    let (AcceptBody { key }, node) = (body(&mut call, &bytes)?, name(&call)?);
    change(
        call,
        format!("accept key {} for node {node}", key.short()),
        Operation::Accept(node, key),
    )
    .await
}

async fn revoke_user(mut call: Call, bytes: Bytes) -> Answer {
    let SubjectBody { subject } = body(&mut call, &bytes)?;
    let (sort, name) = subject.split_once('/').unwrap_or_default();
    if !["user", "local"].contains(&sort) || !(1..=512).contains(&name.len()) {
        return Err(Problem::body("`subject` is user/NAME or local/NAME"));
    }
    change(call, format!("revoke {subject}"), Operation::RevokeUser(subject)).await
}
