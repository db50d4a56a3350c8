//! `docs/limits.md` says what the constants say, and each of its rows is one of them.

use anyhow::Context as _;

use crate::{
    find::{Finding, hold},
    tree::Tree,
};

const PAGE: &str = "docs/limits.md";

/// The rows of the page, each with its constant. A name that is not unique has its module in front.
const ROWS: &[(&str, &str)] = &[
    ("expanded size of an object", "OBJECT_BYTES_MAX"),
    ("expanded size of a request or a response", "EXPANDED_BYTES_MAX"),
    ("expanded size at which a page of a list ends", "PAGE_BYTES_MAX"),
    ("large requests that a member processes at a time", "LARGE_REQUESTS_MAX"),
    ("large bodies that a member receives at a time", "BODIES_BYTES_MAX"),
    ("members of a quorum", "MEMBERS_MAX"),
    ("leaves attached to one member or relay", "CHILDREN_MAX"),
    ("nodes behind one relay", "BELOW_MAX"),
    ("relays between a leaf and a member", "below::HOPS_MAX"),
    ("discovered machines", "DISCOVERIES_MAX"),
    ("policies", "POLICIES_MAX"),
    ("freezes in force", "FREEZES_MAX"),
    ("size of a backup, without its blobs", "BACKUP_BYTES_MAX"),
    ("shortest lease of a singleton", "LEASE_MS_MIN"),
    ("longest lease of a singleton", "LEASE_MS_MAX"),
    ("length of a name", "id::NAME_BYTES_MAX"),
    ("labels of an object", "LABELS_MAX"),
    ("length of a label's value", "LABEL_BYTES_MAX"),
    ("paths of a node or a profile", "STATE_PATHS_MAX"),
    ("paths of another object", "SMALL_STATE_PATHS_MAX"),
    ("profiles", "PROFILES_MAX"),
    ("entries of a folder of manifests", "FOLDER_ENTRIES_MAX"),
    ("size of a source file", "blob::CONTENT_BYTES_MAX"),
    ("size of a source file whose content is stored in Cfg", "sources::INLINE_BYTES_MAX"),
    ("entries of a source tree", "TREE_ENTRIES_MAX"),
    ("result of a template", "RENDERED_BYTES_MAX"),
    ("instructions of one rendering", "TEMPLATE_STEPS_MAX"),
    ("processor time of one rendering, in seconds", "CPU_SECONDS_MAX"),
    ("address space of the process that renders", "server::MEMORY_BYTES_MAX"),
    ("items of one `forEach`", "FOR_EACH_ITEMS_MAX"),
    ("size of a file that `lines`, `blocks` or `iniKeys` edit", "EDITED_BYTES_MAX"),
    ("size of a download", "download::DOWNLOAD_BYTES_MAX"),
    ("entries of a downloaded archive", "UNPACKED_ENTRIES_MAX"),
    ("time that a hook may take, in milliseconds", "HOOK_TIMEOUT_MS_MAX"),
    ("size of all instances of a node", "INSTANCES_BYTES_MAX"),
    ("nodes whose expressions a plan evaluates", "EVALUATED_NODES_MAX"),
    ("time for the expressions of one plan or drift report", "EVALUATION_TIMEOUT"),
    ("time to find the instances that a write removes", "LOSSES_TIMEOUT"),
    ("time to find the instances that an undo restores", "INTERIM_TIMEOUT"),
    ("changes of instances that an undo evaluates", "INTERIM_VERSIONS_MAX"),
    ("inheriting nodes that a plan shows in detail", "DETAILED_NODES_MAX"),
    ("diffs that a plan shows", "DIFFS_MAX"),
    ("length of a remote command", "shell::COMMAND_BYTES_MAX"),
    ("output that is kept of a remote command, for each node", "RUN_OUTPUT_BYTES_MAX"),
    ("fan-out of a remote command", "FANOUT_MAX"),
    ("past lines of a log", "site::LOG_LINES_MAX"),
    ("size of a file that a node saves before a change", "SAVED_BYTES_MAX"),
    ("recent versions that are kept of a resource, besides its originals", "RECENT_VERSIONS_MAX"),
    ("different files behind one path whose originals are kept", "LOCATIONS_MAX"),
    ("moves of a user's key file that an undo follows", "MOVES_NOTED_MAX"),
    ("earlier takeovers of a resource or a setting whose originals are kept", "TAKEOVERS_MAX"),
    ("space that is reserved for originals while the disk is full", "reserve::RESERVE_BYTES"),
    ("nodes that one plan or drift report asks", "ASKED_NODES_MAX"),
    ("time for all of those nodes to answer", "ANSWERS_TIMEOUT"),
    ("size of a file whose diff or saved content a node shows", "SHOWN_BYTES_MAX"),
    ("lines that are shown of a diff", "DIFF_LINES_MAX"),
    ("size of the diffs that one node sends", "DIFF_BYTES_MAX"),
    ("templates that a plan checks for errors", "TRIED_TEMPLATES_MAX"),
    ("length of a path", "PATH_BYTES_MAX"),
    ("parts of a path", "PATH_SEGMENTS_MAX"),
    ("length of a string, also of a file's content", "STRING_BYTES_MAX"),
    ("items of a list", "value::LIST_ITEMS_MAX"),
    ("names in one node set", "NODESET_NAMES_MAX"),
    ("URL of a request, with the names that it lists", "URI_BYTES_MAX"),
    ("objects in one write", "OPS_MAX"),
    ("objects in one plan", "CHANGE_OPS_MAX"),
    ("what one write changes, as the log holds it", "EFFECT_BYTES_MAX"),
    ("body of a write", "limits::BODY_BYTES_MAX"),
    ("body of a plan", "PLAN_BYTES_MAX"),
    ("documents of a manifest", "DOCUMENTS_MAX"),
    ("levels of a manifest", "parse::yaml::DEPTH_MAX"),
    ("objects on one page of a list", "objects::LIST_ITEMS_MAX"),
    ("events on one page", "EVENTS_PAGE_MAX"),
    ("revisions or versions on one page", "HISTORY_ITEMS_MAX"),
    ("entries of `fields=`", "FIELDS_MAX"),
    ("length of `fields=`", "FIELDS_BYTES_MAX"),
    ("length of a `note`", "NOTE_BYTES_MAX"),
    ("length of an author", "AUTHOR_BYTES_MAX"),
    ("length of a request id", "call::REQUEST_BYTES_MAX"),
    ("connections of clients to one member", "limits::CONNECTIONS_MAX"),
    ("connections of machines that boot to one member", "listener::MACHINES_MAX"),
    ("downloads of images from one member or relay", "listener::DOWNLOADS_MAX"),
    ("loaders that one member sends at a time", "TRANSFERS_MAX"),
    ("streams of one member", "STREAMS_MAX"),
    ("head of a request", "HEAD_BYTES_MAX"),
    ("headers of a request", "HEADERS_MAX"),
    ("time to send the head of a request", "HEAD_TIMEOUT"),
    ("time to send the body of a request", "BODY_TIMEOUT"),
    ("time without reading an answer", "WRITE_STALL_MAX"),
    ("message of a client over a WebSocket", "wire::socket::MESSAGE_BYTES_MAX"),
    ("file of an image", "BLOB_BYTES_MAX"),
    ("piece of such a file", "blobs::PIECE_BYTES_MAX"),
    ("addresses to join a quorum by", "VIA_MAX"),
    ("origins in `http.cors_origins`", "ORIGINS_MAX"),
    ("roles, bindings, issuers or secrets", "DEFINITIONS_MAX"),
    ("rules of a role, or subjects of a binding", "security::ITEMS_MAX"),
    ("tokens", "TOKENS_MAX"),
    ("life of a token", "TOKEN_MS_MAX"),
    ("life of a browser session or an OIDC login", "LASTS"),
    ("size of a secret", "SECRET_BYTES_MAX"),
    ("size of all secrets", "SECRETS_BYTES_MAX"),
    ("failed logins of an address in a second", "FAILURES_PER_S_MAX"),
    ("audit entries in one answer", "ENTRIES_MAX"),
    (
        "audit files of a member for refusals, and for the rest; the oldest is dropped",
        "ring::FILES_MAX",
    ),
    ("size of an audit file", "ring::FILE_BYTES_MAX"),
    ("refusals noted in a second; more are counted", "REFUSALS_PER_S_MAX"),
    ("programs of a fleet", "PROGRAMS_MAX"),
    ("size of a program that members keep, packed", "ARCHIVE_BYTES_MAX"),
    ("releases of a program that are kept", "RELEASES_MAX"),
    ("size of all releases that are kept", "PACKAGES_BYTES_MAX"),
    ("size of a program at a URL", "DOWNLOAD_BYTES_MAX"),
    ("a line of a program", "wire::LINE_BYTES_MAX"),
    ("objects of a module's watch", "WATCHED_MAX"),
    ("objects of a module's write", "WRITES_MAX"),
    ("metrics of a module", "METRICS_MAX"),
    ("groups; likewise, applications", "GROUPS_MAX"),
    ("clusters; likewise, metrics", "CLUSTERS_MAX"),
    ("members of a group", "SIZE_MAX"),
    ("levels of groups", "checks::DEPTH_MAX"),
    ("size of a template, or of the tasks of an application", "TEMPLATE_BYTES_MAX"),
    ("tasks of an application", "MANIFEST_OBJECTS_MAX"),
    ("size of a Kubernetes manifest", "LARGE_MANIFEST_BYTES_MAX"),
    ("objects of a Kubernetes manifest", "LARGE_MANIFEST_OBJECTS_MAX"),
    ("length of the name of a group or an application", "STEM_BYTES_MAX"),
    ("resources in a provider's listing", "RESOURCES_MAX"),
    ("age of a write in the history", "HISTORY_AGE"),
    ("writes in the history", "HISTORY_REVISIONS"),
    ("size of the history", "HISTORY_BYTES"),
    ("events that a member keeps", "event::EVENTS_MAX"),
    (
        "successful steps of a mutation that have events, per node and minute; more are counted",
        "LISTED_STEPS_MAX",
    ),
    ("time in which a repeated request id is recognised", "REQUESTS_AGE_MS"),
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
        let (_, name) = ROWS.iter().find(|(row, _)| *row == what)?;
        let (module, constant) = name.rsplit_once("::").unwrap_or(("", name));
        let file_name = format!("{}.rs", module.replace("::", "/"));
        let sources = tree.files.iter().filter(|file| {
            file.path.ends_with(&file_name)
                && !["tests/", "benches/"].iter().any(|it| file.path.starts_with(it))
        });
        let values: Vec<u64> = sources.filter_map(|file| value(&file.text, constant)).collect();
        values.first().copied().filter(|first| values.iter().all(|other| other == first))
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
