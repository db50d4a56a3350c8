//! One task as it is written, and what it inherits from its blocks, includes and role.

use std::{
    path::{Path, PathBuf},
    rc::Rc,
};

use kraken_engine::model::template::has_markup;

use super::{
    Remark,
    play::Play,
    variables::{Version, braces, expression},
    yaml::{Kind, Yaml},
};

/// The keys of a task other than its module. Those that start with `with_` are loops.
const KEYWORDS: &str = "name when loop loop_control register notify tags vars args become become_user \
    become_method become_flags become_exe environment ignore_errors ignore_unreachable changed_when \
    failed_when check_mode diff no_log delegate_to delegate_facts run_once until retries delay async poll \
    throttle timeout any_errors_fatal connection port remote_user collections module_defaults debugger listen";

/// The keywords that no resource can follow, with the reason.
const OBSTACLES: [(&str, &str); 7] = [
    ("delegate_to", "it is delegated to another host"),
    ("local_action", "it runs on the controller"),
    ("run_once", "it runs on one host only (run_once)"),
    ("async", "it runs in the background (async)"),
    ("failed_when", "it decides by itself whether it has failed (failed_when)"),
    ("module_defaults", "it has module_defaults"),
    ("rescue", "its block has a rescue"),
];

/// The modules whose arguments are a command line.
pub(super) const COMMANDS: [&str; 4] = ["command", "shell", "raw", "script"];

pub(super) struct Role {
    pub(super) name: String,
    pub(super) folder: PathBuf,
}

#[derive(Clone, Default)]
pub(super) struct Context {
    pub(super) file: PathBuf,
    /// The folder of the playbook.
    pub(super) top: PathBuf,
    pub(super) role: Option<Rc<Role>>,
    /// Expressions without braces.
    pub(super) conditions: Vec<String>,
    /// The list of its loop, or of one around it.
    pub(super) items: Option<Yaml>,
    /// As it is written: maps, and templates that give maps.
    pub(super) environments: Vec<Yaml>,
    /// Their variables, once a task is translated.
    pub(super) environment: Yaml,
    pub(super) user: Option<Yaml>,
    pub(super) becomes: bool,
    /// Whether `become` is computed.
    pub(super) may_not_become: bool,
    /// The `remote_user`.
    pub(super) login: Option<Yaml>,
    /// Whether `no_log` is set, and whether `diff` is false.
    pub(super) hides: [bool; 2],
    pub(super) notify: Vec<Yaml>,
    /// The variables that the conditions of its includes have read. Ansible evaluates those once.
    pub(super) decided_by: Vec<(String, Version)>,
    /// Why it cannot be translated.
    pub(super) obstacle: Option<String>,
    pub(super) depth: usize,
}

#[derive(Clone)]
pub(super) struct Task {
    pub(super) written: Yaml,
    /// Without `ansible.builtin.`.
    pub(super) module: String,
    /// A map. The words that are no `key=value` are in `_raw_params`.
    pub(super) args: Yaml,
}

/// Splits at the white space outside of quotes and Jinja's tags.
fn words(text: &str) -> Vec<&str> {
    let (mut quote, mut depth, mut previous) = (None, 0_usize, ' ');
    let is_gap = move |c: char| {
        match (std::mem::replace(&mut previous, c), c) {
            ('{', '{' | '%' | '#') => depth += 1,
            ('}' | '%' | '#', '}') => depth = depth.saturating_sub(1),
            (before, '"' | '\'')
                if depth == 0 && before != '\\' && quote.is_none_or(|it| it == c) =>
            {
                quote = quote.xor(Some(c));
            }
            _ => {}
        }
        c.is_whitespace() && quote.is_none() && depth == 0
    };
    text.split(is_gap).filter(|it| !it.is_empty()).collect()
}

/// Arguments that are written as `key=value` words.
fn short_form(module: &str, text: &str) -> Result<Yaml, String> {
    let is_command = COMMANDS.contains(&module);
    let (mut args, mut rest) = (Yaml::default(), text.to_owned());
    for word in words(text) {
        let Some((key, value)) = word.split_once('=') else { continue };
        let is_option = ["creates", "removes", "chdir", "executable", "stdin"].contains(&key);
        if !key.chars().all(|c| c.is_alphanumeric() || c == '_') || is_command && !is_option {
            continue;
        }
        if value.contains('\\') {
            return Err(format!("{key}= has a backslash; write the arguments as a map"));
        }
        let bare = ['"', '\''].iter().find_map(|it| value.strip_prefix(*it)?.strip_suffix(*it));
        args.set(key, bare.unwrap_or(value).into());
        rest = rest.replacen(word, "", 1);
    }
    if !rest.trim().is_empty() {
        args.set("_raw_params", rest.trim().into());
    }
    Ok(args)
}

