//! The module `userGroups`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use kraken_actors::module::{
    Resource,
    resource::{Actual, Instance, OnLeave, ResourceType, Result, Saved, Setting, Values},
};
use kraken_engine::model::{
    manifest::Type,
    resource::{self, PROCESSES_MAX},
    value::Value,
};
use nix::unistd::{Group, User};

use super::{
    ID, check_not_root, former_id, free_ranges, gid_marker, look_up, obstacles, remote, run, table,
};
use crate::{
    runtime::tool,
    system::{config_file, observe_alone, validate, values},
};

/// The module's directory, which has the id of each removed group.
pub(in crate::system) struct UserGroups(pub(in crate::system) PathBuf);

impl UserGroups {
    pub(in crate::system) fn declaration() -> ResourceType {
        ResourceType::new("userGroups")
            .batch()
            .parallel(PROCESSES_MAX)
            .on_leave(OnLeave::Keep)
            .setting("gid", Setting::new(ID, "The group id; a free one by default."))
            .setting("system", Setting::new(Type::Bool, "Creates a system group.").parameter())
    }
}

impl Resource for UserGroups {
    type Settings = Values;

    fn check(&self, group: &Instance) -> Result {
        validate(group)
    }

    async fn observe(&self, group: &Instance) -> Result<Actual> {
        observe_alone(self, group).await
    }

    async fn observe_all(&self, all: &[Instance]) -> Result<Vec<Result<Actual>>> {
        let (groups, mut seen) = (table("/etc/group", 4)?, Vec::new());
        for group in all {
            seen.push(match groups.get(&group.name) {
                None => look_up(&group.name, Group::from_name)
                    .await
                    .and_then(|it| remote(group, it.is_some())),
                Some(row) => {
                    let actual =
                        Actual::present(values([("gid", row[2].parse().ok().map(Value::Int))]));
                    other_member(group, row).map(|it| actual.needed(it))
                }
            });
        }
        Ok(seen)
    }

    async fn apply(&self, group: &Instance) -> Result {
        let gid = Vec::from_iter(group.value("gid").map(|gid| ("--gid", gid.to_string())));
        match (table("/etc/group", 4)?.get(&group.name), group.is_present) {
            (None, true) => {
                let command: &[&str] = if group.flag("system") == Some(true) {
                    &["groupadd", "--system"]
                } else {
                    &["groupadd"]
                };
                let former = former_id(group, &gid_marker(&self.0, &group.name), "gid")?;
                let former = Vec::from_iter(former.map(|it| ("--gid", it)));
                run(command, &[gid, former, free_ranges(group, &self.0)?].concat(), &group.name)
                    .await
            }
            (Some(row), true) if gid.iter().any(|it| it.1 != row[2]) => {
                run(&["groupmod"], &gid, &group.name).await
            }
            (Some(row), false) => remove(&self.0, row).await,
            _ => Ok(()),
        }
    }

    async fn preview(&self, differing: &[Instance]) -> BTreeMap<String, String> {
        obstacles::of_groups(differing).unwrap_or_default()
    }

    /// Keeps the password, the administrators and the members of a group that is to be removed.
    async fn save(&self, group: &Instance) -> Result<Saved> {
        let Some(row) = table("/etc/group", 4)?.remove(&group.name).filter(|_| !group.is_present)
        else {
            return Ok(Saved::new());
        };
        let shadow = table("/etc/gshadow", 4).unwrap_or_default().remove(&group.name);
        let shadow = shadow.map_or_default(|it| format!(":{}:{}", it[2], it[1]));
        Ok([("state".to_owned(), [&*row[3], &shadow].concat())].into())
    }

