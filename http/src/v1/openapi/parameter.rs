//! What requests take beside their bodies: query parameters, headers and parts of the path.

use kraken_types::{
    headers::{AUTHOR_HEADER, REQUEST_HEADER},
    view::site::LOG_LINES_MAX,
};
use serde_json::{Value as Json, json};

use crate::{
    request::call::{AUTHOR_BYTES_MAX, REQUEST_BYTES_MAX},
    v1::{
        fields::FIELDS_BYTES_MAX,
        routes::{
            AUDIT_ENTRIES_MAX, CHECKOUT_TEXT_BYTES_MAX, EVENTS_PAGE_MAX, HISTORY_ITEMS_MAX,
            LIST_ITEMS_MAX, NOTE_BYTES_MAX,
        },
    },
};

/// Something that a request takes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Parameter {
    /// What the document calls it, as others may have the same name.
    pub(crate) key: &'static str,
    pub(crate) name: &'static str,
    place: Place,
    form: Form,
    text: &'static str,
    example: Option<&'static str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Query,
    /// A query parameter without which the request cannot be meant.
    Needed,
    Header,
    Path,
}

#[derive(Debug, Clone, Copy)]
enum Form {
    Text,
    /// A text of at most so many bytes.
    Short(usize),
    OneOf(&'static [&'static str]),
    /// Any whole number from 0.
    Number,
    /// A whole number from 1 to this.
    UpTo(usize),
    Flag,
}

impl Parameter {
    const fn query(name: &'static str, form: Form, text: &'static str) -> Self {
        Self { key: name, name, place: Place::Query, form, text, example: None }
    }

    const fn header(name: &'static str, form: Form, text: &'static str) -> Self {
        Self { key: name, name, place: Place::Header, form, text, example: None }
    }

    const fn path(name: &'static str, text: &'static str, example: &'static str) -> Self {
        let example = Some(example);
        Self { key: name, name, place: Place::Path, form: Form::Text, text, example }
    }

    const fn called(self, key: &'static str) -> Self {
        Self { key, ..self }
    }

    const fn like(self, example: &'static str) -> Self {
        Self { example: Some(example), ..self }
    }

    const fn needed(self) -> Self {
        Self { place: Place::Needed, ..self }
    }

    /// As it stands in the document.
    pub(crate) fn json(&self) -> Json {
        let mut json = json!({
            "name": self.name,
            "in": match self.place {
                Place::Query | Place::Needed => "query",
                Place::Header => "header",
                Place::Path => "path",
            },
            "description": self.text,
            "required": matches!(self.place, Place::Needed | Place::Path),
            "schema": self.form.json(),
        });
        if let Some(example) = self.example {
            let number = example.parse::<u64>().ok().filter(|_| self.form.is_number());
            json["example"] = number.map_or_else(|| example.into(), Json::from);
        }
        json
    }
}

impl Form {
    fn is_number(self) -> bool {
        matches!(self, Self::Number | Self::UpTo(_))
    }

    fn json(self) -> Json {
        match self {
            Self::Text => json!({ "type": "string" }),
            Self::Short(bytes) => json!({ "type": "string", "maxLength": bytes }),
            Self::OneOf(words) => json!({ "type": "string", "enum": words }),
            Self::Number => json!({ "type": "integer", "format": "uint64", "minimum": 0 }),
            Self::UpTo(most) => json!({ "type": "integer", "minimum": 1, "maximum": most }),
            Self::Flag => json!({ "type": "boolean", "default": false }),
        }
    }
}

/// The part of a path that a template names.
pub(crate) fn of_path(name: &str) -> Option<&'static Parameter> {
    PATH.iter().find(|parameter| parameter.name == name)
}

/// That of nothing.
const SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

const PATH: &[Parameter] = &[
    Parameter::path("name", "The name or uid of an object.", "n1"),
    Parameter::path("module", "The name of a module.", "service"),
    Parameter::path("kind", "The kind of objects.", "node"),
    Parameter::path("namespace", "The namespace of objects.", "default"),
    Parameter { form: Form::Number, ..Parameter::path("revision", "A revision of Cfg.", "1") },
    Parameter::path("id", "The id or name of a member.", "1"),
    Parameter::path("sha256", "The SHA-256 of a file of an image.", SHA256),
    Parameter::path("part", "A part of the node, by its name in the full response.", "state"),
];

