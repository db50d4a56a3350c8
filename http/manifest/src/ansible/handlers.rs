//! Links resources with the handlers that their tasks notify.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Remark, Translation,
    play::HandlerSource,
    resource::Resource,
    task::{COMMANDS, Context, Task},
    variables::Level,
    walk::Walk,
    yaml::Yaml,
};

/// Most tasks that a hook names in its `after`.
const FOLLOWED_MAX: usize = 32;

/// The setting by which a resource notifies a handler, and the resource that stands for that.
type Link = (&'static str, String);

impl Walk<'_> {
    pub(super) fn add_handlers(&mut self, all: &[Yaml], outer: &Context) {
        for written in all {
            let context = outer.enter(&mut self.play, written);
            self.warn_of_keywords(written, &context);
            let task = Task::read(written).and_then(|task| {
                let name = task.argument(&["file", "_raw_params"]).and_then(Yaml::literal);
                match name.and_then(|it| context.find("tasks", it)) {
                    Some(file)
                        if task.module == "import_tasks"
                            && context.depth < super::INCLUDE_DEPTH_MAX =>
                    {
                        let all = self.loader.load(&file)?;
                        self.add_handlers(all.items(), &Context { file, ..context.clone() });
                        Ok(None)
                    }
                    _ => Ok(Some(task)),
                }
            });
            match task {
                Ok(task) => self.play.handlers.extend(task.map(|it| (it, context))),
                Err(_) if written.get("block").is_some() => {
                    self.add_handlers(written.get("block").map_or(&[], Yaml::items), &context);
                }
                Err(why) => self.leave(&context, written, format!("a handler: {why}")),
            }
        }
    }

    /// Notes where the handlers from an index on come from.
    pub(super) fn note_handlers(&mut self, from: usize, source: HandlerSource) {
        for index in from..self.play.handlers.len() {
            let known = self.play.handler_sources.entry(index).or_insert(source);
            *known = source.max(*known);
        }
    }

    /// The handlers that a name reaches: one of that name, and those that listen to it. Of several
    /// with one name, only the first in the last role or play that has one counts.
    fn reached(&self, name: &Yaml) -> Vec<usize> {
        let wanted = self.constant(name);
        let is_named = |it: &Yaml| {
            it == name
                || wanted.is_some()
                    && it.is_template() | name.is_template()
                    && self.constant(it) == wanted
        };
        let all: Vec<_> = self.play.handlers.iter().enumerate().collect();
        let role = |context: &Context| context.role.as_ref().map(|it| it.name.clone());
        let lists = all.chunk_by(|a, b| role(&a.1.1) == role(&b.1.1));
        let by_precedence = || lists.clone().rev().flatten();
        let named = by_precedence().find(|(_, (task, context))| {
            let whole = role(context).map(|it| format!("{it} : {}", task.title()));
            task.written.get("name").is_some_and(is_named) || whole.is_some() && whole == wanted
        });
        let mut seen = BTreeSet::new();
        let listeners = by_precedence().filter(|(_, (task, _))| {
            task.written.get("listen").is_some_and(|it| it.listed().iter().any(is_named))
                && task.written.get("name").and_then(Yaml::literal).is_none_or(|it| seen.insert(it))
        });
        let listeners: BTreeSet<usize> = listeners.map(|it| it.0).collect();
        named.map(|it| it.0).into_iter().chain(listeners).collect()
    }

    /// A restart or a reload of a unit that the play keeps running on all of its hosts. A unit
    /// waits for what notifies it, so all of that must come before it.
    fn unit_link(&self, handler: usize) -> Option<Link> {
        let (task, context) = &self.play.handlers[handler];
        let is_service = matches!(&*task.module, "service" | "systemd" | "systemd_service");
        let is_plain =
            task.args.entries().all(|it| ["name", "state", "daemon_reload"].contains(&it.0));
        let has_more =
            context.items.is_some() || context.obstacle.is_some() || !context.notify.is_empty();
        (is_service && is_plain && !has_more && self.always_holds(&context.conditions))
            .then_some(())?;
        let setting = match &*self.constant(task.args.get("state")?)? {
            "restarted" => "notify",
            "reloaded" => "notifyReload",
            _ => return None,
        };
        let mut units =
            self.play.resources.iter().filter(|it| it.draft.kind == "units" && it.items.is_none());
        let unit = units.find(|it| {
            let setting = |key| it.draft.settings.get(key);
            setting("name") == task.args.get("name")
                && setting("state").and_then(|it| self.constant(it)).as_deref() == Some("RUN")
                && self.always_holds(&it.conditions)
        })?;
        let later = self.play.resources.iter().skip_while(|it| !std::ptr::eq(*it, unit));
        let notified = later.flat_map(|it| &it.handlers).flat_map(|it| self.reached(it));
        // It would not wait for a handler that notifies it.
        let others = self.play.handlers.iter().flat_map(|it| &it.1.notify);
        let mut notified = notified.chain(others.flat_map(|it| self.reached(it)));
        notified.all(|it| it != handler).then(|| (setting, unit.reference()))
    }

    fn translate_handler(&mut self, index: usize) -> Option<Link> {
        let (task, context) = self.play.handlers[index].clone();
        let result = self.scoped(&task.written, Level::Task, |this| match this.unit_link(index) {
            Some(link) => Ok((Translation::Native, Some(link))),
            None if task.module.contains("include")
                || task.module == "meta"
                || task.module == "set_fact" =>
            {
                Err("a handler must be one module that changes the machine".to_owned())
            }
            None => this.translate(&task, &context, true).map(|(translation, first)| {
                let hook = first.map(|it| &mut this.play.resources[it]);
                // It runs once all that notifies it has converged.
                (translation, hook.map(|it| (it.links.clear(), ("notify", it.reference())).1))
            }),
        });
        self.count(&task, &context, result.clone().map(|it| it.0));
        result.ok()?.1
    }

    /// Translates the handlers that are notified.
    pub(super) fn link_handlers(&mut self) {
        let mut all: Vec<_> = self.play.handlers.drain(..).enumerate().collect();
        all.sort_by_key(|it| self.play.handler_sources.get(&it.0).copied());
        self.play.handlers.extend(all.into_iter().map(|it| it.1));
        let mut links = BTreeMap::<usize, Option<Link>>::new();
        for index in 0..self.play.resources.len() {
            let (mut open, mut done) = (self.play.resources[index].handlers.clone(), Vec::new());
            while let Some(name) = open.pop() {
                let reached = self.reached(&name);
                let mut is_lost = reached.is_empty();
                for handler in reached {
                    if done.contains(&handler) {
                        continue;
                    }
                    done.push(handler);
                    let link =
                        links.entry(handler).or_insert_with(|| self.translate_handler(handler));
                    is_lost |= link.is_none();
                    if let Some((setting, reference)) = link {
                        self.play.resources[index].link(setting, reference.clone());
                        open.extend(self.passed_on(handler));
                    }
                }
                if is_lost {
                    let (file, line) = &self.play.resources[index].origin;
                    let why =
                        format!("its change does not run the handler {}", name.strings().concat());
                    self.loader.out.leftovers.insert(Remark::new(file, *line, why));
                }
            }
        }
        self.list_early_runs();
        let all = links.into_values().flatten().map(|it| it.1);
        self.order_hooks(&all.filter(|it| !it.starts_with("units/")).collect::<Vec<_>>());
    }

    /// A resource runs once, after all that notifies it. Ansible would also run it in between.
    fn list_early_runs(&mut self) {
        let all = &self.play.resources;
        for (index, it) in all.iter().enumerate() {
            let end =
                self.play.flushes.iter().copied().find(|end| *end > index).unwrap_or(all.len());
            let mut notified = it.links.iter().filter(|it| it.0 != "after");
            if notified.any(|link| {
                all[end..]
                    .iter()
                    .any(|later| later.links.iter().any(|it| it.0 != "after" && it.1 == link.1))
            }) {
                let why = "its handler runs only after the later tasks that notify it too";
                self.loader.out.warnings.insert(Remark::new(&it.origin.0, it.origin.1, why));
            }
        }
    }

    /// The handlers that one notifies. The run of a hook notifies nothing, so they are notified
    /// together with it, which is the same only if it always runs and reports a change.
    fn passed_on(&mut self, handler: usize) -> Vec<Yaml> {
        let (task, context) = self.play.handlers[handler].clone();
        let always_changes = COMMANDS.contains(&&*task.module)
            && task.argument(&["creates", "removes"]).is_none()
            || task
                .args
                .get("state")
                .and_then(Yaml::literal)
                .is_some_and(|it| it.starts_with("re"));
        let verdict = task.written.get("changed_when").map_or(Some(always_changes), Yaml::flag);
        if context.notify.is_empty() || task.is_query() {
            Vec::new()
        } else if verdict == Some(true) && context.conditions.is_empty() && context.items.is_none()
        {
            context.notify
        } else {
            let why = format!(
                "{}: it does not notify other handlers, as it may change nothing",
                task.title()
            );
            self.leave(&context, &task.written, why);
            Vec::new()
        }
    }

    /// Has hooks run in the order of their handlers, and where Ansible runs them among the tasks.
    fn order_hooks(&mut self, hooks: &[String]) {
        let (all, flushes) = (&mut self.play.resources, &self.play.flushes);
        let notifiers = |all: &[Resource], hook: &String| {
            let notifies =
                |it: &Resource| it.links.iter().any(|it| it.0 == "notify" && it.1 == *hook);
            all.iter().position(notifies).zip(all.iter().rposition(notifies)).unwrap_or_default()
        };
        let end = |all: &[Resource], hook: &String| {
            let last = notifiers(all, hook).1;
            flushes.iter().copied().find(|it| *it > last).unwrap_or_default()
        };
        for (place, hook) in hooks.iter().enumerate() {
            let (first, last) = (notifiers(all, hook).0, end(all, hook));
            let tasks =
                all[..last].iter().skip(first).rev().take(FOLLOWED_MAX).map(Resource::reference);
            let earlier = hooks[..place].iter().filter(|it| end(all, it) <= last).cloned();
            let after: Vec<String> = earlier.chain(tasks).collect();
            let tasks_end = flushes.last().copied().unwrap_or_default();
            for later in all[last..tasks_end].iter_mut().take(FOLLOWED_MAX) {
                later.link("after", hook.clone());
            }
            let Some(own) = all.iter_mut().find(|it| it.reference() == *hook) else { continue };
            for reference in after {
                own.link("after", reference);
            }
        }
    }
}
