//! Tells a file that is written again for new inputs, such as the result of `nodes()`, from a
//! repair. Neither it nor the restarts that follow it are a fault of the node's Cfg. A new Cfg that
//! changes nothing on the machine does not interrupt the time in which the node is converged.

use std::{collections::BTreeSet, mem::take};

use crate::model::{
    dsc::Dsc,
    id::{AttemptId, Revision},
    resource,
    status::{PhaseName, Status},
    time::Millis,
};

/// What a node remembers of such files.
#[derive(Debug, Default)]
pub(super) struct Renderings {
    /// When one was last found.
    pub(super) at: Millis,
    /// Whether that was after the node last converged.
    is_new: bool,
    /// Whether a step for something other than a file has begun since then.
    has_followers: bool,
    /// The attempts in flight that have found nothing to change.
    no_ops: BTreeSet<AttemptId>,
    /// Whether anything but such attempts has happened since the node last converged.
    has_changed: bool,
    /// When the node last converged. A failure clears it.
    converged: Option<Convergence>,
}

#[derive(Debug, Clone, Copy)]
struct Convergence {
    revision: Revision,
    since: Millis,
    /// Whether it followed such a file.
    is_rendered: bool,
}

impl Renderings {
    /// Takes a resource that has converged on its present Cfg before. A file that somebody has
    /// changed is `DRIFTED`; one with new inputs only loses its digest.
    pub(super) fn note(&mut self, prefix: &str, dsc: &Dsc, now: Millis) {
        let value = |key: &str| dsc.value(&[prefix, key].concat());
        if resource::type_name(prefix) == "files"
            && value("state") == Some(&"PRESENT".into())
            && value("spec").is_none()
        {
            (self.at, self.is_new) = (now, true);
        }
    }

    /// Takes a step that begins for a resource.
    pub(super) fn note_step(&mut self, prefix: &str) {
        self.has_followers |= resource::type_name(prefix) != "files";
    }

    /// Takes an attempt that has found nothing to change.
    pub(super) fn note_no_op(&mut self, attempt: &AttemptId) {
        self.no_ops.insert(attempt.clone());
    }

    /// Takes an attempt of a resource that is over.
    pub(super) fn note_end(&mut self, attempt: &AttemptId) {
        self.has_changed |= !self.no_ops.remove(attempt);
    }

    /// Takes the phase of the paths that belong to no independent resource.
    pub(super) fn note_rest(&mut self, phase: PhaseName) {
        self.has_changed |= phase != PhaseName::Converged;
    }

    /// Keeps such a file from failing a bake. Alone, it does not interrupt the time in which the
    /// node is converged. If it restarts something, that time begins again, with a reason.
    pub(super) fn qualify(&mut self, status: &mut Status) {
        if status.phase != PhaseName::Converged {
            self.converged.take_if(|_| status.attempts > 0);
            self.has_changed |= !matches!(status.phase, PhaseName::InFlight | PhaseName::Waiting);
            return;
        }
        let (is_new, has_followers) = (take(&mut self.is_new), take(&mut self.has_followers));
        let earlier = self.converged.filter(|it| it.revision == status.revision);
        let kept = earlier.filter(|it| it.since == status.since || is_new && !has_followers);
        let is_rendered = is_new && earlier.is_some();
        let has_changed = take(&mut self.has_changed);
        let unchanged = self.converged.filter(|_| earlier.is_none() && !has_changed);
        let since = unchanged.map_or(status.since, |it| it.since);
        let new = Convergence { revision: status.revision, since, is_rendered };
        let Convergence { since, is_rendered, .. } = *self.converged.insert(kept.unwrap_or(new));
        (status.since, status.reason) = (since, is_rendered.then(|| resource::RENDERED.to_owned()));
    }
}
