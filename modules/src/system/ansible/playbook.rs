//! Runs tasks with the node's own `ansible-playbook`, and reads their results.
//!
//! The playbook is a private file, as arguments may hold secrets. They are marked as unsafe, so
//! that Ansible does not evaluate them again.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt::Write as _,
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kraken_actors::module::{
    resource::{Instance, unified_diff},
    secrets::Secrets,
};
use kraken_os::{
    private::{is_enclosed, is_private_at},
    process::PATH_DEFAULT,
};
use serde_json::{Value as Json, json};

use crate::{
    runtime::{command, secret_files::SecretFiles, shim::call::Call},
    system::config_file,
};

/// How long a check may take.
const CHECK_TIMEOUT: Duration = Duration::from_mins(2);
/// Precedes the index and the result of a task in the output.
const MARK: &str = "KRAKEN-RESULT ";
/// The connection plugin of tasks with an environment, which keeps that off command lines.
const CONNECTION: &str = "kraken_local";
/// Most changed lines that a difference quotes.
const QUOTED_LINES_MAX: usize = 8;

/// The arguments by which modules name the file that they write, or their command.
const TARGET_KEYS: [&str; 7] = ["path", "dest", "destfile", "name", "file", "creates", "cmd"];

/// One call of a module. Its arguments and its environment are JSON.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Task {
    module: String,
    args: String,
    env: String,
    user: Option<String>,
    /// The words that may be parts of a secret which a template has changed, the longest first.
    hidden: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Unchanged,
    /// With what Ansible says of the change.
    Changed(String),
    Failed(String),
    Skipped(String),
    /// The module has not run.
    Unknown(String),
}

/// The words of a template's result, and their parts, that the template does not have.
fn new_words(source: &str, rendered: &str) -> Vec<String> {
    let whole = rendered.split(|it: char| it.is_whitespace() || it == '"');
    let words = whole.chain(rendered.split(|it: char| !it.is_alphanumeric()));
    words.filter(|it| it.len() > 2 && !source.contains(it)).map(str::to_owned).collect()
}

/// Those of all settings of a resource, the longest first.
fn rendered_words(instance: &Instance) -> Vec<String> {
    let mut all = Vec::new();
    for (key, rendered) in &instance.settings {
        let source = instance.node.cfg.text(&[instance.prefix(), key].concat());
        all.extend(new_words(source.unwrap_or_default(), rendered.as_str().unwrap_or_default()));
    }
    all.sort_by_key(|it| Reverse(it.len()));
    all
}

impl Task {
    pub(super) fn of(instance: &Instance) -> Result<Self, String> {
        // A map has been rendered as JSON.
        let is_map = |text| serde_json::from_str::<Json>(text).is_ok_and(|it| it.is_object());
        let args = match instance.text("args") {
            Some(map) if is_map(map) => map.to_owned(),
            Some(words) if words.contains(char::is_whitespace) => Json::from(words).to_string(),
            // After `!unsafe`, Ansible reads even a quoted `false` as a boolean.
            Some(word) => Json::from(format!("{word} ")).to_string(),
            None => "{}".to_owned(),
        };
        let env = instance
            .settings
            .iter()
            .filter_map(|it| Some((it.0.strip_prefix("env/")?, it.1.to_string())));
        Ok(Self {
            module: instance.required("module")?.to_owned(),
            args,
            env: json!(env.collect::<BTreeMap<_, _>>()).to_string(),
            user: instance.text("user").map(str::to_owned),
            hidden: if instance.has_secrets() { rendered_words(instance) } else { Vec::new() },
        })
    }

    pub(super) fn module(&self) -> &str {
        &self.module
    }

    /// The files that it may write: those that its target arguments or its command line name.
    pub(super) fn targets(&self) -> Vec<PathBuf> {
        self.paths(&TARGET_KEYS)
    }

    /// The absolute paths in some of its arguments, or in its command line.
    fn paths(&self, keys: &[&str]) -> Vec<PathBuf> {
        let args: Json = serde_json::from_str(&self.args).unwrap_or_default();
        let named = keys.iter().map(|it| &args[it]).chain([&args]);
        let values = named.chain(args["argv"].as_array().into_iter().flatten());
        let quoted = values.filter_map(Json::as_str).flat_map(|it| it.split(['"', '\'']));
        let is_separator = |it: char| it.is_whitespace() || "=<>;|&()".contains(it);
        let words = quoted.flat_map(|it| it.split(is_separator).chain([it]));
        words.map(PathBuf::from).filter(|it| it.is_absolute()).collect()
    }

