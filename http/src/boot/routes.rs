//! What a member answers to a machine over HTTP.

use std::sync::Arc;

use hyper::{Method, header::HOST};
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    fleet::Fleet,
    model::{
        boot::{FETCHED, IMAGE, RELAY},
        event::{EventKind, Happening},
        id::Name,
        object::Object,
    },
    store::Store,
};
use kraken_manifest::parse;
use kraken_provision::{
    image::cpio::Archive,
    net::{
        record::{self, System},
        script::{self, Script},
    },
    protocol::{CA_FIELD, Claim, Progress, TOKEN_FILE},
};
use kraken_types::{address::Mac, blob::Digest};

use super::{
    Boot,
    enrolment::{attest, invite},
    files,
    listener::{self, Answer, Request, json, whole},
    machines::Owner,
    servers::{is_address, servers_for},
};
use crate::{api::images, problem::Problem};

/// Most characters that are kept of what a machine says has gone wrong.
const PROBLEM_CHARS_MAX: usize = 400;

impl Boot {
    pub(super) async fn answer(self: Arc<Self>, request: Request) -> Answer {
        let missing = || Problem::NoSuchThing("such boot resource: write /boot/MAC".to_owned());
        let segments = listener::segments(&request);
        let (mac, rest) = match segments.as_slice() {
            ["files", rest @ ..] => return files::answer(self, request.method(), rest).await,
            ["loader", name @ ..] => {
                return self.loaders.get(&name.join("/")).map(whole).ok_or_else(missing);
            }
            ["images", name] => {
                let find = |store: &Store| self.api.images.find(store, &Name::new(name).ok()?);
                let image = self.read(Consistency::Stale, find).await?;
                return image
                    .map(|image| json(&image))
                    .ok_or_else(|| Problem::NoSuchThing(format!("image {name}")));
            }
            [mac, rest @ ..] => (Mac::read(mac).ok_or_else(missing)?, rest),
            [] => return Err(missing()),
        };
        let (owner, body) = (self.machines.owner(mac).await, request.body());
        match (request.method(), rest, &owner) {
            (&Method::GET, [], _) => {
                let host = request.headers().get(HOST).and_then(|host| host.to_str().ok());
                let host = host.filter(|host| is_address(host)).ok_or_else(|| {
                    Problem::BadHeader { name: HOST.to_string(), why: "write host:port".to_owned() }
                })?;
                self.script(&owner, mac, host).await.map(whole)
            }
            (&Method::GET, ["token"], Owner::Node(node)) => self.token(node, mac).await,
            (&Method::POST, ["claim"], Owner::Node(node)) => {
                self.claim(node, mac, &parse::json(body)?).await
            }
            (&Method::POST, ["progress"], Owner::Node(node)) => {
                self.progress(node, parse::json(body)?).await;
                Ok(whole(""))
            }
            (&Method::POST, ["inventory"], _) => {
                Ok(json(&self.inventory(&owner, &parse::json(body)?).await?))
            }
            _ => Err(missing()),
        }
    }

    /// A loader shows what a script says, and nothing of an error: so whatever may pass is a
    /// script.
    async fn script(&self, owner: &Owner, mac: Mac, host: &str) -> Result<String, Problem> {
        let relay = match owner {
            Owner::Node(node) => {
                node.cfg.get(RELAY).and_then(|name| Name::new(name.as_str()?).ok())
            }
            _ => None,
        };
        let (members, host) = (self.api.quorum.status().members, host.to_owned());
        let servers = move |fleet: &Fleet| servers_for(fleet, &members, relay.as_ref(), &host);
        let script = Script { mac, servers: &self.api.state.read(servers).await? };
        let rendered = match (owner, &self.discovery) {
            (Owner::Node(node), _) => {
                let render = |store: &Store| self.render(store, node, &script);
                let rendered = self.read(Consistency::Stale, render).await?;
                self.reached(node.uid, "SCRIPT", rendered.clone().err()).await;
                rendered
            }
            (Owner::Many(nodes), _) => Err(self.disputed(nodes, mac).await),
            (Owner::Nobody | Owner::Discovered(_), Some(discovery)) => {
                discovery.notice(mac);
                match self.read(Consistency::Stale, images::newest).await? {
                    Some((name, image)) => script.scout(&name, &image),
                    None => {
                        Err("there is no image to inspect this machine with: kraken image add NAME"
                            .to_owned())
                    }
                }
            }
            (Owner::Spare, _) | (_, None) => {
                return Err(Problem::NoSuchThing(format!(
                    "node with a /ipv4/ifaces/NAME/eth/mac of {mac}"
                )));
            }
        };
        Ok(rendered.unwrap_or_else(|why| script.wait(&why)))
    }

