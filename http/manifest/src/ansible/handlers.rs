//! Links resources with the handlers that their tasks notify.

use std::collections::BTreeMap;

use super::{
    Remark, Translation,
    task::{Context, Task},
    variables::Level,
    walk::Walk,
    yaml::Yaml,
};

/// The setting by which a resource notifies a handler, and the resource that stands for that.
type Link = (&'static str, String);

impl Walk<'_> {
    pub(super) fn add_handlers(&mut self, all: &[Yaml], outer: &Context) {
        for written in all {
            let context = outer.enter(&mut self.play, written);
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

    /// The handlers that a name reaches: the last of that name, and all that listen to it.
    fn reached(&self, name: &Yaml) -> Vec<usize> {
        let wanted = self.constant(name);
        let is_named = |it: &Yaml| {
            it == name
                || wanted.is_some()
                    && it.is_template() | name.is_template()
                    && self.constant(it) == wanted
        };
        let all = || self.play.handlers.iter().enumerate();
        let named = all().rev().find(|(_, (task, context))| {
            let role = context.role.as_ref().map(|it| format!("{} : {}", it.name, task.title()));
            task.written.get("name").is_some_and(is_named) || role.is_some() && role == wanted
        });
        let listens = |task: &Task| {
            task.written.get("listen").is_some_and(|it| it.listed().iter().any(is_named))
        };
        named.into_iter().chain(all().filter(|it| listens(&it.1.0))).map(|it| it.0).collect()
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
        let mut notified = later.flat_map(|it| &it.handlers).flat_map(|it| self.reached(it));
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

    /// Translates the handlers that are notified, which may notify others.
    pub(super) fn link_handlers(&mut self) {
        let (mut links, mut index) = (BTreeMap::<usize, Option<Link>>::new(), 0);
        while index < self.play.resources.len() {
            for name in self.play.resources[index].handlers.clone() {
                let reached = self.reached(&name);
                let mut is_lost = reached.is_empty();
                for handler in reached {
                    let link =
                        links.entry(handler).or_insert_with(|| self.translate_handler(handler));
                    is_lost |= link.is_none();
                    if let Some((setting, reference)) = link {
                        self.play.resources[index].link(setting, reference.clone());
                    }
                }
                if is_lost {
                    let (file, line) = &self.play.resources[index].origin;
                    let why =
                        format!("its change does not run the handler {}", name.strings().concat());
                    self.loader.out.leftovers.insert(Remark::new(file, *line, why));
                }
            }
            index += 1;
        }
        // Hooks run in the order of their handlers. One that notifies another has its order.
        let hooks: Vec<String> = links
            .into_values()
            .flatten()
            .map(|it| it.1)
            .filter(|it| !it.starts_with("units/"))
            .collect();
        let has_chain = self
            .play
            .resources
            .iter()
            .any(|it| hooks.contains(&it.reference()) && !it.handlers.is_empty());
        for it in self.play.resources.iter_mut().filter(|_| !has_chain) {
            let place = hooks.iter().position(|hook| *hook == it.reference()).unwrap_or_default();
            hooks[..place].iter().for_each(|hook| it.link("after", hook.clone()));
        }
    }
}