pub(super) const CONSISTENCY: Parameter = Parameter::query(
    "consistency",
    Form::OneOf(&["linearizable", "leader", "stale"]),
    "Read consistency for Cfg: `linearizable` (the default) includes every acknowledged write, \
     `leader` relies on the leader's lease, `stale` reads this member's local copy.",
);
pub(super) const VIEW: Parameter = Parameter::query(
    "view",
    Form::OneOf(&["both", "cfg", "dsc", "merged", "effective"]),
    "The states to return; `both` by default. `effective` adds `state`, which is Cfg with the \
     values of profiles, and `origins`.",
);
pub(super) const SELECTOR: Parameter = Parameter::query(
    "selector",
    Form::Text,
    "Objects whose labels it selects, `rack=r1,role!=gw`.",
)
.like("rack=r1");
pub(super) const NAMES: Parameter = Parameter::query(
    "names",
    Form::Text,
    "Objects of these names, a node set such as `n[1-64,70]`, or `@` and a selector.",
)
.like("n[1-2]");
pub(super) const FIELDS: Parameter = Parameter::query(
    "fields",
    Form::Short(FIELDS_BYTES_MAX),
    "The fields to return, separated by commas. `cfg`, `dsc`, `state` and `labels` may be \
     followed by a path: `status,cfg/services/web`. Identifying fields are always returned.",
)
.like("status,cfg/physState");
pub(super) const LIMIT: Parameter =
    Parameter::query("limit", Form::UpTo(LIST_ITEMS_MAX), "The maximum number of items in a page.")
        .like("10");
pub(super) const HISTORY_LIMIT: Parameter = Parameter::query(
    "limit",
    Form::UpTo(HISTORY_ITEMS_MAX),
    "The maximum number of items in a page.",
)
.called("historyLimit");
pub(super) const EVENTS_LIMIT: Parameter = Parameter::query(
    "limit",
    Form::UpTo(EVENTS_PAGE_MAX),
    "The maximum number of events; with `follow`, of past events.",
)
.called("eventsLimit");
pub(super) const CONTINUE: Parameter =
    Parameter::query("continue", Form::Text, "The continuation value from the previous page.");
pub(super) const REVISION_CONTINUE: Parameter =
    Parameter::query("continue", Form::Number, "The continuation value from the previous page.")
        .called("revisionContinue");
pub(super) const REVISION: Parameter = Parameter::query(
    "revision",
    Form::Number,
    "Returns Cfg as of this revision. Past actual state is not stored.",
)
.called("atRevision");
pub(super) const DRY_RUN: Parameter = Parameter::query(
    "dryRun",
    Form::OneOf(&["plan", "none"]),
    "`plan`: changes nothing, and returns the changes and steps that would follow.",
);
pub(super) const EXPECT: Parameter = Parameter::query(
    "expect",
    Form::Number,
    "The write is refused with 412 unless Cfg is at this revision.",
);
pub(super) const NOW: Parameter = Parameter::query(
    "now",
    Form::Flag,
    "Skips the stages of policies. It needs the permission to resume their rollouts.",
);
pub(super) const REMOVE: Parameter = Parameter::query(
    "remove",
    Form::Number,
    "The number of nodes that lose a profile or their power. A write that looks like a typo is \
     refused with 409 without it.",
);
pub(super) const UNDONE: Parameter = Parameter::query(
    "revision",
    Form::Number,
    "The write to take back. By default the one that has failed, or is paused, or the latest.",
);
pub(super) const NODES_OF: Parameter = Parameter::query(
    "nodesOf",
    Form::Text,
    "Adds to this secret the nodes whose files get a new version at once, and in stages.",
);
pub(super) const NOTE: Parameter =
    Parameter::query("note", Form::Short(NOTE_BYTES_MAX), "A message to record in the history.");