    /// The result of a check that the module has skipped, if its argument `creates` decides that.
    fn by_creates(&self) -> Option<Outcome> {
        let args: Json = serde_json::from_str(&self.args).ok()?;
        let path = args["creates"].as_str().filter(|it| it.starts_with('/'))?;
        Some(if fs::exists(path).ok()? {
            Outcome::Unchanged
        } else {
            Outcome::Changed(format!("({path} is missing)"))
        })
    }

    /// The task, and one that prints its result.
    fn to_yaml(&self, index: usize) -> String {
        let user = self
            .user
            .as_ref()
            .map(|it| format!("become: true, become_user: !unsafe {}, ", json!(it)));
        let call = format!("{}: !unsafe {}", json!(self.module), self.args);
        let user = user.unwrap_or_default();
        let env = match self.env.as_str() {
            "{}" => String::new(),
            env => {
                format!("vars: {{ansible_connection: {CONNECTION}}}, environment: !unsafe {env}, ")
            }
        };
        let print = format!("{MARK}{index} {{{{ result | to_json | b64encode }}}}");
        printable(&format!(
            "{{{call}, {user}{env}register: result, ignore_errors: true}}, \
             {{ansible.builtin.debug: {{msg: \"{print}\"}}}}, "
        ))
    }
}

/// Escapes the characters that JSON allows in a string and YAML does not.
fn printable(json: &str) -> String {
    json.chars().fold(String::new(), |mut all, c| {
        if c.is_control()
            || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
        {
            write!(all, "\\u{:04x}", u32::from(c)).unwrap_or_default();
        } else {
            all.push(c);
        }
        all
    })
}

/// Whether a header of a diff, such as `/etc/shadow (content)`, names a private file.
fn is_of_private_file(diff: &Json, data: &Path) -> bool {
    let headers = ["before_header", "after_header"].into_iter().filter_map(|it| diff[it].as_str());
    headers
        .map(|it| Path::new(it.trim_end_matches(" (content)")))
        .any(|it| is_private_file(it, data))
}

/// `data` is the module's directory.
fn is_private_file(path: &Path, data: &Path) -> bool {
    let is_private = |it: PathBuf| it.is_file() && (is_private_at(&it) || is_enclosed(&it, data));
    path.is_absolute() && path.canonicalize().is_ok_and(is_private)
}

/// The changed lines of the diffs in a result, or else its message.
fn describe_change(result: &Json, data: &Path) -> String {
    let diffs = result["diff"].as_array().map_or(std::slice::from_ref(&result["diff"]), |it| it);
    let text = |side: &Json| match side {
        Json::Object(all) => {
            all.iter().flat_map(|it| [it.0.clone(), format!(": {}\n", it.1)]).collect()
        }
        other => other.as_str().unwrap_or_default().to_owned(),
    };
    let lines = diffs.iter().filter(|it| !is_of_private_file(it, data)).flat_map(|it| {
        unified_diff("", &text(&it["before"]), &text(&it["after"])).into_iter().skip(2)
    });
    let lines: Vec<String> =
        lines.filter(|it| it.starts_with(['+', '-'])).take(QUOTED_LINES_MAX).collect();
    let what = if lines.is_empty() { text(&result["msg"]) } else { lines.join(" | ") };
    if what.is_empty() { what } else { format!("({what})") }
}

fn outcome(result: &Json, data: &Path) -> Outcome {
    let message = || {
        let parts =
            ["msg", "stderr", "module_stderr"].map(|it| result[it].as_str().unwrap_or_default());
        parts.join(" ").split_whitespace().collect::<Vec<_>>().join(" ")
    };
    if result["failed"] == true {
        Outcome::Failed(message())
    } else if result["skipped"] == true {
        Outcome::Skipped(message())
    } else if result["changed"] == true {
        Outcome::Changed(describe_change(result, data))
    } else {
        Outcome::Unchanged
    }
}

