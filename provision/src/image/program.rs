//! Programs as images need them: without what no machine loads, and with their libraries.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Error, Result};
pub(super) use kraken_engine::model::elf::{interpreter, loaded};

/// The libraries that the loader finds for a program, and the loader.
pub(crate) fn libraries(path: &Path, program: &[u8]) -> Result<BTreeSet<PathBuf>> {
    let Some(loader) = interpreter(program) else { return Ok(BTreeSet::new()) };
    let listed = Command::new(loader).arg("--list").arg(path).output();
    let listed = listed.with_context(|| format!("cannot run {loader}"))?;
    if !listed.status.success() {
        let words = String::from_utf8_lossy(&listed.stderr).trim().to_owned();
        return Err(Error::msg(words).context(loader.to_owned()));
    }
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    let paths = listed.split_whitespace().filter(|word| word.starts_with('/'));
    Ok(paths.chain([loader]).map(PathBuf::from).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_very_program_is_cut_to_what_is_loaded_and_names_its_libraries() {
        let path = std::env::current_exe().unwrap();
        let program = std::fs::read(&path).unwrap();
        let loaded = loaded(&program);
        assert!(loaded.len() < program.len() && loaded.starts_with(b"\x7fELF"));
        let Some(loader) = interpreter(loaded) else { return };
        let libraries = libraries(&path, &program).unwrap();
        assert!(libraries.contains(Path::new(loader)), "{libraries:?}");
        assert!(libraries.iter().all(|library| library.exists()), "{libraries:?}");
        for cut in [0, 5, 40, 60, 100] {
            assert_eq!(
                kraken_engine::model::elf::loaded(&program[..cut]),
                &program[..cut],
                "{cut}"
            );
        }
    }
}
