//! The built-in modules, each also an example to copy. A module is an actor that discovers and
//! changes; it decides nothing and knows neither the quorum nor the network of the fleet.

mod base;

pub mod boot;
mod devices;
pub mod external;
pub mod node;
mod platforms;
mod plugins;
pub mod power;
pub mod providers;
mod registry;
mod runtime;
mod scheduler;
mod sha256;
pub mod sim;
mod system;
#[cfg(test)]
mod tests;

use kraken_engine::model::{
    id::Name, manifest::NODE_KIND, path::Path, state::State, value::Value, workload::APPLICATION,
};

pub use self::{
    base::base,
    platforms::kubernetes::check_kubeconfig,
    plugins::Plugins,
    registry::{beside, builtin, on_request, with_system, workloads},
    runtime::tracker,
};
use self::{
    node::{exec, file, service},
    platforms::kubernetes,
};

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
        boot::check(path, value)?;
        system::check(path, value)?;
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