fn results(output: &str, data: &Path) -> BTreeMap<usize, Outcome> {
    let read = |line: &str| {
        let (index, rest) =
            line.trim().strip_prefix("\"msg\": \"")?.strip_prefix(MARK)?.split_once(' ')?;
        let json = serde_json::from_slice(&STANDARD.decode(rest.strip_suffix('"')?).ok()?).ok()?;
        Some((index.parse().ok()?, outcome(&json, data)))
    };
    output.lines().filter_map(read).collect()
}

pub(super) struct Runner {
    pub(super) program: String,
    /// The module's directory.
    pub(super) data: PathBuf,
    pub(super) secrets: Secrets,
}

impl Runner {
    /// Removes what a killed agent has left of its runs, as that may hold secrets.
    pub(super) fn clean_up(&self) {
        let all = fs::read_dir(&self.data).into_iter().flatten().flatten().map(|it| it.path());
        for playbook in all.filter(|it| it.extension().is_some_and(|it| it == "yml")) {
            fs::remove_file(playbook).ok();
        }
        fs::remove_dir_all(self.data.join("tmp")).ok();
    }

    /// One unknown module fails a whole playbook, so the tasks without a result are tried alone.
    pub(super) async fn check(&self, tasks: &[Task]) -> Vec<Outcome> {
        let mut all = self.play(tasks, true, CHECK_TIMEOUT).await;
        for (task, outcome) in tasks.iter().zip(&mut all) {
            if tasks.len() > 1 && matches!(outcome, Outcome::Unknown(_)) {
                *outcome =
                    self.play(std::slice::from_ref(task), true, CHECK_TIMEOUT).await.remove(0);
            }
            if let Outcome::Skipped(_) = outcome
                && let Some(decided) = task.by_creates()
            {
                *outcome = decided;
            }
        }
        all
    }

    pub(super) async fn run(&self, task: &Task, limit: Duration) -> Outcome {
        self.play(std::slice::from_ref(task), false, limit).await.remove(0)
    }

    async fn play(&self, tasks: &[Task], is_check: bool, limit: Duration) -> Vec<Outcome> {
        let (mut found, why) = match Box::pin(self.execute(tasks, is_check, limit)).await {
            Ok((output, errors)) => {
                let error = [errors, output.clone()].join("\n");
                let line = error.lines().find(|it| it.contains("ERROR") || it.starts_with("fatal"));
                (
                    results(&output, &self.data),
                    format!("Ansible has failed: {}", line.unwrap_or(error.trim())),
                )
            }
            Err(why) => (BTreeMap::new(), why),
        };
        let of_task = |(index, task): (usize, &Task)| {
            let mask = |text: String| {
                let hide = |text: String, word: &String| text.replace(word, "(secret)");
                format!("{:.600}", task.hidden.iter().fold(self.secrets.mask(text), hide))
            };
            let files = SecretFiles::beside(&self.data);
            let reads_private = || {
                task.paths(&[&TARGET_KEYS[..], &["src"]].concat())
                    .iter()
                    .any(|it| files.contains_at_or_in(it) || is_private_file(it, &self.data))
            };
            match found.remove(&index).unwrap_or_else(|| Outcome::Unknown(why.clone())) {
                Outcome::Unchanged => Outcome::Unchanged,
                Outcome::Changed(_) if reads_private() => Outcome::Changed(String::new()),
                Outcome::Changed(text) => Outcome::Changed(mask(text)),
                Outcome::Failed(text) => Outcome::Failed(mask(text)),
                Outcome::Skipped(text) => Outcome::Skipped(mask(text)),
                Outcome::Unknown(text) => Outcome::Unknown(mask(text)),
            }
        };
        tasks.iter().enumerate().map(of_task).collect()
    }

