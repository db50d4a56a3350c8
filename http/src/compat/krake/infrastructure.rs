//! Serves clouds and infrastructure providers, to admins. They are translated by
//! `kraken_manifest::krake::infrastructure`.

use std::sync::Arc;

use hyper::StatusCode;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        command::{Command, Condition, Op, Precondition, Target, Txn},
        id::Name,
        object::{Object, ObjectRef},
        security::Operation,
        state::State,
        workload::{MACHINE, PROVIDER, resource::text},
    },
    store::Store,
};
use kraken_manifest::krake::infrastructure::{
    Cloud, MANAGER_PREFIX, account_of, cloud_secret, manager_line, manager_of, manager_secret,
    read_cloud, read_manager, show_cloud, show_manager, stem,
};
use serde_json::{Value as Json, json};
use warp::reply::Response;

use super::invalid;
use crate::{
    problem::{Noted, Problem},
    request::call::Call,
    wire::reply,
};

/// One request, and the state at its beginning.
struct Request<'a> {
    call: &'a Call,
    store: Store,
    namespace: Option<&'a str>,
}

/// Serves a collection. `None` if there is no such route.
pub(super) async fn serve(
    call: &Call,
    (method, body): (&str, &[u8]),
    (namespace, plural, rest): (Option<&str>, &str, &[&str]),
) -> Result<Option<Response>, Problem> {
    let (is_global, kind) = plural.strip_prefix("global").map_or((false, plural), |it| (true, it));
    let is_cloud = kind == "clouds";
    let is_list = (method, rest) == ("GET", &[]) && !call.query.has("watch");
    if !is_cloud && kind != "infrastructureproviders"
        || is_global == namespace.is_some() && (is_global || !is_list)
    {
        return Ok(None);
    }
    let store = call.read(Consistency::Linearizable, Store::clone).await?;
    if !call.rights(store.security())?.is_admin() {
        return Err(Problem::Forbidden(
            "clouds and infrastructure providers need the role admin".to_owned(),
        ));
    }
    let request = Box::new(Request { call, store, namespace });
    let mut all =
        if is_cloud { request.clouds().map(|it| it.1).collect() } else { request.managers()? };
    all.retain(|it| {
        let own = it["metadata"]["namespace"].as_str();
        own.is_none() == is_global && namespace.is_none_or(|_| own == namespace)
    });
    if is_list {
        return reply::json(&json!({ "api": "infrastructure", "metadata": {}, "items": all }))
            .map(Some);
    }
    let find = |name: &str| all.iter().find(|it| it["metadata"]["name"] == name);
    let require =
        |name| find(name).ok_or_else(|| Problem::NoSuchThing(format!("{name:.256} in {plural}")));
    let (mut response, name) = match (method, rest) {
        ("GET", [name]) => return reply::json(require(name)?).map(Some),
        ("DELETE", [name]) => {
            require(name)?;
            Box::pin(request.delete(name, is_cloud)).await?;
            (reply::with_status(Response::default(), StatusCode::NO_CONTENT), (*name).to_owned())
        }
        ("POST", []) | ("PUT", [_]) => {
            let resource: Json = serde_json::from_slice(body).map_err(Problem::body)?;
            let name = text(&resource["metadata"]["name"]);
            let is_new = rest.first().map(|it| require(it)).transpose()?.is_none();
            if name.is_empty() || rest.first().is_some_and(|it| *it != name) {
                return Err(Problem::body("metadata.name is needed, and cannot be changed"));
            }
            let shown = if is_cloud {
                Box::pin(request.put_cloud(&resource, is_new)).await?
            } else {
                Box::pin(request.put_manager(&resource, is_new)).await?
            };
            (reply::json(&shown)?, name.to_owned())
        }
        _ => return Ok(None),
    };
    response.extensions_mut().insert(Noted(format!("{method} {name} in Krake's {plural}")));
    Ok(Some(response))
}

