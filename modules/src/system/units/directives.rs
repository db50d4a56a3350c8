//! Asks systemd which lines of declared drop-ins it ignores, such as those with a misspelt name or
//! value.

use std::{cell::RefCell, collections::BTreeSet};

use kraken_actors::module::resource::Result;
use xxhash_rust::xxh3::xxh3_128;

use crate::runtime::tool;

/// What systemd skips within a line that it uses. Such lists are written for several versions.
const HARMLESS: [&str; 3] = ["escape sequences", "system call", "capability"];
/// Most drop-ins that are remembered as sound.
const SOUND_MAX: usize = 4_096;

/// The digests of the drop-ins that systemd has read without a complaint.
#[derive(Default)]
pub(super) struct Directives(RefCell<BTreeSet<u128>>);

/// The first line of a file that the output of `systemd-analyze verify` reports as unusable.
fn complaint(output: &str, file: &str) -> Option<String> {
    output.lines().find_map(|line| {
        let (number, text) = line.strip_prefix(file)?.strip_prefix(':')?.split_once(": ")?;
        let has = |word: &&str| text.to_lowercase().contains(word);
        (["ignor", "invalid section"].iter().any(has) && !HARMLESS.iter().any(has))
            .then(|| format!("line {number}: {text}"))
    })
}

/// Has systemd read a drop-in as if it were the unit's file.
async fn verify(unit: &str, text: &str) -> Result<Option<String>> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join(unit).display().to_string();
    std::fs::write(&file, text)?;
    let output = tool::errors(&["systemd-analyze", "verify", "--man=no", &file]).await?;
    Ok(complaint(&output, &file))
}

impl Directives {
    /// Says so if systemd ignores a line of a unit's drop-ins. One that cannot be verified passes.
    pub(super) async fn drift(
        &self,
        unit: &str,
        declared: impl IntoIterator<Item = (&String, &String)>,
    ) -> Option<String> {
        for (name, text) in declared {
            let digest = xxh3_128([unit, "\n", text].concat().as_bytes());
            if self.0.borrow().contains(&digest) {
                continue;
            }
            if let Ok(Some(why)) = Box::pin(verify(unit, text)).await {
                return Some(format!("systemd ignores the drop-in {name} in part; {why}"));
            }
            let mut sound = self.0.borrow_mut();
            if sound.len() >= SOUND_MAX {
                sound.clear();
            }
            sound.insert(digest);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_line_of_the_file_that_has_no_effect_is_a_complaint() {
        for (output, is_ignored) in [
            ("/a:2: Failed to parse service restart specifier, ignoring: allways", true),
            ("/a:2: Unknown section 'Servce'. Ignoring.", true),
            ("/a:1: Special user nobody configured\n/a:2: Invalid section header '[Unit'", true),
            ("/a:2: Unit uses MemoryLimit=; please use MemoryMax= instead.", false),
            ("/a:2: Failed to parse system call, ignoring: newcall", false),
            ("/a:2: Ignoring unknown escape sequences: \"a\\d\"", false),
            ("/a.d/b.conf:2: Unknown key 'Nise' in section [Service], ignoring.", false),
            ("a: Service has no ExecStart=, ExecStop=, or SuccessAction=. Refusing.", false),
        ] {
            let found = complaint(output, "/a");
            assert_eq!(found.is_some_and(|it| it.starts_with("line 2: ")), is_ignored, "{output}");
        }
    }
}
