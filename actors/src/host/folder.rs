//! The folder of a module, and who may enter it.

use std::{io, path::Path};

use kraken_engine::model::program::HOST_MODULE;
use kraken_os::private::{CLOSED, TRAVERSABLE, create_folder_with};

/// The modules below whose folders other users have something: declared files, the working folders
/// of services and tasks, and the files of programs.
const SHARING: [&str; 4] = ["file", "service", "tasks", HOST_MODULE];

/// The mode of a module's folder.
pub fn folder_mode(module: &str) -> u32 {
    if SHARING.contains(&module) { TRAVERSABLE } else { CLOSED }
}

/// Creates the folder of a module, which has its name, and the one that holds those of all.
pub fn create_folder(folder: &Path) -> io::Result<()> {
    folder.parent().map_or(Ok(()), |it| create_folder_with(it, TRAVERSABLE))?;
    let module = folder.file_name().unwrap_or_default().to_string_lossy();
    create_folder_with(folder, folder_mode(&module))
}
