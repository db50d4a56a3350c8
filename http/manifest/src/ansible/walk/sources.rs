//! Copies the templates and files of a task into the site.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use kraken_engine::model::template::has_markup;
use kraken_template::jinja;

use super::Walk;
use crate::ansible::{
    loader::{is_encrypted, read_text},
    task::{Context, Task},
    variables::{braces, expression},
    yaml::Yaml,
};

/// The options of `template` that a `#jinja2:` header can set too.
pub(in crate::ansible) const HEADER_OPTIONS: [&str; 9] = [
    "trim_blocks",
    "lstrip_blocks",
    "newline_sequence",
    "variable_start_string",
    "variable_end_string",
    "block_start_string",
    "block_end_string",
    "comment_start_string",
    "comment_end_string",
];

/// The files that a task needs in the site.
#[derive(Default)]
pub(super) struct Sources {
    pub(super) files: BTreeMap<PathBuf, Vec<u8>>,
    /// The setting of `files` that names the first of them.
    pub(super) setting: Option<(&'static str, Yaml)>,
    /// The content of those that are templates.
    pub(super) templates: Vec<String>,
}

fn header(task: &Task) -> Result<String, String> {
    let mut options = Vec::new();
    for (key, value) in task.args.entries().filter(|it| HEADER_OPTIONS.contains(&it.0)) {
        let value = match (value.flag(), value.literal().filter(|it| !it.contains([',', '\'']))) {
            (Some(truth), _) => if truth { "True" } else { "False" }.to_owned(),
            (None, Some(text)) => format!("'{}'", text.replace('\r', "\\r").replace('\n', "\\n")),
            (None, None) => return Err(format!("its argument {key} is computed")),
        };
        options.push(format!("{key}: {value}"));
    }
    Ok(if options.is_empty() {
        String::new()
    } else {
        format!("#jinja2: {}\n", options.join(", "))
    })
}

/// A node has one value for a variable, and so cannot have one for the name of each role.
fn with_role_name(template: &str, context: &Context) -> String {
    let Some(name) = context.role.as_ref().and_then(|it| expression(&it.name.as_str().into()))
    else {
        return template.to_owned();
    };
    let forms = ["{{ ansible_role_name }}", "{{ role_name }}", "{{ansible_role_name}}"];
    forms.iter().fold(template.to_owned(), |text, it| text.replace(it, &braces(&name)))
}

fn read(file: &Path) -> Result<Vec<u8>, String> {
    let bytes =
        fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    if is_encrypted(&bytes) {
        return Err(format!("{} is encrypted; store it with `kraken secret set`", file.display()));
    }
    Ok(bytes)
}

impl Sources {
    fn add_template(&mut self, file: &Path, header: &str, at: PathBuf) -> Result<String, String> {
        read(file)?;
        let text = read_text(file)?;
        // A template's own header wins.
        let text = match (header.strip_suffix('\n'), text.strip_prefix("#jinja2:")) {
            (Some(ours), Some(rest)) => format!("{ours},{rest}"),
            // Ansible copies a file that has nothing to evaluate.
            _ if !has_markup(&text) => text,
            _ => [header, &text].concat(),
        };
        jinja::check(&text).map_err(|why| format!("{}, {why}", file.display()))?;
        self.files.insert(at, text.clone().into_bytes());
        self.templates.push(text.clone());
        Ok(text)
    }

    /// Adds the files that the templates include, beside the first template at `main`.
    fn add_includes(
        &mut self,
        mut open: Vec<String>,
        (main, original): (&Path, &Path),
        context: &Context,
    ) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        while let Some(name) = open.pop() {
            let beside = Some(original.with_file_name(&name)).filter(|it| it.is_file());
            let found = context
                .find("templates", &name)
                .or(beside)
                .or_else(|| context.find("files", &name));
            if name.starts_with('/') || name.split('/').any(|it| it == "..") {
                return Err(format!("its template reads {name}; move that beside the template"));
            }
            if let Some(file) = found.filter(|it| it.is_file() && seen.insert(name.clone())) {
                let text = read(&file).and_then(|_| read_text(&file))?;
                open.extend(jinja::files(&text));
                self.templates.extend(jinja::check(&text).ok().map(|()| text.clone()));
                self.files.insert(main.with_file_name(&name), text.into_bytes());
            }
        }
        Ok(())
    }
}

impl Walk<'_> {
    /// The sources of a `template`, or of a `copy` from the controller.
    pub(super) fn sources(&mut self, task: &Task, context: &Context) -> Result<Sources, String> {
        let is_remote = task.args.get("remote_src").is_some_and(|it| it.flag() != Some(false));
        let is_template = task.module == "template";
        if !is_template && (task.module != "copy" || is_remote || task.args.get("src").is_none()) {
            return Ok(Sources::default());
        }
        let (names, skips) = self.candidates(task, &["src"])?;
        let choice =
            self.choose(&names, (if is_template { "templates" } else { "files" }, skips), context)?;
        let (mut sources, header) = (Sources::default(), header(task)?);
        let first = choice.files.values().next().ok_or("its source is not found")?;
        let mut main = context.destination(first);
        if choice.name.is_some() || !header.is_empty() {
            // Other tasks may use the same files in another way.
            let stem = context.file.file_stem().unwrap_or_default().to_string_lossy();
            let name = main.file_name().map_or_default(PathBuf::from);
            main = main.with_file_name(format!("{stem}-{}", task.written.line)).join(name);
        }
        let mut named = Vec::new();
        match &choice.name {
            None if !is_template => drop(sources.files.insert(main.clone(), read(first)?)),
            None => named = jinja::files(&sources.add_template(first, &header, main.clone())?),
            Some(name) => {
                main.set_file_name("choice.j2");
                let mut text = format!("{{% set chosen = {name} %}}\n{{% if false %}}\n");
                for (index, (name, file)) in choice.files.iter().enumerate() {
                    let own = format!("{index}-{}", file.file_name().unwrap_or_default().display())
                        .replace('\'', "_");
                    let name = expression(&name.as_str().into())
                        .ok_or("the name of its source has a quote")?;
                    let content = if is_template {
                        named.extend(jinja::files(&sources.add_template(
                            file,
                            &header,
                            main.with_file_name(&own),
                        )?));
                        format!("lookup('template', '{own}')")
                    } else {
                        let text = String::from_utf8(read(file)?)
                            .map_err(|_| "its source is computed, and is no text")?;
                        let end = text[text.trim_end().len()..].escape_default().to_string();
                        sources.files.insert(main.with_file_name(&own), text.into_bytes());
                        format!("lookup('file', '{own}') ~ '{end}'")
                    };
                    writeln!(text, "{{% elif chosen == {name} %}}\n{{{{ {content} -}}}}")
                        .unwrap_or_default();
                }
                text.push_str(
                    "{% else %}\n{{ undef('an imported file named ' ~ chosen) }}{% endif %}",
                );
                sources.files.insert(main.clone(), text.clone().into_bytes());
                sources.templates.push(text);
            }
        }
        for bytes in sources.files.values_mut().filter(|_| is_template) {
            *bytes = with_role_name(&String::from_utf8_lossy(bytes), context).into_bytes();
        }
        sources.templates.iter_mut().for_each(|it| *it = with_role_name(it, context));
        sources.add_includes(named, (&main, first), context)?;
        let key = if is_template || choice.name.is_some() { "templateFile" } else { "source" };
        sources.setting = Some((key, main.display().to_string().into()));
        Ok(sources)
    }
}
