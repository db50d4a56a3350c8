//! Observes, writes, saves and restores the declared SSH keys of users.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use kraken_actors::module::resource::{Actual, Instance, Result, Saved, roster};
use kraken_engine::model::{resource, value::Value};

use super::{
    Table,
    authorized_keys::{KeyFiles, Taken, Unwritten},
    home::Home,
    key_line,
    key_list::{KeyList, key_lines},
    key_origins::KeyOrigins,
    shadow,
    sshd::Sshd,
    table,
};
use crate::system::config_file;

pub(super) const KEYS: &str = "authorizedKeys";
pub(super) const EXCLUSIVE: &str = "exclusiveKeys";
/// Most undeclared keys of a user that a plan names.
const NAMED_KEYS_MAX: usize = 10;

pub(super) struct Keys {
    data: PathBuf,
    sshd: Sshd,
    unwritten: Unwritten,
}

/// The key files of a user, and the keys that belong in them.
struct Found {
    home: Home,
    old: KeyFiles,
    obstacle: Option<String>,
    keys: KeyList,
}

/// Whether keys are declared for a user, or have been unset.
fn is_managed(user: &Instance) -> bool {
    user.value(KEYS).is_some() || user.unset.iter().any(|it| it == KEYS)
}

fn key_list(user: &Instance) -> KeyList {
    let lines = user.list(KEYS).map(|all| all.into_iter().map(str::to_owned).collect());
    KeyList {
        is_exclusive: user.flag(EXCLUSIVE) == Some(true)
            && exclusion_fault(user).is_none()
            && !resource::is_leaving(&user.node.cfg, user.prefix()),
        lines: lines.unwrap_or_default(),
        given_back: Vec::new(),
    }
}

/// The declared keys of all names of an account, such as `root` and `toor`, which share files.
fn shared_keys(user: &Instance, row: &[String], users: &Table) -> Vec<String> {
    let declared = |name: &str| {
        let (cfg, prefix) = (&user.node.cfg, format!("/users/{name}/"));
        let is_wanted = resource::is_enforced(cfg, &prefix)
            && cfg.text(&format!("{prefix}state")) != Some("ABSENT");
        let keys = if name == user.name {
            user.value(KEYS)
        } else {
            cfg.get(&(prefix + KEYS)).filter(|_| is_wanted)
        };
        keys.into_iter().flat_map(Value::texts).map(str::to_owned)
    };
    users
        .values()
        .filter(|it| it[2] == row[2] && it[5] == row[5])
        .flat_map(|it| declared(&it[0]))
        .collect()
}

/// The resource that declares the content of a key file which is to change.
fn rival<'a>(user: &'a Instance, old: &KeyFiles, keys: &KeyList) -> Option<&'a str> {
    let (cfg, new) = (&user.node.cfg, old.with(keys).0);
    let mut changed = old.files.iter().zip(&new.files).filter(|it| it.0.bytes() != it.1.bytes());
    changed.find_map(|(file, _)| {
        roster::names(&user.node, "files").into_iter().find(|name| {
            let prefix = format!("/files/{name}/");
            cfg.text(&format!("{prefix}path")).is_some_and(|it| file.path == Path::new(it))
                && resource::is_enforced(cfg, &prefix)
                && resource::FILE_CONTENTS
                    .iter()
                    .any(|key| *key != "link" && cfg.get(&[&prefix, *key].concat()).is_some())
        })
    })
}

/// The saved key files. What `exclusiveKeys` has saved comes first, as it may be later and have
/// more keys.
fn versions(saved: &Saved) -> Vec<&String> {
    let mut all: Vec<&String> = [EXCLUSIVE, KEYS].iter().filter_map(|it| saved.get(*it)).collect();
    all.dedup();
    all
}

fn revokes(keys: &KeyList, replaced: &[String]) -> bool {
    replaced.iter().any(|line| !keys.lines.iter().any(|it| it.trim() == line))
}

/// Names the keys outside the block, which log in beside the declared ones.
fn undeclared(files: &KeyFiles, keys: &KeyList) -> Option<String> {
    let lines = key_lines(&files.contents()).1.into_iter().map(String::from_utf8_lossy);
    let others = lines.filter(|it| keys.given_back.iter().all(|back| back != it.trim()));
    let names: Vec<String> = others.map(|it| key_line::name(&it)).collect();
    let (count, more) = (names.len(), if names.len() > NAMED_KEYS_MAX { ", .." } else { "" });
    let names = names[..count.min(NAMED_KEYS_MAX)].join(", ");
    (count > 0).then(|| format!("undeclared keys stay unless exclusiveKeys is true: {names}{more}"))
}

