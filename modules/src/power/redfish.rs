//! The driver `redfish`: speaks with a BMC by HTTPS, or by HTTP where its address begins with
//! `http://`. It has one session a BMC, which it keeps, and knows a BMC again by its certificate.

mod line;
mod pins;
mod sensors;
mod service;
mod survey;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    mem,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use futures_util::{
    StreamExt as _,
    future::{BoxFuture, FutureExt},
    stream,
};
use hyper::{
    Method,
    header::{AUTHORIZATION, HeaderName, IF_MATCH},
};
use kraken_engine::model::mutex::lock;
use serde_json::{Value, json};
use tokio::time::sleep;

use self::{
    line::{Line, Place, Reply},
    pins::Pins,
    service::{Change, Root, Task},
    survey::Survey,
};
use super::{
    REQUEST_TIMEOUT, address,
    driver::{Driver, Failure, Machine, Order, Reading, Secret},
    measured::Measured,
};

const HTTPS_PORT: u16 = 443;
const HTTP_PORT: u16 = 80;
/// How often a task is asked after, and how many times: the power is read anyway.
const TASK_INTERVAL: Duration = Duration::from_secs(1);
const TASK_LOOKS: u32 = 10;
/// Most pages of a list of systems.
const PAGES_MAX: usize = 256;
const TOKEN: HeaderName = HeaderName::from_static("x-auth-token");

/// The driver.
pub(super) struct Redfish {
    pins: Arc<Pins>,
    services: Mutex<BTreeMap<String, Arc<Service>>>,
}

/// What is remembered of a service.
struct Service {
    place: Place,
    memory: Mutex<Memory>,
}

#[derive(Default, Clone)]
struct Memory {
    root: Option<Root>,
    /// The session, and with which secret it was opened.
    session: Option<(String, Secret)>,
    /// The path and the token by which the last session is closed.
    logout: Option<(String, String)>,
    /// Paths of systems by plug.
    systems: BTreeMap<String, String>,
    /// By path, whether a sensor is a temperature or fan that no other resource lists.
    useful_sensors: BTreeMap<String, bool>,
}

/// One exchange with a service.
struct Visit<'a> {
    service: &'a Service,
    machine: &'a Machine,
    line: Line<'a>,
    /// The last login failed for a temporary reason, so a 401 does not prove a wrong password.
    is_login_busy: bool,
}

impl Redfish {
    /// The driver, which keeps in a folder what it knows BMCs by.
    pub(super) fn new(folder: &Path) -> Self {
        let pins = Arc::new(Pins::new(folder.join("certificates")));
        Self { pins, services: Mutex::default() }
    }

    fn service(&self, address: &str) -> Result<Arc<Service>, Failure> {
        if let Some(service) = lock(&self.services).get(address) {
            return Ok(service.clone());
        }
        let pins = self.pins.file.clone();
        let place = if let Some(plain) = address.strip_prefix("http://") {
            let authority = address::with_port(plain.trim_end_matches('/'), HTTP_PORT);
            Place { authority, tls: None, pins }
        } else {
            let secure = address.strip_prefix("https://").unwrap_or(address);
            let authority = address::with_port(secure.trim_end_matches('/'), HTTPS_PORT);
            let tls = pins::config(&authority, &self.pins)
                .map_err(|error| Failure::Failed(format!("cannot set up TLS: {error}")))?;
            Place { authority, tls: Some(tls), pins }
        };
        let service = Arc::new(Service { place, memory: Mutex::default() });
        lock(&self.services).insert(address.to_owned(), service.clone());
        Ok(service)
    }
}

impl Service {
    /// Closes the session. A BMC may have as few as eight, and keeps each for half an hour.
    async fn log_out(&self) {
        let Some((path, token)) = lock(&self.memory).logout.take() else { return };
        let mut line = Line::new(&self.place, REQUEST_TIMEOUT);
        // If this fails, the session expires.
        line.send(&Method::DELETE, &path, &[(TOKEN, token)], None).await.ok();
    }
}

fn basic(secret: &Secret) -> (HeaderName, String) {
    (
        AUTHORIZATION,
        format!("Basic {}", STANDARD.encode(format!("{}:{}", secret.user, secret.password))),
    )
}

impl<'a> Visit<'a> {
    fn new(service: &'a Service, machine: &'a Machine) -> Self {
        let line = Line::new(&service.place, machine.timeout.unwrap_or(REQUEST_TIMEOUT));
        Self { service, machine, line, is_login_busy: false }
    }

    fn unreadable(&self, path: &str, reply: &Reply) -> Failure {
        let (status, words) = (reply.status, service::words(&reply.body));
        self.failed(&format!("answers {status} to GET {path}: {words}"))
    }

    fn check_not_busy(&self, reply: &Reply) -> Result<(), Failure> {
        match reply.status {
            429 | 503 => Err(Failure::Busy(self.failed("is busy").to_string())),
            _ => Ok(()),
        }
    }

