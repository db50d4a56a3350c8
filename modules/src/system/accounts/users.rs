//! The module `users`. Each change that takes access away is made first, and whatever else fails.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use futures_util::future::join_all;
use kraken_actors::module::{
    Resource,
    resource::{Actual, Instance, OnLeave, Place, ResourceType, Result, Saved, Setting, Values},
};
use kraken_engine::model::{
    manifest::Type,
    resource::{self, PROCESSES_MAX, is_leaving},
    value::Value,
};
use nix::unistd::{Group, User};

use super::{
    Argument, ID, Table,
    authorized_keys::Taken,
    check_not_root, free_ranges,
    home::Home,
    key_list::{KeyList, is_truncated, is_whole},
    look_up, remote, run,
    shadow::{self, Locks},
    sshd::Sshd,
    table,
};
use crate::{
    runtime::mounts,
    system::{config_file, observe_alone, validate, values},
};

const KEYS: &str = "authorizedKeys";
const EXCLUSIVE: &str = "exclusiveKeys";
/// Each setting with its option of `useradd` and `usermod`.
const OPTIONS: [(&str, &str); 6] = [
    ("groups", "--groups"),
    ("shell", "--shell"),
    ("uid", "--uid"),
    ("group", "--gid"),
    ("comment", "--comment"),
    ("home", "-d"),
];

pub(in crate::system) struct Users {
    locks: Locks,
    sshd: Sshd,
}

/// The primary group's id and the row of `/etc/shadow` of a user who is removed.
type Removed = (String, Vec<String>);

fn row_of(user: &Instance) -> Result<Option<Vec<String>>> {
    Ok(table("/etc/passwd", 7)?.remove(&user.name))
}

/// The id of a group that is given by name or by number.
async fn group_id(group: &str, groups: &Table) -> Option<String> {
    match groups.get(group) {
        Some(row) => Some(row[2].clone()),
        None if group.parse::<u32>().is_ok() => Some(group.to_owned()),
        None => Some(look_up(group, Group::from_name).await.ok()??.gid.to_string()),
    }
}

/// The actual settings of a local user, and whether it is in a group that it is to leave.
async fn settings(user: &Instance, row: &[String], groups: &Table) -> (Values, bool) {
    let group = match user.text("group") {
        Some(declared) if group_id(declared, groups).await.as_ref() == Some(&row[3]) => declared,
        _ => groups.values().find(|it| it[2] == row[3]).map_or(&row[3], |it| &it[0]),
    };
    let joined = || groups.values().filter(|it| it[3].split(',').any(|it| it == user.name));
    let id = |group: &str| groups.get(group).map_or(group, |it| &it[2]).to_owned();
    let has: BTreeSet<String> = joined().map(|it| it[2].clone()).collect();
    let wanted: Option<BTreeSet<String>> =
        user.list("groups").map(|all| all.into_iter().map(id).collect());
    let equal = user.value("groups").filter(|_| wanted.as_ref() == Some(&has)).cloned();
    let text = |column: usize| Some(row[column].as_str().into());
    let home = user.text("home").filter(|it| Path::new(it) == Path::new(&row[5]));
    let all = values([
        ("uid", row[2].parse().ok().map(Value::Int)),
        ("group", Some(group.into())),
        ("groups", equal.or_else(|| Some(joined().map(|it| it[0].as_str().into()).collect()))),
        ("comment", text(4)),
        ("home", home.map(Value::from).or_else(|| text(5))),
        ("shell", text(6)),
        (EXCLUSIVE, user.value(EXCLUSIVE).cloned()),
    ]);
    let exists = |id: &String| groups.values().any(|it| it[2] == *id);
    (all, wanted.is_some_and(|it| !has.is_subset(&it) && it.iter().all(exists)))
}

