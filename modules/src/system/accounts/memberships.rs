//! Remembers the declared groups of a user, to revoke them after somebody has renamed its account.

use std::{collections::BTreeSet, path::PathBuf};

use kraken_actors::module::resource::{Actual, Instance, Result, roster::names};
use kraken_engine::model::resource;
use serde::{Deserialize, Serialize};

use super::{
    Table,
    renamed::{self, is_undone},
    table,
};
use crate::{runtime::tool, system::config_file};

const GROUPS: &str = "groups";

type Names = BTreeSet<String>;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    uid: String,
    home: String,
    /// All accounts that had that id.
    accounts: Names,
    /// The groups that the user has had by its declaration.
    declared: Names,
    /// The groups that Kraken has added it to, and those that Kraken has removed it from.
    added: Names,
    removed: Names,
    /// Those of `added` that Kraken has since taken from its renamed account.
    #[serde(default)]
    taken_back: Names,
}

/// The account that has taken over the id of a user.
struct Heir {
    name: String,
    /// Whether it has the user's home too. Otherwise it may be a new account with a reused id.
    is_certain: bool,
    /// The groups that it is in and must leave.
    revoked: Names,
}

/// The names of the supplementary groups of an account.
pub(super) fn groups_of(name: &str, groups: &Table) -> Names {
    let joined = groups.values().filter(|it| it[3].split(',').any(|it| it == name));
    joined.map(|it| it[0].clone()).collect()
}

/// The names of the groups that a user declares by name or by number.
fn declared_groups(user: &Instance, groups: &Table) -> Option<Names> {
    let listed = user.list(GROUPS)?;
    let named = groups.values().filter(|it| listed.contains(&&*it[0]) || listed.contains(&&*it[2]));
    Some(named.map(|it| it[0].clone()).collect())
}

