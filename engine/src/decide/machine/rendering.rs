//! Tells a file that is written again for new inputs, such as the result of `nodes()`, from a
//! repair. Neither it nor the restarts that follow it are a fault of the node's Cfg.

use crate::model::{
    dsc::Dsc,
    id::Revision,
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
    /// The revision at which it last converged, and since when. A failure clears it.
    converged: Option<(Revision, Millis)>,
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

    /// Since when a node has its status. Such a file does not interrupt the time in which it is
    /// converged, or a changing fleet would fail every bake.
    pub(super) fn since(&mut self, status: &Status) -> Millis {
        if status.phase != PhaseName::Converged {
            self.converged.take_if(|_| status.attempts > 0);
            return status.since;
        }
        let is_new = std::mem::take(&mut self.is_new);
        let kept = self.converged.filter(|it| is_new && it.0 == status.revision);
        self.converged.insert(kept.unwrap_or((status.revision, status.since))).1
    }
}