/// The arguments for the settings that differ from `actual`.
fn changes(user: &Instance, actual: &Values) -> Vec<Argument> {
    let change = |(key, option): (&str, &'static str)| match user
        .value(key)
        .filter(|it| actual.get(key) != Some(it))?
    {
        Value::List(_) => Some((option, user.list(key)?.join(","))),
        value => Some((option, value.to_string())),
    };
    OPTIONS.into_iter().filter_map(change).collect()
}

/// Those of them that take access away.
fn revocations(user: &Instance, (actual, leaves_group): &(Values, bool)) -> Vec<Argument> {
    let mut all = changes(user, actual);
    all.retain(|(option, value)| match *option {
        "--groups" => *leaves_group,
        "--shell" => value.ends_with("/nologin") || value.ends_with("/false"),
        _ => false,
    });
    all
}

fn key_list(user: &Instance) -> KeyList {
    let lines = user.list(KEYS).map(|all| all.into_iter().map(str::to_owned).collect());
    KeyList {
        is_exclusive: lines.is_some()
            && user.flag(EXCLUSIVE) == Some(true)
            && !is_leaving(&user.node.cfg, user.prefix()),
        lines: lines.unwrap_or_default(),
    }
}

fn revokes(keys: &KeyList, replaced: &[String]) -> bool {
    replaced.iter().any(|line| !keys.lines.iter().any(|it| it.trim() == line))
}

fn incomplete(key: &str) -> String {
    format!("the key {key:?} is incomplete; copy all of its .pub file")
}

/// Says so if the shell of a user with keys does not exist.
fn missing_shell(user: &Instance, shell: &str) -> Option<String> {
    let has_keys = user.list(KEYS).is_some_and(|it| !it.is_empty());
    (has_keys && !shell.is_empty() && !Path::new(shell).exists())
        .then(|| format!("its shell {shell} does not exist, so it cannot log in"))
}

async fn observe_keys(user: &Instance, home: &Home, actual: &mut Actual) -> Result {
    let (old, obstacle) = match home.read().await {
        Err(_) if user.value(KEYS).is_none() => return Ok(()),
        read => read?,
    };
    let keys = key_list(user);
    let (new, replaced) = old.with(&keys);
    actual.is_urgent |= revokes(&keys, &replaced);
    let is_same = replaced.iter().eq(keys.lines.iter().map(|it| it.trim()));
    actual.drift.extend(
        old.difference(&new).filter(|_| is_same || user.value(KEYS).is_none()).map(str::to_owned),
    );
    if let Some(declared) = user.value(KEYS) {
        let found = if is_same || new == old {
            declared.clone()
        } else {
            replaced.into_iter().map(Value::from).collect()
        };
        actual.settings.get_or_insert_default().insert(KEYS.to_owned(), found);
    }
    if new != old.with(&KeyList { is_exclusive: false, ..keys.clone() }).0 {
        actual.settings.get_or_insert_default().insert(EXCLUSIVE.to_owned(), false.into());
    }
    actual.drift.extend(obstacle.filter(|_| !keys.lines.is_empty()));
    actual.drift.extend(keys.lines.iter().filter(|it| is_truncated(it)).map(|it| incomplete(it)));
    Ok(())
}

/// Refuses a home directory that contains another user's home, or a mount point.
fn check_own_home(name: &str, home: &str) -> Result {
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

impl Users {
    /// `data` is the module's directory.
    pub(in crate::system) fn new(data: PathBuf) -> Self {
        Self { locks: Locks(data), sshd: Sshd::default() }
    }

    fn taken(&self, user: &Instance) -> Taken {
        Taken(self.locks.0.join(format!("{}.taken", user.name)))
    }

    async fn home(&self, row: &[String]) -> Result<Home> {
        Ok(Home::of(row, self.sshd.settings(row).await)?)
    }

    /// Writes the declared keys. Without any, it only removes the block, if it can read the file.
    async fn write_keys(&self, user: &Instance, only_to_revoke: bool) -> Result {
        let Some(row) = row_of(user)? else { return Ok(()) };
        let (home, keys) = (self.home(&row).await?, key_list(user));
        let old = match home.read().await {
            Err(_) if user.value(KEYS).is_none() => return Ok(()),
            read => read?.0,
        };
        let (new, replaced) = old.with(&keys);
        if new == old || only_to_revoke && !revokes(&keys, &replaced) {
            Ok(())
        } else {
            self.taken(user).write(&home, &old, new).await
        }
    }

    pub(in crate::system) fn declaration() -> ResourceType {
        let flag = |doc| Setting::new(Type::Bool, doc).parameter();
        let list = |doc| Setting::new(Type::Texts, doc);
        ResourceType::new("users")
            .batch()
            .parallel(PROCESSES_MAX)
            .on_leave(OnLeave::Keep)
            .recover()
            // `useradd` would create the group of the user's name with another id.
            .after_namesake("userGroups")
            .setting("uid", Setting::new(ID, "The user id; a free one by default."))
            .setting(
                "group",
                Setting::text("The primary group; one of the user's name by default.")
                    .refers_to("userGroups"),
            )
            .setting(
                "groups",
                list("All supplementary groups; unchanged by default.").refers_to("userGroups"),
            )
            .setting("comment", Setting::text("The full name."))
            .setting(
                "home",
                Setting::text("The home directory. A change moves no files.").place(Place::Entry),
            )
            .setting("shell", Setting::text("The login shell."))
            .setting("system", flag("Creates a system account, without a home directory."))
            .setting(KEYS, list("SSH public keys. Keys added by hand stay."))
            .setting(
                EXCLUSIVE,
                Setting::new(Type::Bool, "Whether all keys but authorizedKeys are removed."),
            )
            .setting(
                "removeHome",
                flag("Whether ABSENT also deletes the home directory.").irreversible(),
            )
    }

    async fn observe_local(
        &self,
        user: &Instance,
        row: &[String],
        groups: &Table,
        has_expired: bool,
    ) -> Result<Actual> {
        let found = settings(user, row, groups).await;
        if !user.is_present {
            return Ok(Actual::present(found.0).urgent(!has_expired && row[2] != "0"));
        }
        let is_urgent = !revocations(user, &found).is_empty();
        let is_shut_out =
            has_expired && (self.locks.is_locked(&user.name) || !key_list(user).lines.is_empty());
        let mut actual = Actual::present(found.0)
            .urgent(is_urgent)
            .drift(missing_shell(user, &row[6]))
            .drift(is_shut_out.then(|| "its account has expired, so it cannot log in".to_owned()));
        match observe_keys(user, &self.home(row).await?, &mut actual).await {
            // Unreadable keys must not hold up the other revocations.
            Err(why) if is_urgent => Ok(actual.drift([why.to_string()])),
            result => result.map(|()| actual),
        }
    }

    async fn create(&self, user: &Instance, kind: &str) -> Result {
        let mut arguments = [changes(user, &Values::new()), free_ranges(user)?].concat();
        let has_group = table("/etc/group", 4)?.contains_key(&user.name);
        config_file::write(self.group_marker(user), (has_group && user.is_enforced).then_some(""))?;
        if user.text("group").is_none() && has_group {
            arguments.push(("--gid", user.name.clone()));
        }
        // No password matches `*`. With the default `!`, sshd without PAM refuses keys too.
        arguments.push(("--password", "*".to_owned()));
        run(&["useradd", kind], &arguments, &user.name).await
    }

    /// A file that says that the group of a user's name was there before the user.
    fn group_marker(&self, user: &Instance) -> PathBuf {
        self.locks.0.join(format!("{}.group", user.name))
    }

    async fn remove(&self, user: &Instance, home: &str) -> Result {
        let group = || table("/etc/group", 4).map(|mut it| it.remove(&user.name));
        let is_declared = resource::exists(&user.node.cfg, &format!("/userGroups/{}/", user.name));
        let kept = group()?.filter(|_| is_declared || self.group_marker(user).exists());
        let mut command = vec!["userdel"];
        if user.flag("removeHome") == Some(true) {
            check_own_home(&user.name, home)?;
            command.push("--remove");
        }
        let removed = run(&command, &[], &user.name).await;
        // `userdel` also removes the group of the user's name.
        if let (Some(row), None) = (kept, group()?) {
            run(&["groupadd", "--non-unique"], &[("--gid", row[2].clone())], &user.name).await?;
        }
        removed
    }

    /// Changes everything but the keys.
    async fn change(&self, user: &Instance) -> Result {
        match (row_of(user)?, user.is_present) {
            (None, false) => {}
            (None, true) => {
                self.create(
                    user,
                    if user.flag("system") == Some(true) { "--system" } else { "--create-home" },
                )
                .await?;
            }
            (Some(row), false) => {
                self.recover(user).await?;
                self.remove(user, &row[5])
                    .await
                    .map_err(|why| format!("it can no longer log in, but {why}"))?;
            }
            (Some(row), true) => {
                self.locks.unlock(&user.name).await?;
                let arguments =
                    changes(user, &settings(user, &row, &table("/etc/group", 4)?).await.0);
                let shell =
                    arguments.iter().find(|it| it.0 == "--shell").filter(|_| user.is_enforced);
                shell.and_then(|it| missing_shell(user, &it.1)).map_or(Ok(()), Err)?;
                if !arguments.is_empty() {
                    run(&["usermod"], &arguments, &user.name).await?;
                }
            }
        }
        self.locks.unlock(&user.name).await
    }
}

impl Resource for Users {
    type Settings = Values;

    fn check(&self, user: &Instance) -> Result {
        if user.flag(EXCLUSIVE) == Some(true) && user.is_present && user.value(KEYS).is_none() {
            return Err("exclusiveKeys needs authorizedKeys; write [] to remove all keys".into());
        }
        let keys = key_list(user);
        if let Some(line) =
            keys.lines.iter().find(|it| keys.is_exclusive && user.is_present && !is_whole(it))
        {
            return Err(incomplete(line).into());
        }
        validate(user)
    }

    async fn observe(&self, user: &Instance) -> Result<Actual> {
        observe_alone(self, user).await
    }

    async fn observe_all(&self, all: &[Instance]) -> Result<Vec<Result<Actual>>> {
        // Only root can read the third.
        let (users, groups, shadow) =
            (table("/etc/passwd", 7)?, table("/etc/group", 4)?, shadow::rows().unwrap_or_default());
        let observe = async |user: &Instance| match users.get(&user.name) {
            Some(row) => {
                self.observe_local(
                    user,
                    row,
                    &groups,
                    shadow.get(&user.name).is_some_and(|it| shadow::has_expired(it)),
                )
                .await
            }
            None => remote(user, look_up(&user.name, User::from_name).await?.is_some()),
        };
        let mut seen = Vec::new();
        for chunk in all.chunks(8) {
            seen.extend(join_all(chunk.iter().map(&observe)).await);
        }
        Ok(seen)
    }

    async fn recover(&self, user: &Instance) -> Result {
        let Some(row) = row_of(user)? else { return Ok(()) };
        if !user.is_present {
            check_not_root(&row)?;
            return self.locks.lock(&user.name).await;
        }
        let mut result = self.write_keys(user, true).await;
        for argument in revocations(user, &settings(user, &row, &table("/etc/group", 4)?).await) {
            result = result.and(run(&["usermod"], &[argument], &user.name).await);
        }
        result
    }

    async fn apply(&self, user: &Instance) -> Result {
        let revoked = self.recover(user).await;
        self.change(user).await?;
        revoked.and(self.write_keys(user, false).await)
    }

    async fn save(&self, user: &Instance) -> Result<Saved> {
        match row_of(user)? {
            Some(row) if !user.is_present => {
                let removed: Removed =
                    (row[3].clone(), shadow::rows()?.remove(&user.name).unwrap_or_default());
                Ok([("state".to_owned(), serde_json::to_string(&removed)?)].into())
            }
            Some(row) if user.value(KEYS).is_some() => {
                let found = settings(user, &row, &table("/etc/group", 4)?).await;
                let files = match self.home(&row).await?.read().await {
                    Err(_) if !revocations(user, &found).is_empty() => return Ok(Saved::new()),
                    read => serde_json::to_string(&read?.0)?,
                };
                Ok([KEYS, EXCLUSIVE].map(|key| (key.to_owned(), files.clone())).into())
            }
            _ => Ok(Saved::new()),
        }
    }

    async fn restore(&self, user: &Instance, saved: &Saved) -> Result {
        if let Some(removed) = saved.get("state").filter(|_| user.is_present) {
            let (gid, row): Removed = serde_json::from_str(removed)?;
            if row_of(user)?.is_none() {
                // `userdel` has removed the group of the user's name.
                if user.text("group") == Some(&user.name)
                    && !table("/etc/group", 4)?.contains_key(&user.name)
                {
                    run(&["groupadd"], &[("--gid", gid)], &user.name).await?;
                }
                self.create(user, "--no-create-home").await?;
            }
            shadow::restore(&row).await?;
        }
        self.change(user).await?;
        let Some((row, files)) =
            row_of(user)?.zip(saved.get(KEYS).or_else(|| saved.get(EXCLUSIVE)))
        else {
            return Ok(());
        };
        self.taken(user).restore(&self.home(&row).await?, serde_json::from_str(files)?).await
    }
}
