//! Routes about the quorum and about the process that answers.

use kraken_types::{
    headers::JSON,
    view::{
        BegunView, HealthView, LeaderView, MembershipView, ReadyView,
        cluster::{ClusterView, RestoreView},
        write::Written,
    },
};
use schemars::{Schema, SchemaGenerator, json_schema};

use super::{
    ANY, ASKED, Answer,
    At::Path,
    Body, Operation, SENT, Verb,
    objects::{REVISION_HEADERS, content, found},
    of, read, write,
};
use crate::v1::{
    openapi::parameter::CONSISTENCY,
    routes::{JoinBody, LeaderBody, PromoteBody},
};

/// The media type of a JSON Schema.
pub(crate) const SCHEMA_JSON: &str = "application/schema+json";
/// The media type of a backup.
const BYTES: &str = "application/octet-stream";

/// Any bytes.
fn bytes(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "string", "format": "binary" })
}

/// Any text.
fn text(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "string" })
}

/// Any JSON object.
fn any_object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object" })
}

/// Anything that JSON can say.
fn anything(_: &mut SchemaGenerator) -> Schema {
    json_schema!({})
}

/// An answer of JSON without a revision.
const fn told(contents: &'static [super::Content]) -> Answer {
    Answer { headers: &[], ..found(contents) }
}

/// A change of the quorum that has been made.
const fn made(contents: &'static [super::Content]) -> Answer {
    Answer { text: "Success.", headers: &[], ..found(contents) }
}

const REFUSED: &[&[&str]] = &[ANY, ASKED, SENT, &["cluster_refused"]];
const REFUSED_NAMED: &[&[&str]] = &[ANY, ASKED, SENT, &["cluster_refused", "no_such_thing"]];

pub(super) const OPERATIONS: &[Operation] = &[
    read(
        "cluster.show",
        Path("/v1/cluster"),
        "Returns this member's view of the quorum.",
        &[found(&[content(JSON, of::<ClusterView>)])],
    ),
    Operation {
        fails: REFUSED,
        ..write(
            "cluster.init",
            (Verb::Post, Path("/v1/cluster/init")),
            "Creates a cluster with this member.",
            &[Answer { status: 201, ..made(&[content(JSON, of::<MembershipView>)]) }],
        )
    },
    Operation {
        body: Some(Body {
            required: true,
            contents: &[content(JSON, of::<JoinBody>)],
            example: r#"{"via": ["127.0.0.1:3143"]}"#,
        }),
        fails: REFUSED,
        ..write(
            "cluster.join",
            (Verb::Post, Path("/v1/cluster/join")),
            "Joins the cluster through one of these Raft addresses.",
            &[made(&[content(JSON, of::<MembershipView>)])],
        )
    },
    Operation {
        body: Some(Body {
            required: true,
            contents: &[content(JSON, of::<PromoteBody>)],
            example: r#"{"member": "m1"}"#,
        }),
        fails: REFUSED_NAMED,
        ..write(
            "cluster.promote",
            (Verb::Post, Path("/v1/cluster/promote")),
            "Promotes a learner to a voter.",
            &[made(&[content(JSON, of::<MembershipView>)])],
        )
    },
    Operation {
        fails: REFUSED_NAMED,
        ..write(
            "cluster.remove",
            (Verb::Delete, Path("/v1/cluster/members/{id}")),
            "Removes a member.",
            &[made(&[content(JSON, of::<MembershipView>)])],
        )
    },
    Operation {
        body: Some(Body {
            required: true,
            contents: &[content(JSON, of::<LeaderBody>)],
            example: r#"{"to": "m1"}"#,
        }),
        fails: REFUSED_NAMED,
        ..write(
            "cluster.leader",
            (Verb::Post, Path("/v1/cluster/leader")),
            "Transfers leadership.",
            &[made(&[content(JSON, of::<LeaderView>)])],
        )
    },
    Operation {
        takes: &[CONSISTENCY],
        fails: &[ANY, ASKED],
        ..read(
            "cluster.save",
            Path("/v1/cluster/snapshot"),
            "All Cfg as a backup; with `consistency=stale` also from a member without a quorum.",
            &[told(&[content(BYTES, bytes)])],
        )
    },
    Operation {
        body: Some(Body { required: true, contents: &[content(BYTES, bytes)], example: "" }),
        fails: &[ANY, ASKED, SENT, &["cluster_refused", "bad_backup"]],
        ..write(
            "cluster.restore",
            (Verb::Post, Path("/v1/cluster/snapshot")),
            "Restores a backup as a new cluster, on a member that is not in one yet.",
            &[Answer {
                status: 201,
                headers: REVISION_HEADERS,
                ..made(&[content(JSON, of::<BegunView>)])
            }],
        )
    },
    Operation {
        fails: &[ANY, ASKED],
        ..read(
            "cluster.review",
            Path("/v1/cluster/restore"),
            "What the confirmation of a restore would change.",
            &[told(&[content(JSON, of::<RestoreView>)])],
        )
    },
    Operation {
        fails: &[ANY, ASKED, SENT],
        ..write(
            "cluster.confirm",
            (Verb::Post, Path("/v1/cluster/restore/confirm")),
            "Lifts the freeze of a restore, and enables the restored credentials.",
            &[made(&[content(JSON, of::<Written>)])],
        )
    },
    read(
        "healthz",
        Path("/healthz"),
        "Liveness check.",
        &[told(&[content(JSON, of::<HealthView>)])],
    ),
    read(
        "readyz",
        Path("/readyz"),
        "Whether a leader is known and Cfg can be served.",
        &[told(&[content(JSON, of::<ReadyView>)])],
    ),
    read(
        "metrics",
        Path("/metrics"),
        "Metrics in the Prometheus text format.",
        &[told(&[content("text/plain", text)])],
    ),
    read(
        "debug.all",
        Path("/v1/debug"),
        "Returns the node's internal diagnostics. The format may change at any time.",
        &[told(&[content(JSON, any_object)])],
    ),
    Operation {
        fails: &[ANY, &["no_such_thing"]],
        ..read(
            "debug.one",
            Path("/v1/debug/{part}"),
            "Returns the diagnostics of one actor.",
            &[told(&[content(JSON, anything)])],
        )
    },
    read("openapi", Path("/openapi.json"), "This document.", &[told(&[content(JSON, any_object)])]),
    Operation {
        takes: &[CONSISTENCY],
        fails: &[ANY, ASKED],
        ..read(
            "schema",
            Path("/v1/schema"),
            "The JSON Schema for manifests of all declared kinds.",
            &[found(&[content(SCHEMA_JSON, any_object), content(JSON, any_object)])],
        )
    },
];
