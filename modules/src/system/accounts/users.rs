//! The module `users`. Each change that takes access away is made first, and whatever else fails.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use futures_util::future::join_all;
use kraken_actors::module::{
    Reporter, Resource,
    resource::{
        Actual, Instance, OnLeave, Place, ResourceType, Result, Saved, Setting, Values,
        roster::names,
    },
};
use kraken_engine::model::{
    manifest::Type,
    resource::{self, PROCESSES_MAX},
    value::Value,
};
use nix::unistd::User;
use serde::{Deserialize, Serialize};

use super::{
    Argument, ID, Table, check_not_root,
    creation::Creation,
    former_id, free_ranges, gid_marker,
    groups::{self, restore_gid},
    keys::{self, EXCLUSIVE, KEYS, Keys},
    look_up,
    memberships::{Memberships, groups_of},
    obstacles::{self, check_own_home, missing_shell},
    owners::{Ids, Owners},
    remote, renamed, run,
    shadow::{self, Locks},
    subordinate, table,
    user_settings::{changes, group_id, revocations, settings},
};
use crate::system::{config_file, observe_alone, validate};

pub(in crate::system) struct Users {
    locks: Locks,
    keys: Keys,
    memberships: Memberships,
    reporter: Option<Reporter>,
}

/// What is saved of a user who is removed: its primary group's id, its row of `/etc/shadow`, and
/// the groups that it administers.
#[derive(Serialize, Deserialize)]
struct Removed(String, Vec<String>, #[serde(default)] Vec<String>);

pub(super) fn row_of(user: &Instance) -> Result<Option<Vec<String>>> {
    Ok(table("/etc/passwd", 7)?.remove(&user.name))
}

fn ids(row: &[String]) -> Result<Ids> {
    Ok([row[2].parse()?, row[3].parse()?])
}

impl Users {
    /// `data` is the module's directory. There is no reporter while the machine boots.
    pub(in crate::system) fn new(data: PathBuf, reporter: Option<Reporter>) -> Self {
        let (locks, memberships) = (Locks(data.clone()), Memberships(data.clone()));
        Self { locks, keys: Keys::new(data), memberships, reporter }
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
                Setting::text("The home directory. A change moves no files.")
                    .place(Place::Entry)
                    .usual_parent("/home"),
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
        [users, groups]: [&Table; 2],
        has_expired: bool,
    ) -> Result<Actual> {
        let found = settings(user, row, groups).await;
        if !user.is_present {
            let mut actual = Actual::present(found.0).urgent(!has_expired && row[2] != "0");
            if user.flag("removeHome") == Some(true) {
                actual = actual.remark(&format!("its home {} is deleted", row[5]));
            }
            return Ok(if user.is_enforced {
                actual
            } else {
                actual.keep(self.other_logins(row).await)
            });
        }
        let is_urgent = !revocations(user, &found).is_empty();
        let has_keys = user.list(KEYS).is_some_and(|it| !it.is_empty());
        let shell = user.text("shell").filter(|it| *it != row[6]);
        let is_shut_out = has_expired && (self.locks.is_locked(&user.name) || has_keys);
        let is_unfinished = user.is_enforced && self.creation(user).is_open();
        let mut actual = Actual::present(found.0)
            .urgent(is_urgent)
            .drift(keys::exclusion_fault(user))
            .drift(is_unfinished.then(|| "its creation was interrupted".to_owned()))
            .drift(shell.or(has_keys.then_some(&row[6])).and_then(missing_shell))
            .drift(is_shut_out.then(|| "its account has expired, so it cannot log in".to_owned()));
        if resource::undo_mark(&user.node.cfg, user.prefix()).is_some()
            && let Some(group) = self.group_to_remove(user)?
        {
            let (name, id) = (&group[0], &group[2]);
            actual = actual.remark(&format!("the group {name} is removed; files keep its id {id}"));
        }
        match self.keys.observe(user, users, &mut actual).await {
            // Unreadable keys must not hold up the other revocations.
            Err(why) if is_urgent => Ok(actual.drift([why.to_string()])),
            result => result.map(|()| actual),
        }
    }

    /// Says so if an account has a login that Kraken has not given it.
    async fn other_logins(&self, row: &[String]) -> Option<String> {
        if shadow::has_password(&row[0]) {
            return Some("somebody has given it a password".to_owned());
        }
        self.keys.has_others(row).await.ok()?.then(|| "somebody has given it a key".to_owned())
    }

    async fn create(&self, user: &Instance, kind: &str) -> Result {
        renamed::check_creation(&self.keys, user, self.uid_marker(user).exists()).await?;
        self.memberships.check_creation(user)?;
        let mut arguments =
            [changes(user, &Values::new()), free_ranges(user, &self.locks.0)?].concat();
        let has_group = table("/etc/group", 4)?.contains_key(&user.name);
        config_file::write(self.group_marker(user), (has_group && user.is_enforced).then_some(""))?;
        if user.text("group").is_none() {
            let former = former_id(user, &gid_marker(&self.locks.0, &user.name), "gid")?;
            if let Some(gid) = former.clone().filter(|_| !has_group) {
                run(&["groupadd"], &[("--gid", gid)], &user.name).await?;
            }
            arguments.extend((has_group || former.is_some()).then(|| ("--gid", user.name.clone())));
        }
        arguments.extend(former_id(user, &self.uid_marker(user), "uid")?.map(|it| ("--uid", it)));
        let ranges = self.marker(user, subordinate::EXTENSION);
        arguments.extend(subordinate::arguments(&ranges, &user.name));
        // No password matches `*`. With the default `!`, sshd without PAM refuses keys too.
        arguments.push(("--password", "*".to_owned()));
        let uid = user.value("uid").map(Value::to_string);
        let is_second_name = table("/etc/passwd", 7)?
            .values()
            .any(|it| Some(&it[2]) == uid.as_ref() && user.text("home") == Some(&it[5]));
        let command: Vec<&str> =
            ["useradd", kind].into_iter().chain(is_second_name.then_some("--non-unique")).collect();
        let home =
            user.text("home").map_or_else(|| Path::new("/home").join(&user.name), PathBuf::from);
        self.creation(user).begin(kind == "--create-home" && !home.exists())?;
        if let Err(why) = run(&command, &arguments, &user.name).await {
            return row_of(user)?
                .map_or_else(|| self.creation(user).end(), |_| Ok(()))
                .and(Err(why));
        }
        self.finish_creation(user).await
    }

    async fn warn(&self, user: &Instance, warnings: impl IntoIterator<Item = String>) {
        let Some(reporter) = &self.reporter else { return };
        for warning in warnings {
            reporter.event(user.node.uid, warning).await;
        }
    }

    pub(super) fn creation(&self, user: &Instance) -> Creation {
        Creation(self.marker(user, "creating"))
    }

    async fn finish_creation(&self, user: &Instance) -> Result {
        subordinate::give_back(&self.marker(user, subordinate::EXTENSION), &user.name).await?;
        self.creation(user).end()
    }

    /// A file about a user in the module's directory.
    fn marker(&self, user: &Instance, extension: &str) -> PathBuf {
        self.locks.0.join(format!("{}.{extension}", user.name))
    }

    /// A file that says that the group of a user's name was there before the user.
    fn group_marker(&self, user: &Instance) -> PathBuf {
        self.marker(user, "group")
    }

    /// A file with the id of a user that was removed.
    fn uid_marker(&self, user: &Instance) -> PathBuf {
        self.marker(user, "uid")
    }

    /// The new name of an account that an undo leaves, as Kraken has no keys on it any more.
    fn left_as(&self, user: &Instance, users: &Table) -> Option<String> {
        let row = renamed::without_keys(&self.keys, user, users)?;
        (!self.uid_marker(user).exists()).then(|| row[0].clone())
    }

    /// Fails while an undo has yet to bring back the account that a user was renamed to, which
    /// Kraken has removed since. It comes back with what Kraken gave it under the former name.
    fn check_heir_is_back(&self, user: &Instance, users: &Table) -> Result {
        let cfg = &user.node.cfg;
        if users.contains_key(&user.name)
            || !resource::is_restored(cfg, user.prefix())
            || self.uid_marker(user).exists()
        {
            return Ok(());
        }
        let is_heir = |name: &&str| {
            let id =
                config_file::text(self.locks.0.join(format!("{name}.uid"))).unwrap_or_default();
            !users.contains_key(*name)
                && renamed::is_undone(cfg, name, "state")
                && (self.keys.has_had_id(&user.name, &id)
                    || self.memberships.has_had_id(&user.name, &id))
        };
        let heir = names(&user.node, "users").into_iter().find(is_heir);
        heir.map_or(Ok(()), |it| Err(format!("it waits until users/{it} is restored").into()))
    }

    /// The group that `useradd` gave a user that was removed and declared again, if an undo now
    /// returns the user to another.
    fn group_to_remove(&self, user: &Instance) -> Result<Option<Vec<String>>> {
        let (own, row) = (table("/etc/group", 4)?.remove(&user.name), row_of(user)?);
        let is_left = |own: &Vec<String>| {
            row.as_ref().is_some_and(|it| it[3] == own[2])
                && user.text("group").is_some_and(|it| it != own[0] && it != own[2])
        };
        let is_new = self.uid_marker(user).exists() && !self.group_marker(user).exists();
        let may_go = is_new && user.is_present && groups::is_private(user)?;
        Ok(own.filter(|it| may_go && is_left(it)))
    }

    async fn remove(&self, user: &Instance, row: &[String]) -> Result {
        config_file::write(self.uid_marker(user), Some(&row[2]))?;
        self.creation(user).end()?;
        subordinate::note(&self.marker(user, subordinate::EXTENSION), &user.name)?;
        let group = || table("/etc/group", 4).map(|mut it| it.remove(&user.name));
        let is_declared = resource::exists(&user.node.cfg, &format!("/userGroups/{}/", user.name));
        let kept = group()?.filter(|_| is_declared || self.group_marker(user).exists());
        if group()?.is_some_and(|it| it[2] == row[3]) {
            config_file::write(gid_marker(&self.locks.0, &user.name), Some(&row[3]))?;
        }
        let mut command = vec!["userdel"];
        if user.flag("removeHome") == Some(true) {
            check_own_home(&user.name, &row[5])?;
            command.push("--remove");
        }
        let removed = run(&command, &[], &user.name).await;
        // `userdel` also removes the group of the user's name.
        if let (Some(row), None) = (kept, group()?) {
            run(&["groupadd", "--non-unique"], &[("--gid", row[2].clone())], &user.name).await?;
        }
        removed
    }

    /// Runs `usermod`, and looks after the files that it gives other ids.
    async fn modify(&self, user: &Instance, row: &[String], arguments: &[Argument]) -> Result {
        let (owners, old) = (Owners(self.marker(user, "owners")), ids(row)?);
        // An earlier attempt may have been interrupted.
        owners.restore(&row[5], old).await?;
        if arguments.is_empty() {
            return Ok(());
        }
        let gid = match user.text("group") {
            Some(group) => group_id(group, &table("/etc/group", 4)?).await,
            None => None,
        };
        let new = [user.value("uid").map(Value::to_string), gid];
        let new =
            [0, 1].map(|it| new[it].as_ref().and_then(|id| id.parse().ok()).unwrap_or(old[it]));
        let home = user.text("home").unwrap_or(&row[5]);
        owners.note(home, old, new).await?;
        run(&["usermod"], arguments, &user.name).await?;
        owners.restore(home, new).await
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
                self.remove(user, &row)
                    .await
                    .map_err(|why| format!("it can no longer log in, but {why}"))?;
            }
            (Some(row), true) => {
                self.locks.unlock(&user.name).await?;
                if self.creation(user).is_open() {
                    self.creation(user).fill_home(&row[5], ids(&row)?).await?;
                    self.finish_creation(user).await?;
                }
                let arguments =
                    changes(user, &settings(user, &row, &table("/etc/group", 4)?).await.0);
                let shell =
                    arguments.iter().find(|it| it.0 == "--shell").filter(|_| user.is_enforced);
                shell.and_then(|it| missing_shell(&it.1)).map_or(Ok(()), Err)?;
                self.modify(user, &row, &arguments).await?;
            }
        }
        self.locks.unlock(&user.name).await
    }

    /// `is_namesake` says that the saved keys are those of a renamed account, and not of this one.
    async fn restore_account(&self, user: &Instance, saved: &Saved, is_namesake: bool) -> Result {
        let mut new_group = None;
        if let Some(removed) = saved.get("state").filter(|_| user.is_present) {
            let Removed(gid, row, administered) = serde_json::from_str(removed)?;
            new_group = self.group_to_remove(user)?.filter(|it| it[2] != gid);
            if row_of(user)?.is_none() {
                // `userdel` has removed the group of the user's name.
                if user.text("group") == Some(&user.name)
                    && !table("/etc/group", 4)?.contains_key(&user.name)
                {
                    run(&["groupadd"], &[("--gid", gid)], &user.name).await?;
                }
                self.create(user, "--no-create-home").await?;
            } else if user.text("group") == Some(&user.name) {
                self.warn(user, restore_gid(&user.name, &gid).await?).await;
            }
            shadow::restore(&row).await?;
            shadow::make_administrator(&user.name, &administered).await?;
        }
        // The keys are restored whatever else fails.
        let changed = if user.is_present { self.change(user).await } else { Ok(()) };
        if let Some(row) = row_of(user)? {
            if is_namesake {
                self.keys.restore_namesake(&row).await?;
            } else {
                self.warn(user, self.keys.restore(&row, saved).await?).await;
            }
            renamed::finish(&self.keys, user)?;
        }
        if user.is_present {
            changed?;
            let Some(row) = new_group else { return Ok(()) };
            return groups::remove(&self.locks.0, &row).await;
        }
        // Its home stays, and may be another user's too.
        self.keys.write(user, true).await.and(self.change(user).await)
    }
}

