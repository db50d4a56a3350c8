//! Which variables of the environment are keys of the configuration, which are others', and which
//! were meant as keys and are none.

use std::{collections::BTreeSet, ffi::OsString, net::IpAddr, os::unix::ffi::OsStringExt as _};

use kraken_engine::model::nearest::nearest;
use kraken_os::text;
use toml::{Table, Value};

use super::{Config, ConfigError, load::Overrides};

/// The prefix of our environment variables.
const PREFIX: &str = "KRAKEN_";
/// What follows it in variables that say something else than a key.
const OTHERS: [&str; 7] = ["SERVER", "CONTEXT", "NODE", "SERVICE", "RUN", "EXEC", "EXEC_RUN"];
/// Keys that have no default.
const WITHOUT_DEFAULT: [&str; 19] = [
    "agent.token_file",
    "backup.folder",
    "cluster.token_file",
    "http.certificate",
    "http.key",
    "node.name",
    "http.advertise",
    "boot.listen",
    "boot.interface",
    "boot.files",
    "boot.pool",
    "krake.listen",
    "krake.advertise",
    "old.serve",
    "old.listen",
    "old.advertise",
    "raft.advertise",
    "sync.advertise",
    "traces.endpoint",
];
/// The table whose keys modules know.
const MODULES: &str = "modules";

/// What the environment says of the configuration.
#[derive(Debug, Default)]
pub(crate) struct Environment {
    /// The keys that it sets.
    pub(crate) overrides: Overrides,
    /// What is told of variables that were meant as keys, and set none.
    pub(crate) strange: Vec<String>,
}

impl Environment {
    /// Reads it: `KRAKEN_HTTP_LISTEN` is `http.listen`. What does not begin with the name of a
    /// table of ours is somebody else's, and so is what Kubernetes says of its Services.
    pub(crate) fn read(
        variables: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<Self, ConfigError> {
        let tables = Table::try_from(Config::default()).unwrap_or_default();
        let keys = keys(&tables);
        let named = |(name, value): (OsString, OsString)| Some((name.into_string().ok()?, value));
        let ours = variables.into_iter().filter_map(named);
        let mut ours: Vec<(String, OsString)> =
            ours.filter(|(name, _)| name.starts_with(PREFIX)).collect();
        ours.sort();
        let mut read = Self::default();
        for (name, value) in ours {
            let rest = name.strip_prefix(PREFIX).unwrap_or_default().to_lowercase();
            if is_of_kubernetes(&rest, &value) {
                continue;
            }
            match rest.split_once('_').filter(|(table, _)| tables.contains_key(*table)) {
                Some((MODULES, _)) => read.strange.push(format!(
                    "{name} is ignored: modules are configured in the file, or by --set \
                     modules.NAME.KEY=VALUE"
                )),
                Some((table, key)) => {
                    let text = text::read(&value.into_vec()).map_err(|error| {
                        let why = format!("column {}: {}", error.column, error.why);
                        ConfigError::Invalid { place: name.clone(), why: of_variable(&why) }
                    })?;
                    read.overrides.push(&name, &format!("{table}.{key}"), text);
                }
                None => read.strange.extend(meant(&rest, &keys).map(|key| {
                    let right = key.to_uppercase().replace('.', "_");
                    format!("{name} is ignored (did you mean {PREFIX}{right}?)")
                })),
            }
        }
        Ok(read)
    }
}

/// A variable is not saved in a file.
fn of_variable(why: &str) -> String {
    why.replace("; save the file as UTF-8", "; write it in UTF-8")
}

/// All keys but those of modules.
fn keys(tables: &Table) -> BTreeSet<String> {
    let of = |(table, keys): (&String, &Value)| {
        let keys = keys.as_table().into_iter().flat_map(Table::keys);
        keys.map(|key| format!("{table}.{key}")).collect::<Vec<String>>()
    };
    let own = tables.iter().filter(|(table, _)| *table != MODULES).flat_map(of);
    own.chain(WITHOUT_DEFAULT.map(str::to_owned)).collect()
}

/// The key that somebody may have meant by what follows the prefix: mistyped, or less its table.
fn meant<'a>(rest: &str, keys: &'a BTreeSet<String>) -> Option<&'a str> {
    if OTHERS.contains(&rest.to_uppercase().as_str()) {
        return None;
    }
    let plain: Vec<String> = keys.iter().map(|key| key.replace('.', "_")).collect();
    let near = nearest(rest, plain.iter().map(String::as_str));
    let place = near.and_then(|near| plain.iter().position(|key| key == near));
    let found = place.and_then(|place| keys.iter().nth(place));
    let is_part = |key: &&String| key.split_once('.').is_some_and(|(_, key)| key == rest);
    found.or_else(|| keys.iter().find(is_part)).map(String::as_str)
}

