//! Refuses root file systems for another processor: machines run this very program as their agent.

use std::{
    env::consts::ARCH,
    io::{self, Read},
    path::Path,
};

use anyhow::{Result, ensure};

/// The programs that show the architecture of a file system. The first ELF file among them counts.
const PROGRAMS: [&str; 3] = ["bin/sh", "usr/bin/env", "sbin/init"];

/// Each architecture as OCI, Rust and the `e_machine` field of ELF name it.
const KNOWN: [(&str, &str, [u8; 2]); 7] = [
    ("amd64", "x86_64", [62, 0]),
    ("386", "x86", [3, 0]),
    ("arm64", "aarch64", [183, 0]),
    ("arm", "arm", [40, 0]),
    ("ppc64le", "powerpc64", [21, 0]),
    ("riscv64", "riscv64", [243, 0]),
    ("s390x", "s390x", [0, 22]),
];

/// The OCI name of this program's architecture.
pub(super) fn native() -> &'static str {
    KNOWN.iter().find(|(_, rust, _)| *rust == ARCH).map_or(ARCH, |(name, ..)| name)
}

/// The architecture of a file, if it is an ELF file of a known one.
pub(super) fn of_file(file: impl Read) -> io::Result<Option<&'static str>> {
    let mut head = Vec::new();
    file.take(20).read_to_end(&mut head)?;
    let known = KNOWN.iter().find(|(.., machine)| head.get(18..) == Some(machine));
    Ok(known.filter(|_| head.starts_with(b"\x7fELF")).map(|(name, ..)| *name))
}

/// Fails unless machines can run programs of this architecture.
pub(super) fn check(what: &str, found: &str) -> Result<()> {
    let native = native();
    ensure!(
        [native, ARCH].contains(&found)
            || matches!((native, found), ("amd64", "386") | ("arm64", "arm")),
        "{what} is for {found}, but the agent is for {native}; use an image for linux/{native}"
    );
    Ok(())
}

/// Checks a file system. `of_path` gives the architecture of a program in it.
pub(super) fn check_programs(of_path: impl Fn(&Path) -> Option<&'static str>) -> Result<()> {
    let first = PROGRAMS.iter().find_map(|path| Some((path, of_path(Path::new(path))?)));
    first.map_or(Ok(()), |(path, found)| check(&format!("/{path}"), found))
}
