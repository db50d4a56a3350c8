//! Header names and values that both the client and the server use.

/// Who asks, for the record.
pub const AUTHOR_HEADER: &str = "kraken-author";
/// Names a request, so that repeating it does it once.
pub const REQUEST_HEADER: &str = "kraken-request-id";

/// Names the span of who asks, in the words of the W3C's Trace Context.
pub const TRACEPARENT_HEADER: &str = "traceparent";

/// JSON.
pub const JSON: &str = "application/json";
