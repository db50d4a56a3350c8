//! Checks that a program could be executed, without executing it. The shim does this as the
//! service's user, so the kernel accounts for groups, ACLs and `noexec` mounts.

use std::{
    env,
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use kraken_engine::model::elf;
use rustix::fs::{Access, access};

/// How much of a program is read to find its interpreter.
const HEAD_BYTES: u64 = 64 << 10;
/// The longest chain of interpreters that is followed.
const INTERPRETERS_MAX: usize = 8;

/// Why a program cannot be executed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot enter the folder {0:?}: {1}")]
    Folder(PathBuf, io::Error),
    #[error("{0:?} was not found in {1}")]
    NotFound(String, String),
    #[error("cannot execute {0:?}: {1}")]
    Denied(PathBuf, io::Error),
    #[error("{0:?} needs an interpreter: {1}")]
    Interpreter(PathBuf, Box<Error>),
    #[error("too many levels of interpreters")]
    Loop,
}

/// Enters `folder` and checks each program. `search` is the value of `PATH`.
pub(super) fn check(programs: &[String], folder: &Path, search: &str) -> Result<(), Error> {
    env::set_current_dir(folder).map_err(|error| Error::Folder(folder.to_owned(), error))?;
    programs.iter().try_for_each(|name| locate(name, search).map(drop))
}

/// The file of a program that could be executed.
pub(crate) fn locate(name: &str, search: &str) -> Result<PathBuf, Error> {
    let path = find(name, search)?;
    check_file(&path, search, 0).map(|()| path)
}

fn find(name: &str, search: &str) -> Result<PathBuf, Error> {
    if name.contains('/') {
        return Ok(name.into());
    }
    env::split_paths(search)
        .map(|folder| folder.join(name))
        .find(|path| check_access(path).is_ok())
        .ok_or_else(|| Error::NotFound(name.to_owned(), search.to_owned()))
}

fn check_access(path: &Path) -> io::Result<()> {
    access(path, Access::EXEC_OK)?;
    if path.is_file() { Ok(()) } else { Err(io::Error::other("not a regular file")) }
}

fn check_file(path: &Path, search: &str, depth: usize) -> Result<(), Error> {
    if depth > INTERPRETERS_MAX {
        return Err(Error::Loop);
    }
    check_access(path).map_err(|error| Error::Denied(path.to_owned(), error))?;
    let mut head = Vec::new();
    // A binary may be executable without being readable.
    drop(File::open(path).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head)));
    let loader = || elf::interpreter(&head).map(|loader| (loader, None));
    let Some((interpreter, command)) = shebang(&head).or_else(loader) else { return Ok(()) };
    let next = |path: &Path| check_file(path, search, depth + 1);
    next(Path::new(interpreter))
        .and_then(|()| command.map_or(Ok(()), |name| next(&find(name, search)?)))
        .map_err(|error| Error::Interpreter(path.to_owned(), Box::new(error)))
}

/// The interpreter of a script and, if that is env(1), the command that it looks up.
fn shebang(head: &[u8]) -> Option<(&str, Option<&str>)> {
    let line = head.strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?;
    // The kernel treats a carriage return as part of the name.
    let mut words = str::from_utf8(line).ok()?.split([' ', '\t']).filter(|word| !word.is_empty());
    let interpreter = words.next()?;
    let is_name = |word: &&str| !word.starts_with('-') && !word.contains(['=', '$', '"', '\'']);
    let command = words.find(|word| *word != "-S").filter(is_name);
    Some((interpreter, command.filter(|_| interpreter.ends_with("/env"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_of_a_script_names_its_interpreter() {
        for (script, expected) in [
            ("echo", None),
            ("#!\n", None),
            ("#! /bin/awk run\n", Some(("/bin/awk", None))),
            ("#!/bin/sh\r\n", Some(("/bin/sh\r", None))),
            ("#!/bin/env perl\n", Some(("/bin/env", Some("perl")))),
            ("#!/bin/env -S perl -w\n", Some(("/bin/env", Some("perl")))),
            ("#!/bin/env -S PATH=/opt perl\n", Some(("/bin/env", None))),
        ] {
            assert_eq!(shebang(script.as_bytes()), expected, "{script:?}");
        }
    }
}