impl Resource for Users {
    type Settings = Values;

    fn check(&self, user: &Instance) -> Result {
        validate(user)
    }

    async fn observe(&self, user: &Instance) -> Result<Actual> {
        observe_alone(self, user).await
    }

    async fn observe_all(&self, all: &[Instance]) -> Result<Vec<Result<Actual>>> {
        // Only root can read the third.
        let (users, groups, shadow) =
            (table("/etc/passwd", 7)?, table("/etc/group", 4)?, shadow::rows().unwrap_or_default());
        let observe = async |user: &Instance| {
            self.check_heir_is_back(user, &users)?;
            let has_expired = shadow.get(&user.name).is_some_and(|it| shadow::has_expired(it));
            let narrowed = self.memberships.without_former_grants(user, [&users, &groups]);
            let target = narrowed.as_ref().unwrap_or(user);
            let mut actual = match users.get(&user.name) {
                Some(row) => {
                    self.observe_local(target, row, [&users, &groups], has_expired).await?
                }
                None => remote(user, look_up(&user.name, User::from_name).await?.is_some())?,
            };
            if !user.is_present && !actual.exists && user.flag("removeHome") == Some(true) {
                actual = actual.remark("the account is already gone, so no home is deleted");
            }
            // The groups that it does not get back count as restored.
            if let Some(has) = actual.settings.as_mut().and_then(|it| it.get_mut("groups"))
                && let Some(wanted) = user.value("groups")
                && Some(&*has) == target.value("groups")
            {
                has.clone_from(wanted);
            }
            let left = self.left_as(user, &users).map(|it| format!("it has been renamed to {it}"));
            let actual = if left.is_some() { actual.needed(left) } else { actual };
            // Groups that were right from the start have had no step to record them.
            drop(self.memberships.note(user, [&users, &groups], None));
            let actual = self.memberships.describe(user, [&users, &groups], actual);
            renamed::note(&self.keys, user, &users, actual).await
        };
        let mut seen = Vec::new();
        for chunk in all.chunks(8) {
            seen.extend(join_all(chunk.iter().map(&observe)).await);
        }
        Ok(seen)
    }

