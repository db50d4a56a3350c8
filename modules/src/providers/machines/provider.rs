//! The two providers: a script with JSON in and out, and QEMU on this node.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Seek as _, Write as _},
    rc::Rc,
    time::Duration,
};

use kraken_actors::module::{Kit, ObjectView};
use kraken_engine::model::{
    id::{Name, Uid},
    workload::{
        PROVIDER,
        kinds::{LIST_MS, SETTLE_MS},
        mac_of,
    },
};
use rustix::fs::{MemfdFlags, memfd_create};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use tokio::{
    sync::{Mutex, Semaphore},
    time::Instant,
};

use crate::{
    power::qemu::Qemu,
    runtime::{
        command::{self, PATH_DEFAULT},
        secrets,
        shim::call::Call,
    },
};

/// Requests to one provider at a time, from one node.
const REQUESTS_MAX: usize = 8;
/// Resources of one listing.
const RESOURCES_MAX: usize = 50_000;
/// Bytes of an id or a tag.
const ID_BYTES_MAX: usize = 512;
const LIST_TIMEOUT: Duration = Duration::from_mins(1);
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_mins(10);
/// `EX_TEMPFAIL`: with this a script says that it does not know what came of its request.
const ANSWER_LOST: i32 = 75;

#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum Failure {
    /// Nothing more will come of it.
    #[error("{0}")]
    Refused(String),
    /// It may have been done, or may be yet.
    #[error("{0}")]
    Unsure(String),
}

/// How a provider is reached.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Access {
    name: String,
    pub(super) is_qemu: bool,
    command: Vec<String>,
    secret: Option<String>,
    pub(super) settle: Duration,
    pub(super) every: Duration,
    /// How long listings must omit a resource until it counts as gone.
    pub(super) missing: Duration,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct Resource {
    pub(super) id: String,
    #[serde(default, deserialize_with = "or_default")]
    pub(super) tag: String,
    pub(super) address: Option<String>,
    pub(super) unwell: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    params: BTreeMap<String, String>,
}

pub(super) struct Listing {
    pub(super) begun: Instant,
    pub(super) by_id: BTreeMap<String, Resource>,
    pub(super) by_tag: BTreeMap<String, Vec<Resource>>,
}

type Listed = Result<Rc<Listing>, Failure>;

pub(super) struct Provider {
    pub(super) access: Access,
    qemu: Option<Qemu>,
    kit: Kit,
    /// All who wait for a listing share the next one.
    last: Mutex<Option<(Instant, Listed)>>,
    requests: Semaphore,
}

fn or_default<'de, D: serde::Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

fn refused(why: impl ToString) -> Failure {
    Failure::Refused(why.to_string())
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        refused(error)
    }
}

impl Access {
    /// That of a provider, or the copy in one of its machines.
    pub(super) fn of(view: &ObjectView) -> Self {
        let (cfg, top) =
            (&view.cfg, if view.key.kind.as_str() == PROVIDER { "" } else { "/access" });
        let at = |key| format!("{top}/{key}");
        let span = |key| cfg.count(&at(key)).map(Duration::from_millis);
        let settle = span("settleMs").unwrap_or(Duration::from_millis(SETTLE_MS));
        let every = span("listMs").unwrap_or(Duration::from_millis(LIST_MS));
        Self {
            name: cfg.text("/provider").unwrap_or(view.key.name.as_str()).to_owned(),
            is_qemu: cfg.text(&at("module")) == Some("qemu"),
            command: cfg.texts(&at("command")).map(str::to_owned).collect(),
            secret: cfg.text(&at("secret")).map(str::to_owned),
            missing: span("missingMs").unwrap_or(2 * (settle + every)),
            settle,
            every,
        }
    }
}

impl Resource {
    /// The first of its parameters that is not as it is asked.
    pub(super) fn drift(&self, machine: &ObjectView) -> Option<String> {
        let seen = |key: &str| self.params.get(key).map(String::as_str);
        let (key, _) =
            machine.cfg.below("/params/").find(|(key, asked)| seen(key) != asked.as_str())?;
        Some(format!("params/{key} is {}", seen(key).unwrap_or("not listed")))
    }
}

fn request(machine: &ObjectView, id: Option<&str>) -> Json {
    let (text, params) =
        (|path| machine.cfg_text(path), machine.cfg.below("/params/").collect::<BTreeMap<_, _>>());
    json!({
        "id": id, "uid": machine.uid, "name": machine.key.name, "tag": text("/tag"),
        "image": text("/image"), "size": text("/size"), "zone": text("/zone"), "params": params,
    })
}

fn scratch() -> io::Result<File> {
    Ok(memfd_create("kraken-request", MemfdFlags::CLOEXEC)?.into())
}

impl Provider {
    pub(super) fn new(access: Access, qemu: Option<Qemu>, kit: Kit) -> Self {
        Self { access, qemu, kit, last: Mutex::default(), requests: Semaphore::new(REQUESTS_MAX) }
    }

