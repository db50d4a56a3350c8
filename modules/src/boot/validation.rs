//! Refuses boot and network settings that could never be applied.

use std::net::{IpAddr, Ipv4Addr};

use kraken_engine::model::{boot, id::Name, path::Path, value::Value};

use crate::devices::network;

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

fn is_path(text: &str) -> bool {
    let is_plain =
        |part: &str| !matches!(part, "" | "." | "..") && !part.contains(char::is_whitespace);
    text.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_plain))
}

/// Checks one value of a node. Paths of other modules pass.
pub(crate) fn check(path: &Path, value: &Value) -> Result<(), String> {
    if !matches!(path.segments().next(), Some("boot" | "ipv4")) {
        return Ok(());
    }
    let segments: Vec<&str> = path.segments().collect();
    value.texts().chain(value.as_str()).try_for_each(|text| {
        let (is_valid, expected) = match segments.as_slice() {
            ["boot", "args", _] => return boot::check_argument(text),
            ["boot", "cmdline"] => return boot::check_word(text),
            ["boot", "relay"] => {
                return Name::new(text).map(drop).map_err(|error| error.to_string());
            }
            ["boot", "gateway"] | ["ipv4", "routes", _, "via"] => {
                (text.parse::<Ipv4Addr>().is_ok(), "an address, as 10.1.0.254")
            }
            ["boot", "disks", _, "device"] => {
                (is_path(text) && text.starts_with("/dev/"), "a disk, as /dev/disk/by-path/NAME")
            }
            ["boot", "disks", _, "mount"] => (is_path(text), "an absolute path, as /scratch"),
            ["boot", "disks", _, "mode"] => (
                matches!(text.len(), 3 | 4) && text.chars().all(|c| c.is_digit(8)),
                "three or four octal digits",
            ),
            ["ipv4", "routes", _, "to"] => {
                (network(text).is_some(), "a network, as 10.5.0.0/16, or default")
            }
            ["ipv4", "dns", "servers"] => {
                (text.parse::<IpAddr>().is_ok(), "one IP address in each item")
            }
            ["ipv4", "dns", "search"] => (is_name(text), "one domain in each item"),
            ["ipv4", "ifaces", own, "bond" | "vlan", "members" | "parent"] => {
                (is_name(text) && text != *own, "the name of another interface")
            }
            _ => return Ok(()),
        };
        if is_valid { Ok(()) } else { Err(format!("write {expected}")) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_in_disks_routes_and_arguments_are_refused() {
        for (path, valid, typos) in [
            ("/boot/disks/a/device", "/dev/sda", &["sda", "/dev/", "/dev/../etc/a"][..]),
            ("/boot/disks/a/mount", "/scratch", &["/", "scratch", "/a b"]),
            ("/boot/disks/a/mode", "1777", &["u+w", "1778", "7"]),
            ("/boot/cmdline", "console=ttyS0,115200", &["a b", "--", "kraken.node=c2"]),
            ("/ipv4/routes/a/to", "10.5.0.0/16", &["10.5.0.1/16", "10.5.0.0", "10.5.0.0/33"]),
            ("/ipv4/dns/servers", "10.1.0.1", &["10.1.0.1,10.1.0.2"]),
            ("/ipv4/ifaces/a/vlan/parent", "bond0", &["a", "-b"]),
        ] {
            let outcome = |text: &str| check(&Path::constant(path), &text.into());
            assert_eq!(outcome(valid), Ok(()));
            for typo in typos {
                assert!(outcome(typo).is_err(), "{path}={typo}");
            }
        }
    }
}