    fn failed(&self, words: &str) -> Failure {
        Failure::Failed(format!("BMC {} {words}", self.service.place.authority))
    }

    fn refused(&self) -> Failure {
        let authority = &self.service.place.authority;
        Failure::Refused(match &self.machine.secret {
            Some(secret) => format!("BMC {authority} refuses secret {}", secret.name),
            None => format!("BMC {authority} requires credentials: set power/secret"),
        })
    }

    /// What the root says, which is read once.
    async fn root(&mut self) -> Result<Root, Failure> {
        if let Some(root) = lock(&self.service.memory).root.clone() {
            return Ok(root);
        }
        let mut reply = self.line.send(&Method::GET, service::ROOT, &[], None).await?;
        if let (401 | 403, Some(secret)) = (reply.status, &self.machine.secret) {
            reply = self.line.send(&Method::GET, service::ROOT, &[basic(secret)], None).await?;
        }
        self.check_not_busy(&reply)?;
        match reply.status {
            401 | 403 => return Err(self.refused()),
            500.. => return Err(self.unreadable(service::ROOT, &reply)),
            _ => {}
        }
        let root = Root::read(&reply.body);
        let root = root.ok_or_else(|| self.failed("does not speak Redfish"))?;
        lock(&self.service.memory).root = Some(root.clone());
        Ok(root)
    }

    /// What proves that we may: the session, or the password where there are none to be had.
    async fn proof(&mut self) -> Result<Option<(HeaderName, String)>, Failure> {
        let Some(secret) = &self.machine.secret else { return Ok(None) };

        if let Some((session, _)) =
            lock(&self.service.memory).session.as_ref().filter(|(_, opened)| opened == secret)
        {
            return Ok(Some((TOKEN, session.clone())));
        }
        if let Some(sessions) = self.root().await?.sessions {
            self.service.log_out().await;
            let body = json!({ "UserName": secret.user, "Password": secret.password });
            let reply = self.line.send(&Method::POST, &sessions, &[], Some(&body)).await?;
            if let Some(session) = reply.token {
                let path = reply.location.or_else(|| service::path_at(&reply.body, ""));
                lock(&self.service.memory).logout =
                    path.filter(|it| it.contains("/Sessions/")).zip(Some(session.clone()));
                lock(&self.service.memory).session = Some((session.clone(), secret.clone()));
                return Ok(Some((TOKEN, session)));
            }
            if service::is_refusal(reply.status, &reply.body) {
                return Err(self.refused());
            }
            self.is_login_busy = matches!(reply.status, 429 | 500 | 502..=504);
        }
        Ok(Some(basic(secret)))
    }

    /// Sends a request as somebody who may; a session that has ended is opened anew once.
    async fn send(
        &mut self,
        method: &Method,
        path: &str,
        version: Option<String>,
        body: Option<&Value>,
    ) -> Result<Reply, Failure> {
        for is_again in [false, true] {
            let proof = self.proof().await?;
            let version = version.clone().map(|version| (IF_MATCH, version));
            let headers: Vec<_> = proof.into_iter().chain(version).collect();
            let reply = self.line.send(method, path, &headers, body).await?;
            self.check_not_busy(&reply)?;
            match reply.status {
                401 if self.is_login_busy => {
                    return Err(Failure::Busy(
                        self.failed("cannot open a session now").to_string(),
                    ));
                }
                401 => {}
                // Who has read a system was let in, and only may not do this one thing.
                403 if lock(&self.service.memory).systems.is_empty() => {}
                _ => return Ok(reply),
            }
            lock(&self.service.memory).logout.take_if(|_| reply.status == 401);
            let had_session = lock(&self.service.memory).session.take().is_some();
            if is_again || !had_session || reply.status == 403 {
                break;
            }
        }
        Err(self.refused())
    }

    async fn get(&mut self, path: &str) -> Result<Reply, Failure> {
        let reply = self.send(&Method::GET, path, None, None).await?;
        match reply.status {
            200..=299 => Ok(reply),
            _ => Err(self.unreadable(path, &reply)),
        }
    }

    /// A collection with the members of all its pages.
    async fn collection(&mut self, mut path: String) -> Result<Value, Failure> {
        let mut members = Vec::new();
        for _ in 0..PAGES_MAX {
            let page = self.get(&path).await?.body;
            members.extend(sensors::list(&page, "Members").cloned());
            match page["Members@odata.nextLink"].as_str().filter(|next| !next.is_empty()) {
                Some(next) => next.clone_into(&mut path),
                None => return Ok(json!({ "Members": members })),
            }
        }
        Err(self.failed(&format!("lists more than {PAGES_MAX} pages")))
    }

