//! Keeps log filters working that name the module paths of earlier releases.

/// Modules that log and have moved: the former parent, the present one, and their names.
const MOVED: [(&str, &str, &[&str]); 11] = [
    ("kraken", "kraken::daemon", &["agent", "boot", "reload", "server", "traces"]),
    ("kraken_http", "kraken_http::api", &["images"]),
    ("kraken_http", "kraken_http::v1", &["routes"]),
    ("kraken_http", "kraken_http::wire", &["socket"]),
    ("kraken_http::boot", "kraken_provision::net", &["loaders", "tftp"]),
    ("kraken_modules", "kraken_modules::external", &["installer"]),
    ("kraken_modules", "kraken_modules::node", &["exec", "file", "host", "service"]),
    ("kraken_modules", "kraken_modules::providers", &["machines"]),
    ("kraken_modules", "kraken_modules::runtime", &["command", "mounts", "shim"]),
    ("kraken_modules", "kraken_modules::sim", &["ladder"]),
    ("kraken_modules::service", "kraken_modules::runtime", &["cgroup"]),
];
const RENAMED: (&str, &str) = ("kraken_http::hub", "kraken_http::request::watch_buffer");

/// Extends a filter, so that each directive also covers the modules that moved out of its target.
pub(crate) fn with_moved_targets(filter: &str) -> String {
    let mut directives: Vec<_> =
        filter.split(',').map(|it| it.split_once('=').unwrap_or((it, "trace"))).collect();
    // Of two directives for one target the later one counts.
    directives.sort_by_key(|(target, _)| target.len());
    let paths = MOVED.iter().flat_map(|(old, new, names)| {
        names.iter().map(move |name| (format!("{old}::{name}"), format!("{new}::{name}")))
    });
    let mut extended = Vec::new();
    for (old, new) in paths.chain([(RENAMED.0.to_owned(), RENAMED.1.to_owned())]) {
        for (target, level) in &directives {
            if let Some(rest) = target.strip_prefix(&old).filter(|rest| !rest.contains('[')) {
                extended.push(format!("{new}{rest}={level}"));
            } else if old.starts_with(target) && !new.starts_with(target) {
                extended.push(format!("{new}={level}"));
            }
        }
    }
    extended.push(filter.to_owned());
    extended.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_target_selects_the_same_code() {
        for (filter, added) in [
            ("info,kraken_modules=debug", ""),
            ("kraken_modules::file::disk=off", "kraken_modules::node::file::disk=off,"),
            ("kraken::agent", "kraken::daemon::agent=trace,"),
            (
                "kraken_http=warn",
                "kraken_provision::net::loaders=warn,kraken_provision::net::tftp=warn,",
            ),
        ] {
            assert_eq!(with_moved_targets(filter), format!("{added}{filter}"));
        }
    }
}
