//! The module `packages`, with apt or dnf. It never removes a package that is not declared absent.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    rc::Rc,
    time::{Duration, SystemTime},
};

use kraken_engine::model::manifest::Type;
use tokio::time::Instant;

use super::{Actual, Desired, Manager, Observation};
use crate::runtime::tool;

/// How long one transaction may take, with the wait for the lock.
const TRANSACTION_TIMEOUT: Duration = Duration::from_mins(50);
/// The shortest time between two downloads of the package index.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// How long the list of packages is used while their database looks unchanged.
const LISTING_TTL: Duration = Duration::from_mins(5);

const APT: [&str; 8] = [
    "apt-get",
    "--yes",
    "--quiet=2",
    "-oDPkg::Lock::Timeout=600",
    "-oDpkg::Options::=--force-confold",
    "-oDpkg::Use-Pty=false",
    "-oAPT::Cmd::Pattern-Only=true",
    "-oAPT::Get::AutomaticRemove=false",
];
const DNF: [&str; 4] = ["dnf", "--assumeyes", "--quiet", "--setopt=exit_on_lock=false"];
const DPKG_FORMAT: &str =
    "--showformat=${db:Status-Status} ${Package} ${Package}:${Architecture} ${Version}\n";
const RPM_FORMAT: &str = "installed %{NAME} %{NAME}.%{ARCH} %{VERSION}-%{RELEASE} \
    %{VERSION} %{EPOCHNUM}:%{VERSION}-%{RELEASE}\n";
/// Files of which one changes with each transaction.
const DATABASES: [&str; 3] =
    ["/var/lib/dpkg/status", "/var/lib/rpm/rpmdb.sqlite", "/var/lib/rpm/Packages"];

/// The ways to write the installed versions, by name. None for a half-installed package.
type Installed = BTreeMap<String, Vec<String>>;

struct Listing {
    at: Instant,
    modified: SystemTime,
    installed: Rc<Installed>,
}

#[derive(Default)]
pub(super) struct Packages {
    refreshed: Cell<Option<Instant>>,
    listing: RefCell<Option<Listing>>,
}

fn uses_apt() -> bool {
    Path::new("/usr/bin/apt-get").exists()
        && fs::metadata(DATABASES[0]).is_ok_and(|it| it.len() > 0)
}

fn parse(listing: &str) -> Installed {
    let mut installed = Installed::new();
    for line in listing.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let (names, versions) = match words.as_slice() {
            ["installed" | "triggers-pending" | "triggers-awaited", name, full, versions @ ..] => {
                ([name, full], versions)
            }
            ["half-installed" | "unpacked" | "half-configured", name, full, ..] => {
                ([name, full], &[][..])
            }
            _ => continue,
        };
        for name in names {
            installed
                .entry((*name).to_owned())
                .or_default()
                .extend(versions.iter().map(|it| (*it).to_owned()));
        }
    }
    installed
}

async fn transaction(parts: &[&[&str]]) -> Result<(), String> {
    tool::run_within(&parts.concat(), TRANSACTION_TIMEOUT).await
}

async fn remove(packages: &[&Desired]) -> Result<(), String> {
    let names: Vec<&str> = packages.iter().map(|it| it.name()).collect();
    if !uses_apt() {
        // It fails if another package needs one of these, which dnf would remove too.
        transaction(&[&["rpm", "--erase", "--test", "--allmatches"], &names]).await?;
        return transaction(&[
            &DNF,
            &["--setopt=clean_requirements_on_remove=false", "remove"],
            &names,
        ])
        .await;
    }
    let plan = tool::query(&[&APT[..], &["--simulate", "remove"], &names].concat()).await?;
    let removed =
        plan.lines().filter_map(|line| line.strip_prefix("Remv ")?.split([' ', ':']).next());
    let others: Vec<&str> =
        removed.filter(|it| !names.iter().any(|name| name.split(':').next() == Some(it))).collect();
    if !others.is_empty() {
        return Err(format!(
            "it is needed by {:.300}; declare those ABSENT too",
            others.join(", ")
        ));
    }
    transaction(&[&APT, &["remove"], &names]).await
}