    async fn recover(&self, user: &Instance) -> Result {
        let mut result = renamed::revoke(&self.keys, user).await;
        result = result.and(self.memberships.revoke(user).await);
        let Some(row) = row_of(user)? else { return result };
        if !user.is_present {
            check_not_root(&row)?;
            return result.and(self.locks.lock(&user.name).await);
        }
        result = result.and(self.keys.write(user, true).await);
        for argument in revocations(user, &settings(user, &row, &table("/etc/group", 4)?).await) {
            result = result.and(run(&["usermod"], &[argument], &user.name).await);
        }
        result
    }

    async fn apply(&self, user: &Instance) -> Result {
        let had = groups_of(&user.name, &table("/etc/group", 4)?);
        let revoked = self.recover(user).await;
        self.change(user).await?;
        let tables = [&table("/etc/passwd", 7)?, &table("/etc/group", 4)?];
        let noted = self.memberships.note(user, tables, Some(&had));
        revoked.and(self.keys.write(user, false).await).and(noted)
    }

    async fn preview(&self, differing: &[Instance]) -> BTreeMap<String, String> {
        obstacles::of_users(differing).await.unwrap_or_default()
    }

    async fn save(&self, user: &Instance) -> Result<Saved> {
        let (row, mut saved) = (row_of(user)?, Saved::new());
        if let Some(row) = row.as_ref().filter(|_| !user.is_present) {
            let password = shadow::rows()?.remove(&user.name).unwrap_or_default();
            let removed = Removed(row[3].clone(), password, shadow::administered_by(&user.name));
            saved.insert("state".to_owned(), serde_json::to_string(&removed)?);
        } else if user.value(KEYS).is_none() {
            return Ok(saved);
        }
        match self.keys.save(&user.name, row.as_deref()).await {
            Ok(files) => saved.extend([KEYS, EXCLUSIVE].map(|key| (key.to_owned(), files.clone()))),
            // A removal does not change the keys.
            Err(_) if !user.is_present => {}
            Err(why) => {
                let groups = table("/etc/group", 4)?;
                let Some(row) = row else { return Err(why) };
                if revocations(user, &settings(user, &row, &groups).await).is_empty() {
                    return Err(why);
                }
            }
        }
        Ok(saved)
    }

    async fn restore(&self, user: &Instance, saved: &Saved) -> Result {
        let revoked = self.memberships.revoke(user).await;
        let is_renamed = renamed::restore(&self.keys, user, saved).await?;
        let users = table("/etc/passwd", 7)?;
        let new_name = self.memberships.new_name(user)?.or_else(|| self.left_as(user, &users));
        if users.contains_key(&user.name) || !is_renamed && new_name.is_none() {
            let tables = [&users, &table("/etc/group", 4)?];
            let narrowed = self.memberships.without_former_grants(user, tables);
            self.restore_account(narrowed.as_ref().unwrap_or(user), saved, is_renamed).await?;
        }
        revoked.and_then(|()| self.memberships.finish_undo(user))
    }
}
