//! The files that a `.krakenignore` leaves out of a site. It has the syntax of `.gitignore`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use ignore::gitignore::{Gitignore, GitignoreBuilder};

use super::{read_text, unreadable};

pub(super) const IGNORE_FILE: &str = ".krakenignore";

/// The rules of the folders that have been met.
#[derive(Default)]
pub(super) struct Ignored {
    rules: BTreeMap<PathBuf, Gitignore>,
    error: Option<String>,
}

fn read_rules(folder: &Path) -> Result<Gitignore, String> {
    let (file, mut rules) = (folder.join(IGNORE_FILE), GitignoreBuilder::new(folder));
    let text = if file.symlink_metadata().is_ok() { read_text(&file)? } else { String::new() };
    for (number, line) in (1..).zip(text.lines()) {
        let invalid = |error| unreadable(&file, format_args!("line {number}: {error}"));
        rules.add_line(None, line).map_err(invalid)?;
    }
    rules.build().map_err(|error| unreadable(&file, error))
}

impl Ignored {
    /// Whether the nearest rule in the folders above an entry leaves it out.
    pub(super) fn contains(&mut self, path: &Path) -> bool {
        let folder = path.parent().and_then(|it| it.canonicalize().ok());
        let Some((folder, name)) = folder.zip(path.file_name()) else { return false };
        let (entry, is_folder) = (folder.join(name), path.is_dir());
        for above in folder.ancestors() {
            let rules = self.rules.entry(above.to_owned()).or_insert_with(|| {
                read_rules(above).unwrap_or_else(|error| {
                    self.error.get_or_insert(error);
                    Gitignore::empty()
                })
            });
            let found = rules.matched(&entry, is_folder);
            if !found.is_none() {
                return found.is_ignore();
            }
        }
        false
    }

    /// Fails if a rule could not be read, as what it names would otherwise be deployed.
    pub(super) fn finish(self) -> Result<(), String> {
        self.error.map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_hold_as_windows_saves_them() {
        let text = "\u{feff}*.pem\r\n";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            let (folder, mut ignored) = (tempfile::tempdir().unwrap(), Ignored::default());
            std::fs::write(folder.path().join(IGNORE_FILE), bytes).unwrap();
            assert!(ignored.contains(&folder.path().join("key.pem")));
            assert!(!ignored.contains(&folder.path().join("site.yaml")));
            ignored.finish().unwrap();
        }
    }
}
