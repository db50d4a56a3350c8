//! Turns a task into resources: native ones if those mean the same for all samples, and otherwise
//! one that runs Ansible's module.

use std::collections::BTreeSet;

use kraken_engine::model::{
    id::Name,
    manifest::{NODE_KIND, Type},
    path::Path,
    value::Value,
};

use super::{Walk, guards, sources::Sources};
use crate::ansible::{
    Translation,
    native::{self, Draft},
    play::Reads,
    resource::{Instance, Resource},
    samples::Sample,
    task::{COMMANDS, Context, Task},
    variables::{Level, braces, expression},
    yaml::{Kind, Yaml},
};

/// The modules that need the controller, or that must not bypass policies, with the reason.
const REFUSED: [(&str, &str); 4] = [
    ("reboot", "it reboots; use a policy and `kraken reboot`"),
    ("template", "no native type has all of its arguments"),
    ("fetch synchronize ansible.posix.synchronize script raw", "it needs the controller"),
    ("expect uri", "it has no check mode; use an exec with a check"),
];
/// The modules whose `src` is on the controller unless they have `remote_src`.
const WITH_LOCAL_SOURCE: [&str; 4] = ["copy", "unarchive", "patch", "ansible.posix.patch"];

const HIDDEN: &str = "it hides its values (no_log, diff), but Kraken shows all values that are not \
    secrets; use secret() for them, or remove that keyword";
const PRIVATE: &str = "it reads a vault value, so a new file gets the mode 0600, not 0644; \
    set a mode if other users read it";

/// Why Ansible's own module cannot be a resource.
fn refusal(task: &Task, is_handler: bool) -> Option<String> {
    let module = task.module.as_str();
    let is = |key, expected: &[&str]| {
        task.args.get(key).and_then(Yaml::literal).is_some_and(|it| expected.contains(&it))
    };
    let is_remote = task.args.get("remote_src").and_then(Yaml::flag) == Some(true);
    let why = match REFUSED.iter().find(|it| it.0.split(' ').any(|it| it == module)) {
        Some(it) if !(is_handler && module == "uri") => it.1,
        _ if WITH_LOCAL_SOURCE.contains(&module)
            && task.args.get("src").is_some()
            && !is_remote =>
        {
            "its source is on the controller, and no native type means the same"
        }
        _ if is_handler => return None,
        _ if COMMANDS.contains(&module) && task.argument(&["creates", "removes"]).is_none() => {
            "a command without `creates` runs each time; use an exec with a check"
        }
        _ if module == "unarchive" && task.args.get("creates").is_none() => {
            "without `creates` it has no check mode; use one of the downloads with unpack"
        }
        _ if is("state", &["restarted", "reloaded"])
            || is("state", &["touch"]) && !is("modification_time", &["preserve"]) =>
        {
            "it changes something each time; use notify, or a file without content"
        }
        _ => return None,
    };
    Some(why.to_owned())
}

fn module_draft(task: &Task, context: &Context, is_handler: bool) -> Result<Draft, String> {
    refusal(task, is_handler).map_or(Ok(()), Err)?;
    let mut args = task.args.clone();
    match args.take("_raw_params") {
        Some(line) if COMMANDS.contains(&&*task.module) => args.set("cmd", line),
        Some(whole) if args.entries().next().is_none() && whole.is_template() => {
            let whole = expression(&whole).ok_or("write its arguments as a map")?;
            args = braces(&format!("{whole} if {whole} is string else {whole} | to_json")).into();
        }
        Some(_) => {
            return Err("its arguments are computed as a whole; write them as a map".to_owned());
        }
        None => {}
    }
    let mut draft = Draft::new("ansible", [("module", task.module.as_str().into())]);
    let has_args = args.entries().next().is_some() || !args.is_map();
    let user = context.user.clone().filter(|it| context.becomes && it.literal() != Some("root"));
    let env = context.environment.entries().map(|it| (it.0, it.1.clone().into_text()));
    let env = context.environment.is_map().then(|| Yaml::map(env));
    let optional = [
        ("args", has_args.then_some(args)),
        ("user", user),
        ("env", env),
        ("handler", is_handler.then(|| true.into())),
    ];
    for (key, value) in optional {
        draft.put(key, value);
    }
    Ok(draft)
}

