//! The native resources for tasks that edit a part of a file.

use super::{Draft, Rest, Test, is_empty};
use crate::ansible::{variables::braces, yaml::Yaml};

impl Rest<'_> {
    /// An edit, and a file without content for its mode and owner.
    fn edit(&mut self, mut draft: Draft) -> Option<Vec<Draft>> {
        draft.put("create", self.flag("create"));
        self.check(&mut draft)?;
        let mut file = Draft::new("files", [("path", draft.settings.get("path")?.clone())]);
        self.attributes(&mut file);
        if file.settings.entries().count() == 1 {
            return Some(vec![draft]);
        }
        // That file would be created although nothing is to be in it.
        draft.settings.get("state").is_none().then(|| vec![draft, file])
    }

    fn position(&mut self, draft: &mut Draft) {
        for (key, argument) in [("insertAfter", "insertafter"), ("insertBefore", "insertbefore")] {
            let pattern = self.take(argument);
            // With this flag, `blockinfile` searches the whole file for the first match.
            let is_by_line: Test = |it| it.as_str().is_none_or(|it| !it.contains("(?m"));
            self.assumed.extend(pattern.clone().map(|it| (it, is_by_line)));
            draft.put(key, pattern);
        }
    }

    pub(super) fn line(&mut self) -> Option<Vec<Draft>> {
        let (path, line) = (self.path("path dest destfile name")?, self.text("line value"));
        let pattern = match self.take("regexp regex") {
            Some(pattern) => pattern,
            None => format!(
                "^{}\\r?$",
                braces(&format!("{} | regex_escape", self.play.expression(line.as_ref()?)))
            )
            .into(),
        };
        // Ansible's `$` and `\s` see the end of the line.
        self.assumed.push((pattern.clone(), |it| {
            it.as_str().is_some_and(|it| {
                !it.is_empty()
                    && !it.contains("\\n")
                    && kraken_template::jinja::regex::compile(it).is_ok()
            })
        }));
        self.assumed.extend(
            line.clone()
                .map(|it| (it, (|it| it.text().is_some_and(|it| !it.contains('\n'))) as Test)),
        );
        let regex =
            pattern.literal().and_then(|it| kraken_template::jinja::regex::compile(it).ok());
        let misses = regex.zip(line.as_ref().and_then(Yaml::text));
        let misses = misses.is_some_and(|(regex, line)| !regex.is_match(line.as_bytes()));
        let mut draft = self.draft("lines", [("path", path), ("match", pattern)])?;
        if misses && draft.settings.get("state").is_none() {
            draft.warning = Some(
                "if the line does not match its regexp, Kraken replaces all matching lines at \
                 once, and Ansible one in each run",
            );
        }
        draft.put("line", line);
        self.position(&mut draft);
        self.edit(draft)
    }

    pub(super) fn block(&mut self) -> Option<Vec<Draft>> {
        let (path, block) = (self.path("path dest destfile name")?, self.text("block content"));
        let marker = self.take("marker").unwrap_or_else(|| "# {mark} ANSIBLE MANAGED BLOCK".into());
        self.assumed
            .push((marker.clone(), |it| it.as_str().is_some_and(|it| it.contains("{mark}"))));
        let mut draft = self.draft("blocks", [("path", path), ("marker", marker)])?;
        if draft.settings.get("state").and_then(Yaml::literal) != Some("ABSENT") {
            // Ansible removes an empty block.
            self.assumed.push((block.clone()?, |it| !is_empty(it)));
        }
        draft.put("block", block);
        self.position(&mut draft);
        self.edit(draft)
    }

    pub(super) fn ini_key(&mut self) -> Option<Vec<Draft>> {
        let settings = [
            ("path", self.path("path dest")?),
            ("section", self.text("section")?),
            ("key", self.text("option")?),
        ];
        let mut draft = self.draft("iniKeys", settings)?;
        draft.put("value", self.text("value"));
        let is_tight = self.take("no_extra_spaces").map_or(Some(false), |it| it.flag())?;
        draft.put("separator", is_tight.then(|| "=".into()));
        draft.put("create", Some(true.into()));
        self.edit(draft)
    }
}
