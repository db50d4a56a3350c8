//! Refuses values that a tool would read as an option, a pattern or a second line.

use kraken_engine::model::{path::Path, resource, value::Value};

use super::accounts::key_line;

/// Whether a name starts with a letter, a digit or `_`, and goes on with those and `extra`.
fn is_name(text: &str, extra: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.starts_with(is_plain) && text.chars().all(|c| is_plain(c) || extra.contains(c))
}

fn is_name_of(top: &str, name: &str) -> bool {
    match top {
        // apt removes a package whose name is followed by a hyphen.
        "packages" => is_name(name, "+.:-") && !name.ends_with('-'),
        "units" => is_name(name, "@.:\\-") && !name.contains("@.") && !name.ends_with('@'),
        "sysctl" => is_name(name, "./:-") && name.split(['.', '/']).all(|part| !part.is_empty()),
        _ => is_name(name, ".-"),
    }
}

/// Checks one value that is written to an operating system resource. Other paths pass.
pub(crate) fn check(path: &Path, value: &Value) -> Result<(), String> {
    check_syntax(path, value)?;
    // Nodes only report such a key, so that a stored one does not hold up a revocation.
    let has_keys =
        path.as_str().starts_with("/users/") && path.as_str().ends_with("/authorizedKeys");
    value.texts().filter(|_| has_keys).try_for_each(key_line::check)
}

/// The part of [`check`] that nodes repeat.
pub(super) fn check_syntax(path: &Path, value: &Value) -> Result<(), String> {
    let top =
        Some(resource::type_name(path.as_str())).filter(|it| resource::SYSTEM_TYPES.contains(it));
    let Some((top, (_, key))) = top.zip(resource::split(path.as_str())) else { return Ok(()) };
    let name = path.segments().nth(1).unwrap_or_default();
    if !is_name_of(top, name) {
        return Err(format!("{name:?} is not a valid name in {top}"));
    }
    for text in value.texts().chain(value.as_str()).filter(|_| !key.starts_with("dropIns/")) {
        let (is_valid, expected) = match (top, key) {
            _ if text.chars().any(|c| c.is_control() && c != '\t') => (false, "a single line"),
            (top, "name" | "group" | "groups") => (is_name_of(top, text), "a valid name"),
            (_, "version") => (is_name(text, "+.:~^-") && !text.ends_with('-'), "an exact version"),
            (_, "restartOn" | "reloadOn") => {
                (text.contains('/') && !text.starts_with('/'), "a resource, as in files/motd")
            }
            (_, "path" | "home" | "shell") => {
                (text.starts_with('/') && !text.split('/').any(|it| it == ".."), "an absolute path")
            }
            (_, "device") => (!text.is_empty() && !text.starts_with(['-', '#']), "a device"),
            ("mounts", "type" | "options") => (
                !text.is_empty() && !text.contains([' ', '\t']),
                "one word; separate options with commas",
            ),
            (_, "authorizedKeys") => (text.contains(" AAAA"), "an SSH public key"),
            _ => continue,
        };
        if !is_valid {
            return Err(format!("{text:?} is not {expected}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_cannot_become_options_patterns_or_lines() {
        for (path, good, bad) in [
            ("/packages/p/name", "g++", "--purge"),
            ("/packages/p/name", "libc6:i386", "openssh-server-"),
            ("/packages/p/version", "1:2.3-4~deb12u1", "2.*"),
            ("/units/u/name", "getty@tty1.service", "ssh*"),
            ("/sysctl/s/name", "net.ipv4.conf.eth0/7.rp_filter", "net.//.//.x"),
            ("/sysctl/s/value", "1\t2", "1\nkernel.panic = 1"),
            ("/mounts/m/path", "/mnt/a b", "mnt"),
            ("/mounts/m/options", "ro,soft", "ro, soft"),
            ("/users/u/authorizedKeys", "ssh-ed25519 AAAAC3 a", "~/.ssh/id.pub"),
        ] {
            let path = Path::constant(path);
            assert_eq!(check(&path, &good.into()), Ok(()));
            assert!(check(&path, &bad.into()).is_err(), "{bad}");
        }
    }
}
