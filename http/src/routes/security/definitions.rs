//! Routes about what is defined under a name: roles, bindings, issuers and secrets.

use bytes::Bytes;
use kraken_engine::model::{
    id::Name,
    security::{BUILT_IN, Issuer, Operation, Role, SECRET_BYTES_MAX, Security, Verb, View},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use super::{Answer, change, done, listed, name, no_query};
use crate::{
    call::Call,
    document::{self, typed},
    problem::{Fault, Problem},
    provider,
    routes::Handlers,
};

type Defining<T> = fn(Name, Option<T>) -> Operation;

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("roles.list", |call| list(call, roles));
    handlers.read("bindings.list", |call| {
        list(call, |all, _| all.bindings.iter().map(named).collect())
    });
    handlers
        .read("issuers.list", |call| list(call, |all, _| all.issuers.iter().map(named).collect()));
    handlers.read("secrets.list", |call| list(call, secrets));
    handlers.write("roles.put", |call, body| put(call, body, "role", Operation::Role));
    handlers.write("bindings.put", |call, body| put(call, body, "binding", Operation::Binding));
    handlers.write("issuers.put", |call, body| put(call, body, "issuer", Operation::Issuer));
    handlers.write("secrets.put", put_secret);
    handlers.write("roles.delete", |call, _| delete(call, "role", Operation::Role));
    handlers.write("bindings.delete", |call, _| delete(call, "binding", Operation::Binding));
    handlers.write("issuers.delete", |call, _| delete(call, "issuer", Operation::Issuer));
    handlers.write("secrets.delete", |call, _| delete(call, "secret", Operation::Secret));
    handlers.write("tokens.delete", |call, _| delete(call, "token", Operation::Token));
}

fn named((name, definition): (impl Serialize, impl Serialize)) -> Json {
    let mut item = json!(definition);
    item["name"] = json!(name);
    item
}

fn roles(security: &Security, _: &View) -> Vec<Json> {
    let built_in = BUILT_IN.iter().map(|(name, _)| named((name, Role::built_in(name))));
    built_in.chain(security.roles.iter().map(named)).collect()
}

fn secrets(security: &Security, view: &View) -> Vec<Json> {
    let knows = |name: &Name| {
        view.may(Verb::Audit)
            || [Verb::Use, Verb::Seal].iter().any(|it| view.on_secret(*it, name.as_str()).is_some())
    };
    let known = security.secrets.iter().filter(|(name, _)| knows(name));
    known.map(|(name, secret)| json!({ "name": name, "version": secret.version })).collect()
}

async fn list(mut call: Call, items: fn(&Security, &View) -> Vec<Json>) -> Answer {
    no_query(&mut call)?;
    let security = call.security().await?;
    listed(&call, items(&security, &*call.rights(&security)?))
}

async fn put<T: Serialize + DeserializeOwned>(
    call: Call,
    body: Bytes,
    what: &str,
    defining: Defining<T>,
) -> Answer {
    let name = name(&call)?;
    let definition: T =
        typed::read(document::one(&body)?).map_err(|fault| Problem::BadBody(vec![fault]))?;
    let action = format!("set {what} {name} to {}", json!(definition));
    let operation = defining(name, Some(definition));
    if let Operation::Role(name, Some(role)) = &operation {
        let security = call.shared.api.registrar.tls().registry();
        let stored = security.roles.get(name).map_or(&[][..], |role| &role.rules);
        let new = role.rules.iter().filter(|rule| !stored.contains(rule));
        for selector in new.filter_map(|rule| rule.selector.as_ref()) {
            selector
                .check_separators()
                .map_err(|why| Problem::Invalid(vec![Fault::at("selector", why)]))?;
        }
    }
    if let Operation::Issuer(_, Some(Issuer { url, .. })) = &operation {
        provider::checked(url).map_err(|why| Problem::Invalid(vec![Fault::at("url", why)]))?;
    }
    change(call, action, operation).await
}

async fn put_secret(mut call: Call, body: Bytes) -> Answer {
    no_query(&mut call)?;
    let name = name(&call)?;
    if body.is_empty() || body.len() > SECRET_BYTES_MAX {
        return Err(Problem::body(format!("a secret has 1 to {SECRET_BYTES_MAX} bytes")));
    }
    call.shared.api.registrar.set_secret(&call.caller.by, &name, &body).await?;
    Ok(done(format!("set secret {name}")))
}

async fn delete<T>(call: Call, what: &str, defining: Defining<T>) -> Answer {
    let name = name(&call)?;
    change(call, format!("delete {what} {name}"), defining(name, None)).await
}
