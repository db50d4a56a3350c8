//! Serves pieces of blobs to the nodes whose files name them.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
};

use kraken_engine::model::{
    blob::{BlobRef, PIECE_BYTES},
    id::Name,
    reach::Response,
};

use super::{Answer, Server, unavailable};
use crate::task;

impl Server {
    pub(super) async fn blob(
        &self,
        node: &Name,
        (blob, file, from): (BlobRef, &str, usize),
    ) -> Answer {
        let (name, file) = (node.clone(), file.to_owned());
        let object = self.state.read(move |fleet| fleet.node(&name).cloned());
        let object = object.await.map_err(unavailable)?;
        let (path, member) = (self.blobs.join(&blob.sha256), self.node.clone());
        let serve = move || {
            // The instance of a loop has another name than the file in the member's Cfg.
            let is_named = object.is_some_and(|it| {
                BlobRef::of_file(&it.cfg, &file).as_ref() == Some(&blob)
                    || BlobRef::all(&it.cfg).any(|it| it == blob)
            });
            if !is_named {
                return Err(unavailable(format!("the node's Cfg on {member} does not name it")));
            }
            let mut piece = Vec::new();
            let read = File::open(path).and_then(|mut file| {
                file.seek(SeekFrom::Start(from as u64))?;
                file.take(PIECE_BYTES).read_to_end(&mut piece)
            });
            match read {
                Ok(_) => Ok(Response::Package(<_>::default(), piece.into())),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Err(unavailable(format!(
                    "{member} does not have it; `kraken apply` uploads the source again"
                ))),
                Err(error) => Err(unavailable(format!("{member} cannot read it: {error}"))),
            }
        };
        task::spawn_blocking(serve).await.map_err(unavailable)?
    }
}
