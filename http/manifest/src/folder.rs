//! Reads manifests from local files and folders into the body of one request. Only clients do so.

mod ignored;
mod sources;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    fmt, fs,
    path::{Path, PathBuf},
};

use kraken_engine::model::command::PROPOSAL_BYTES_MAX;
use kraken_os::text;
use kraken_types::{
    blob::Blob,
    problem::{FAULTS_MAX, Fault},
};
use walkdir::WalkDir;

use self::{
    ignored::Ignored,
    sources::{BUNDLE_BYTES_MAX, Contents, INLINE_BYTES_MAX, Reference},
};

/// Most entries of one folder, with all below it.
const FOLDER_ENTRIES_MAX: usize = 100_000;
/// The sizes above which sources become blobs, tried in turn until a site fits one write. With
/// fixed steps, an edit of one source seldom changes how the others are stored.
const INLINE_STEPS: [u64; 5] = [INLINE_BYTES_MAX, 512 << 10, 64 << 10, 4 << 10, 128];
/// The manifest of a module program. The other files of its folder belong to the program.
const MODULE_FILE: &str = "module.yaml";

/// A file of manifests.
#[derive(Debug)]
pub struct ManifestFile {
    /// Where it is. Its sources are relative to this.
    pub path: PathBuf,
    /// Its content.
    pub text: String,
}

fn unreadable(path: &Path, error: impl fmt::Display) -> String {
    format!("cannot read {}: {error}", path.display())
}

/// The YAML and JSON files in and below a folder, in order of path. Hidden and ignored files, and
/// those that a manifest uses as sources, are left out.
pub fn find_manifests(folder: &Path) -> Result<Vec<ManifestFile>, String> {
    let walk = WalkDir::new(folder).follow_links(true).sort_by_file_name().into_iter();
    let is_hidden =
        |path: &Path| path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
    let is_of_program =
        |path: &Path| !path.ends_with(MODULE_FILE) && path.with_file_name(MODULE_FILE).is_file();
    let mut ignored = Ignored::default();
    let walk = walk.filter_entry(|it| {
        let is_own = it.depth() == 1 || !is_of_program(it.path());
        it.depth() == 0 || !is_hidden(it.path()) && is_own && !ignored.contains(it.path())
    });
    let mut found = Vec::new();
    for (count, entry) in walk.enumerate() {
        match entry {
            _ if count > FOLDER_ENTRIES_MAX => {
                return Err(unreadable(
                    folder,
                    format!("it has over {FOLDER_ENTRIES_MAX} entries"),
                ));
            }
            Ok(entry) if entry.file_type().is_file() && is_manifest(entry.path()) => {
                found.push((entry.path().to_owned(), read_text(entry.path())));
            }
            // An editor's lock is a hidden link to nothing.
            Err(error) if !error.path().is_some_and(is_hidden) => {
                found.push((error.path().unwrap_or(folder).to_owned(), Err(error.to_string())));
            }
            Ok(_) | Err(_) => {}
        }
    }
    ignored.finish()?;
    let references = found.iter().flat_map(|(path, text)| {
        Reference::all(path, text.as_deref().unwrap_or_default())
            .into_iter()
            .map(move |it| (path, it))
    });
    let mut sources = BTreeSet::new();
    for (path, reference) in references {
        let Ok(source) = reference.local.canonicalize() else { continue };
        if path.canonicalize().is_ok_and(|it| it.starts_with(&source)) {
            return Err(format!(
                "{}: a source contains its own manifest; give it a folder of its own",
                path.display()
            ));
        }
        sources.insert(source);
    }
    found.retain(|(path, _)| {
        !path.ancestors().flat_map(Path::canonicalize).any(|it| sources.contains(&it))
    });
    if found.is_empty() {
        return Err(format!("{} has no manifests (.yaml, .yml or .json)", folder.display()));
    }
    // A failed export or a full disk leaves such a file, and its objects would be pruned.
    if let Some((path, _)) = found.iter().find(|it| it.1.as_ref().is_ok_and(String::is_empty)) {
        return Err(format!("{} is empty; restore it or delete it", path.display()));
    }
    found.into_iter().map(|(path, text)| Ok(ManifestFile { path, text: text? })).collect()
}

/// Whether a file has the extension of a manifest.
pub(crate) fn is_manifest(path: &Path) -> bool {
    path.extension()
        .is_some_and(|it| ["yaml", "yml", "json"].iter().any(|end| it.eq_ignore_ascii_case(end)))
}

fn read_text(path: &Path) -> Result<String, String> {
    text::read(&fs::read(path).map_err(|it| unreadable(path, it))?)
        .map_err(|it| unreadable(path, it))
}

