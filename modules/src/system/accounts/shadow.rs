//! Locks accounts that cannot be removed yet, and restores the passwords of removed ones.

use std::{
    path::PathBuf,
    time::{SystemTime, UNIX_EPOCH},
};

use kraken_actors::module::resource::Result;

use super::{Table, run, table};
use crate::{runtime::tool, system::config_file};

/// The column of `/etc/shadow` with the day on which an account expires.
const EXPIRY: usize = 7;

/// The rows of `/etc/shadow`.
pub(super) fn rows() -> Result<Table> {
    table("/etc/shadow", 9)
}

/// The days since 1970, as `/etc/shadow` counts them.
fn today() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() / 86_400
}

/// Why the state of a password keeps sshd from accepting keys. Without PAM, sshd refuses a locked
/// one; PAM demands a new one for an expired one, which ends every session that has no terminal.
pub(super) fn key_obstacle(row: &[String], is_without_pam: bool) -> Option<String> {
    // Tools disagree on this value, so it does not count as a lock, but sshd refuses it.
    if row[EXPIRY] == "0" {
        return Some("its account has expired, so it cannot log in".to_owned());
    }
    let [changed, valid] = [2, 4].map(|column| row[column].parse::<u64>().ok());
    let is_too_old = changed.zip(valid).is_some_and(|it| it.0.saturating_add(it.1) < today());
    let why = if is_without_pam {
        row[1].starts_with('!').then_some("is locked, so sshd without UsePAM refuses its keys")
    } else {
        (changed == Some(0) || is_too_old)
            .then_some("has expired, so its keys cannot run commands; see `chage --list`")
    };
    why.map(|it| format!("its password {it}"))
}

/// Whether an account has expired. That stops all logins, also those with a key.
pub(super) fn has_expired(row: &[String]) -> bool {
    row[EXPIRY].parse().is_ok_and(|day| (1..=today()).contains(&day))
}

/// Whether an account has a password, also a locked one.
pub(super) fn has_password(name: &str) -> bool {
    rows().is_ok_and(|all| all.get(name).is_some_and(|it| it[1].contains('$')))
}

fn days(field: &str) -> String {
    if field.is_empty() { "-1" } else { field }.to_owned()
}

/// Gives an account the password and the limits of a saved row.
pub(super) async fn restore(row: &[String]) -> Result {
    let [name, password, fields @ ..] = row else { return Ok(()) };
    tool::feed(&["chpasswd", "--encrypted"], &format!("{name}:{password}\n")).await?;
    let options =
        ["--lastday", "--mindays", "--maxdays", "--warndays", "--inactive", "--expiredate"];
    run(
        &["chage"],
        &options.into_iter().zip(fields.iter().map(|it| days(it))).collect::<Vec<_>>(),
        name,
    )
    .await
}

fn administers(name: &str, group: &[String]) -> bool {
    group[2].split(',').any(|it| it == name)
}

/// The groups that a user administers.
pub(super) fn administered_by(name: &str) -> Vec<String> {
    let groups = table("/etc/gshadow", 4).unwrap_or_default().into_iter();
    groups.filter(|it| administers(name, &it.1)).map(|it| it.0).collect()
}

/// Adds a user to the administrators of those groups that exist.
pub(super) async fn make_administrator(name: &str, groups: &[String]) -> Result {
    for group in groups {
        if let Some(row) = table("/etc/gshadow", 4)?.get(group).filter(|it| !administers(name, it))
        {
            let all: Vec<&str> = row[2].split_terminator(',').chain([name]).collect();
            run(&["gpasswd"], &[("--administrators", all.join(","))], group).await?;
        }
    }
    Ok(())
}

/// The module's directory. It has the earlier expiry of each account that the module has locked.
pub(super) struct Locks(pub(super) PathBuf);

impl Locks {
    fn path(&self, name: &str) -> PathBuf {
        self.0.join(format!("{name}.locked"))
    }

    pub(super) fn is_locked(&self, name: &str) -> bool {
        self.path(name).exists()
    }

    pub(super) async fn lock(&self, name: &str) -> Result {
        let Some(row) = rows()?.remove(name).filter(|it| !has_expired(it)) else { return Ok(()) };
        // A full data disk must not keep the account open.
        let noted = config_file::write(self.path(name), Some(&row[EXPIRY]));
        run(&["chage"], &[("--expiredate", "1".to_owned())], name).await?;
        Ok(noted?)
    }

    /// Takes a lock back, or forgets it if the account is gone.
    pub(super) async fn unlock(&self, name: &str) -> Result {
        if self.is_locked(name) && rows()?.contains_key(name) {
            run(&["chage"], &[("--expiredate", days(&config_file::text(self.path(name))?))], name)
                .await?;
        }
        Ok(config_file::write(self.path(name), None::<&str>)?)
    }
}
