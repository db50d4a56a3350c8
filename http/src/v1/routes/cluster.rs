//! The quorum: how it is, founding and joining, who leads, who leaves.

mod show;

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kraken_actors::quorum::{QuorumError, QuorumStatus};
use kraken_engine::model::{
    id::{MemberId, Name},
    security::{By, Class, Operation},
};
use kraken_manifest::parse;
use kraken_types::view::{LeaderView, MembershipView};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{sleep, timeout};
use warp::{http::StatusCode, reply::Response};

use self::show::show;
use super::{handlers::Handlers, security::status::has_only_root_key};
use crate::{
    problem::Problem,
    request::call::Call,
    wire::reply::{self, with_status},
};

/// Most addresses through which a member may be asked to join.
pub(crate) const VIA_MAX: usize = 16;
/// How long a removal waits for the key of the removed member to be retired.
const KEY_RETIRED_WITHIN: Duration = Duration::from_secs(5);
const KEY_POLL_EVERY: Duration = Duration::from_millis(20);

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("cluster.show", show);
    handlers.write("cluster.init", |call, _| init(call));
    handlers.write("cluster.join", join);
    handlers.write("cluster.remove", |call, _| remove(call.name(), call));
    handlers.write("cluster.promote", promote);
    handlers.write("cluster.leader", leader);
}

/// Which cluster to join.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(rename = "Join")]
pub(crate) struct JoinBody {
    /// Raft addresses of members, `host:port`.
    #[schemars(length(min = 1, max = VIA_MAX))]
    via: Vec<String>,
    /// Not to vote until it is promoted.
    #[serde(default)]
    learner: bool,
}

/// Who is to vote.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(rename = "Promote")]
pub(crate) struct PromoteBody {
    /// The id or name of a learner.
    member: IdOrName,
}

/// Who is to lead.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(rename = "NewLeader")]
pub(crate) struct LeaderBody {
    /// The id or name of a member.
    to: IdOrName,
}

/// The id or name of a member.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "name a member by its id or its name")]
enum IdOrName {
    Id(u64),
    Name(String),
}

/// Waits for a change of membership no longer than a client will.
async fn within<T>(
    call: &Call,
    change: BoxFuture<'_, Result<T, QuorumError>>,
) -> Result<T, Problem> {
    match tokio::time::timeout(MEMBERSHIP_WAITS * call.shared.limits.quorum_timeout, change).await {
        Ok(changed) => Ok(changed?),
        Err(_) => Err(Problem::Timeout("the membership change is still in progress".to_owned())),
    }
}

/// A change of membership waits until the new member has caught up: this many times as long as any
/// other request.
const MEMBERSHIP_WAITS: u32 = 4;

async fn init(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let member = within(&call, call.shared.api.quorum.init()).await?;
    Ok(with_status(reply::json(&membership(member))?, StatusCode::CREATED))
}

async fn join(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let JoinBody { via, learner } = parse::json(&body)?;
    if via.is_empty() || via.len() > VIA_MAX {
        let why = format!("`via` needs 1 to {VIA_MAX} member addresses");
        return Err(Problem::body(why));
    }
    let joined = within(&call, call.shared.api.quorum.join(via, learner)).await;
    let member = joined.map_err(|problem| match problem {
        Problem::Timeout(text) => Problem::Timeout(format!(
            "{text}; check the addresses, and after a restore run `kraken ca recover` first"
        )),
        other => other,
    })?;
    reply::json(&membership(member))
}

/// Word of a member.
fn membership(member: MemberId) -> MembershipView {
    MembershipView { member: member.get() }
}

/// A member by id, else by name.
fn member(status: &QuorumStatus, asked: &IdOrName) -> Result<MemberId, Problem> {
    let (id, text) = match asked {
        IdOrName::Id(id) => (Some(*id), id.to_string()),
        IdOrName::Name(name) => (name.parse().ok(), name.clone()),
    };
    let by_name = status.members.iter().find(|member| member.name.as_str() == text);
    let by_id = || status.members.iter().find(|member| Some(member.id.get()) == id);
    let found = by_name.or_else(by_id).map(|member| member.id);
    found.ok_or_else(|| Problem::NoSuchThing(format!("member {text}")))
}

async fn remove(name: String, mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let quorum = &call.shared.api.quorum;
    let status = quorum.status();
    let id = member(&status, &IdOrName::Name(name))?;
    let (registrar, node) = (&call.shared.api.registrar, &call.shared.api.node);
    let before = registrar.tls().registry();
    let removed = status.members.iter().find(|member| member.id == id);
    if let Some(name) = removed.map(|it| &it.name)
        && has_only_root_key(&call, name.as_str()).await
    {
        let why = format!(
            "only {name} has the root key, which opens the secrets; try again when `kraken \
             security status` shows that another member has fetched it"
        );
        return Err(QuorumError::Refused(why).into());
    }
    within(&call, quorum.remove(id)).await?;
    // A member that has removed itself receives no further entries.
    if let Some(removed) = removed.filter(|member| member.name != *node)
        && timeout(KEY_RETIRED_WITHIN, key_retired(&call, &removed.name)).await.is_err()
        && let Some((key, _)) = before.key_of(&removed.name)
    {
        // A leader that has only just started takes it for the key of a member that is joining.
        let by = By::engine(node);
        drop(timeout(KEY_RETIRED_WITHIN, registrar.change(&by, Operation::Retire(key))).await);
    }
    reply::json(&membership(id))
}

/// Waits until the leader has retired a former member's key. Until then, a replacement with the
/// same name is refused.
async fn key_retired(call: &Call, name: &Name) {
    let is_held = || {
        let security = call.shared.api.registrar.tls().registry();
        security.anchors.pins.values().any(|(held, class)| held == name && *class == Class::Member)
    };
    while is_held() {
        sleep(KEY_POLL_EVERY).await;
    }
}

async fn promote(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let PromoteBody { member: asked } = parse::json(&body)?;
    let quorum = &call.shared.api.quorum;
    let id = member(&quorum.status(), &asked)?;
    within(&call, quorum.promote(id)).await?;
    reply::json(&membership(id))
}

async fn leader(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let LeaderBody { to } = parse::json(&body)?;
    let quorum = &call.shared.api.quorum;
    let id = member(&quorum.status(), &to)?;
    within(&call, quorum.transfer(id)).await?;
    reply::json(&LeaderView { leader: id.get() })
}
