//! The previous Cfg of a node, to which it returns by itself if a change cuts it off.
//!
//! | the node | gets | and then |
//! |---|---|---|
//! | any | a Cfg without a mark | keeps it as its proven one |
//! | any | a Cfg with a new mark | enforces it, and starts its timer unless that runs |
//! | is on trial | a new connection after it has converged | is confirmed, and restarts its timer |
//! | is on trial | no new connection in its mark's time | returns, unless frozen or only observed |
//! | has returned | the same mark again, also after a restart | stays on its proven Cfg |
//! | has returned | a new mark that changes only other resources | adds those to its proven Cfg |
//! | has returned | a new mark alone, or with a change of what it has returned from | tries again |

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::model::{
    confirmation::{Confirmation, Mark, probe_pause_ms},
    inherit,
    object::Object,
    path::Path,
    resource::{self, Transition},
    schema::Schema,
    state::State,
    time::Millis,
};

/// A further change leaves a node at least this part of its time to connect again.
const GRACE_DIVISOR: u64 = 4;

/// What an agent keeps of its own node. It is stored while it has a mark.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Fallback {
    /// The last version without a mark.
    proven: Option<Arc<Object>>,
    mark: Option<Mark>,
    has_returned: bool,
    /// The version with that mark.
    #[serde(skip)]
    candidate: Option<Arc<Object>>,
    /// The same from the cache of an earlier process.
    #[serde(skip)]
    cached: Option<Arc<Object>>,
    /// When it got the mark, was started, or last connected.
    #[serde(skip)]
    connected_at: Millis,
    #[serde(skip)]
    probed_at: Millis,
    #[serde(skip)]
    is_confirmed: bool,
}

/// The prefixes of the resources that differ between two states, and their other paths that do.
fn differences<'a>(one: &'a State, other: &'a State) -> BTreeSet<&'a str> {
    let all = one.iter().chain(other.iter()).map(|it| it.0).filter(|it| !inherit::is_recorded(it));
    let differing = all.map(Path::as_str).filter(|it| one.get(it) != other.get(it));
    differing.map(|path| resource::split(path).map_or(path, |it| it.0)).collect()
}

impl Fallback {
    /// The proven version with the changes of a new Cfg. `None` unless the node has returned, and
    /// those leave in place all that it has returned from, which would cut it off again.
    fn proven_with(&self, node: &Object) -> Option<Arc<Object>> {
        let failed = self.candidate.as_ref().or(self.cached.as_ref());
        let (failed, proven) = failed.zip(self.proven.as_ref()).filter(|_| self.has_returned)?;
        let (suspect, written) =
            (differences(&proven.cfg, &failed.cfg), differences(&failed.cfg, &node.cfg));
        if written.is_empty() || suspect.is_empty() || !written.is_disjoint(&suspect) {
            return None;
        }
        let is_written = |path: &Path| {
            written.contains(resource::split(path.as_str()).map_or(path.as_str(), |it| it.0))
        };
        let mut cfg = proven.cfg.filtered(|it| !is_written(it));
        cfg.put_all(&node.cfg.filtered(is_written));
        Some(Arc::new(proven.with_cfg(cfg)))
    }

    /// Takes the node's own object. Returns whether what is stored has to be replaced.
    pub fn receive(&mut self, node: &Arc<Object>, now: Millis) -> bool {
        let mark = Mark::of(&node.cfg);
        let is_new = std::mem::replace(&mut self.mark, mark) != mark;
        if is_new || self.candidate.is_none() {
            let spent = mark.filter(|_| self.on_trial().is_some()).map_or(0, |it| {
                now.since_ms(self.connected_at).min(it.within_ms - it.within_ms / GRACE_DIVISOR)
            });
            (self.connected_at, self.is_confirmed) = (Millis::new(now.get() - spent), false);
        }
        if is_new {
            let proven = mark.and_then(|_| self.proven_with(node));
            self.has_returned = proven.is_some();
            self.proven = proven.or(self.proven.take());
        }
        self.cached = None;
        self.candidate = mark.map(|_| node.clone());
        if mark.is_none() {
            self.proven = Some(node.clone());
        }
        is_new
    }

