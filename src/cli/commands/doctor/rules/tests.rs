//! A table for each rule.

use kraken_engine::model::{id::ClusterId, time::Millis};
use kraken_identity::{ca::Ca, key::Key, verdict::expiry};
use kraken_types::view::security::MemberSecurity;
use serde_json::json;

use super::{super::finding::Level, *};

const OK: Level = Level::Ok;

/// Checks the level and the message or fix of each finding.
fn assert_all<const N: usize>(rows: [(Finding, Level, &str); N]) {
    for (finding, level, part) in rows {
        assert_eq!(finding.level, level, "{finding:?}");
        assert_eq!(finding.fix.is_none(), level == OK, "{finding:?}");
        assert!(Finding::report(std::slice::from_ref(&finding)).contains(part), "{finding:?}");
    }
}

fn problems(findings: Vec<Finding>) -> String {
    let problems = findings.into_iter().filter(|it| it.level != OK);
    problems.map(|it| format!("{:?}: {}", it.level, it.message)).collect::<Vec<_>>().join("; ")
}

#[test]
fn limits_apply_at_their_value() {
    let free = |role, mib: u64| disk(role, Path::new("/d"), mib * MIB);
    assert_all([
        (clock("m1", Some(-2)), OK, "agrees"),
        (clock("m1", Some(3)), Warning, "ahead of"),
        (clock("m1", Some(-9)), Warning, "behind"),
        (clock("m1", Some(10)), Failed, "set-ntp"),
        (clock("m1", None), Skipped, "date"),
        (free(Role::Server, 2048), OK, "2048 MiB free"),
        (free(Role::Server, 2047), Warning, "at least 2048"),
        (free(Role::Server, 256), Warning, "256 MiB free"),
        (free(Role::Server, 255), Failed, "255 MiB free"),
        (free(Role::Agent, 100), OK, "100 MiB free"),
        (free(Role::Agent, 15), Failed, "at least 100"),
        (certificate("m1", Some(CERTIFICATE_WARNING_SECONDS)), OK, "valid"),
        (certificate("m1", Some(CERTIFICATE_WARNING_SECONDS - 1)), Warning, "expires in"),
        (certificate("m1", Some(0)), Failed, "has expired"),
        (certificate("m1", None), Warning, "join token"),
    ]);
}

#[test]
fn each_problem_of_a_machine_has_a_fix() {
    let (listen, path) = ("10.0.0.1:1".parse().unwrap(), Path::new("/p"));
    let founder = toml::from_str("cluster.init = true\nraft.listen = '10.0.0.1:1'").unwrap();
    assert_all([
        (config(path, &Config::default()), OK, "valid"),
        (config(path, &founder), Warning, "delete that line"),
        (service(Role::Agent, Some(false)), OK, "running"),
        (service(Role::Agent, Some(true)), Warning, "restart kraken-agent"),
        (service(Role::Server, None), Failed, "start kraken-server"),
        (autostart(Role::Agent, "enabled"), OK, "at boot"),
        (autostart(Role::Agent, "disabled"), Warning, "enable kraken-agent"),
        (listening(Role::Server, "k", listen, Err("no".into())), Failed, "firewall"),
        (free_port("k", listen, None), OK, "free"),
        (free_port("k", listen, Some(ErrorKind::AddrInUse)), Failed, "ss -ltnp"),
        (free_port("k", listen, Some(ErrorKind::AddrNotAvailable)), Failed, "ip address"),
        (member_ports("m1", &[("a", Ok(())), ("b", Err("no".into()))]), Failed, "at b: no"),
        (ntp("yes"), OK, "is synchronised"),
        (ntp("no"), Warning, "chrony"),
        (token_file(path, 0o644).unwrap(), Failed, "chmod 600 /p"),
        (interface("eno9", false), Failed, "ip link"),
        (loaders(path, &[("a", true), ("b", true)]), OK, "has the"),
        (loaders(path, &[("a", true), ("b", false)]), Warning, "loader b"),
        (loaders(path, &[("a", false), ("b", false)]), Failed, "install ipxe"),
        (version("m1", Ok(VERSION.into())), OK, "same version"),
        (version("m1", Ok("0.0.1".into())), Warning, "0.0.1"),
        (version("m1", Err(kraken_client::UNTRUSTED.into())), Warning, "does not verify"),
        (version("m1", Err("no".into())), Skipped, "--version"),
    ]);
    assert_eq!(token_file(path, 0o640), None);
}

