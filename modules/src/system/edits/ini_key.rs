//! The type `iniKeys`: one key in a section of an INI file. Pure.

use std::{ops::Range, path::Path};

use kraken_actors::module::resource::{
    Instance, OnLeave, ResourceType, Setting, Values, roster::names,
};
use kraken_engine::model::resource;

use super::{
    document::Document,
    part::{Dialect, ENDS_LAST_LINE, Part, one_line, text},
};

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

pub(in crate::system) struct IniKey {
    /// Empty for a key before the first section.
    section: String,
    key: String,
    separator: String,
    dialect: Dialect,
}

/// A line that has the key.
struct Entry<'a> {
    index: usize,
    is_comment: bool,
    value: &'a [u8],
}

fn unmarked(line: &[u8]) -> &[u8] {
    line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line)
}

fn indent(line: &[u8]) -> &[u8] {
    &line[..line.len() - line.trim_ascii_start().len()]
}

/// The next line after this one, if it is indented and is no setting, comment or header.
fn bare_successor(file: &Document, index: usize) -> Option<usize> {
    let next = (index + 1..file.len()).find(|it| !file.line(*it).trim_ascii().is_empty())?;
    let line = file.line(next).trim_ascii_start();
    let after_key = line.iter().find(|it| !it.is_ascii_alphanumeric() && !b"_-.:/ \t".contains(it));
    let is_other = after_key == Some(&b'=') || matches!(line.first(), Some(b'#' | b';' | b'['));
    (!is_other && !indent(file.line(next)).is_empty()).then_some(next)
}

impl Entry<'_> {
    /// The line in which its value goes on, for systemd or for Python.
    fn continuation(&self, file: &Document) -> Option<usize> {
        let is_deeper =
            |at: &usize| indent(file.line(*at)).len() > indent(file.line(self.index)).len();
        let has_block = self.value.is_empty() && is_deeper(&(self.index + 1));
        let next = (self.value.ends_with(b"\\") || has_block).then_some(self.index + 1);
        next.or_else(|| bare_successor(file, self.index).filter(is_deeper))
    }
}

impl IniKey {
    /// The lines after each header of its section.
    fn bodies(&self, file: &Document) -> Vec<Range<usize>> {
        let headers = file.find(|it| unmarked(it).starts_with(b"["));
        let is_own = |at: &&usize| {
            let name = unmarked(file.line(**at))[1..].trim_ascii_start();
            let rest = name.strip_prefix(self.section.as_bytes());
            rest.is_some_and(|it| it.trim_ascii_start().starts_with(b"]"))
        };
        let body =
            |start| start..headers.iter().copied().find(|it| *it >= start).unwrap_or(file.len());
        if self.section.is_empty() {
            return vec![body(0)];
        }
        headers.iter().filter(is_own).map(|it| body(it + 1)).collect()
    }

    /// The first of those, which is the one that is edited.
    fn body(&self, file: &Document) -> Option<Range<usize>> {
        self.bodies(file).into_iter().next()
    }

    fn entries<'a>(&self, file: &'a Document) -> Vec<Entry<'a>> {
        self.entries_in(file, self.body(file).unwrap_or_default())
    }

    fn entries_in<'a>(&self, file: &'a Document, lines: Range<usize>) -> Vec<Entry<'a>> {
        let read = |index| {
            let line = unmarked(file.line(index)).trim_ascii_start();
            let is_comment = matches!(line.first(), Some(b'#' | b';'));
            let line = line[usize::from(is_comment)..].trim_ascii_start();
            let rest = line.strip_prefix(self.key.as_bytes())?.trim_ascii_start();
            let value =
                if rest.is_empty() && !is_comment { rest } else { rest.strip_prefix(b"=")? };
            Some(Entry { index, is_comment, value: value.trim_ascii_start() })
        };
        lines.filter_map(read).collect()
    }

    /// Whether its section has a comment that is only the key.
    fn has_bare_comment(&self, file: &Document) -> bool {
        self.body(file).unwrap_or_default().any(|it| match file.line(it).trim_ascii() {
            [b'#' | b';', rest @ ..] => rest.trim_ascii() == self.key.as_bytes(),
            _ => false,
        })
    }

    /// Refuses a file in which the key would not have this value after an edit of its lines.
    fn check_file(&self, file: &Document, value: Option<&str>) -> Result<(), String> {
        let (key, entries) = (&self.key, self.entries(file));
        let differs =
            |it: &&Entry<'_>| !it.is_comment && Some(it.value) != value.map(str::as_bytes);
        if let Some(index) = entries.iter().filter(differs).find_map(|it| it.continuation(file)) {
            return Err(format!(
                "the value of {key} goes on in line {}; make it one line",
                index + 1
            ));
        }
        let mut later =
            self.bodies(file).into_iter().skip(1).flat_map(|it| self.entries_in(file, it));
        match later.find(|it| differs(&it)) {
            Some(it) => {
                Err(format!("line {} sets {key} in a repeated section; remove it", it.index + 1))
            }
            None => Ok(()),
        }
    }
}

impl Part for IniKey {
    const CONTENT: &'static str = "value";

    fn declaration() -> ResourceType {
        let section = Setting::text("The section; \"\" for a key before the first one.");
        let separator = Setting::text("What is between key and value; \" = \" by default.");
        ResourceType::new("iniKeys")
            .on_leave(OnLeave::Keep)
            .setting("section", section.identity().required())
            .setting("key", Setting::text("The key; the resource's name by default.").identity())
            .setting("value", Setting::text("Its value; a template.").template().required())
            .setting("separator", separator.pattern(" ?= ?").parameter())
    }

