//! A response that is read whole, or line by line as that of a watch.

use std::{io, time::Duration};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _};
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, header::RETRY_AFTER, http::response::Parts};
use kraken_outbound::{read_body, root_cause};
use tokio_util::{
    codec::{FramedRead, LinesCodec, LinesCodecError},
    io::StreamReader,
};

use super::ANSWER_BYTES_MAX;

/// A response whose body has not been read. Dropping it closes the connection.
pub(crate) struct Response {
    pub(crate) head: Parts,
    pub(super) body: Incoming,
}

impl Response {
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        self.head.headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok().map(Duration::from_secs)
    }

    pub(crate) async fn read(self) -> Result<Bytes, String> {
        read_body(self.body, ANSWER_BYTES_MAX).await.map_err(|error| root_cause(&*error))
    }

    pub(crate) fn lines(self) -> impl Stream<Item = Result<String, LinesCodecError>> + Unpin {
        let reader = StreamReader::new(self.body.into_data_stream().map_err(io::Error::other));
        FramedRead::new(reader, LinesCodec::new_with_max_length(ANSWER_BYTES_MAX))
    }
}