    fn qemu(&self) -> Result<&Qemu, Failure> {
        self.qemu.as_ref().ok_or_else(|| {
            refused(format!("there is no [modules.machines.qemu] on {}", self.kit.node))
        })
    }

    /// A listing that began at or after a moment.
    pub(super) async fn list(&self, after: Instant) -> Listed {
        let mut last = self.last.lock().await;
        if let Some((_, listed)) = last.as_ref().filter(|(begun, _)| *begun >= after) {
            return listed.clone();
        }
        let begun = Instant::now();
        let listed = self.resources().await.map(|resources| {
            let mut by_tag = BTreeMap::<_, Vec<_>>::new();
            // Pages of a provider may overlap, and a resource is not its own double.
            let by_id: BTreeMap<_, _> =
                resources.into_iter().map(|it| (it.id.clone(), it)).collect();
            for resource in by_id.values().cloned() {
                by_tag.entry(resource.tag.clone()).or_default().push(resource);
            }
            Rc::new(Listing { begun, by_id, by_tag })
        });
        last.insert((begun, listed)).1.clone()
    }

    async fn resources(&self) -> Result<Vec<Resource>, Failure> {
        if self.access.is_qemu {
            return Ok(self
                .qemu()?
                .tagged()
                .await?
                .into_iter()
                .map(|(id, tag, unwell)| Resource { id, tag, unwell, ..Resource::default() })
                .collect());
        }
        let printed = self.script("list", &json!({}), scratch()?).await?;
        let wrong = |why: serde_json::Error| {
            refused(format!(
                r#"list is to print [{{"id": "..", "tag": ".."}}]: see line {}, column {}"#,
                why.line(),
                why.column()
            ))
        };
        let all: Vec<Resource> = serde_json::from_slice(&printed).map_err(wrong)?;
        let is_long = |it: &Resource| {
            [Some(&it.id), Some(&it.tag), it.address.as_ref(), it.unwell.as_ref()]
                .into_iter()
                .flatten()
                .any(|text| text.len() > ID_BYTES_MAX)
        };
        if all.len() > RESOURCES_MAX || all.iter().any(is_long) {
            return Err(refused(format!(
                "a listing is limited to {RESOURCES_MAX} resources, a text to {ID_BYTES_MAX} bytes"
            )));
        }
        Ok(all)
    }

    /// `input` stays open for as long as the request may be under way.
    pub(super) async fn create(
        &self,
        machine: &ObjectView,
        token: Uid,
        input: File,
    ) -> Result<(), Failure> {
        let _turn = self.requests.acquire().await;
        if !self.access.is_qemu {
            let mut request = request(machine, None);
            request["uid"] = json!(token);
            return self.script("create", &request, input).await.map(drop);
        }
        let (id, memory) = (
            Name::constant(&machine.uid.to_string()),
            machine.cfg_text("/size").and_then(|it| it.strip_suffix('M')?.parse().ok()),
        );
        self.qemu()?.tag(&id, machine.cfg_text("/tag").unwrap_or_default())?;
        Ok(self.qemu()?.with_memory(memory).start(id, mac_of(machine.uid)).await?)
    }

    pub(super) async fn change(
        &self,
        verb: &str,
        machine: &ObjectView,
        id: &str,
    ) -> Result<(), Failure> {
        let _turn = self.requests.acquire().await;
        if !self.access.is_qemu {
            return self.script(verb, &request(machine, Some(id)), scratch()?).await.map(drop);
        }
        let (qemu, id) = (self.qemu()?, Name::new(id).map_err(refused)?);
        Ok(if verb == "destroy" {
            qemu.destroy(&id).await
        } else {
            qemu.tag(&id, machine.cfg_text("/tag").unwrap_or_default())
        }?)
    }

    async fn script(
        &self,
        verb: &str,
        request: &Json,
        mut input: File,
    ) -> Result<Vec<u8>, Failure> {
        input.write_all(format!("{request}\n").as_bytes()).and_then(|()| input.rewind())?;
        let named = self
            .access
            .secret
            .iter()
            .map(|name| ("KRAKEN_SECRET".to_owned(), name.clone()))
            .collect();
        let opened =
            secrets::variables(&named, self.kit.reporter.secrets(), secrets::AGE_FOR_LOOKS)
                .await
                .map_err(refused)?;
        let mut call = Call {
            env: opened.clone(),
            folder: self.kit.data.clone(),
            ..Call::new(&self.access.command)
        };
        call.args.push(verb.to_owned());
        let home = std::env::var("HOME").unwrap_or_default();
        call.env.extend(
            [("PATH", PATH_DEFAULT), ("HOME", &home), ("KRAKEN_PROVIDER", &self.access.name)]
                .map(|(name, text)| (name.to_owned(), text.to_owned())),
        );
        let (mut why, is_sure) = match command::capture(
            &call,
            input,
            if verb == "list" { LIST_TIMEOUT } else { CHANGE_TIMEOUT },
        )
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
}
