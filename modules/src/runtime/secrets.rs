//! Secrets in the environment and in the output of services and commands.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kraken_actors::module::{
    mask,
    secrets::{SecretError, Secrets},
};
use kraken_engine::model::{id::Name, state::State};
use tokio::time::{Instant, timeout_at};

/// How old a secret may be that is used for a look. What acts asks anew.
pub(crate) const AGE_FOR_LOOKS: Duration = Duration::from_mins(1);
/// How long output waits for the secrets that it may contain.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens the secrets of variables. As with `$(cat file)`, line ends at the end are left out.
pub(crate) async fn variables(
    named: &BTreeMap<String, String>,
    secrets: &Secrets,
    age: Duration,
) -> Result<BTreeMap<String, String>, SecretError> {
    let mut opened = BTreeMap::new();
    for (variable, secret) in named {
        let text = secrets.text(secret, age).await?;
        opened.insert(variable.clone(), text.trim_end_matches(['\r', '\n']).to_owned());
    }
    Ok(opened)
}

/// The secrets that the files of a node contain.
pub fn secret_names(cfg: &State) -> BTreeSet<Name> {
    let named = cfg.below("/files/").filter(|(rest, _)| {
        let (file, key) = rest.split_once('/').unwrap_or_default();
        (key == "secret" || key.starts_with("secrets/"))
            && cfg.text(&format!("/files/{file}/state")) != Some("ABSENT")
    });
    named.filter_map(|(_, name)| Name::new(name.as_str()?).ok()).collect()
}

/// Masks all secrets of the node in an excerpt of a command's output. Files outlive the agent, so
/// the output may contain a secret that this process has yet to open.
pub(crate) async fn mask_output(output: &mut String, secrets: &Secrets, cfg: &State) {
    if output.is_empty() {
        return;
    }
    let deadline = Instant::now() + OPEN_TIMEOUT;
    for name in secret_names(cfg).iter().filter(|name| !secrets.can_mask(name)) {
        let opened = timeout_at(deadline, Box::pin(secrets.open(name.as_str(), AGE_FOR_LOOKS)));
        if !matches!(opened.await, Ok(Ok(_))) {
            *output = format!("(hidden: it may contain the secret {name}, which cannot be opened)");
            return;
        }
    }
    secrets.mask_excerpt(output);
}

/// Masks the secrets of a command's own environment in an excerpt of its output.
pub(crate) fn redact(output: &mut String, opened: &BTreeMap<String, String>) {
    let patterns: Vec<String> = opened.values().flat_map(|it| mask::patterns(it)).collect();
    mask::mask(output, patterns.iter(), true);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_secret_is_left_that_is_cut_or_holds_another() {
        let opened = [("A", "app"), ("B", "db://app:hunter2@db\nsecond line")]
            .map(|(variable, text)| (variable.to_owned(), text.to_owned()))
            .into();
        for (printed, kept) in [
            ("no db://app:hunter2@db for app", "no (secret) for (secret)"),
            ("ter2@db is down", "(secret) is down"),
            ("at db://app:hunt", "at (secret)"),
            ("second line!", "(secret)!"),
        ] {
            let mut output = printed.to_owned();
            redact(&mut output, &opened);
            assert_eq!(output, kept);
        }
    }
}
