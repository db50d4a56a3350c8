//! Who did what: the writes in the history of objects, joined with the audit files of all members.

use std::{collections::VecDeque, ops::ControlFlow};

use futures_util::future::join_all;
use kraken_actors::{audit::Entry, quorum::Consistency};
use kraken_client::oidc::form;
use kraken_engine::{model::time::Millis, store::history::Record};
use kraken_types::{
    time,
    view::{
        reference,
        security::{AuditList, AuditView},
    },
};

use super::{Answer, no_query};
use crate::{
    problem::Problem,
    request::call::Call,
    v1::routes::history::Time,
    wire::{offload::offload, reply::json},
};

/// Most entries of one answer.
pub(crate) const ENTRIES_MAX: usize = 10_000;
const ENTRIES: usize = 100;
/// Objects that are named of one write.
const NAMED_MAX: usize = 3;

pub(super) async fn list(mut call: Call) -> Answer {
    let limit = call.query.number("limit")?.unwrap_or(ENTRIES);
    if !(1..=ENTRIES_MAX).contains(&limit) {
        return Err(Problem::query("limit", format!("it must be from 1 to {ENTRIES_MAX}")));
    }
    let (by, is_local) = (call.query.take("by").unwrap_or_default(), call.query.flag("local")?);
    no_query(&mut call)?;
    let api = &call.shared.api;
    let mut list = AuditList { items: noted(&call, by.clone(), limit).await?, missing: Vec::new() };
    if !is_local {
        let path = format!("/v1/audit?local=true&limit={limit}&{}", form(&[("by", &by)]));
        let mut others = api.quorum.status().members;
        others.retain(|member| member.name != api.node);
        let answers =
            join_all(others.iter().map(|other| api.ask_member::<AuditList>(other, &path)));
        for (other, answer) in others.iter().zip(answers.await) {
            match answer {
                Some(answer) => list.items.extend(answer.items),
                None => list.missing.push(other.name.to_string()),
            }
        }
        list.items.extend(written(&call, by, limit).await?);
    }
    list.items.sort_by(|one, other| one.time.cmp(&other.time));
    list.items.drain(..list.items.len().saturating_sub(limit));
    json(&list)
}

async fn noted(call: &Call, by: String, limit: usize) -> Result<Vec<AuditView>, Problem> {
    let (audit, member) = (call.shared.api.registrar.audit().clone(), &call.shared.api.node);
    let entries = offload(move || audit.read(limit, |it| by.is_empty() || it.by == by)).await?;
    let entries = entries
        .map_err(|error| Problem::Unavailable(format!("the audit cannot be read: {error}")))?;
    let view = |Entry { at_ms, by, from, action, refused }| AuditView {
        time: time::format(Millis::new(at_ms)),
        by,
        action,
        refused,
        from: Some(from),
        member: Some(member.to_string()),
        revision: None,
    };
    Ok(entries.into_iter().rev().map(view).collect())
}

/// What the engines of members write is shown only to who asks for it by name.
async fn written(call: &Call, by: String, limit: usize) -> Result<VecDeque<AuditView>, Problem> {
    let (history, _) = Time::all(Consistency::Linearizable, call).await?;
    let read = move |history: Time| {
        let mut newest = VecDeque::new();
        history.each(|record| {
            let subject = record.by.as_deref();
            if subject.is_some_and(|it| it == by || by.is_empty() && !it.starts_with("node/")) {
                newest.push_back(of_write(record));
                newest.drain(..newest.len().saturating_sub(limit));
            }
            ControlFlow::Continue(())
        })?;
        Ok(newest)
    };
    history.offload(read).await?
}

fn of_write(Record { revision, at, by, mut changes, .. }: Record) -> AuditView {
    changes.sort_by(|one, other| one.key.cmp(&other.key));
    let named = changes.iter().take(NAMED_MAX).map(|change| {
        let verb = if change.removed {
            "delete"
        } else {
            change.before.as_ref().map_or("create", |_| "update")
        };
        format!("{verb} {}", reference(&change.key))
    });
    let more = (changes.len() > NAMED_MAX).then(|| format!("{} more", changes.len() - NAMED_MAX));
    let action = named.chain(more).collect::<Vec<_>>().join(", ");
    let (time, by) = (time::format(at), by.unwrap_or_default());
    AuditView { time, by, action, revision: Some(revision.get()), ..AuditView::default() }
}
