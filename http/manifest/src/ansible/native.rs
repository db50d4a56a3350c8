//! The native resources that mean the same as a task. Each argument must be accounted for.

mod edits;

use super::{
    play::Play,
    task::{Context, Task},
    variables::braces,
    walk::HEADER_OPTIONS,
    yaml::{Kind, Yaml},
};

/// A resource before it has a key and an order.
pub(super) struct Draft {
    pub(super) kind: &'static str,
    /// The key, if the type takes its identity from that.
    pub(super) key: Option<String>,
    pub(super) settings: Yaml,
    /// How it can differ, in a way that the import cannot check.
    pub(super) warning: Option<&'static str>,
    /// A loop of its own.
    pub(super) items: Option<Yaml>,
    /// The values whose results must pass a test, or else it does not mean the same.
    pub(super) assumed: Vec<(Yaml, Test)>,
}

type Test = fn(&Yaml) -> bool;

impl Draft {
    pub(super) fn new<const N: usize>(kind: &'static str, settings: [(&str, Yaml); N]) -> Self {
        Self {
            kind,
            key: None,
            settings: Yaml::map(settings),
            items: None,
            warning: None,
            assumed: Vec::new(),
        }
    }

    pub(super) fn put(&mut self, key: &str, value: Option<Yaml>) {
        if let Some(value) = value {
            self.settings.set(key, value);
        }
    }
}

/// The arguments of a task that are yet to be translated.
struct Rest<'a> {
    args: Yaml,
    play: &'a mut Play,
    assumed: Vec<(Yaml, Test)>,
    has_loop: bool,
    /// Whether it has dropped an argument whose variable has the default value at present.
    drops_variable: bool,
}

fn is_empty(value: &Yaml) -> bool {
    value.kind == Kind::Null || value.as_str() == Some("")
}

fn is_package(name: &Yaml) -> bool {
    name.as_str().is_some_and(|it| !it.contains(['=', '*', '/', ',', '@', '<', '>', ' ']))
}

/// The resources for a task, of which there may be none. `source` names its file in the site.
pub(super) fn drafts(
    play: &mut Play,
    (task, context): (&Task, &Context),
    source: Option<(&str, Yaml)>,
    is_handler: bool,
) -> Option<Vec<Draft>> {
    let mut rest = Rest {
        args: task.args.clone(),
        play,
        assumed: Vec::new(),
        drops_variable: false,
        has_loop: context.items.is_some(),
    };
    let mut all = match &*task.module {
        "service" | "systemd" | "systemd_service" if is_handler => vec![rest.systemctl()?],
        "command" | "shell" if is_handler && !context.environment.is_map() => {
            vec![rest.command(task.module == "shell")?]
        }
        _ if is_handler => return None,
        "package" | "apt" | "dnf" | "yum" if !context.environment.is_map() => rest.packages()?,
        "service" | "systemd" | "systemd_service" => rest.unit()?,
        "template" | "copy" => vec![rest.content(source)?],
        "file" => vec![rest.file()?],
        "lineinfile" => rest.line()?,
        "blockinfile" => rest.block()?,
        "ini_file" | "community.general.ini_file" => rest.ini_key()?,
        "get_url" => vec![rest.download()?],
        "user" => vec![rest.user()?],
        "group" => vec![rest.group()?],
        _ => return None,
    };
    all.first_mut().into_iter().for_each(|it| it.assumed.append(&mut rest.assumed));
    if let Some(first) = all.first_mut().filter(|_| rest.drops_variable) {
        first.warning.get_or_insert(
            "an argument is dropped, as its variable makes no difference now; \
             import again if you change that",
        );
    }
    rest.args.entries().all(|it| it.1.kind == Kind::Null).then_some(all)
}

