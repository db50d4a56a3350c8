//! Routes about machines: their consoles, their images and the files of those.

use kraken_types::{
    headers::JSON,
    view::{
        List,
        machines::{BlobsView, ConsoleView, HeldView, ImageView},
    },
};
use schemars::{Schema, SchemaGenerator, json_schema};

use super::{
    ANY, ASKED, Answer,
    At::Path,
    Body, NAMED, Operation, SENT, Verb,
    objects::{content, found},
    of, read, write,
};
use crate::v1::openapi::parameter::{BLOB_AT, BLOB_BYTES, BLOB_FROM, CONSISTENCY};

/// The media type of a piece.
pub(super) const BYTES: &str = "application/octet-stream";

/// Any bytes.
pub(super) fn bytes(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "string", "format": "binary" })
}

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        fails: &[ANY, ASKED, NAMED],
        ..read(
            "consoles.read",
            Path("/v1/consoles/{name}"),
            "The last 64 KiB that the virtual machine of a node has written to its serial port.",
            &[Answer { headers: &[], ..found(&[content(JSON, of::<ConsoleView>)]) }],
        )
    },
    Operation {
        takes: &[CONSISTENCY],
        fails: &[ANY, ASKED],
        ..read(
            "images.list",
            Path("/v1/images"),
            "The images that machines can boot, and the members that hold them.",
            &[found(&[content(JSON, of::<List<ImageView>>)])],
        )
    },
    read(
        "blobs.list",
        Path("/v1/blobs"),
        "The files of images that this member holds.",
        &[Answer { headers: &[], ..found(&[content(JSON, of::<BlobsView>)]) }],
    ),
    Operation {
        takes: &[BLOB_FROM],
        fails: &[ANY, NAMED],
        ..read(
            "blobs.read",
            Path("/v1/blobs/{sha256}"),
            "A chunk of an image file, up to 4 MiB; empty at the end of the file.",
            &[Answer { headers: &[], ..found(&[content(BYTES, bytes)]) }],
        )
    },
    Operation {
        takes: &[BLOB_BYTES, BLOB_AT],
        body: Some(Body { required: false, contents: &[content(BYTES, bytes)], example: "" }),
        fails: &[ANY, SENT, NAMED],
        ..write(
            "blobs.add",
            (Verb::Put, Path("/v1/blobs/{sha256}")),
            "Appends a chunk to an image file and returns the next offset. Without a body, it \
             only returns the offset.",
            &[Answer {
                text: "The upload's progress.",
                headers: &[],
                ..found(&[content(JSON, of::<HeldView>)])
            }],
        )
    },
];
