//! Includes files of tasks and of variables. A name that depends on facts gives several files, each
//! with a condition that the node evaluates.

use std::{collections::BTreeMap, path::PathBuf};

use super::{Walk, guards};
use crate::ansible::{
    loader::list,
    task::{Context, Task},
    variables::{Level, braces, expression},
    yaml::Yaml,
};

/// The files that some names can stand for.
pub(super) struct Choice {
    /// By name.
    pub(super) files: BTreeMap<String, PathBuf>,
    /// The expression that gives the name on a node; `None` if it is always the same.
    pub(super) name: Option<String>,
}

/// The candidates of `first_found`, and whether none of them has to exist.
fn first_found(terms: &Yaml) -> (Vec<Yaml>, bool) {
    let (mut names, mut skips) = (Vec::new(), false);
    for term in terms.listed() {
        let files = term.get("files").unwrap_or(term).listed();
        skips |= term.get("skip").and_then(Yaml::flag) == Some(true);
        let folders: Vec<Yaml> = term
            .get("paths")
            .into_iter()
            .flat_map(Yaml::listed)
            .map(|it| {
                Context::relative(
                    &format!("{}/", it.text().unwrap_or_default().trim_end_matches('/')).into(),
                )
            })
            .collect();
        for folder in if folders.is_empty() { vec!["".into()] } else { folders } {
            let path =
                |it: &Yaml| [&folder, it].map(|it| it.text().unwrap_or_default()).concat().into();
            names.extend(files.iter().map(path));
        }
    }
    (names, skips)
}

/// Rewrites a task whose `loop` queries `first_found` with one of its `vars`.
pub(super) fn with_first_found(written: &Yaml) -> Option<Yaml> {
    let call = written.get("loop")?.as_str()?.replace([' ', '"', '\''], "");
    let arguments = ["{{query(first_found,", "{{q(first_found,"]
        .iter()
        .find_map(|it| call.strip_prefix(it)?.strip_suffix(")}}"))?;
    let mut arguments = arguments.split(',');
    let mut terms = written.get("vars")?.get(arguments.next()?).filter(|it| it.is_map())?.clone();
    for option in arguments {
        match &*option.to_lowercase() {
            "errors=ignore" | "skip=true" => terms.set("skip", true.into()),
            "wantlist=true" => {}
            _ => return None,
        }
    }
    let mut task = written.clone();
    task.take("loop");
    task.set("with_first_found", terms);
    Some(task)
}

