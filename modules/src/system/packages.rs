//! The module `packages`, with apt or dnf. No transaction may contradict a declared package.

mod declared;
mod dependents;
mod listing;
mod preview;

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    rc::Rc,
    time::{Duration, SystemTime},
};

use kraken_actors::module::{
    Resource,
    resource::{Actual, Instance, OnLeave, ResourceType, Result, Saved, Setting, Values},
};
use tokio::time::{Instant, sleep};

use self::{
    declared::{Declared, bare},
    listing::parse,
};
use super::{config_file, name, observe_alone, units::boot_id, validate, values};
use crate::runtime::tool;

/// How long one transaction may take.
const TRANSACTION_TIMEOUT: Duration = Duration::from_mins(50);
/// How long a transaction waits for another one to end, and how often it tries meanwhile.
const LOCK_TIMEOUT: Duration = Duration::from_mins(10);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// What apt and dnf say while another one is running.
const LOCKED: [&str; 2] = ["Could not get lock", "already locked by"];
/// The shortest time between two downloads of the package index.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// How long the list of packages is used while their database looks unchanged.
const LISTING_TTL: Duration = Duration::from_mins(5);

const APT: [&str; 8] = [
    "apt-get",
    "--yes",
    "--quiet=2",
    "-oDPkg::Lock::Timeout=0",
    "-oDpkg::Options::=--force-confold",
    "-oDpkg::Use-Pty=false",
    "-oAPT::Cmd::Pattern-Only=true",
    "-oAPT::Get::AutomaticRemove=false",
];
const DNF: [&str; 4] = ["dnf", "--assumeyes", "--quiet", "--setopt=exit_on_lock=true"];
const DPKG_FORMAT: &str =
    "--showformat=${db:Status-Status} ${Package} ${Package}:${Architecture} ${Version}\n";
const RPM_FORMAT: &str = "installed %{NAME} %{NAME}.%{ARCH} %{VERSION}-%{RELEASE} \
    %{VERSION} %{EPOCHNUM}:%{VERSION}-%{RELEASE}\n";
/// Files of which one changes with each transaction. An interrupted one changes only the journal.
const DPKG_DATABASE: [&str; 2] = ["/var/lib/dpkg/status", "/var/lib/dpkg/updates"];
const RPM_DATABASE: [&str; 3] =
    ["/var/lib/rpm/rpmdb.sqlite", "/var/lib/rpm/rpmdb.sqlite-wal", "/var/lib/rpm/Packages"];

/// The ways to write the installed versions, by name. None for a half-installed package.
type Installed = BTreeMap<String, Vec<String>>;

struct Listing {
    at: Instant,
    modified: SystemTime,
    installed: Rc<Installed>,
}

/// The key of the saved versions of the packages that were removed together with one. They come
/// back in one transaction, as the scripts of one may start the program of another.
const REMOVED_WITH: &str = "removedWith";
/// The saved state of a package that was half installed. An undo need not complete it.
const INCOMPLETE: &str = "incomplete";
/// What apt says until dpkg has run again after a crash.
const INTERRUPTED: &str = "dpkg was interrupted";

pub(super) struct Packages {
    /// The module's directory, and the id of this boot.
    data: PathBuf,
    boot: String,
    refreshed: Cell<Option<Instant>>,
    listing: RefCell<Option<Listing>>,
}

pub(super) fn uses_apt() -> bool {
    Path::new("/usr/bin/apt-get").exists()
        && fs::metadata(DPKG_DATABASE[0]).is_ok_and(|it| it.len() > 0)
}

/// Whether dpkg has been interrupted, or is at work. A simulation does not read its journal.
fn has_journal() -> bool {
    fs::read_dir(DPKG_DATABASE[1]).is_ok_and(|mut it| it.next().is_some())
}

async fn transaction(parts: &[&[&str]]) -> Result {
    Ok(tool::run_within(&parts.concat(), TRANSACTION_TIMEOUT).await?)
}

