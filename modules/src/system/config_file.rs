//! Reads and replaces small configuration files. Everything here blocks.

use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use kraken_os::{atomic_file, private};
use serde::de::DeserializeOwned;

/// The content of a file; `None` if there is none.
pub(super) fn read(path: impl AsRef<Path>) -> Result<Option<Vec<u8>>, String> {
    match fs::read(&path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}", path.as_ref().display())),
    }
}

/// The content as a string, not to be written back; empty if there is no file.
pub(super) fn text(path: impl AsRef<Path>) -> Result<String, String> {
    Ok(String::from_utf8_lossy(&read(path)?.unwrap_or_default()).into_owned())
}

/// A record in JSON; `None` if there is none, or nothing can be recovered from it.
pub(super) fn json<T: DeserializeOwned>(path: impl AsRef<Path>) -> Result<Option<T>, String> {
    Ok(read(path)?.and_then(|it| serde_json::from_slice(&it).ok()))
}

/// The paths in a directory; none if it does not exist.
pub(super) fn list(folder: impl AsRef<Path>) -> Result<Vec<PathBuf>, String> {
    match fs::read_dir(&folder).and_then(|all| all.map(|it| Ok(it?.path())).collect()) {
        Ok(paths) => Ok(paths),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(format!("cannot read {}: {error}", folder.as_ref().display())),
    }
}

/// Says so if a file does not have this content. `None` stands for no file.
pub(super) fn drift(path: &str, content: Option<&str>) -> Result<Option<String>, String> {
    Ok((read(path)?.as_deref() != content.map(str::as_bytes)).then(|| format!("{path} differs")))
}

/// Gives a file this content, or removes it. An existing file keeps its mode, and a new one is
/// private in a private folder, such as that of a module.
pub(super) fn write(
    path: impl AsRef<Path>,
    content: Option<impl AsRef<[u8]>>,
) -> Result<(), String> {
    let (path, content) = (path.as_ref(), content.as_ref().map(AsRef::as_ref));
    if read(path)?.as_deref() == content {
        return Ok(());
    }
    let replace = |bytes| {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let folder = path.parent().and_then(|it| it.metadata().ok());
        let is_closed = folder.is_some_and(|it| it.mode() & 0o777 == private::CLOSED);
        let mode = fs::metadata(path).map_or(if is_closed { 0o600 } else { 0o644 }, |it| it.mode());
        atomic_file::replace(
            &path.canonicalize().unwrap_or_else(|_| path.into()),
            bytes,
            mode,
            |_| Ok(()),
        )
    };
    let written = content.map_or_else(|| fs::remove_file(path), replace);
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}