impl Walk<'_> {
    /// Finds the first of some names that exists, for each host and distribution.
    pub(super) fn choose(
        &mut self,
        names: &[Yaml],
        (kind, skips): (&str, bool),
        context: &Context,
    ) -> Result<Choice, String> {
        let names: Vec<Yaml> = names.iter().map(Context::relative).collect();
        let find = |name: &str| {
            Some((name.to_owned(), context.find(kind, name).filter(|it| it.is_file())?))
        };
        if let Some(literal) = names.iter().map(Yaml::literal).collect::<Option<Vec<_>>>() {
            let files: BTreeMap<_, _> =
                literal.iter().find_map(|it| find(it)).into_iter().collect();
            if files.is_empty() && !skips {
                return Err(format!("{} is not found, or is no file", literal.join(", ")));
            }
            return Ok(Choice { files, name: None });
        }
        let own: Vec<String> = names.iter().flat_map(Yaml::strings).map(str::to_owned).collect();
        let has_facts = self.reads(own.clone())?.has_facts();
        // Conditions that depend on a leftover cannot be evaluated.
        let (reads, conditions) = match self.reads([own.clone(), guards(context)].concat()) {
            Ok(reads) => (reads, &context.conditions[..]),
            Err(_) => (self.reads(own)?, &[][..]),
        };
        let (mut files, mut error) = (BTreeMap::new(), None);
        for sample in self.samples(&reads) {
            let active = sample.instances(conditions, context.items.as_ref()).unwrap_or_default();
            // A task that does not run now names the files of its items, or a default one.
            let idle = || {
                let items = sample.instances(&[], context.items.as_ref()).unwrap_or_default();
                [items, vec![sample.with_item(&Yaml::map::<&str>([]))]].concat()
            };
            for it in &if active.is_empty() { idle() } else { active } {
                let evaluated =
                    names.iter().map(|name| it.evaluate(name).map_err(|why| error = Some(why)));
                files.extend(evaluated.flatten().find_map(|it| find(&it.text()?)));
            }
        }
        if files.is_empty() && (!skips || error.is_some()) {
            return Err(error.unwrap_or_else(|| {
                format!("no file is found for {}", names[0].strings().concat())
            }));
        }
        let all: Vec<String> = names.iter().map(|it| self.play.expression(it)).collect();
        let name = match &all[..] {
            [_] if files.len() == 1 && !has_facts && !skips => None,
            [one] if !skips => Some(one.clone()),
            _ => {
                // A node may find one of the files that no sample has found.
                let beside = files.iter().flat_map(|(name, file)| {
                    let folder = name.trim_end_matches(|c| c != '/');
                    let names = list(&file.with_file_name("")).into_iter();
                    names.filter_map(move |it| {
                        Some(format!("{folder}{}", it.file_name()?.to_str()?))
                    })
                });
                let existing = self.play.expression(
                    &beside.collect::<std::collections::BTreeSet<_>>().into_iter().collect(),
                );
                let rest = if skips { " | default('')" } else { "" };
                Some(format!("([{}] | select('in', {existing}) | first{rest})", all.join(", ")))
            }
        };
        Ok(Choice { files, name })
    }

    /// Each file with the context that it is included in. On a node that names another file, the
    /// conditions fail, so that nothing is left out in silence.
    fn branches(&mut self, choice: Choice, context: &Context) -> Vec<Context> {
        let variable = choice.name.map(|name| {
            let known =
                choice.files.keys().map(|it| Yaml::from(&**it)).chain(["".into()]).collect();
            let known = self.play.expression(&known);
            let checked = format!(
                "{name} if {name} in {known} else undef('an imported file named ' ~ {name})"
            );
            self.play.helper("file", braces(&checked).into())
        });
        let branch = |(name, file): (String, PathBuf)| {
            let mut inner = Context { file, ..context.clone() };
            let name = expression(&name.into()).unwrap_or_default();
            inner.conditions.extend(variable.iter().map(|it| format!("{it} == {name}")));
            inner
        };
        choice.files.into_iter().map(branch).collect()
    }

    /// The candidates for the file of an include, and whether none has to exist.
    pub(super) fn candidates(
        &self,
        task: &Task,
        keys: &[&str],
    ) -> Result<(Vec<Yaml>, bool), String> {
        let name = task.argument(keys).ok_or("it names no file")?;
        let words: Vec<&str> = name
            .as_str()
            .unwrap_or_default()
            .split(|c: char| !c.is_alphanumeric() && c != '_')
            .filter(|it| !it.is_empty())
            .collect();
        let variable = |name| self.play.variables.version(name).pop()?.value.ok();
        let loop_variable =
            task.written.get("loop_control").and_then(|it| it.get("loop_var")?.literal());
        let terms = match (&words[..], task.written.get("with_first_found")) {
            ([word], Some(terms)) if *word == loop_variable.unwrap_or("item") => {
                Some(terms.clone())
            }
            (_, Some(_)) => return Err("with_first_found must give the whole name".to_owned()),
            (["lookup", .., "first_found", terms], _) => variable(terms),
            _ => None,
        };
        Ok(terms.map_or((vec![name.clone()], false), |it| first_found(&it)))
    }

    pub(super) fn include_tasks(&mut self, task: &Task, context: &Context) -> Result<(), String> {
        let (names, skips) = self.candidates(task, &["file", "_raw_params"])?;
        let applied = task.args.get("apply").map(|it| context.enter(&mut self.play, it));
        let context = applied.as_ref().unwrap_or(context);
        if task.module == "include" && task.args.entries().count() > 1 {
            return Err("it passes variables on its line; move them to vars".to_owned());
        }
        let choice = self.choose(&names, ("tasks", skips), context)?;
        for inner in self.branches(choice, context) {
            let all = self.loader.load(&inner.file)?;
            let level = if task.module == "import_tasks" { Level::Task } else { Level::Parameter };
            self.scoped(&task.written, level, |this| this.tasks(all.items(), &inner));
        }
        Ok(())
    }

    pub(super) fn include_vars(&mut self, task: &Task, context: &Context) -> Result<(), String> {
        if let Some((key, _)) =
            task.args.entries().find(|it| !["file", "_raw_params", "name"].contains(&it.0))
        {
            return Err(format!("the argument {key} is not supported"));
        }
        if context.items.is_some() {
            return Err("they are included in a loop; use with_first_found".to_owned());
        }
        let (names, skips) = self.candidates(task, &["file", "_raw_params"])?;
        let choice = self.choose(&names, ("vars", skips), context)?;
        let name = task
            .args
            .get("name")
            .map(|it| it.literal().ok_or("its name is computed"))
            .transpose()?;
        self.define_choice(choice, (Level::Included, name), context)
    }

    /// An entry of `vars_files`.
    pub(super) fn include_variables(
        &mut self,
        names: &[Yaml],
        level: Level,
        context: &Context,
    ) -> Result<(), String> {
        let choice = self.choose(names, ("vars", false), context)?;
        self.define_choice(choice, (level, None), context)
    }

    /// With a name, the variables of a file become the entries of that one.
    fn define_choice(
        &mut self,
        choice: Choice,
        (level, name): (Level, Option<&str>),
        context: &Context,
    ) -> Result<(), String> {
        for inner in self.branches(choice, context) {
            let all = self.loader.variables(std::slice::from_ref(&inner.file))?;
            let all = name.map_or(all.clone(), |it| Yaml::map([(it, all)]));
            // The conditions count with the values that their variables have now.
            let reads = self
                .reads(guards(&inner))
                .and_then(|it| self.play.check(&it, self.earlier).map(|()| it));
            match reads.ok().filter(|_| inner.obstacle.is_none()) {
                Some(reads) if !all.entries().any(|it| reads.versions.contains_key(it.0)) => {
                    self.play.read.extend(reads.versions);
                    let condition = self.play.condition(&inner.conditions);
                    self.define(&all, level, condition.as_deref(), None);
                }
                _ => {
                    let why = format!(
                        "comes from {}, under a condition that is not imported",
                        inner.file.display()
                    );
                    all.entries().for_each(|it| self.set_unknown(it.0, why.clone()));
                }
            }
        }
        Ok(())
    }
}
