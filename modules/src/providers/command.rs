//! The provider `command`: a program that reads and prints JSON.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Seek as _, Write as _},
    time::Duration,
};

use kraken_actors::module::ObjectView;
use kraken_engine::model::{
    object::protection,
    workload::{SKIP_DRAIN, TEMPLATE_DIGEST, TOSCA, called, provider::OF_CLUSTERS},
};
use kraken_os::process::PATH_DEFAULT;
use rustix::fs::{MemfdFlags, memfd_create};
use serde_json::{Value as Json, json};

use super::{
    Account, CHANGE_TIMEOUT, Change, Creation, Failure, LIST_TIMEOUT, Provider, Reply, Resource,
    cloud, refused,
};
use crate::{
    platforms::kubernetes::drain::Surplus,
    runtime::{command, secrets, shim::call::Call},
};

/// `EX_TEMPFAIL`: with this a script says that it does not know what came of its request.
const ANSWER_LOST: i32 = 75;

pub(super) enum Command {
    /// The program that the provider object names.
    Own,
    /// A built-in cloud, and the Python interpreter for it.
    Cloud(&'static str, String),
}

impl Command {
    fn call(&self, account: &Account) -> Result<Call, Failure> {
        let Self::Cloud(name, python) = self else { return Ok(Call::new(&account.command)) };
        if !account.command.is_empty() {
            return Err(refused(format!("module {name} takes options, not a command")));
        }
        let folder = cloud::install(&account.kit.data)?.display().to_string();
        let mut call = Call::new(&[python, "-I", &folder, name].map(str::to_owned));
        call.env.extend(
            cloud::VARIABLES
                .iter()
                .filter_map(|&it| Some((it.to_owned(), std::env::var(it).ok()?))),
        );
        Ok(call)
    }
}

impl Provider for Command {
    fn list<'a>(&'a self, account: &'a Account) -> Reply<'a, Vec<Resource>> {
        Box::pin(async move {
            let printed = run(self, account, "list", &json!({}), scratch()?).await?;
            let wrong = |why: serde_json::Error| {
                refused(format!(
                    r#"list must print [{{"id": "..", "tag": ".."}}]: see line {}, column {}"#,
                    why.line(),
                    why.column()
                ))
            };
            serde_json::from_slice(&printed).map_err(wrong)
        })
    }

    fn create<'a>(
        &'a self,
        account: &'a Account,
        machine: &'a ObjectView,
        creation: Creation,
    ) -> Reply<'a, ()> {
        Box::pin(async move { self.create_with_id(account, machine, creation).await.map(drop) })
    }

    fn can_get(&self, account: &Account) -> bool {
        account.has_lookup || matches!(self, Self::Cloud(..))
    }

    fn get<'a>(&'a self, account: &'a Account, id: &'a str) -> Reply<'a, Option<Resource>> {
        Box::pin(async move {
            let printed = run(self, account, "get", &json!({ "id": id }), scratch()?).await?;
            let found: Result<Option<Resource>, _> = serde_json::from_slice(&printed);
            let found = found.ok().filter(|it| it.as_ref().is_none_or(|it| it.id == id));
            found.ok_or_else(|| refused(r#"get must print {"id": "..", "tag": ".."} or null"#))
        })
    }

    fn create_with_id<'a>(
        &'a self,
        account: &'a Account,
        machine: &'a ObjectView,
        creation: Creation,
    ) -> Reply<'a, Option<String>> {
        Box::pin(async move {
            let mut request = request(machine, None);
            request["uid"] = json!(creation.token);
            request["userData"] = json!(creation.user_data);
            let printed = run(self, account, "create", &request, creation.lock).await?;
            Ok(serde_json::from_slice(&printed).ok().map(|it: Resource| it.id))
        })
    }

    fn change<'a>(
        &'a self,
        account: &'a Account,
        machine: &'a ObjectView,
        id: &'a str,
        change: Change,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            let verb = match change {
                Change::Tag => "tag",
                Change::Update => "update",
                Change::Destroy => "destroy",
            };
            let mut request = request(machine, Some(id));
            if change == Change::Update && matches!(self, Self::Cloud(OF_CLUSTERS, _)) {
                let printed = run(self, account, "surplus", &request, scratch()?).await?;
                request["remove"] = json!(Box::pin(drained(machine, &printed)).await?);
            }
            run(self, account, verb, &request, scratch()?).await.map(drop)
        })
    }
}