    /// The script of a node, all of one revision.
    fn render(
        &self,
        store: &Store,
        node: &Arc<Object>,
        script: &Script<'_>,
    ) -> Result<String, String> {
        let node = &store.object(node.uid).map_or_else(|| node.clone(), |it| store.enforced(it));
        let record = store.find(&record::key(node)).map(Arc::as_ref);
        let Some(system) = System::of(node, record) else {
            return match node.cfg.get(IMAGE) {
                Some(_) => Err("its /image is not a valid image name".to_owned()),
                None => Ok(script::pass(&node.key.name)),
            };
        };
        let image = self.api.images.find(store, &system.image);
        let image = image
            .ok_or_else(|| format!("there is no image {}: see kraken image list", system.image))?;
        script.node(&node.key.name, &system, &image)
    }

    /// Tells each of several nodes that they claim one card; answers with the same words.
    pub(super) async fn disputed(&self, nodes: &[Arc<Object>], mac: Mac) -> String {
        let why = Owner::dispute(nodes, mac);
        tracing::warn!("a machine is not served: {why}");
        for node in nodes {
            self.hindered(node.uid, why.clone()).await;
        }
        why
    }

    async fn record(&self, node: &Object) -> Result<Option<Arc<Object>>, Problem> {
        self.read(Consistency::Linearizable, |store| store.find(&record::key(node)).cloned()).await
    }

    async fn token(&self, node: &Object, mac: Mac) -> Answer {
        let uid = node.uid;
        let runs = move |fleet: &Fleet| {
            let run =
                fleet.seen(uid).and_then(|dsc| dsc.get("/runState")?.value.as_ref()?.as_str());
            fleet.is_up(uid) && run != Some("INIT")
        };
        // One that has started anew by itself asks again, when its last agent is known to be lost.
        if self.api.state.read(runs).await? {
            return Err(self
                .reject(node, format!("no boot token for {mac}: its machine is running"))
                .await);
        }
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(|error| Problem::Internal(error.to_string()))?;
        let token = Digest::of_bytes(&random).to_string();
        let record = self.record(node).await?;
        self.commit(record::issue(node, record.as_deref(), mac, &token, self.api.clock.wall()))
            .await?;
        let problem = match record::unused(record.as_deref()) {
            0 | 1 => None,
            boots => Some(format!("{boots} boots in a row made no progress: check its console")),
        };
        self.reached(uid, "KERNEL", problem).await;
        let mut archive = Archive::default();
        archive.file(TOKEN_FILE.trim_start_matches('/'), 0o400, token.as_bytes());
        Ok(whole(archive.finish()))
    }

    async fn claim(&self, node: &Object, mac: Mac, claim: &Claim) -> Answer {
        let record = self.record(node).await?;
        match record::spend(node, record.as_deref(), mac, claim, self.api.clock.wall()) {
            Ok(Some(txn)) => {
                if let Err(why) = attest(&self.attest, node, mac, claim).await {
                    return Err(self.reject(node, format!("{mac} is not attested: {why}")).await);
                }
                self.commit(txn).await?;
            }
            Ok(None) => {}
            Err(why) => {
                return Err(self
                    .reject(node, format!("the boot token of {mac} is refused: {why}"))
                    .await);
            }
        }
        let ca = match invite(&self.api, node, claim).await {
            Err(Problem::SecurityRefused(why)) => return Err(self.reject(node, why).await),
            ca => ca?,
        };
        self.reached(node.uid, "IMAGE", None).await;
        let mut answer = self.setup(node, claim.level).await?;
        if let Some(ca) = ca {
            answer[CA_FIELD] = ca.to_string().into();
        }
        Ok(json(&answer))
    }

    async fn progress(&self, node: &Object, progress: Progress) {
        let problem = progress.problem.map(|text| text.chars().take(PROBLEM_CHARS_MAX).collect());
        let fetched = progress.fetched.map(|percent| i64::from(percent.min(100)).into());
        self.observe(node.uid, [(FETCHED, fetched)]).await;
        self.reached(node.uid, if progress.is_ready { "AGENT" } else { "IMAGE" }, problem).await;
    }

    /// Records a refusal as an event of the node.
    async fn reject(&self, node: &Object, text: String) -> Problem {
        let (kind, uid) = (EventKind::Refused, Some(node.uid));
        let problem = Problem::body(&text);
        self.api.state.record(Happening { kind, uid, revision: None, attempt: None, text }).await;
        problem
    }
}
