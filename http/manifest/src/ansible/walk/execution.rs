//! Warns where Ansible runs tasks as another user, in another place or at another pace than Kraken.

use super::Walk;
use crate::ansible::{task::Context, yaml::Yaml};

/// The keywords that limit how many hosts change at a time, or may fail.
const PACES: [&str; 4] = ["serial", "throttle", "max_fail_percentage", "any_errors_fatal"];

fn is_root(user: &Yaml) -> bool {
    user.literal() == Some("root")
}

impl Walk<'_> {
    /// Warns of the keywords of a play, a block or a task that no resource follows.
    pub(super) fn warn_of_keywords(&mut self, written: &Yaml, context: &Context) {
        let is_set = |key: &&str| written.get(key).is_some_and(|it| it.flag() != Some(false));
        for key in PACES.into_iter().filter(is_set) {
            let text = format!(
                "{key} is dropped; all nodes change at once unless a policy has a staged rollout"
            );
            self.warn(context, written, text);
        }
        if written.get("connection").and_then(Yaml::literal) == Some("local") {
            self.warn(
                context,
                written,
                "Ansible runs this on the controller, and Kraken on each node",
            );
        }
    }

    /// The values of some variables of the connection. They override keywords.
    fn connection_values(&self, names: &[&str]) -> Vec<Yaml> {
        let hosts = self.play.hosts.iter().map(|it| self.inventory.variables(it));
        let of_hosts =
            hosts.flat_map(|all| names.iter().filter_map(move |it| all.get(it).copied().cloned()));
        let of_play = names.iter().flat_map(|it| self.play.variables.version(it));
        of_hosts.chain(of_play.filter_map(|it| it.value.ok())).collect()
    }

    /// Warns once in a play if a task that Kraken runs as root may have run as another user.
    pub(super) fn warn_of_user(&mut self, written: &Yaml, context: &Context) {
        if self.play.has_warned_of_user {
            return;
        }
        let flags = self.connection_values(&["ansible_become"]);
        let becomes = if flags.is_empty() {
            context.becomes
        } else {
            flags.iter().all(|it| it.flag() == Some(true))
        };
        let (names, keyword, cause) = if becomes {
            (
                &["ansible_become_user"][..],
                context.user.as_ref(),
                "it becomes a user other than root",
            )
        } else {
            let cause = "without `become`, Ansible runs it as the login user";
            (&["ansible_user", "ansible_ssh_user"][..], context.login.as_ref(), cause)
        };
        let mut users = self.connection_values(names);
        users.extend(keyword.filter(|_| users.is_empty()).cloned());
        if !users.iter().all(is_root) || users.is_empty() && !becomes {
            self.play.has_warned_of_user = true;
            let text = format!(
                "{cause}, but Kraken runs this and such later tasks as root; if the owner matters, \
                 add `become` and `become_user`, or `owner`"
            );
            self.warn(context, written, text);
        }
    }
}
