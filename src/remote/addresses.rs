//! Completes the server addresses that users type, and suggests others when none answers.

use std::net::Ipv6Addr;

use crate::config::HTTP_PORT;

/// Puts the API's port first for each host that has neither scheme nor port. The bare host stays
/// as a fallback, because it may be a proxy on port 80 or 443.
pub(super) fn with_default_port(servers: Vec<String>) -> Vec<String> {
    let is_bare = |server: &&String| {
        !server.contains([':', '/'])
            || server.starts_with('[')
                && server.trim_matches(['[', ']']).parse::<Ipv6Addr>().is_ok()
    };
    let mut completed: Vec<String> =
        servers.iter().filter(is_bare).map(|host| format!("{host}:{HTTP_PORT}")).collect();
    completed.extend(servers);
    completed
}

/// What to do when no server answers, given the servers of logins that were not tried.
pub(super) fn unreachable_hint(logins: &[String], has_agent: bool) -> String {
    let Some(first) = logins.first() else {
        if has_agent {
            return "this machine runs an agent, which has no API: use `kraken agent status` and \
                `kraken agent pause` here, or log in to a member with `kraken setup login`"
                .to_owned();
        }
        return "start one with `kraken up`, or name another with --server or KRAKEN_SERVER"
            .to_owned();
    };
    format!(
        "you are logged in to {}; select it with --server, or: export KRAKEN_SERVER={first}",
        logins.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_host_is_tried_at_the_port_of_the_api_first() {
        for (typed, expected) in [
            ("10.77.0.2", "10.77.0.2:3141 10.77.0.2"),
            ("[fd00::2]", "[fd00::2]:3141 [fd00::2]"),
            ("[fd00::2]:80", "[fd00::2]:80"),
            ("m1:80", "m1:80"),
            ("https://m1", "https://m1"),
            ("unix:/run/k.sock", "unix:/run/k.sock"),
        ] {
            assert_eq!(with_default_port(vec![typed.to_owned()]).join(" "), expected);
        }
    }

    #[test]
    fn a_user_with_a_login_is_pointed_to_its_server() {
        assert!(unreachable_hint(&[], false).contains("kraken up"));
        assert!(unreachable_hint(&[], true).contains("kraken agent status"));
        let hint = unreachable_hint(&["m1:3141".to_owned()], true);
        assert!(hint.ends_with("export KRAKEN_SERVER=m1:3141"), "{hint}");
    }
}
