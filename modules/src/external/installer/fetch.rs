//! Brings a release to the node, and verifies it.

use std::{
    error::Error,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    sync::Arc,
};

use futures_util::future::LocalBoxFuture;
use kraken_actors::upstream::Upstream;
use kraken_engine::model::{
    program::{ARCHIVE_BYTES_MAX, Program},
    reach::{Request, Response},
};
use kraken_os::private;

use super::shelf::{Release, Shelf};
use crate::external::archive::{checksum, verified};

/// Writes what is at a URL into a file.
pub type Download = fn(String, File) -> LocalBoxFuture<'static, Result<(), String>>;

pub(super) async fn release(
    shelf: &Shelf,
    name: &str,
    upstream: &Upstream,
    download: Download,
) -> Result<Release, Box<dyn Error>> {
    let ask = async |from| match upstream
        .ask(&shelf.module, Request::Package(name.to_owned(), from))
        .await?
    {
        Response::Package(description, piece) => Ok::<_, Box<dyn Error>>((description, piece)),
        _ => Err("a member sent an unexpected response".into()),
    };
    let (description, mut piece) = ask(0).await?;
    if !name.ends_with(&checksum(&description[..])?) {
        return Err("the checksum of its description differs from the one in Cfg".into());
    }
    let program = Arc::new(Program::decode(&description)?);
    let (spec, archive) = (&program.spec, shelf.archive(&program));
    if verified(&archive, spec).is_err() {
        // A program that runs as another user has its files below it.
        private::create_folder_with(&shelf.folder, private::TRAVERSABLE)?;
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(&archive)?;
        if let Some(url) = &spec.url {
            download(url.clone(), file.try_clone()?).await?;
        } else if let Some(path) = &spec.path {
            io::copy(&mut File::open(path).map_err(|why| format!("{path}: {why}"))?, &mut file)?;
        }
        let mut held = 0;
        while !piece.is_empty() && held < ARCHIVE_BYTES_MAX {
            file.write_all(&piece)?;
            held += piece.len();
            piece = ask(held).await?.1;
        }
        file.sync_all()?;
        verified(&archive, spec).inspect_err(|_| drop(fs::remove_file(&archive)))?;
    }
    Ok(Release { name: name.to_owned(), program })
}
