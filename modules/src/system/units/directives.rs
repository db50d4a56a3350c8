//! Finds the lines of declared drop-ins that systemd ignores, such as those with a misspelt name.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use crate::runtime::tool;

const SYSTEMD: [&str; 2] = ["/usr/lib/systemd/systemd", "/lib/systemd/systemd"];

/// The names of the directives of each section.
type Sections = BTreeMap<String, BTreeSet<String>>;

/// The directives that this machine's systemd knows.
#[derive(Default)]
pub(super) struct Directives(RefCell<Sections>);

/// The section and the name of each directive in a unit file.
fn directives(text: &str) -> Vec<(Option<&str>, &str)> {
    let lines = text.lines().map(|it| it.trim_start_matches('\u{feff}').trim());
    let (mut all, mut section, mut continues) = (Vec::new(), None, false);
    for line in lines.filter(|it| !it.starts_with(['#', ';'])) {
        let backslashes = line.len() - line.trim_end_matches('\\').len();
        if std::mem::replace(&mut continues, backslashes % 2 == 1) || line.is_empty() {
            continue;
        }
        match line.strip_prefix('[') {
            Some(rest) => section = Some(rest.trim_end_matches(']')),
            None => all.push((section, line.split('=').next().unwrap_or(line).trim())),
        }
    }
    all
}

fn sections(dump: &str) -> Sections {
    let mut all = Sections::new();
    for (section, name) in directives(dump) {
        all.entry(section.unwrap_or_default().to_owned()).or_default().insert(name.to_owned());
    }
    all
}

/// Why systemd ignores a line of a drop-in. `kind` is the unit's suffix, such as `service`.
fn ignored(known: &Sections, kind: &str, text: &str) -> Option<String> {
    directives(text).into_iter().find_map(|(section, name)| match section {
        None => Some("begin it with a section such as [Service]".to_owned()),
        Some(section) if section.starts_with("X-") || name.starts_with("X-") => None,
        Some(section) => {
            let fits = ["Unit", "Install", kind].iter().any(|it| it.eq_ignore_ascii_case(section));
            match known.get(section).filter(|_| fits) {
                _ if known.is_empty() => None,
                None => Some(format!("a {kind} unit has no section [{section}]")),
                Some(names) if names.contains(name) => None,
                Some(_) => Some(format!("this version has no setting {name} in [{section}]")),
            }
        }
    })
}

impl Directives {
    /// Says so if systemd ignores a line of a unit's drop-ins.
    pub(super) async fn drift(
        &self,
        unit: &str,
        declared: &BTreeMap<String, String>,
    ) -> Option<String> {
        let kind = unit.rsplit_once('.')?.1;
        let find = || {
            declared.iter().find_map(|(name, text)| {
                let why = ignored(&self.0.borrow(), kind, text)?;
                Some(format!("systemd ignores the drop-in {name}, or a line of it: {why}"))
            })
        };
        // The list is read again before it is blamed, as systemd may have been upgraded.
        let is_unread = !declared.is_empty() && self.0.borrow().is_empty();
        if (is_unread || find().is_some())
            && let Some(systemd) = SYSTEMD.into_iter().find(|it| Path::new(it).exists())
            && let Ok(dump) = tool::query(&[systemd, "--dump-configuration-items"]).await
        {
            self.0.replace(sections(&dump));
        }
        find()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_systemd_ignores_is_named() {
        let known = sections("[Unit]\nAfter=UNIT\n\n[Service]\nNice=NICE\n\n[Timer]\nUnit=UNIT\n");
        for (text, expected) in [
            ("\u{feff}# a\r\n[Service]\r\n Nice = 1\r\n\r\n[Unit]\nAfter=a", None),
            ("[Unit]\nAfter=a \\\n# b\n  [c]=d\nX-Own=1\n[X-Own]\nA=1", None),
            ("Nice=1", Some("begin it")),
            ("[Servce]\nNice=1", Some("no section [Servce]")),
            ("[service]\nNice=1", Some("no section [service]")),
            ("[Timer]\nUnit=a", Some("no section [Timer]")),
            ("[Service]\nAfter=a", Some("no setting After")),
            ("[Unit]\nAfter=a\\\\\nNise=1", Some("no setting Nise")),
        ] {
            let found = ignored(&known, "service", text);
            assert_eq!(
                found.as_ref().map(|it| it.contains(expected.unwrap())),
                expected.map(|_| true)
            );
        }
        assert_eq!(ignored(&Sections::new(), "service", "[Service]\nNise=1"), None);
    }

    proptest::proptest! {
        #[test]
        fn a_file_has_no_directive_that_it_does_not_know(text in "(\\PC{0,9}\n){0,5}") {
            let text = format!("[Unit]\n{}", text.replace('[', ""));
            proptest::prop_assert_eq!(ignored(&sections(&text), "service", &text), None);
        }
    }
}
