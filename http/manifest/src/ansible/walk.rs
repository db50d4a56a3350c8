//! Follows a play through its roles, blocks and tasks, in the order in which Ansible runs them.

mod environment;
mod execution;
mod facts;
mod includes;
mod roles;
mod sources;
mod translation;

use std::path::{Path, PathBuf};

pub(super) use self::{execution::dropped_pace, sources::HEADER_OPTIONS};
use super::{
    Given, INCLUDE_DEPTH_MAX, Translation,
    inventory::Inventory,
    loader::Loader,
    play::{Play, Reads},
    samples::Sample,
    task::{COMMANDS, Context, Task},
    variables::{Definition, Level, braces},
    yaml::Yaml,
};
use crate::validation::Sense;

/// The modules that change nothing on a machine, besides those that end in `_facts` or `_info`.
const QUERIES: &str = "debug setup ping stat find slurp getent pause wait_for wait_for_connection \
    validate_argument_spec async_status set_stats";
/// The variables that such modules set.
const GATHERED: [(&str, &str); 6] = [
    ("service_facts", "services"),
    ("package_facts", "packages"),
    ("getent", "getent_passwd"),
    ("getent", "getent_group"),
    ("getent", "getent_shadow"),
    ("getent", "getent_hosts"),
];

pub(super) struct Walk<'a> {
    pub(super) loader: &'a mut Loader,
    pub(super) inventory: &'a Inventory,
    pub(super) sense: Sense<'a>,
    pub(super) search_paths: &'a [PathBuf],
    pub(super) earlier: &'a [Play],
    pub(super) play: Play,
}

/// The templates that decide whether and how often a task runs.
fn guards(context: &Context) -> Vec<String> {
    let items = context.items.iter().flat_map(Yaml::strings).map(str::to_owned);
    context.conditions.iter().map(|it| braces(it)).chain(items).collect()
}

