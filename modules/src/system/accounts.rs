//! The modules `users` and `userGroups`. They change local accounts only, with the shadow tools.

mod authorized_keys;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use futures_util::future::join_all;
use kraken_engine::model::manifest::Type;
use nix::unistd::{Group, User};

use super::{Actual, Desired, Manager, Observation, config_file};
use crate::runtime::{
    mounts::{Mounts, ask_names},
    tool,
};

/// How long a directory service is waited for.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const ID: Type = Type::Int { min: 0, max: 0xFFFF_FFFE };

/// The rows of `/etc/passwd` or `/etc/group`, by name.
type Table = BTreeMap<String, Vec<String>>;

/// An option of a shadow tool, and its value.
type Setting = (&'static str, String);

fn table(path: &str, columns: usize) -> Result<Table, String> {
    let text = config_file::text(path)?;
    let rows =
        text.lines().rev().map(|line| line.split(':').map(str::to_owned).collect::<Vec<_>>());
    Ok(rows.filter(|row| row.len() == columns).map(|row| (row[0].clone(), row)).collect())
}

/// Observes an account that is not local. One of a directory service is never changed.
async fn observe_remote(desired: &Desired, exists: fn(&str) -> nix::Result<bool>) -> Observation {
    let name = desired.name().to_owned();
    let found =
        Mounts::of_process().run(&[], LOOKUP_TIMEOUT, move || ask_names(|| exists(&name))).await;
    let exists = match found.flatten().map_err(|error| error.to_string())? {
        Err(nix::Error::ENOENT) => false,
        found => found.map_err(|error| format!("cannot look it up: {error}"))?,
    };
    let has_settings =
        desired.node.cfg.below(&desired.prefix).any(|it| !matches!(it.0, "state" | "after"));
    if exists && (has_settings || !desired.is_wanted()) {
        return Err(
            "it comes from a directory service and is left alone; change it there".to_owned()
        );
    }
    Ok(Actual { exists, drift: None })
}

async fn run(command: &[&str], settings: &[Setting], desired: &Desired) -> Result<(), String> {
    let options = settings.iter().flat_map(|(option, value)| [*option, value.as_str()]);
    tool::run(
        &command.iter().copied().chain(options).chain(["--", desired.name()]).collect::<Vec<_>>(),
    )
    .await
}

fn check_not_root(row: &[String]) -> Result<(), String> {
    if row[2] == "0" { Err("an account with the id 0 is never removed".to_owned()) } else { Ok(()) }
}

/// The settings in which a user differs; all of them for a new one.
fn user_changes(desired: &Desired, row: Option<&Vec<String>>, groups: &Table) -> Vec<Setting> {
    let columns = [
        ("uid", "--uid", 2),
        ("group", "--gid", 3),
        ("comment", "--comment", 4),
        ("home", "-d", 5),
        ("shell", "--shell", 6),
    ];
    let mut changes = Vec::new();
    for (key, option, column) in columns {
        let Some(value) =
            desired.value(key).map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned))
        else {
            continue;
        };
        let stored =
            groups.get(&value).filter(|_| key == "group").map_or(&value, |group| &group[2]);
        if row.is_none_or(|row| row[column] != *stored) {
            changes.push((option, value));
        }
    }
    if let Some(wanted) = desired.list("groups") {
        let joined =
            groups.values().filter(|group| group[3].split(',').any(|it| it == desired.name()));
        if joined.map(|group| group[0].as_str()).collect::<BTreeSet<_>>()
            != wanted.iter().copied().collect()
        {
            changes.push(("--groups", wanted.join(",")));
        }
    }
    changes
}

pub(super) struct Users;

impl Manager for Users {
    const TOP: &str = "users";
    const DOC: &str = "Manages local users and their SSH keys.";

    fn settings() -> Vec<(&'static str, Type, &'static str)> {
        vec![
            ("uid", ID, "The user id; a free one by default."),
            ("group", Type::Text, "The primary group; one of the user's name by default."),
            ("groups", Type::Texts, "All supplementary groups; unchanged by default."),
            ("comment", Type::Text, "The full name."),
            ("home", Type::Text, "The home directory. A change moves no files."),
            ("shell", Type::Text, "The login shell."),
            ("system", Type::Bool, "Creates a system account, without a home directory."),
            ("authorizedKeys", Type::Texts, "SSH public keys. Keys added by hand stay."),
            ("removeHome", Type::Bool, "Whether ABSENT also deletes the home directory."),
        ]
    }

