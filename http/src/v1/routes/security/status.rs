//! How far security has come: who has a key, who talks plain, what roles would refuse.

use std::time::Duration;

use futures_util::future::join_all;
use kraken_actors::quorum::Member;
use kraken_engine::model::nodeset::fold;
use kraken_identity::{fingerprint, verdict::expiry};
use kraken_tls::web::Certificate;
use kraken_types::view::security::{KeyState, MemberSecurity, SecurityView};
use tokio::time::{Instant, sleep};

use super::{Answer, keys, no_query};
use crate::{problem::Problem, request::call::Call, wire::reply::json};

/// How long members are given to fetch the root key, and how often they are asked.
const ROOT_KEY_TIMEOUT: Duration = Duration::from_secs(5);
const ROOT_KEY_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn show(mut call: Call) -> Answer {
    let is_local = call.query.flag("local")?;
    no_query(&mut call)?;
    json(&if is_local { of_this_member(&call) } else { of_cluster(&call).await? })
}

fn of_this_member(call: &Call) -> SecurityView {
    let (api, tls) = (&call.shared.api, call.shared.api.registrar.tls());
    let (security, plain) = (tls.registry(), tls.plain_peers().into_iter());
    let expiry_of_http = call.shared.limits.certificate.as_ref().and_then(Certificate::expiry);
    let own = MemberSecurity {
        name: api.node.to_string(),
        answers: true,
        has_root_key: api.registrar.root(&security).is_ok(),
        certificate_seconds_left: tls.keyring().seconds_left(),
        http_certificate_seconds_left: expiry_of_http
            .map(|end| end.since(api.clock.wall()).as_secs()),
        plain: plain.map(|(protocol, from)| format!("{from} ({})", protocol.name())).collect(),
        tolerated: call.shared.access.tolerated.recent(api.clock.wall()),
    };
    SecurityView {
        mode: security.mode().to_string(),
        ca: security.root.map(|_| fingerprint(&security.anchors.ca).to_string()),
        ca_seconds_left: expiry(&security.anchors.ca)
            .map(|end| end.since(api.clock.wall()).as_secs()),
        is_recovery_key_shown: security.is_recovery_key_shown,
        members: vec![own],
        ..SecurityView::default()
    }
}

async fn of_member(member: &Member, call: &Call) -> MemberSecurity {
    let told = if member.name == call.shared.api.node {
        Some(of_this_member(call))
    } else {
        call.shared.api.ask_member(member, "/v1/security?local=true").await
    };
    let silent = || MemberSecurity { name: member.name.to_string(), ..MemberSecurity::default() };
    told.and_then(|mut told| told.members.pop()).unwrap_or_else(silent)
}

/// The status once the members that have just joined have fetched the root key.
pub(super) async fn with_root_keys(call: &Call) -> Result<SecurityView, Problem> {
    let deadline = Instant::now() + ROOT_KEY_TIMEOUT;
    loop {
        let status = of_cluster(call).await?;
        let is_fetching = status.members.iter().any(|it| it.answers && !it.has_root_key);
        if !is_fetching || Instant::now() >= deadline {
            return Ok(status);
        }
        sleep(ROOT_KEY_INTERVAL).await;
    }
}

/// Whether only this member has the root key, after the others have had time to fetch it.
pub(in crate::v1::routes) async fn has_only_root_key(call: &Call, member: &str) -> bool {
    if of_this_member(call).members.iter().any(|it| it.has_root_key && it.name != member) {
        return false;
    }
    let members = with_root_keys(call).await.map_or_default(|it| it.members);
    members.len() > 1 && members.iter().all(|it| it.has_root_key == (it.name == member))
}

pub(super) async fn of_cluster(call: &Call) -> Result<SecurityView, Problem> {
    let (nodes, mut view) = (keys::of_nodes(call).await?, of_this_member(call));
    for node in &nodes {
        *view.nodes.entry(node.state).or_default() += 1;
    }
    if view.ca.is_none() {
        return Ok(SecurityView { members: Vec::new(), ..view });
    }
    let mut members = call.shared.api.quorum.status().members;
    members.sort_by(|one, other| one.name.cmp(&other.name));
    view.members = join_all(members.iter().map(|member| of_member(member, call))).await;
    // Of a node that was never attached nothing says that it has an agent.
    let keyless = nodes.iter().filter(|node| node.state == KeyState::Expected && node.was_attached);
    let keyless = fold(keyless.map(|node| node.name.as_str()));
    view.obstacles.extend((!keyless.is_empty()).then(|| format!("without a key: {keyless}")));
    for MemberSecurity { name, answers, has_root_key, plain, tolerated, .. } in &view.members {
        if !has_root_key {
            let why =
                if *answers { "does not have the root key" } else { "does not answer with TLS" };
            view.obstacles.push(format!("{name} {why}"));
        }
        if let Some(first) = plain.first() {
            let more = if plain.len() > 1 {
                format!(" and {} more", plain.len() - 1)
            } else {
                String::new()
            };
            view.obstacles.push(format!("without TLS at {name}: {first}{more}"));
        }
        view.obstacles.extend(tolerated.iter().map(|it| {
            format!(
                "{name} would refuse {} from {}: {}, at {}",
                it.subject, it.from, it.last, it.at
            )
        }));
    }
    Ok(view)
}
