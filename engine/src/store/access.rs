//! Roles held against reads and writes of objects.
//!
//! A store can be seen through a [`View`]. It then answers as if what the caller may not read did
//! not exist, and refuses what they may not do. Writes and plans use the same one.

mod changes;
mod checks;
mod paths;
mod profiles;
mod shell;
mod templates;

use std::sync::Arc;

pub(super) use self::paths::names_secret;
pub use self::{paths::may_open, profiles::HALT_PATH};
use super::{Freeze, Scope, Store, freeze::scopes, history::Record, restore::NEEDS_ADMIN};
use crate::model::{
    command::{Command, Op, Proposal, Refusal, Targets},
    id::{Name, Uid},
    object::{Object, ObjectRef},
    security::{Mode, Security, Verb, View},
};

/// What stands for an object that the caller may not see.
pub const HIDDEN: &str = "hidden";

pub(super) fn forbidden(view: &View, what: &str) -> Refusal {
    Refusal::Forbidden(format!("{} may not {what}", view.subject))
}

impl Store {
    /// Keys, roles and secrets.
    pub fn security(&self) -> &Arc<Security> {
        &self.security
    }

    /// The store as a caller sees it.
    pub fn seen_by(&self, view: Arc<View>) -> Self {
        Self { view: Some(view), ..self.clone() }
    }

    /// Whether an object, as it is or was, exists for who looks.
    pub fn shows(&self, object: &Object) -> bool {
        self.view.as_ref().is_none_or(|view| view.sees(object))
    }

    /// Whether all objects exist for who looks.
    pub fn shows_all(&self) -> bool {
        self.view.as_ref().is_none_or(|view| view.may(Verb::Read))
    }

    /// Whether an object is there, but not for who looks.
    pub fn hides(&self, uid: Uid) -> bool {
        self.objects.get(&uid).is_some_and(|object| !self.shows(object))
    }

    /// Whether a freeze concerns who looks.
    pub fn shows_freeze(&self, freeze: &Freeze) -> bool {
        match &freeze.scope {
            _ if self.shows_all() => true,
            Scope::Node(name) => self.node(name).is_some(),
            scope => self.objects().any(|object| scope.covers(object)),
        }
    }

    /// What who looks may know of a past write: objects that they could see then and can see now.
    pub fn shown_of(&self, mut record: Record) -> Option<Record> {
        if self.shows_all() {
            return Some(record);
        }
        let count = record.changes.len();
        record.changes.retain(|change| match &change.before {
            Some(before) => self.shows(before) && !self.hides(change.uid),
            None => self.object(change.uid).is_some(),
        });
        // It may speak of the others.
        record.note.take_if(|_| record.changes.len() < count);
        (!record.changes.is_empty()).then_some(record)
    }

    /// A sentence of the engine, without the names of objects that who looks may not see.
    pub fn redact(&self, text: &str) -> String {
        let is_of_name = |c: char| c.is_ascii_alphanumeric() || "_.-/[]".contains(c);
        let mut redacted = String::with_capacity(text.len());
        for piece in text.split_inclusive(|c| !is_of_name(c)) {
            let word = piece.trim_end_matches(|c| !is_of_name(c) || c == '.');
            redacted.push_str(if self.names_hidden(word) { HIDDEN } else { word });
            redacted.push_str(&piece[word.len()..]);
        }
        redacted
    }

    fn names_hidden(&self, word: &str) -> bool {
        // A folded set of nodes, or its rest after a comma.
        if word.starts_with(char::is_alphanumeric) && word.contains(['[', ']']) {
            return true;
        }
        let mut parts = word.rsplit('/').map(Name::new);
        let Some(Ok(name)) = parts.next().filter(|_| !word.starts_with('/')) else { return false };
        let before = parts.next().and_then(Result::ok);
        let found = self.catalog.kinds().filter_map(|(kind, declared)| {
            let namespace = before.clone().filter(|_| declared.namespaced);
            self.keys.get(&ObjectRef { kind: kind.clone(), namespace, name: name.clone() })
        });
        found.map(|uid| self.hides(*uid)).reduce(|all, one| all && one).unwrap_or(false)
    }