/// Repeats work while the package manager is locked, unless one of its packages is changed or
/// withdrawn meanwhile. If the manager waited itself, it would still make that change.
pub(super) async fn when_unlocked(all: &[&Instance], work: impl AsyncFn() -> Result) -> Result {
    let until = Instant::now() + LOCK_TIMEOUT;
    loop {
        for one in all {
            one.unless_outdated(async { Ok(()) }).await?;
        }
        match Box::pin(work()).await {
            Err(error) if is_locked(&error.to_string()) && Instant::now() < until => {
                sleep(LOCK_RETRY_INTERVAL).await;
            }
            result => return result,
        }
    }
}

fn is_locked(error: &str) -> bool {
    LOCKED.iter().any(|it| error.contains(it))
}

/// The packages that `apt autoremove` takes once nothing needs them.
fn automatic() -> Result<BTreeSet<String>> {
    let states =
        if uses_apt() { config_file::text("/var/lib/apt/extended_states")? } else { String::new() };
    let stanzas = states.split("\n\n").filter(|it| it.lines().any(|it| it == "Auto-Installed: 1"));
    Ok(stanzas
        .flat_map(str::lines)
        .filter_map(|it| Some(it.strip_prefix("Package: ")?.to_owned()))
        .collect())
}

/// Returns apt's plan, if that agrees with all declarations.
async fn simulate(command: &[&str], packages: &[&Instance], limit: Duration) -> Result<String> {
    let plan = tool::query_within(&[&APT[..], &["--simulate"], command].concat(), limit).await?;
    let is_removal = packages.iter().all(|it| !it.is_present);
    // Undoing an installation also takes what came with the package and cannot stay without it.
    let may_go = if is_removal && packages.iter().all(|it| !it.is_enforced) {
        automatic()?
    } else if is_removal {
        BTreeSet::new()
    } else {
        // A package that comes back takes the place of its replacement.
        packages.last().map_or_default(|it| declared::undone(it))
    };
    Declared::beside(packages).check_apt(&plan, is_removal, &may_go)?;
    let is_planned = |package: &str| {
        let mut lines = plan.lines().filter_map(|it| it.strip_prefix("Conf ")?.split(' ').next());
        lines.any(|it| bare(it) == bare(package))
    };
    let mut asked = packages.iter().filter(|it| it.is_present && command.contains(&name(it)));
    match asked.find(|it| !is_planned(name(it))) {
        Some(_) if has_journal() => Err(INTERRUPTED.into()),
        Some(it) => Err(format!("{} is a virtual package; declare its provider", name(it)).into()),
        None => Ok(plan),
    }
}

/// Runs apt if its plan agrees with all declarations.
async fn apt(command: &[&str], packages: &[&Instance]) -> Result {
    let plan = simulate(command, packages, TRANSACTION_TIMEOUT).await?;
    let removes = plan.lines().any(|it| it.starts_with("Remv "));
    transaction(&[&APT, if removes { &[] } else { &["--no-remove"] }, command]).await
}

/// Installs with dnf if its plan agrees with all declarations.
async fn dnf_install(words: &[&str], packages: &[&Instance]) -> Result {
    let command = [&["--setopt=clean_requirements_on_remove=false", "install"], words].concat();
    let simulation = [&["dnf", "--assumeno", DNF[3]], &command[..], &["--allowerasing"]].concat();
    // It exits with status 1 both when it declines its plan and when it has none.
    let plan = tool::query_for(&simulation, "Transaction Summary", TRANSACTION_TIMEOUT).await?;
    let may_go = packages.last().map_or_default(|it| declared::undone(it));
    Declared::beside(packages).check_dnf(&plan, &may_go)?;
    let removes = plan.lines().any(|it| it.starts_with("Removing"));
    transaction(&[&DNF, &command, if removes { &["--allowerasing"] } else { &[] }]).await
}

