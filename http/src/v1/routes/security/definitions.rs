//! Routes about what is defined under a name: roles, bindings and issuers.

use bytes::Bytes;
use kraken_client::oidc;
use kraken_engine::model::{
    id::Name,
    security::{BUILT_IN, Issuer, Operation, Role, Security},
};
use kraken_manifest::parse::{self, typed};
use kraken_types::problem::Fault;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use super::{Answer, change, listed, name, no_query};
use crate::{problem::Problem, request::call::Call, v1::routes::Handlers};

type Defining<T> = fn(Name, Option<T>) -> Operation;

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("roles.list", |call| list(call, roles));
    handlers
        .read("bindings.list", |call| list(call, |all| all.bindings.iter().map(named).collect()));
    handlers.read("issuers.list", |call| list(call, |all| all.issuers.iter().map(named).collect()));
    handlers.write("roles.put", |call, body| put(call, body, "role", Operation::Role));
    handlers.write("bindings.put", |call, body| put(call, body, "binding", Operation::Binding));
    handlers.write("issuers.put", |call, body| put(call, body, "issuer", Operation::Issuer));
    handlers.write("roles.delete", |call, _| delete(call, "role", Operation::Role));
    handlers.write("bindings.delete", |call, _| delete(call, "binding", Operation::Binding));
    handlers.write("issuers.delete", |call, _| delete(call, "issuer", Operation::Issuer));
    handlers.write("tokens.delete", |call, _| delete(call, "token", Operation::Token));
}

fn named((name, definition): (impl Serialize, impl Serialize)) -> Json {
    let mut item = json!(definition);
    item["name"] = json!(name);
    item
}

fn roles(security: &Security) -> Vec<Json> {
    let built_in = BUILT_IN.iter().map(|(name, _)| named((name, Role::built_in(name))));
    built_in.chain(security.roles.iter().map(named)).collect()
}

async fn list(mut call: Call, items: fn(&Security) -> Vec<Json>) -> Answer {
    no_query(&mut call)?;
    let security = call.security().await?;
    listed(&call, items(&security))
}

async fn put<T: Serialize + DeserializeOwned>(
    call: Call,
    body: Bytes,
    what: &str,
    defining: Defining<T>,
) -> Answer {
    let name = name(&call)?;
    let definition: T =
        typed::read(parse::one(&body)?).map_err(|fault| Problem::BadBody(vec![fault]))?;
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
        oidc::checked(url).map_err(|why| Problem::Invalid(vec![Fault::at("url", why)]))?;
    }
    change(call, action, operation).await
}

async fn delete<T>(call: Call, what: &str, defining: Defining<T>) -> Answer {
    let name = name(&call)?;
    change(call, format!("delete {what} {name}"), defining(name, None)).await
}
