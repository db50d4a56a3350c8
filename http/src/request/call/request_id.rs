//! Request ids: a write that is repeated is applied once, and an id names only one request.
//!
//! The log knows a write as hashes of the id, of what the request asks for, and of its part. So a
//! request can never get the answer of another one. An id that is remembered with another
//! fingerprint is refused by admission.

use kraken_actors::quorum::Consistency;
use kraken_engine::{model::command::RequestId, store::Store};
use kraken_types::headers::REQUEST_HEADER;
use warp::http::{
    HeaderMap,
    header::{IF_MATCH, IF_NONE_MATCH},
};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

use super::{Call, Done, REQUEST_BYTES_MAX};
use crate::{problem::Problem, wire::query::Query};

/// A hash of a request without its body, if it has an id. The id is part of it, so that the log
/// does not help to guess a body that holds credentials.
pub(super) fn fingerprint(line: &str, query: &Query, headers: &HeaderMap) -> Option<u64> {
    let id = headers.get(REQUEST_HEADER)?;
    let conditions = [IF_MATCH, IF_NONE_MATCH].map(|name| Vec::from_iter(headers.get_all(name)));
    Some(xxh3_64(format!("{id:?} {line:?} {query:?} {conditions:?}").as_bytes()))
}

/// Adds the body to a fingerprint.
pub(super) fn with_body(fingerprint: u64, body: &[u8]) -> u64 {
    xxh3_64_with_seed(body, fingerprint)
}

impl Call {
    /// The id under which the log knows the present part of this request.
    pub(super) fn request_id(&self) -> Result<Option<RequestId>, Problem> {
        let id = self.header(REQUEST_HEADER, REQUEST_BYTES_MAX)?;
        let Some((id, fingerprint)) = id.zip(self.fingerprint) else { return Ok(None) };
        // Nobody gets the answer that another was given.
        let by = &self.caller.by;
        let is_shared = self.shared.api.registrar.tls().registry().exempts(by);
        let whose = if is_shared { "" } else { by.subject.as_str() };
        let key = xxh3_128(format!("{id}\n{whose}").as_bytes());
        let whose = if is_shared { String::new() } else { format!("\n{whose}") };
        let part = xxh3_128(format!("{id}\n{}\n{}{whose}", self.part, self.line).as_bytes());
        Ok(Some(RequestId::keyed(key, fingerprint, part)))
    }

    /// What came of this request when it was made before, by its id: whoever lost the answer asks
    /// again, and finds what it expected moved by itself.
    pub(crate) async fn earlier(&self) -> Result<Option<Done>, Problem> {
        let Some(request) = self.request_id()? else { return Ok(None) };
        let answer = |store: &Store| store.answer(&request);
        let answer = self.read(Consistency::Linearizable, answer).await?;
        answer.map(|outcome| self.done(&outcome)).transpose()
    }
}