    /// The view through which a proposal is applied; none where roles are not held against it.
    pub(crate) fn view_of(&self, proposal: &Proposal) -> Result<Option<Arc<View>>, Refusal> {
        if self.view.is_some() {
            return Ok(self.view.clone());
        }
        match (&proposal.by, &proposal.command) {
            // Raft writes these by itself, and they change no object.
            (None, Command::Mark | Command::Raise { .. } | Command::Found { .. }) => Ok(None),
            (None, _) if self.security.mode() == Mode::Required => Err(Refusal::Unauthenticated),
            // Changes of security are judged where they are applied, in every mode.
            (None, _) | (Some(_), Command::Secure(_)) => Ok(None),
            (Some(by), _) if self.security.exempts(by) => Ok(None),
            (Some(by), _) => {
                let view = self.security.view(by, proposal.at).ok_or(Refusal::Unauthenticated)?;
                Ok(Some(view))
            }
        }
    }

    /// Refuses a command that who looks may not give. Transactions are judged by what they change.
    pub(super) fn permit(&self, command: &Command) -> Result<(), Refusal> {
        let Some(view) = &self.view else { return Ok(()) };
        let is_of_engine = |op: &Op| matches!(op, Op::Remove { .. } | Op::Release { .. });
        match command {
            Command::Txn(txn) if !txn.ops.iter().any(is_of_engine) => Ok(()),
            Command::Packed(packed) if !packed.txn.ops.iter().any(is_of_engine) => Ok(()),
            Command::Secure(_) | Command::Pause { .. } | Command::RetryRollout { .. } => Ok(()),
            Command::Freeze { targets } | Command::Thaw { targets } => {
                self.permit_targets(view, Verb::Freeze, targets)
            }
            Command::Retry { targets } => self.permit_targets(view, Verb::Retry, targets),
            Command::ConfirmRestore => {
                view.is_admin().then_some(()).ok_or_else(|| forbidden(view, NEEDS_ADMIN))
            }
            // It runs on members too.
            Command::Install(_) => view
                .is_admin()
                .then_some(())
                .ok_or_else(|| forbidden(view, "add programs: only an admin may")),
            Command::Withdraw { modules, .. }
                if !view.is_admin() && modules.iter().any(|it| self.belongs_to_programs(it)) =>
            {
                Err(forbidden(view, "remove programs: only an admin may"))
            }
            Command::Add { .. } | Command::Withdraw { .. } => {
                view.may(Verb::Manage).then_some(()).ok_or_else(|| forbidden(view, "manage"))
            }
            Command::Txn(_)
            | Command::Found { .. }
            | Command::Raise { .. }
            | Command::Mark
            | Command::Declare { .. }
            | Command::OpenIntents { .. }
            | Command::CloseIntents { .. }
            | Command::Steer(_)
            | Command::Packed(_)
            | Command::Advance(_)
            | Command::Decide { .. } => Err(forbidden(view, "do what only members may do")),
        }
    }

    fn permit_targets(&self, view: &View, verb: Verb, targets: &Targets) -> Result<(), Refusal> {
        for scope in scopes(targets).iter().filter(|_| !view.may(verb)) {
            let (grant, what) = match scope {
                Scope::All => (None, "everything".to_owned()),
                Scope::Selector(selector) => {
                    (view.on_all(verb, Some(selector)), format!("all that {selector} can match"))
                }
                Scope::Node(name) => {
                    self.node_exists(name)?;
                    let on = |node: &Arc<Object>| view.on(verb, (&node.key, &node.labels), None);
                    (self.node(name).and_then(on), format!("node {name}"))
                }
            };
            grant.ok_or_else(|| forbidden(view, &format!("{verb} {what}")))?;
        }
        Ok(())
    }

    /// A refusal that names nothing that who looks may not see.
    pub(super) fn discreet(&self, refusal: Refusal) -> Refusal {
        match (&self.view, &refusal) {
            (Some(view), Refusal::HasGuest { host, guest })
                if self.find(host).is_none() || self.find(guest).is_none() =>
            {
                forbidden(view, &format!("delete the host of a {HIDDEN} object"))
            }
            _ => refusal,
        }
    }
}