    fn new(key: &str, settings: &Values, dialect: Dialect) -> Result<Self, String> {
        let section = text(settings, "section");
        let section = section.ok_or("set section; it is \"\" for a key before the first one")?;
        let key = text(settings, "key").filter(|it| !it.is_empty()).unwrap_or(key);
        let (section, key) = (one_line("section", section)?.trim(), one_line("key", key)?.trim());
        if key.is_empty() || key.starts_with(['[', '#', ';']) {
            return Err(format!("{key:?} is not a key of an INI file"));
        }
        if section.starts_with('[') && section.ends_with(']') {
            return Err("write the section without its brackets".to_owned());
        }
        let separator = text(settings, "separator").unwrap_or(" = ").to_owned();
        Ok(Self { section: section.to_owned(), key: key.to_owned(), separator, dialect })
    }

    /// In an identity, the resource's key stands in for an empty section.
    fn check(instance: &Instance) -> Result<(), String> {
        let (cfg, own) = (&instance.node.cfg, instance.prefix());
        if instance.text("section") != Some("") || !resource::is_enforced(cfg, own) {
            return Ok(());
        }
        let (of, key) = (Self::declaration(), instance.text("key").unwrap_or(&instance.name));
        for name in names(&instance.node, &of.name) {
            let other = format!("/{}/{name}/", of.name);
            let get = |setting: &str| cfg.text(&[&other, setting].concat());
            if get("section") == Some("")
                && get("key").unwrap_or(name) == key
                && get("path").map(Path::new) == instance.text("path").map(Path::new)
                && resource::is_enforced(cfg, &other)
                && let Some(setting) = resource::disagreement(&of, cfg, own, &other)
            {
                return Err(resource::describe_conflict([own, &other], key, &setting));
            }
        }
        Ok(())
    }

    fn get(&self, file: &Document) -> Result<Option<Vec<u8>>, String> {
        Ok(self.entries(file).iter().rfind(|it| !it.is_comment).map(|it| it.value.to_vec()))
    }

    fn set(&self, file: &mut Document, content: &str) -> Result<(), String> {
        let value = one_line("value", content)?;
        self.check_file(file, Some(value))?;
        let line = [&self.key, &self.separator, value].concat().into_bytes();
        let is_ansible = self.dialect == Dialect::Ansible;
        if is_ansible && file.len() == 0 {
            file.replace(0..0, &[b""]);
        } else if is_ansible {
            file.close();
        }
        let (body, entries) = (self.make_room(file), self.entries(file));
        let kept = entries.iter().find(|it| it.value == value.as_bytes()).or(entries.first());
        let Some(kept) = kept.map(|it| it.index) else {
            let is_setting = |at: &usize| {
                !matches!(file.line(*at).trim_ascii_start().first(), None | Some(b'#' | b';'))
            };
            let at = body.clone().rfind(is_setting).map_or(body.start, |it| it + 1);
            // Within a block, it would be removed again.
            let at = at + usize::from(body.contains(&at) && file.ends_block(at));
            file.replace(at..at, &[&line]);
            return Ok(());
        };
        let others: Vec<usize> =
            entries.iter().map(|it| it.index).filter(|it| *it != kept).collect();
        let mark = file.line(kept).len() - unmarked(file.line(kept)).len();
        // Without its indent, an option without a value after it would read as a continuation.
        let successor = bare_successor(file, kept).filter(|_| !is_ansible);
        let margin = successor.map_or(&[][..], |_| indent(file.line(kept)));
        let line = [&BYTE_ORDER_MARK[..mark], margin, &line].concat();
        file.replace(kept..kept + 1, &[&line]);
        file.remove(&others);
        Ok(())
    }

    fn remove(&self, file: &mut Document) -> Result<(), String> {
        self.check_file(file, None)?;
        let active = self.entries(file).into_iter().filter(|it| !it.is_comment);
        file.remove(&active.map(|it| it.index).collect::<Vec<_>>());
        Ok(())
    }

    fn deviation(&self, file: &Document, content: Option<&str>) -> Option<&'static str> {
        let bytes = (self.dialect == Dialect::Ansible).then(|| file.bytes())?;
        if bytes.contains(&b'\r') || bytes.starts_with(BYTE_ORDER_MARK) {
            Some("also turn all line endings into LF, and remove a byte order mark")
        } else if content.is_some() && self.has_bare_comment(file) {
            Some("also remove a comment that consists of the key")
        } else {
            (content.is_none() && file.is_open()).then_some(ENDS_LAST_LINE)
        }
    }

    fn pieces(&self, file: &Document) -> Result<Vec<Range<usize>>, String> {
        Ok(self.entries(file).iter().map(|it| it.index..it.index + 1).collect())
    }

    fn section(&self, file: &Document) -> Option<(&str, bool)> {
        Some((&self.section, self.body(file).is_some()))
    }

    fn pads_empty_file(&self) -> bool {
        self.dialect == Dialect::Ansible
    }

    fn make_room(&self, file: &mut Document) -> Range<usize> {
        self.body(file).unwrap_or_else(|| {
            file.replace(file.len()..file.len(), &[format!("[{}]", self.section).as_bytes()]);
            file.len()..file.len()
        })
    }

    fn remove_section(&self, file: &mut Document) {
        if let Some(body) = self.body(file).filter(|it| it.is_empty() && it.start > 0) {
            file.remove(&[body.start - 1]);
        }
    }
}
