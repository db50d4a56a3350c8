//! The git commit from which manifests are applied, as it is recorded in the note of a write.

use std::{
    collections::BTreeSet,
    env, fmt, fs,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    time::{Duration, UNIX_EPOCH},
};

use kraken_client::{Client, Error};
use kraken_identity::fingerprint;
use kraken_manifest::folder::Bundle;
use kraken_types::view::RevisionItem;

use crate::{
    exit::{Exit, Failure},
    terminal::{console::Console, printable::printable},
};

/// How many of the latest writes are searched for a commit.
const WRITES_SEARCHED: usize = 1_000;
/// Most commits that a checkout is compared with.
const COMMITS_CHECKED: usize = 8;
/// Digits of a commit that are recorded.
const COMMIT_DIGITS: usize = 12;
/// Characters of a repository's name that are recorded.
const NAME_CHARS_MAX: usize = 48;

/// What a note says after the commit if a file was named, and not a folder.
const PARTIAL: &str = " in part";
/// The same if the checkout differed from the commit.
const MODIFIED: &str = " with uncommitted changes";

/// A commit, written as `git site@1a2b3c4d5e6f of 2027-01-04T08:15:00Z`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Commit {
    repository: String,
    id: String,
    /// In UTC, so that times compare as strings.
    time: String,
}

impl fmt::Display for Commit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "git {}@{} of {}", self.repository, self.id, self.time)
    }
}

impl Commit {
    /// The commit at the start of a note. Anyone who may write can choose a note, so only
    /// hexadecimal digits are passed on to git.
    fn read(note: &str) -> Option<Self> {
        let (repository, rest) = note.strip_prefix("git ")?.split_once('@')?;
        let (id, rest) = rest.split_once(" of ")?;
        let time = rest.get(..20).filter(|it| humantime::parse_rfc3339(it).is_ok())?;
        let is_id = id.len() == COMMIT_DIGITS && id.bytes().all(|it| it.is_ascii_hexdigit());
        is_id.then(|| Self { repository: repository.into(), id: id.into(), time: time.into() })
    }
}

