//! Finds roles, and runs them with their defaults, variables, dependencies and handlers.

use std::{path::PathBuf, rc::Rc};

use super::Walk;
use crate::ansible::{
    INCLUDE_DEPTH_MAX,
    loader::variable_files,
    play::HandlerSource,
    task::{Context, Role, Task},
    variables::Level,
    yaml::Yaml,
};

/// The keys of a role's entry that are no parameters.
const KEYWORDS: &str = "role name when tags vars become become_user become_method environment \
    delegate_to run_once no_log ignore_errors check_mode connection remote_user port timeout \
    throttle diff collections any_errors_fatal become_flags become_exe debugger delegate_facts \
    ignore_unreachable module_defaults";

fn role_name(entry: &Yaml) -> Option<&str> {
    entry.get("role").or(entry.get("name")).unwrap_or(entry).literal()
}

impl Walk<'_> {
    fn find_role(&self, name: Option<&str>, context: &Context) -> Result<Rc<Role>, String> {
        let name = name.ok_or("the name of the role is computed")?;
        let beside = context.role.iter().map(|it| it.folder.with_file_name(""));
        let own = [context.top.join("roles"), context.top.join("collections"), context.top.clone()];
        let folders: Vec<PathBuf> =
            own.into_iter().chain(self.search_paths.iter().cloned()).chain(beside).collect();
        let of_collection = name.rsplit_once('.').map(|(collection, role)| {
            format!("ansible_collections/{}/roles/{role}", collection.replace('.', "/"))
        });
        let paths = [name].into_iter().chain(of_collection.as_deref());
        let mut found = paths.flat_map(|path| folders.iter().map(move |it| it.join(path)));
        let is_role = |it: &PathBuf| {
            ["tasks", "meta", "defaults", "vars", "handlers"]
                .iter()
                .any(|part| it.join(part).is_dir())
        };
        let folder = found
            .find(is_role)
            .ok_or_else(|| format!("the role {name} is not found; see --roles-path"))?;
        let name = name.trim_end_matches('/').rsplit('/').next().unwrap_or(name).to_owned();
        Ok(Rc::new(Role { name, folder }))
    }

    /// The content of a part of a role, such as `tasks/main`, with its file.
    fn part(&mut self, role: &Role, name: &str) -> Result<(PathBuf, Yaml), String> {
        let file = variable_files(&role.folder.join(name)).into_iter().next();
        Ok((
            file.clone().unwrap_or_default(),
            file.map(|it| self.loader.load(&it)).transpose()?.unwrap_or_default(),
        ))
    }

    fn define_role(&mut self, role: &Role, scope: Option<usize>) -> Result<(), String> {
        for (part, level) in [("defaults/main", Level::Default), ("vars/main", Level::Role)] {
            let variables = self.loader.variables(&variable_files(&role.folder.join(part)))?;
            self.define(&variables, level, None, scope);
        }
        Ok(())
    }

    /// The variables of the roles that a play lists are there from its start. Errors are reported
    /// when the role runs.
    pub(super) fn announce_role(&mut self, entry: &Yaml, context: &Context) {
        let Ok(role) = self.find_role(role_name(entry), context) else { return };
        let inner =
            Context { role: Some(role.clone()), depth: context.depth + 8, ..context.clone() };
        let meta = self.part(&role, "meta/main").unwrap_or_default().1;
        for other in meta.get("dependencies").into_iter().flat_map(Yaml::items) {
            if inner.depth < INCLUDE_DEPTH_MAX {
                self.announce_role(other, &inner);
            }
        }
        drop(self.define_role(&role, None));
    }

    /// Runs an entry of `roles` or of `dependencies`, unless the same one has run.
    pub(super) fn listed_role(&mut self, entry: &Yaml, outer: &Context) {
        let context = outer.enter(&mut self.play, entry);
        self.warn_of_keywords(entry, &context);
        let is_parameter = |key: &str| !KEYWORDS.split_whitespace().any(|it| it == key);
        let parameters = entry.entries().filter(|it| is_parameter(it.0));
        let given = entry.get("vars").into_iter().flat_map(Yaml::entries).chain(parameters);
        let variables = Yaml::map([("vars", Yaml::map(given.map(|it| (it.0, it.1.clone()))))]);
        let done = self.find_role(role_name(entry), outer).and_then(|role| {
            let conditions = context.conditions.iter().cloned().collect();
            let run = (role.folder.clone(), Yaml::from_iter([variables.clone(), conditions]));
            if self.play.roles.contains(&run) || context.depth > INCLUDE_DEPTH_MAX {
                return Ok(());
            }
            self.play.roles.push(run);
            self.define_role(&role, None)?;
            self.scoped(&variables, Level::Parameter, |this| this.role(role, "main", &context))
        });
        if let Err(why) = done {
            let task =
                Task { written: entry.clone(), module: "a role".to_owned(), args: Yaml::default() };
            self.count(&task, &context, Err(why));
        }
    }

    pub(super) fn include_role(&mut self, task: &Task, context: &Context) -> Result<(), String> {
        let known =
            ["name", "role", "tasks_from", "public", "allow_duplicates", "rolespec_validate"];
        if let Some((key, _)) = task.args.entries().find(|it| !known.contains(&it.0)) {
            return Err(format!("its argument {key} is not supported"));
        }
        let role = self.find_role(role_name(&task.args), context)?;
        let tasks = task.args.get("tasks_from").map_or(Some("main"), Yaml::literal);
        let tasks = tasks.ok_or("tasks_from is computed")?;
        let is_public = task.module == "import_role"
            || task.args.get("public").and_then(Yaml::flag) == Some(true);
        let known = self.play.handlers.len();
        let result = self.scoped(&task.written, Level::Parameter, |this| {
            this.define_role(&role, (!is_public).then_some(this.play.counter))?;
            this.role(role, tasks, context)
        });
        let is_import = task.module == "import_role";
        let source =
            if is_import { HandlerSource::ImportedRole } else { HandlerSource::IncludedRole };
        self.note_handlers(known, source);
        result
    }

    fn role(&mut self, role: Rc<Role>, tasks: &str, outer: &Context) -> Result<(), String> {
        let within = |file| Context { file, role: Some(role.clone()), ..outer.clone() };
        let (file, meta) = self.part(&role, "meta/main")?;
        for other in meta.get("dependencies").into_iter().flat_map(Yaml::items) {
            self.listed_role(other, &within(file.clone()));
            // Its own defaults and variables win again.
            self.define_role(&role, None)?;
        }
        let (file, handlers) = self.part(&role, "handlers/main")?;
        let (conditions, items, notify, decided_by) = <_>::default();
        self.add_handlers(
            handlers.items(),
            &Context { conditions, items, notify, decided_by, ..within(file) },
        );
        let (file, all) = self.part(&role, &format!("tasks/{tasks}"))?;
        if file.as_os_str().is_empty() && tasks != "main" {
            return Err(format!("the role {} has no tasks/{tasks}", role.name));
        }
        self.tasks(all.items(), &within(file));
        Ok(())
    }
}
