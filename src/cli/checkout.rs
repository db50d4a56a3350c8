//! The git checkout from which manifests are applied, and whether it is complete and current.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    time::{Duration, UNIX_EPOCH},
};

use kraken_client::{Client, Error};
use kraken_engine::model::{
    checkout::{self, Source},
    time::Millis,
};
use kraken_identity::fingerprint;
use kraken_manifest::folder::Bundle;
use kraken_types::view::{AppliedCommit, RepositoryView};

use crate::{
    exit::{Exit, Failure},
    terminal::{console::Console, printable::printable},
};

/// Digits of a commit that are recorded.
const COMMIT_DIGITS: usize = 12;
/// Characters of a repository's name that are recorded.
const NAME_CHARS_MAX: usize = 48;

/// The checkout that has the manifests.
pub(super) struct Checkout {
    folder: PathBuf,
    repository: String,
    source: Source,
}

fn git(folder: &Path, arguments: &[&str]) -> Option<Output> {
    let mut command = Command::new("git");
    command.args(["--no-optional-locks", "-c", "core.fsmonitor=false", "-C"]).arg(folder);
    // A hook of git sets it, and git would then take the folder for the top of the checkout.
    if env::var_os("GIT_WORK_TREE").is_none() {
        command.env_remove("GIT_DIR");
    }
    command.args(arguments).stdin(Stdio::null()).output().ok()
}

