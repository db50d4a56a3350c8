//! What each route needs of who asks. One that is not named here needs an admin.

use hyper::Method;
use kraken_engine::model::{
    inherit::PROFILE_KIND,
    security::{Class, Grant, Proof, Verb, View},
};

use super::Caller;
use crate::{problem::Problem, request::Shared};

const ADMIN: &str = "the role admin; root on a member has it, at kraken.sock in the data folder";

/// What a route needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// Not even a credential.
    Nothing,
    /// A credential. The route shows what the caller sees, and admission judges what it writes.
    Objects,
    /// A credential. Admission judges what it writes, or it tells of the caller alone.
    Login,
    /// Any role at all: it tells of the cluster, and of no object.
    AnyRole,
    /// A verb on everything.
    All(Verb),
    /// `manage`, or the key of a member.
    Files,
    /// `manage`, or the permission to write the files of a profile.
    Upload,
    /// The old surface knows nothing of views, so it needs `read` on everything.
    Old,
    /// `audit` or `grant`, in every mode.
    Definitions,
    /// `audit` or the key of a member, in every mode.
    Audit,
    /// The role `admin`, in every mode.
    Admin,
}

impl Need {
    pub(crate) fn of(route: &str) -> Self {
        match route.split_once('.').unwrap_or((route, "")) {
            ("healthz" | "readyz" | "openapi", _)
            | ("ca", "show")
            | ("login", "ways" | "open" | "begin" | "callback") => Self::Nothing,
            (
                "objects" | "watch" | "events" | "apply" | "txn" | "revisions" | "diff"
                | "rollback" | "freezes" | "freeze" | "thaw" | "retry" | "render" | "rollouts"
                | "run" | "logs" | "serial" | "drift" | "probe" | "saved",
                _,
            ) => Self::Objects,
            ("whoami" | "can" | "login" | "secrets" | "tokens" | "consoles", _)
            | ("roles" | "bindings" | "issuers", "put" | "delete")
            | ("keys", "revoke" | "reset" | "accept" | "revokeUser") => Self::Login,
            ("graph", "")
            | ("schema" | "images" | "repositories", _)
            | ("modules", "list" | "get")
            | ("cluster", "show") => Self::AnyRole,
            ("metrics", _) | ("graph", "check") => Self::All(Verb::Read),
            ("blobs", "list" | "read") => Self::Files,
            ("blobs", "add") => Self::Upload,
            ("blobs" | "cluster" | "debug" | "modules", _) => Self::All(Verb::Manage),
            ("roles" | "bindings" | "issuers" | "keys", "list") => Self::Definitions,
            ("audit", _) | ("security", "status") => Self::Audit,
            _ => Self::Admin,
        }
    }

    /// What a caller lacks for it.
    fn lacks(self, view: &View, is_member: bool) -> Option<String> {
        let all = |verb: Verb| (!view.may(verb)).then(|| format!("the verb {verb} on everything"));
        match self {
            Self::Nothing | Self::Login => None,
            Self::Files | Self::Audit if is_member => None,
            Self::Objects | Self::AnyRole => view.grants.is_empty().then(|| "a role".to_owned()),
            Self::All(verb) => all(verb),
            Self::Files => all(Verb::Manage),
            Self::Upload if view.grants.iter().any(writes_profiles) => None,
            Self::Upload => {
                all(Verb::Manage).map(|it| format!("create or update on profiles, or {it}"))
            }
            Self::Old => all(Verb::Read),
            Self::Definitions => all(Verb::Grant).and(all(Verb::Audit)),
            Self::Audit => all(Verb::Audit),
            Self::Admin => (!view.is_admin()).then(|| ADMIN.to_owned()),
        }
    }

    pub(super) fn check(
        self,
        caller: &Caller,
        shared: &Shared,
        line: impl Fn() -> String,
    ) -> Result<(), Problem> {
        let security = shared.api.registrar.tls().registry();
        let is_exempt = security.exempts(&caller.by);
        if caller.by.proof == Proof::Owner || self == Self::Objects && !is_exempt {
            return Ok(());
        }
        let is_member = matches!(&caller.by.proof, Proof::Key(key)
            if security.keys.get(key).is_some_and(|known| known.class == Class::Member));
        let view = caller.rights(&security, shared.api.clock.wall())?;
        let Some(lacks) = self.lacks(&view, is_member) else { return Ok(()) };
        if is_exempt && !matches!(self, Self::Definitions | Self::Audit | Self::Admin) {
            shared.tolerate(caller, line());
            return Ok(());
        }
        Err(Problem::Forbidden(format!("{} may not {}: that needs {lacks}", view.subject, line())))
    }
}

/// Whether a grant allows writing the files of some profile.
fn writes_profiles(grant: &Grant) -> bool {
    let rule = &grant.rule;
    grant.namespace.is_none()
        && [Verb::Create, Verb::Update].iter().any(|it| rule.verbs.contains(it))
        && (rule.kinds.is_empty() || rule.kinds.iter().any(|it| it.as_str() == PROFILE_KIND))
        && (grant.has_path("/node/files/*/blob")
            || rule.paths.iter().any(|it| it.as_str().starts_with("/node/files/")))
}

/// Whether the audit notes a route's success. Changes of objects are in their history.
pub(super) fn is_audited(route: &str, method: &Method) -> bool {
    match route {
        "cluster.save" | "freeze" | "thaw" | "rollouts.pause" | "rollouts.resume" => true,
        // A step of an upgrade records itself, with its program.
        "blobs.add" | "graph.check" | "login.key" | "upgrade.send" | "upgrade.step" => false,
        name => !method.is_safe() && Need::of(name) != Need::Objects,
    }
}
