//! Follows a user with declared keys whose account somebody has renamed.

use std::path::Path;

use kraken_actors::module::resource::{Actual, Instance, Result, Saved};
use kraken_engine::model::resource;

use super::{
    Table,
    keys::{KEYS, Keys},
    table,
};

/// The row of the renamed account, if an undo takes back all declared keys of a user.
async fn undone(keys: &Keys, user: &Instance, users: &Table) -> Option<Vec<String>> {
    let (cfg, prefix) = (&user.node.cfg, user.prefix());
    resource::undo_mark(cfg, prefix)
        .filter(|it| resource::is_leaving(cfg, prefix) || it.texts().any(|key| key == KEYS))?;
    keys.renamed(&user.name, users).await
}

/// Adds what an undo does about that account to the actual state of the user.
pub(super) async fn note(keys: &Keys, user: &Instance, users: &Table, actual: Actual) -> Actual {
    let Some(row) = undone(keys, user, users).await else { return actual };
    let why = format!("it has been renamed to {}", row[0]);
    if actual.exists {
        actual.remark(&format!("{why}, which loses the keys that Kraken gave it"))
    } else {
        actual.needed(Some(why))
    }
}

/// Restores the keys of that account. Returns whether there is one.
pub(super) async fn restore(keys: &Keys, user: &Instance, saved: &Saved) -> Result<bool> {
    let Some(row) = undone(keys, user, &table("/etc/passwd", 7)?).await else { return Ok(false) };
    keys.restore_renamed(&user.name, &row, saved).await.map(|()| true)
}

/// Refuses to create a user again with the home that its renamed account still has.
pub(super) async fn check_home(keys: &Keys, user: &Instance, home: &Path) -> Result {
    match keys.renamed(&user.name, &table("/etc/passwd", 7)?).await {
        Some(row) if Path::new(&row[5]) == home => Err(format!(
            "it has been renamed to {}, which has its home {}; rename it back, or declare the new \
             name in its place",
            row[0], row[5]
        )
        .into()),
        _ => Ok(()),
    }
}
