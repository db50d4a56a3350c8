//! Large answers that may take any time, as long as their bytes keep coming.

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::Method;
use tokio::time::timeout;

use super::{ANSWER_BYTES_MAX, Base, Call, Client, Error, error::Broken};

impl Client {
    /// Gets a path from one server. The `timeout` of the settings applies to each silence.
    pub async fn download_from(&self, server: usize, path: &str) -> Result<Bytes, Error> {
        let base = self.server(server)?;
        self.try_download(base, path).await.map_err(|broken| broken.into_error(base))
    }

    async fn try_download(&self, base: &Base, path: &str) -> Result<Bytes, Broken> {
        let (after, call) = (self.settings().timeout, Call::new(Method::GET, path));
        let slow = |_| Broken::Slow { after };
        let response = timeout(after, self.try_open(base, &call)).await.map_err(slow)??;
        let (mut body, mut bytes) = (response.into_body(), Vec::new());
        while let Some(frame) = timeout(after, body.frame()).await.map_err(slow)? {
            let data = frame.map_err(|error| Broken::cut(&error))?.into_data().unwrap_or_default();
            if bytes.len() + data.len() > ANSWER_BYTES_MAX {
                return Err(Broken::Cut(format!("it has more than {ANSWER_BYTES_MAX} bytes")));
            }
            bytes.extend_from_slice(&data);
        }
        Ok(bytes.into())
    }
}
