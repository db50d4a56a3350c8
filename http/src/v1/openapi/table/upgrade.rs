//! The routes by which a node's binary is replaced.

use kraken_types::{
    headers::JSON,
    view::upgrade::{SendBody, UpgradeStep, UpgradeView},
};

use super::{
    ANY, ASKED, Answer,
    At::Path,
    Body, Operation, SENT, Verb,
    objects::{content, found},
    of, read, write,
};

const NODE: &[&str] = &["no_such_object", "invalid"];
const STATE: &[Answer] = &[Answer { headers: &[], ..found(&[content(JSON, of::<UpgradeView>)]) }];

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        fails: &[ANY, ASKED, NODE],
        ..read("upgrade.show", Path("/v1/upgrade/{name}"), "The binary that a node runs.", STATE)
    },
    Operation {
        body: Some(Body {
            required: true,
            contents: &[content(JSON, of::<SendBody>)],
            example: r#"{"bytes": 48000000,
                "sha256": "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}"#,
        }),
        fails: &[ANY, ASKED, SENT, NODE, &["no_such_thing"]],
        ..write(
            "upgrade.send",
            (Verb::Post, Path("/v1/upgrade/{name}/send")),
            "Sends more of an uploaded binary to a node. Repeat it until `held` is the size.",
            STATE,
        )
    },
    Operation {
        body: Some(Body {
            required: true,
            contents: &[content(JSON, of::<UpgradeStep>)],
            example: r#"{"action": "finish"}"#,
        }),
        fails: &[ANY, ASKED, SENT, NODE],
        ..write(
            "upgrade.step",
            (Verb::Post, Path("/v1/upgrade/{name}")),
            "Takes a step on one node. The caller must restart only one member at a time.",
            STATE,
        )
    },
];