impl Request<'_> {
    fn secret(&self, name: &Name) -> Result<Option<String>, Problem> {
        Ok(self.call.shared.api.registrar.reveal(self.store.security(), name)?)
    }

    fn manager(&self, secret: &Name) -> Result<Option<Json>, Problem> {
        let manager = self.secret(secret)?.and_then(|it| serde_json::from_str::<Json>(&it).ok());
        Ok(manager.filter(|it| it["api"] == "infrastructure"))
    }

    fn managers(&self) -> Result<Vec<Json>, Problem> {
        let secrets = self
            .store
            .security()
            .secrets
            .keys()
            .filter(|it| it.as_str().starts_with(MANAGER_PREFIX));
        secrets
            .filter_map(|it| self.manager(it).transpose())
            .map(|it| it.map(|it| show_manager(&it)))
            .collect()
    }

    fn clouds(&self) -> impl Iterator<Item = (&Arc<Object>, Json)> {
        self.store.of_kind(PROVIDER).filter_map(|it| Some((it, show_cloud(it)?)))
    }

    fn clouds_of(&self, manager: &Name) -> Vec<(&Arc<Object>, Json)> {
        let uses = |cloud: &Json| manager_of(cloud, cloud["metadata"]["namespace"].as_str());
        self.clouds().filter(|it| uses(&it.1).as_ref() == Ok(manager)).collect()
    }

    /// Another account would not list the servers of a provider's clusters.
    fn check_account(&self, provider: &Object, [before, after]: [Json; 2]) -> Result<(), Problem> {
        let name = provider.key.name.as_str();
        if before != after
            && self.store.of_kind(MACHINE).any(|it| it.cfg.text("/provider") == Some(name))
        {
            return Err(invalid(format!(
                "the clusters of {name} would be lost with another account; register a second cloud"
            )));
        }
        Ok(())
    }

    async fn set_secret(&self, name: &Name, value: &str) -> Result<(), Problem> {
        Ok(self
            .call
            .shared
            .api
            .registrar
            .set_secret(&self.call.caller.by, name, value.as_bytes())
            .await?)
    }

    async fn write(&self, op: Op) -> Result<(), Problem> {
        self.call.propose(Command::Txn(Txn { ops: vec![op], ..Txn::default() })).await.map(drop)
    }

    async fn put_manager(&self, resource: &Json, is_new: bool) -> Result<Json, Problem> {
        let secret =
            manager_secret(self.namespace, text(&resource["metadata"]["name"])).map_err(invalid)?;
        let (before, now) = (self.manager(&secret)?, self.call.shared.api.clock.wall());
        if is_new && self.store.security().secrets.contains_key(&secret) {
            return Err(Problem::PreconditionFailed(format!(
                "it exists already, as the secret {secret}"
            )));
        }
        let manager =
            read_manager(resource, (self.namespace, now), before.as_ref()).map_err(invalid)?;
        let (clouds, login) = (self.clouds_of(&secret), manager_line(&manager).map_err(invalid)?);
        for ((provider, cloud), before) in clouds.iter().zip(before.iter().cycle()) {
            self.check_account(provider, [before, &manager].map(|it| account_of(cloud, it)))?;
        }
        let mut set = State::new();
        set.put("/options/url", Some(text(&manager["spec"]["im"]["url"]).into()));
        let targets = clouds.iter().map(|it| Target::One(it.0.key.clone()));
        let ops = targets.map(|target| Op::Merge { target, set: set.clone(), unset: Vec::new() });
        let readdress = Txn { ops: ops.collect(), ..Txn::default() };
        // A write that is refused must not replace the credentials of a provider.
        Box::pin(self.call.try_first(Command::Txn(readdress.clone()))).await?;
        for (provider, _) in clouds {
            let name =
                Name::new(provider.cfg.text("/secret").unwrap_or_default()).map_err(invalid)?;
            let file = self.secret(&name)?.unwrap_or_default();
            let others = file.lines().filter(|it| !it.contains("InfrastructureManager"));
            self.set_secret(
                &name,
                &[login.as_str()].into_iter().chain(others).collect::<Vec<_>>().join("\n"),
            )
            .await?;
        }
        if !readdress.ops.is_empty() {
            self.call.propose(Command::Txn(readdress)).await?;
        }
        self.set_secret(&secret, &manager.to_string()).await?;
        Ok(show_manager(&manager))
    }

    async fn put_cloud(&self, resource: &Json, is_new: bool) -> Result<Json, Problem> {
        let manager_for = |cloud: &Json| {
            let manager = self.manager(&manager_of(cloud, self.namespace).map_err(invalid)?)?;
            manager.ok_or_else(|| {
                invalid("its infrastructure provider does not exist; register that first")
            })
        };
        let name = stem(self.namespace, text(&resource["metadata"]["name"])).map_err(invalid)?;
        let before = self.store.find(&ObjectRef::of_fleet(PROVIDER, name)).filter(|_| !is_new);
        let (manager, at) = (manager_for(resource)?, self.call.shared.api.clock.wall());
        if let Some((provider, old)) = before.and_then(|it| Some((it, show_cloud(it)?))) {
            self.check_account(
                provider,
                [account_of(&old, &manager_for(&old)?), account_of(resource, &manager)],
            )?;
        }
        let Cloud { key, labels, cfg, secret } =
            read_cloud(resource, &manager, (self.namespace, at), before.map(Arc::as_ref))
                .map_err(invalid)?;
        let is = before.map_or(Condition::Absent, |it| Condition::Revision(it.revision));
        let command = Command::Txn(Txn {
            preconditions: vec![Precondition { object: key.clone(), is }],
            ops: vec![Op::Put { object: key.clone(), labels: Some(labels), owner: None, cfg }],
            ..Txn::default()
        });
        // A write that is refused must not replace the credentials of a provider.
        Box::pin(self.call.try_first(command.clone())).await?;
        self.set_secret(&secret.0, &secret.1).await?;
        self.call.propose(command).await?;
        let written = |store: &Store| show_cloud(store.find(&key)?);
        Ok(self.call.read(Consistency::Linearizable, written).await?.unwrap_or_default())
    }

    async fn delete(&self, name: &str, is_cloud: bool) -> Result<(), Problem> {
        let secret = if is_cloud {
            let object =
                ObjectRef::of_fleet(PROVIDER, stem(self.namespace, name).map_err(invalid)?);
            let secret = cloud_secret(&object.name).map_err(invalid)?;
            self.write(Op::Delete { object, force: false }).await?;
            secret
        } else {
            let secret = manager_secret(self.namespace, name).map_err(invalid)?;
            if let Some((provider, _)) = self.clouds_of(&secret).first() {
                return Err(invalid(format!(
                    "the cloud {} uses it; delete that first",
                    provider.key.name
                )));
            }
            secret
        };
        let operation = Operation::Secret(secret, None);
        Ok(self.call.shared.api.registrar.change(&self.call.caller.by, operation).await?)
    }
}
