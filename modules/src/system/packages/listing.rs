//! Reads the list of installed packages that dpkg or rpm prints.

use super::Installed;

pub(super) fn parse(listing: &str) -> Installed {
    let mut installed = Installed::new();
    for line in listing.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let (names, versions) = match words.as_slice() {
            ["installed" | "triggers-pending" | "triggers-awaited", name, full, versions @ ..] => {
                ([name, full], versions)
            }
            ["half-installed" | "unpacked" | "half-configured", name, full, ..] => {
                ([name, full], &[][..])
            }
            _ => continue,
        };
        for name in names {
            installed
                .entry((*name).to_owned())
                .or_default()
                .extend(versions.iter().map(|it| (*it).to_owned()));
        }
    }
    installed
}
