//! Compares the settings of a user with its rows in `/etc/passwd` and `/etc/group`.

use std::{collections::BTreeSet, path::Path};

use kraken_actors::module::resource::{Instance, Values};
use kraken_engine::model::value::Value;
use nix::unistd::Group;

use super::{Argument, Table, keys::EXCLUSIVE, look_up, obstacles::denies_login};
use crate::system::values;

/// Each setting with its option of `useradd` and `usermod`.
const OPTIONS: [(&str, &str); 6] = [
    ("groups", "--groups"),
    ("shell", "--shell"),
    ("uid", "--uid"),
    ("group", "--gid"),
    ("comment", "--comment"),
    ("home", "-d"),
];

/// The id of a group that is given by name or by number.
pub(super) async fn group_id(group: &str, groups: &Table) -> Option<String> {
    match groups.get(group) {
        Some(row) => Some(row[2].clone()),
        None if group.parse::<u32>().is_ok() => Some(group.to_owned()),
        None => Some(look_up(group, Group::from_name).await.ok()??.gid.to_string()),
    }
}

/// The actual settings of a local user, and whether it is in a group that it is to leave.
pub(super) async fn settings(user: &Instance, row: &[String], groups: &Table) -> (Values, bool) {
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
pub(super) fn changes(user: &Instance, actual: &Values) -> Vec<Argument> {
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
pub(super) fn revocations(
    user: &Instance,
    (actual, leaves_group): &(Values, bool),
) -> Vec<Argument> {
    let mut all = changes(user, actual);
    all.retain(|(option, value)| match *option {
        "--groups" => *leaves_group,
        "--shell" => denies_login(value),
        _ => false,
    });
    all
}