/// Several files as one stream of YAML documents, with the content of their sources.
#[derive(Debug, Default)]
pub struct Bundle {
    /// The stream.
    pub text: String,
    /// Probable mistakes in the sources.
    pub warnings: Vec<String>,
    /// For each file: the number of lines before it, its own number of lines, and its path.
    files: Vec<(u64, u64, PathBuf)>,
    lines: u64,
    contents: Contents,
    sources: BTreeSet<PathBuf>,
    /// The size of the largest document that was made for a source.
    largest: usize,
}

fn count_lines(text: &str) -> u64 {
    (text.matches(['\r', '\n']).count() - text.matches("\r\n").count()) as u64
}

impl Bundle {
    /// Joins files. If all their sources do not fit one write, the larger ones become blobs.
    /// `in_parts` says that the caller can split the stream into several writes.
    pub fn of(files: &[ManifestFile], in_parts: bool) -> Result<Self, String> {
        let mut bundle = Self::default();
        for inline_max in INLINE_STEPS {
            let contents = Contents { inline_max, inlined: 0, blobs: bundle.contents.blobs };
            bundle = Self { contents, ..Self::default() };
            files.iter().try_for_each(|file| bundle.add(file))?;
            let can_split = in_parts
                && bundle.contents.blobs.is_empty()
                && bundle.largest <= PROPOSAL_BYTES_MAX;
            if !bundle.is_cut() && (can_split || bundle.text.len() <= PROPOSAL_BYTES_MAX) {
                break;
            }
        }
        if bundle.is_cut() {
            return Err(format!("the sources exceed the {PROPOSAL_BYTES_MAX} bytes of one write"));
        }
        Ok(bundle)
    }

    /// The local files that the stream names as blobs, which must be uploaded before it is applied.
    pub fn blobs(&self) -> impl Iterator<Item = (&PathBuf, &Blob)> {
        self.contents.blobs.iter()
    }

    /// The local directories that are sources.
    pub fn trees(&self) -> impl Iterator<Item = &PathBuf> {
        self.sources.iter().filter(|it| it.is_dir())
    }

    /// The manifests and their sources.
    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.files.iter().map(|it| &it.2).chain(&self.sources)
    }

    /// Whether sources were left out, to bound the memory.
    fn is_cut(&self) -> bool {
        self.largest > 0 && self.text.len() > BUNDLE_BYTES_MAX
            || self.contents.inlined > BUNDLE_BYTES_MAX as u64
    }

    /// Appends a file. The content of each source follows as another document about its object.
    fn add(&mut self, file: &ManifestFile) -> Result<(), String> {
        let start = self.append(&file.text);
        self.files.push((start, count_lines(&file.text) + 1, file.path.clone()));
        for reference in Reference::all(&file.path, &file.text) {
            let document =
                reference.resolve(&mut self.contents, &mut self.warnings).map_err(|why| {
                    format!("{}, line {}: {why}", file.path.display(), reference.line)
                })?;
            self.append(&document);
            self.sources.insert(reference.local);
            self.largest = self.largest.max(document.len());
            if self.is_cut() {
                break;
            }
        }
        Ok(())
    }

    /// Returns the number of lines before the text.
    fn append(&mut self, text: &str) -> u64 {
        let end = match self.text.chars().last() {
            None => "",
            Some('\n' | '\r') => "...\n",
            Some(_) => "\n...\n",
        };
        self.text.extend([end, text]);
        let start = self.lines + count_lines(end);
        self.lines = start + count_lines(text);
        start
    }

    /// The file and its line for a line of the stream.
    fn locate(&self, line: u64) -> Option<(&Path, Option<u64>)> {
        let (start, count, path) = self.files.iter().rfind(|file| file.0 < line)?;
        Some((path, Some(line - start).filter(|line| line <= count)))
    }

    /// Formats faults of the stream, each with its file.
    pub fn describe(&self, faults: &[Fault]) -> String {
        let describe = |fault: &Fault| {
            let Some((path, line)) = fault.line.and_then(|line| self.locate(line)) else {
                return Fault { document: None, ..fault.clone() }.to_string();
            };
            // The second place of an object that is declared twice.
            let other = fault.why.rsplit_once(" in line ").and_then(|(text, line)| {
                let (path, line) = self.locate(line.parse().ok()?)?;
                Some(format!("{text} in {}, line {}", path.display(), line?))
            });
            let why = other.unwrap_or_else(|| fault.why.clone());
            format!(
                "{}, {}",
                path.display(),
                Fault {
                    document: None,
                    line,
                    column: line.and(fault.column),
                    why,
                    ..fault.clone()
                }
            )
        };
        faults.iter().take(FAULTS_MAX).map(describe).collect::<Vec<_>>().join("; ")
    }
}