    fn new(_: PathBuf) -> Self {
        Self
    }

    async fn observe(&self, resources: &[Desired]) -> Result<Vec<Observation>, String> {
        let (users, groups) = (table("/etc/passwd", 7)?, table("/etc/group", 4)?);
        let observe = async |desired: &Desired| {
            let Some(row) = users.get(desired.name()) else {
                return observe_remote(desired, |name| Ok(User::from_name(name)?.is_some())).await;
            };
            let drift = match user_changes(desired, Some(row), &groups).first() {
                _ if !desired.is_wanted() => None,
                Some((option, value)) => Some(format!("it needs `usermod {option} {value}`")),
                None => authorized_keys::sync(desired, row, false)
                    .await?
                    .then(|| "its keys differ".to_owned()),
            };
            Ok(Actual { exists: true, drift })
        };
        let mut seen = Vec::new();
        for chunk in resources.chunks(8) {
            seen.extend(join_all(chunk.iter().map(&observe)).await);
        }
        Ok(seen)
    }

    async fn apply(&self, desired: &Desired) -> Result<(), String> {
        let (row, groups) =
            (table("/etc/passwd", 7)?.remove(desired.name()), table("/etc/group", 4)?);
        let mut changes = user_changes(desired, row.as_ref(), &groups);
        match &row {
            None if !desired.is_wanted() => return Ok(()),
            Some(row) if !desired.is_wanted() => {
                check_not_root(row)?;
                let removes_home = desired.flag("removeHome") == Some(true);
                return run(
                    if removes_home { &["userdel", "--remove"] } else { &["userdel"] },
                    &[],
                    desired,
                )
                .await;
            }
            Some(_) if changes.is_empty() => {}
            Some(_) => run(&["usermod"], &changes, desired).await?,
            None => {
                if desired.text("group").is_none() && groups.contains_key(desired.name()) {
                    changes.push(("--gid", desired.name().to_owned()));
                }
                // No password matches `*`. With the default `!`, sshd without PAM refuses keys too.
                changes.push(("--password", "*".to_owned()));
                let kind =
                    if desired.flag("system") == Some(true) { "--system" } else { "--create-home" };
                run(&["useradd", kind], &changes, desired).await?;
            }
        }
        let row =
            table("/etc/passwd", 7)?.remove(desired.name()).ok_or("the user was not created")?;
        authorized_keys::sync(desired, &row, true).await.map(drop)
    }
}

pub(super) struct UserGroups;

impl Manager for UserGroups {
    const TOP: &str = "userGroups";
    const DOC: &str = "Manages local groups of users.";

    fn settings() -> Vec<(&'static str, Type, &'static str)> {
        vec![
            ("gid", ID, "The group id; a free one by default."),
            ("system", Type::Bool, "Creates a system group."),
        ]
    }

    fn new(_: PathBuf) -> Self {
        Self
    }

    async fn observe(&self, resources: &[Desired]) -> Result<Vec<Observation>, String> {
        let (groups, mut seen) = (table("/etc/group", 4)?, Vec::new());
        for desired in resources {
            seen.push(match groups.get(desired.name()) {
                None => observe_remote(desired, |name| Ok(Group::from_name(name)?.is_some())).await,
                Some(row) => {
                    let differs = desired.value("gid").is_some_and(|gid| gid.to_string() != row[2]);
                    Ok(Actual {
                        exists: true,
                        drift: differs.then(|| format!("its id is {}", row[2])),
                    })
                }
            });
        }
        Ok(seen)
    }

    async fn apply(&self, desired: &Desired) -> Result<(), String> {
        let gid = Vec::from_iter(desired.value("gid").map(|gid| ("--gid", gid.to_string())));
        match (table("/etc/group", 4)?.get(desired.name()), desired.is_wanted()) {
            (None, false) => Ok(()),
            (None, true) if desired.flag("system") == Some(true) => {
                run(&["groupadd", "--system"], &gid, desired).await
            }
            (None, true) => run(&["groupadd"], &gid, desired).await,
            (Some(_), true) => run(&["groupmod"], &gid, desired).await,
            (Some(row), false) => {
                check_not_root(row)?;
                run(&["groupdel"], &[], desired).await
            }
        }
    }
}
