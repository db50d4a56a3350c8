//! The setting `password` of a user: its hash in `/etc/shadow`. No message ever quotes one.

use kraken_actors::module::resource::{Actual, Instance, Result};

use super::{run, shadow};
use crate::runtime::tool;

pub(super) const PASSWORD: &str = "password";
/// What is saved for a user that does not exist yet.
const NEW: &str = "new";

fn declared(user: &Instance) -> Option<&str> {
    // The file of a secret often ends with a line break.
    user.text(PASSWORD).filter(|_| user.is_present).map(str::trim_end)
}

/// Whether it is a hash of the form `$ID$..$HASH`, a locked one, or only a lock.
fn is_valid(password: &str) -> bool {
    let hash = password.trim_start_matches(['!', '*']);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "./$=,+-".contains(c);
    let is_hash = hash.starts_with('$')
        && hash.split('$').count() > 3
        && hash.rsplit('$').next().is_some_and(|it| it.len() >= 22);
    !password.is_empty() && (hash.is_empty() || is_hash && hash.chars().all(is_plain))
}

pub(super) fn check(user: &Instance) -> Result {
    if declared(user).is_none_or(is_valid) {
        return Ok(());
    }
    Err("password must be a hash, as `openssl passwd -6` prints one, or ! or *".into())
}

/// Whether the declared password takes the login away.
pub(super) fn locks(user: &Instance) -> bool {
    declared(user).is_some_and(|it| it.starts_with(['!', '*']))
}

pub(super) fn observe(user: &Instance, actual: &mut Actual) -> Result {
    let Some((wanted, settings)) = user.text(PASSWORD).zip(actual.settings.as_mut()) else {
        return Ok(());
    };
    if let Some(row) = shadow::rows()?.get(&user.name) {
        let is_same = row[1] == wanted.trim_end();
        settings.insert(PASSWORD.to_owned(), if is_same { wanted } else { &row[1] }.into());
        actual.is_urgent |= !is_same && locks(user);
    }
    Ok(())
}

async fn set(name: &str, hash: &str) -> Result {
    if shadow::rows()?.get(name).is_none_or(|it| it[1] == hash) {
        return Ok(());
    }
    let result = tool::feed(&["chpasswd", "--encrypted"], &format!("{name}:{hash}\n")).await;
    Ok(result.map_err(|why| if hash.len() > 2 { why.replace(hash, "(secret)") } else { why })?)
}

pub(super) async fn apply(user: &Instance) -> Result {
    let Some(hash) = declared(user) else { return Ok(()) };
    set(&user.name, hash).await
}

/// The day of the last change, on which the expiry of the password depends.
pub(super) fn save(user: &Instance) -> Result<Option<String>> {
    let day = || Ok(shadow::rows()?.get(&user.name).map_or(NEW, |it| &it[2]).to_owned());
    user.value(PASSWORD).map(|_| day()).transpose()
}

pub(super) async fn restore(user: &Instance, saved: Option<&str>) -> Result {
    apply(user).await?;
    let exists = || shadow::rows().is_ok_and(|it| it.contains_key(&user.name));
    match saved.filter(|_| user.is_present && exists()) {
        Some(NEW) if declared(user).is_none() => set(&user.name, "*").await,
        None | Some(NEW) => Ok(()),
        Some(day) => {
            let day = if day.is_empty() { "-1" } else { day };
            run(&["chage"], &[("--lastday", day.to_owned())], &user.name).await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hashes_and_locks_are_passwords() {
        let hash = "$y$j9T$salt$0123456789abcdefghijkl./";
        for good in ["!", "*", "!!", hash, &format!("!{hash}")] {
            assert!(is_valid(good), "{good}");
        }
        for bad in ["", "hunter2", "!hunter2", "$6$a$b", &format!("{hash}\nroot:{hash}")] {
            assert!(!is_valid(bad), "{bad}");
        }
    }
}