const CHECKOUT_TEXT: Form = Form::Short(CHECKOUT_TEXT_BYTES_MAX);
pub(super) const REPOSITORY: Parameter = Parameter::query(
    "repository",
    CHECKOUT_TEXT,
    "Records the git commit of the manifests under this name. It needs `commit` and `committedMs`.",
);
pub(super) const COMMIT: Parameter =
    Parameter::query("commit", CHECKOUT_TEXT, "The hexadecimal id of that commit.");
pub(super) const COMMITTED: Parameter =
    Parameter::query("committedMs", Form::Number, "Its time in milliseconds since the Unix epoch.");
pub(super) const PARTIAL: Parameter =
    Parameter::query("partial", Form::Flag, "The manifests are single files of that commit.");
pub(super) const MODIFIED_IN: Parameter = Parameter::query(
    "modifiedIn",
    CHECKOUT_TEXT,
    "An id of the checkout, if it has uncommitted changes.",
);
pub(super) const FOLLOWS: Parameter = Parameter::query(
    "follows",
    Form::Number,
    "The write is refused with 412 if another commit was applied since this `version` of the \
     repository, which is 0 before its first apply.",
);
pub(super) const FORCE: Parameter =
    Parameter::query("force", Form::Flag, "Removes at once; only what it owns is cleaned up.");
pub(super) const SET: Parameter =
    Parameter::query("set", Form::Text, "Marks the objects that are created as part of this set.");
pub(super) const PRUNE: Parameter =
    Parameter::query("prune", Form::Flag, "Deletes the set's objects that the body does not have.");
pub(super) const DELETE: Parameter =
    Parameter::query("delete", Form::Flag, "Deletes the objects of the body instead.");
pub(super) const ALL_NODES: Parameter = Parameter::query("all", Form::Flag, "Selects all nodes.");
pub(super) const POLLED: Parameter = Parameter::query(
    "polled",
    Form::Flag,
    "A node first repeats the polls that are older than their usual interval.",
);
pub(super) const FILE: Parameter =
    Parameter::query("file", Form::Text, "A name below /files.").like("motd").needed();
pub(super) const RESOURCE: Parameter =
    Parameter::query("resource", Form::Text, "A resource, as TYPE/KEY or TYPE/IDENTITY.")
        .like("files/motd")
        .needed();
pub(super) const SAVED_VERSION: Parameter = Parameter::query(
    "version",
    Form::UpTo(u32::MAX as usize),
    "One saved version. 1 is the original.",
);
pub(super) const SERVICE: Parameter =
    Parameter::query("service", Form::Text, "A service of the node, or a systemd unit.")
        .like("web")
        .needed();
pub(super) const LINES: Parameter = Parameter::query(
    "lines",
    Form::UpTo(LOG_LINES_MAX),
    "The number of most recent lines; 100 by default.",
);
pub(super) const TYPED: Parameter = Parameter::query(
    "typed",
    Form::Flag,
    "Parses the strings in the patch according to the types of their paths.",
);
pub(super) const FROM: Parameter = Parameter::query(
    "from",
    Form::Text,
    "Where the stream begins: the `revision` of a list, or the `resume` of the last line received.",
)
.like("42");
pub(super) const BLOB_FROM: Parameter =
    Parameter::query("from", Form::Number, "The offset of the chunk, in bytes.").called("blobFrom");
pub(super) const BLOB_AT: Parameter =
    Parameter::query("at", Form::Number, "The offset of the chunk, in bytes.");
pub(super) const BLOB_BYTES: Parameter =
    Parameter::query("bytes", Form::Number, "The size of the whole file.").needed().like("1");
pub(super) const DIFF_FROM: Parameter =
    Parameter::query("from", Form::Number, "The older revision.").called("diffFrom").needed();
pub(super) const DIFF_TO: Parameter =
    Parameter::query("to", Form::Number, "The newer revision; the current one by default.");
pub(super) const EPOCH: Parameter = Parameter::query(
    "epoch",
    Form::Number,
    "The epoch of `from`, as reported by the stream. Returns 410 if the epoch has changed.",
);
pub(super) const KINDS: Parameter =
    Parameter::query("kinds", Form::Text, "Kinds of objects, separated by commas.").like("node");
