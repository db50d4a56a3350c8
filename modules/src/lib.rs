//! The built-in modules, each also an example to copy. A module is an actor that discovers and
//! changes; it decides nothing and knows neither the quorum nor the network of the fleet.

mod base;

pub mod external;
pub mod node;
mod platforms;
pub mod power;
pub mod providers;
mod runtime;
pub mod sim;
#[cfg(test)]
mod tests;

use std::net::Ipv4Addr;

use kraken_actors::module::{Factory, Module};
pub use kraken_engine::model::elf;
use kraken_engine::{
    model::{
        boot,
        id::Name,
        manifest::{Manifest, NODE_KIND},
        path::Path,
        state::State,
        value::Value,
        workload::{APPLICATION, kinds},
    },
    plan::catalog::yielding::{displaces, displaces_workloads, without_machines},
};

pub use self::{
    base::base,
    external::installer,
    node::{exec, file, host, service, thermal},
    sim::ladder,
};
use self::{
    platforms::{kubernetes, metrics},
    providers::machines,
    runtime::tracker::Tracker,
};

/// All built-in modules. The same on every node: what each may do there follows from the objects
/// that the node looks at.
pub fn builtin() -> Vec<Factory> {
    vec![
        exec::Exec::factory(),
        host::Host::factory(),
        power::Power::factory(),
        service::Service::factory(),
        file::Files::factory(),
        thermal::Thermal::factory(),
    ]
}

/// The modules of groups and applications, and the manifest of those that has no actor. Nothing,
/// where another module has one of their names.
pub fn workloads(others: &[Factory]) -> (Vec<Factory>, Option<Manifest>) {
    let ours = vec![
        Tracker::<service::tasks::Tasks>::factory(),
        Tracker::<machines::Machines>::factory(),
        Tracker::<kubernetes::Kubernetes>::factory(),
        Tracker::<metrics::Metrics>::factory(),
    ];
    let mut declared: Vec<Manifest> =
        ours.iter().map(|it| it.manifest().clone()).chain([kinds::groups()]).collect();
    if let Some(theirs) =
        others.iter().map(Factory::manifest).find(|it| displaces_workloads(it, &declared))
    {
        tracing::warn!(
            "groups and applications are left out: module {} has one of their names",
            theirs.module
        );
        return (Vec::new(), None);
    }
    (ours, declared.pop())
}

/// Modules that run only where the configuration has a table for them.
pub fn on_request() -> Vec<Factory> {
    vec![sim::Sim::factory(), ladder::Ladder::factory()]
}

/// The base and the modules of a node that runs built-in modules and an author's. Support for
/// machines is left out where one of those has a name that it needs.
pub fn beside(ours: Vec<Factory>, theirs: Vec<Factory>) -> (Manifest, Vec<Factory>) {
    let manifests = ours.iter().map(|factory| factory.manifest().clone());
    let mut manifests: Vec<Manifest> = manifests.chain([base()]).collect();
    if let Some(their) =
        theirs.iter().map(Factory::manifest).find(|their| displaces(their, &manifests))
    {
        tracing::warn!(
            "power, boot and thermal are left out: module {} has one of their names",
            their.module
        );
        manifests = without_machines(&manifests);
    }
    let base = manifests.pop().unwrap_or_default();
    let ours = ours.into_iter().filter_map(|factory| {
        let manifest = manifests.iter().find(|kept| kept.module == factory.manifest().module)?;
        Some(factory.declaring(manifest.clone()))
    });
    (base, ours.chain(theirs).collect())
}

/// Checks a value that is asked at a path and that its type takes, as the module will that carries
/// it out: so that a mistake is told to whoever makes it. The error says what would be right.
pub fn check(kind: &Name, path: &Path, value: &Value) -> Result<(), String> {
    if (kind.as_str(), path.as_str()) == (APPLICATION, "/manifest") {
        return kubernetes::object::check(value.texts());
    }
    if kind.as_str() == "image" && base::DIGESTS.contains(&path.as_str()) {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let digest = value.as_str().unwrap_or_default();
        let is_digest = digest.len() == 64 && digest.bytes().all(is_digit);
        return if is_digest { Ok(()) } else { Err("a SHA-256 has 64 digits, 0-9 and a-f".into()) };
    }
    if kind.as_str() == NODE_KIND {
        check_boot(path.as_str(), value.as_str().unwrap_or_default())?;
    }
    let mut segments = path.segments();
    let (top, name, key) = (segments.next(), segments.next(), segments.next());
    let (Some(top), Some(name), NODE_KIND) = (top, name.map(Name::new), kind.as_str()) else {
        return Ok(());
    };
    let has_variable = |value: &Value| value.as_str().is_some_and(|text| text.contains("${"));
    let has_variable =
        has_variable(value) || value.as_list().is_some_and(|items| items.iter().any(has_variable));
    let check = match top {
        "files" => file::check,
        "services" if has_variable || key == Some("ready") => service::check,
        "execs" if has_variable => exec::check,
        _ => return Ok(()),
    };
    let (Ok(name), mut cfg) = (name, State::new()) else { return Ok(()) };
    match cfg.set(path.clone(), value.clone()) {
        Ok(()) => check(&name, &cfg),
        Err(_) => Ok(()),
    }
}

fn check_boot(path: &str, text: &str) -> Result<(), String> {
    match path {
        boot::GATEWAY if text.parse::<Ipv4Addr>().is_err() => {
            Err("write an address, as 10.1.0.254".into())
        }
        boot::RELAY => Name::new(text).map(drop).map_err(|error| error.to_string()),
        _ if path.starts_with("/boot/args/") => boot::check_argument(text),
        _ => Ok(()),
    }
}
