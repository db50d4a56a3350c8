//! Warns where Ansible runs tasks as another user, in another place or at another pace than Kraken.

use super::Walk;
use crate::ansible::{
    task::Context,
    yaml::{Kind, Yaml},
};

/// The keywords that limit how many hosts change at a time, or may fail.
const PACES: [&str; 4] = ["serial", "throttle", "max_fail_percentage", "any_errors_fatal"];

/// The warning for a keyword or a setting that limits how many hosts change.
pub(in crate::ansible) fn dropped_pace(key: &str) -> String {
    format!("{key} is dropped; all nodes change at once unless a policy has a staged rollout")
}

fn is_root(user: &Yaml) -> bool {
    user.literal() == Some("root")
}

fn is_local(connection: &Yaml) -> bool {
    matches!(connection.literal(), Some("local" | "ansible.builtin.local"))
}

impl Walk<'_> {
    /// Warns of the keywords of a play, role, block, task or handler that no resource follows.
    pub(in crate::ansible) fn warn_of_keywords(&mut self, written: &Yaml, context: &Context) {
        let is_set = |key: &&str| written.get(key).is_some_and(|it| it.kind != Kind::Bool(false));
        for key in PACES.into_iter().filter(is_set) {
            self.warn(context, written, dropped_pace(key));
        }
        let variable = written.get("vars").and_then(|it| it.get("ansible_connection"));
        if variable.or(written.get("connection")).is_some_and(is_local) {
            self.warn(
                context,
                written,
                "Ansible runs this on the controller, and Kraken on each node",
            );
        }
    }

    /// Warns if the inventory makes Ansible run a play on the controller instead of a host.
    pub(super) fn warn_of_local_host(&mut self, play: &Yaml, context: &Context) {
        let connection = |host| self.inventory.variables(host).remove("ansible_connection");
        if let Some(host) = self.play.hosts.iter().find(|it| connection(it).is_some_and(is_local)) {
            let text = format!(
                "ansible_connection is local for {host}, so Ansible changes the controller; Kraken \
                 changes the node of that name"
            );
            self.warn(context, play, text);
        }
    }

    /// Why a task may have run as another user than root on a host.
    fn other_user(&self, host: &str, context: &Context) -> Option<&'static str> {
        // The variables of the connection override keywords.
        let of_host = self.inventory.variables(host);
        let variable = |name: &str| {
            let of_play = self.play.variables.version(name).pop().and_then(|it| it.value.ok());
            of_play.or_else(|| of_host.get(name).copied().cloned())
        };
        let becomes = variable("ansible_become")
            .map_or(context.becomes && !context.may_not_become, |it| it.flag() == Some(true));
        if becomes {
            let user = variable("ansible_become_user").or_else(|| context.user.clone());
            return user.filter(|it| !is_root(it)).map(|_| "it becomes a user other than root");
        }
        let login = variable("ansible_user").or_else(|| variable("ansible_ssh_user"));
        let is_root = login.as_ref().or(context.login.as_ref()).is_some_and(is_root);
        (!is_root).then_some("without `become`, Ansible runs it as the login user")
    }

    /// Warns once in a play if a task that Kraken runs as root may have run as another user.
    pub(super) fn warn_of_user(&mut self, written: &Yaml, context: &Context) {
        let mut hosts = self.play.hosts.iter().filter(|_| !self.play.has_warned_of_user);
        let Some(cause) = hosts.find_map(|it| self.other_user(it, context)) else { return };
        self.play.has_warned_of_user = true;
        let text = format!(
            "{cause}, but Kraken runs this and such later tasks as root; if the owner matters, add \
             `become` and `become_user`, or `owner`"
        );
        self.warn(context, written, text);
    }
}