async fn remove(packages: &[&Instance]) -> Result {
    let names: Vec<&str> = packages.iter().map(|it| name(it)).collect();
    if uses_apt() {
        let command = [&["remove"], &names[..]].concat();
        return match apt(&command, packages).await {
            Err(error) if error.to_string().contains(INTERRUPTED) => {
                // This completes dpkg's journal without the script that may have hung.
                transaction(&[&["dpkg", "--triggers-only", "--pending"]]).await?;
                apt(&command, packages).await
            }
            result => result,
        };
    }
    // It fails if another package needs one of these, which dnf would remove too.
    transaction(&[&["rpm", "--erase", "--test", "--allmatches"], &names]).await?;
    transaction(&[&DNF, &["--setopt=clean_requirements_on_remove=false", "remove"], &names]).await
}

/// The argument that names a package.
fn word(name: &str, version: Option<&str>) -> String {
    let separator = if uses_apt() { '=' } else { '-' };
    version.map_or_else(|| name.to_owned(), |it| format!("{name}{separator}{it}"))
}

async fn install_words(words: &[&str], packages: &[&Instance]) -> Result {
    if uses_apt() {
        let command = [&["install", "--allow-downgrades"], words].concat();
        when_unlocked(packages, async || apt(&command, packages).await).await
    } else {
        when_unlocked(packages, async || dnf_install(words, packages).await).await
    }
}

fn has_version(installed: &Installed, name: &str, version: Option<&str>) -> bool {
    installed.get(name).into_iter().flatten().any(|it| version.is_none_or(|version| it == version))
}

impl Packages {
    pub(super) fn new(data: PathBuf) -> Self {
        Self { data, boot: boot_id(), refreshed: Cell::default(), listing: RefCell::default() }
    }

