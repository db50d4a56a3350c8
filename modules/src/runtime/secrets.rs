//! Secrets as variables of the environment, for services and commands.

use std::{collections::BTreeMap, time::Duration};

use kraken_actors::module::secrets::{SecretError, Secrets};

/// How old a secret may be that is used for a look. What acts asks anew.
pub(crate) const AGE_FOR_LOOKS: Duration = Duration::from_mins(1);
const MARK: &str = "(secret)";
/// Bytes from which a part of a secret is taken out.
const PART_MIN: usize = 4;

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

/// Takes secrets out of what a command has printed, which becomes Dsc. Line by line, as only the
/// end of the output is kept.
pub(crate) fn redact(output: &mut String, opened: &BTreeMap<String, String>) {
    let mut lines: Vec<&str> =
        opened.values().flat_map(|text| text.lines().map(str::trim)).collect();
    // One may be part of another.
    lines.sort_by_key(|line| std::cmp::Reverse(line.len()));
    for line in lines.into_iter().filter(|line| !line.is_empty()) {
        *output = output.replace(line, MARK);
        // The output may begin or end in the middle of it.
        let cuts = || line.char_indices().map(|(at, _)| line.split_at(at));
        if let Some((_, rest)) =
            cuts().find(|(_, rest)| rest.len() >= PART_MIN && output.starts_with(rest))
        {
            output.replace_range(..rest.len(), MARK);
        }
        if let Some((start, _)) =
            cuts().rfind(|(start, _)| start.len() >= PART_MIN && output.ends_with(start))
        {
            output.replace_range(output.len() - start.len().., MARK);
        }
    }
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