#[test]
fn an_agent_fails_only_without_any_parent() {
    let (up, down) = (|| ("a", Ok(())), || ("b", Err("no".to_owned())));
    for (reached, expected) in [
        (vec![up(), up()], vec![OK, OK]),
        (vec![up(), down()], vec![OK, Warning]),
        (vec![down(), down()], vec![Failed, Failed]),
        (vec![up()], vec![OK, Warning]),
    ] {
        assert_eq!(parents(&reached).iter().map(|it| it.level).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn the_problems_of_a_quorum_are_found() {
    type Change = fn(&mut ClusterView);
    let member = |name: &str| {
        json!({
            "id": 1, "name": name, "raft": "", "http": "", "sync": "", "level": 2, "voter": true,
        })
    };
    let healthy: ClusterView = serde_json::from_value(json!({
        "cluster": 1, "role": "LEADER", "term": 1, "revision": 1, "applied": 1, "lastLog": 1,
        "node": "m1", "version": "", "epoch": 1, "level": 1, "leader": 1,
        "members": [member("m1"), member("m2"), member("m3")],
    }))
    .unwrap();
    let rows: [(Change, bool, &str); 8] = [
        (|_| {}, true, ""),
        (|it| it.leader = None, true, "Failed: m1 has no leader"),
        (|it| drop(it.members.remove(0)), true, "Failed: m1 is not a member"),
        (|_| {}, false, "Failed: the quorum does not work"),
        (|it| it.cluster = None, false, "Failed: m1 is in no cluster"),
        (|it| it.members[2].voter = false, true, "Warning: 2 voting members"),
        (|it| it.members[1].away_since = Some(String::new()), true, "Failed: the leader cannot"),
        (|it| it.members[1].level = 1, true, "Warning: m2 runs an older release"),
    ];
    for (change, is_ready, expected) in rows {
        let mut cluster = healthy.clone();
        change(&mut cluster);
        let found = problems(quorum(&cluster, is_ready));
        assert!(found.starts_with(expected) && found.is_empty() == expected.is_empty(), "{found}");
    }
}

#[test]
fn the_problems_of_security_are_found() {
    type Change = fn(&mut SecurityView);
    let member = MemberSecurity {
        name: "m1".to_owned(),
        answers: true,
        has_root_key: true,
        certificate_seconds_left: Some(20 * DAY_SECONDS),
        ..MemberSecurity::default()
    };
    let healthy = SecurityView {
        mode: "required".to_owned(),
        ca_seconds_left: Some(CA_WARNING_SECONDS),
        is_recovery_key_shown: true,
        members: vec![member],
        ..SecurityView::default()
    };
    let rows: [(Change, &str); 13] = [
        (|_| {}, ""),
        (|it| it.members[0].http_certificate_seconds_left = Some(0), "Failed: http.certificate"),
        (|it| it.members[0].http_certificate_seconds_left = Some(9), "Warning: http.certificate"),
        (|it| it.mode = "open".into(), "Warning: security is open"),
        (|it| it.mode = "enabled".into(), "Warning: security is enabled, but not required"),
        (|it| it.ca_seconds_left = Some(CA_WARNING_SECONDS - 1), "Warning: the CA expires in"),
        (|it| it.ca_seconds_left = Some(CA_LIFETIME_SECONDS), ""),
        (|it| it.ca_seconds_left = Some(CA_LIFETIME_SECONDS + 1), "Failed: the CA becomes valid"),
        (|it| it.ca_seconds_left = Some(0), "Failed: the CA has expired"),
        (|it| it.members[0].has_root_key = false, "Failed: no member has the root key"),
        (|it| it.is_recovery_key_shown = false, "Warning: nobody has saved"),
        (|it| it.members[0].certificate_seconds_left = Some(0), "Failed: the certificate of m1"),
        (|it| it.nodes = [(KeyState::Duplicate, 1)].into(), "Warning: two machines"),
    ];
    for (change, expected) in rows {
        let mut status = healthy.clone();
        change(&mut status);
        let found = problems(security(&status));
        assert!(found.starts_with(expected) && found.is_empty() == expected.is_empty(), "{found}");
    }
}

#[test]
fn the_lifetime_of_a_ca_is_that_of_its_certificate() {
    let ca = Ca { cluster: ClusterId::default(), key: Key::generate().unwrap() };
    let begins = Millis::new(1_800_000_000_000);
    let certificate = ca.certify(&ca, begins.after(Duration::from_hours(1))).unwrap();
    assert_eq!(expiry(&certificate).unwrap().since(begins).as_secs(), CA_LIFETIME_SECONDS);
}
