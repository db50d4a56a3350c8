//! The driver `powerapi`: a client of the REST API of kraken-hpc/powerapi, which `powermanapi`
//! serves in front of a `powermand`.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt};
use hyper::{Method, Request, Uri, header::CONTENT_TYPE};
use kraken_engine::model::id::Name;
use kraken_outbound::{Client, Options, read_body, root_cause};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{
    address,
    driver::{Driver, Failure, Machine, Order, Reading},
};

/// The default port of `powermanapi`, and the default path of the API.
const PORT: u16 = 8269;
const BASE: &str = "/power/v1";
/// How long a request may take by default. The device files of powerman allow up to 100 seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(2);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The largest response, in bytes.
const RESPONSE_MAX: usize = 64 << 10;

pub(super) struct PowerApi;

/// The URL of a machine.
fn url(Machine { address, plug, .. }: &Machine) -> Result<String, Failure> {
    // The server passes it on to powerman, where a list would switch other machines too.
    Name::new(plug).map_err(|_| {
        Failure::Failed(format!("{plug:?} is not the name of one system: set power/plug"))
    })?;
    let base = if address.contains("://") {
        address.clone()
    } else {
        format!("http://{}", address::with_port(address, PORT))
    };
    let uri: Uri = base.parse().map_err(|error| {
        Failure::Failed(format!("{address:?} is not an address ({error}): set power/address"))
    })?;
    let path = if uri.path() == "/" { BASE } else { "" };
    Ok(format!("{}{path}/ComputerSystems/{plug}", base.trim_end_matches('/')))
}

/// Returns the status and the body of the response.
async fn send(machine: &Machine, reset: Option<&str>) -> Result<(u16, Value), Failure> {
    let (method, action, body) = match reset {
        Some(it) => {
            (Method::POST, "/Actions/ComputerSystem.Reset", json!({ "ResetType": it }).to_string())
        }
        None => (Method::GET, "", String::new()),
    };
    let request = Request::builder().method(method).uri(url(machine)? + action);
    let request = request.header(CONTENT_TYPE, "application/json").body(Bytes::from(body));
    let request = request.map_err(|error| Failure::Failed(error.to_string()))?;
    let exchange = async {
        // A new connection each time, so that no order is sent twice after an idle one has closed.
        let response = Client::new(Options::direct(CONNECT_TIMEOUT)).send(request).await;
        let (head, body) = response.map_err(|error| root_cause(&error))?.into_parts();
        let body = read_body(body, RESPONSE_MAX).await.map_err(|error| error.to_string())?;
        Ok((head.status.as_u16(), serde_json::from_slice(&body).unwrap_or_default()))
    };
    let limit = machine.timeout.unwrap_or(REQUEST_TIMEOUT);
    let result = timeout(limit, exchange).await;
    result
        .unwrap_or_else(|_| Err(format!("no answer within {limit:?}")))
        .map_err(|why| Failure::Silent(format!("PowerAPI at {}: {why}", machine.address)))
}

/// Classifies an error by its text, because `powermanapi` has one status for all errors of a route.
fn failure(machine: &Machine, (status, body): (u16, Value), is_repeatable: bool) -> Failure {
    let cause = body.as_str().or(body["error"]["message"].as_str()).unwrap_or_default();
    let (address, plug) = (&machine.address, &machine.plug);
    let text = format!("PowerAPI at {address}, system {plug}: status {status} {cause:.200}");
    if cause.contains("no such nodes") {
        Failure::Failed(format!("PowerAPI at {address} has no system {plug}: set power/plug"))
    } else if cause.contains("not supported") || cause.contains("not implemented") {
        Failure::Permanent(text)
    } else if is_repeatable && !cause.contains("query completed with errors") {
        Failure::Failed(text)
    } else {
        Failure::Silent(text)
    }
}

impl Driver for PowerApi {
    fn takes_turns(&self) -> bool {
        false
    }

    fn read<'a>(&'a self, machine: &'a Machine) -> BoxFuture<'a, Result<Reading, Failure>> {
        async move {
            let (status, body) = send(machine, None).await?;
            match (status, body["powerState"].as_str()) {
                (200, Some("On")) => Ok(Reading::On),
                (200, Some("Off")) => Ok(Reading::Off),
                (200, _) => Err(Failure::Silent(format!(
                    "PowerAPI at {} does not know the state of system {}",
                    machine.address, machine.plug
                ))),
                _ => Err(failure(machine, (status, body), true)),
            }
        }
        .boxed()
    }

    fn order<'a>(
        &'a self,
        machine: &'a Machine,
        order: Order,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        async move {
            let reset = match order {
                Order::On => "On",
                Order::Off => "ForceOff",
                Order::Shutdown => "GracefulShutdown",
                Order::Cycle => "PowerCycle",
                Order::Reset => "ForceRestart",
                Order::BootFromNetwork => return Ok(()),
                Order::Light(_) => {
                    return Err(Failure::Permanent("PowerAPI has no identify LED".to_owned()));
                }
            };
            match send(machine, Some(reset)).await? {
                (200..300, _) => Ok(()),
                response => Err(failure(machine, response, order.is_repeatable())),
            }
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(address: &str, plug: &str) -> Machine {
        let (address, plug) = (address.to_owned(), plug.to_owned());
        Machine { node: Name::constant("c1"), address, plug, secret: None, timeout: None }
    }

    #[test]
    fn an_address_is_a_host_or_a_url_and_a_plug_is_one_name() {
        for (address, expected) in [
            ("head", "http://head:8269/power/v1"),
            ("fe80::1", "http://[fe80::1]:8269/power/v1"),
            ("https://head/", "https://head/power/v1"),
            ("http://head:80/api/", "http://head:80/api"),
        ] {
            assert_eq!(url(&machine(address, "c1")), Ok(format!("{expected}/ComputerSystems/c1")));
        }
        for plug in ["c[1-4]", "c1,c2", "../c1", ""] {
            assert!(url(&machine("head", plug)).is_err(), "{plug}");
        }
    }

    #[test]
    fn a_restart_that_may_have_happened_is_inconclusive() {
        let error = json!("node reset failed: server: command completed with errors (210)");
        let of = |it| failure(&machine("head", "c1"), (501, error.clone()), it);
        assert!(matches!((of(true), of(false)), (Failure::Failed(_), Failure::Silent(_))));
    }
}
