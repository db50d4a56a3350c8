//! `GET /v1/cluster`: how the quorum is, and whether the next member may be restarted, whichever
//! member is asked.

use std::collections::BTreeMap;

use kraken_actors::quorum::{Consistency, Member, QuorumStatus, Standings, read};
use kraken_engine::{
    fleet::Fleet,
    model::{
        id::Name,
        link::{LINK_PATH, Link},
        members::{self, Condition, advise},
        time::Millis,
        upgrade::VERSION_PATH,
    },
    store::Store,
};
use kraken_types::{time, view::cluster::Concern};
use serde_json::{Value as Json, json};
use warp::reply::Response;

use crate::{
    api::Api,
    problem::Problem,
    request::{call::Call, metrics::backup_metrics},
    wire::reply::{self, with_revision},
};

pub(super) async fn show(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let api = &call.shared.api;
    let status = api.quorum.status();
    let standings = api.quorum.standings().await;
    let conditions = conditions(&call, &status, standings.as_ref()).await?;
    let named = |member: &&Member| Some(member.id) == status.leader;
    let leader_name = status.members.iter().find(named).map(|member| member.name.clone());
    let mut body = json!(status);
    body["node"] = json!(api.node);
    body["version"] = json!(api.version);
    body["leaderName"] = json!(leader_name);
    body["epoch"] = json!(api.quorum.epoch());
    if let Some(it) = api.quorum.exclusion() {
        let (message, fix) = (it.cause(api.node.as_str()), it.remedy().to_owned());
        body["exclusion"] = json!(Concern { message, fix });
    } else if status.cluster.is_some() {
        let advice = advise(&conditions, standings.is_some());
        body["mayRestart"] = json!(advice.may_restart);
        body["restartAdvice"] = json!(advice.text);
    }
    let concerns = concerns(api).await;
    if !concerns.is_empty() {
        body["concerns"] = json!(concerns);
    }
    let versions = versions(&call, &status).await?;
    let shown = status.members.iter().zip(&conditions).map(|(member, known)| {
        let mut shown = json!(member);
        if let Some(version) = versions.get(&member.name) {
            shown["version"] = json!(version);
        }
        shown["state"] = json!(known.condition.as_str());
        if let Condition::Away(ms) = known.condition {
            let since = api.clock.wall().get().saturating_sub(ms);
            shown["awaySince"] = json!(time::format(Millis::new(since)));
        }
        if let Some(standing) = standings.as_ref().and_then(|all| all.of(member.id)) {
            shown["matched"] = json!(standing.matched);
        }
        shown
    });
    body["members"] = Json::Array(shown.collect());
    Ok(with_revision(reply::json(&body)?, status.revision))
}

async fn concerns(api: &Api) -> Vec<Concern> {
    let (node, missing) = (&api.node, api.images.missing());
    let backups = backup_metrics::failure().map(|why| Concern {
        message: format!("the scheduled backups of {node} fail: {why}"),
        fix: "check the quorum, backup.folder and its disk; it is tried again within a minute"
            .to_owned(),
    });
    let blobs = (missing > 0).then(|| Concern {
        message: format!(
            "{node} lacks {missing} of the files of images and large sources, and cannot fetch them"
        ),
        fix: "copy `blobs` from an old data folder, or add the images and apply the site again"
            .to_owned(),
    });
    let is_pending = read(&*api.quorum, Consistency::Stale, Store::awaits_confirmation).await;
    let restore = is_pending.is_ok_and(|it| it).then(|| Concern {
        message: "the cluster was restored, and no admin has confirmed that yet".to_owned(),
        fix: "run `kraken cluster confirm` as root on a member".to_owned(),
    });
    restore.into_iter().chain(backups).chain(blobs).collect()
}

/// The versions of Kraken that the members have reported.
async fn versions(call: &Call, status: &QuorumStatus) -> Result<BTreeMap<Name, String>, Problem> {
    let names: Vec<Name> = status.members.iter().map(|member| member.name.clone()).collect();
    let read = move |fleet: &Fleet| {
        let version = |name: Name| {
            let seen = fleet.seen(fleet.node(&name)?.uid)?.get(VERSION_PATH)?;
            Some((name, seen.value.as_ref()?.as_str()?.to_owned()))
        };
        names.into_iter().filter_map(version).collect()
    };
    Ok(call.shared.api.state.read(read).await?)
}

/// How the members are: as the leader says; where none does, as the links of their nodes tell.
async fn conditions(
    call: &Call,
    status: &QuorumStatus,
    standings: Option<&Standings>,
) -> Result<Vec<members::Member>, Problem> {
    let api = &call.shared.api;
    let now = api.clock.steady();
    let names: Vec<Name> = status.members.iter().map(|member| member.name.clone()).collect();
    let lost = move |fleet: &Fleet| {
        let lost = |name: &Name| {
            let link = fleet.seen(fleet.node(name)?.uid)?.get(LINK_PATH)?;
            let is_down = link.value == Some(Link::Down.as_str().into());
            is_down.then(|| now.since_ms(link.seen_at))
        };
        names.iter().map(lost).collect::<Vec<_>>()
    };
    let lost = api.state.read(lost).await?;
    let known = |(member, lost): (&Member, Option<u64>)| {
        let condition = match (standings.and_then(|all| all.condition(member.id)), lost) {
            (Some(condition), _) => condition,
            (None, _) if Some(member.id) == status.member => Condition::Up,
            (None, Some(ms)) => Condition::Away(ms),
            (None, None) => Condition::Unknown,
        };
        members::Member { name: member.name.clone(), votes: member.voter, condition }
    };
    Ok(status.members.iter().zip(lost).map(known).collect())
}