impl Task {
    pub(super) fn read(written: &Yaml) -> Result<Self, String> {
        let is_keyword =
            |key: &str| key.starts_with("with_") || KEYWORDS.split_whitespace().any(|it| it == key);
        let mut others = written.entries().filter(|it| !is_keyword(it.0));
        let (mut module, mut given) = match (others.next(), others.next()) {
            (Some((key, value)), None) => (key.to_owned(), value.clone()),
            (Some(one), Some(other)) => {
                return Err(format!("it has both {} and {}", one.0, other.0));
            }
            (None, _) => return Err("it names no module".to_owned()),
        };
        if matches!(&*module, "action" | "local_action") {
            let whole = given.take("module").unwrap_or_else(|| std::mem::take(&mut given));
            let whole = whole.as_str().unwrap_or_default().trim();
            let (name, rest) = whole.split_once(' ').unwrap_or((whole, ""));
            name.clone_into(&mut module);
            given = if rest.is_empty() { given } else { rest.into() };
        }
        let short =
            ["ansible.builtin.", "ansible.legacy."].iter().find_map(|it| module.strip_prefix(it));
        let module = short.unwrap_or(&module).to_owned();
        let mut args = written.get("args").cloned().unwrap_or_else(|| Kind::Map(Vec::new()).into());
        if !args.is_map() || has_markup(&module) {
            return Err("its module or all of its arguments are computed".to_owned());
        }
        let given = given.as_str().map_or(Ok(given.clone()), |it| short_form(&module, it))?;
        if given.entries().any(|it| has_markup(it.0)) && module != "set_fact" {
            return Err("the name of an argument is computed".to_owned());
        }
        given.entries().for_each(|(key, it)| args.set(key, it.clone()));
        Ok(Self { written: written.clone(), module, args })
    }

    /// The first of these arguments that it has.
    pub(super) fn argument(&self, names: &[&str]) -> Option<&Yaml> {
        names.iter().find_map(|it| self.args.get(it))
    }

    pub(super) fn title(&self) -> &str {
        self.written.get("name").and_then(Yaml::as_str).unwrap_or(&self.module)
    }

    /// Whether the play goes on if it fails.
    pub(super) fn ignores_errors(&self) -> bool {
        let is_set =
            |it: &Yaml| it.flag() != Some(false) && it.as_str() != Some("{{ ansible_check_mode }}");
        self.written.get("ignore_errors").is_some_and(is_set)
            || self.written.get("failed_when").is_some()
    }

    /// Whether it says that it never changes anything.
    pub(super) fn is_query(&self) -> bool {
        self.written.get("changed_when").and_then(Yaml::flag) == Some(false)
    }
}

/// The list of a loop.
fn loop_items(play: &mut Play, key: &str, terms: &Yaml) -> Result<Yaml, String> {
    let is_flat = terms.items().iter().all(|it| {
        it.is_map() || it.literal().is_some() || it.as_str().is_none() && it.items().is_empty()
    });
    let mut each = |all: &[Yaml]| all.iter().map(|it| play.expression(it)).collect::<Vec<_>>();
    let whole = std::slice::from_ref(terms);
    let expression = match (key, terms.items()) {
        ("loop" | "with_list", _) => return Ok(terms.clone()),
        ("with_items", [_, ..]) if is_flat => return Ok(terms.clone()),
        ("with_items", _) => format!("[{}] | flatten(2, skip_nulls=false)", each(whole)[0]),
        ("with_flattened" | "with_community.general.flattened", _) => {
            format!("[{}] | flatten", each(whole)[0])
        }
        ("with_dict", []) => format!("{} | dict2items", each(whole)[0]),
        ("with_dict", [one]) => format!("{} | dict2items", each(std::slice::from_ref(one))[0]),
        ("with_nested" | "with_cartesian", all @ [_, _, ..]) => {
            let all = each(all);
            format!("{} | product({}) | map('flatten', 1, false)", all[0], all[1..].join(", "))
        }
        ("with_subelements", all @ [_, _, flags @ ..]) => {
            let skips =
                flags.iter().any(|it| it.get("skip_missing").and_then(Yaml::flag) == Some(true));
            let all = each(&all[..2]);
            format!("{} | subelements({}, skip_missing={skips})", all[0], all[1])
        }
        _ => return Err(format!("its loop is {key}; write it with `loop`")),
    };
    Ok(braces(&expression).into())
}

