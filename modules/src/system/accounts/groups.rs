//! The module `userGroups`.

use kraken_actors::module::{
    Resource,
    resource::{Actual, Instance, OnLeave, ResourceType, Result, Saved, Setting, Values},
};
use kraken_engine::model::{manifest::Type, resource::PROCESSES_MAX, value::Value};
use nix::unistd::Group;

use super::{ID, check_not_root, free_ranges, look_up, remote, run, table};
use crate::system::{observe_alone, validate, values};

pub(in crate::system) struct UserGroups;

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
                    Ok(Actual::present(values([("gid", row[2].parse().ok().map(Value::Int))])))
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
                run(command, &[gid, free_ranges(group, &[])?].concat(), &group.name).await
            }
            (Some(row), true) if gid.iter().any(|it| it.1 != row[2]) => {
                run(&["groupmod"], &gid, &group.name).await
            }
            (Some(row), false) => {
                check_not_root(row)?;
                run(&["groupdel"], &[], &group.name).await
            }
            _ => Ok(()),
        }
    }

    /// Keeps the members of a group that is to be removed.
    async fn save(&self, group: &Instance) -> Result<Saved> {
        let row = table("/etc/group", 4)?
            .remove(&group.name)
            .filter(|row| !group.is_present && !row[3].is_empty());
        Ok(row.map(|row| ("state".to_owned(), row[3].clone())).into_iter().collect())
    }

    async fn restore(&self, group: &Instance, saved: &Saved) -> Result {
        self.apply(group).await?;
        for member in
            saved.get("state").filter(|_| group.is_present).into_iter().flat_map(|it| it.split(','))
        {
            if look_up(member, nix::unistd::User::from_name).await?.is_some() {
                run(&["gpasswd"], &[("--add", member.to_owned())], &group.name).await?;
            }
        }
        Ok(())
    }
}
