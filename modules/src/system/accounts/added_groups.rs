//! The setting `addGroups` of a user, which leaves its other groups alone.

use std::{collections::BTreeSet, path::PathBuf};

use kraken_actors::module::resource::{Actual, Instance, Result};
use kraken_engine::model::{resource, value::Value};

use super::{Table, memberships::groups_of, table};
use crate::{runtime::tool, system::config_file};

pub(super) const ADD_GROUPS: &str = "addGroups";

type Names = BTreeSet<String>;

/// The module's directory. It lists, for each user, the groups that Kraken has added it to.
pub(super) struct AddedGroups(pub(super) PathBuf);

/// The name of a group that is given by name or by number.
fn name_of<'a>(group: &'a str, groups: &'a Table) -> &'a str {
    let by_id = || groups.values().find(|it| it[2] == group);
    groups.get(group).or_else(by_id).map_or(group, |it| &it[0])
}

impl AddedGroups {
    pub(super) fn check(user: &Instance) -> Result {
        let all = user.list("groups");
        for group in user.list(ADD_GROUPS).unwrap_or_default() {
            if all.as_ref().is_some_and(|it| !it.contains(&group)) {
                let why = format!("groups is the complete list, so it must have {group} too");
                return Err(why.into());
            }
        }
        Ok(())
    }

    fn path(&self, user: &Instance) -> PathBuf {
        self.0.join(format!("{}.added", user.name))
    }

    /// The record, which is also what is saved for an undo.
    pub(super) fn save(&self, user: &Instance) -> Result<String> {
        Ok(config_file::text(self.path(user))?)
    }

    fn read(&self, user: &Instance) -> Result<Names> {
        Ok(self.save(user)?.lines().map(str::to_owned).collect())
    }

    fn note(&self, user: &Instance, group: &str, is_added: bool) -> Result {
        let mut all = self.read(user)?;
        all.retain(|it| it != group);
        all.extend(is_added.then(|| group.to_owned()));
        let text: String = all.iter().flat_map(|it| [it, "\n"]).collect();
        Ok(config_file::write(self.path(user), Some(text).filter(|it| !it.is_empty()))?)
    }

    /// The groups that Kraken has added, and that an undo has taken from the list.
    fn dropped(&self, user: &Instance, groups: &Table) -> Result<Names> {
        let dropped = resource::dropped_items(&user.node.cfg, user.prefix(), ADD_GROUPS);
        let dropped: Names = dropped.iter().map(|it| name_of(it, groups).to_owned()).collect();
        Ok(&(&dropped & &self.read(user)?) - &Self::declared(user, groups))
    }

    fn declared(user: &Instance, groups: &Table) -> Names {
        let cfg = &user.node.cfg;
        let paths = [ADD_GROUPS, "groups"].map(|key| [user.prefix(), key].concat());
        let all = paths.iter().filter_map(|it| cfg.get(it)).flat_map(Value::texts);
        let all = all.filter(|_| resource::is_enforced(cfg, user.prefix()));
        all.map(|it| name_of(it, groups).to_owned()).collect()
    }

    pub(super) fn observe(&self, user: &Instance, actual: &mut Actual) -> Result {
        let settings = actual.settings.as_mut().filter(|_| actual.exists);
        let Some((wanted, settings)) = user.list(ADD_GROUPS).zip(settings) else { return Ok(()) };
        let groups = table("/etc/group", 4)?;
        let has = groups_of(&user.name, &groups);
        let joined = wanted.into_iter().filter(|it| has.contains(name_of(it, &groups)));
        settings.insert(ADD_GROUPS.to_owned(), joined.map(Value::from).collect());
        for group in &self.dropped(user, &groups)? & &has {
            actual.drift.push(format!("it is in {group}, which the undo takes back"));
            actual.is_urgent = true;
        }
        Ok(())
    }

    async fn take_back(&self, user: &Instance, from: Names) -> Result {
        let has = groups_of(&user.name, &table("/etc/group", 4)?);
        for group in from {
            if has.contains(&group) {
                tool::run(&["gpasswd", "--delete", &user.name, "--", &group]).await?;
            }
            self.note(user, &group, false)?;
        }
        Ok(())
    }

    pub(super) async fn revoke(&self, user: &Instance) -> Result {
        if user.value(ADD_GROUPS).is_none() {
            return Ok(());
        }
        self.take_back(user, self.dropped(user, &table("/etc/group", 4)?)?).await
    }

    pub(super) async fn apply(&self, user: &Instance) -> Result {
        for group in user.list(ADD_GROUPS).filter(|_| user.is_present).unwrap_or_default() {
            let groups = table("/etc/group", 4)?;
            let group = name_of(group, &groups);
            if !groups.contains_key(group) {
                return Err(format!("the local group {group:?} does not exist").into());
            }
            if !groups_of(&user.name, &groups).contains(group) {
                self.note(user, group, true)?;
                tool::run(&["gpasswd", "--add", &user.name, "--", group]).await?;
            }
        }
        Ok(())
    }

    /// Takes back the groups that Kraken has added since it saved the record.
    pub(super) async fn restore(&self, user: &Instance, saved: &str) -> Result {
        let mut kept = Self::declared(user, &table("/etc/group", 4)?);
        kept.extend(saved.lines().map(str::to_owned));
        self.take_back(user, &self.read(user)? - &kept).await
    }
}