impl Packages {
    async fn installed(&self) -> Result<Rc<Installed>, String> {
        let (databases, command) = if uses_apt() {
            (&DATABASES[..1], &["dpkg-query", "--show", DPKG_FORMAT][..])
        } else {
            (&DATABASES[1..], &["rpm", "--query", "--all", "--queryformat", RPM_FORMAT][..])
        };
        let modified =
            databases.iter().filter_map(|it| fs::metadata(it).ok()?.modified().ok()).max();
        if let Some(last) = &*self.listing.borrow()
            && Some(last.modified) == modified
            && last.at.elapsed() < LISTING_TTL
        {
            return Ok(last.installed.clone());
        }
        let installed = Rc::new(parse(&tool::query(command).await?));
        self.listing.replace(modified.map(|modified| Listing {
            at: Instant::now(),
            modified,
            installed: installed.clone(),
        }));
        Ok(installed)
    }

    async fn install(&self, packages: &[&Desired]) -> Result<(), String> {
        let (base, install, refresh, separator): (&[&str], &[&str], &[&str], _) = if uses_apt() {
            (&APT, &["install", "--no-remove", "--allow-downgrades"], &["update"], '=')
        } else {
            (&DNF, &["install"], &["makecache", "--refresh"], '-')
        };
        let word = |it: &&Desired| {
            it.text("version").map_or_else(
                || it.name().to_owned(),
                |version| format!("{}{separator}{version}", it.name()),
            )
        };
        let words: Vec<String> = packages.iter().map(word).collect();
        let command = [base, install, &words.iter().map(String::as_str).collect::<Vec<_>>()];
        let Err(error) = transaction(&command).await else { return Ok(()) };
        let remedy = if error.contains("dpkg was interrupted") {
            transaction(&[&["dpkg", "--force-confold", "--configure", "--pending"]]).await
        } else if self.refreshed.get().is_none_or(|at| at.elapsed() > REFRESH_INTERVAL) {
            self.refreshed.set(Some(Instant::now()));
            transaction(&[base, refresh]).await
        } else {
            return Err(error);
        };
        // One broken repository fails the refresh, although the others may have the package.
        transaction(&command)
            .await
            .map_err(|error| [error].into_iter().chain(remedy.err()).collect::<Vec<_>>().join("; "))
    }

    /// All of `packages` are to be installed, or all removed.
    async fn change(&self, packages: &[&Desired]) -> Result<(), String> {
        let result = if packages.iter().all(|it| it.is_wanted()) {
            self.install(packages).await
        } else {
            remove(packages).await
        };
        self.listing.take();
        result
    }
}

impl Manager for Packages {
    const TOP: &str = "packages";
    const DOC: &str = "Installs and removes packages with apt or dnf.";
    const TIMEOUT: Duration = Duration::from_hours(1);

    fn settings() -> Vec<(&'static str, Type, &'static str)> {
        vec![
            ("name", Type::Text, "The package; the resource's name by default."),
            ("version", Type::Text, "The exact version; any by default."),
        ]
    }

    fn new(_: PathBuf) -> Self {
        Self::default()
    }

    async fn observe(&self, resources: &[Desired]) -> Result<Vec<Observation>, String> {
        let installed = self.installed().await?;
        let observe = |desired: &Desired| {
            let versions = installed.get(desired.name());
            let drift = match (versions.map(Vec::as_slice), desired.text("version")) {
                (Some([]), _) => Some("its installation is incomplete".to_owned()),
                (Some(all @ [first, ..]), Some(wanted)) if !all.iter().any(|it| it == wanted) => {
                    Some(format!("version {first} is installed"))
                }
                _ => None,
            };
            Ok(Actual { exists: versions.is_some(), drift })
        };
        Ok(resources.iter().map(observe).collect())
    }

    async fn apply(&self, desired: &Desired) -> Result<(), String> {
        self.change(&[desired]).await
    }

    /// One transaction removes, then one installs. One that fails is halved until the cause is
    /// found, so that a misspelt name does not keep the other packages out.
    async fn apply_all(&self, resources: &[Desired]) -> Vec<Result<(), String>> {
        let (wanted, unwanted): (Vec<_>, Vec<_>) = resources.iter().partition(|it| it.is_wanted());
        let (mut groups, mut errors) = (vec![&wanted[..], &unwanted[..]], BTreeMap::new());
        while let Some(group) = groups.pop() {
            match group {
                [] => {}
                [one] => errors.extend(self.apply(one).await.err().map(|error| (&one.key, error))),
                _ if self.change(group).await.is_ok() => {}
                _ => groups.extend(group.chunks(group.len().div_ceil(2))),
            }
        }
        resources.iter().map(|it| errors.remove(&it.key).map_or(Ok(()), Err)).collect()
    }
}
