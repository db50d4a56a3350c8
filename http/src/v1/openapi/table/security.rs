//! Routes about security: who one is, keys, tokens, roles, secrets and the audit.

use kraken_engine::model::security;
use kraken_types::{
    headers::JSON,
    view::{
        List,
        security::{
            AuditList, CaView, CanView, KeyView, KubeconfigView, LinkView, NewToken, RecoveryKey,
            SecurityView, TokenView, WayView, WhoView,
        },
    },
};
use schemars::{Schema, SchemaGenerator, json_schema};

use super::{
    ANY, ASKED, Answer,
    At::Path,
    Body, Content, NAMED, Operation, SENT,
    Verb::{self, Delete, Post, Put},
    images::{BYTES, bytes},
    objects::{content, json_or_yaml},
    of, read, write,
};
use crate::v1::{
    openapi::parameter::{
        AUDIT_BY, AUDIT_LIMIT, CAN_OBJECT, CAN_PATH, CAN_VERB, CODE, LOCAL, NODES_OF, NOW, STATE,
    },
    routes::{AcceptBody, ModeBody, RotateBody, SubjectBody},
};

const REFUSED: &[&str] = &["security_refused", "invalid", "no_such_object"];
const DONE: &[Answer] = &[Answer { status: 204, text: "Success.", contents: &[], headers: &[] }];
const PAGE: &[Answer] = &[told(&[content("text/html", of::<String>)])];

const fn told(contents: &'static [Content]) -> Answer {
    Answer { status: 200, text: "The requested data.", contents, headers: &[] }
}

const fn get(
    name: &'static str,
    path: &'static str,
    text: &'static str,
    answers: &'static [Answer],
) -> Operation {
    Operation {
        fails: &[ANY, ASKED, NAMED, &["security_refused"]],
        ..read(name, Path(path), text, answers)
    }
}

const fn change(
    name: &'static str,
    verb: Verb,
    path: &'static str,
    text: &'static str,
) -> Operation {
    Operation {
        fails: &[ANY, ASKED, SENT, NAMED, REFUSED],
        ..write(name, (verb, Path(path)), text, DONE)
    }
}

impl Operation {
    const fn with(self, contents: &'static [Content], example: &'static str) -> Self {
        Self { body: Some(Body { required: true, contents, example }), ..self }
    }

    const fn answering(self, answers: &'static [Answer]) -> Self {
        Self { answers, ..self }
    }
}

fn role(generator: &mut SchemaGenerator) -> Schema {
    let texts = of::<Vec<String>>(generator);
    let verbs: Vec<_> = security::Verb::known().collect();
    let rule = json_schema!({ "type": "object", "required": ["verbs"], "properties": {
        "verbs": { "type": "array", "items": { "enum": verbs } },
        "selector": { "type": "string" },
        "kinds": texts, "paths": texts, "except": texts, "secrets": texts,
    } });
    json_schema!({ "type": "object", "required": ["rules"], "properties": {
        "rules": { "type": "array", "items": rule },
    } })
}

fn binding(generator: &mut SchemaGenerator) -> Schema {
    let (text, texts) = (of::<String>(generator), of::<Vec<String>>(generator));
    json_schema!({ "type": "object", "required": ["role", "subjects"], "properties": {
        "role": text, "subjects": texts, "namespace": text,
    } })
}

fn issuer(generator: &mut SchemaGenerator) -> Schema {
    let (text, texts) = (of::<String>(generator), of::<Vec<String>>(generator));
    json_schema!({ "type": "object", "required": ["url", "clientId"], "properties": {
        "url": text, "clientId": text, "nameClaim": text, "groupsClaim": text, "scopes": texts,
        "publicClientSecret": text,
    } })
}

fn secret(generator: &mut SchemaGenerator) -> Schema {
    let (version, users) = (of::<u64>(generator), of::<Vec<String>>(generator));
    let nodes = of::<String>(generator);
    json_schema!({ "type": "object", "properties": {
        "version": version, "usedBy": users, "nodes": nodes, "stagedNodes": nodes,
    } })
}

/// A list of definitions, each with its name.
fn named(definition: Schema) -> Schema {
    let name =
        json_schema!({ "required": ["name"], "properties": { "name": { "type": "string" } } });
    json_schema!({ "type": "object", "required": ["items"], "properties": {
        "items": { "type": "array", "items": { "allOf": [definition, name] } },
    } })
}

