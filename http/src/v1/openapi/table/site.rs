//! The routes of templates, resources, staged rollouts, remote commands and logs.

use kraken_types::{
    headers::JSON,
    view::{
        List,
        machines::{SerialData, SerialOpen},
        site::{
            ContentView, DriftView, ProbeView, RolloutRecordView, RolloutView, RunBody, RunLine,
            SavedView,
        },
        write::Written,
    },
};

use super::{
    ANY, ASKED, Answer, At::Path, Body, NAMED, Operation, SENT, Verb, WRITTEN, objects::DONE, of,
    read, write,
};
use crate::{
    v1::openapi::{
        parameter::{
            ALL_NODES, AUTHOR, DRY_RUN, EXPECT, FILE, FOLLOW, LINES, NAMES, NOTE, NOW, POLLED,
            REQUEST_ID, RESOURCE, SAVED_VERSION, SELECTOR, SERVICE, UNDONE,
        },
        table::objects::{content, found},
    },
    wire::media::NDJSON,
};

const NODE: &[&str] = &["no_such_object", "no_such_thing"];
const STEERED: &[Answer] =
    &[Answer { text: "Success.", contents: &[content(JSON, of::<Written>)], ..DONE }];

const SAVED: &[Answer] = &[Answer { headers: &[], ..found(&[content(JSON, of::<SavedView>)]) }];

const fn steer(name: &'static str, path: &'static str, text: &'static str) -> Operation {
    Operation {
        takes: &[AUTHOR, REQUEST_ID],
        fails: &[ANY, ASKED, SENT, NAMED],
        ..write(name, (Verb::Post, Path(path)), text, STEERED)
    }
}

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        takes: &[FILE],
        fails: &[ANY, ASKED, NODE, &["invalid"]],
        ..read(
            "render",
            Path("/v1/render/{name}"),
            "The desired content of a node's file, with secrets masked.",
            &[Answer { headers: &[], ..found(&[content(JSON, of::<ContentView>)]) }],
        )
    },
    Operation {
        takes: &[NAMES, SELECTOR],
        fails: &[ANY, ASKED, NODE],
        ..read(
            "drift",
            Path("/v1/drift"),
            "How the machines of nodes differ from their declared resources.",
            &[Answer { headers: &[], ..found(&[content(JSON, of::<DriftView>)]) }],
        )
    },
    Operation {
        takes: &[NAMES, SELECTOR, POLLED],
        fails: &[ANY, ASKED, NODE],
        ..read(
            "probe",
            Path("/v1/probe"),
            "Asks nodes whether this member has their current status.",
            &[Answer { headers: &[], ..found(&[content(JSON, of::<ProbeView>)]) }],
        )
    },
    Operation {
        takes: &[RESOURCE, SAVED_VERSION],
        fails: &[ANY, ASKED, NODE, &["invalid"]],
        ..read(
            "saved.list",
            Path("/v1/saved/{name}"),
            "The versions of a resource that a node has saved.",
            SAVED,
        )
    },
    Operation {
        takes: &[RESOURCE, SAVED_VERSION],
        fails: &[ANY, ASKED, SENT, NODE, &["invalid"]],
        ..write(
            "saved.restore",
            (Verb::Post, Path("/v1/saved/{name}/restore")),
            "Has a node write a saved version back; the original by default.",
            SAVED,
        )
    },
    Operation {
        fails: &[ANY, ASKED],
        ..read(
            "rollouts.list",
            Path("/v1/rollouts"),
            "The latest rollout of each policy with a canary or scope all.",
            &[found(&[content(JSON, of::<List<RolloutView>>)])],
        )
    },
    Operation {
        fails: &[ANY, ASKED, NAMED],
        ..read(
            "rollouts.history",
            Path("/v1/rollouts/{name}/history"),
            "The latest writes that a policy has rolled out, newest first.",
            &[found(&[content(JSON, of::<List<RolloutRecordView>>)])],
        )
    },
    Operation {
        fails: &[ANY, ASKED, SENT, NAMED, &["in_use"]],
        ..steer("rollouts.retry", "/v1/rollouts/{name}/retry", "Tries failed changes again.")
    },
    steer("rollouts.pause", "/v1/rollouts/{name}/pause", "Starts no further node of a policy."),
    steer("rollouts.resume", "/v1/rollouts/{name}/resume", "Continues a paused rollout."),
    Operation {
        takes: &[UNDONE, DRY_RUN, EXPECT, NOW, NOTE, AUTHOR, REQUEST_ID],
        fails: &[ANY, ASKED, SENT, WRITTEN, NAMED],
        ..write(
            "rollouts.undo",
            (Verb::Post, Path("/v1/rollouts/{name}/undo")),
            "Restores the profiles and nodes that a rollout has changed.",
            &[DONE],
        )
    },
    Operation {
        takes: &[NAMES, SELECTOR, ALL_NODES],
        body: Some(Body {
            required: true,
            contents: &[content(JSON, of::<RunBody>)],
            example: r#"{"command": ["uptime"]}"#,
        }),
        fails: &[ANY, ASKED, SENT, NODE],
        ..write(
            "run",
            (Verb::Post, Path("/v1/run")),
            "Runs a command at most once on each node. Closing the connection ends the commands.",
            &[Answer { headers: &[], ..found(&[content(NDJSON, of::<RunLine>)]) }],
        )
    },
    Operation {
        takes: &[SERVICE, LINES, FOLLOW],
        fails: &[ANY, ASKED, NODE],
        ..read(
            "logs",
            Path("/v1/logs/{name}"),
            "The log of a node's service, or the journal of a unit.",
            &[Answer { headers: &[], ..found(&[content(NDJSON, of::<ContentView>)]) }],
        )
    },
    Operation {
        body: Some(Body {
            required: true,
            contents: &[content(JSON, of::<SerialOpen>)],
            example: r#"{"force": false}"#,
        }),
        fails: &[ANY, ASKED, SENT, NODE],
        ..write(
            "serial.open",
            (Verb::Post, Path("/v1/consoles/{name}/open")),
            "Streams a machine's console by IPMI serial-over-LAN until the connection is closed.",
            &[Answer { headers: &[], ..found(&[content(NDJSON, of::<SerialData>)]) }],
        )
    },
    Operation {
        body: Some(Body {
            required: true,
            contents: &[content(JSON, of::<SerialData>)],
            example: r#"{"session": "1", "bytes": [13]}"#,
        }),
        fails: &[ANY, ASKED, SENT, NODE],
        ..write(
            "serial.input",
            (Verb::Post, Path("/v1/consoles/{name}/input")),
            "Sends input to an open console.",
            &[Answer { headers: &[], ..found(&[content(JSON, of::<SerialData>)]) }],
        )
    },
];