    /// Starts from the Cfg that an earlier process has cached, which it may not get to enforce.
    pub fn remember(&mut self, node: &Arc<Object>) {
        if self.mark.is_none() && Mark::of(&node.cfg).is_none() {
            self.proven = Some(node.clone());
        } else if self.mark == Mark::of(&node.cfg) {
            self.cached = Some(node.clone());
        }
    }

    /// What is to be stored; `None` if nothing is.
    pub fn encode(&self) -> Option<Vec<u8>> {
        self.mark.and_then(|_| rmp_serde::to_vec_named(self).ok())
    }

    /// What was stored.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        rmp_serde::from_slice(bytes).ok()
    }

    /// The version that has a mark, while the node may still return from it.
    pub fn on_trial(&self) -> Option<&Arc<Object>> {
        self.candidate.as_ref().filter(|_| !self.has_returned)
    }

    /// Whether the node is to try a new connection now.
    pub fn is_probe_due(&self, has_converged: bool, now: Millis) -> bool {
        self.mark.filter(|_| self.on_trial().is_some()).is_some_and(|mark| {
            let is_awaited = has_converged && !self.is_confirmed;
            let pause = probe_pause_ms(if is_awaited { 0 } else { mark.within_ms });
            now.since_ms(self.probed_at) >= pause
        })
    }

    /// Takes the result of a probe that began on `tried`. Returns whether the node returns now.
    pub fn probed(
        &mut self,
        tried: &Object,
        (has_converged, has_connected): (bool, bool),
        now: Millis,
    ) -> bool {
        let Some(mark) = self.mark.filter(|it| Mark::of(&tried.cfg) == Some(*it)) else {
            return false;
        };
        self.probed_at = now;
        self.is_confirmed = has_connected && (has_converged || self.is_confirmed);
        let is_enforced =
            tried.frozen.is_none() && tried.cfg.text(inherit::MODE) != Some(inherit::OBSERVE);
        if has_connected || !is_enforced {
            self.connected_at = now;
        }
        let can_return = self.proven.as_ref().is_some_and(|it| it.uid == tried.uid);
        self.has_returned = can_return && now.since_ms(self.connected_at) >= mark.within_ms;
        self.has_returned
    }

    /// What the node reports; `None` without a mark.
    pub fn report(&self) -> Option<String> {
        let confirmation = match () {
            () if self.has_returned => Confirmation::Returned,
            () if self.is_confirmed => Confirmation::Confirmed,
            () => Confirmation::Pending,
        };
        self.mark.map(|it| it.report(confirmation))
    }

    /// What a node that has returned enforces: its proven Cfg, and an undo of all else.
    pub fn returned(&self, schema: &Schema) -> Option<Arc<Object>> {
        let (mark, candidate) =
            self.mark.zip(self.candidate.as_ref()).filter(|_| self.has_returned)?;
        let proven = &self.proven.as_ref().filter(|_| !schema.is_observing(&candidate.cfg))?.cfg;
        let is_mark = |path: &str| resource::split(path).is_some_and(|it| it.1 == resource::UNDONE);
        let after = resource::without(proven, |it| resource::is_leaving(proven, it));
        let (after, empty) = (after.filtered(|it| !is_mark(it.as_str())), &State::new());
        let departures = Transition {
            schema,
            before: &candidate.cfg,
            inherited: empty,
            after: &after,
            pending: empty,
            revision: mark.release,
            is_undo: true,
            back_to: None,
            former: empty,
        }
        .departures();
        let mut cfg = resource::without(&after, |it| resource::is_leaving(&departures, it));
        cfg.put_all(&departures);
        for (path, mark) in departures.iter().filter(|it| is_mark(it.0.as_str())) {
            let entries = mark.texts().chain([resource::RETURNED]);
            cfg.put(path.as_str(), Some(entries.map(Into::into).collect()));
        }
        // Another generation ends the backoff of what has failed on the candidate.
        Some(Arc::new(Object { generation: !candidate.generation, ..candidate.with_cfg(cfg) }))
    }
}
