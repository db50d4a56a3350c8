//! The modules `users` and `userGroups`. They change local accounts only, with the shadow tools.

mod added_groups;
mod authorized_keys;
mod creation;
mod groups;
mod home;
pub(super) mod key_line;
mod key_list;
mod key_origins;
mod keys;
mod logins;
mod memberships;
mod obstacles;
mod owners;
mod password;
mod renamed;
mod shadow;
mod sshd;
mod subordinate;
mod user_settings;
mod users;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use kraken_actors::module::resource::{Actual, Instance, Result};
use kraken_engine::model::manifest::Type;

pub(super) use self::{groups::UserGroups, logins::Logins, users::Users};
use super::config_file;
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
type Argument = (&'static str, String);

fn table(path: &str, columns: usize) -> Result<Table> {
    let text = config_file::text(path)?;
    let rows =
        text.lines().rev().map(|line| line.split(':').map(str::to_owned).collect::<Vec<_>>());
    Ok(rows.filter(|row| row.len() == columns).map(|row| (row[0].clone(), row)).collect())
}

/// Asks all sources of accounts, which may hang.
async fn look_up<T: Send + 'static>(
    name: &str,
    find: fn(&str) -> nix::Result<Option<T>>,
) -> Result<Option<T>> {
    let name = name.to_owned();
    let found =
        Mounts::of_process().run(&[], LOOKUP_TIMEOUT, move || ask_names(|| find(&name))).await;
    match found.flatten()? {
        Err(nix::Error::ENOENT) => Ok(None),
        found => Ok(found.map_err(|error| format!("cannot look it up: {error}"))?),
    }
}

/// The actual state of an account that is not local. One of a directory service is never changed.
fn remote(account: &Instance, exists: bool) -> Result<Actual> {
    if exists && (!account.settings.is_empty() || !account.is_present && account.is_enforced) {
        return Err("it comes from a directory service and is left alone; change it there".into());
    }
    let mut actual = Actual::absent();
    actual.exists = exists;
    Ok(actual)
}

async fn run(command: &[&str], arguments: &[Argument], name: &str) -> Result {
    let options = arguments.iter().flat_map(|(option, value)| [*option, value.as_str()]);
    Ok(tool::run(&command.iter().copied().chain(options).chain(["--", name]).collect::<Vec<_>>())
        .await?)
}

fn check_not_root(row: &[String]) -> Result {
    if row[2] == "0" { Err("an account with the id 0 is never removed".into()) } else { Ok(()) }
}

/// The ids of all removed accounts. A new one with such an id would own their files.
fn former_ids(directory: &Path, extension: &str) -> Result<Vec<i64>> {
    let paths = config_file::list(directory)?.into_iter();
    let markers = paths.filter(|it| it.extension().is_some_and(|it| it == extension));
    let texts: Vec<String> = markers.map(|it| Ok(config_file::text(it)?)).collect::<Result<_>>()?;
    Ok(texts.iter().flat_map(|it| it.parse()).collect())
}

/// The file with the id of a removed group. `data` is the directory of either module.
fn gid_marker(data: &Path, group: &str) -> PathBuf {
    data.with_file_name("userGroups").join(format!("{group}.gid"))
}

/// The id that the files of a returning account have, unless another account has or declares it.
/// `key` is `uid` or `gid`.
fn former_id(account: &Instance, marker: &Path, key: &str) -> Result<Option<String>> {
    let (all, top) = if key == "uid" {
        (table("/etc/passwd", 7)?, "/users/")
    } else {
        (table("/etc/group", 4)?, "/userGroups/")
    };
    let (id, mut declared) = (config_file::text(marker)?, account.node.cfg.below(top));
    let is_taken = all.values().any(|it| it[2] == id)
        || declared.any(|it| it.0.rsplit('/').next() == Some(key) && it.1.to_string() == id);
    Ok((!id.is_empty() && !is_taken && account.value(key).is_none()).then_some(id))
}

/// Narrows the range from which a new account gets its ids, so that it takes none that is
/// reserved or declared. The shadow tools count upwards, and for system accounts downwards.
/// `data` is the directory of either module.
fn free_ranges(account: &Instance, data: &Path) -> Result<Vec<Argument>> {
    let uids = former_ids(&data.with_file_name("users"), "uid")?;
    // A user's own group usually has its id.
    let gids = [uids.clone(), former_ids(&data.with_file_name("userGroups"), "gid")?].concat();
    let definitions = config_file::text("/etc/login.defs")?;
    let limit = |key: String, default| {
        let mut values = definitions
            .lines()
            .filter_map(|it| it.trim().strip_prefix(&key)?.trim().parse::<i64>().ok());
        values.next_back().unwrap_or(default)
    };
    let range = |(top, key, id): (&str, &str, &str)| {
        let declared = account
            .node
            .cfg
            .below(top)
            .filter(|it| it.0.ends_with(key))
            .filter_map(|it| it.1.as_int())
            .chain(if id == "UID" { &uids } else { &gids }.iter().copied());
        let first = limit(format!("{id}_MIN"), 1_000);
        if account.flag("system") == Some(true) {
            let range =
                limit(format!("SYS_{id}_MIN"), 101)..=limit(format!("SYS_{id}_MAX"), first - 1);
            let upper_half = declared
                .filter(|it| range.contains(it) && *it > range.start().midpoint(*range.end()));
            Some(format!("SYS_{id}_MAX={}", upper_half.min()? - 1))
        } else {
            let lower_half = first..first.midpoint(limit(format!("{id}_MAX"), 60_000));
            Some(format!("{id}_MIN={}", declared.filter(|it| lower_half.contains(it)).max()? + 1))
        }
    };
    let has_id = account.value("uid").or(account.value("gid")).is_some();
    let all = [("/users/", "/uid", "UID"), ("/userGroups/", "/gid", "GID")]
        .into_iter()
        .filter(|_| !has_id);
    Ok(all.filter_map(range).map(|it| ("--key", it)).collect())
}