pub(super) const STATES: Parameter = Parameter::query(
    "states",
    Form::OneOf(&["cfg", "dsc", "cfg,dsc"]),
    "The states to watch; both by default.",
);
pub(super) const OBJECT: Parameter = Parameter::query(
    "object",
    Form::Text,
    "Only events of this object: its name, `kind/name` or uid.",
);
pub(super) const EVENT_KIND: Parameter =
    Parameter::query("kind", Form::Text, "Only events of this type, such as `converged`.")
        .called("eventKind")
        .like("converged");
pub(super) const AFTER: Parameter =
    Parameter::query("after", Form::Text, "After the event with this cursor.");
pub(super) const FOLLOW: Parameter =
    Parameter::query("follow", Form::Flag, "Streams new events as they happen.");
pub(super) const GRAPH_KIND: Parameter =
    Parameter::query("kind", Form::Text, "The kind of objects; `node` by default.")
        .called("graphKind")
        .like("node");
pub(super) const GRAPH_NODE: Parameter = Parameter::query(
    "node",
    Form::Text,
    "The graph of one object and its plan: its name, or `namespace/name`.",
);
pub(super) const GRAPH_FORMAT: Parameter = Parameter::query(
    "format",
    Form::OneOf(&["json", "dot", "mermaid", "svg"]),
    "The output format; `json` by default.",
);

pub(super) const IF_MATCH: Parameter = Parameter::header(
    "If-Match",
    Form::Text,
    "The write is refused with 412 unless the object has one of these `ETag`s, or, for a write to \
     many objects, unless Cfg is at the revision of the list that returned it. `*` requires that \
     the object exists.",
);
pub(super) const IF_ABSENT: Parameter = Parameter::header(
    "If-None-Match",
    Form::OneOf(&["*"]),
    "The write is refused with 412 if the object exists.",
)
.called("ifAbsent");
pub(super) const IF_NONE_MATCH: Parameter = Parameter::header(
    "If-None-Match",
    Form::Text,
    "ETags that the client has cached. Returns 304 if the response matches one of them.",
);
pub(super) const AUTHOR: Parameter = Parameter::header(
    AUTHOR_HEADER,
    Form::Short(AUTHOR_BYTES_MAX),
    "The author to record in the history.",
)
.like("operator");
pub(super) const REQUEST_ID: Parameter = Parameter::header(
    REQUEST_HEADER,
    Form::Short(REQUEST_BYTES_MAX),
    "An idempotency key: the request is executed once, however often it is sent. Another request \
     with the same key is refused.",
);
pub(super) const LAST_EVENT_ID: Parameter = Parameter::header(
    "Last-Event-ID",
    Form::Text,
    "The id of the last event received, which browsers send when they reconnect. The stream \
     resumes there, regardless of the query.",
);

pub(crate) const CAN_VERB: Parameter =
    Parameter::query("verb", Form::Text, "A permission, as used in roles.").needed().like("read");
pub(crate) const CAN_OBJECT: Parameter =
    Parameter::query("object", Form::Text, "An object or a secret; everything if absent.")
        .called("canObject");
pub(crate) const CAN_PATH: Parameter =
    Parameter::query("path", Form::Text, "A path of that object.").called("canPath");
pub(crate) const AUDIT_BY: Parameter =
    Parameter::query("by", Form::Text, "Only entries of this subject.");
pub(crate) const AUDIT_LIMIT: Parameter = Parameter::query(
    "limit",
    Form::UpTo(AUDIT_ENTRIES_MAX),
    "The maximum number of entries; 100 by default.",
)
.called("auditLimit");
pub(crate) const LOCAL: Parameter =
    Parameter::query("local", Form::Flag, "Returns only this member's local data.");
pub(crate) const CODE: Parameter =
    Parameter::query("code", Form::Text, "The single-use authorization code.");
pub(crate) const STATE: Parameter =
    Parameter::query("state", Form::Text, "The state value from the start of the login.");