impl Context {
    pub(super) fn remark(&self, at: &Yaml, text: impl Into<String>) -> Remark {
        Remark::new(&self.file, at.line, text)
    }

    /// The context within a play, a role, a block or a task, with the keywords of that.
    pub(super) fn enter(&self, play: &mut Play, written: &Yaml) -> Self {
        let mut inner = Self { depth: self.depth + 1, ..self.clone() };
        let obstacle = inner.read_keywords(play, written).err();
        Self { obstacle: inner.obstacle.or(obstacle), ..inner }
    }

    fn read_keywords(&mut self, play: &mut Play, written: &Yaml) -> Result<(), String> {
        let listed = |key| written.get(key).map_or(&[][..], Yaml::listed);
        for condition in listed("when") {
            let bare = condition.as_str().map(str::trim).filter(|it| !it.starts_with("{{"));
            let condition = bare.map(str::to_owned).or_else(|| expression(condition));
            self.conditions.push(condition.ok_or("its condition is a template")?);
        }
        self.notify.extend_from_slice(listed("notify"));
        self.becomes = written.get("become").map_or(self.becomes, |it| it.flag() != Some(false));
        self.may_not_become = written.get("become").map_or(self.may_not_become, Yaml::is_template);
        for (hides, (key, shows)) in self.hides.iter_mut().zip([("no_log", false), ("diff", true)])
        {
            *hides = written.get(key).map_or(*hides, |it| it.flag() != Some(shows));
        }
        self.user = written.get("become_user").cloned().or(self.user.take());
        self.login = written.get("remote_user").cloned().or(self.login.take());
        self.environments.extend_from_slice(listed("environment"));
        let is_set = |key| written.get(key).is_some_and(|it| it.flag() != Some(false));
        if let Some((_, why)) = OBSTACLES.iter().find(|it| is_set(it.0)) {
            return Err((*why).to_owned());
        }
        if listed("tags").iter().any(|it| it.literal() == Some("never")) {
            return Err("it has the tag never".to_owned());
        }
        let is_loop =
            |key: &str| key == "loop" || key.starts_with("with_") && key != "with_first_found";
        let Some((key, terms)) = written.entries().find(|it| is_loop(it.0)) else { return Ok(()) };
        let control = |key| written.get("loop_control").and_then(|it| it.get(key));
        if self.items.is_some() || control("index_var").or(control("extended")).is_some() {
            return Err("it has a loop within a loop, or reads the position of its item".to_owned());
        }
        self.items = Some(loop_items(play, key, terms)?);
        Ok(())
    }

    /// The folders in which Ansible searches a file of a kind such as `templates`.
    pub(super) fn folders(&self, kind: &str) -> Vec<PathBuf> {
        let own = self.file.with_file_name("");
        let role = self.role.iter().map(|it| it.folder.clone());
        let first = (kind == "tasks").then(|| own.clone());
        let others = role.chain([own, self.top.clone()]).flat_map(|it| [it.join(kind), it]);
        first.into_iter().chain(others).collect()
    }

    pub(super) fn find(&self, kind: &str, name: &str) -> Option<PathBuf> {
        self.folders(kind).iter().map(|it| it.join(name)).find(|it| it.exists())
    }

    /// The name of a file without the variables that stand for folders of the controller.
    pub(super) fn relative(name: &Yaml) -> Yaml {
        let starts = ["{{ role_path }}/", "{{role_path}}/", "{{ playbook_dir }}/"];
        let rest =
            name.as_str().and_then(|name| starts.iter().find_map(|it| name.strip_prefix(it)));
        rest.map_or_else(|| name.clone(), Yaml::from)
    }

    /// Where a file of the input goes in the site.
    pub(super) fn destination(&self, file: &Path) -> PathBuf {
        let of_role = self
            .role
            .iter()
            .find_map(|it| Some(Path::new(&it.name).join(file.strip_prefix(&it.folder).ok()?)));
        let path =
            of_role.unwrap_or_else(|| file.strip_prefix(&self.top).unwrap_or(file).to_owned());
        let plain = path.components().map(|it| match it {
            std::path::Component::Normal(name) => name,
            _ => "_".as_ref(),
        });
        Path::new("sources").join(plain.collect::<PathBuf>())
    }
}