    async fn restore(&self, group: &Instance, saved: &Saved) -> Result {
        self.apply(group).await?;
        let Some(saved) = saved.get("state").filter(|_| group.is_present) else { return Ok(()) };
        let mut fields = saved.split(':');
        for member in existing(fields.next()).await? {
            run(&["gpasswd"], &[("--add", member.to_owned())], &group.name).await?;
        }
        let administrators = existing(fields.next()).await?.join(",");
        if !administrators.is_empty() {
            run(&["gpasswd"], &[("--administrators", administrators)], &group.name).await?;
        }
        if let Some(password) = fields.next().filter(|it| *it != "!") {
            let line = format!("{}:{password}\n", group.name);
            tool::feed(&["chgpasswd", "--encrypted"], &line).await?;
        }
        Ok(())
    }
}

/// Gives the group of a user's name its earlier id. Returns a warning if another group has that.
pub(super) async fn restore_gid(name: &str, gid: &str) -> Result<Option<String>> {
    let groups = table("/etc/group", 4)?;
    if groups.get(name).is_none_or(|it| it[2] == gid) {
        return Ok(None);
    }
    if let Some(other) = groups.values().find(|it| it[2] == gid) {
        return Ok(Some(format!("the group {name} has a new id, because {} has {gid}", other[0])));
    }
    run(&["groupmod"], &[("--gid", gid.to_owned())], name).await.map(|()| None)
}

/// Whether the group of a user's name is undeclared and has no member but that user.
pub(super) fn is_private(user: &Instance) -> Result<bool> {
    let is_declared = resource::exists(&user.node.cfg, &format!("/userGroups/{}/", user.name));
    let users = table("/etc/passwd", 7)?;
    let has_no_other = |row: &Vec<String>| {
        row[3].is_empty() && users.values().all(|it| it[3] != row[2] || it[0] == user.name)
    };
    Ok(!is_declared && table("/etc/group", 4)?.get(&user.name).is_some_and(has_no_other))
}

/// Removes a group. Its id is kept free, because files may still have it.
/// `data` is the directory of either module.
pub(super) async fn remove(data: &Path, row: &[String]) -> Result {
    check_not_root(row)?;
    config_file::write(gid_marker(data, &row[0]), Some(&row[2]))?;
    run(&["groupdel"], &[], &row[0]).await
}

/// Whether the node has yet to take a user out of a group. `key` is the user's setting for that.
fn loses_member(group: &Instance, row: &[String], user: &str, key: &str) -> bool {
    let (cfg, prefix) = (&group.node.cfg, format!("/users/{user}/"));
    let declared = cfg.get(&[&prefix, key].concat());
    let mut names = declared.into_iter().flat_map(|it| it.texts().chain(it.as_str()));
    let is_listed = names.any(|it| it == row[0] || it == row[2]);
    if resource::is_enforced(cfg, &prefix) {
        let is_undone = |it: &Value| it.texts().any(|it| it == key);
        return !is_listed
            && (declared.is_some() || resource::undo_mark(cfg, &prefix).is_some_and(is_undone));
    }
    let reported = |key: &str| group.node.dsc.get([&prefix, key].concat().as_str())?.as_str();
    let is_done = reported("state") == Some("ABSENT") && reported("spec") != Some("OUTDATED");
    (is_listed || user == row[0]) && resource::is_restored(cfg, &prefix) && !is_done
}

/// Says so if a group that is to go has a member that stays.
fn other_member(group: &Instance, row: &[String]) -> Result<Option<String>> {
    if group.is_enforced || group.is_present {
        return Ok(None);
    }
    let users = table("/etc/passwd", 7)?;
    let primary = users.values().filter(|it| it[3] == row[2]).map(|it| (&*it[0], "group"));
    let mut members = row[3].split_terminator(',').map(|it| (it, "groups")).chain(primary);
    let member = members.find(|it| !loses_member(group, row, it.0, it.1));
    Ok(member.map(|it| format!("{} is a member of it", it.0)))
}

/// Those users of a list with commas that still exist.
async fn existing(list: Option<&str>) -> Result<Vec<&str>> {
    let mut found = Vec::new();
    for name in list.unwrap_or_default().split_terminator(',') {
        found.extend(look_up(name, User::from_name).await?.map(|_| name));
    }
    Ok(found)
}
