//! The credential plugins of kubeconfigs, and which of them a node may run.

use kraken_engine::model::workload::resource::{items, text};
use serde::Deserialize;
use serde_json::{Value as Json, json};

/// The time limit for one run of a plugin, in seconds.
const PLUGIN_SECONDS: &str = "30";

/// The table `[modules.kubernetes]`: the plugins that kubeconfigs may run on this node.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct AllowedPlugins {
    /// Whole command lines. `*` stands for one argument that is not an option.
    exec: Vec<Vec<String>>,
    /// The environment variables that a kubeconfig may set.
    exec_env: Vec<String>,
}

fn command_line(exec: &Json) -> Vec<&str> {
    [&exec["command"]].into_iter().chain(items(&exec["args"])).map(text).collect()
}

impl AllowedPlugins {
    /// Arguments can hold secrets, so an error names only the program.
    pub(super) fn check(&self, plugin: &Plugin, node: &str) -> Result<(), String> {
        let words = command_line(&plugin.0);
        let fits = |(pattern, word): (&String, &&str)| {
            pattern == word || pattern == "*" && !word.starts_with('-')
        };
        if !self.exec.iter().any(|it| it.len() == words.len() && it.iter().zip(&words).all(fits)) {
            return Err(format!(
                "{node} may not run {} with these arguments; add the command line to exec in its \
                 [modules.kubernetes], or use the token of a service account",
                text(&plugin.0["command"])
            ));
        }
        let mut variables = items(&plugin.0["env"]).map(|it| text(&it["name"]));
        match variables.find(|name| self.exec_env.iter().all(|it| it != name)) {
            Some(name) => Err(format!("add {name} to exec_env in [modules.kubernetes] on {node}")),
            None => Ok(()),
        }
    }
}

/// The section `exec` of a kubeconfig.
pub(super) struct Plugin(pub(super) Json);

impl Plugin {
    /// The section as kube-client is to run it. That would wait for a hanging plugin forever.
    pub(super) fn with_time_limit(&self) -> Json {
        let exec = &self.0;
        let args = [vec!["--signal=KILL", PLUGIN_SECONDS], command_line(exec)].concat();
        json!({
            "apiVersion": exec["apiVersion"], "command": "timeout", "args": args,
            "env": exec["env"], "interactiveMode": "Never",
            "provideClusterInfo": super::config::is_set(&exec["provideClusterInfo"]),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_command_lines_and_listed_variables_are_allowed() {
        let allowed = json!({ "exec": [["aws", "get-token", "*"]], "exec_env": ["PROFILE"] });
        let allowed: AllowedPlugins = serde_json::from_value(allowed).unwrap();
        for (command, args, variable, is_allowed) in [
            ("aws", "get-token hush", "PROFILE", true),
            ("aws", "get-token hush", "LD_PRELOAD", false),
            ("aws", "get-token --hush", "PROFILE", false),
            ("aws", "get-token hush more", "PROFILE", false),
            ("aws", "get-token", "PROFILE", false),
            ("./aws", "get-token hush", "PROFILE", false),
        ] {
            let args: Vec<_> = args.split(' ').collect();
            let exec = json!({ "command": command, "args": args, "env": [{ "name": variable }] });
            let result = allowed.check(&Plugin(exec), "m1");
            assert_eq!(result.is_ok(), is_allowed, "{command} {args:?} {variable}");
            assert!(!result.err().unwrap_or_default().contains("hush"));
        }
    }
}