    /// What Ansible prints on its standard output, and the end of its standard error.
    async fn execute(
        &self,
        tasks: &[Task],
        is_check: bool,
        limit: Duration,
    ) -> Result<(String, String), String> {
        let is_installed =
            PATH_DEFAULT.split(':').any(|it| PathBuf::from(it).join(&self.program).is_file());
        if !is_installed {
            return Err(format!(
                "{} is not installed; install ansible-core on this node, or set `program` \
                 in [modules.ansible]",
                self.program
            ));
        }
        let tasks: String = tasks.iter().enumerate().map(|(index, it)| it.to_yaml(index)).collect();
        // Ansible finds it beside the playbook.
        let plugin = self.data.join(format!("connection_plugins/{CONNECTION}.py"));
        config_file::write(plugin, Some(include_str!("kraken_local.py")))?;
        let write = || {
            let mut file = tempfile::Builder::new().suffix(".yml").tempfile_in(&self.data)?;
            writeln!(file, "[{{hosts: all, gather_facts: false, tasks: [{tasks}]}}]")?;
            Ok::<_, std::io::Error>((file, fs::File::open("/dev/null")?))
        };
        let (playbook, input) =
            write().map_err(|error| format!("cannot write a playbook: {error}"))?;
        let path = playbook.path().display().to_string();
        let words = [&*self.program, "--inventory=localhost,", "--connection=local", &path];
        let words = words.into_iter().chain(["--check", "--diff"].into_iter().filter(|_| is_check));
        let words: Vec<String> = words.map(str::to_owned).collect();
        let call = Call { env: self.environment(), folder: "/".into(), ..Call::new(&words) };
        let (finished, output) =
            command::capture(&call, input, limit).await.map_err(|it| it.to_string())?;
        Ok((String::from_utf8_lossy(&output).into_owned(), finished.output))
    }

    /// Overrides what the node's `ansible.cfg` may say about the output.
    fn environment(&self) -> BTreeMap<String, String> {
        let temporary = self.data.join("tmp").display().to_string();
        let fixed = [
            ("PATH", PATH_DEFAULT),
            ("LC_ALL", "C.UTF-8"),
            ("ANSIBLE_STDOUT_CALLBACK", "ansible.builtin.default"),
            ("ANSIBLE_CALLBACK_RESULT_FORMAT", "json"),
            ("ANSIBLE_DISPLAY_OK_HOSTS", "true"),
            ("ANSIBLE_VERBOSITY", "0"),
            ("ANSIBLE_FORCE_COLOR", "false"),
            ("ANSIBLE_NOCOWS", "true"),
            ("ANSIBLE_NO_LOG", "false"),
            // Results hold secrets, so neither a log nor another callback may get them.
            ("ANSIBLE_LOG_PATH", "/dev/null"),
            ("ANSIBLE_CALLBACKS_ENABLED", "ansible.builtin.default"),
            ("ANSIBLE_DEBUG", "false"),
            ("ANSIBLE_KEEP_REMOTE_FILES", "false"),
            ("ANSIBLE_NO_TARGET_SYSLOG", "true"),
            ("ANSIBLE_PIPELINING", "true"),
            ("ANSIBLE_PYTHON_INTERPRETER", "auto_silent"),
            ("ANSIBLE_LOCAL_TEMP", &temporary),
        ];
        let inherited = ["HOME", "http_proxy", "https_proxy", "no_proxy"].into_iter();
        let inherited =
            inherited.filter_map(|name| Some((name.to_owned(), std::env::var(name).ok()?)));
        fixed
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()))
            .chain(inherited)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_template_makes_of_a_secret_is_hidden() {
        let source = "url=https://deploy:{{ secret('pw') | upper | replace('/', '%2F') }}@host";
        let rendered = "url=https://deploy:TOP%2FSECRET@host";
        assert_eq!(new_words(source, rendered), [rendered, "TOP", "2FSECRET"]);
    }

    #[test]
    fn a_result_is_read_with_its_cause() {
        let diff = json!([
            {"before": "a\nb\n", "after": "a\nc\n"},
            {"before": {"mode": "0600"}, "after": {}},
        ]);
        for (result, expected) in [
            (json!({"changed": false}), Outcome::Unchanged),
            (
                json!({"changed": true, "diff": diff}),
                Outcome::Changed("(-b | +c | -mode: \"0600\")".to_owned()),
            ),
            (
                json!({"changed": true, "failed": true, "msg": "no\nsuch"}),
                Outcome::Failed("no such".to_owned()),
            ),
            (json!({"changed": false, "skipped": true}), Outcome::Skipped(String::new())),
        ] {
            let line = format!("    \"msg\": \"{MARK}3 {}\"", STANDARD.encode(result.to_string()));
            assert_eq!(results(&line, Path::new("/")), [(3, expected)].into());
        }
    }
}