/// Why `exclusiveKeys` is not applied, if it would remove all working keys by mistake.
pub(super) fn exclusion_fault(user: &Instance) -> Option<String> {
    user.flag(EXCLUSIVE).filter(|it| *it)?;
    let Some(lines) = user.list(KEYS) else {
        return Some("exclusiveKeys needs authorizedKeys; write [] to remove all keys".to_owned());
    };
    let line = lines.iter().find(|it| !key_line::is_whole(it))?;
    Some(format!("the key {line:?} is incomplete; copy all of its .pub file"))
}

impl Keys {
    /// `data` is the module's directory.
    pub(super) fn new(data: PathBuf) -> Self {
        Self { unwritten: Unwritten::open(data.join("reserve")), data, sshd: Sshd::default() }
    }

    fn taken(&self, name: &str) -> Taken<'_> {
        Taken(self.data.join(format!("{name}.taken")), &self.unwritten)
    }

    fn origins_path(&self, name: &str) -> PathBuf {
        self.data.join(format!("{name}.origins"))
    }

    fn origins(&self, name: &str) -> KeyOrigins {
        KeyOrigins::read(&self.origins_path(name))
    }

    fn given_back(&self, user: &Instance, old: &KeyFiles, keys: &KeyList) -> Vec<String> {
        match &resource::dropped_items(&user.node.cfg, user.prefix(), KEYS)[..] {
            [] => Vec::new(),
            undone => self.origins(&user.name).given_back(old, keys, undone),
        }
    }

    async fn home(&self, row: &[String]) -> Result<Home> {
        Ok(Home::of(row, self.sshd.settings(row).await)?)
    }

    /// `None` for a user without declared keys that has no block of its own to remove.
    async fn find(&self, user: &Instance, users: &Table) -> Result<Option<Found>> {
        if !self.unwritten.entries().is_empty() {
            self.taken(&user.name).read()?;
        }
        let Some(row) = users.get(&user.name).filter(|_| is_managed(user)) else { return Ok(None) };
        let (home, mut keys) = (self.home(row).await?, key_list(user));
        if home.has_key_file() {
            keys.lines = shared_keys(user, row, users);
        }
        let read = home.read().await;
        if user.value(KEYS).is_none() && (read.is_err() || !keys.lines.is_empty()) {
            return Ok(None);
        }
        let (old, obstacle) = read?;
        keys.given_back = self.given_back(user, &old, &keys);
        match rival(user, &old, &keys) {
            None => Ok(Some(Found { home, old, obstacle, keys })),
            Some(_)
                if user.value(KEYS).is_none()
                    || resource::is_leaving(&user.node.cfg, user.prefix()) =>
            {
                Ok(None)
            }
            Some(name) => {
                Err(format!("files/{name} also manages its keys; keep one of the two").into())
            }
        }
    }

    pub(super) async fn observe(
        &self,
        user: &Instance,
        users: &Table,
        actual: &mut Actual,
    ) -> Result {
        let Some(Found { home, old, obstacle, keys }) = self.find(user, users).await? else {
            return Ok(());
        };
        let (new, replaced) = old.with(&keys);
        // Another node may have written them into a shared home directory.
        if user.is_enforced && new == old {
            KeyOrigins::note(
                &self.origins_path(&user.name),
                (&users[&user.name], users),
                &old,
                &keys,
            );
        }
        let stays = |it| format!("this key stays, because it was added by hand: {it}");
        actual.remarks.extend(keys.given_back.iter().map(stays));
        actual.remarks.extend((new != old).then(|| undeclared(&new, &keys)).flatten());
        actual.is_urgent |= revokes(&keys, &replaced);
        let is_same = replaced.iter().eq(keys.lines.iter().map(|it| it.trim()));
        actual.drift.extend(
            old.difference(&new)
                .filter(|_| is_same || user.value(KEYS).is_none())
                .map(str::to_owned),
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
        if keys.lines.is_empty() {
            return Ok(());
        }
        actual
            .drift
            .extend(keys.lines.iter().filter_map(|it| key_line::check(it).err()).chain(obstacle));
        actual.drift.extend(home.sshd.login.obstacle(keys.lines.iter().map(|it| it.trim())));
        let row = shadow::rows().ok().and_then(|mut it| it.remove(&user.name));
        actual.drift.extend(row.and_then(|it| shadow::key_obstacle(&it, home.sshd.checks_lock)));
        Ok(())
    }

    /// Whether somebody has added keys by hand, also to a home that a mount hides.
    pub(super) async fn has_others(&self, row: &[String]) -> Result<bool> {
        let origins = self.origins(&row[0]);
        let has_others = |it: &KeyFiles| {
            let rest = origins.without_own(it, &KeyFiles::default());
            rest.iter().any(|it| !key_lines(&[it]).1.is_empty())
        };
        let home = self.home(row).await?;
        let visible = home.read().await?.0;
        if has_others(&visible) {
            return Ok(true);
        }
        let Some((hidden, _routes)) = home.beneath(visible).await? else { return Ok(false) };
        Ok(has_others(&hidden.read().await?.0))
    }

    /// The row of the account that a user has been renamed to by hand, if that has the user's block
    /// and no declared keys of its own. `is_undone` says whether an undo takes those back.
    pub(super) async fn renamed(
        &self,
        name: &str,
        users: &Table,
        is_undone: impl Fn(&str) -> bool,
    ) -> Option<Vec<String>> {
        let origins = self.origins(name);
        for row in origins.heirs(name, users) {
            let is_renamed = if self.origins_path(&row[0]).exists() {
                is_undone(&row[0]) && self.origins(&row[0]).has_inherited
            } else {
                let files = async { self.home(row).await.ok()?.read().await.ok() };
                files.await.is_some_and(|it| origins.has_own_block(&it.0))
            };
            if is_renamed {
                return Some(row.to_vec());
            }
        }
        None
    }

    /// The row of an account without declared keys that has the former id of a user.
    pub(super) fn heir(&self, name: &str, users: &Table) -> Option<Vec<String>> {
        let mut heirs = self.origins(name).heirs(name, users).into_iter();
        heirs.find(|it| !self.origins_path(&it[0]).exists()).map(<[String]>::to_vec)
    }

    /// Whether a user has had declared keys under an id.
    pub(super) fn has_had_id(&self, name: &str, id: &str) -> bool {
        self.origins(name).accounts.contains_key(id)
    }

    /// Forgets the keys of such an account after their undo, which has brought back the block of
    /// its former name.
    pub(super) fn disinherit(&self, name: &str) -> Result {
        if self.origins(name).has_inherited {
            config_file::write(self.origins_path(name), None::<&str>)?;
        }
        Ok(())
    }

    /// Whether such an account has keys that the declaration of its former name revokes. With
    /// `writes`, it loses them.
    pub(super) async fn revoke_renamed(
        &self,
        user: &Instance,
        row: &[String],
        writes: bool,
    ) -> Result<bool> {
        if user.is_present && !is_managed(user) {
            return Ok(false);
        }
        let home = self.home(row).await?;
        let (old, mut keys) = (home.read().await?.0, key_list(user));
        keys.lines.retain(|_| user.is_present);
        keys.is_exclusive = false;
        keys.given_back = self.given_back(user, &old, &keys);
        let (new, replaced) = old.with(&keys);
        let is_due = revokes(&keys, &replaced);
        if is_due && writes {
            self.taken(&user.name).replace(&home, &old, new).await?;
        }
        Ok(is_due)
    }

    /// Takes back Kraken's changes of the keys of such an account.
    pub(super) async fn restore_renamed(
        &self,
        name: &str,
        row: &[String],
        saved: &Saved,
    ) -> Result {
        if self.origins_path(&row[0]).exists() {
            return Err(format!("it waits until users/{} is restored", row[0]).into());
        }
        let (origins, home) = (self.origins(name), self.home(row).await?);
        for files in versions(saved) {
            let without_own = |now: &_, original: &_| origins.without_own(now, original);
            self.taken(name).restore_current(&home, files, without_own).await?;
        }
        Ok(())
    }

    /// Takes Kraken's keys from a new account of the former name. The saved ones are not its own.
    pub(super) async fn restore_namesake(&self, row: &[String]) -> Result {
        let (origins, taken) = (self.origins(&row[0]), self.taken(&row[0]));
        let without_own = |now: &_, original: &_| origins.without_own(now, original);
        taken.restore_current(&self.home(row).await?, &taken.save(None)?, without_own).await
    }

    /// Writes the declared keys. Without any, it only removes the block.
    pub(super) async fn write(&self, user: &Instance, only_to_revoke: bool) -> Result {
        let users = &table("/etc/passwd", 7)?;
        let found = self.find(user, users).await?;
        let Some(Found { home, old, keys, .. }) = found else { return Ok(()) };
        let (new, replaced) = old.with(&keys);
        if new == old || only_to_revoke && !revokes(&keys, &replaced) {
            return Ok(());
        }
        KeyOrigins::note(&self.origins_path(&user.name), (&users[&user.name], users), &old, &keys);
        self.taken(&user.name).write(&home, &old, new).await
    }

    pub(super) async fn save(&self, name: &str, row: Option<&[String]>) -> Result<String> {
        let files = match row {
            Some(row) => Some(self.home(row).await?.read().await?.0),
            None => None,
        };
        self.taken(name).save(files.as_ref())
    }

    /// Returns warnings.
    pub(super) async fn restore(&self, row: &[String], saved: &Saved) -> Result<BTreeSet<String>> {
        let (origins, mut warnings) = (self.origins(&row[0]), BTreeSet::new());
        for files in versions(saved) {
            let without_own = |now: &_, original: &_| origins.without_own(now, original);
            let home = self.home(row).await?;
            warnings.extend(self.taken(&row[0]).restore(&home, files, without_own).await?);
        }
        Ok(warnings)
    }
}
