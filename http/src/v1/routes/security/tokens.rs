//! Routes about tokens. The secret of one is in the answer that makes it, and nowhere else.

use std::fmt::Write as _;

use bytes::Bytes;
use kraken_engine::model::{
    id::Name,
    nodeset::{expand, fold},
    object::{LABEL_BYTES_MAX, LABELS_MAX},
    security::{Class, ITEMS_MAX, Operation, Purpose, Token, Verb},
};
use kraken_identity::{
    fingerprint,
    token::{ApiToken, JoinToken, Seed},
};
use kraken_manifest::validation::values::check_label;
use kraken_types::{
    time,
    view::security::{NewToken, TokenView},
};
use serde_json::json;
use warp::http::StatusCode;

use super::{Answer, body, listed, no_query, noted};
use crate::{
    problem::Problem,
    request::call::Call,
    v1::routes::Handlers,
    wire::reply::{self, with_status},
};

const PROGRAM: &str = "program";
/// How long tokens last unless that is said, in milliseconds: an hour, and 90 days.
const JOIN_MS: u64 = 3_600_000;
const API_MS: u64 = 90 * 86_400_000;

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("tokens.list", list);
    handlers.write("tokens.create", create);
}

fn view(name: &Name, token: &Token) -> TokenView {
    let (r#for, uses, mut scope) = match &token.purpose {
        Purpose::Api { role, .. } => (
            PROGRAM.to_owned(),
            None,
            role.as_ref().map_or("its bindings".to_owned(), |it| format!("role {it}")),
        ),
        Purpose::Join { class, names, uses, .. } if names.is_empty() => {
            (class.to_string(), Some(*uses), "new names".to_owned())
        }
        Purpose::Join { class, names, uses, .. } => {
            (class.to_string(), Some(*uses), fold(names.iter().map(Name::as_str)))
        }
    };
    let details: Vec<String> = match &token.purpose {
        Purpose::Api { namespace, .. } => namespace.iter().map(|it| format!("in {it}")).collect(),
        Purpose::Join { labels, groups, .. } => {
            let labels = labels.iter().map(|(label, value)| format!("{label}={value}"));
            labels.chain(groups.iter().map(|group| format!("group/{group}"))).collect()
        }
    };
    for detail in details {
        write!(scope, " {detail}").unwrap_or_default();
    }
    let (name, maker) = (name.to_string(), token.maker.subject.clone());
    TokenView { name, r#for, scope, uses, expires: time::format(token.expires), maker, token: None }
}

async fn list(mut call: Call) -> Answer {
    no_query(&mut call)?;
    let (security, now) = (call.security().await?, call.shared.api.clock.wall());
    let sees_all = call.rights(&security)?.may(Verb::Audit);
    let is_shown =
        |it: &Token| now < it.expires && (sees_all || it.maker.subject == call.caller.by.subject);
    let shown = security.tokens.iter().filter(|(_, token)| is_shown(token));
    listed(&call, shown.map(|(name, token)| view(name, token)))
}

fn purpose(asked: NewToken) -> Result<Purpose, String> {
    let NewToken { r#for: whom, nodes, user, labels, groups, uses, role, namespace, .. } = asked;
    let class = (whom != PROGRAM).then(|| serde_json::from_value::<Class>(json!(whom)));
    let class =
        class.transpose().map_err(|_| "a token is for a leaf, relay, member, user or program")?;
    let (is_program, is_user) = (class.is_none(), class == Some(Class::User));
    let is_node = !is_program && !is_user;
    for (field, is_given, fits) in [
        ("nodes", nodes.is_some(), is_node),
        ("labels", !labels.is_empty(), is_node),
        ("user", user.is_some(), is_user),
        ("groups", !groups.is_empty(), is_user),
        ("uses", uses.is_some(), !is_program),
        ("role", role.is_some(), is_program),
        ("namespace without a role", namespace.is_some(), role.is_some()),
    ] {
        if is_given && !fits {
            return Err(format!("a token for a {whom} has no {field}"));
        }
    }
    let Some(class) = class else { return Ok(Purpose::Api { role, namespace }) };
    let mut names = match (nodes, user) {
        (Some(nodes), _) => expand(&nodes).map_err(|error| error.to_string())?,
        (None, None) if is_user => return Err("a token for a user names that user".to_owned()),
        (None, user) => user.into_iter().collect(),
    };
    names.sort();
    for (name, value) in &labels {
        check_label(value).map_err(|why| format!("label {name}: {why}"))?;
    }
    if labels.len() > LABELS_MAX || labels.values().any(|value| value.len() > LABEL_BYTES_MAX) {
        return Err(format!("a node has up to {LABELS_MAX} labels of {LABEL_BYTES_MAX} bytes"));
    }
    if groups.len() > ITEMS_MAX || uses == Some(0) {
        return Err(format!("a token has up to {ITEMS_MAX} groups, and at least one use"));
    }
    let uses = uses.unwrap_or(u32::try_from(names.len().max(1)).unwrap_or(u32::MAX));
    let groups = groups.into_iter().map(String::from).collect();
    Ok(Purpose::Join { class, names: names.into(), labels, groups, uses })
}

async fn create(mut call: Call, bytes: Bytes) -> Answer {
    let asked: NewToken = body(&mut call, &bytes)?;
    let (name, ttl_ms, seed) = (asked.name.clone(), asked.ttl_ms, Seed::generate()?);
    let (purpose, security) = (purpose(asked).map_err(Problem::body)?, call.security().await?);
    if security.root.is_none() {
        return Err(Problem::SecurityRefused(
            "there is no CA; run kraken security enable".to_owned(),
        ));
    }
    let joins = matches!(purpose, Purpose::Join { .. });
    let (hash, usual_ms) = if joins { (seed.public()?, JOIN_MS) } else { (seed.hash(), API_MS) };
    let id = name.unwrap_or_else(|| Name::constant(&hash.short()));
    let (api, by) = (&call.shared.api, &call.caller.by);
    let expires = api.clock.wall().after_ms(ttl_ms.unwrap_or(usual_ms));
    let token = Token { hash, expires, maker: by.clone(), purpose };
    api.registrar.change(by, Operation::Token(id.clone(), Some(token.clone()))).await?;

    let mut view = view(&id, &token);
    let action = format!("create token {id} for {}: {}", view.r#for, view.scope);
    view.token = Some(if joins {
        JoinToken { id, seed, ca: fingerprint(&security.anchors.ca) }.to_string()
    } else {
        ApiToken { id, seed }.to_string()
    });
    Ok(noted(with_status(reply::json(&view)?, StatusCode::CREATED), action))
}