fn git_text(folder: &Path, arguments: &[&str]) -> Option<String> {
    let output = git(folder, arguments).filter(|it| it.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The last part of a URL or a path, which has no credentials.
fn repository_name(origin: &str) -> String {
    let path = origin.split(['?', '#']).next().unwrap_or_default();
    let mut parts = path.rsplit(['/', ':', '@']).map(|it| it.trim_end_matches(".git"));
    let last = parts.find(|it| !matches!(*it, "" | ".")).unwrap_or_default();
    last.replace(char::is_whitespace, "-").chars().take(NAME_CHARS_MAX).collect()
}

/// The first submodule or sparse file below a folder that is not checked out, unless it is hidden
/// or ignored.
fn first_missing(folder: &Path) -> Option<PathBuf> {
    let list = |options: &[&str]| git_text(folder, &[&["ls-files", "-z", "-t"], options].concat());
    let ignored = list(&["--cached", "--ignored", "--exclude-per-directory=.krakenignore"])?;
    let (ignored, all): (BTreeSet<&str>, _) =
        (ignored.split('\0').collect(), list(&["--recurse-submodules"])?);
    all.split('\0').filter(|it| !ignored.contains(it)).find_map(|entry| {
        // The folder itself is listed if it is a submodule that is not checked out.
        let (tag, name) =
            entry.split_once(' ').filter(|it| it.1 == "./" || !it.1.starts_with('.'))?;
        let path: PathBuf = folder.join(name).components().collect();
        // Git tracks no folders but submodules.
        let is_missing = match path.symlink_metadata() {
            Ok(found) => found.is_dir() && path.read_dir().ok()?.next().is_none(),
            Err(_) => tag == "S",
        };
        is_missing.then_some(path)
    })
}

/// Refuses a named folder, or a directory that is a source, if it is only partly checked out: what
/// is missing would count as deleted.
pub(super) fn require_complete(named: &[PathBuf], bundle: &Bundle) -> Result<(), Failure> {
    let mut folders = named.iter().filter(|it| it.is_dir()).chain(bundle.trees());
    let Some(path) = folders.find_map(|it| first_missing(it)) else { return Ok(()) };
    let words =
        format!("{} is in git but not checked out, and would count as deleted", path.display());
    Err(Failure::failed(words).hint(
        "run `git submodule update --init --recursive` or `git sparse-checkout disable`; to leave \
         it out, list it in .krakenignore, but then what was applied from it counts as deleted",
    ))
}

/// Refuses files in a checkout that git cannot read, if it could be stale: commits were applied.
pub(super) async fn require_readable(named: &[PathBuf], client: &Client) -> Result<(), Failure> {
    let is_unreadable = |path: &PathBuf| {
        path.ancestors().find(|it| it.join(".git").exists()).is_some_and(|top| {
            git(top, &["rev-parse"])
                .is_none_or(|it| String::from_utf8_lossy(&it.stderr).contains("safe.directory"))
        })
    };
    let Some(path) = named.iter().filter_map(|it| it.canonicalize().ok()).find(is_unreadable)
    else {
        return Ok(());
    };
    if client.repositories().await?.items.is_empty() {
        return Ok(());
    }
    let why = format!(
        "cannot tell whether {} is stale: git is not installed, or the checkout belongs to another \
         user",
        path.display()
    );
    Err(Failure::new(Exit::Refused, why).hint(
        "nothing was changed; install git, see safe.directory in `git help config`, or add \
         --allow-stale to apply it as it is",
    ))
}

impl Checkout {
    /// That of the first file or folder that git tracks, if there is one and git is installed.
    pub(super) fn of(named: &[PathBuf], bundle: &Bundle, console: &Console) -> Option<Self> {
        let files = named.iter().filter(|it| it.as_os_str() != "-");
        files.filter_map(|it| it.canonicalize().ok()).find_map(|it| Self::at(&it, bundle, console))
    }

    fn at(path: &Path, bundle: &Bundle, console: &Console) -> Option<Self> {
        let folder = if path.is_dir() { path } else { path.parent()? };
        let tracked = git(folder, &["--literal-pathspecs", "ls-files", "--", path.to_str()?])?;
        if String::from_utf8_lossy(&tracked.stderr).contains("safe.directory") {
            console.warning_printer()(
                "the commit is not recorded: the checkout belongs to another user; see \
                 safe.directory in `git help config`",
            );
        }
        (!tracked.stdout.is_empty()).then_some(())?;
        let head = git_text(folder, &["log", "-1", "--no-show-signature", "--format=%H %ct"])?;
        let (id, seconds) = head.split_once(' ')?;
        let committed = Millis::new(u64::from(seconds.parse::<u32>().ok()?) * 1_000);
        let remotes = git_text(folder, &["remote"])?;
        let remote = remotes.lines().find(|it| *it == "origin").or(remotes.lines().next());
        let url = |name| git_text(folder, &["config", "--get", &format!("remote.{name}.url")]);
        let shared = ["rev-parse", "--path-format=absolute", "--git-common-dir"];
        let origin = remote.and_then(url).or_else(|| git_text(folder, &shared))?;
        let changes = |scope: &[&str]| {
            git_text(folder, &[&["--literal-pathspecs", "status", "--porcelain"], scope].concat())
        };
        // A manifest may take its sources from anywhere in the checkout.
        let is_inside = |it: &PathBuf| it.canonicalize().is_ok_and(|it| it.starts_with(path));
        let is_modified = !changes(&["--", path.to_str()?])?.is_empty()
            || !bundle.paths().all(is_inside) && !changes(&["--untracked-files=no"])?.is_empty();
        let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let place = host + &git_text(folder, &["rev-parse", "--show-toplevel"])?;
        let source = Source {
            commit: id.get(..COMMIT_DIGITS)?.to_owned(),
            committed,
            is_partial: !path.is_dir(),
            modified_in: is_modified.then(|| fingerprint(place.as_bytes()).short()),
        };
        Some(Self { folder: folder.to_owned(), repository: repository_name(&origin), source })
    }

    /// The note of a write: `git site@1a2b3c4d5e6f of 2027-01-04T08:15:00Z`, then the user's text.
    pub(super) fn note(&self, typed: Option<&str>) -> String {
        let Source { commit, committed, is_partial, modified_in } = &self.source;
        let time = UNIX_EPOCH + Duration::from_millis(committed.get());
        let time = humantime::format_rfc3339_seconds(time);
        let partial = if *is_partial { " in part" } else { "" };
        let modified = modified_in
            .as_ref()
            .map_or_default(|id| format!(" with uncommitted changes in checkout {id}"));
        let typed = typed.map_or_default(|it| format!(": {it}"));
        format!("git {}@{commit} of {time}{partial}{modified}{typed}", self.repository)
    }

    /// The checkout for a write that follows this version of the repository's record, or any.
    pub(super) fn for_write(&self, follows: Option<u64>) -> checkout::Checkout {
        let (repository, source) = (self.repository.clone(), self.source.clone());
        checkout::Checkout { repository, source, follows }
    }

    /// Whether HEAD contains a commit; `None` if the checkout cannot tell.
    fn contains(&self, id: &str) -> Option<bool> {
        let is_ancestor = git(&self.folder, &["merge-base", "--is-ancestor", "--", id, "HEAD"])?;
        let is_shallow = git_text(&self.folder, &["rev-parse", "--is-shallow-repository"])?;
        match (is_ancestor.status.code()?, is_shallow.as_str()) {
            (0, _) => Some(true),
            // It is on another branch, or has not been fetched.
            (_, "false") => Some(false),
            _ => None,
        }
    }

    /// Warns if the checkout is stale, for a plan.
    pub(super) async fn warn_if_stale(&self, client: &Client, console: &Console) {
        if let Some(why) = self.record(client).await.ok().and_then(|it| self.staleness(&it)) {
            console.warning_printer()(&format!("{why}, so run `git pull` first"));
        }
    }

    /// Refuses a stale checkout. Returns the version of the record that it was compared with.
    pub(super) async fn require_current(&self, client: &Client) -> Result<u64, Failure> {
        let record = self.record(client).await?;
        let Some(why) = self.staleness(&record) else { return Ok(record.version) };
        Err(Failure::new(Exit::Refused, why).hint(
            "nothing was changed; run `git pull` first, once its author has pushed that change, or \
             add --allow-stale to apply the checkout as it is",
        ))
    }

    async fn record(&self, client: &Client) -> Result<RepositoryView, Error> {
        let (all, name) = (client.repositories().await?.items, self.repository.to_lowercase());
        Ok(all.into_iter().find(|it| it.name == name).unwrap_or_default())
    }

    /// Says what the checkout lacks of the applied commits, if anything.
    fn staleness(&self, record: &RepositoryView) -> Option<String> {
        record.applies.iter().find_map(|applied| {
            Some(format!(
                "this checkout does not contain {}, which {} applied at {}; applying it may undo \
                 that change",
                self.lacks(applied)?,
                printable(&applied.author),
                applied.time
            ))
        })
    }

    fn lacks(&self, applied: &AppliedCommit) -> Option<String> {
        let (id, own) = (&applied.commit, &self.source);
        let has_other_changes =
            applied.modified_in.is_some() && applied.modified_in != own.modified_in;
        if has_other_changes && *id == own.commit {
            return Some(format!("the uncommitted changes to commit {id}"));
        }
        let is_contained = self.contains(id).unwrap_or(applied.committed_ms <= own.committed.get());
        (!is_contained).then(|| format!("commit {id}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_address_of_a_repository_gives_its_name_without_credentials() {
        for origin in [
            "git@example.org:ops/site.git",
            "git@example.org:site",
            "https://ci:secret@example.org/ops/site.git/",
            "https://example.org/ops/site?token=a/b",
            "/srv/git/site/.",
            "/srv/git/site/.git",
        ] {
            assert_eq!(repository_name(origin), "site", "{origin}");
        }
    }
}
