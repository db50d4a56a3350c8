//! Finds the lines of declared drop-ins that a later drop-in, such as `override.conf`, overrides.

use std::{collections::BTreeMap, path::Path};

use super::{drop_in::assignments, systemd::Unit};
use crate::system::config_file;

/// The beginnings of the settings that have one value. Most others add to a list.
const SINGLE: [&str; 14] = [
    "Limit",
    "Memory",
    "Timeout",
    "CPUQuota",
    "CPUWeight",
    "TasksMax",
    "Nice",
    "User",
    "Group",
    "RestartSec",
    "WorkingDirectory",
    "KillMode",
    "UMask",
    "OOMScoreAdjust",
];

/// The last value of each setting. Each variable of `Environment` counts as a setting.
fn settings(text: &str) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for (key, value) in &assignments(text) {
        let (key, value) = (key.as_str(), value.as_str());
        let words = shlex::split(value).filter(|it| key == "Environment" && !it.is_empty());
        let Some(words) = words else {
            let value = if is_single(key) { plain(key, value) } else { value };
            // An empty value clears a list, whatever is added afterwards.
            if is_single(key) || all.get(key).is_none_or(|it: &String| !it.is_empty()) {
                all.insert(key.to_owned(), value.to_owned());
            }
            continue;
        };
        let variables = words.iter().filter_map(|it| it.split_once('='));
        all.extend(variables.map(|(name, it)| (format!("{key}={name}"), it.to_owned())));
    }
    all
}

/// A value without the spellings that change nothing: `5s` for `5`, and `64:64` for `64`.
fn plain<'a>(key: &str, value: &'a str) -> &'a str {
    match value.split_once(':') {
        Some((soft, hard)) if soft == hard => soft,
        _ if key.ends_with("Sec") => value.strip_suffix('s').unwrap_or(value),
        _ => value,
    }
}

fn is_single(key: &str) -> bool {
    matches!(key, "Restart" | "Type")
        || key.starts_with("Environment=")
        || SINGLE.iter().any(|it| key.starts_with(it))
}

/// The first setting of a drop-in that has no effect if `later` follows it.
fn overridden(own: &str, later: &str) -> Option<String> {
    let is_repeated = own.lines().all(|line| later.lines().any(|it| it.trim() == line.trim()));
    let later = settings(later);
    let is_lost = |(key, value): &(String, String)| {
        let is_cleared = later.get(key.split('=').next()?).is_some_and(String::is_empty);
        Some(is_cleared && !is_single(key) || is_single(key) && later.get(key)? != value)
    };
    settings(own).into_iter().find(|it| !is_repeated && is_lost(it) == Some(true)).map(|it| it.0)
}

/// Says so if a drop-in that Kraken does not manage overrides a declared one.
pub(super) fn drift(unit: &Unit, declared: &BTreeMap<String, String>) -> Option<String> {
    let paths: Vec<&Path> = unit.get("DropInPaths").split_whitespace().map(Path::new).collect();
    declared.iter().find_map(|(name, own)| {
        let later = paths.iter().skip_while(|it| !it.ends_with(format!("kraken-{name}.conf")));
        let is_foreign = |it: &&&Path| !it.to_string_lossy().contains("/kraken-");
        later.filter(is_foreign).find_map(|path| {
            let key = overridden(own, &config_file::text(path).ok()?)?;
            Some(format!(
                "{} overrides {key} of the drop-in {name}; change that file",
                path.display()
            ))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_different_value_or_a_cleared_list_overrides() {
        for (own, later, expected) in [
            ("Nice=1", "[Service]\r\nNice = 2\r\n", Some("Nice")),
            ("Nice=1", "Nice=1\n#Nice=2", None),
            ("Environment=A=1 \"B=x y\"", "Environment=B=z", Some("Environment=B")),
            ("Environment=A=1", "Environment=B=1", None),
            ("ExecStart=\nExecStart=a", "ExecStart=\nExecStart=a", None),
            ("RestartSec=5\nLimitNOFILE=64", "RestartSec=5s\nLimitNOFILE=64:64", None),
            ("After=a", "After=b", None),
            ("ExecStart=\nExecStart=a", "ExecStart=\nExecStart=b", Some("ExecStart")),
        ] {
            assert_eq!(overridden(own, later).as_deref(), expected, "{own} {later}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_drop_in_does_not_override_itself(text in "((Nice|Environment)=\\PC{1,9}\n){0,4}") {
            proptest::prop_assert!(overridden(&text, &text).is_none());
        }
    }
}