    async fn installed(&self) -> Result<Rc<Installed>> {
        let (databases, command) = if uses_apt() {
            (&DPKG_DATABASE[..], &["dpkg-query", "--show", DPKG_FORMAT][..])
        } else {
            (&RPM_DATABASE[..], &["rpm", "--query", "--all", "--queryformat", RPM_FORMAT][..])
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

    pub(super) fn declaration() -> ResourceType {
        ResourceType::new("packages")
            .batch()
            .on_leave(OnLeave::Keep)
            .timeout(Duration::from_hours(1))
            .setting(
                "name",
                Setting::text("The package; the resource's name by default.").identity(),
            )
            .setting("version", Setting::text("The exact version; any by default.").irreversible())
    }

    /// The arguments that install packages; `None` if all are installed.
    async fn words(&self, packages: &[&Instance]) -> Result<Option<Vec<String>>> {
        let (installed, declared) = (self.installed().await?, Declared::beside(packages));
        // Naming a package that is installed would upgrade it.
        let missing =
            packages.iter().filter(|it| !has_version(&installed, name(it), it.text("version")));
        let mut words: Vec<String> = missing.map(|it| word(name(it), it.text("version"))).collect();
        if words.is_empty() {
            return Ok(None);
        }
        if uses_apt() {
            // So that apt leaves out a package that is only recommended.
            let absent = declared.absent.iter().filter(|it| !declared.present.contains_key(*it));
            words.extend(
                absent
                    .filter(|it| !installed.contains_key(**it))
                    .map(|it| format!("?exact-name({it})-")),
            );
        } else {
            let held = declared
                .present
                .iter()
                .filter(|(name, it)| it.is_some() && has_version(&installed, name, **it));
            words.extend(held.map(|(name, version)| word(name, *version)));
            let absent = declared.absent.iter().filter(|it| !installed.contains_key(**it));
            words.extend(absent.map(|it| format!("--exclude={it}")));
        }
        Ok(Some(words))
    }

    async fn try_install(&self, packages: &[&Instance]) -> Result {
        if let Some(words) = self.words(packages).await? {
            install_words(&words.iter().map(String::as_str).collect::<Vec<_>>(), packages).await?;
        }
        let automatic = automatic()?;
        let marked: Vec<&str> =
            packages.iter().map(|it| name(it)).filter(|it| automatic.contains(bare(it))).collect();
        if marked.is_empty() {
            Ok(())
        } else {
            transaction(&[&["apt-mark", "manual"], &marked]).await
        }
    }

    async fn install(&self, packages: &[&Instance]) -> Result {
        let Err(error) = self.try_install(packages).await else { return Ok(()) };
        let remedy = if error.to_string().contains(INTERRUPTED) || has_journal() {
            transaction(&[&["dpkg", "--force-confold", "--configure", "--pending"]]).await
        } else if self.refreshed.get().is_none_or(|at| at.elapsed() > REFRESH_INTERVAL) {
            self.refreshed.set(Some(Instant::now()));
            transaction(if uses_apt() {
                &[&APT, &["update"]]
            } else {
                &[&DNF, &["makecache", "--refresh"]]
            })
            .await
        } else {
            return Err(error);
        };
        // One broken repository fails the refresh, although the others may have the package.
        match (self.try_install(packages).await, remedy) {
            (Err(error), Err(other)) => Err(format!("{error}; {other}").into()),
            (result, _) => result,
        }
    }

    /// All of `packages` are to be installed, or all removed.
    async fn change(&self, packages: &[&Instance]) -> Result {
        if packages.iter().all(|it| it.is_present) {
            let mut restarted = Vec::new();
            for package in packages {
                restarted.extend(self.restarted(package).await?.map(|units| (package, units)));
            }
            let installed = self.install(packages).await;
            self.listing.take();
            for (package, units) in restarted {
                let note = self.stopped(package);
                note.add_down().await?;
                note.add_stopped(units.clone()).await?;
                note.watch(units).await?;
            }
            installed?;
            for package in packages {
                self.stopped(package).start(package).await?;
            }
            return Ok(());
        }
        let mut running = Vec::new();
        for package in packages {
            running.push(&dependents::of(package).await? | &self.stopped(package).down().await?);
        }
        let removed = when_unlocked(packages, async || remove(packages).await).await;
        self.listing.take();
        for (package, units) in packages.iter().zip(running) {
            self.stopped(package).add_stopped(units).await?;
        }
        removed
    }
}

impl Resource for Packages {
    type Settings = Values;

    fn check(&self, package: &Instance) -> Result {
        validate(package)
    }

    async fn observe(&self, package: &Instance) -> Result<Actual> {
        observe_alone(self, package).await
    }

    async fn observe_all(&self, all: &[Instance]) -> Result<Vec<Result<Actual>>> {
        let (installed, automatic) = (self.installed().await?, automatic()?);
        let observe = |package: &Instance| {
            let Some(versions) = installed.get(name(package)) else { return Actual::absent() };
            let version =
                versions.iter().find(|it| package.text("version") == Some(it)).or(versions.first());
            // With several architectures, the mark may be that of another.
            let is_alone = installed.get(bare(name(package))).is_some_and(|it| it.len() == 1);
            let is_automatic =
                package.is_present && is_alone && automatic.contains(bare(name(package)));
            let marked = "it is marked as automatic, so autoremove may take it";
            Actual::present(values([("version", version.map(|it| it.as_str().into()))]))
                .drift(versions.is_empty().then(|| "its installation is incomplete".to_owned()))
                .drift(is_automatic.then(|| marked.to_owned()))
        };
        let mut seen = Vec::new();
        for package in all {
            let actual = observe(package);
            seen.push(if package.is_present && installed.contains_key(name(package)) {
                self.stopped(package).drift(package).await.map(|it| actual.drift(it))
            } else {
                Ok(actual)
            });
        }
        Ok(seen)
    }

    async fn apply(&self, package: &Instance) -> Result {
        self.change(&[package]).await
    }

    /// One transaction removes, then one installs. One that fails is halved until the cause is
    /// found, so that a misspelt name does not keep the other packages out.
    async fn apply_all(&self, all: &[Instance]) -> Vec<Result> {
        let (wanted, unwanted): (Vec<_>, Vec<_>) = all.iter().partition(|it| it.is_present);
        let (mut groups, mut errors) = (vec![&wanted[..], &unwanted[..]], BTreeMap::new());
        while let Some(group) = groups.pop() {
            match group {
                [] => {}
                [one] => errors.extend(self.apply(one).await.err().map(|error| (&one.name, error))),
                _ if self.change(group).await.is_ok() => {}
                _ => groups.extend(group.chunks(group.len().div_ceil(2))),
            }
        }
        // A package that others need can go once its replacement is there.
        for package in unwanted.iter().filter(|_| !wanted.is_empty()) {
            if errors.contains_key(&package.name) && self.apply(package).await.is_ok() {
                errors.remove(&package.name);
            }
        }
        all.iter().map(|it| errors.remove(&it.name).map_or(Ok(()), Err)).collect()
    }

    async fn preview(&self, differing: &[Instance]) -> BTreeMap<String, String> {
        let mut remarks =
            if uses_apt() { self.preview_apt(differing).await } else { BTreeMap::new() };
        for package in differing.iter().filter(|it| !it.is_present) {
            let units =
                Vec::from_iter(dependents::of(package).await.unwrap_or_default()).join(", ");
            if !units.is_empty() {
                remarks.entry(package.name.clone()).or_insert(format!("it also stops {units}"));
            }
        }
        for package in differing.iter().filter(|it| it.is_present) {
            let units = self.restarted(package).await.ok().flatten().filter(|it| !it.is_empty());
            if let Some(units) = units.map(|it| Vec::from_iter(it).join(", ")) {
                let text = format!("its scripts may restart {units}");
                let other = remarks.remove(&package.name).map(|it| format!("{it}; {text}"));
                remarks.insert(package.name.clone(), other.unwrap_or(text));
            }
        }
        remarks
    }

    async fn save(&self, package: &Instance) -> Result<Saved> {
        let is_automatic = automatic()?.contains(bare(name(package)));
        let installed = self.installed().await?;
        let version = |name: &str| installed.get(name)?.first().filter(|_| !package.is_present);
        let mut saved = Saved::new();
        saved.extend(is_automatic.then(|| ("state".to_owned(), "automatic".to_owned())));
        if installed.get(name(package)).is_some_and(Vec::is_empty) {
            saved.insert("state".to_owned(), INCOMPLETE.to_owned());
        }
        if let Some(own) = version(name(package)) {
            let others =
                Declared::beside(&[package]).absent.into_iter().filter(|it| *it != name(package));
            let others: BTreeMap<&str, _> =
                others.filter_map(|it| Some((it, version(it)?))).collect();
            saved.insert("version".to_owned(), own.clone());
            saved.insert(REMOVED_WITH.to_owned(), serde_json::to_string(&others)?);
        }
        Ok(saved)
    }

    async fn restore(&self, package: &Instance, saved: &Saved) -> Result {
        // Another package may have brought it back already, in the latest version.
        let installed = self.installed().await?;
        let was_incomplete = saved.get("state").is_some_and(|it| it == INCOMPLETE);
        if was_incomplete && package.is_present && installed.contains_key(name(package)) {
            return Ok(());
        }
        let is_missing =
            |it: &&String| package.is_present && !has_version(&installed, name(package), Some(it));
        if let Some(version) = saved.get("version").filter(is_missing) {
            let mut others: BTreeMap<String, String> = saved
                .get(REMOVED_WITH)
                .and_then(|it| serde_json::from_str(it).ok())
                .unwrap_or_default();
            others.retain(|other, _| {
                !installed.contains_key(other) && declared::returns(package, other)
            });
            let all = [(name(package), version)]
                .into_iter()
                .chain(others.iter().map(|it| (&**it.0, it.1)));
            let words: Vec<String> = all.map(|it| word(it.0, Some(it.1))).collect();
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            let mut result = install_words(&words, &[package]).await;
            if result.is_err() && words.len() > 1 {
                result = install_words(&words[..1], &[package]).await;
            }
            if let Err(error) = result {
                tracing::warn!(package = name(package), %error, "cannot install its old version");
            }
            self.listing.take();
        }
        self.apply(package).await?;
        if !saved.contains_key("state") || was_incomplete || !package.is_present {
            Ok(())
        } else {
            transaction(&[&["apt-mark", "auto", name(package)]]).await
        }
    }
}
