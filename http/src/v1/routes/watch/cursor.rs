//! Where a watch is resumed. A revision says what a client knows only within its epoch, and only
//! while the client may read the same objects.

use std::fmt;

use kraken_engine::model::{
    id::{Epoch, Revision},
    security::Verb,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    problem::Problem,
    request::{
        Shared,
        access::Caller,
        call::{Call, told_by},
    },
};

/// A position in a watch, written `[EPOCH-]REVISION[.PERMISSIONS]`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cursor {
    pub(super) epoch: Option<Epoch>,
    pub(super) revision: Revision,
    /// See [`permissions`].
    pub(super) permissions: Option<u64>,
}

/// A hash of the permissions of a caller who may not read everything.
pub(super) fn permissions(shared: &Shared, caller: &Caller) -> Result<Option<u64>, Problem> {
    let view = caller.view(&shared.api.registrar.tls().registry(), shared.api.clock.wall())?;
    Ok(view.filter(|view| !view.may(Verb::Read)).map(|view| {
        let rules = Vec::from_iter(view.grants.iter().map(|it| (&it.namespace, &it.rule)));
        xxh3_64(format!("{rules:?}").as_bytes())
    }))
}

impl Cursor {
    /// Takes `from` and `epoch`, or the `Last-Event-ID` of a browser, which counts more.
    pub(super) fn take(call: &mut Call) -> Result<Option<Self>, Problem> {
        let wrong = || Problem::query("from", "give a revision, or the `resume` of a line");
        let from = call.query.take("from").map(|it| Self::parse(&it).ok_or_else(wrong));
        let (from, epoch) = (from.transpose()?, call.query.number::<u64>("epoch")?.map(Epoch::new));
        if let Some(id) = call.last_event_id()? {
            let last = Self::parse(id).ok_or_else(Call::no_event_id)?;
            return Ok(Some(Self { epoch: last.epoch.or(Some(Epoch::FIRST)), ..last }));
        }
        Ok(from.map(|from| Self { epoch: from.epoch.or(epoch), ..from }))
    }

    fn parse(text: &str) -> Option<Self> {
        let (epoch, revision) = told_by(text)?;
        let permissions = text.split_once('.').map(|(_, hash)| u64::from_str_radix(hash, 16));
        Some(Self { epoch, revision, permissions: permissions.transpose().ok()? })
    }

    /// Refuses a position from which changes do not lead to the list as it is `now`.
    pub(super) fn check(self, now: Self, shared: &Shared) -> Result<(), Problem> {
        let from = self.revision;
        let why = if self.epoch.is_some() && self.epoch != now.epoch {
            format!("revision {from} is from another epoch: the cluster was restored")
        } else if from > now.revision {
            format!("there is no revision {from}: Cfg is at {}", now.revision)
        } else if self.permissions.is_some() && self.permissions != now.permissions {
            "your permissions have changed".to_owned()
        } else if self.permissions != now.permissions
            // A change of roles takes no revision, so a fresh list may be older than the last one.
            && from < now.revision
            && from.get() < shared.api.registrar.tls().registry().version
        {
            format!("your permissions may have changed since revision {from}")
        } else {
            return Ok(());
        };
        Err(Problem::CannotResume { why, oldest: now.revision.get() })
    }

    /// As the id of a server-sent event, which leaves out the first epoch.
    pub(super) fn event_id(self) -> String {
        Self { epoch: self.epoch.filter(|epoch| !epoch.is_first()), ..self }.to_string()
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(epoch) = self.epoch {
            write!(f, "{epoch}-")?;
        }
        write!(f, "{}", self.revision)?;
        self.permissions.map_or(Ok(()), |hash| write!(f, ".{hash:x}"))
    }
}
