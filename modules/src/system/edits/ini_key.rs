//! The type `iniKeys`: one key in a section of an INI file. Pure.

use std::{ops::Range, path::Path};

use kraken_actors::module::resource::{Instance, ResourceType, Setting, Values, roster::names};
use kraken_engine::model::resource;

use super::{
    document::Document,
    part::{Part, one_line, text},
};

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

pub(in crate::system) struct IniKey {
    /// Empty for a key before the first section.
    section: String,
    key: String,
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

impl IniKey {
    /// The lines after the first header of its section.
    fn body(&self, file: &Document) -> Option<Range<usize>> {
        let headers = file.find(|it| unmarked(it).starts_with(b"["));
        let is_own = |at: &&usize| {
            let name = unmarked(file.line(**at))[1..].trim_ascii_start();
            let rest = name.strip_prefix(self.section.as_bytes());
            rest.is_some_and(|it| it.trim_ascii_start().starts_with(b"]"))
        };
        let start = if self.section.is_empty() { 0 } else { headers.iter().find(is_own)? + 1 };
        Some(start..headers.into_iter().find(|it| *it >= start).unwrap_or(file.len()))
    }

    fn entries<'a>(&self, file: &'a Document) -> Vec<Entry<'a>> {
        let read = |index| {
            let line = unmarked(file.line(index));
            let is_comment = matches!(line.first(), Some(b'#' | b';'));
            let line = line[usize::from(is_comment)..].trim_ascii_start();
            let rest = line.strip_prefix(self.key.as_bytes())?.trim_ascii_start();
            let value = if rest.is_empty() { rest } else { rest.strip_prefix(b"=")? };
            Some(Entry { index, is_comment, value: value.trim_ascii_start() })
        };
        self.body(file).unwrap_or_default().filter_map(read).collect()
    }
}

impl Part for IniKey {
    const CONTENT: &'static str = "value";

    fn declaration() -> ResourceType {
        let section = Setting::text("The section; \"\" for a key before the first one.");
        ResourceType::new("iniKeys")
            .setting("section", section.identity().required())
            .setting("key", Setting::text("The key; the resource's name by default.").identity())
            .setting("value", Setting::text("Its value; a template.").template().required())
    }

    fn new(key: &str, settings: &Values) -> Result<Self, String> {
        let section = text(settings, "section");
        let section = section.ok_or("set section; it is \"\" for a key before the first one")?;
        let key = text(settings, "key").filter(|it| !it.is_empty()).unwrap_or(key);
        let (section, key) = (one_line("section", section)?.trim(), one_line("key", key)?.trim());
        if key.is_empty() || key.starts_with(['[', '#', ';']) {
            return Err(format!("{key:?} is not a key of an INI file"));
        }
        Ok(Self { section: section.to_owned(), key: key.to_owned() })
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
        let line = format!("{} = {value}", self.key).into_bytes();
        let (body, entries) = (self.make_room(file), self.entries(file));
        let kept = entries.iter().find(|it| it.value == value.as_bytes()).or(entries.first());
        let Some(kept) = kept.map(|it| it.index) else {
            let is_setting = |at: &usize| {
                !matches!(file.line(*at).trim_ascii_start().first(), None | Some(b'#' | b';'))
            };
            let at = body.clone().rfind(is_setting).map_or(body.start, |it| it + 1);
            file.replace(at..at, &[&line]);
            return Ok(());
        };
        let others: Vec<usize> =
            entries.iter().map(|it| it.index).filter(|it| *it != kept).collect();
        let mark = file.line(kept).len() - unmarked(file.line(kept)).len();
        file.replace(kept..kept + 1, &[&[&BYTE_ORDER_MARK[..mark], &line].concat()]);
        file.remove(&others);
        Ok(())
    }

    fn remove(&self, file: &mut Document) -> Result<(), String> {
        let active = self.entries(file).into_iter().filter(|it| !it.is_comment);
        file.remove(&active.map(|it| it.index).collect::<Vec<_>>());
        Ok(())
    }

    fn pieces(&self, file: &Document) -> Result<Vec<Range<usize>>, String> {
        Ok(self.entries(file).iter().map(|it| it.index..it.index + 1).collect())
    }

    fn section(&self, file: &Document) -> Option<(&str, bool)> {
        Some((&self.section, self.body(file).is_some()))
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
