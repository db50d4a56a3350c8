//! The files that a `.krakenignore` leaves out of a site. It has the syntax of `.gitignore`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use ignore::gitignore::Gitignore;

use super::unreadable;

pub(super) const IGNORE_FILE: &str = ".krakenignore";

/// The rules of the folders that have been met.
#[derive(Default)]
pub(super) struct Ignored {
    rules: BTreeMap<PathBuf, Gitignore>,
    error: Option<String>,
}

impl Ignored {
    /// Whether the nearest rule in the folders above an entry leaves it out.
    pub(super) fn contains(&mut self, path: &Path) -> bool {
        let folder = path.parent().and_then(|it| it.canonicalize().ok());
        let Some((folder, name)) = folder.zip(path.file_name()) else { return false };
        let (entry, is_folder) = (folder.join(name), path.is_dir());
        for above in folder.ancestors() {
            let rules = self.rules.entry(above.to_owned()).or_insert_with(|| {
                let file = above.join(IGNORE_FILE);
                let (rules, error) = Gitignore::new(&file);
                self.error = self.error.take().or(error.map(|it| unreadable(&file, it)));
                rules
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