fn join(names: &Names) -> String {
    names.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

/// The records in the module's directory.
pub(super) struct Memberships(pub(super) PathBuf);

impl Memberships {
    fn path(&self, name: &str) -> PathBuf {
        self.0.join(format!("{name}.memberships"))
    }

    fn read(&self, name: &str) -> Option<Record> {
        config_file::json(self.path(name)).ok()?
    }

    fn write(&self, name: &str, record: Option<&Record>) -> Result {
        Ok(config_file::write(self.path(name), record.map(serde_json::to_vec).transpose()?)?)
    }

    /// Records the groups of a user that has its declared ones. `had` lists those before a change.
    pub(super) fn note(&self, user: &Instance, tables: [&Table; 2], had: Option<&Names>) -> Result {
        let [users, groups] = tables;
        let row = users.get(&user.name).filter(|_| user.is_enforced && user.is_present);
        let Some((row, has)) = row.zip(declared_groups(user, groups)) else { return Ok(()) };
        let before: Option<Record> = config_file::json(self.path(&user.name))?;
        let is_still_needed = |it: &Record| {
            heir_of(it, &user.name, tables)
                .is_some_and(|heir| !groups_of(&heir[0], groups).is_disjoint(&it.declared))
        };
        if has != groups_of(&user.name, groups) || before.as_ref().is_some_and(is_still_needed) {
            return Ok(());
        }
        let accounts = users.values().filter(|it| it[2] == row[2]).map(|it| it[0].clone());
        let mut after = Record {
            uid: row[2].clone(),
            home: row[5].clone(),
            accounts: accounts.collect(),
            ..before.clone().unwrap_or_default()
        };
        if let Some(had) = had {
            let (added, removed) = (&(&has - had) - &after.removed, &(had - &has) - &after.added);
            after.added.extend(added);
            after.removed.extend(removed);
        }
        after.declared.extend(has);
        if before.as_ref() == Some(&after) { Ok(()) } else { self.write(&user.name, Some(&after)) }
    }

    /// Whether a user has had declared groups under an id.
    pub(super) fn has_had_id(&self, name: &str, id: &str) -> bool {
        self.read(name).is_some_and(|it| it.uid == id)
    }

    /// Forgets a user whose groups an undo has restored.
    pub(super) fn finish_undo(&self, user: &Instance) -> Result {
        let is_own = |it: Record| {
            table("/etc/passwd", 7)
                .is_ok_and(|all| all.get(&user.name).is_some_and(|row| row[2] == it.uid))
        };
        if is_undone(&user.node.cfg, &user.name, GROUPS)
            && self.read(&user.name).is_some_and(is_own)
        {
            self.write(&user.name, None)?;
        }
        Ok(())
    }

    fn heir(&self, user: &Instance, tables: [&Table; 2]) -> Option<Heir> {
        let (cfg, record) = (&user.node.cfg, self.read(&user.name)?);
        let row = heir_of(&record, &user.name, tables)?;
        let (name, has) = (row[0].clone(), groups_of(&row[0], tables[1]));
        let prefix = format!("/users/{name}/");
        let is_declared =
            resource::is_enforced(cfg, &prefix) && !resource::is_leaving(cfg, &prefix);
        let revoked = if is_declared && cfg.get(&format!("{prefix}{GROUPS}")).is_some() {
            Names::new()
        } else if is_undone(cfg, &user.name, GROUPS) {
            record.added
        } else if resource::is_leaving(cfg, user.prefix()) {
            return None;
        } else if user.is_present {
            declared_groups(user, tables[1]).map_or_default(|it| &record.declared - &it)
        } else if is_declared {
            return None;
        } else {
            record.declared
        };
        Some(Heir { name, is_certain: row[5] == record.home, revoked: &revoked & &has })
    }

    /// A user that is being restored, without the groups that it lacks and that it only had because
    /// Kraken gave them to its former name, whose groups are undone too. `None` if there are none.
    pub(super) fn without_former_grants(
        &self,
        user: &Instance,
        [users, groups]: [&Table; 2],
    ) -> Option<Instance> {
        let cfg = &user.node.cfg;
        let uid = &users.get(&user.name).filter(|_| is_undone(cfg, &user.name, GROUPS))?[2];
        let wanted = declared_groups(user, groups)?;
        let missing = Some(&wanted - &groups_of(&user.name, groups)).filter(|it| !it.is_empty())?;
        let undone = names(&user.node, "users").into_iter().filter(|it| is_undone(cfg, it, GROUPS));
        let former = undone
            .filter_map(|it| self.read(it))
            .filter(|it| it.uid == *uid && !it.accounts.contains(&user.name));
        let grants: Names = former.flat_map(|it| &it.added | &it.taken_back).collect();
        let rest = &wanted - &(&grants & &missing);
        let list = rest.iter().map(|it| it.as_str().into()).collect();
        (rest != wanted).then(|| user.with_value(GROUPS, list))
    }

    /// The new name of a user's account, if it has been renamed.
    pub(super) fn new_name(&self, user: &Instance) -> Result<Option<String>> {
        let tables = [&table("/etc/passwd", 7)?, &table("/etc/group", 4)?];
        Ok(self.heir(user, tables).map(|it| it.name))
    }

    /// Refuses to create a user again while its renamed account exists, or may exist.
    pub(super) fn check_creation(&self, user: &Instance) -> Result {
        let tables = [&table("/etc/passwd", 7)?, &table("/etc/group", 4)?];
        let is_declared =
            |name: &str| resource::is_enforced(&user.node.cfg, &format!("/users/{name}/"));
        match self.heir(user, tables) {
            Some(Heir { name, is_certain: true, .. }) => renamed::refuse(&name),
            Some(Heir { name, .. }) if !is_declared(&name) => Err(format!(
                "{name} has its id and one of its groups; if that is this user, rename it back, \
                 and otherwise declare {name} too"
            )
            .into()),
            _ => Ok(()),
        }
    }

    /// Adds what becomes of a renamed account to the actual state of its user.
    pub(super) fn describe(
        &self,
        user: &Instance,
        tables: [&Table; 2],
        mut actual: Actual,
    ) -> Actual {
        let Some(heir) = self.heir(user, tables) else { return actual };
        let verb = if heir.is_certain { "has" } else { "may have" };
        let mut why = format!("it {verb} been renamed to {}", heir.name);
        if !heir.is_certain && !heir.revoked.is_empty() {
            why.push_str(" (this fails until you confirm that by hand)");
        }
        let due = heir.revoked;
        if is_undone(&user.node.cfg, &user.name, GROUPS) && !actual.exists {
            // The runtime restores a thing that stays only if it has some of Kraken's references.
            let due = due.iter().map(|it| it.as_str().into()).collect();
            actual.settings.get_or_insert_default().insert(GROUPS.to_owned(), due);
            actual.needed(Some(why))
        } else if due.is_empty() {
            actual
        } else {
            actual.drift([format!("{why}, which is still in {}", join(&due))]).urgent(true)
        }
    }

    /// Removes a renamed account from the groups that its user is to lose.
    pub(super) async fn revoke(&self, user: &Instance) -> Result {
        let tables = [&table("/etc/passwd", 7)?, &table("/etc/group", 4)?];
        let Some(Heir { name, is_certain, revoked }) = self.heir(user, tables) else {
            return Ok(());
        };
        if !is_certain && !revoked.is_empty() {
            return Err(format!(
                "it seems to have been renamed to {name}, which is still in {}; remove {name} from \
                 that by hand, or declare its groups",
                join(&revoked)
            )
            .into());
        }
        for group in &revoked {
            tool::run(&["gpasswd", "--delete", &name, "--", group]).await?;
            // If somebody adds the account again, that is no longer a grant of Kraken's.
            let mut record: Record = config_file::json(self.path(&user.name))?.unwrap_or_default();
            record.declared.remove(group);
            record.taken_back.extend(record.added.take(group));
            self.write(&user.name, Some(&record))?;
        }
        Ok(())
    }
}

/// The row of an account with a new name that has the id which a user has lost, and its home or
/// one of its groups.
fn heir_of<'a>(
    record: &Record,
    name: &str,
    [users, groups]: [&'a Table; 2],
) -> Option<&'a Vec<String>> {
    if users.get(name).is_some_and(|it| it[2] == record.uid) {
        return None;
    }
    users.values().find(|it| {
        it[2] == record.uid
            && !record.accounts.contains(&it[0])
            && (it[5] == record.home || !groups_of(&it[0], groups).is_disjoint(&record.declared))
    })
}
