//! Two machines that go by one name: which of them has it, and whom that is told.
//!
//! | who says Hello | while the node is attached elsewhere | for a while after it was | later |
//! |---|---|---|---|
//! | says not where it is installed, or that is not known of the node | let in | let in | let in |
//! | the same installation, wherever it was attached | let in | let in | let in |
//! | the same, and its machine has started since; or a copy | refused | let in | let in |
//! | another installation | refused | refused | let in |
//!
//! Where the node is attached to the very parent that is asked, that one asks it for a sign of life
//! first. Those of a member are judged by that alone: it is attached to many.

use std::collections::BTreeMap;

use super::frame::{Below, Refused, RefusedReason, Role};
pub use crate::model::namesake::{HOLDS_MS, NAMESAKE_PATH, namesake_of};
use crate::model::{
    id::{Name, SessionEpoch},
    installation::{Installation, Kin},
    namesake::SAY_AGAIN_MS,
    time::Millis,
};

/// How long a node has to be away before another machine may have its name, in milliseconds: by
/// then it has dialled again, if it can.
pub const AWAY_MS: u64 = 5_000;
/// Names for which it is remembered that others ask for them; of more nobody is told.
pub const NAMESAKES_MAX: usize = 1_000;
/// Who has a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    /// Where it is installed.
    pub installation: Installation,
    /// Its last session.
    pub epoch: SessionEpoch,
    /// To whom it is attached.
    pub parent: Option<Name>,
    /// How long ago it was attached last, in milliseconds, where it is not.
    pub away_ms: u64,
}

/// Whether who says Hello may have its name. `held`: who had it, as far as that is known.
pub fn check_namesake(below: &Below, held: Option<&Holder>) -> Result<(), Refused> {
    let hello = &below.hello;
    let (Some(held), Some(comes)) = (held, &hello.installation) else { return Ok(()) };
    let goes_on = below.hops > 0 && hello.epoch == held.epoch;
    let kin = held.installation.kin(comes);
    if hello.role == Role::Member || kin == Kin::Same || goes_on {
        return Ok(());
    }
    match &held.parent {
        Some(parent) => Err(taken(&hello.node, parent, kin)),
        None if kin != Kin::Restarted && held.away_ms < AWAY_MS => {
            let text = format!(
                "{} was attached a moment ago as {}; this machine is admitted once that one has \
                 been disconnected for {} s",
                hello.node,
                words(kin),
                AWAY_MS / 1_000
            );
            Err(Refused { reason: RefusedReason::Taken, text })
        }
        None => Ok(()),
    }
}

/// What who comes second is told.
pub fn taken(node: &Name, parent: &Name, kin: Kin) -> Refused {
    let text = format!(
        "two machines use the name {node}: {} is attached to {parent} under it. Give this one a \
         unique name (node.name, --name), or stop the other: this one is admitted {} s later",
        words(kin),
        AWAY_MS / 1_000
    );
    Refused { reason: RefusedReason::Taken, text }
}

/// What who has a name is to who asks for it.
fn words(kin: Kin) -> &'static str {
    match kin {
        Kin::Same => "this one",
        Kin::Restarted => "a copy of this machine, or this machine before it restarted,",
        Kin::Beside => "another agent on the same machine",
        Kin::Stranger => "another machine",
    }
}

/// Who was refused because somebody else has the name. What can be told of it is told once it is
/// sure: a node that is gone may not have been missed yet.
#[derive(Debug, Default)]
pub struct Namesakes(BTreeMap<Name, Challenge>);

#[derive(Debug)]
struct Challenge {
    since: Millis,
    last: Millis,
    times: u64,
    said: Option<Millis>,
}

/// What is to be told of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Clash {
    /// What is to be said at [`NAMESAKE_PATH`].
    pub word: String,
    /// Whether it has just become known, so that it is an event.
    pub is_news: bool,
}

impl Namesakes {
    /// Somebody at an address was refused; says what is to be told. `patience_ms`: after how long
    /// it is sure that who has the name is alive.
    pub fn refused(
        &mut self,
        (node, from): (&Name, &str),
        patience_ms: u64,
        now: Millis,
    ) -> Option<Clash> {
        self.0.retain(|_, asked| now < asked.last.after_ms(HOLDS_MS));
        if self.0.len() >= NAMESAKES_MAX && !self.0.contains_key(node) {
            return None;
        }
        let new = Challenge { since: now, last: now, times: 0, said: None };
        let asked = self.0.entry(node.clone()).or_insert(new);
        (asked.last, asked.times) = (now, asked.times + 1);
        let is_sure = asked.said.is_some() || now >= asked.since.after_ms(patience_ms);
        let is_due = asked.said.is_none_or(|said| now >= said.after_ms(SAY_AGAIN_MS));
        if !is_sure || !is_due {
            return None;
        }
        let is_news = asked.said.replace(now).is_none();
        let times = match asked.times {
            1 => "once".to_owned(),
            times => format!("{times} times"),
        };
        let word = format!(
            "two machines use the name {node}: another one, at {from}, was refused {times}"
        );
        Some(Clash { word, is_news })
    }
}