impl Walk<'_> {
    /// Adds the resources of a task, and returns the index of the first.
    pub(in crate::ansible) fn translate(
        &mut self,
        task: &Task,
        context: &Context,
        is_handler: bool,
    ) -> Result<(Translation, Option<usize>), String> {
        context.obstacle.clone().or(self.play.end.clone()).map_or(Ok(()), Err)?;
        let mut context = context.clone();
        context.conditions.splice(..0, self.play.guards.iter().cloned());
        context.environment = self.environment(&context)?;
        let env = context
            .environment
            .strings()
            .into_iter()
            .chain(context.user.iter().flat_map(Yaml::strings));
        let own: Vec<String> =
            task.args.strings().into_iter().chain(env).map(str::to_owned).collect();
        self.check_safety(task, &context)?;
        let sources = self.sources(task, &context)?;
        if task.written.get("with_first_found").is_some() && sources.setting.is_none() {
            return Err("its loop is with_first_found; write it with `loop`".to_owned());
        }
        let own = if sources.setting.is_some() { Vec::new() } else { own };
        self.reads([own, sources.templates.clone()].concat())?;
        if task.is_query() {
            context.notify.clear();
        }
        let is_root =
            !context.becomes || context.user.as_ref().is_none_or(|it| it.literal() == Some("root"));
        let drafts =
            native::drafts(&mut self.play, (task, &context), sources.setting.clone(), is_handler);
        let native = drafts.filter(|_| is_root).map(|it| self.try_out(it, &context, &sources));
        let (translation, tried) = match native {
            Some(Ok(tried)) => (Translation::Native, tried),
            other => {
                let draft = module_draft(task, &context, is_handler);
                let draft = draft.map_err(|why| other.and_then(Result::err).unwrap_or(why))?;
                (Translation::Module, self.try_out(vec![draft], &context, &Sources::default())?)
            }
        };
        let shows_content =
            |(it, reads, _): &(Resource, Reads, _)| !reads.has_secrets() && it.has_content();
        if context.hides.contains(&true) && tried.iter().any(shows_content) {
            return Err(HIDDEN.to_owned());
        }
        for other in self.earlier.iter().chain([&self.play]).flat_map(|it| &it.resources) {
            tried.iter().try_for_each(|it| it.0.check_beside(other))?;
        }
        let first = (!tried.is_empty()).then_some(self.play.resources.len());
        for (mut resource, reads, mut problems) in tried {
            let has_mode =
                task.args.get("mode").is_some_and(|it| !it.strings().concat().contains("omit"));
            if reads.has_secrets() && resource.creates_file() && !has_mode {
                problems.insert(PRIVATE.to_owned());
            }
            for it in problems {
                self.warn(&context, &task.written, format!("{}: {it}", task.title()));
            }
            self.play.read.extend(reads.versions);
            resource.place(task, &context, self.earlier.iter().chain([&self.play]));
            self.play.resources.push(resource);
        }
        if is_root && first.is_some() {
            self.warn_of_user(&task.written, &context);
        }
        if task.ignores_errors() {
            self.warn(
                &context,
                &task.written,
                format!("{}: its errors are no longer ignored", task.title()),
            );
        }
        self.loader.out.files.extend(sources.files);
        Ok((translation, first))
    }

    /// Refuses a task that no node could decide on, or that could lose data.
    fn check_safety(&mut self, task: &Task, context: &Context) -> Result<(), String> {
        self.define_secrets(guards(context))?;
        if self.reads(guards(context))?.has_secrets() {
            return Err("its condition or its loop reads a vault value".to_owned());
        }
        let removes = task.module == "file"
            && task.args.get("state").and_then(Yaml::literal) == Some("absent");
        match self.play.missing.iter().find(|it| removes && it.0 == context.file) {
            Some((_, line)) => Err(format!(
                "it removes a file, which may be safe only after the leftover in line {line}"
            )),
            None => Ok(()),
        }
    }

    /// Evaluates drafts for all samples. Returns each with what it reads, and with what would fail.
    fn try_out(
        &mut self,
        drafts: Vec<Draft>,
        context: &Context,
        sources: &Sources,
    ) -> Result<Vec<(Resource, Reads, BTreeSet<String>)>, String> {
        let mut all = Vec::new();
        for draft in drafts {
            let context =
                Context { items: draft.items.clone().or(context.items.clone()), ..context.clone() };
            let own = draft
                .settings
                .strings()
                .into_iter()
                .chain(draft.assumed.iter().flat_map(|it| it.0.strings()));
            let own = [own.map(str::to_owned).collect(), guards(&context)].concat();
            let plain = self.reads(own.clone())?;
            if let Some(name) = plain.files.first().or(plain.unsupported.first()) {
                return Err(format!("its arguments use {name}, which Kraken cannot do there"));
            }
            let templates = [own, sources.templates.clone()].concat();
            self.define_secrets(templates.clone())?;
            let reads = self.reads(templates)?;
            self.play.check(&reads, self.earlier)?;
            let mut problems: BTreeSet<String> = reads
                .unsupported
                .iter()
                .map(|it| format!("its template fails if it gets to {it}"))
                .collect();
            problems.extend(reads.versions.contains_key("hostvars").then(|| {
                "hostvars lacks the variables of other hosts, and has the defaults of roles"
                    .to_owned()
            }));
            let empty =
                self.inventory.members.iter().filter(|it| it.1.is_empty() && it.0 != "ungrouped");
            let empty = empty.filter(|_| reads.versions.contains_key("groups"));
            problems
                .extend(empty.map(|it| format!("`groups` lacks {} until that has a host", it.0)));
            problems.extend(draft.warning.map(str::to_owned));
            self.check_literals(&draft)?;
            let mut resource = Resource::new(draft, &context);
            let samples = self.samples(&reads);
            let failures: Vec<String> = samples
                .iter()
                .map(|it| self.sample(&mut resource, it, sources))
                .collect::<Result<Vec<_>, _>>()?
                .into_iter()
                .flatten()
                .collect();
            // A role need not work on each distribution.
            if failures.len() == samples.len() || failures.iter().any(|it| it.contains("Kraken ")) {
                let why = failures.iter().find(|it| it.contains("Kraken ")).or(failures.first());
                problems.extend(why.map(|it| format!("it fails until you fix this: {it}")));
            }
            all.push((resource, reads, problems));
        }
        Ok(all)
    }

    /// With an encrypted file, an undefined variable named `vault_*` stands for a secret.
    fn define_secrets(&mut self, templates: Vec<String>) -> Result<(), String> {
        let Some(file) = self.loader.encrypted.first().cloned() else { return Ok(()) };
        for (name, version) in self.reads(templates)?.versions {
            if name.starts_with("vault_")
                && version.is_empty()
                && self.inventory.values(&name).next().is_none()
            {
                let secret = self.loader.secret(&name, &file, 1);
                self.define(&Yaml::map([(name, secret.into())]), Level::Default, None, None);
            }
        }
        Ok(())
    }

    /// Records the instances of one sample. Fails if the resource does not fit them, and returns
    /// the error of an expression.
    fn sample(
        &self,
        resource: &mut Resource,
        sample: &Sample,
        sources: &Sources,
    ) -> Result<Option<String>, String> {
        let instances = match sample.instances(&resource.conditions, resource.items.as_ref()) {
            Ok(instances) => instances,
            Err(why) => return Ok(Some(why)),
        };
        for it in instances {
            for (value, fits) in &resource.draft.assumed {
                if !it.evaluate(value).is_ok_and(|it| fits(&it)) {
                    return Err(format!(
                        "no native type means the same for {:.60}",
                        value.strings().concat()
                    ));
                }
            }
            let settings = match it.evaluate(&resource.draft.settings) {
                Ok(settings) => settings,
                Err(why) => return Ok(Some(why)),
            };
            settings
                .entries()
                .try_for_each(|(key, value)| self.check_setting(resource.draft.kind, key, value))?;
            resource.instances.push(Instance { place: it.place.clone(), settings });
            // A node knows more than a sample does.
            let is_known = |why: &String| {
                ["hostvars", "groups", "includes"].iter().all(|it| !why.contains(it))
            };
            if let [template] = &sources.templates[..]
                && let Some(why) = it.render(template).err().filter(is_known)
            {
                return Ok(Some(why));
            }
        }
        Ok(None)
    }

    /// Checks what needs no evaluation, as a task that runs nowhere has no instance.
    fn check_literals(&self, draft: &Draft) -> Result<(), String> {
        if draft.assumed.iter().any(|(value, fits)| !value.is_template() && !fits(value)) {
            return Err("no native type means the same for its arguments".to_owned());
        }
        let schema = self.sense.catalog.node_schema();
        let of = schema.and_then(|it| it.resource_type(&format!("/{}/a/", draft.kind)));
        for (key, value) in draft.settings.entries().filter(|it| it.0 != "env") {
            let reads = self.reads(value.strings().into_iter().map(str::to_owned).collect())?;
            if reads.has_secrets() && !of.is_some_and(|it| it.is_template(key)) {
                return Err(format!("its {key} reads a vault value, which only a template can"));
            }
        }
        let mut literals = draft.settings.entries().filter(|it| !it.1.is_template());
        literals.try_for_each(|(key, value)| self.check_setting(draft.kind, key, value))
    }

    fn check_setting(&self, kind: &str, key: &str, value: &Yaml) -> Result<(), String> {
        let schema = self.sense.catalog.node_schema().ok_or("there are no nodes")?;
        let path = Path::new(format!("/{kind}/a/{key}")).map_err(|it| it.to_string())?;
        let of = schema
            .resource_type(path.as_str())
            .ok_or_else(|| format!("there is no type {kind}"))?;
        if of.is_template(key) || value.is_map() || value.kind == Kind::Null {
            return Ok(());
        }
        let wanted = schema
            .rule_at(&path)
            .map(|it| &it.value_type)
            .ok_or_else(|| format!("{kind} has no {key}"))?;
        let invalid = || format!("its {key} has a type that {kind} does not take");
        let typed: Value = match (wanted, &value.kind) {
            (Type::Texts, _) => value
                .listed()
                .iter()
                .map(|it| it.text().map(Value::from))
                .collect::<Option<_>>()
                .ok_or_else(invalid)?,
            (Type::Bool, Kind::Bool(truth)) => (*truth).into(),
            (_, Kind::Int(mode)) if key == "mode" => format!("{mode:04o}").into(),
            _ => wanted.read(&value.text().ok_or_else(invalid)?),
        };
        let checked = schema
            .check_set(&path, &typed)
            .and_then(|()| self.sense.check(&Name::constant(NODE_KIND), &path, &typed));
        checked.map_err(|why| format!("its {key} does not fit {kind}: {why}"))
    }

    /// Whether some conditions hold for all samples.
    pub(in crate::ansible) fn always_holds(&self, conditions: &[String]) -> bool {
        let reads = self.reads(conditions.iter().map(|it| braces(it)).collect());
        reads.is_ok_and(|reads| {
            self.samples(&reads).iter().all(|it| it.holds(conditions) == Ok(true))
        })
    }

    /// The value of a template, if it is the same for all samples.
    pub(in crate::ansible) fn constant(&self, value: &Yaml) -> Option<String> {
        let reads = self.reads(value.strings().into_iter().map(str::to_owned).collect()).ok()?;
        let results: BTreeSet<_> =
            self.samples(&reads).iter().map(|it| it.evaluate(value).ok()?.text()).collect();
        results.first().filter(|_| results.len() == 1)?.clone()
    }
}
