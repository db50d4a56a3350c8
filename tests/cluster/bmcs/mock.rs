//! A Redfish service on loopback whose faults and sensors a test controls.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard},
};

use anyhow::{Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use kraken_engine::model::mutex::lock;
use kraken_testkit::{cluster::TestCluster, wait_until};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::ON_MAX;

/// The machine behind the service.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) power: &'static str,
    /// All orders that were received, including rejected ones.
    pub(super) orders: Vec<String>,
    /// How often the system was read since the last order.
    pub(super) reads: usize,
    /// Orders and methods that are rejected as "not ready".
    pub(super) rejects: &'static [&'static str],
    /// Whether switching on only leads to `PoweringOn`.
    pub(super) is_slow: bool,
    /// Whether orders are carried out and never answered.
    pub(super) loses_answers: bool,
    /// The reading of a GPU with a critical limit of 72 °C, in a chassis that is not linked.
    pub(super) gpu_celsius: f64,
}

impl State {
    pub(super) fn new(power: &'static str) -> Self {
        Self { power, ..Self::default() }
    }

    fn page(&mut self, path: &str) -> Value {
        let link = |path: &str| json!({ "@odata.id": path });
        self.reads += usize::from(path == "/systems/1");
        match path {
            "/redfish/v1/" => json!({ "Systems": link("/systems"), "Chassis": link("/chassis") }),
            "/systems" => json!({ "Members": [link("/systems/1")] }),
            "/systems/1" => json!({
                "PowerState": self.power,
                "Links": { "Chassis": [link("/main")] },
                "Actions": { "#ComputerSystem.Reset": { "target": "/reset" } },
            }),
            "/chassis" => json!({ "Members": [link("/main")], "Members@odata.nextLink": "/more" }),
            "/more" => json!({ "Members": [link("/gpu")] }),
            "/main" => json!({ "Thermal": link("/thermal"), "Power": link("/power") }),
            "/power" => json!({ "PowerControl": [{ "PowerConsumedWatts": 310 }] }),
            "/thermal" => json!({ "Temperatures": [
                { "Name": "NIC", "ReadingCelsius": 97, "UpperThresholdCritical": 105 },
                { "Name": "CPU TjMax", "ReadingCelsius": 100 },
                { "Name": "CPU2", "ReadingCelsius": 127, "Status": { "State": "Absent" } },
            ] }),
            "/gpu" => json!({ "ThermalSubsystem": link("/cooling"), "Sensors": link("/sensors") }),
            "/cooling/ThermalMetrics" => json!({ "TemperatureReadingsCelsius": [
                { "DataSourceUri": "/sensors/GPU", "Reading": self.gpu_celsius },
            ] }),
            "/sensors" => json!({ "Members": [link("/sensors/GPU"), link("/sensors/F1")] }),
            "/sensors/F1" => json!({ "Id": "F1", "ReadingUnits": "RPM", "Reading": 4000 }),
            "/sensors/GPU" => json!({
                "Reading": self.gpu_celsius,
                "Thresholds": { "UpperCritical": { "Reading": 72 } },
            }),
            _ => Value::Null,
        }
    }

    fn answer(&mut self, method: &Method, path: &str, body: &Value) -> Option<(u16, Value)> {
        let order = body["ResetType"].as_str();
        self.orders.extend(order.map(str::to_owned));
        if self.rejects.contains(&order.unwrap_or(method.as_str())) {
            return Some((500, json!({ "error": { "message": "not ready" } })));
        }
        self.power = match order {
            None => return Some((200, self.page(path))),
            Some("GracefulShutdown" | "ForceOff") => "Off",
            Some(_) if self.is_slow => "PoweringOn",
            Some(_) => "On",
        };
        self.reads = 0;
        (!self.loses_answers).then_some((200, Value::Null))
    }
}

/// The running service.
#[derive(Clone)]
pub(super) struct Mock(Arc<Mutex<State>>);

impl Mock {
    /// Starts a service and adds its node with a desired state.
    pub(super) async fn add(
        cluster: &TestCluster,
        name: &str,
        state: State,
        mut cfg: Value,
    ) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        cfg["power"]["driver"] = "redfish".into();
        cfg["power"]["address"] = format!("http://{}", listener.local_addr()?).into();
        let mock = Self(Arc::new(Mutex::new(state)));
        tokio::spawn(mock.clone().serve(listener));
        let node = json!({ "kind": "node", "name": name, "cfg": cfg });
        cluster.edge()?.apply(&node.to_string()).await?;
        Ok(mock)
    }

    async fn serve(self, listener: TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            let mock = self.clone();
            let service = service_fn(move |request| mock.clone().respond(request));
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    }

    async fn respond(self, request: Request<Incoming>) -> io::Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
        let body = serde_json::from_slice(&body).unwrap_or_default();
        let answer = self.state().answer(&head.method, head.uri.path(), &body);
        let Some((status, body)) = answer else { return std::future::pending().await };
        Response::builder().status(status).body(body.to_string().into()).map_err(io::Error::other)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    /// Waits for a condition.
    pub(super) async fn until(&self, what: &str, holds: impl Fn(&State) -> bool) -> Result<()> {
        wait_until(what, ON_MAX, async || {
            let state = self.state();
            ensure!(holds(&state), "{state:?}");
            Ok(())
        })
        .await
    }
}
