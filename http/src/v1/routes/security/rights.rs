//! Routes that tell callers who they are and what they may do.

use std::collections::BTreeSet;

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        object::Labels,
        path::Path,
        security::{Grant, Proof, Verb, View},
    },
    store::Store,
};
use kraken_manifest::document::parse_reference;
use kraken_types::view::security::{CanView, WhoView};

use super::{Answer, no_query};
use crate::{problem::Problem, request::call::Call, v1::routes::Handlers, wire::reply::json};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("whoami", |call| std::future::ready(whoami(call)));
    handlers.read("can", can);
}

fn source(grant: &Grant) -> String {
    let within = grant.namespace.as_ref().map(|namespace| format!(" in {namespace}"));
    format!("{}{}", grant.source, within.unwrap_or_default())
}

fn whoami(mut call: Call) -> Answer {
    no_query(&mut call)?;
    let (security, caller) = (call.shared.api.registrar.tls().registry(), &call.caller);
    let roles: BTreeSet<String> = call.rights(&security)?.grants.iter().map(source).collect();
    let credential = match &caller.by.proof {
        _ if caller.session.is_some() => "browser session".to_owned(),
        Proof::Key(key) => format!("key {}", key.short()),
        Proof::Token(..) => "API token".to_owned(),
        Proof::Issuer(issuer) => format!("ID token of {issuer}"),
        Proof::Engine | Proof::Owner | Proof::Plain | Proof::Local => "none".to_owned(),
    };
    json(&WhoView {
        subject: caller.by.subject.clone(),
        groups: caller.by.groups.clone(),
        credential,
        roles: roles.into_iter().collect(),
        mode: security.mode().to_string(),
        is_tolerated: caller.by.proof == Proof::Plain && security.exempts(&caller.by),
        csrf: caller.session.as_ref().map(|(csrf, _)| csrf.clone()),
    })
}

async fn can(mut call: Call) -> Answer {
    let verb =
        call.query.parse::<Verb>("verb")?.ok_or_else(|| Problem::query("verb", "name one"))?;
    let (object, path) = (call.query.take("object"), call.query.take("path"));
    let path = path
        .map(|it| Path::from_typed(&it))
        .transpose()
        .map_err(|why| Problem::query("path", why))?;
    no_query(&mut call)?;
    let store = call.read(Consistency::Linearizable, Store::clone).await?;
    let view = call.rights(store.security())?;
    let store = store.seen_by(view.clone());
    let found =
        |grant: Option<&Grant>| grant.map(source).ok_or(format!("no role grants {verb} there"));
    let decided = match object {
        Some(secret) if verb.is_of_secrets() => {
            found(view.on_secret(verb, secret.strip_prefix("secret/").unwrap_or(&secret)))
        }
        Some(object) if !verb.is_of_cluster() => on_object(&store, &view, verb, (&object, path))?,
        _ if verb == Verb::Plan && view.is_admin() => found(view.on_all(Verb::Read, None)),
        _ => found(view.on_all(verb, None)),
    };
    let is_held = matches!(verb, Verb::Seal | Verb::Grant | Verb::Audit);
    json(&match decided {
        Ok(by) => CanView { allowed: true, why: format!("by {by}") },
        Err(why) if store.security().exempts(&call.caller.by) && !is_held => {
            CanView { allowed: true, why: format!("until security is required: {why}") }
        }
        Err(why) => CanView { allowed: false, why },
    })
}

/// By what it is allowed, or why not. An object that the caller does not see has no labels.
fn on_object(
    store: &Store,
    view: &View,
    verb: Verb,
    (object, path): (&str, Option<Path>),
) -> Result<Result<String, String>, Problem> {
    let key = parse_reference(object).map_err(|why| Problem::query("object", why))?;
    let (held, none) = (store.find(&key), Labels::new());
    let on = |verb| {
        let labels = held.map_or(&none, |held| &held.labels);
        let grant = view.on(verb, (&key, labels), path.as_ref().map(Path::as_str));
        grant.map(source).ok_or(format!("no role grants {verb} there"))
    };
    let is_code = path.as_ref().is_some_and(|path| store.needs_run(&key, path));
    let runs = verb == Verb::Run || matches!(verb, Verb::Create | Verb::Update) && is_code;
    Ok(on(verb).and_then(|by| {
        if runs && !view.is_admin() && held.is_some_and(|held| store.is_on_member(held)) {
            return Err("only an admin may change what runs on a member".to_owned());
        }
        if runs
            && path.as_ref().is_some_and(|path| Store::needs_manage(&key, path))
            && !view.may(Verb::Manage)
        {
            return Err("that path names a machine, which needs manage".to_owned());
        }
        if runs { on(Verb::Run).and(Ok(by)) } else { Ok(by) }
    }))
}