    /// The machine's system, with its path.
    async fn system(&mut self) -> Result<(String, Reply), Failure> {
        let plug = &self.machine.plug;
        let known = lock(&self.service.memory).systems.get(plug).cloned();
        if let Some(path) = known {
            let reply = self.get(&path).await;
            if reply.is_err() {
                // It may have another path by now.
                lock(&self.service.memory).systems.remove(plug);
            }
            return Ok((path, reply?));
        }
        let systems = self.root().await?.systems;
        let all = self.collection(systems).await?;
        let path = service::system(&all, plug).map_err(|words| self.failed(&words))?;
        // The only sled that is left in a chassis is not the one that was pulled.
        if plug != self.machine.node.as_str()
            && !path.trim_end_matches('/').ends_with(&format!("/{plug}"))
        {
            return Err(
                self.failed(&format!("has no system {plug}, only {path}: correct power/plug"))
            );
        }
        let reply = self.get(&path).await?;
        lock(&self.service.memory).systems.insert(plug.clone(), path.clone());
        Ok((path, reply))
    }

    /// Carries a change out, and waits for what comes of it for a while.
    async fn change(
        &mut self,
        order: Order,
        change: &Change,
        version: Option<&str>,
    ) -> Result<(), Failure> {
        let versions = match change.method {
            Method::PATCH => service::versions(version),
            _ => vec![None],
        };
        let mut reply = Reply::default();
        for version in versions {
            reply = self.send(&change.method, &change.path, version, Some(&change.body)).await?;
            if !matches!(reply.status, 412 | 428) {
                break;
            }
        }
        match (reply.status, &reply.location) {
            (202, Some(location)) => self.task(order, location).await,
            (200..=299, _) => Ok(()),
            (status, _) => {
                let words = service::words(&reply.body);
                let text =
                    self.failed(&format!("rejected the request ({status}): {words}")).to_string();
                Err(service::rejection(order, status, &reply.body)(text))
            }
        }
    }

    async fn task(&mut self, order: Order, location: &str) -> Result<(), Failure> {
        // It may name the service, too.
        let path = location.find("/redfish/").and_then(|at| location.get(at..));
        let Some(path) = path else { return Ok(()) };
        for _ in 0..TASK_LOOKS {
            let task = match self.send(&Method::GET, path, None, None).await {
                Ok(reply) if reply.status < 500 || order.is_repeatable() => {
                    service::task(reply.status, &reply.body)
                }
                // The order was accepted, and must not be repeated because its monitor fails.
                Ok(_) | Err(Failure::Busy(_)) => Task::Running,
                Err(_) => break,
            };
            match task {
                Task::Done => break,
                Task::Failed(words) => return Err(self.failed(&format!("gave up: {words}"))),
                Task::Running => sleep(TASK_INTERVAL).await,
            }
        }
        Ok(())
    }

    /// The request that carries an order out, and the version of the resource that it changes.
    async fn prepare(&mut self, order: Order) -> Result<(Change, Option<String>), Failure> {
        let root = self.root().await?;
        let (path, system) = self.system().await?;
        let info = match service::reset_info(&system.body) {
            Some(path) => Some(self.get(&path).await?.body),
            None => None,
        };
        let change = service::change(order, &root, (&path, &system.body), info.as_ref());
        let change = change.map_err(|words| {
            // What a system offers during a transition says nothing about its abilities.
            let is_steady =
                matches!(service::reading(&system.body), Some(Reading::On | Reading::Off));
            let failure = if is_steady { Failure::Permanent } else { Failure::Busy };
            failure(self.failed(&words).to_string())
        })?;
        let version = system.version().filter(|_| change.path == path).map(str::to_owned);
        Ok((change, version))
    }
}

impl Driver for Redfish {
    fn close(&self) -> BoxFuture<'_, ()> {
        let services = mem::take(&mut *lock(&self.services)).into_values();
        stream::iter(services).for_each_concurrent(256, async |it| it.log_out().await).boxed()
    }

    fn read<'a>(&'a self, machine: &'a Machine) -> BoxFuture<'a, Result<Reading, Failure>> {
        async {
            let service = self.service(&machine.address)?;
            let mut visit = Visit::new(&service, machine);
            let (path, system) = visit.system().await?;
            let reading = service::reading(&system.body);
            reading
                .ok_or_else(|| visit.failed(&format!("does not report whether {path} has power")))
        }
        .boxed()
    }

    fn measure<'a>(
        &'a self,
        machine: &'a Machine,
        measured: &'a mut Measured,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        async {
            let service = self.service(&machine.address)?;
            Survey::new(Visit::new(&service, machine), measured).run().await
        }
        .boxed()
    }

    fn order<'a>(
        &'a self,
        machine: &'a Machine,
        order: Order,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        async move {
            let service = self.service(&machine.address)?;
            let mut visit = Visit::new(&service, machine);
            let (change, version) = visit.prepare(order).await.map_err(|it| it.before(order))?;
            match (visit.change(order, &change, version.as_deref()).await, change.fallback.clone())
            {
                (Err(first @ (Failure::Failed(_) | Failure::Permanent(_))), Some(path)) => {
                    let settings = visit.get(&path).await.unwrap_or_default();
                    visit
                        .change(order, &Change { path, ..change }, settings.version())
                        .await
                        .map_err(|_| first)
                }
                (outcome, _) => outcome,
            }
        }
        .boxed()
    }
}