/// The servers that a cluster loses by its new template, once nothing runs on them.
async fn drained(machine: &ObjectView, printed: &[u8]) -> Result<Vec<String>, Failure> {
    let surplus: Surplus = serde_json::from_slice(printed)
        .map_err(|_| refused("surplus has printed no list of servers"))?;
    let (unchosen, name) = (surplus.first_candidates(), called(&machine.key));
    if !unchosen.is_empty() && protection(&machine.labels) == Some(true) {
        return Err(refused("scaling down waits: its servers have the label protect=true"));
    }
    let [digest, template] = [TEMPLATE_DIGEST, TOSCA].map(|it| machine.cfg_text(it).unwrap_or(""));
    if machine.cfg_text(SKIP_DRAIN) == Some(digest) {
        return Ok(surplus.least_busy().await.unwrap_or(unchosen));
    }
    surplus.drain(template).await.map_err(|why| {
        refused(format!(
            "scaling down waits: {why}; to destroy the servers regardless: kraken set cluster/{} \
             skipDrain={digest}",
            name.strip_suffix("-infra").unwrap_or(&name)
        ))
    })
}

fn request(machine: &ObjectView, id: Option<&str>) -> Json {
    let (text, params) =
        (|path| machine.cfg_text(path), machine.cfg.below("/params/").collect::<BTreeMap<_, _>>());
    json!({
        "id": id, "uid": machine.uid, "name": machine.key.name, "tag": text("/tag"),
        "image": text("/image"), "size": text("/size"), "zone": text("/zone"), "params": params,
        "tosca": text("/tosca"), "diskGiB": machine.cfg.count("/diskGiB"),
    })
}

fn scratch() -> io::Result<File> {
    Ok(memfd_create("kraken-request", MemfdFlags::CLOEXEC)?.into())
}

async fn run(
    program: &Command,
    account: &Account,
    verb: &str,
    request: &Json,
    mut input: File,
) -> Result<Vec<u8>, Failure> {
    let mut request = request.clone();
    request["options"] = json!(account.options);
    input.write_all(format!("{request}\n").as_bytes()).and_then(|()| input.rewind())?;
    let named =
        account.secret.iter().map(|name| ("KRAKEN_SECRET".to_owned(), name.clone())).collect();
    // A creation with a password that was just replaced may be accepted, and then fail for good.
    let is_poll = matches!(verb, "list" | "get");
    let age = if is_poll { secrets::AGE_FOR_LOOKS } else { Duration::ZERO };
    let opened =
        secrets::variables(&named, account.kit.reporter.secrets(), age).await.map_err(refused)?;
    let mut call = Call { folder: account.kit.data.clone(), ..program.call(account)? };
    call.env.extend(opened.clone());
    call.args.push(verb.to_owned());
    let home = std::env::var("HOME").unwrap_or_default();
    call.env.extend(
        [("PATH", PATH_DEFAULT), ("HOME", &home), ("KRAKEN_PROVIDER", &account.name)]
            .map(|(name, text)| (name.to_owned(), text.to_owned())),
    );
    let (mut why, is_sure) =
        match command::capture(&call, input, if is_poll { LIST_TIMEOUT } else { CHANGE_TIMEOUT })
            .await
        {
            Ok((finished, printed)) if finished.status.success() => return Ok(printed),
            Ok((finished, _)) => (
                format!(
                    "{verb}: {}",
                    if finished.output.is_empty() {
                        finished.status.to_string()
                    } else {
                        finished.output
                    }
                ),
                finished.status.code().is_some_and(|code| code != ANSWER_LOST && code < 124),
            ),
            Err(error) => (error.to_string(), false),
        };
    secrets::redact(&mut why, &opened);
    Err(if is_sure { Failure::Refused(why) } else { Failure::Unsure(why) })
}
