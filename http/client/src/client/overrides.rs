//! Writes that skip the stages of policies, or that remove what a typo would.

use hyper::Method;

use super::{Call, Client};

/// What lets the writes of a client pass guards.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Overrides {
    is_urgent: bool,
    removes: Option<u32>,
}

impl Client {
    /// The same client, whose writes of Cfg and of secrets have `now=true` if `is_urgent`. The
    /// server refuses that for other requests.
    #[must_use]
    pub fn urgent(&self, is_urgent: bool) -> Self {
        Self { overrides: Overrides { is_urgent, ..self.overrides }, ..self.clone() }
    }

    /// The same client, whose writes of Cfg name the number of nodes that lose a profile or their
    /// power.
    #[must_use]
    pub fn removing(&self, removes: Option<u32>) -> Self {
        Self { overrides: Overrides { removes, ..self.overrides }, ..self.clone() }
    }

    /// The same client, for a request that only prepares a write.
    pub(super) fn without_overrides(&self) -> Self {
        Self { overrides: Overrides::default(), ..self.clone() }
    }

    pub(super) fn with_overrides(&self, mut call: Call) -> Call {
        let Overrides { is_urgent, removes } = self.overrides;
        let all = [is_urgent.then(|| "now=true".into()), removes.map(|it| format!("remove={it}"))];
        for parameter in all.iter().flatten().filter(|_| call.method != Method::GET) {
            call.path.push(if call.path.contains('?') { '&' } else { '?' });
            call.path.push_str(parameter);
        }
        call
    }
}
