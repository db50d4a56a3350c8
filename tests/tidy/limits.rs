//! `docs/limits.md` says what the constants say, and each of its rows is one of them.

use anyhow::Context as _;

use crate::{
    find::{Finding, hold},
    tree::Tree,
};

const PAGE: &str = "docs/limits.md";

/// The rows of the page, each with the file and the name of its constant.
const ROWS: &[(&str, &str, &str)] = &[
    ("expanded size of an object", "engine/src/store/expansion.rs", "OBJECT_BYTES_MAX"),
    (
        "expanded size of a request or a response",
        "engine/src/model/footprint.rs",
        "EXPANDED_BYTES_MAX",
    ),
    (
        "expanded size at which a page of a list ends",
        "http/src/v1/routes/objects.rs",
        "PAGE_BYTES_MAX",
    ),
    (
        "large requests that a member processes at a time",
        "http/src/request/memory.rs",
        "LARGE_REQUESTS_MAX",
    ),
    (
        "large bodies that a member receives at a time",
        "http/src/request/memory.rs",
        "BODIES_BYTES_MAX",
    ),
    ("members of a quorum", "raft/src/core/change.rs", "MEMBERS_MAX"),
    ("leaves attached to one member or relay", "engine/src/fleet/sync/reach.rs", "CHILDREN_MAX"),
    ("nodes behind one relay", "engine/src/fleet/sync/below.rs", "BELOW_MAX"),
    ("relays between a leaf and a member", "engine/src/fleet/sync/below.rs", "HOPS_MAX"),
    ("discovered machines", "http/src/boot/discovery.rs", "DISCOVERIES_MAX"),
    ("policies", "engine/src/store/policy/rules.rs", "POLICIES_MAX"),
    ("freezes in force", "engine/src/store/freeze.rs", "FREEZES_MAX"),
    ("size of a backup", "raft/src/core/restore.rs", "BACKUP_BYTES_MAX"),
    ("shortest lease of a singleton", "engine/src/plan/singleton.rs", "LEASE_MS_MIN"),
    ("longest lease of a singleton", "engine/src/plan/singleton.rs", "LEASE_MS_MAX"),
    ("length of a name", "engine/src/model/id.rs", "NAME_BYTES_MAX"),
    ("labels of an object", "engine/src/model/object.rs", "LABELS_MAX"),
    ("length of a label's value", "engine/src/model/object.rs", "LABEL_BYTES_MAX"),
    ("paths of an object", "engine/src/model/state.rs", "STATE_PATHS_MAX"),
    ("length of a path", "engine/src/model/path.rs", "PATH_BYTES_MAX"),
    ("parts of a path", "engine/src/model/path.rs", "PATH_SEGMENTS_MAX"),
    ("length of a text, also of a file's content", "engine/src/model/value.rs", "STRING_BYTES_MAX"),
    ("items of a list", "engine/src/model/value.rs", "LIST_ITEMS_MAX"),
    ("names in one node set", "engine/src/model/nodeset.rs", "NODESET_NAMES_MAX"),
    ("objects in one write", "engine/src/model/command.rs", "OPS_MAX"),
    ("objects in one plan", "engine/src/explain/change.rs", "CHANGE_OPS_MAX"),
    ("body of a write", "http/src/server.rs", "BODY_BYTES_MAX"),
    ("body of a plan", "http/src/server.rs", "PLAN_BYTES_MAX"),
    ("documents of a manifest", "http/manifest/src/document.rs", "DOCUMENTS_MAX"),
    ("levels of a manifest", "http/manifest/src/parse/yaml.rs", "DEPTH_MAX"),
    ("objects on one page of a list", "http/src/v1/routes/objects.rs", "LIST_ITEMS_MAX"),
    ("events on one page", "http/src/v1/routes/events.rs", "EVENTS_PAGE_MAX"),
    ("revisions or versions on one page", "http/src/v1/routes/history.rs", "HISTORY_ITEMS_MAX"),
    ("entries of `fields=`", "http/src/v1/fields.rs", "FIELDS_MAX"),
    ("length of `fields=`", "http/src/v1/fields.rs", "FIELDS_BYTES_MAX"),
    ("length of a `note`", "http/src/v1/routes/write.rs", "NOTE_BYTES_MAX"),
    ("length of an author", "http/src/request/call.rs", "AUTHOR_BYTES_MAX"),
    ("length of a request id", "http/src/request/call.rs", "REQUEST_BYTES_MAX"),
    ("connections of clients to one member", "http/src/server.rs", "CONNECTIONS_MAX"),
    (
        "connections of machines that boot to one member",
        "http/src/boot/listener.rs",
        "MACHINES_MAX",
    ),
    ("loaders that one member sends at a time", "provision/src/net/tftp.rs", "TRANSFERS_MAX"),
    ("streams of one member", "http/src/server.rs", "STREAMS_MAX"),
    ("head of a request", "http/src/server.rs", "HEAD_BYTES_MAX"),
    ("headers of a request", "http/src/server.rs", "HEADERS_MAX"),
    ("time to send the head of a request", "http/src/server.rs", "HEAD_TIMEOUT"),
    ("time to send the body of a request", "http/src/server.rs", "BODY_TIMEOUT"),
    ("time without reading an answer", "http/src/server.rs", "WRITE_STALL_MAX"),
    ("message of a client over a WebSocket", "http/src/wire/socket.rs", "MESSAGE_BYTES_MAX"),
    ("file of an image", "provision/src/image/blobs.rs", "BLOB_BYTES_MAX"),
    ("piece of such a file", "provision/src/image/blobs.rs", "PIECE_BYTES_MAX"),
    ("addresses to join a quorum by", "http/src/v1/routes/cluster.rs", "VIA_MAX"),
    ("origins in `http.cors_origins`", "http/src/wire/origin.rs", "ORIGINS_MAX"),
    ("roles, bindings, issuers or secrets", "engine/src/model/security.rs", "DEFINITIONS_MAX"),
    ("rules of a role, or subjects of a binding", "engine/src/model/security.rs", "ITEMS_MAX"),
    ("tokens", "engine/src/model/security.rs", "TOKENS_MAX"),
    ("life of a token", "engine/src/model/security.rs", "TOKEN_MS_MAX"),
    ("life of a browser session or an OIDC login", "http/src/request/access/session.rs", "LASTS"),
    ("size of a secret", "engine/src/model/security.rs", "SECRET_BYTES_MAX"),
    ("size of all secrets", "engine/src/model/security.rs", "SECRETS_BYTES_MAX"),
    (
        "failed logins of an address in a second",
        "http/src/request/access/tally.rs",
        "FAILURES_PER_S_MAX",
    ),
    ("audit entries in one answer", "http/src/v1/routes/security/audit.rs", "ENTRIES_MAX"),
    (
        "audit files of a member for refusals, and for the rest; the oldest is dropped",
        "actors/src/audit/ring.rs",
        "FILES_MAX",
    ),
    ("size of an audit file", "actors/src/audit/ring.rs", "FILE_BYTES_MAX"),
    ("refusals noted in a second; more are counted", "actors/src/audit.rs", "REFUSALS_PER_S_MAX"),
    ("programs of a fleet", "engine/src/model/program.rs", "PROGRAMS_MAX"),
    (
        "size of a program that members keep, packed",
        "engine/src/model/program.rs",
        "ARCHIVE_BYTES_MAX",
    ),
    ("releases of a program that are kept", "engine/src/store/programs.rs", "RELEASES_MAX"),
    ("size of all releases that are kept", "engine/src/store/programs.rs", "PACKAGES_BYTES_MAX"),
    ("size of a program at a URL", "http/outbound/src/download.rs", "DOWNLOAD_BYTES_MAX"),
    ("a line of a program", "modules/src/external/wire.rs", "LINE_BYTES_MAX"),
    ("objects of a module's watch", "engine/src/model/reach.rs", "WATCHED_MAX"),
    ("objects of a module's write", "engine/src/model/reach.rs", "WRITES_MAX"),
    ("metrics of a module", "actors/src/module/panel.rs", "METRICS_MAX"),
    ("groups; likewise, applications", "engine/src/store/workload/quota.rs", "GROUPS_MAX"),
    ("clusters; likewise, metrics", "engine/src/store/workload/quota.rs", "CLUSTERS_MAX"),
    ("members of a group", "engine/src/model/workload.rs", "SIZE_MAX"),
    ("levels of groups", "engine/src/store/workload/checks.rs", "DEPTH_MAX"),
    (
        "size of a template, or of an application",
        "engine/src/store/workload/checks.rs",
        "TEMPLATE_BYTES_MAX",
    ),
    (
        "objects or tasks of an application",
        "engine/src/store/workload/checks.rs",
        "MANIFEST_OBJECTS_MAX",
    ),
    (
        "length of the name of a group or an application",
        "engine/src/store/workload/checks.rs",
        "STEM_BYTES_MAX",
    ),
    (
        "resources in a provider's listing",
        "modules/src/providers/machines/session.rs",
        "RESOURCES_MAX",
    ),
    ("age of a write in the history", "raft/src/history.rs", "HISTORY_AGE"),
    ("writes in the history", "raft/src/history.rs", "HISTORY_REVISIONS"),
    ("size of the history", "raft/src/history.rs", "HISTORY_BYTES"),
    ("events that a member keeps", "engine/src/model/event.rs", "EVENTS_MAX"),
    (
        "time in which a repeated request id is recognised",
        "engine/src/store/requests.rs",
        "REQUESTS_AGE_MS",
    ),
];