/// Whether Kubernetes has set a variable: it tells each pod of the Services beside it, so that one
/// called `kraken-http` gives `KRAKEN_HTTP_PORT=tcp://10.0.0.1:80` and its like
/// (<https://kubernetes.io/docs/concepts/services-networking/service/#environment-variables>).
fn is_of_kubernetes(name: &str, value: &OsString) -> bool {
    let Some(value) = value.to_str() else { return false };
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_protocol = |text: &str| matches!(text, "tcp" | "udp" | "sctp");
    let is_address = |text: &str| text.parse::<IpAddr>().is_ok();
    let is_url = || value.split_once("://").is_some_and(|(protocol, _)| is_protocol(protocol));
    if name.ends_with("_service_host") {
        return is_address(value);
    }
    // The name of a port may follow.
    if name.ends_with("_service_port") || name.contains("_service_port_") {
        return is_number(value);
    }
    if name.ends_with("_port") && is_url() {
        return true;
    }
    // _PORT_80_TCP, and below it _PROTO, _PORT and _ADDR.
    let Some((_, port)) = name.split_once("_port_") else { return false };
    match port.split('_').collect::<Vec<&str>>().as_slice() {
        [port, protocol] => is_number(port) && is_protocol(protocol) && is_url(),
        [port, protocol, part] => {
            let fits = match *part {
                "proto" => is_protocol(value),
                "port" => is_number(value),
                "addr" => is_address(value),
                _ => false,
            };
            fits && is_number(port) && is_protocol(protocol)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &[u8])]) -> Result<Environment, String> {
        let owned = variables
            .iter()
            .map(|(name, value)| (OsString::from(*name), OsString::from_vec(value.to_vec())));
        Environment::read(owned).map_err(|error| error.to_string())
    }

    #[test]
    fn what_kubernetes_says_of_its_services_is_passed_over() {
        for service in ["HTTP", "RAFT", "SYNC", "NODE_EXPORTER", "LOG", "AGENT", "CLUSTER_2"] {
            for (name, value) in [
                ("SERVICE_HOST", "10.0.0.1"),
                ("SERVICE_HOST", "fd00::1"),
                ("SERVICE_PORT", "3141"),
                ("SERVICE_PORT_HTTP", "3141"),
                ("SERVICE_PORT_WEB_2", "3141"),
                ("PORT", "tcp://10.0.0.1:3141"),
                ("PORT", "udp://[fd00::1]:53"),
                ("PORT_3141_TCP", "tcp://10.0.0.1:3141"),
                ("PORT_3141_TCP_PROTO", "tcp"),
                ("PORT_3141_TCP_PORT", "3141"),
                ("PORT_3141_TCP_ADDR", "10.0.0.1"),
                ("PORT_53_UDP_PROTO", "udp"),
            ] {
                let name = format!("KRAKEN_{service}_{name}");
                let read = read(&[(&name, value.as_bytes())]).unwrap();
                assert!(read.overrides.is_empty() && read.strange.is_empty(), "{name}: {read:?}");
            }
        }
    }

    #[test]
    fn what_a_person_may_have_typed_is_not() {
        for (name, value) in [
            ("KRAKEN_HTTP_LISTNE", "127.0.0.1:1"),
            ("KRAKEN_HTTP_PORT", "3141"),
            ("KRAKEN_HTTP_PORT", "http://10.0.0.1:3141"),
            ("KRAKEN_HTTP_SERVICE_HOST", "m1"),
            ("KRAKEN_HTTP_PORT_80", "tcp://10.0.0.1:80"),
            ("KRAKEN_HTTP_PORT_80_TCP_ADDR", "here"),
        ] {
            let read = read(&[(name, value.as_bytes())]).unwrap();
            assert!(!read.overrides.is_empty(), "{name}={value}");
        }
    }

    #[test]
    fn what_was_meant_as_a_key_and_is_none_is_told() {
        for (name, right) in [
            ("KRAKEN_HTPP_LISTEN", Some("KRAKEN_HTTP_LISTEN")),
            ("KRAKEN_NODENAME", Some("KRAKEN_NODE_NAME")),
            ("KRAKEN_LOGLEVEL", Some("KRAKEN_LOG_LEVEL")),
            ("KRAKEN_DATA", Some("KRAKEN_NODE_DATA")),
            ("KRAKEN_LEVEL", Some("KRAKEN_LOG_LEVEL")),
            ("KRAKEN_SERVER", None),
            ("KRAKEN_CONTEXT", None),
            ("KRAKEN_NODE", None),
            ("KRAKEN_RUN", None),
            ("KRAKEN_IMAGE_TAG", None),
            ("HTTP_LISTEN", None),
        ] {
            let read = read(&[(name, b"x")]).unwrap();
            let told = right.map(|right| format!("{name} is ignored (did you mean {right}?)"));
            assert_eq!(read.strange, Vec::from_iter(told));
            assert!(read.overrides.is_empty());
        }
        let read = read(&[("KRAKEN_MODULES_SIM_WORLD", b"w.json")]).unwrap();
        assert!(read.strange[0].contains("--set modules."), "{read:?}");
    }

    #[test]
    fn a_value_that_is_no_text_is_refused() {
        let why = read(&[("KRAKEN_NODE_NAME", b"k\xF6ln")]).unwrap_err();
        let expected = "KRAKEN_NODE_NAME: column 2: the byte 0xF6 is not UTF-8 (in Latin-1 it is \
                        ö); write it in UTF-8";
        assert_eq!(why, expected);
        assert!(read(&[("OTHER", b"\xF6"), ("KRAKEN_OTHER", b"\xF6")]).is_ok());
    }

    #[test]
    fn every_documented_key_is_known() {
        let tables = Table::try_from(Config::default()).unwrap();
        let documented: Table = crate::config::tests::uncommented().parse().unwrap();
        assert_eq!(keys(&tables), keys(&documented).into_iter().collect());
    }
}
