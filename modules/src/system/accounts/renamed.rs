//! Follows a user with declared keys whose account somebody has renamed.

use kraken_actors::module::resource::{Actual, Instance, Result, Saved};
use kraken_engine::model::{resource, state::State};

use super::{
    Table,
    keys::{KEYS, Keys},
    table,
};

/// Whether an undo takes back all of a setting of a user.
pub(super) fn is_undone(cfg: &State, name: &str, setting: &str) -> bool {
    let prefix = format!("/users/{name}/");
    resource::undo_mark(cfg, &prefix).is_some_and(|it| {
        resource::is_leaving(cfg, &prefix) || it.texts().any(|key| key == setting)
    })
}

/// The row of the renamed account, if an undo takes back all declared keys of a user.
async fn undone(keys: &Keys, user: &Instance, users: &Table) -> Option<Vec<String>> {
    let is_undone = |name: &str| is_undone(&user.node.cfg, name, KEYS);
    if is_undone(&user.name) { keys.renamed(&user.name, users, is_undone).await } else { None }
}

/// The same for a user that is declared, unless the new name is declared too. Its old name may
/// belong to another account by now.
async fn declared(keys: &Keys, user: &Instance, users: &Table) -> Option<Vec<String>> {
    let cfg = &user.node.cfg;
    if resource::is_leaving(cfg, user.prefix()) {
        return None;
    }
    let row = keys.renamed(&user.name, users, |_| false).await?;
    (user.is_present || !resource::is_enforced(cfg, &format!("/users/{}/", row[0]))).then_some(row)
}

/// The row of a renamed account whose keys `ABSENT` has taken, if an undo ends the user's
/// management. The caller knows that Kraken has not removed the user.
pub(super) fn without_keys(keys: &Keys, user: &Instance, users: &Table) -> Option<Vec<String>> {
    let (cfg, name) = (&user.node.cfg, &user.name);
    let is_left = resource::is_leaving(cfg, user.prefix()) && is_undone(cfg, name, KEYS);
    (is_left && !users.contains_key(name)).then(|| keys.heir(name, users))?
}

/// Adds what becomes of that account to the actual state of the user.
pub(super) async fn note(
    keys: &Keys,
    user: &Instance,
    users: &Table,
    actual: Actual,
) -> Result<Actual> {
    if let Some(row) = undone(keys, user, users).await {
        let why = format!("it has been renamed to {}", row[0]);
        return Ok(if actual.exists {
            actual.remark(&format!("{why}, which loses the keys that Kraken gave it"))
        } else {
            actual.needed(Some(why))
        });
    }
    let Some(row) = declared(keys, user, users).await else { return Ok(actual) };
    let why = format!("it has been renamed to {}", row[0]);
    Ok(if keys.revoke_renamed(user, &row, false).await? {
        actual.drift([format!("{why}, which has keys that are revoked")]).urgent(true)
    } else {
        actual.remark(&why)
    })
}

/// Takes the revoked keys from that account.
pub(super) async fn revoke(keys: &Keys, user: &Instance) -> Result {
    let Some(row) = declared(keys, user, &table("/etc/passwd", 7)?).await else { return Ok(()) };
    keys.revoke_renamed(user, &row, true).await.map(drop)
}

/// Restores the keys of that account. Returns whether there is one.
pub(super) async fn restore(keys: &Keys, user: &Instance, saved: &Saved) -> Result<bool> {
    let Some(row) = undone(keys, user, &table("/etc/passwd", 7)?).await else { return Ok(false) };
    keys.restore_renamed(&user.name, &row, saved).await.map(|()| true)
}

/// Lets the undo of a former name go on, once that of the new name is done.
pub(super) fn finish(keys: &Keys, user: &Instance) -> Result {
    if is_undone(&user.node.cfg, &user.name, KEYS) { keys.disinherit(&user.name) } else { Ok(()) }
}

/// Refuses to create a user again. Its keys would be managed on one account, and work on two.
/// `was_removed` says whether Kraken has removed the user.
pub(super) async fn check_creation(keys: &Keys, user: &Instance, was_removed: bool) -> Result {
    let users = table("/etc/passwd", 7)?;
    // `ABSENT` has taken the block by which the account is known.
    let is_back = !was_removed && resource::undo_mark(&user.node.cfg, user.prefix()).is_some();
    let heir = || keys.heir(&user.name, &users).filter(|_| is_back);
    let row = declared(keys, user, &users).await.or_else(heir);
    row.map_or(Ok(()), |it| refuse(&it[0]))
}

/// The failure of a user whose account has this name now.
pub(super) fn refuse(name: &str) -> Result {
    let remedy = "rename it back, or declare the new name in its place";
    Err(format!("it has been renamed to {name}; {remedy}").into())
}