impl Walk<'_> {
    pub(super) fn run(mut self, file: &Path, written: &Yaml, given: &Given) -> Play {
        let outer =
            Context { file: file.to_owned(), top: file.with_file_name(""), ..Context::default() };
        let context = outer.enter(&mut self.play, &given.keywords).enter(&mut self.play, written);
        self.warn_of_keywords(written, &context);
        self.warn_of_local_host(written, &context);
        let listed = |key| written.get(key).map_or(&[][..], Yaml::listed);
        self.define(&given.variables, Level::Default, None, None);
        for it in listed("vars") {
            self.define(it, Level::Play, None, None);
        }
        for prompt in listed("vars_prompt") {
            let name = prompt.get("name").and_then(Yaml::as_str).unwrap_or_default();
            self.set_unknown(name, format!("is asked for at {}", place(&context, prompt)));
        }
        for names in listed("vars_files") {
            if let Err(why) = self.include_variables(names.listed(), Level::Play, &context) {
                self.lose_variables(&context, names, &why);
            }
        }
        for it in listed("roles") {
            self.announce_role(it, &context);
        }
        self.add_handlers(listed("handlers"), &context);
        self.note_handlers(0, super::play::HandlerSource::Play);
        self.tasks(listed("pre_tasks"), &context);
        self.play.flush();
        for it in listed("roles") {
            self.listed_role(it, &context);
        }
        self.tasks(listed("tasks"), &context);
        self.play.flush();
        self.tasks(listed("post_tasks"), &context);
        self.play.flush();
        self.link_handlers();
        self.play
    }

    fn define(&mut self, all: &Yaml, level: Level, condition: Option<&str>, scope: Option<usize>) {
        for (name, value) in all.entries() {
            let (condition, value) =
                (condition.map(str::to_owned), Ok(Yaml { line: 0, ..value.clone() }));
            self.play.variables.define(name, Definition { level, condition, value, scope });
        }
    }

    /// Makes all that reads a variable from here on a leftover.
    fn set_unknown(&mut self, name: &str, why: String) {
        let definition =
            Definition { level: Level::Fact, condition: None, value: Err(why), scope: None };
        self.play.variables.define(name, definition);
    }

    /// Unknown variables could change any later task.
    fn lose_variables(&mut self, context: &Context, at: &Yaml, why: &str) {
        self.leave(context, at, format!("its variables cannot be read: {why}"));
        self.play
            .end
            .get_or_insert(format!("it may depend on the variables of {}", place(context, at)));
    }

    /// Does some work with the `vars` of a block or a task.
    pub(super) fn scoped<T>(
        &mut self,
        written: &Yaml,
        level: Level,
        work: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.play.counter += 1;
        let scope = self.play.counter;
        written.get("vars").iter().for_each(|it| self.define(it, level, None, Some(scope)));
        if let Some(name) = written
            .get("loop_control")
            .and_then(|it| it.get("loop_var")?.literal())
            .filter(|it| *it != "item")
        {
            self.define(
                &Yaml::map([(name, "{{ item }}".into())]),
                Level::Parameter,
                None,
                Some(scope),
            );
        }
        let result = work(self);
        self.play.variables.end_scope(scope);
        result
    }

    pub(super) fn leave(&mut self, context: &Context, at: &Yaml, why: impl Into<String>) {
        self.loader.out.leftovers.insert(context.remark(at, why));
    }

    pub(super) fn warn(&mut self, context: &Context, at: &Yaml, text: impl Into<String>) {
        self.loader.out.warnings.insert(context.remark(at, text));
    }

    /// Records what has become of a task that changes a machine.
    pub(super) fn count(
        &mut self,
        task: &Task,
        context: &Context,
        result: Result<Translation, String>,
    ) {
        let translation = result.unwrap_or_else(|why| {
            // A condition whose variables have changed would give another result now.
            let is_idle = self.changed_since_include(context).is_none() && self.is_idle(context);
            let remark = if is_idle { " (it does not run with this inventory)" } else { "" };
            self.play
                .missing
                .extend(remark.is_empty().then(|| (context.file.clone(), task.written.line)));
            self.leave(context, &task.written, format!("{}: {why}{remark}", task.title()));
            Translation::Leftover
        });
        let known = self.loader.out.tasks.entry((context.file.clone(), task.written.line));
        known.and_modify(|it| *it = translation.max(*it)).or_insert(translation);
    }

    fn reads(&self, templates: Vec<String>) -> Result<Reads, String> {
        self.play.reads(self.inventory, templates)
    }

    fn samples(&self, reads: &Reads) -> Vec<Sample> {
        Sample::all(self.inventory, &self.play.hosts, reads)
    }

    /// Whether the first conditions already fail for all hosts. With `for_facts`, only those
    /// conditions count that read nothing but facts.
    fn is_excluded(&self, context: &Context, for_facts: bool) -> bool {
        let usable = |it: &&String| {
            self.reads(vec![braces(it)])
                .is_ok_and(|it| !for_facts || it.has_only_facts() && it.has_facts())
        };
        let conditions: Vec<String> = context.conditions.iter().filter(usable).cloned().collect();
        let Ok(reads) = self.reads(conditions.iter().map(|it| braces(it)).collect()) else {
            return false;
        };
        let is_declared =
            reads.versions.keys().any(|it| self.inventory.values(it).next().is_some());
        // The samples differ only in their distribution.
        let is_sampled = |it: &String| {
            ["distribution", "os_family", "pkg_mgr", "system"].iter().any(|fact| it.contains(fact))
        };
        let fails = |sample: &Sample| {
            let mut all = conditions.iter().filter(|it| {
                !for_facts || is_sampled(it) && !it.contains("version") && !it.contains("release")
            });
            all.any(|it| sample.holds(std::slice::from_ref(it)) == Ok(false))
        };
        !(for_facts && is_declared) && self.samples(&reads).iter().all(fails)
    }

    fn is_idle(&self, context: &Context) -> bool {
        let reads = self.reads(guards(context));
        let has_none = |it: &Sample| {
            it.instances(&context.conditions, context.items.as_ref()).is_ok_and(|it| it.is_empty())
        };
        self.is_excluded(context, false)
            || reads.is_ok_and(|it| self.samples(&it).iter().all(has_none))
    }

    /// A variable that has changed since the condition of an include has read it.
    fn changed_since_include(&self, context: &Context) -> Option<String> {
        let mut all = context.decided_by.iter();
        Some(all.find(|it| self.play.variables.version(&it.0) != it.1)?.0.clone())
    }

    fn tasks(&mut self, all: &[Yaml], outer: &Context) {
        for written in all {
            let rewritten = includes::with_first_found(written);
            let written = rewritten.as_ref().unwrap_or(written);
            let mut context = outer.enter(&mut self.play, written);
            if let Some(name) = self.changed_since_include(&context) {
                let why = format!("its include has a condition on {name}, which has changed since");
                context.obstacle.get_or_insert(why);
            }
            if context.depth > INCLUDE_DEPTH_MAX {
                self.leave(&context, written, "it includes itself, or is nested too deeply");
                self.play.end.get_or_insert(format!(
                    "it follows the recursion at {}",
                    place(&context, written)
                ));
            } else if self.is_excluded(&context, true) {
                let why =
                    "it is left out, as it runs on none of the distributions that Kraken knows";
                self.warn(&context, written, why);
            } else {
                self.scoped(written, Level::Task, |this| this.block_or_task(written, &context));
            }
        }
    }

    fn block_or_task(&mut self, written: &Yaml, context: &Context) {
        self.warn_of_keywords(written, context);
        if written.get("block").is_some() {
            for part in ["block", "rescue", "always"].into_iter().filter_map(|it| written.get(it)) {
                self.tasks(part.items(), context);
            }
            return;
        }
        match Task::read(written) {
            Ok(task) => self.task(&task, context),
            Err(why) => {
                let task = Task {
                    written: written.clone(),
                    module: "a task".to_owned(),
                    args: Yaml::default(),
                };
                self.count(&task, context, Err(why));
            }
        }
        if let Some(name) = written.get("register").and_then(Yaml::as_str) {
            self.set_unknown(name, format!("is registered at {}", place(context, written)));
        }
    }

    fn include(&mut self, task: &Task, outer: &Context) -> Result<(), String> {
        let mut context = outer.clone();
        // An import passes its condition on to each task instead.
        if task.module.starts_with("include_") {
            let count = task.written.get("when").map_or(0, |it| it.listed().len());
            let own = outer.conditions.iter().rev().take(count).map(|it| braces(it));
            context.decided_by.extend(self.reads(own.collect()).unwrap_or_default().versions);
        }
        if outer.items.is_some() {
            let text = "each included task runs for all items before the next task does";
            self.warn(outer, &task.written, text);
        }
        if task.module.ends_with("role") {
            self.include_role(task, &context)
        } else {
            self.include_tasks(task, &context)
        }
    }

    fn task(&mut self, task: &Task, context: &Context) {
        let (module, written) = (task.module.as_str(), &task.written);
        let here = place(context, written);
        if written.get("changed_when").is_some() && !task.is_query() && !context.notify.is_empty() {
            let why =
                format!("{}: its changed_when does not decide when handlers run", task.title());
            self.leave(context, written, why);
        }
        let is_check = written.get("check_mode").and_then(Yaml::flag) == Some(true);
        match module {
            "include" | "include_tasks" | "import_tasks" | "include_role" | "import_role"
                if context.depth < INCLUDE_DEPTH_MAX =>
            {
                self.include(task, context).unwrap_or_else(|it| self.count(task, context, Err(it)));
            }
            "include_vars" => {
                if let Err(why) = self.include_vars(task, context) {
                    self.lose_variables(context, written, &why);
                }
            }
            "set_fact" => self.set_facts(task, context),
            "assert" | "fail" => {
                if let Err(why) = self.guard(task, context) {
                    let why =
                        format!("{}: later tasks run without this check: {why}", task.title());
                    self.leave(context, written, why);
                }
            }
            "meta" => {
                let action = task.args.strings().concat();
                if action == "flush_handlers" {
                    self.play.flush();
                }
                if action.starts_with("end_") && !self.is_idle(context) {
                    self.play.end.get_or_insert(format!("it follows the {action} at {here}"));
                }
            }
            "add_host" | "group_by" => {
                self.leave(context, written, "it changes the inventory; use labels");
                self.set_unknown("groups", format!("is changed at {here}"));
                if module == "group_by" {
                    self.play.end.get_or_insert(format!("it may depend on the groups of {here}"));
                }
            }
            _ if is_check
                || QUERIES.split_whitespace().any(|it| it == module)
                || module.ends_with("_facts")
                || module.ends_with("_info")
                || COMMANDS.contains(&module)
                    && task.is_query()
                    && written.get("register").is_some() =>
            {
                if matches!(module, "wait_for" | "pause") {
                    self.warn(context, written, "later tasks do not wait for this one");
                }
                for (_, name) in GATHERED.iter().filter(|it| it.0 == module) {
                    self.set_unknown(name, format!("is gathered at {here}"));
                }
            }
            _ => {
                let result = self.translate(task, context, false);
                self.count(task, context, result.map(|it| it.0));
            }
        }
    }
}

fn place(context: &Context, at: &Yaml) -> String {
    format!("{}:{}", context.file.display(), at.line)
}