impl Rest<'_> {
    /// Takes an argument by any of its names.
    fn take(&mut self, names: &str) -> Option<Yaml> {
        names.split(' ').find_map(|it| self.args.take(it))
    }

    /// Drops an argument that makes no difference if its result passes a test.
    fn assume(&mut self, names: &str, test: Test) {
        let value = self.take(names);
        self.drops_variable |= value.as_ref().is_some_and(Yaml::is_template);
        self.assumed.extend(value.map(|it| (it, test)));
    }

    fn ignore(&mut self, names: &[&str]) {
        for name in names {
            self.args.take(name);
        }
    }

    fn flag(&mut self, names: &str) -> Option<Yaml> {
        let value = self.take(names)?;
        if let Some(truth) = value.flag() {
            return Some(truth.into());
        }
        let expression = self.play.expression(&value);
        self.assumed.push((value, |it| it.flag().is_some()));
        Some(braces(&format!("{expression} | bool")).into())
    }

    /// A string. A module converts a number or a boolean to one as Python does.
    fn text(&mut self, names: &str) -> Option<Yaml> {
        self.take(names).map(Yaml::into_text)
    }

    /// The `state` in Kraken's words. One that is computed and has another value fails.
    fn state(&mut self, words: &[(&str, &str)]) -> Option<Yaml> {
        let Some(state) = self.take("state") else { return Some(words[0].1.into()) };
        if let Some(word) = state.literal() {
            return words.iter().find(|it| it.0 == word).map(|it| it.1.into());
        }
        let pairs: Vec<String> = words.iter().map(|it| format!("'{}': '{}'", it.0, it.1)).collect();
        let mapped = Yaml::from(braces(&format!(
            "{{{}}}[{}]",
            pairs.join(", "),
            self.play.expression(&state)
        )));
        self.assumed.push((mapped.clone(), |_| true));
        Some(mapped)
    }

    /// A draft that is present or absent.
    fn draft<const N: usize>(
        &mut self,
        kind: &'static str,
        settings: [(&str, Yaml); N],
    ) -> Option<Draft> {
        let words = [
            ("present", "PRESENT"),
            ("absent", "ABSENT"),
            ("installed", "PRESENT"),
            ("removed", "ABSENT"),
        ];
        let (mut draft, state) = (
            Draft::new(kind, settings),
            self.state(&words[..if kind == "packages" { 4 } else { 2 }])?,
        );
        draft.put("state", (state.as_str() != Some("PRESENT")).then_some(state));
        Some(draft)
    }

    /// A path, which must be absolute, and mean the same to both.
    fn path(&mut self, names: &str) -> Option<Yaml> {
        let path = self.take(names)?;
        self.assumed.push((path.clone(), |it| {
            it.as_str().is_some_and(|it| it.starts_with('/') && !it.contains('$'))
        }));
        Some(path)
    }

    fn packages(&mut self) -> Option<Vec<Draft>> {
        // The index is refreshed when an installation fails.
        self.ignore(&[
            "update_cache",
            "update-cache",
            "cache_valid_time",
            "lock_timeout",
            "force_apt_get",
        ]);
        self.assume("default_release", is_empty);
        let Some(names) = self.take("name pkg package") else { return Some(Vec::new()) };
        if self.has_loop || names.literal().is_some() {
            self.assumed.push((names.clone(), is_package));
            return Some(vec![self.draft("packages", [("name", names)])?]);
        }
        let mut draft = self.draft("packages", [("name", "{{ item }}".into())])?;
        self.assumed.push(("{{ item }}".into(), is_package));
        draft.items = Some(if names.is_template() {
            braces(&format!("[{}] | flatten", self.play.expression(&names))).into()
        } else {
            names
        });
        Some(vec![draft])
    }

    /// Kraken has systemd reload its files whenever that is needed.
    fn unit(&mut self) -> Option<Vec<Draft>> {
        self.ignore(&["daemon_reload", "daemon-reload"]);
        let Some(name) = self.take("name service unit") else { return Some(Vec::new()) };
        self.args.get("state")?;
        let mut draft = Draft::new(
            "units",
            [("name", name), ("state", self.state(&[("started", "RUN"), ("stopped", "STOP")])?)],
        );
        draft.put("enabled", self.flag("enabled"));
        draft.put("masked", self.flag("masked"));
        Some(vec![draft])
    }

    fn systemctl(&mut self) -> Option<Draft> {
        let reloads = self.take("daemon_reload daemon-reload").map(|it| it.flag());
        let Some(name) = self.take("name service unit") else {
            return reloads??.then(|| {
                Draft::new("hooks", [("command", Yaml::from_iter(["systemctl", "daemon-reload"]))])
            });
        };
        self.args.get("state")?;
        let verb = self.state(&[
            ("restarted", "restart"),
            ("reloaded", "reload-or-restart"),
            ("started", "start"),
            ("stopped", "stop"),
        ])?;
        let start: &[&str] = match reloads {
            None | Some(Some(false)) => &["systemctl"],
            Some(_) => &["sh", "-c", "systemctl daemon-reload && systemctl \"$@\"", "sh"],
        };
        let words = start.iter().map(|it| Yaml::from(*it)).chain([verb, "--".into(), name]);
        Some(Draft::new("hooks", [("command", words.collect())]))
    }

    fn command(&mut self, has_shell: bool) -> Option<Draft> {
        let words = match (self.take("argv"), self.take("cmd _raw_params")) {
            (Some(words), None) => words,
            (None, Some(line)) if has_shell => Yaml::from_iter([
                self.take("executable").unwrap_or_else(|| "/bin/sh".into()),
                "-c".into(),
                line,
            ]),
            (None, Some(line)) => {
                shlex::split(line.literal().filter(|it| !it.contains(['$', '~', '#']))?)?
                    .into_iter()
                    .collect()
            }
            _ => return None,
        };
        let mut draft = Draft::new("hooks", [("command", words)]);
        draft.put("folder", self.take("chdir"));
        Some(draft)
    }

    fn attributes(&mut self, draft: &mut Draft) {
        let mode = self.take("mode").map(|it| match (&it.kind, it.literal()) {
            (Kind::Int(mode), _) => format!("{mode:04o}").into(),
            (_, Some(text)) => symbolic_mode(text).unwrap_or_else(|| format!("{text:0>4}")).into(),
            _ => it,
        });
        draft.put("mode", mode);
        let owner = match (self.text("owner"), self.text("group")) {
            (user, Some(group)) => {
                let parts = [user.as_ref(), Some(&group)]
                    .map(|it| it.and_then(Yaml::as_str).unwrap_or_default());
                let both = Yaml::from(parts.join(":"));
                // Either may be omitted.
                self.assumed.push((both.clone(), |it| {
                    it.as_str().is_some_and(|it| it.split(':').all(|it| !it.is_empty()))
                }));
                Some(both)
            }
            (user, None) => user,
        };
        draft.put("owner", owner);
    }

    fn check(&mut self, draft: &mut Draft) -> Option<()> {
        self.ignore(&["backup"]);
        let Some(command) = self.take("validate") else { return Some(()) };
        let words = if let Some(line) = command.literal() {
            shlex::split(&line.replace("%s", "${file}"))?.into_iter().collect()
        } else {
            let words = format!(
                "({} | replace('%s', '${{file}}')).split()",
                self.play.expression(&command)
            );
            self.assumed.push((command, |it| {
                it.as_str().is_some_and(|it| it.contains("%s") && !it.contains(['"', '\'', '\\']))
            }));
            braces(&words).into()
        };
        draft.put("check", Some(words));
        Some(())
    }

    fn content(&mut self, source: Option<(&str, Yaml)>) -> Option<Draft> {
        let (mut path, name) = (self.path("dest")?, self.take("src"));
        let is_declared = self.is_declared_directory(&path);
        let creates_folder = !is_declared && path.as_str().is_some_and(|it| it.ends_with('/'));
        if let Some(folder) = path.as_str().filter(|it| it.ends_with('/') || is_declared) {
            path = format!(
                "{}/{}",
                folder.trim_end_matches('/'),
                braces(&format!("{} | basename", self.play.expression(name.as_ref()?)))
            )
            .into();
        }
        self.assumed.push((path.clone(), |it| it.as_str().is_some_and(|it| !it.ends_with('/'))));
        let (key, value) = if let Some(source) = source {
            source
        } else {
            let content = self.text("content")?;
            self.assumed.push((content.clone(), |it| it.as_str().is_some()));
            ("content", content)
        };
        let mut draft = Draft::new("files", [("path", path), (key, value)]);
        self.ignore(&HEADER_OPTIONS);
        self.assume("force", |it| it.flag() == Some(true));
        for key in ["follow", "remote_src"] {
            self.assume(key, |it| it.flag() == Some(false));
        }
        self.attributes(&mut draft);
        let owner = draft.settings.get("owner");
        let is_root = owner.is_none_or(|it| matches!(it.as_str(), Some("root" | "root:root")));
        draft.warning =
            (creates_folder && !is_root).then_some("missing parents do not get its owner");
        self.check(&mut draft).map(|()| draft)
    }

    /// Whether an earlier task creates a directory at a path.
    fn is_declared_directory(&self, path: &Yaml) -> bool {
        self.play.resources.iter().any(|it| {
            it.draft.settings.get("directory").is_some()
                && it.draft.settings.get("path") == Some(path)
                && it.items.is_none()
        })
    }

    fn file(&mut self) -> Option<Draft> {
        let mut draft = Draft::new("files", [("path", self.path("path dest name")?)]);
        self.assume("recurse", |it| it.flag() == Some(false));
        match self.take("state")?.literal()? {
            "absent" => draft.put("state", Some("ABSENT".into())),
            "link" => {
                draft.put("link", Some(self.take("src")?));
                // Kraken replaces a file that is in the way.
                self.take("force")?.flag()?.then_some(())?;
            }
            "directory" => {
                draft.put("directory", Some(true.into()));
                self.attributes(&mut draft);
                let mut given =
                    ["mode", "owner"].into_iter().filter_map(|it| draft.settings.get(it));
                let is_usual =
                    given.all(|it| matches!(it.as_str(), Some("0755" | "root" | "root:root")));
                draft.warning =
                    (!is_usual).then_some("missing parents do not get its mode and owner");
            }
            _ => return None,
        }
        Some(draft)
    }

    fn download(&mut self) -> Option<Draft> {
        let checksum = self.take("checksum")?;
        let digits = checksum.as_str()?.strip_prefix("sha256:")?.into();
        let path = self.path("dest").filter(|it| !self.is_declared_directory(it))?;
        self.assumed.push((path.clone(), |it| it.as_str().is_some_and(|it| !it.ends_with('/'))));
        let mut draft = Draft::new(
            "downloads",
            [("path", path), ("url", self.take("url")?), ("sha256", digits)],
        );
        self.attributes(&mut draft);
        Some(draft)
    }

    /// An account is named by its key, which cannot be computed.
    fn account(&mut self, kind: &'static str, id: &str) -> Option<Draft> {
        let name = self.take("name user")?.literal().filter(|_| !self.has_loop)?.to_owned();
        kraken_engine::model::id::Name::new(&name).ok()?;
        let mut draft = Draft { key: Some(name), ..self.draft(kind, [])? };
        draft.put(id, self.take(id));
        draft.put("system", self.flag("system"));
        Some(draft)
    }

    fn group(&mut self) -> Option<Draft> {
        self.account("userGroups", "gid")
    }

    fn user(&mut self) -> Option<Draft> {
        // Ansible gives a system account a home too.
        self.assume("system", |it| it.flag() == Some(false));
        self.assume("create_home createhome", |it| it.flag() == Some(true));
        let mut draft = self.account("users", "uid")?;
        for key in ["group", "comment", "home", "shell", "password"] {
            draft.put(key, self.text(key));
        }
        let appends = self.take("append").map_or(Some(false), |it| it.flag())?;
        let groups = self.take("groups").map(|it| match it.literal() {
            Some(list) => list.split(',').map(str::trim).filter(|it| !it.is_empty()).collect(),
            None => it,
        });
        draft.put(if appends { "addGroups" } else { "groups" }, groups);
        let mut earlier = self.play.resources.iter().map(|it| &it.draft);
        let has_namesake = draft.settings.get("group").is_none()
            && earlier.any(|it| it.kind == "userGroups" && it.key == draft.key);
        let is_present = draft.settings.get("state").is_none_or(Yaml::is_template);
        draft.warning = is_present.then_some(if has_namesake {
            "only a new user gets a home directory; its primary group is the one of its name, \
             where Ansible takes `users`"
        } else {
            "only a new user gets a home directory; for an existing one, declare that in `files`"
        });
        Some(draft)
    }
}

/// A mode such as `u=rw,g=r,o=` in digits, if it sets all three classes.
fn symbolic_mode(text: &str) -> Option<String> {
    let mut digits = [None; 3];
    for (classes, rights) in
        text.split(',').map(|it| it.split_once('=')).collect::<Option<Vec<_>>>()?
    {
        let bits = rights.chars().try_fold(0, |all, it| Some(all | 1 << "xwr".find(it)?))?;
        for class in classes.replace('a', "ugo").chars() {
            digits["ugo".find(class)?] = Some(bits);
        }
    }
    let [user, group, others]: [Option<u8>; 3] = digits;
    Some(format!("0{}{}{}", user?, group?, others?))
}
