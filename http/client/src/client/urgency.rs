//! Writes that skip the stages of policies.

use hyper::Method;

use super::{Call, Client};

impl Client {
    /// The same client, whose writes of Cfg and of secrets have `now=true` if `is_urgent`. The
    /// server refuses that for other requests.
    #[must_use]
    pub fn urgent(&self, is_urgent: bool) -> Self {
        Self { is_urgent, ..self.clone() }
    }

    pub(super) fn with_urgency(&self, mut call: Call) -> Call {
        if self.is_urgent && call.method != Method::GET {
            call.path.push(if call.path.contains('?') { '&' } else { '?' });
            call.path.push_str("now=true");
        }
        call
    }
}