pub(super) const OPERATIONS: &[Operation] = &[
    get(
        "whoami",
        "/v1/whoami",
        "Returns the caller's identity.",
        &[told(&[content(JSON, of::<WhoView>)])],
    ),
    Operation {
        takes: &[CAN_VERB, CAN_OBJECT, CAN_PATH],
        ..get(
            "can",
            "/v1/can",
            "Whether the caller may do something.",
            &[told(&[content(JSON, of::<CanView>)])],
        )
    },
    Operation {
        takes: &[AUDIT_LIMIT, AUDIT_BY, LOCAL],
        ..get(
            "audit",
            "/v1/audit",
            "Returns the audit log.",
            &[told(&[content(JSON, of::<AuditList>)])],
        )
    },
    Operation {
        takes: &[LOCAL],
        ..get(
            "security.status",
            "/v1/security",
            "Returns the security status.",
            &[told(&[content(JSON, of::<SecurityView>)])],
        )
    },
    change("security.mode", Put, "/v1/security/mode", "Enables, requires or disables security.")
        .with(&[content(JSON, of::<ModeBody>)], r#"{"mode": "enabled"}"#),
    get(
        "ca.show",
        "/v1/security/ca",
        "The certificate of the CA.",
        &[told(&[content(JSON, of::<CaView>)])],
    ),
    change("ca.rotate", Post, "/v1/security/ca/rotate", "Replaces the CA.")
        .with(&[content(JSON, of::<RotateBody>)], "{}"),
    change("ca.recoveryKey", Post, "/v1/security/ca/recovery-key", "Shows the recovery key, once.")
        .answering(&[told(&[content(JSON, of::<RecoveryKey>)])]),
    change("ca.recover", Post, "/v1/security/ca/recover", "Gives this member the root key.")
        .with(&[content(JSON, of::<RecoveryKey>)], ""),
    get(
        "keys.list",
        "/v1/security/keys",
        "Nodes and users with their keys.",
        &[told(&[content(JSON, of::<List<KeyView>>)])],
    ),
    change("keys.revoke", Post, "/v1/security/nodes/{name}/revoke", "Revokes a node's key."),
    change("keys.reset", Post, "/v1/security/nodes/{name}/reset", "Lets a node enrol a new key."),
    change(
        "keys.accept",
        Post,
        "/v1/security/nodes/{name}/accept",
        "Chooses between two keys that claim one name.",
    )
    .with(&[content(JSON, of::<AcceptBody>)], ""),
    change("keys.revokeUser", Post, "/v1/security/revoke", "Revokes a user's credentials.")
        .with(&[content(JSON, of::<SubjectBody>)], r#"{"subject": "user/ann"}"#),
    get(
        "tokens.list",
        "/v1/security/tokens",
        "The caller's tokens; with `audit`, all.",
        &[told(&[content(JSON, of::<List<TokenView>>)])],
    ),
    change("tokens.create", Post, "/v1/security/tokens", "Creates a token.")
        .with(&[content(JSON, of::<NewToken>)], r#"{"for": "leaf", "nodes": "n[1-64]"}"#)
        .answering(&[Answer { status: 201, ..told(&[content(JSON, of::<TokenView>)]) }]),
    change("tokens.delete", Delete, "/v1/security/tokens/{name}", "Deletes a token."),
    get(
        "roles.list",
        "/v1/security/roles",
        "The roles.",
        &[told(&[content(JSON, |it| named(role(it)))])],
    ),
    change("roles.put", Put, "/v1/security/roles/{name}", "Sets a role.")
        .with(&json_or_yaml(role), r#"{"rules": [{"verbs": ["read"], "selector": "rack=r1"}]}"#),
    change("roles.delete", Delete, "/v1/security/roles/{name}", "Deletes a role."),
    get(
        "bindings.list",
        "/v1/security/bindings",
        "Lists role bindings.",
        &[told(&[content(JSON, |it| named(binding(it)))])],
    ),
    change("bindings.put", Put, "/v1/security/bindings/{name}", "Grants a role.")
        .with(&json_or_yaml(binding), r#"{"role": "viewer", "subjects": ["user/ann"]}"#),
    change("bindings.delete", Delete, "/v1/security/bindings/{name}", "Deletes a binding."),
    get(
        "issuers.list",
        "/v1/security/issuers",
        "The OIDC issuers.",
        &[told(&[content(JSON, |it| named(issuer(it)))])],
    ),
    change("issuers.put", Put, "/v1/security/issuers/{name}", "Sets an OIDC issuer.")
        .with(&json_or_yaml(issuer), ""),
    change("issuers.delete", Delete, "/v1/security/issuers/{name}", "Deletes an OIDC issuer."),
    Operation {
        takes: &[NODES_OF],
        ..get(
            "secrets.list",
            "/v1/security/secrets",
            "Names, versions and users of the secrets that the caller may see. No route shows one.",
            &[told(&[content(JSON, |it| named(secret(it)))])],
        )
    },
    Operation {
        takes: &[NOW],
        ..change("secrets.put", Put, "/v1/security/secrets/{name}", "Stores a secret, encrypted.")
            .with(&[content(BYTES, bytes)], "")
    },
    change(
        "secrets.delete",
        Delete,
        "/v1/security/secrets/{name}",
        "Deletes a secret. If it is in use, a `Warning` header names its users.",
    ),
    get(
        "kubeconfigs.get",
        "/v1/security/kubeconfigs/{name}",
        "The kubeconfig of the created cluster NAMESPACE/NAME. It needs an admin, and is audited.",
        &[told(&[content(JSON, of::<KubeconfigView>)])],
    ),
    get(
        "login.ways",
        "/v1/login",
        "Lists the login methods.",
        &[told(&[content(JSON, of::<List<WayView>>)])],
    ),
    change("login.end", Delete, "/v1/login", "Revokes the caller's key, or removes their cookie."),
    change("login.link", Post, "/v1/login/link", "Creates a link that starts a browser session.")
        .answering(&[told(&[content(JSON, of::<LinkView>)])]),
    Operation {
        takes: &[CODE],
        ..get("login.open", "/v1/login/link", "Starts the session of a link.", PAGE)
    },
    get(
        "login.begin",
        "/v1/login/oidc/{name}",
        "Redirects a browser to an issuer.",
        &[Answer { status: 303, text: "Go there.", contents: &[], headers: &[] }],
    ),
    Operation {
        takes: &[CODE, STATE],
        ..get(
            "login.callback",
            "/v1/login/oidc/{name}/callback",
            "The callback to which an issuer redirects the browser.",
            PAGE,
        )
    },
    change("login.key", Post, "/v1/login/key", "Enrols a key for the bearer of an ID token.")
        .with(&[content(BYTES, bytes)], "")
        .answering(&[told(&[content(BYTES, bytes)])]),
];
