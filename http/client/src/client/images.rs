//! Images: which there are, and their files, piece by piece.

use bytes::Bytes;
use hyper::Method;
use kraken_types::{
    blob::Blob,
    view::{
        List,
        machines::{HeldView, ImageView},
    },
};

use super::{Call, Client, Error};

impl Client {
    /// The images that machines can boot, and who holds them.
    pub async fn get_images(&self) -> Result<List<ImageView>, Error> {
        self.raw_get("/v1/images").await?.json()
    }

    /// Adds a piece to a file of an image; tells how much of it there is. Without bytes it only
    /// tells that. Whichever member takes it tells of itself.
    pub async fn add_to_blob(&self, blob: &Blob, at: u64, piece: Bytes) -> Result<u64, Error> {
        let path = format!("/v1/blobs/{}?bytes={}&at={at}", blob.digest, blob.bytes);
        let call = Call::new(Method::PUT, path).body("application/octet-stream", piece);
        Ok(self.without_overrides().send(call).await?.json::<HeldView>()?.held)
    }
}