/// What units on the page and constructors of durations come to: bytes, or milliseconds.
const UNITS: [(&str, u64); 17] = [
    ("bytes", 1),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("ms", 1),
    ("s", 1_000),
    ("minutes", 60_000),
    ("hours", 3_600_000),
    ("days", 86_400_000),
    ("Duration::from_millis", 1),
    ("Duration::from_secs", 1_000),
    ("Duration::from_mins", 60_000),
    ("Duration::from_hours", 3_600_000),
    ("", 1),
    ("minute", 60_000),
    ("hour", 3_600_000),
    ("day", 86_400_000),
];

fn unit(name: &str) -> Option<u64> {
    UNITS.iter().find(|(unit, _)| *unit == name).map(|(_, factor)| *factor)
}

/// The value of a constant, as far as it is written with numbers, `<<`, `*` and durations.
fn value(source: &str, constant: &str) -> Option<u64> {
    let (_, rest) = source.split_once(&format!("const {constant}: "))?;
    let written = rest.split_once(" = ")?.1.split_once(';')?.0.trim_end_matches(')');
    let (factor, written) = written.split_once('(').unwrap_or(("", written));
    let number = |text: &str| text.trim().replace('_', "").parse::<u64>().ok();
    let product = |text: &str| text.split('*').map(number).product::<Option<u64>>();
    let value = match written.split_once("<<") {
        Some((base, shift)) => number(base)?.checked_shl(u32::try_from(number(shift)?).ok()?)?,
        None => product(written)?,
    };
    value.checked_mul(unit(factor)?)
}