/// The checkout that has the manifests.
pub(super) struct Checkout {
    folder: PathBuf,
    head: Commit,
    /// Tells its uncommitted changes from those of other checkouts.
    id: String,
    is_modified: bool,
    /// Whether only single files of it are applied.
    is_partial: bool,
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
    let writes = client.revisions(WRITES_SEARCHED).await?;
    if !writes.items.iter().any(|it| it.note.as_deref().and_then(Commit::read).is_some()) {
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

/// The note of a write without what the user has written.
fn marks(write: &RevisionItem) -> &str {
    write.note.iter().find_map(|it| it.split(": ").next()).unwrap_or_default()
}

impl Checkout {
    /// That of the first file or folder that git tracks, if there is one and git is installed.
    pub(super) fn of(named: &[PathBuf], console: &Console) -> Option<Self> {
        let files = named.iter().filter(|it| it.as_os_str() != "-");
        files.filter_map(|it| it.canonicalize().ok()).find_map(|it| Self::at(&it, console))
    }

    fn at(path: &Path, console: &Console) -> Option<Self> {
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
        let time = UNIX_EPOCH + Duration::from_secs(seconds.parse::<u32>().ok()?.into());
        let remotes = git_text(folder, &["remote"])?;
        let remote = remotes.lines().find(|it| *it == "origin").or(remotes.lines().next());
        let url = |name| git_text(folder, &["config", "--get", &format!("remote.{name}.url")]);
        let shared = ["rev-parse", "--path-format=absolute", "--git-common-dir"];
        let origin = remote.and_then(url).or_else(|| git_text(folder, &shared))?;
        let head = Commit {
            repository: repository_name(&origin),
            id: id.get(..COMMIT_DIGITS)?.to_owned(),
            time: humantime::format_rfc3339_seconds(time).to_string(),
        };
        // A manifest may take its sources from anywhere in the checkout.
        let changes =
            |scope: &[&str]| git_text(folder, &[&["status", "--porcelain"], scope].concat());
        let is_modified = !changes(&["--untracked-files=no"])?.is_empty()
            || path.is_dir() && !changes(&["--", "."])?.is_empty();
        let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let place = host + &git_text(folder, &["rev-parse", "--show-toplevel"])?;
        let id = fingerprint(place.as_bytes()).short();
        Some(Self { folder: folder.to_owned(), head, id, is_modified, is_partial: !path.is_dir() })
    }

    /// The note of a write: the commit, then what the user has written.
    pub(super) fn note(&self, typed: Option<&str>) -> String {
        let partial = if self.is_partial { PARTIAL } else { "" };
        let modified = if self.is_modified { self.own_changes() } else { String::new() };
        let typed = typed.map_or_default(|it| format!(": {it}"));
        format!("{}{partial}{modified}{typed}", self.head)
    }

    fn own_changes(&self) -> String {
        format!("{MODIFIED} in checkout {}", self.id)
    }

    /// Whether HEAD contains a commit; `None` if the checkout cannot tell.
    fn contains(&self, id: &str) -> Option<bool> {
        let is_ancestor = git(&self.folder, &["merge-base", "--is-ancestor", id, "HEAD"])?;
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
        if let Some(why) = self.applies(client).await.ok().and_then(|it| self.lacks_commit(&it)) {
            console.warning_printer()(&format!("{why}, so run `git pull` first"));
        }
    }

    /// Refuses a stale checkout.
    pub(super) async fn require_current(&self, client: &Client) -> Result<(), Failure> {
        let Some(why) = self.lacks_commit(&self.applies(client).await?) else { return Ok(()) };
        Err(Failure::new(Exit::Refused, why).hint(
            "nothing was changed; run `git pull` first, or add --allow-stale to apply it as it is",
        ))
    }

    /// Records the commit of an apply that has changed nothing, unless the history ends with it.
    /// Such a commit may hold what was set by hand, which older checkouts must not undo.
    pub(super) async fn record(&self, typed: Option<&str>, client: &Client) -> Result<(), Error> {
        let is_head = |(write, commit): &(RevisionItem, Commit)| {
            commit.id == self.head.id && !marks(write).contains(MODIFIED)
        };
        if !self.is_modified && !self.applies(client).await?.first().is_some_and(is_head) {
            client.txn(&serde_json::json!({ "note": self.note(typed) })).await?;
        }
        Ok(())
    }

    /// The writes that came from this repository, the latest first.
    async fn applies(&self, client: &Client) -> Result<Vec<(RevisionItem, Commit)>, Error> {
        let writes = client.revisions(WRITES_SEARCHED).await?.items.into_iter();
        let commits = writes.filter_map(|it| {
            let commit = Commit::read(it.note.as_ref()?)?;
            commit.repository.eq_ignore_ascii_case(&self.head.repository).then_some((it, commit))
        });
        Ok(commits.collect())
    }

    /// Says so if the checkout lacks the commit from which a folder of its repository was last
    /// applied, or one from which a file was applied since.
    fn lacks_commit(&self, applies: &[(RevisionItem, Commit)]) -> Option<String> {
        let mut seen = BTreeSet::new();
        for (write, applied) in applies {
            let marks = marks(write);
            if seen.insert(applied.id.clone())
                && let Some(lacking) = self.lacks(applied, marks)
            {
                return Some(format!(
                    "this checkout does not contain {lacking}, which {} applied in revision {}; \
                     applying it may undo that change",
                    printable(&write.author),
                    write.revision
                ));
            }
            if !marks.contains(PARTIAL) || seen.len() == COMMITS_CHECKED {
                break;
            }
        }
        None
    }

    /// What the checkout lacks of an applied commit, in words.
    fn lacks(&self, applied: &Commit, marks: &str) -> Option<String> {
        let are_own = self.is_modified && marks.contains(&self.own_changes());
        if marks.contains(MODIFIED) && !are_own && applied.id == self.head.id {
            return Some(format!("the uncommitted changes to commit {}", applied.id));
        }
        let is_contained = self.contains(&applied.id).unwrap_or(applied.time <= self.head.time);
        (!is_contained).then(|| format!("commit {}", applied.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_read_back_and_no_other_text_is_taken_for_a_commit() {
        let (id, time) = ("1a2b3c4d5e6f".to_owned(), "2027-01-04T08:15:00Z".to_owned());
        let head = Commit { repository: "site".to_owned(), id, time };
        let checkout = Checkout {
            folder: PathBuf::new(),
            head: head.clone(),
            id: "3fa2c1d0".to_owned(),
            is_modified: true,
            is_partial: false,
        };
        assert_eq!(Commit::read(&checkout.note(Some("ask bob@example.org"))), Some(head));
        for note in [
            "git site@--upload=xyz of 2027-01-04T08:15:00Z",
            "git site@1a2b3c4d5e6f of yesterday, or so I think",
            "git site@1a2b3c4d5e6f of 2027-01-04T08:15:00é",
            "git is down",
        ] {
            assert_eq!(Commit::read(note), None, "{note}");
        }
    }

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
