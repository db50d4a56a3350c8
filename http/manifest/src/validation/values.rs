//! Values that the type of a built-in path admits but that can never work. A new one is refused;
//! a stored one is kept and gets a warning.

use std::net::Ipv4Addr;

use kraken_engine::{
    model::{
        boot::GATEWAY,
        data,
        id::Name,
        manifest::{NODE_KIND, To},
        path::Path,
        program::{ON_PATH, PROGRAM_KIND},
        resource::{Setting, type_name},
        selector::Selector,
        template::has_markup,
        value::Value,
        workload::{GROUP, QUOTA},
    },
    plan::catalog::Catalog,
    store::policy::POLICY_KIND,
};
use kraken_types::address::{Mac, is_mask};

/// States that modules only report: the path, those states, and the ones to set instead.
const REPORTED: [(&str, &[&str], &str); 6] = [
    ("/modules/*/state", &["INIT", "ERROR"], "RUN or STOP"),
    ("/services/*/state", &["INIT", "OUTDATED", "DONE", "FAILED"], "RUN or STOP"),
    ("/files/*/state", &["DRIFTED"], "PRESENT or ABSENT"),
    ("/execs/*/state", &["FAILED"], "DONE"),
    ("/physState", &["POWER_CYCLE", "PHYS_HANG", "PHYS_ERROR"], "POWER_ON or POWER_OFF"),
    ("/runState", &["ERROR"], "SYNC"),
];

/// The paths of nodes that hold regular expressions.
const REGEXES: [&str; 5] = [
    "/lines/*/match",
    "/lines/*/insertAfter",
    "/lines/*/insertBefore",
    "/blocks/*/insertAfter",
    "/blocks/*/insertBefore",
];

/// Checks the value at a path of a kind.
pub fn check(catalog: &Catalog, kind: &Name, path: &Path, value: &Value) -> Result<(), String> {
    let (Some(text), Some(declared)) = (value.as_str(), catalog.kind(kind)) else { return Ok(()) };
    let Some(rule) = declared.schema.rule_at(path) else { return Ok(()) };
    // The store refuses a selector that does not parse.
    let selector = || text.parse::<Selector>().map_or(Ok(()), |it| it.check_separators());
    match (kind.as_str(), rule.pattern.as_str()) {
        (POLICY_KIND, "/selector") | (PROGRAM_KIND, ON_PATH) => selector(),
        (_, "/selector") if declared.schema.is_profile() => selector(),
        (QUOTA, "/nodes" | "/clusters") if declared.schema.is_workload() => selector(),
        (GROUP, "/template/labels/*") if declared.schema.is_workload() => check_label(text),
        (NODE_KIND, "/ipv4/ifaces/*/eth/mac") => check_mac(text),
        (NODE_KIND, "/ipv4/ifaces/*/ip/ip" | GATEWAY) => check_ip(text),
        (NODE_KIND, "/ipv4/ifaces/*/ip/subnet") if !text.parse().is_ok_and(is_mask) => {
            Err(format!("{text:?} is not a network mask; write it as 255.255.0.0"))
        }
        (NODE_KIND, pattern)
            if REGEXES.contains(&pattern) && declared.schema.is_built_in(type_name(pattern)) =>
        {
            kraken_template::jinja::regex::compile(text).map(drop).map_err(|it| it.to_string())
        }
        (NODE_KIND, pattern) => {
            let found = REPORTED.iter().find(|it| it.0 == pattern && it.1.contains(&text));
            let Some((_, _, instead)) = found else { return Ok(()) };
            // A site's own module may lead to such a state.
            let mut changes = declared.mutations.iter().flat_map(|it| &it.changes);
            let targets = [To::Cfg, To::Value(value.clone())];
            if changes.any(|it| it.path == rule.pattern && targets.contains(&it.to)) {
                return Ok(());
            }
            Err(format!("{text} is only reported and cannot be set; write {instead}"))
        }
        _ => Ok(()),
    }
}

fn check_mac(text: &str) -> Result<(), String> {
    match Mac::read(text) {
        Some(mac) if mac.is_assignable() => Ok(()),
        Some(_) => Err(format!("{text} is reserved; write the MAC address of the network card")),
        None => {
            let meant = Mac::read(&text.replace(['.', ' '], "")).map(|mac| mac.to_string());
            let example = meant.as_deref().unwrap_or("aa:bb:cc:00:11:22");
            Err(format!("{text:?} is not a MAC address; write it as {example}"))
        }
    }
}

fn check_ip(text: &str) -> Result<(), String> {
    match text.parse::<Ipv4Addr>() {
        Ok(ip) if ip.is_unspecified() || ip.is_multicast() || ip.octets()[0] == u8::MAX => {
            Err(format!("{ip} cannot be the address of a host; write one such as 10.0.0.1"))
        }
        Ok(_) => Ok(()),
        Err(_) => Err(format!("{text:?} is not an IPv4 address; write it as 10.0.0.1")),
    }
}

/// Checks the value of a label. Selectors trim their values, so none can match a padded one.
pub fn check_label(value: &str) -> Result<(), String> {
    let is_blank = |c: char| c.is_whitespace() || matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}');
    if value.starts_with(is_blank) || value.ends_with(is_blank) {
        let trimmed = value.trim_matches(is_blank);
        return Err(format!("{value:?} starts or ends with white space; write {trimmed:?}"));
    }
    Ok(())
}

/// Checks a value against the declaration of its setting.
pub(crate) fn check_setting(setting: &Setting, value: &Value) -> Result<(), String> {
    if setting.template && value.source().is_some_and(has_markup) {
        let mut sources = data::strings(value).into_iter().filter(|it| has_markup(it));
        let checked = sources.try_for_each(|it| kraken_template::check(&it));
        return checked.map_err(|why| format!("template, {why}"));
    }
    let Some(expected) = &setting.pattern else { return Ok(()) };
    kraken_template::pattern::check(expected, value.sources())
}
