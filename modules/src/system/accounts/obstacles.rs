//! Says why an account cannot be changed as declared, for plans and before a change.

use std::{collections::BTreeMap, os::unix::fs::MetadataExt as _, path::Path};

use kraken_actors::module::resource::{Instance, Result, would_fail};
use kraken_engine::model::resource;
use nix::unistd::Group;

use super::{Table, look_up, table};
use crate::runtime::mounts;

/// Says so if a shell does not exist, unless that is meant to keep the user out.
pub(super) fn missing_shell(shell: &str) -> Option<String> {
    let runs = Path::new(shell).metadata().is_ok_and(|it| it.is_file() && it.mode() & 0o111 != 0);
    (!denies_login(shell) && !shell.is_empty() && !runs)
        .then(|| format!("the shell {shell} does not exist as a program, so it cannot log in"))
}

pub(super) fn denies_login(shell: &str) -> bool {
    ["/nologin", "/false", "/nonexistent", "/dev/null"].iter().any(|it| shell.ends_with(it))
}

/// Refuses a home directory that contains another user's home, or a mount point.
pub(super) fn check_own_home(name: &str, home: &str) -> Result {
    let Ok(real) = Path::new(home).canonicalize() else { return Ok(()) };
    let is_inside = |path: &Path| path.starts_with(home) || path.starts_with(&real);
    let mut users = table("/etc/passwd", 7)?.into_values();
    let user = users.find(|it| it[0] != name && is_inside(it[5].as_ref()));
    let all = mounts::current()?;
    let other = match (user, all.iter().find(|it| is_inside(&it.point))) {
        (Some(user), _) => format!("the home of {}", user[0]),
        (_, Some(mount)) => format!("the mount point {}", mount.point.display()),
        _ => return Ok(()),
    };
    Err(format!("{home} contains {other}; unset removeHome").into())
}

/// Whether the node is to have a resource, or is to be without it.
fn declares(beside: &Instance, prefix: &str) -> Option<bool> {
    let cfg = &beside.node.cfg;
    resource::is_enforced(cfg, prefix)
        .then(|| cfg.text(&format!("{prefix}state")) != Some("ABSENT"))
}

/// Says so if another local account has the declared id, and keeps it.
fn taken_id(account: &Instance, (top, key): (&str, &str), all: &Table) -> Option<String> {
    let id = account.value(key)?.to_string();
    let gives_it_up = |name: &str| {
        let prefix = format!("/{top}/{name}/");
        let declared = account.node.cfg.get(&[&prefix, key].concat());
        declares(account, &prefix)
            .is_some_and(|stays| !stays || declared.is_some_and(|it| it.to_string() != id))
    };
    // A user may be a second name of an account, with the same id and home.
    let is_alias = |row: &[String]| row.get(5).is_some_and(|it| account.text("home") == Some(it));
    let mut others = all.values().filter(|it| it[2] == id && !is_alias(it) && !gives_it_up(&it[0]));
    let other = others.next().filter(|_| all.get(&account.name).is_none_or(|it| it[2] != id))?;
    Some(would_fail(format!("{} has the {key} {id}", other[0])))
}

/// Says so if a user names a group that neither exists nor is declared.
async fn missing_group(user: &Instance, groups: &Table) -> Option<String> {
    for group in user.text("group").into_iter().chain(user.list("groups").unwrap_or_default()) {
        // A new user brings the group of its name, and an undo may bring any back.
        let is_coming = declares(user, &format!("/userGroups/{group}/")) == Some(true)
            || group != user.name && declares(user, &format!("/users/{group}/")) == Some(true)
            || resource::undo_mark(&user.node.cfg, user.prefix()).is_some();
        if !is_coming
            && !groups.contains_key(group)
            && group.parse::<u32>().is_err()
            && matches!(look_up(group, Group::from_name).await, Ok(None))
        {
            return Some(would_fail(format!("the group {group} does not exist")));
        }
    }
    None
}

/// Says what another user id does to files.
fn new_owner(user: &Instance, row: &[String]) -> Option<String> {
    (user.value("uid")?.to_string() != row[2]).then(|| {
        format!(
            "the files in {} get the new id and lose setuid bits, and all others keep the id {}",
            row[5], row[2]
        )
    })
}

/// The obstacles of users, by name.
pub(super) async fn of_users(all: &[Instance]) -> Result<BTreeMap<String, String>> {
    let (users, groups) = (table("/etc/passwd", 7)?, table("/etc/group", 4)?);
    let mut found = BTreeMap::new();
    for user in all.iter().filter(|it| it.is_present) {
        let why = taken_id(user, ("users", "uid"), &users).or(missing_group(user, &groups).await);
        let why = why.or_else(|| {
            user.text("shell").filter(|_| !users.contains_key(&user.name)).and_then(missing_shell)
        });
        let why = why.or_else(|| new_owner(user, users.get(&user.name)?));
        found.extend(why.map(|it| (user.name.clone(), it)));
    }
    Ok(found)
}

/// The obstacles of groups, by name.
pub(super) fn of_groups(all: &[Instance]) -> Result<BTreeMap<String, String>> {
    let (users, groups) = (table("/etc/passwd", 7)?, table("/etc/group", 4)?);
    let of = |group: &Instance| {
        if group.is_present {
            return taken_id(group, ("userGroups", "gid"), &groups);
        }
        let (id, cfg) = (&groups.get(&group.name)?[2], &group.node.cfg);
        let is_unmanaged = |name: &str| !resource::exists(cfg, &format!("/users/{name}/"));
        let user = users.values().find(|it| it[3] == *id && is_unmanaged(&it[0]))?;
        Some(would_fail(format!("it is the primary group of {}", user[0])))
    };
    Ok(all.iter().filter_map(|it| Some((it.name.clone(), of(it)?))).collect())
}