/// What a cell of the page says: `18,000`, `8 MiB`, `30 s`.
fn shown(cell: &str) -> Option<u64> {
    let (number, name) = cell.split_once(' ').unwrap_or((cell, ""));
    number.replace(',', "").parse::<u64>().ok()?.checked_mul(unit(name)?)
}

/// The rows of the page that say something else than a constant, or of which none is known.
fn limits_apart(page: &str, value: impl Fn(&str) -> Option<u64>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (text, line) in page.lines().zip(1..) {
        let cells = text.strip_prefix("| ").and_then(|text| text.strip_suffix(" |"));
        let Some((what, limit)) = cells.and_then(|cells| cells.split_once(" | ")) else { continue };
        let is = value(what);
        if what != "what" && (is.is_none() || is != shown(limit)) {
            let advice = format!("{what}: the page says {limit}, its constant {is:?}");
            findings.push(Finding::new(PAGE, line, advice));
        }
    }
    findings
}

#[test]
fn limits_are_those_of_the_program() -> anyhow::Result<()> {
    let tree = Tree::load()?;
    let page = tree.text(PAGE).context("docs/limits.md lists the limits")?;
    for (what, ..) in ROWS {
        assert!(page.contains(&format!("| {what} | ")), "{PAGE} lacks {what}");
    }
    let of_row = |what: &str| {
        let (_, file, constant) = ROWS.iter().find(|(row, ..)| *row == what)?;
        value(tree.text(file)?, constant)
    };
    hold(limits_apart(page, of_row));
    Ok(())
}

#[test]
fn limit_that_differs_is_found() {
    let source = "pub const A: usize = 8 << 20;\nconst B: Duration = Duration::from_hours(7 * 24);\n\
                  pub(crate) const C: usize = 18_000;\nconst D: u64 = OTHER;\n";
    let all = ["A", "B", "C", "D", "E"].map(|constant| value(source, constant));
    assert_eq!(all, [Some(8 << 20), Some(604_800_000), Some(18_000), None, None]);
    let lines = |page: &str| {
        let found = limits_apart(page, |what| value(source, what));
        found.iter().map(Finding::line).collect::<Vec<_>>()
    };
    assert_eq!(lines("| what | limit |\n|---|---|\n| A | 8 MiB |\n| B | 7 days |\n"), [0; 0]);
    assert_eq!(lines("| A | 9 MiB |\n| C | 18,000 |\n| F | 1 |\n"), [1, 3]);
}
